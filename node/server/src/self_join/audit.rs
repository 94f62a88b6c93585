//! Records the membership changes that nodes make by themselves in the audit log.

use base::audit::{Event, Outcome};
use engine::requests::RequestError;

/// Makes a change, and records its outcome.
pub(crate) async fn record_change<T>(
    event: Event,
    change: impl Future<Output = Result<T, RequestError>>,
) -> Result<T, RequestError> {
    let (event, result) = event.during(change).await;
    match &result {
        Err(error @ RequestError::Unknown(_)) => event.reason(error).record(Outcome::Unknown),
        _ => event.record_result(&result),
    }
    result
}
