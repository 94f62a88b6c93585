//! `/v1/log-level`: shows and changes the log level of this process. The next start has the level of the settings.

use axum::Json;
use axum::http::StatusCode;
use base::log_filter;
use serde::{Deserialize, Serialize};
use settings::parse_log_level;
use tracing::warn;

/// The path.
pub const PATH: &str = "/v1/log-level";

/// The body of a `POST`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LogLevelRequest {
    /// A value of `log.level`; `null` for that of the settings.
    pub level: Option<String>,
}

/// The answer to both methods.
#[derive(Debug, Serialize, Deserialize)]
pub struct LogLevel {
    /// The directives in force.
    pub level: String,
    /// Those of the settings.
    pub configured: String,
}

type Answer = Result<Json<LogLevel>, (StatusCode, String)>;

pub(super) async fn show() -> Answer {
    let levels = log_filter::current_and_configured();
    let (level, configured) = levels.ok_or((StatusCode::NOT_IMPLEMENTED, "this process has no log\n".to_owned()))?;
    Ok(Json(LogLevel { level, configured }))
}

pub(super) async fn change(Json(request): Json<LogLevelRequest>) -> Answer {
    let directives = request.level.as_deref().map(parse_log_level).transpose();
    let directives = directives.map_err(|fault| (StatusCode::BAD_REQUEST, format!("level: {fault}\n")))?;
    // Before the change, which may hide warnings.
    warn!(
        new_level = directives.as_deref().unwrap_or("as configured"),
        "log level changed by an administrator"
    );
    log_filter::change(directives);
    show().await
}
