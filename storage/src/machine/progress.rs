//! The progress of the state machine.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, RwLock};

use paxos::Slot;

use super::absence::Leaves;
use super::alarms::Alarms;
use super::auth::Auth;
use super::census::Census;
use super::copying::Copied;
use super::digest::Digest;
use super::keys;
use super::keyspaces::Keyspaces;
use super::newest::Newest;
use super::published::Published;
use super::reply::Revision;
use super::watch::feed::Feed;
use super::watch::mutant::{StorageMutant, mutated};
use crate::step::{self, reached};
use crate::tables::{Caching, Frozen, Step, Tables, TablesError};

/// The progress of the state machine; part of every table batch, so that it is durable together with the changes (C2).
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct Progress {
    /// The last applied slot.
    pub applied: Slot,
    /// The store's revision.
    pub revision: Revision,
    /// A hash of everything that was applied: equal on all nodes that have applied the same slots.
    pub digest: u64,
    /// The compacted revision, below which reads are refused, or -1 if the store was never compacted.
    pub compacted: i64,
}

/// The format of a state that never had a lease, user or alarm. Format 1 has no compacted revision, format 2 no
/// configurations and format 3 no sessions. All of them are read, and upgraded with the next batch.
const FORMAT: u8 = 4;
/// The format from the first lease, user or alarm on. Builds without leases reject it.
const FORMAT_LEASES: u8 = 5;
/// The format from the first keyspace on. Builds without keyspaces reject it.
const FORMAT_KEYSPACES: u8 = 6;
/// The format of a store that is a copy or has local reads. Builds without copies reject it.
const FORMAT_COPIES: u8 = 7;
const LEN_1: usize = 1 + 8 + 8 + 8;
pub(super) const LEN: usize = LEN_1 + 8;

/// The compacted revision of a new store, as in etcd: a store may be compacted at 0 once.
const NEVER: i64 = -1;

impl Progress {
    /// The progress before any slot is applied.
    pub(crate) const START: Progress = Progress {
        applied: Slot::ZERO,
        revision: Revision::FIRST,
        digest: Digest::START.0,
        compacted: NEVER,
    };

    pub(super) fn encode(self) -> [u8; LEN] {
        self.encode_as(FORMAT)
    }

    /// Like [`encode`](ApplyProgress::encode), for a state that has or had leases.
    pub(super) fn encode_with_leases(self) -> [u8; LEN] {
        self.encode_as(FORMAT_LEASES)
    }

    /// Like [`encode`](ApplyProgress::encode), for a state that has or had keyspace data.
    pub(super) fn encode_with_keyspaces(self) -> [u8; LEN] {
        self.encode_as(FORMAT_KEYSPACES)
    }

    /// Like [`encode`](ApplyProgress::encode), for a state that is a copy, finished or not, or has local reads.
    pub(super) fn encode_with_copy(self) -> [u8; LEN] {
        self.encode_as(FORMAT_COPIES)
    }

    fn encode_as(self, format: u8) -> [u8; LEN] {
        let mut bytes = [format; LEN];
        bytes[1..9].copy_from_slice(&self.applied.0.to_le_bytes());
        bytes[9..17].copy_from_slice(&self.revision.0.to_le_bytes());
        bytes[17..25].copy_from_slice(&self.digest.to_le_bytes());
        bytes[25..].copy_from_slice(&self.compacted.to_le_bytes());
        bytes
    }

    /// Returns the progress with the revision raised by `by`, and compacted at the new revision. Nothing changes if
    /// `by` is 0. Returns `None` on overflow.
    #[must_use]
    pub fn raised(self, by: i64) -> Option<Progress> {
        if by == 0 {
            return Some(self);
        }
        let revision = self.revision.0.checked_add(by)?;
        let mut digest = Digest(self.digest);
        digest.number(by.unsigned_abs());
        Some(Progress {
            revision: Revision(revision),
            digest: digest.0,
            compacted: revision,
            ..self
        })
    }

    /// Returns the row at [`keys::META`] with the revision raised by `by`, and compacted at the new revision.
    pub(super) fn advanced(row: &[u8], by: i64) -> Result<Vec<u8>, TablesError> {
        let progress = Progress::decode(row)?;
        let Some(progress) = progress.raised(by) else {
            return Err(TablesError::Damaged {
                what: format!("the revision overflows when {by} is added to {}", progress.revision.0),
            });
        };
        // The new state has no keyspace data and no copy progress, so it needs at most the format with leases.
        let format = if row.first() >= Some(&FORMAT_LEASES) {
            FORMAT_LEASES
        } else {
            FORMAT
        };
        Ok(progress.encode_as(format).to_vec())
    }

    /// Reads the progress from the tables. Empty tables are at the start.
    pub(crate) fn load(tables: &impl Tables) -> Result<Progress, TablesError> {
        match tables.get(keys::META)? {
            Some(bytes) => Progress::decode(&bytes),
            None => Ok(Progress::START),
        }
    }

