//! Old slots, which are not in the core's memory any more and are read from the journal for a peer that is behind.
//!
//! The core requests only slots that are chosen in the journal and not trimmed. So a missing slot was trimmed since, or the
//! journal is damaged, which has the same consequences as damage found by the scrub (A6).

use paxos::{Slot, Value};
use storage::journal::{Journal, LoadError};
use tracing::debug;

use crate::guard::JournalGuard;

/// The operation in the guard's message.
const WHAT: &str = "read for a peer that is behind";

/// Values of consecutive slots from `from` on; `None` if there are none.
pub(super) fn load(
    journal: &Journal,
    guard: &JournalGuard,
    from: Slot,
    to: Slot,
    max_bytes: usize,
) -> Option<Vec<Value>> {
    match journal.load(from, to, max_bytes) {
        Ok(values) => return Some(values),
        Err(LoadError::Missing { slot }) => match journal.trimmed() {
            Ok(trimmed) if slot <= trimmed => debug!(%slot, %trimmed, "a peer asks for slots that were just trimmed"),
            Ok(_) => guard.damaged(WHAT, &format!("slot {slot} is missing from the journal")),
            Err(error) => guard.unreadable(WHAT, &error.to_string()),
        },
        Err(error @ LoadError::Damaged { .. }) => guard.damaged(WHAT, &error.to_string()),
        Err(error @ LoadError::Engine(_)) => guard.unreadable(WHAT, &error.to_string()),
    }
    None
}
