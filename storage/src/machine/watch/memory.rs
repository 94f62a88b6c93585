//! Divides the watches' share of the memory budget.
//!
//! An event is counted once, from its creation until its last user drops it. Caches have fixed parts of the share. The
//! hub cannot take events back from slow clients, so it hands out less as the share fills up. A client that has read
//! all its events always gets a small chunk, so slow clients never stop the others.

use std::sync::Arc;

use super::hub::WatchLimits;
use crate::memory::MemoryAccount;

/// Bytes that count against an account until this value is dropped.
#[derive(Default)]
pub(super) struct MemoryCharge {
    account: Arc<MemoryAccount>,
    bytes: usize,
}

impl MemoryCharge {
    pub(super) fn new(account: &Arc<MemoryAccount>, bytes: usize) -> MemoryCharge {
        account.record_change(0, bytes as u64);
        MemoryCharge {
            account: Arc::clone(account),
            bytes,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn resize(&mut self, bytes: usize) {
        self.account.record_change(self.bytes as u64, bytes as u64);
        self.bytes = bytes;
    }

    /// Returns the limit of the whole account.
    pub(super) fn limit(&self) -> u64 {
        self.account.limit()
    }
}

impl Drop for MemoryCharge {
    fn drop(&mut self) {
        self.resize(0);
    }
}

impl std::fmt::Debug for MemoryCharge {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{} bytes", self.bytes)
    }
}

/// The limits of a hub, lowered to fit its current share of the budget.
#[derive(Clone)]
pub(super) struct WatchMemory {
    pub(super) account: Arc<MemoryAccount>,
    pub(super) limits: WatchLimits,
}

impl WatchMemory {
    fn share(&self) -> usize {
        usize::try_from(self.account.limit()).unwrap_or(usize::MAX)
    }

    /// Returns the size of a chunk while memory is low.
    pub(super) fn min_chunk_bytes(&self) -> usize {
        (self.limits.portion_bytes / 16).max(1)
    }

    fn unless_low(&self, bytes: usize) -> usize {
        if self.account.used() > self.account.limit() / 4 * 3 {
            bytes.min(self.min_chunk_bytes())
        } else {
            bytes
        }
    }

    /// Returns whether events of this size, which are already counted, may stay in memory for a client.
    pub(super) fn may_keep(&self, bytes: usize) -> bool {
        bytes <= 2 * self.min_chunk_bytes() || !self.account.is_over_limit()
    }

    pub(super) fn mailbox_bytes(&self) -> usize {
        self.unless_low(self.limits.mailbox_bytes)
    }

    pub(super) fn chunk_bytes(&self) -> usize {
        self.unless_low(self.limits.portion_bytes).max(1)
    }

    /// Returns the size of the events that one history scan loads.
    pub(super) fn window_bytes(&self) -> usize {
        self.unless_low(self.limits.pass_bytes.min(self.share() / 32)).max(1)
    }

    pub(super) fn recent_bytes(&self) -> usize {
        self.limits.recent_bytes.min(self.share() / 8)
    }

    /// Returns the size of all change lists that are kept for later scans.
    pub(super) fn change_list_bytes(&self) -> usize {
        self.limits.pass_bytes.saturating_mul(256).min(self.share() / 4)
    }

    /// Returns the size of all encoded parts of deferred revisions.
    pub(super) fn deferred_bytes(&self) -> usize {
        self.share() / 4
    }
}
