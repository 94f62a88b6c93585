//! `/v1/log-level`: shows and changes the log level of this process. A restart returns to the configured level.

use admin_api::log_level::{LogLevel, LogLevelRequest};
use axum::http::StatusCode;
use axum::{Extension, Json};
use base::log_filter;
use settings::parse_log_level;
use tracing::warn;

use super::audit::AuditEntry;

type LogLevelResult = Result<Json<LogLevel>, (StatusCode, String)>;

pub(super) async fn show() -> LogLevelResult {
    let levels = log_filter::current_and_configured();
    let (level, configured) = levels.ok_or((
        StatusCode::NOT_IMPLEMENTED,
        "logging is not set up in this process\n".to_owned(),
    ))?;
    Ok(Json(LogLevel { level, configured }))
}

pub(super) async fn change(
    Extension(audit): Extension<AuditEntry>,
    Json(request): Json<LogLevelRequest>,
) -> LogLevelResult {
    let directives = request.level.as_deref().map(parse_log_level).transpose();
    let directives = directives.map_err(|fault| (StatusCode::BAD_REQUEST, format!("level: {fault}\n")))?;
    audit.target(directives.as_deref().unwrap_or("as configured"));
    // Log this before the change, which may hide warnings.
    warn!(
        new_level = directives.as_deref().unwrap_or("as configured"),
        "log level changed by an administrator"
    );
    log_filter::change(directives);
    show().await
}