    /// Reads the progress from a snapshot of the tables.
    pub(crate) fn frozen(tables: &impl Frozen) -> Result<Progress, TablesError> {
        let mut progress = Ok(Progress::START);
        let behind = [keys::META, &[0]].concat();
        tables.scan(keys::META, Some(&behind), &mut |_, bytes| {
            progress = Progress::decode(bytes);
            Step::Stop
        })?;
        progress
    }

    /// Decodes the row at [`keys::META`].
    pub(crate) fn decode(bytes: &[u8]) -> Result<Progress, TablesError> {
        let number = |at: usize| u64::from_le_bytes(std::array::from_fn(|index| bytes[at + index]));
        let compacted = match (bytes.first(), bytes.len()) {
            (Some(1), LEN_1) => NEVER,
            (Some(2..=FORMAT_COPIES), LEN) => number(25).cast_signed(),
            _ => return Err(fault(bytes)),
        };
        Ok(Progress {
            applied: Slot(number(1)),
            revision: Revision(number(9).cast_signed()),
            digest: number(17),
            compacted,
        })
    }
}

/// Returns whether the tables have the format with leases.
pub(super) fn knows_leases(tables: &impl Tables) -> Result<bool, TablesError> {
    let bytes = tables.get(keys::META)?;
    Ok(bytes.is_some_and(|bytes| bytes.first() >= Some(&FORMAT_LEASES)))
}

fn fault(bytes: &[u8]) -> TablesError {
    match bytes.first() {
        Some(format) if *format > FORMAT_COPIES => TablesError::Newer {
            found: *format,
            known: FORMAT_COPIES,
        },
        _ => TablesError::Damaged {
            what: format!("{bytes:?} is not a valid progress row"),
        },
    }
}

/// The tables and their progress, shared by all threads.
pub(super) struct Shared<T> {
    pub(super) tables: T,
    /// Set after the changes are in the tables: a reader that reads this first and then the tables sees at least this progress.
    published: Published,
    /// The key count index, which receives changes before they are published.
    pub(super) census: Census,
    /// The cache of recently read versions.
    pub(super) newest: Newest,
    auth: RwLock<Arc<Auth>>,
    alarms: RwLock<Arc<Alarms>>,
    keyspaces: RwLock<Arc<Keyspaces>>,
    copied: RwLock<Option<Arc<Copied>>>,
    leaves: RwLock<Arc<Leaves>>,
    flushed: RwLock<Slot>,
    /// Approximate size of writes to the tables since the last flush.
    unflushed: AtomicU64,
    /// The compacted revision up to which old versions are removed from the tables.
    swept: AtomicI64,
    /// The compacted revision whose own deletions may be missing, because a build without watches removed them, or the
    /// state came from a peer.
    bared: AtomicI64,
    /// Applied changes, for the watches.
    pub(super) feed: Feed,
}

impl<T: Tables> Shared<T> {
    pub(super) fn open(tables: T) -> Result<(Arc<Shared<T>>, Progress), TablesError> {
        let progress = Progress::load(&tables)?;
        let mut empty = true;
        tables.skim(keys::BEGIN, Some(keys::END), Caching::Once, &mut |_, _| {
            empty = false;
            Step::Stop
        })?;
        let shared = Shared {
            tables,
            census: Census::new(progress.revision.0, empty),
            newest: Newest::new(progress.revision.0),
            published: Published::new(progress),
            auth: RwLock::default(),
            alarms: RwLock::default(),
            keyspaces: RwLock::default(),
            copied: RwLock::default(),
            leaves: RwLock::default(),
            flushed: RwLock::new(progress.applied),
            unflushed: AtomicU64::new(0),
            swept: AtomicI64::new(NEVER),
            bared: AtomicI64::new(progress.compacted),
            feed: Feed::new(),
        };
        Ok((Arc::new(shared), progress))
    }

    pub(super) fn progress(&self) -> Progress {
        self.published.get()
    }

    /// Publishes a batch of about `bytes`.
    pub(super) fn publish(&self, progress: Progress, bytes: usize) {
        self.unflushed.fetch_add(bytes as u64, Ordering::Relaxed);
        self.published.show(progress);
    }

    /// Returns the users and roles.
    pub(super) fn auth(&self) -> Arc<Auth> {
        Arc::clone(&self.auth.read().expect("no thread panics while it holds the lock"))
    }

    /// Publishes users and roles, before the changes made under them.
    pub(super) fn show_users(&self, auth: &Arc<Auth>) {
        if !Arc::ptr_eq(&self.auth(), auth) {
            *self.auth.write().expect("no thread panics while it holds the lock") = Arc::clone(auth);
        }
    }

    /// Returns the raised alarms.
    pub(super) fn alarms(&self) -> Arc<Alarms> {
        Arc::clone(&self.alarms.read().expect("no thread panics while it holds the lock"))
    }

    /// Publishes alarms, before the changes made under them.
    pub(super) fn show_alarms(&self, alarms: &Arc<Alarms>) {
        if !Arc::ptr_eq(&self.alarms(), alarms) {
            *self.alarms.write().expect("no thread panics while it holds the lock") = Arc::clone(alarms);
        }
    }

