//! Watches: clients receive changes in order, and each change once.
//!
//! ```text
//! applier ─▶ feed ─▶ hub ─┬─▶ live watches ─────────────────────▶ mailbox ─▶ client
//!                         └─▶ recent events ─▶ lagging watches ──┘
//!                                     tables ─▶ scan ─┘
//! ```
//!
//! A watch has received all events before some revision, and this revision is its only state. As long as it keeps up,
//! it is *live*: the changes of a batch are distributed once, and all watches of a change share the same list of
//! events. A watch that begins in the past, or whose client reads slowly, is *lagging*: it is served in chunks from the
//! recent events or from the tables, until it has caught up. Only the mailbox stores events for a client, so a slow
//! client costs little.
//!
//! No event is therefore missed, repeated or reordered, even though buffers drop data: the feed when it is full, the
//! recent events when there are too many, and both when the node restarts or installs a peer's snapshot. A watch whose
//! next revision is compacted is cancelled, and its client is told the oldest revision at which it can begin.

mod catch_up;
mod event;
pub(super) mod feed;
mod group;
mod history_scan;
mod hub;
mod live;
mod mailbox;
mod ranges;
mod recent;
mod transfer;

pub(super) use super::mutant;

pub use event::{EventBatch, WatchEvent};
pub use group::EventFilter;
pub use history_scan::HistoryScan;
pub use hub::{WatchHub, WatchLimits, WatchSpec, WatchStats};
pub use mailbox::{CloseReason, Mailbox, MailboxDelivery, WatchError, WatchMessage, WatchPayload};
pub use transfer::OpenWatches;

pub use crate::deprecated::watch::*;

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;
