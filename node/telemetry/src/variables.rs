//! Reads OpenTelemetry's standard variables for sampling and batching. The SDK would replace an invalid sampler with
//! one that traces every call, and accepts sizes that exhaust the memory.

use std::ops::RangeInclusive;
use std::time::Duration;

use opentelemetry_sdk::trace::{BatchConfig, BatchConfigBuilder, Sampler};

use crate::collector::Lookup;
use crate::error::TracerError;

/// The default of `OTEL_BSP_SCHEDULE_DELAY`. It is short, because a stopping node does not send its last spans.
const BATCH_DELAY_MILLIS: u32 = 1000;
const DELAY_MILLIS: RangeInclusive<u32> = 1..=3_600_000;
/// The queue is allocated at once.
const SPANS: RangeInclusive<u32> = 1..=100_000;

/// Returns the sampler that `OTEL_TRACES_SAMPLER` names, if it is set.
pub(crate) fn sampler(lookup: Lookup<'_>) -> Result<Option<Sampler>, TracerError> {
    let Some(given) = lookup("OTEL_TRACES_SAMPLER") else {
        return Ok(None);
    };
    let name = given.to_ascii_lowercase();
    let root_name = name.strip_prefix("parentbased_");
    let root = match root_name.unwrap_or(&name) {
        "always_on" => Sampler::AlwaysOn,
        "always_off" => Sampler::AlwaysOff,
        "traceidratio" => Sampler::TraceIdRatioBased(ratio(lookup)?),
        _ => return Err(TracerError::Sampler(given)),
    };
    Ok(Some(match root_name {
        Some(_) => Sampler::ParentBased(Box::new(root)),
        None => root,
    }))
}

fn ratio(lookup: Lookup<'_>) -> Result<f64, TracerError> {
    let Some(given) = lookup("OTEL_TRACES_SAMPLER_ARG") else {
        return Ok(1.0);
    };
    let ratio = given.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
    ratio.ok_or(TracerError::Ratio(given))
}

/// Returns the options of the queue of spans.
pub(crate) fn batch_config(lookup: Lookup<'_>) -> Result<BatchConfig, TracerError> {
    let number = |name: &'static str, range: RangeInclusive<u32>| {
        let Some(given) = lookup(name) else { return Ok(None) };
        let number = given.parse().ok().filter(|number| range.contains(number));
        number.map(Some).ok_or(TracerError::Number { name, given, range })
    };
    // The builder reads these two itself.
    number("OTEL_BSP_MAX_QUEUE_SIZE", SPANS)?;
    number("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", SPANS)?;
    let delay = number("OTEL_BSP_SCHEDULE_DELAY", DELAY_MILLIS)?.unwrap_or(BATCH_DELAY_MILLIS);
    let delay = Duration::from_millis(delay.into());
    Ok(BatchConfigBuilder::default().with_scheduled_delay(delay).build())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sampler_has_any_case_and_an_invalid_one_is_an_error() {
        let parse = |name: &str, argument: &str| {
            let lookup = |variable: &str| Some(if variable.ends_with("_ARG") { argument } else { name }.to_owned());
            sampler(&lookup).map(|sampler| format!("{:?}", sampler.unwrap()))
        };
        assert_eq!(parse("ALWAYS_OFF", "unused").unwrap(), "AlwaysOff");
        let parent_based = parse("parentbased_traceidratio", "0.01").unwrap();
        assert_eq!(parent_based, "ParentBased(TraceIdRatioBased(0.01))");
        assert!(matches!(parse("alwaysoff", "1"), Err(TracerError::Sampler(_))));
        for argument in ["1%", "10", "NaN"] {
            assert!(matches!(parse("traceidratio", argument), Err(TracerError::Ratio(_))));
        }
    }

    #[test]
    fn a_queue_option_outside_its_range_is_an_error() {
        for (name, value) in [
            ("OTEL_BSP_SCHEDULE_DELAY", "0"),
            ("OTEL_BSP_SCHEDULE_DELAY", "5s"),
            ("OTEL_BSP_MAX_QUEUE_SIZE", "4000000000"),
            ("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "0"),
        ] {
            let error = batch_config(&|variable| (variable == name).then(|| value.to_owned())).unwrap_err();
            assert!(error.to_string().starts_with(name), "{error}");
        }
    }
}
