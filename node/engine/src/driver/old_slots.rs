//! Reads old slots from the journal for a lagging peer, when the core no longer has them in memory.
//!
//! The core requests only slots that are chosen and not trimmed. So a missing slot was either trimmed in the meantime,
//! or the journal is damaged. Damage has the same consequences here as when the scrub finds it (A6).

use paxos::{Slot, Value};
use storage::journal::{Journal, LoadError};
use tracing::debug;

use crate::guard::JournalErrorHandler;

/// The name of the operation in error messages.
const OPERATION: &str = "reading log entries for a lagging peer";

/// Returns the values of consecutive slots starting at `from`, or `None` if they cannot be read.
pub(super) fn load(
    journal: &Journal,
    guard: &JournalErrorHandler,
    from: Slot,
    to: Slot,
    max_bytes: usize,
) -> Option<Vec<Value>> {
    match journal.load(from, to, max_bytes) {
        Ok(values) => return Some(values),
        Err(LoadError::Missing { slot }) => match journal.trimmed() {
            Ok(trimmed) if slot <= trimmed => debug!(%slot, %trimmed, "peer requested slots that were just trimmed"),
            Ok(_) => guard.report_damaged(OPERATION, &format!("slot {slot} is missing from the journal")),
            Err(error) => guard.report_unreadable(OPERATION, &error.to_string()),
        },
        Err(error @ LoadError::Damaged { .. }) => guard.report_damaged(OPERATION, &error.to_string()),
        Err(error @ LoadError::Engine(_)) => guard.report_unreadable(OPERATION, &error.to_string()),
    }
    None
}
