//! A hash over all readable versions, for comparing nodes.
//!
//! The hash covers exactly the versions that compaction keeps, up to some revision. Two nodes whose stores were
//! compacted at the same revision therefore have the same hash, regardless of garbage collection, flushes and later
//! entries. The running [`ApplyProgress::digest`](super::ApplyProgress) covers the applied *changes*, while this hash
//! covers the stored *data*, so it also detects later corruption of the tables.

use super::CompactionFilter;
use super::digest::Digest;
use super::error::KvError;
use super::keys;
use super::progress::ApplyProgress;
use super::reader::ReadError;
use super::reply::Revision;
use super::view::StillWanted;
use crate::tables::{ScanStep, Tables, TablesError, TablesSnapshot};

/// Number of rows between two checks for cancellation.
const CANCEL_CHECK_ROWS: u64 = 4096;

/// A hash over the versions that the store keeps.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct StoreHash {
    /// The hash.
    pub hash: u32,
    /// The last revision that the hash covers.
    pub revision: Revision,
    /// The revision at which the store was compacted, or -1 if it never was. Two hashes are comparable only if this is
    /// equal.
    pub compacted: i64,
    /// The store's revision when the hash was computed.
    pub now: Revision,
}

/// Hashes all versions up to `revision`, or up to the current revision if `revision` is 0 or less.
pub(super) fn hash<T: Tables>(tables: &T, revision: i64, wanted: StillWanted<'_>) -> Result<StoreHash, ReadError> {
    // Read from a snapshot, because a concurrent compaction could remove versions.
    let frozen = tables.freeze();
    let progress = ApplyProgress::from_snapshot(&frozen)?;
    let (now, compacted) = (progress.revision, progress.compacted);
    let upto = match revision {
        ..=0 => now.0,
        future if future > now.0 => return Err(KvError::FutureRevision.into()),
        past if past < compacted => return Err(KvError::Compacted.into()),
        past => past,
    };
    let mut digest = Digest::START;
    let mut leftovers = CompactionFilter::new(compacted);
    let mut rows: u64 = 0;
    let mut cancelled = false;
    frozen.scan(keys::BEGIN, Some(keys::END), &mut |table_key, value| {
        rows += 1;
        cancelled = rows.is_multiple_of(CANCEL_CHECK_ROWS) && !wanted();
        if cancelled {
            return ScanStep::Stop;
        }
        let dropped = leftovers.drops(table_key, value);
        if !dropped && keys::split(table_key).is_some_and(|(_, revision)| revision <= upto) {
            digest.bytes(table_key);
            digest.bytes(value);
        }
        ScanStep::Next
    })?;
    if cancelled {
        return Err(TablesError::Unwanted.into());
    }
    Ok(StoreHash {
        hash: (digest.0 ^ digest.0 >> 32) as u32,
        revision: Revision(upto),
        compacted,
        now,
    })
}
