//! Describes a configuration and its fault tolerance, as text or JSON.

use std::fmt::Write;

use quorum::latency::LatencyPrediction;
use quorum::resilience::FailureDomain;
use quorum::{Configuration, Phase, QuorumSystem, TooManySetsError};
use serde_json::{Value, json};

use super::region_names;

/// The maximum number of fatal failure sets in the text output. JSON lists all of them.
const MAX_SHOWN_SETS: usize = 8;

/// Describes the failures that a configuration tolerates.
pub(crate) fn describe(configuration: &Configuration) -> String {
    let mut text = String::new();
    // Writing to a `String` cannot fail.
    let _ = report(configuration, &mut text);
    text
}

fn report(configuration: &Configuration, out: &mut String) -> std::fmt::Result {
    writeln!(
        out,
        "{} is safe: every phase 1 quorum meets every phase 2 quorum",
        configuration.spec()
    )?;
    let voters = configuration.universe().len();
    let learners = configuration.members().len() - voters;
    write!(out, "{voters} voters")?;
    let leaders = configuration.leaders().len();
    if leaders < voters {
        write!(out, ", {leaders} of which may lead,")?;
    }
    if learners > 0 {
        write!(out, " and {learners} learners")?;
    }
    let regions: Vec<String> = configuration
        .units(FailureDomain::Region)
        .iter()
        .map(|unit| unit.name.clone())
        .collect();
    writeln!(out, " in {}", regions.join(", "))?;
    for (phase, role) in [(Phase::One, "electing a leader"), (Phase::Two, "committing a write")] {
        match configuration.smallest_quorum(phase) {
            Ok(size) => writeln!(
                out,
                "\n{phase} ({role}): the smallest quorum has {size} of {voters} nodes"
            )?,
            Err(_) => writeln!(out, "\n{phase} ({role}): too many quorums to list")?,
        }
        for domain in FailureDomain::ALL {
            report_tolerance(configuration, phase, domain, out)?;
        }
    }
    for hazard in configuration.hazards_with_regions() {
        writeln!(out, "\nwarning: {hazard}")?;
    }
    for warning in region_names::warnings(region_names::of(configuration)) {
        writeln!(out, "\nwarning: {warning}")?;
    }
    Ok(())
}

fn report_tolerance(
    configuration: &Configuration,
    phase: Phase,
    domain: FailureDomain,
    out: &mut String,
) -> std::fmt::Result {
    let tolerance = match configuration.tolerance(phase, domain) {
        Ok(tolerance) => tolerance,
        Err(TooManySetsError { .. }) => return writeln!(out, "  {domain}s: too many combinations to count"),
    };
    match tolerance.survives {
        0 => write!(out, "  does not survive the loss of one {domain}")?,
        1 => write!(out, "  survives the loss of any 1 {domain}")?,
        count => write!(out, "  survives the loss of any {count} {domain}s")?,
    }
    if let Ok(fatal) = &tolerance.fatal {
        let units = configuration.units(domain);
        let least = fatal.first().map_or(0, Vec::len);
        let worst: Vec<_> = fatal.iter().filter(|set| set.len() == least).collect();
        let named = worst.iter().take(MAX_SHOWN_SETS).map(|set| {
            let names: Vec<&str> = set.iter().map(|position| units[*position].name.as_str()).collect();
            format!("{{{}}}", names.join(", "))
        });
        write!(out, "; fatal: {}", named.collect::<Vec<_>>().join(" "))?;
        if worst.len() > MAX_SHOWN_SETS {
            write!(out, " and {} more", worst.len() - MAX_SHOWN_SETS)?;
        }
    }
    writeln!(out)
}

/// Returns the description of a configuration as JSON.
pub(crate) fn to_json(configuration: &Configuration) -> Value {
    let phases = [("phase1", Phase::One), ("phase2", Phase::Two)].map(|(key, phase)| {
        let tolerances = FailureDomain::ALL.map(|domain| {
            let units = configuration.units(domain);
            let value = match configuration.tolerance(phase, domain) {
                Ok(tolerance) => json!({
                    "survives": tolerance.survives,
                    "fatal": tolerance.fatal.ok().map(|sets| {
                        let named = sets.iter().map(|set| {
                            set.iter().map(|position| units[*position].name.clone()).collect::<Vec<_>>()
                        });
                        named.collect::<Vec<_>>()
                    }),
                }),
                Err(_) => Value::Null,
            };
            (domain.to_string(), value)
        });
        let resilience: serde_json::Map<String, Value> = tolerances.into_iter().collect();
        let smallest = configuration.smallest_quorum(phase).ok();
        (
            key.to_owned(),
            json!({ "smallest_quorum": smallest, "resilience": resilience }),
        )
    });
    let phases: serde_json::Map<String, Value> = phases.into_iter().collect();
    let hazards: Vec<String> = configuration
        .hazards_with_regions()
        .iter()
        .map(ToString::to_string)
        .collect();
    json!({
        "valid": true,
        "system": configuration.spec().to_string(),
        "alpha": configuration.alpha(),
        "voters": configuration.universe().len(),
        "leaders": configuration.leaders().len(),
        "members": configuration.members(),
        "phases": phases,
        "hazards": hazards,
    })
}

/// Formats microseconds as milliseconds.
pub(crate) fn format_millis(micros: u64) -> String {
    format!("{:.1} ms", micros as f64 / 1000.0)
}

/// Returns the predictions as JSON, with times in milliseconds.
pub(crate) fn predictions_json(predictions: &[LatencyPrediction]) -> Value {
    let to_ms = |micros: Option<u64>| micros.map(|micros| micros as f64 / 1000.0);
    let entries = predictions.iter().map(|prediction| {
        json!({
            "region": prediction.region,
            "leader": prediction.leader,
            "commit_ms": to_ms(prediction.commit),
            "election_ms": to_ms(prediction.election),
        })
    });
    Value::Array(entries.collect())
}
