//! The log level of a process.

use serde::{Deserialize, Serialize};

/// The path of this route.
pub const PATH: &str = "/v1/log-level";

/// The body of a `POST`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LogLevelRequest {
    /// A value for `log.level`; `null` restores the configured level.
    pub level: Option<String>,
}

/// The response to both methods.
#[derive(Debug, Serialize, Deserialize)]
pub struct LogLevel {
    /// The filter directives in effect.
    pub level: String,
    /// The filter directives from the settings.
    pub configured: String,
}