    /// Returns the keyspace data.
    pub(super) fn keyspaces(&self) -> Arc<Keyspaces> {
        Arc::clone(&self.keyspaces.read().expect("no thread panics while it holds the lock"))
    }

    /// Publishes the list of keyspaces.
    pub(super) fn show_keyspaces(&self, keyspaces: &Arc<Keyspaces>) {
        if !Arc::ptr_eq(&self.keyspaces(), keyspaces) {
            *self
                .keyspaces
                .write()
                .expect("no thread panics while it holds the lock") = Arc::clone(keyspaces);
        }
    }

    /// Returns the progress of the copy, if this store is one.
    pub(super) fn copied(&self) -> Option<Arc<Copied>> {
        let copied = self.copied.read().expect("no thread panics while it holds the lock");
        copied.clone()
    }

    /// Publishes the progress of the copy.
    pub(super) fn show_copied(&self, copied: Option<&Arc<Copied>>) {
        if self.copied().as_ref() != copied {
            *self.copied.write().expect("no thread panics while it holds the lock") = copied.cloned();
        }
    }

    /// Returns the maintenance permits.
    pub(super) fn leaves(&self) -> Arc<Leaves> {
        Arc::clone(&self.leaves.read().expect("no thread panics while it holds the lock"))
    }

    /// Publishes the maintenance permits.
    pub(super) fn show_leaves(&self, leaves: &Arc<Leaves>) {
        if !Arc::ptr_eq(&self.leaves(), leaves) {
            *self.leaves.write().expect("no thread panics while it holds the lock") = Arc::clone(leaves);
        }
    }

    pub(super) fn note_swept(&self, revision: i64) {
        self.swept.store(revision, Ordering::Release);
    }

    pub(super) fn note_bared(&self, revision: i64) {
        self.bared.store(revision, Ordering::Release);
    }

    /// Returns the oldest revision whose changes are complete.
    pub(super) fn floor(&self) -> i64 {
        let compacted = self.progress().compacted;
        // A backup lacks the deletions of its compacted revision, like a peer's snapshot.
        let restored = self.copied().is_some_and(|copied| copied.compacted == compacted);
        let bare =
            (restored || compacted == self.bared.load(Ordering::Acquire)) && !mutated(StorageMutant::PeerTrusted);
        compacted + i64::from(bare)
    }

    pub(super) fn swept(&self) -> i64 {
        self.swept.load(Ordering::Acquire)
    }

    pub(super) fn flushed(&self) -> Slot {
        *self.flushed.read().expect("no thread panics while it holds the lock")
    }

    pub(super) fn unflushed(&self) -> u64 {
        self.unflushed.load(Ordering::Relaxed)
    }

    pub(super) fn flush(&self) -> Result<Slot, TablesError> {
        let bytes = self.unflushed();
        let applied = self.progress().applied;
        if applied > self.flushed() {
            reached(step::Step::Flush);
            self.tables.flush()?;
            reached(step::Step::Flushed);
        }
        let mut flushed = self.flushed.write().expect("no thread panics while it holds the lock");
        *flushed = applied.max(*flushed);
        self.unflushed.fetch_sub(bytes, Ordering::Relaxed);
        Ok(*flushed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables::{MemoryTables, TableBatch};

    fn load(bytes: &[u8]) -> Result<Progress, TablesError> {
        let tables = MemoryTables::new();
        let mut batch = tables.batch(0);
        batch.put(keys::META, bytes);
        tables.write(batch).expect("memory does not fail");
        Progress::load(&tables)
    }

    #[test]
    fn what_older_builds_wrote_is_read_and_what_newer_ones_wrote_is_refused_with_a_sentence() {
        let progress = Progress {
            applied: Slot(7),
            revision: Revision(5),
            digest: 3,
            compacted: 4,
        };
        assert_eq!(load(&progress.encode()), Ok(progress));
        let mut old = progress.encode()[..LEN_1].to_vec();
        old[0] = 1;
        assert_eq!(
            load(&old),
            Ok(Progress {
                compacted: NEVER,
                ..progress
            })
        );
        let mut without_configurations = progress.encode();
        without_configurations[0] = 2;
        assert_eq!(load(&without_configurations), Ok(progress));
        assert_eq!(load(&progress.encode_with_leases()), Ok(progress));
        assert_eq!(load(&progress.encode_with_keyspaces()), Ok(progress));
        assert_eq!(load(&progress.encode_with_copy()), Ok(progress));
        let mut newer = progress.encode();
        newer[0] = FORMAT_COPIES + 1;
        let error = load(&newer).expect_err("a newer format").to_string();
        assert!(
            error.contains("format 8, and this build reads formats up to 7"),
            "{error}"
        );
        assert!(load(&progress.encode()[..LEN_1]).is_err(), "too short for its format");
        assert!(load(b"").is_err());
    }
}
