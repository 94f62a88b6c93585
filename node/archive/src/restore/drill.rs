//! Rebuilds a keyspace from its archive, and compares it with the live state.

use std::path::Path;

use paxos::Slot;
use serde::{Deserialize, Serialize};
use storage::machine::{KvError, ReadError, Reader, StillWanted};
use storage::tables::Tables;

use super::{ArchiveReader, Progress, RestoreError, Target};
use crate::History;

/// The hashes of a keyspace's state after one slot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateHash {
    /// The last applied slot.
    pub slot: u64,
    /// The revision.
    pub revision: i64,
    /// The compacted revision, or -1.
    pub compacted: i64,
    /// The hash of all stored key versions, as `etcdctl endpoint hashkv` shows it.
    pub hash: u32,
    /// The digest of all applied entries in hexadecimal, which also covers leases, users and roles.
    pub digest: String,
}

impl StateHash {
    /// Reads all key versions of a state, which may be applying entries meanwhile.
    ///
    /// # Errors
    /// With [`KvError::Compacted`] if a compaction was applied just as the scan began.
    pub fn compute<T: Tables>(state: &Reader<T>, wanted: StillWanted<'_>) -> Result<StateHash, ReadError> {
        let progress = state.progress();
        let stored = state.hash_while(progress.revision.0, wanted)?;
        if stored.compacted != progress.compacted {
            return Err(KvError::Compacted.into());
        }
        Ok(StateHash {
            slot: progress.applied.0,
            revision: progress.revision.0,
            compacted: progress.compacted,
            hash: stored.hash,
            digest: format!("{:016x}", progress.digest),
        })
    }
}

/// The result of [`ArchiveReader::compare`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// The rebuilt state has the live hash.
    Equal,
    /// The archive lacks a write or a compaction of the live state.
    Behind,
    /// The rebuilt state has these other hashes.
    Different(StateHash),
}

impl ArchiveReader {
    /// Rebuilds the state that had the hashes `live`, from an archive that ends with the slot `end`. That may be an
    /// earlier slot, because entries that change nothing are not uploaded at once.
    pub fn compare(
        &self,
        history: &History,
        live: &StateHash,
        end: Slot,
        work_dir: &Path,
        report: &mut dyn FnMut(Progress<'_>),
    ) -> Result<Comparison, RestoreError> {
        let replayed = self.replay(history, Target::Slot(end.min(Slot(live.slot))), work_dir, report)?;
        let rebuilt = StateHash::compute(&replayed.replay.machine.reader(), &|| true);
        let rebuilt = rebuilt.map_err(RestoreError::local(work_dir))?;
        let is_earlier = rebuilt.slot < live.slot;
        let content = |state: &StateHash| (state.revision, state.compacted, state.hash);
        if is_earlier && (rebuilt.revision < live.revision || rebuilt.compacted < live.compacted) {
            Ok(Comparison::Behind)
        } else if content(&rebuilt) == content(live) && (is_earlier || rebuilt.digest == live.digest) {
            Ok(Comparison::Equal)
        } else {
            Ok(Comparison::Different(rebuilt))
        }
    }
}
