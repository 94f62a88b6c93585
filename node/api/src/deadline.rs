//! Request deadlines, from the `grpc-timeout` header.

use std::time::Duration;

use http::HeaderMap;
use tonic::metadata::MetadataMap;

use crate::headers::find_header;

const TIMEOUT_HEADER: &str = "grpc-timeout";

/// The largest number in that header.
const MAX_TIMEOUT_VALUE: u128 = 99_999_999;

/// No request can be served faster than this, so a shorter timeout counts as expired.
const MIN_TIMEOUT: Duration = Duration::from_micros(10);

/// Returns whether the client's deadline has already expired.
pub(super) fn is_expired(headers: &HeaderMap) -> bool {
    timeout_in(headers).is_some_and(|limit| limit < MIN_TIMEOUT)
}

/// Returns the time available for a request: the [client's timeout](client_timeout), capped at `default`.
pub(super) fn request_timeout(metadata: &MetadataMap, default: Duration) -> Duration {
    client_timeout(metadata).map_or(default, |limit| limit.min(default))
}

/// Returns the client's timeout, if it set one, minus a margin for the response to reach the client.
pub(super) fn client_timeout(metadata: &MetadataMap) -> Option<Duration> {
    let limit = timeout_in(metadata.as_ref())?;
    let margin = (limit / 10)
        .clamp(Duration::from_millis(10), Duration::from_millis(300))
        .min(limit / 2);
    Some(limit - margin)
}

/// X3: shortens the client's timeout, if it set one, by the time that its request has `waited`.
pub(super) fn deduct_wait(metadata: &mut MetadataMap, waited: Duration) {
    if let Some(limit) = timeout_in(metadata.as_ref()) {
        let millis = limit.saturating_sub(waited).as_millis().min(MAX_TIMEOUT_VALUE);
        metadata.insert(TIMEOUT_HEADER, format!("{millis}m").parse().expect("ASCII"));
    }
}

fn timeout_in(headers: &HeaderMap) -> Option<Duration> {
    parse(find_header(headers, TIMEOUT_HEADER)?.to_str().ok()?)
}

/// Parses gRPC's timeout format: up to eight digits and a unit.
fn parse(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let number: u64 = digits.parse().ok()?;
    Some(match unit {
        "H" => Duration::from_secs(number * 3600),
        "M" => Duration::from_secs(number * 60),
        "S" => Duration::from_secs(number),
        "m" => Duration::from_millis(number),
        "u" => Duration::from_micros(number),
        "n" => Duration::from_nanos(number),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timeout_for(timeout: &str) -> Duration {
        let mut metadata = MetadataMap::new();
        metadata.insert("grpc-timeout", timeout.parse().expect("ASCII"));
        request_timeout(&metadata, Duration::from_secs(7))
    }

    #[test]
    fn the_server_times_out_before_the_client() {
        assert_eq!(
            request_timeout(&MetadataMap::new(), Duration::from_secs(7)),
            Duration::from_secs(7)
        );
        assert_eq!(timeout_for("5S"), Duration::from_millis(4700));
        assert_eq!(timeout_for("500m"), Duration::from_millis(450));
        assert_eq!(timeout_for("10m"), Duration::from_millis(5));
        assert_eq!(timeout_for("0m"), Duration::ZERO);
        assert_eq!(timeout_for("1H"), Duration::from_secs(7));
    }

    #[test]
    fn an_expired_timeout_is_detected() {
        for (limit, over) in [("0S", true), ("1n", true), ("9u", true), ("1m", false), ("x", false)] {
            let mut headers = HeaderMap::new();
            headers.insert("grpc-timeout", limit.parse().expect("ASCII"));
            assert_eq!(is_expired(&headers), over, "{limit}");
        }
        assert!(!is_expired(&HeaderMap::new()));
    }

    #[test]
    fn a_wait_shortens_only_a_timeout_that_the_client_has_set() {
        let left_after = |limit: Option<&str>, seconds| {
            let mut metadata = MetadataMap::new();
            if let Some(limit) = limit {
                metadata.insert(TIMEOUT_HEADER, limit.parse().expect("ASCII"));
            }
            deduct_wait(&mut metadata, Duration::from_secs(seconds));
            timeout_in(metadata.as_ref()).map(|left| left.as_millis())
        };

        assert_eq!(left_after(Some("5S"), 2), Some(3000));
        assert_eq!(left_after(Some("5S"), 6), Some(0));
        assert_eq!(left_after(Some("100H"), 2), Some(MAX_TIMEOUT_VALUE));
        assert_eq!(left_after(None, 2), None);
    }

    #[test]
    fn a_malformed_timeout_is_ignored() {
        for text in ["", "S", "5", "5x", "123456789S", "-5S", "+5S", "5 S"] {
            assert_eq!(timeout_for(text), Duration::from_secs(7), "{text}");
        }
    }
}
