//! `trace.otlp_endpoint`: the OpenTelemetry collector.

use super::keys::SettingsReader;
use super::value_error::ValueError;

/// Returns `None` if the key is invalid. An empty value is absent, so that a variable or a flag can override the file.
pub(super) fn read_endpoint(keys: &mut SettingsReader) -> Option<Option<String>> {
    keys.or("trace.otlp_endpoint", None, |text| {
        if text.is_empty() {
            return Ok(None);
        }
        let rest = text.strip_prefix("http://").or_else(|| text.strip_prefix("https://"));
        let is_allowed = |c: char| c.is_ascii_graphic() && !"@?#".contains(c);
        match rest {
            Some(rest) if !rest.is_empty() && !rest.starts_with('/') && rest.chars().all(is_allowed) => {
                Ok(Some(text.to_owned()))
            }
            _ => Err(ValueError::CollectorUrl),
        }
    })
}
