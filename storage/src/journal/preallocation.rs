//! Preallocates the write-ahead log with zeros, so that most syncs write only data and no metadata.
//!
//! RocksDB appends to its log. After a write that extends a file, the sync must also make the new length durable. ext4
//! commits a transaction of its own journal for that, and the sync takes three times as long. Zeros are therefore
//! appended to the newest log file from time to time. RocksDB tracks its own write position, and overwrites them.
//!
//! RocksDB truncates the remaining zeros when it closes the file. After a crash, they count as the end of the log (see
//! `tail`).
//!
//! RocksDB also reserves disk space beyond the end of the file, in blocks of `JournalSettings::log_block_bytes`. Small
//! blocks keep an idle journal small, but large commits would then allocate space with nearly every sync. A journal
//! that is being written therefore reserves more space here. RocksDB frees it when it closes the file.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate};

use super::tail::log_files;
use crate::records;

/// Each preallocation reserves space for this many commits, assuming that they are as large as the last commit.
const COMMITS_PER_ALLOCATION: usize = 128;

/// The bounds for the size of one preallocation.
const MIN_ALLOCATION_BYTES: usize = 16 << 10;
const MAX_ALLOCATION_BYTES: usize = 256 << 10;

/// A file gets no zeros for this many commits, so that an idle log, which records only its election, stays small.
const COMMITS_WITHOUT_ALLOCATION: usize = 32;

/// Shared by all journals. A buffer for each allocation would stay resident in the heap of the journal's thread.
static ZEROS: [u8; MAX_ALLOCATION_BYTES] = [0; MAX_ALLOCATION_BYTES];

/// Larger commits trigger no preallocation, because it would cost more than it saves.
const MAX_COMMIT_BYTES: usize = 64 << 10;

/// The reserved disk space is checked whenever this many bytes have been written.
const RESERVATION_INTERVAL_BYTES: usize = 512 << 10;

/// The disk space that a busy journal reserves at a time.
const RESERVATION_BYTES: u64 = 4 << 20;

/// Tracks the preallocated space at the end of a file.
#[derive(Default)]
pub(super) struct PreallocatedSpace {
    commits: usize,
    /// The number of bytes that can be written before the next preallocation.
    left: usize,
}

impl PreallocatedSpace {
    /// Records a commit of `bytes`. Returns the zeros to append if two more commits of that size might not fit.
    pub(super) fn record_commit(&mut self, bytes: usize) -> Option<&'static [u8]> {
        self.commits += 1;
        self.left = self.left.saturating_sub(bytes);
        if self.commits <= COMMITS_WITHOUT_ALLOCATION || self.left >= 2 * bytes || bytes > MAX_COMMIT_BYTES {
            return None;
        }

        let zeros = (bytes * COMMITS_PER_ALLOCATION).clamp(MIN_ALLOCATION_BYTES, MAX_ALLOCATION_BYTES);
        self.left += zeros;
        Some(&ZEROS[..zeros])
    }
}

/// Preallocates space in the newest log file. Only the journal thread uses it.
pub(super) struct WalPreallocator {
    dir: PathBuf,
    zeros: PreallocatedSpace,
    /// The bytes written since the reserved disk space was checked.
    unchecked_bytes: usize,
}

impl WalPreallocator {
    pub(super) fn new(dir: &Path) -> WalPreallocator {
        WalPreallocator {
            dir: dir.to_owned(),
            zeros: PreallocatedSpace::default(),
            unchecked_bytes: 0,
        }
    }

    /// Records a commit of `bytes`, and appends zeros if needed. The remaining space is not reset when RocksDB starts a
    /// new log file, so the new file gets its first zeros only when the space in the old file would have run out.
    ///
    /// A5: a failure here is fatal, like a failed commit.
    pub(super) fn on_commit(&mut self, bytes: usize) -> io::Result<()> {
        self.unchecked_bytes += bytes;
        if self.unchecked_bytes >= RESERVATION_INTERVAL_BYTES {
            self.unchecked_bytes = 0;
            // An error is ignored, as in RocksDB's own reservation: the file system may not support the call, and a
            // full disk fails the next write.
            let _ = reserve(&self.dir);
        }

        match self.zeros.record_commit(records::length(bytes)) {
            Some(zeros) => extend(&self.dir, zeros),
            None => Ok(()),
        }
    }
}

/// Appends zeros to the newest log file. Appending never overwrites data, even if RocksDB writes concurrently.
fn extend(dir: &Path, zeros: &[u8]) -> io::Result<()> {
    open_newest(dir)?.write_all(zeros)
}

/// Reserves disk space beyond the end of the newest log file, unless enough is left until the next check.
fn reserve(dir: &Path) -> io::Result<()> {
    /// The unit of `st_blocks`.
    const BLOCK_BYTES: u64 = 512;

    let file = open_newest(dir)?;
    let found = file.metadata()?;
    if found.blocks() * BLOCK_BYTES < found.len() + RESERVATION_INTERVAL_BYTES as u64 {
        fallocate(&file, FallocateFlags::KEEP_SIZE, found.len(), RESERVATION_BYTES)?;
    }
    Ok(())
}

fn open_newest(dir: &Path) -> io::Result<File> {
    let files = log_files(dir)?;
    let newest = files.last().ok_or(io::ErrorKind::NotFound)?;
    File::options().append(true).open(newest)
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
    fn the_commits_of_an_election_preallocate_nothing() {
        let mut space = PreallocatedSpace::default();
        assert_eq!([100, 10_000, 100].map(|bytes| space.record_commit(bytes)), [None; 3]);
    }

    #[test]
    fn only_a_busy_log_reserves_disk_space() {
        let dir = tempfile::tempdir().expect("a directory");
        let log = File::create(dir.path().join("000004.log")).expect("a file");
        if fallocate(&log, FallocateFlags::KEEP_SIZE, 0, 4096).is_err() {
            // This file system cannot reserve space.
            return;
        }
        let mut preallocator = WalPreallocator::new(dir.path());
        let mut after_commit = |bytes| {
            preallocator.on_commit(bytes).expect("a healthy disk");
            let found = log.metadata().expect("a file");
            (found.len(), found.blocks() * 512 / RESERVATION_BYTES)
        };
        assert_eq!([300 << 10; 4].map(&mut after_commit), [(0, 0), (0, 1), (0, 1), (0, 1)]);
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
        RocksEngine::create(dir.path(), &identity, paxos::Slot::ZERO).expect("an empty directory");
        let open = |dir: &Path| RocksEngine::open(dir, &identity, JournalSettings::default(), None).expect("a journal");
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
