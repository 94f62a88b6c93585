//! A node's simulated journal. Writes are queued and synced in groups, in FIFO order (A4), and a crash may lose the
//! unsynced ones.
//!
//! A crash never leaves part of a write. This matches the real journal, where each write is one checksummed batch and
//! recovery keeps a prefix of whole writes even if the last one is torn. As in `storage::journal`, corruption is
//! detected by checksum when the data is read, and a journal whose integrity cannot be verified is not opened (A6).

use std::collections::VecDeque;
use std::time::Duration;

use paxos::effect::Write;
use paxos::wire::Envelope;
use paxos::{Ballot, RecoveredState, Slot, Value};
use test_common::random::Random;

use crate::world::store::JournalContents;

/// An operation that is queued for the disk.
#[derive(Clone, Debug)]
pub(crate) enum DiskJob {
    Write(Write),
    Trim(Slot),
}

/// The reason why a journal cannot be opened (A6).
#[derive(Debug, thiserror::Error)]
pub(crate) enum RecoveryError {
    #[error("the journal is missing")]
    MissingJournal,
    #[error("a record is corrupt, and it is not a torn tail")]
    CorruptRecord,
    #[error("slot {0} cannot be read")]
    UnreadableSlot(Slot),
    #[error("slot {0} is missing")]
    MissingSlot(Slot),
}

impl DiskJob {
    fn size(&self) -> usize {
        match self {
            DiskJob::Write(write) => write.size(),
            DiskJob::Trim(_) => 0,
        }
    }
}

/// The latency of a disk's syncs.
#[derive(Copy, Clone, Debug)]
pub(crate) struct DiskSpeed {
    /// The minimum duration of a sync.
    pub(crate) least: Duration,
    /// The mean of the random time that is added to the minimum.
    pub(crate) mean: Duration,
}

/// The disk that holds one node's journal. It outlives the node's processes.
pub(crate) struct Disk {
    store: JournalContents,
    queue: VecDeque<DiskJob>,
    /// The total size of the queued writes.
    unwritten: usize,
    /// The number of jobs at the head of the queue that the running sync covers, or 0 if no sync is running.
    syncing: usize,
    speed: DiskSpeed,
    /// If positive, the factor by which syncs are slowed down.
    pub(crate) slowness: u32,
    /// Whether the disk is full, so that every sync fails and the journal cannot be opened.
    pub(crate) full: bool,
    /// Whether the disk is low on space, so that the node is told to write no records.
    pub(crate) low: bool,
    /// Whether the next sync fails.
    pub(crate) failing: bool,
}

impl Disk {
    pub(crate) fn new(speed: DiskSpeed) -> Disk {
        Disk {
            store: JournalContents::default(),
            queue: VecDeque::new(),
            unwritten: 0,
            syncing: 0,
            speed,
            slowness: 0,
            full: false,
            low: false,
            failing: false,
        }
    }

    /// Returns the durable contents.
    pub(crate) fn store(&self) -> &JournalContents {
        &self.store
    }

    /// Returns the number of queued jobs.
    pub(crate) fn backlog(&self) -> usize {
        self.queue.len()
    }

    /// Returns the total size of the queued writes.
    pub(crate) fn unwritten(&self) -> usize {
        self.unwritten
    }

    pub(crate) fn submit(&mut self, job: DiskJob) {
        self.unwritten += job.size();
        self.queue.push_back(job);
    }

    /// Starts a sync of all queued jobs, unless one is running. Returns its duration.
    pub(crate) fn start_sync(&mut self, random: &mut Random) -> Option<Duration> {
        if self.syncing > 0 || self.queue.is_empty() {
            return None;
        }
        self.syncing = self.queue.len();
        let span = self.speed.least + random.exponential(self.speed.mean);
        Some(span * self.slowness.max(1))
    }

    /// Returns whether the running sync fails (A5), because the disk is full or has a one-time error.
    pub(crate) fn sync_fails(&mut self) -> bool {
        std::mem::take(&mut self.failing) || self.full
    }

    /// Completes the running sync and returns the jobs that it covers. [`Disk::make_durable`] then stores them.
    pub(crate) fn finish_sync(&mut self) -> Vec<DiskJob> {
        let covered = std::mem::take(&mut self.syncing);
        let done: Vec<DiskJob> = self.queue.drain(..covered).collect();
        self.unwritten -= done.iter().map(DiskJob::size).sum::<usize>();
        done
    }

    /// Empties the queue in a crash. A random prefix of the queued jobs counts as having reached the disk. Returns
    /// those jobs, and the number of lost writes.
    pub(crate) fn crash(&mut self, random: &mut Random) -> (Vec<DiskJob>, usize) {
        self.syncing = 0;
        let kept = random.index(self.queue.len() + 1);
        let kept: Vec<DiskJob> = self.queue.drain(..kept).collect();
        let lost = self.queue.iter().filter(|job| matches!(job, DiskJob::Write(_))).count();
        self.queue.clear();
        self.unwritten = 0;
        (kept, lost)
    }

