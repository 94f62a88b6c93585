//! The values by which replicas compare their states: the digest after each slot, and a hash of all replicated rows.

use std::sync::Arc;

use paxos::Slot;

use super::digest::Digest;
use super::rollback::UnfinishedSwitch;
use super::{ApplyProgress, CompactionFilter, StateMachine, keys};
use crate::tables::{LOCAL_PREFIX, ScanStep, Tables, TablesError, TablesSnapshot};

/// Receives the points at which a state can be compared. It is called on the thread that applies the entries.
pub trait ApplyObserver: Send + Sync {
    /// Is called after every slot.
    fn on_digest(&self, slot: Slot, digest: u64);

    /// Is called after a slot with `LogCommand::Hash`. The tables are at exactly that slot until the call returns.
    fn on_hash_command(&self, slot: Slot);
}

impl<T: Tables> StateMachine<T> {
    /// Sets the observer of the entries that are applied from now on.
    pub fn set_observer(&mut self, observer: Arc<dyn ApplyObserver>) {
        self.observer = Some(std::panic::AssertUnwindSafe(observer));
    }
}

/// Hashes the rows that a snapshot for a peer would contain, and the progress. The result is independent of garbage
/// collection, indexes and the layout of values. `pace` receives the size of each row, and returns whether to continue.
///
/// # Errors
/// Returns [`TablesError::Unwanted`] if `pace` returns `false`, and another error if a row cannot be read.
pub fn hash_rows(frozen: &impl TablesSnapshot, mut pace: impl FnMut(usize) -> bool) -> Result<u64, TablesError> {
    let progress = ApplyProgress::from_snapshot(frozen)?;
    let unfinished = UnfinishedSwitch::find(frozen, progress.revision.0)?;
    let mut filter = CompactionFilter::new(progress.compacted);
    // The stored progress begins with a format, which depends on the build that wrote it.
    let mut sum = hash_row(keys::META, &progress.encode());
    let mut is_wanted = true;
    frozen.scan(b"", None, &mut |key, value| {
        if key.first() == Some(&LOCAL_PREFIX) {
            return ScanStep::Seek(vec![LOCAL_PREFIX + 1]);
        }
        if key != keys::META && !filter.drops(key, value) && !unfinished.has_written(key) {
            // In a chain instead of a sum, certain values would erase the contribution of all earlier rows.
            sum = sum.wrapping_add(hash_row(key, value));
        }
        is_wanted = pace(key.len() + value.len());
        if is_wanted { ScanStep::Next } else { ScanStep::Stop }
    })?;
    is_wanted.then_some(sum).ok_or(TablesError::Unwanted)
}

fn hash_row(key: &[u8], value: &[u8]) -> u64 {
    let mut digest = Digest::START;
    digest.bytes(value);
    digest.bytes(key);
    digest.0
}

#[cfg(test)]
mod tests;
