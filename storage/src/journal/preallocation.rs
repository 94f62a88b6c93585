//! Preallocates the write-ahead log with zeros, so that most syncs write only data and no metadata.
//!
//! RocksDB appends to its log. After a write that extends a file, the sync must also make the new length durable. ext4
//! commits a transaction of its own journal for that, and the sync takes three times as long. Zeros are therefore
//! appended to the newest log file from time to time. RocksDB tracks its own write position, and overwrites them.
//!
//! RocksDB truncates the remaining zeros when it closes the file. After a crash, they count as the end of the log (see
//! `tail`).

use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use super::tail::log_files;
use crate::records;

/// Each preallocation reserves space for this many commits, assuming that they are as large as the last commit.
const COMMITS_PER_ALLOCATION: usize = 32;

/// The bounds for the size of one preallocation.
const MIN_ALLOCATION_BYTES: usize = 16 << 10;
const MAX_ALLOCATION_BYTES: usize = 256 << 10;

/// Larger commits trigger no preallocation, because it would cost more than it saves.
const MAX_COMMIT_BYTES: usize = 64 << 10;

/// Tracks the preallocated space at the end of a file.
pub(super) struct PreallocatedSpace {
    /// The number of bytes that can be written before the next preallocation.
    left: usize,
}

impl Default for PreallocatedSpace {
    /// Delays the first preallocation, because a file that is rarely written needs none.
    fn default() -> PreallocatedSpace {
        PreallocatedSpace {
            left: MIN_ALLOCATION_BYTES,
        }
    }
}

impl PreallocatedSpace {
    /// Records a commit of `bytes`. Returns the number of zeros to append if two more commits of that size might not
    /// fit.
    pub(super) fn record_commit(&mut self, bytes: usize) -> Option<usize> {
        self.left = self.left.saturating_sub(bytes);
        let zeros = (self.left < 2 * bytes && bytes <= MAX_COMMIT_BYTES)
            .then(|| (bytes * COMMITS_PER_ALLOCATION).clamp(MIN_ALLOCATION_BYTES, MAX_ALLOCATION_BYTES))?;
        self.left += zeros;
        Some(zeros)
    }
}

/// Preallocates space in the newest log file. Only the journal thread uses it.
pub(super) struct WalPreallocator {
    dir: PathBuf,
    zeros: PreallocatedSpace,
}

impl WalPreallocator {
    pub(super) fn new(dir: &Path) -> WalPreallocator {
        WalPreallocator {
            dir: dir.to_owned(),
            zeros: PreallocatedSpace::default(),
        }
    }

    /// Records a commit of `bytes`, and appends zeros if needed. The remaining space is not reset when RocksDB starts a
    /// new log file, so the new file gets its first zeros only when the space in the old file would have run out.
    ///
    /// A5: a failure here is fatal, like a failed commit.
    pub(super) fn on_commit(&mut self, bytes: usize) -> io::Result<()> {
        let zeros = self.zeros.record_commit(records::length(bytes));
        zeros.map_or(Ok(()), |zeros| extend(&self.dir, zeros))
    }
}

/// Appends zeros to the newest log file. Appending never overwrites data, even if RocksDB writes concurrently.
fn extend(dir: &Path, zeros: usize) -> io::Result<()> {
    let files = log_files(dir)?;
    let newest = files.last().ok_or(io::ErrorKind::NotFound)?;
    File::options().append(true).open(newest)?.write_all(&vec![0; zeros])
}

#[cfg(test)]
mod tests {
    use std::fs;

    use paxos::{Ballot, ClusterId};
    use quorum::{Incarnation, NodeId};

    use super::super::engine::{StorageEngine as _, WriteSet};
    use super::super::identity::Identity;
    use super::super::rocks::RocksEngine;
    use super::super::{JournalSettings, tail};
    use super::*;

    fn newest(dir: &Path) -> Vec<u8> {
        let files = log_files(dir).expect("a directory");
        fs::read(files.last().expect("a log file")).expect("readable")
    }

    #[test]
    fn a_log_ends_with_zeros_while_it_is_open_and_after_a_crash_and_not_when_it_is_closed() {
        let dir = tempfile::tempdir().expect("a directory");
        let identity = Identity {
            cluster: "test".to_owned(),
            cluster_id: ClusterId(1),
            node: NodeId(1),
            incarnation: Incarnation(1),
        };
        RocksEngine::create(dir.path(), &identity).expect("an empty directory");
        let open = |dir: &Path| RocksEngine::open(dir, &identity, JournalSettings::default()).expect("a journal");
        let engine = open(dir.path());
        let promise = |round| Ballot {
            round,
            leader: NodeId(1),
        };
        let mut lengths = Vec::new();
        for round in 1..=1000 {
            let promised = Some(promise(round));
            let changes = WriteSet {
                promised,
                ..WriteSet::default()
            };
            engine.commit(&changes).expect("a healthy disk");
            lengths.push(newest(dir.path()).len());
        }
        lengths.drain(..500);
        lengths.dedup();
        assert!((2..9).contains(&lengths.len()), "the file grows seldom: {lengths:?}");
        let crashed = tempfile::tempdir().expect("a directory");
        for file in fs::read_dir(dir.path()).expect("a directory") {
            let file = file.expect("a file");
            fs::copy(file.path(), crashed.path().join(file.file_name())).expect("a copy");
        }
        let bytes = newest(crashed.path());
        assert!(records::unpadded_len(&bytes) < bytes.len());
        let found = tail::check(crashed.path()).expect("an intact log");
        assert_eq!((found.torn, &found.torn_tail), (0, &None));
        assert_eq!(open(crashed.path()).metadata().expect("marks").promised, promise(1000));
        drop(engine);
        let bytes = newest(dir.path());
        assert_eq!(records::unpadded_len(&bytes), bytes.len());
    }
}