    /// Makes a job durable.
    pub(crate) fn make_durable(&mut self, job: &DiskJob) {
        match job {
            DiskJob::Write(write) => write.records.iter().for_each(|record| self.store.apply(record)),
            DiskJob::Trim(slot) => self.store.trim(*slot),
        }
    }

    /// Only with a mutant: takes the messages of the first write that the sync does not cover.
    pub(crate) fn take_next_messages(&mut self) -> Option<Vec<Envelope>> {
        self.queue.iter_mut().find_map(|job| match job {
            DiskJob::Write(write) => Some(std::mem::take(&mut write.then)),
            DiskJob::Trim(_) => None,
        })
    }

    /// Durably records the number of a new process.
    pub(crate) fn record_process(&mut self, number: u64) {
        self.store.process = number;
    }

    /// Rolls the disk back to older contents.
    pub(crate) fn restore(&mut self, old: JournalContents) {
        self.store = old;
    }

    /// Only with a mutant: resets the promise.
    pub(crate) fn forget_promise(&mut self) {
        self.store.promised = Ballot::ZERO;
    }

    /// Only with a mutant: drops all votes.
    pub(crate) fn forget_votes(&mut self) {
        let last = self.store.log.last();
        self.store.log.trim(last);
    }

    /// Returns the slot up to which the journal will be trimmed once all queued jobs are done.
    pub(crate) fn pending_trim(&self) -> Slot {
        let trims = self.queue.iter().filter_map(|job| match job {
            DiskJob::Trim(slot) => Some(*slot),
            DiskJob::Write(_) => None,
        });
        trims.fold(self.store.trimmed, Slot::max)
    }

    /// Corrupts a log entry, or the metadata that every start reads.
    pub(crate) fn corrupt(&mut self, random: &mut Random) {
        let (first, last) = (self.store.trimmed.0 + 1, self.store.log.last().0);
        if last < first || random.chance(100) {
            self.store.metadata_corrupt = true;
            return;
        }
        // Prefer recent entries, because old ones will soon be trimmed.
        let slot = Slot(last.saturating_sub(random.magnitude(1, 64) - 1).max(first));
        if self.store.log.at(slot).is_some() {
            self.store.corrupt_slots.insert(slot);
        }
    }

    /// Replaces the disk by an empty one without a journal.
    pub(crate) fn wipe(&mut self) {
        self.store = JournalContents {
            missing: true,
            ..JournalContents::default()
        };
    }

    /// Creates an empty journal for a new incarnation.
    pub(crate) fn create(&mut self) {
        self.store = JournalContents::default();
    }

    /// Returns whether any data on the disk is lost or corrupt.
    pub(crate) fn is_damaged(&self) -> bool {
        self.store.missing || self.store.metadata_corrupt || !self.store.corrupt_slots.is_empty()
    }

    /// Recovers the journal for a starting process. The state machine is durable up to `applied`, and its last
    /// installed snapshot is of slot `installed`. Fails if the journal cannot be opened (A6).
    pub(crate) fn recover(&self, applied: Slot, installed: Slot) -> Result<RecoveredState, RecoveryError> {
        let store = &self.store;
        if store.missing {
            return Err(RecoveryError::MissingJournal);
        }
        if store.metadata_corrupt {
            return Err(RecoveryError::CorruptRecord);
        }
        // Treat the slots of an installed snapshot as trimmed, because this journal never recorded them as chosen (C3).
        let trimmed = store.trimmed.max(installed);
        let chosen = store.chosen.max(applied);
        let mut log = Vec::new();
        let mut log_bytes = 0;
        for slot in (trimmed.0 + 1..=store.log.last().0.max(chosen.0)).map(Slot) {
            match store.read(slot) {
                Err(slot) if slot > applied => return Err(RecoveryError::UnreadableSlot(slot)),
                Ok(None) if slot <= chosen => return Err(RecoveryError::MissingSlot(slot)),
                Ok(Some(logged)) if slot > applied => log.push((slot, logged.clone())),
                Ok(Some(logged)) => log_bytes += logged.value().size() as u64,
                _ => {}
            }
        }
        Ok(RecoveredState {
            promised: store.promised,
            chosen,
            recorded: store.chosen,
            applied,
            trimmed,
            log_bytes,
            log,
            configurations: store.configurations.clone(),
            heard: store.heard.clone(),
        })
    }

