//! Parses the settings that are durations or sizes.

use std::time::Duration;

use base::units::{parse_bytes, parse_duration};

use super::value_error::ValueError;

/// A century. A longer setting also means "never", but would overflow when a deadline is computed.
const MAX_DURATION: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

pub(super) fn duration(text: &str) -> Result<Duration, ValueError> {
    Ok(parse_duration(text)?.min(MAX_DURATION))
}

pub(super) fn positive_duration(text: &str) -> Result<Duration, ValueError> {
    match duration(text)? {
        Duration::ZERO => Err(ValueError::Zero),
        positive => Ok(positive),
    }
}

pub(super) fn bytes(text: &str) -> Result<usize, ValueError> {
    parse_bytes(text).map_err(ValueError::from)
}

/// Parses a size for a key that also allows 0.
pub(super) fn bytes_or_zero(text: &str) -> Result<usize, ValueError> {
    if text.trim() == "0" { Ok(0) } else { bytes(text) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_huge_setting_does_not_overflow_a_deadline() {
        let timeout = duration("9223372036854775807s").expect("a duration");
        assert!(std::time::Instant::now().checked_add(1000 * timeout).is_some());
    }
}