    /// Returns the sizes of the entries that make up `recovered.log_bytes`.
    pub(crate) fn log_sizes(&self, recovered: &RecoveredState) -> Vec<(Slot, u64)> {
        let size = |slot| Some((slot, self.store.read(slot).ok()??.value().size() as u64));
        (recovered.trimmed.0 + 1..=recovered.applied.0)
            .map(Slot)
            .filter_map(size)
            .collect()
    }

    /// Reads consecutive values. Fails with the first slot that is missing or corrupt.
    pub(crate) fn load(&self, from: Slot, to: Slot, max_bytes: usize) -> Result<Vec<Value>, Slot> {
        let mut values = Vec::new();
        let mut bytes = 0;
        let mut slot = from;
        while slot <= to && (bytes < max_bytes || values.is_empty()) {
            let value = self.store.read(slot)?.ok_or(slot)?.value().clone();
            bytes += value.size();
            values.push(value);
            slot = slot.next();
        }
        Ok(values)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use paxos::{Record, WriteId};
    use quorum::NodeId;
    use test_common::random::RandomStream;

    fn vote(id: u64) -> DiskJob {
        let ballot = Ballot {
            round: 1,
            leader: NodeId(1),
        };
        let records = vec![Record::Voted {
            slot: Slot(id),
            ballot,
            value: Value::Noop,
        }];
        DiskJob::Write(Write {
            id: WriteId(id),
            records,
            then: Vec::new(),
        })
    }

    fn disk() -> Disk {
        Disk::new(DiskSpeed {
            least: Duration::from_micros(10),
            mean: Duration::from_micros(10),
        })
    }

    #[test]
    fn a_sync_covers_only_the_writes_queued_before_it() {
        let mut random = Random::new(1, RandomStream::Disk);
        let mut disk = disk();
        disk.submit(vote(1));
        assert!(disk.start_sync(&mut random).is_some());
        disk.submit(vote(2));
        assert!(disk.start_sync(&mut random).is_none(), "one sync at a time");
        for job in disk.finish_sync() {
            disk.make_durable(&job);
        }
        assert!(disk.store().log.at(Slot(1)).is_some() && disk.store().log.at(Slot(2)).is_none());
        assert_eq!(disk.load(Slot(1), Slot(1), 100).map(|values| values.len()), Ok(1));
        assert_eq!(
            disk.load(Slot(1), Slot(2), 100),
            Err(Slot(2)),
            "what is queued is not read"
        );
        let recovered = disk.recover(Slot::ZERO, Slot::ZERO).expect("the journal is intact");
        assert_eq!(recovered.log.len(), 1, "what is queued is not durable");
    }

    #[test]
    fn corruption_is_detected_on_read() {
        let mut disk = disk();
        (1..=3).for_each(|id| disk.make_durable(&vote(id)));
        disk.store.corrupt_slots.insert(Slot(2));
        assert!(disk.is_damaged() && disk.recover(Slot(1), Slot::ZERO).is_err());
        assert!(
            disk.recover(Slot(2), Slot::ZERO).is_ok(),
            "applied entries are not read"
        );
        assert_eq!(disk.load(Slot(1), Slot(3), 1000), Err(Slot(2)));
        disk.make_durable(&vote(2));
        assert!(disk.recover(Slot::ZERO, Slot::ZERO).is_ok(), "the entry was rewritten");
        disk.store.corrupt_slots.insert(Slot(1));
        disk.make_durable(&DiskJob::Trim(Slot(1)));
        assert!(!disk.is_damaged() && disk.recover(Slot(1), Slot::ZERO).is_ok());
        let behind = disk
            .recover(Slot::ZERO, Slot::ZERO)
            .expect("promises cannot be fetched again, a state can");
        assert_eq!((behind.applied, behind.trimmed), (Slot::ZERO, Slot(1)));
        let beside = disk
            .recover(Slot(3), Slot(2))
            .expect("slots covered by a snapshot need not be in the journal");
        assert_eq!((beside.trimmed, beside.chosen), (Slot(2), Slot(3)));
        disk.wipe();
        assert!(disk.recover(Slot(1), Slot::ZERO).is_err());
    }

    #[test]
    fn a_crash_keeps_a_prefix_of_any_length() {
        let mut random = Random::new(2, RandomStream::Disk);
        let mut seen = [false; 4];
        for _ in 0..100 {
            let mut disk = disk();
            (1..=3).for_each(|id| disk.submit(vote(id)));
            let (kept, lost) = disk.crash(&mut random);
            kept.iter().for_each(|job| disk.make_durable(job));
            assert_eq!(kept.len() + lost, 3);
            let log = disk.recover(Slot::ZERO, Slot::ZERO).expect("the journal is intact").log;
            assert!(log.iter().map(|(slot, _)| slot.0).eq(1..=kept.len() as u64));
            seen[kept.len()] = true;
        }
        assert_eq!(seen, [true; 4]);
    }
}
