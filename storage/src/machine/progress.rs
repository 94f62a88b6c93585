//! The progress of the state machine.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, RwLock};

use paxos::Slot;

use super::access::AccessRecords;
use super::alarms::Alarms;
use super::auth::AuthState;
use super::change_index::ChangeIndex;
use super::copying::CopyProgress;
use super::deferred_reads::CompactionPins;
use super::digest::Digest;
use super::format::StateFormat;
use super::goal::GoalRecord;
use super::key_count_index::KeyCountIndex;
use super::keys;
use super::keyspaces::{AdoptedPlacement, Keyspaces};
use super::maintenance::MaintenancePermits;
use super::policy::KeyspacePolicy;
use super::published::PublishedProgress;
use super::read_cache::ReadCache;
use super::reply::Revision;
use super::watch::feed::ChangeFeed;
use super::watch::mutant::{StorageMutant, mutated};
use crate::memory::MemoryAccount;
use crate::step::{self, reached};
use crate::tables::{CachePolicy, ScanStep, Tables, TablesError, TablesSnapshot};

/// The progress of the state machine; part of every table batch, so that it is durable together with the changes (C2).
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct ApplyProgress {
    /// The last applied slot.
    pub applied: Slot,
    /// The store's revision.
    pub revision: Revision,
    /// A hash of everything that was applied: equal on all nodes that have applied the same slots.
    pub digest: u64,
    /// The compacted revision, below which reads are refused, or -1 if the store was never compacted.
    pub compacted: i64,
}

const ROW_LEN_FORMAT_1: usize = 1 + 8 + 8 + 8;
const PROGRESS_ROW_LEN: usize = ROW_LEN_FORMAT_1 + 8;

/// The compacted revision of a new store. As in etcd it is -1, so that a compaction at revision 0 succeeds once.
const NEVER_COMPACTED: i64 = -1;

impl ApplyProgress {
    /// The progress before any slot is applied.
    pub(crate) const START: ApplyProgress = ApplyProgress {
        applied: Slot::ZERO,
        revision: Revision::FIRST,
        digest: Digest::START.0,
        compacted: NEVER_COMPACTED,
    };

    pub(super) fn encode(self) -> [u8; PROGRESS_ROW_LEN] {
        self.encode_as(StateFormat::Basic)
    }

    pub(super) fn encode_as(self, format: StateFormat) -> [u8; PROGRESS_ROW_LEN] {
        let mut bytes = [format as u8; PROGRESS_ROW_LEN];
        bytes[1..9].copy_from_slice(&self.applied.0.to_le_bytes());
        bytes[9..17].copy_from_slice(&self.revision.0.to_le_bytes());
        bytes[17..25].copy_from_slice(&self.digest.to_le_bytes());
        bytes[25..].copy_from_slice(&self.compacted.to_le_bytes());
        bytes
    }

    /// Returns the progress with the revision raised by `by`, and compacted just below the new revision. Nothing
    /// changes if `by` is 0. Returns `None` on overflow.
    ///
    /// Every replica gets a raised state from a snapshot, so its watches begin above the compacted revision (W2). The
    /// new revision is thus the first at which they can.
    ///
    /// A raised state is at slot 1 or later. Slot 0 stands for the empty state, on which a new member would replay the
    /// log instead of fetching a snapshot.
    #[must_use]
    pub fn raised(self, by: i64) -> Option<ApplyProgress> {
        if by == 0 {
            return Some(self);
        }
        let revision = self.revision.0.checked_add(by)?;
        let mut digest = Digest(self.digest);
        digest.number(by.unsigned_abs());
        Some(ApplyProgress {
            revision: Revision(revision),
            digest: digest.0,
            compacted: revision - 1,
            applied: self.applied.max(Slot(1)),
        })
    }

    /// Returns the row at [`keys::META`] with its progress [raised](ApplyProgress::raised) by `by`.
    pub(super) fn raise_row(row: &[u8], by: i64) -> Result<Vec<u8>, TablesError> {
        let progress = ApplyProgress::decode(row)?;
        let Some(progress) = progress.raised(by) else {
            return Err(TablesError::Damaged {
                what: format!("the revision overflows when {by} is added to {}", progress.revision.0),
            });
        };
        // The new cluster's state has no keyspace data and no import progress, so it needs no format newer than
        // that of leases, unless it has a policy.
        let format = if row.first() == Some(&(StateFormat::Policies as u8)) {
            StateFormat::Policies
        } else {
            StateFormat::floor_after(row)
        };
        Ok(progress.encode_as(format).to_vec())
    }

    /// Reads the progress from the tables. Returns the initial progress if the tables are empty.
    pub(crate) fn load(tables: &impl Tables) -> Result<ApplyProgress, TablesError> {
        match tables.get(keys::META)? {
            Some(bytes) => ApplyProgress::decode(&bytes),
            None => Ok(ApplyProgress::START),
        }
    }

    /// Reads the progress from a snapshot of the tables.
    pub(crate) fn from_snapshot(tables: &impl TablesSnapshot) -> Result<ApplyProgress, TablesError> {
        let mut progress = Ok(ApplyProgress::START);
        let behind = [keys::META, &[0]].concat();
        tables.scan(keys::META, Some(&behind), &mut |_, bytes| {
            progress = ApplyProgress::decode(bytes);
            ScanStep::Stop
        })?;
        progress
    }

    /// Decodes the row at [`keys::META`].
    pub(crate) fn decode(bytes: &[u8]) -> Result<ApplyProgress, TablesError> {
        let number = |at: usize| u64::from_le_bytes(std::array::from_fn(|index| bytes[at + index]));
        let compacted = match (bytes.first(), bytes.len()) {
            (Some(1), ROW_LEN_FORMAT_1) => NEVER_COMPACTED,
            (Some(2..=StateFormat::NEWEST), PROGRESS_ROW_LEN) => number(25).cast_signed(),
            _ => return Err(decode_error(bytes)),
        };
        Ok(ApplyProgress {
            applied: Slot(number(1)),
            revision: Revision(number(9).cast_signed()),
            digest: number(17),
            compacted,
        })
    }
}

/// Returns whether the tables have no version of any key. The revision does not tell, because an import stores versions
/// before it raises the revision.
pub(super) fn has_no_versions(tables: &impl Tables) -> Result<bool, TablesError> {
    let mut empty = true;
    tables.skim(keys::BEGIN, Some(keys::END), CachePolicy::Once, &mut |_, _| {
        empty = false;
        ScanStep::Stop
    })?;
    Ok(empty)
}

fn decode_error(bytes: &[u8]) -> TablesError {
    match bytes.first() {
        Some(format) if *format > StateFormat::NEWEST => TablesError::Newer {
            found: *format,
            known: StateFormat::NEWEST,
        },
        _ => TablesError::Damaged {
            what: format!("{bytes:?} is not a valid progress row"),
        },
    }
}

/// The tables and their progress, shared by all threads.
pub(super) struct SharedState<T> {
    pub(super) tables: T,
    /// The progress that readers see. It is updated after the changes are in the tables, so a reader that loads it
    /// first finds at least those changes in the tables.
    published: PublishedProgress,
    /// The key count index, which receives changes before they are published.
    pub(super) key_counts: KeyCountIndex,
    /// The coverage of the change index.
    pub(super) changes: ChangeIndex,
    /// The cache of recently read versions.
    pub(super) read_cache: ReadCache,
    auth: RwLock<Arc<AuthState>>,
    alarms: RwLock<Arc<Alarms>>,
    keyspaces: RwLock<Arc<Keyspaces>>,
    copy_progress: RwLock<Option<Arc<CopyProgress>>>,
    permits: RwLock<Arc<MaintenancePermits>>,
    access: RwLock<Arc<AccessRecords>>,
    policy: RwLock<KeyspacePolicy>,
    goal: RwLock<Option<Arc<GoalRecord>>>,
    placement: RwLock<Option<Arc<AdoptedPlacement>>>,
    flushed: RwLock<Slot>,
    /// Approximate size of writes to the tables since the last flush.
    unflushed: AtomicU64,
    /// The compacted revision up to which old versions are removed from the tables.
    collected: AtomicI64,
    /// A compacted revision for which the tombstones in that same revision may be missing. That happens if a build
    /// without watches removed them, or if the state came from a peer.
    deletions_missing_at: AtomicI64,
    /// The compacted revisions that deferred reads depend on.
    pub(super) pins: CompactionPins,
    /// Applied changes, for the watches.
    pub(super) feed: ChangeFeed,
    /// The memory of the watch hub's recent events.
    pub(super) watch_memory: Arc<MemoryAccount>,
    /// The memory of the garbage that is collected but not removed yet.
    pub(super) garbage_memory: Arc<MemoryAccount>,
}

impl<T: Tables> SharedState<T> {
    /// `empty` is the result of [`has_no_versions`].
    pub(super) fn open(tables: T, empty: bool) -> Result<(Arc<SharedState<T>>, ApplyProgress), TablesError> {
        let progress = ApplyProgress::load(&tables)?;
        let shared = SharedState {
            changes: ChangeIndex::load(&tables, progress.revision.0)?,
            tables,
            key_counts: KeyCountIndex::new(progress.revision.0, empty),
            read_cache: ReadCache::new(progress.revision.0),
            published: PublishedProgress::new(progress),
            auth: RwLock::default(),
            alarms: RwLock::default(),
            keyspaces: RwLock::default(),
            copy_progress: RwLock::default(),
            permits: RwLock::default(),
            access: RwLock::default(),
            policy: RwLock::default(),
            goal: RwLock::default(),
            placement: RwLock::default(),
            flushed: RwLock::new(progress.applied),
            unflushed: AtomicU64::new(0),
            collected: AtomicI64::new(NEVER_COMPACTED),
            deletions_missing_at: AtomicI64::new(progress.compacted),
            pins: CompactionPins::default(),
            feed: ChangeFeed::new(),
            watch_memory: Arc::default(),
            garbage_memory: Arc::default(),
        };
        Ok((Arc::new(shared), progress))
    }

    pub(super) fn progress(&self) -> ApplyProgress {
        self.published.get()
    }

    /// Makes the progress visible to readers, after a batch of about `bytes` was written to the tables.
    pub(super) fn publish(&self, progress: ApplyProgress, bytes: usize) {
        self.unflushed.fetch_add(bytes as u64, Ordering::Relaxed);
        self.published.publish(progress);
    }

    /// Returns the users and roles.
    pub(super) fn auth(&self) -> Arc<AuthState> {
        Arc::clone(&self.auth.read().expect("no thread panics while it holds the lock"))
    }

    /// Publishes users and roles. Must be called before the revisions that were applied under them are published.
    pub(super) fn publish_auth(&self, auth: &Arc<AuthState>) {
        if !Arc::ptr_eq(&self.auth(), auth) {
            *self.auth.write().expect("no thread panics while it holds the lock") = Arc::clone(auth);
        }
    }

    /// Returns the raised alarms.
    pub(super) fn alarms(&self) -> Arc<Alarms> {
        Arc::clone(&self.alarms.read().expect("no thread panics while it holds the lock"))
    }

    /// Publishes the alarms. Must be called before the revisions that were applied under them are published.
    pub(super) fn publish_alarms(&self, alarms: &Arc<Alarms>) {
        if !Arc::ptr_eq(&self.alarms(), alarms) {
            *self.alarms.write().expect("no thread panics while it holds the lock") = Arc::clone(alarms);
        }
    }

    /// Returns the keyspace data.
    pub(super) fn keyspaces(&self) -> Arc<Keyspaces> {
        Arc::clone(&self.keyspaces.read().expect("no thread panics while it holds the lock"))
    }

    /// Publishes the list of keyspaces.
    pub(super) fn publish_keyspaces(&self, keyspaces: &Arc<Keyspaces>) {
        if !Arc::ptr_eq(&self.keyspaces(), keyspaces) {
            *self
                .keyspaces
                .write()
                .expect("no thread panics while it holds the lock") = Arc::clone(keyspaces);
        }
    }

    /// Returns the progress of the import, if there was one.
    pub(super) fn copy_progress(&self) -> Option<Arc<CopyProgress>> {
        let copy_progress = self
            .copy_progress
            .read()
            .expect("no thread panics while it holds the lock");
        copy_progress.clone()
    }

    /// Publishes the progress of the import.
    pub(super) fn publish_copy_progress(&self, copy_progress: Option<&Arc<CopyProgress>>) {
        if self.copy_progress().as_ref() != copy_progress {
            *self
                .copy_progress
                .write()
                .expect("no thread panics while it holds the lock") = copy_progress.cloned();
        }
    }

    /// Returns the admin tokens and revoked certificates.
    pub(super) fn access(&self) -> Arc<AccessRecords> {
        Arc::clone(&self.access.read().expect("no thread panics while it holds the lock"))
    }

    /// Publishes the admin tokens and revoked certificates.
    pub(super) fn publish_access(&self, access: &Arc<AccessRecords>) {
        if !Arc::ptr_eq(&self.access(), access) {
            *self.access.write().expect("no thread panics while it holds the lock") = Arc::clone(access);
        }
    }

    /// Returns the keyspace's policy.
    pub(super) fn policy(&self) -> KeyspacePolicy {
        *self.policy.read().expect("no thread panics while it holds the lock")
    }

    /// U11: publishes the policy. Must be called before the revisions that were applied under it are published.
    pub(super) fn publish_policy(&self, policy: KeyspacePolicy) {
        if self.policy() != policy {
            *self.policy.write().expect("no thread panics while it holds the lock") = policy;
        }
    }

    /// Returns the survival goal, if there is one.
    pub(super) fn goal(&self) -> Option<Arc<GoalRecord>> {
        self.goal
            .read()
            .expect("no thread panics while it holds the lock")
            .clone()
    }

    /// Publishes the survival goal.
    pub(super) fn publish_goal(&self, goal: Option<&Arc<GoalRecord>>) {
        if self.goal().as_ref().map(Arc::as_ptr) != goal.map(Arc::as_ptr) {
            *self.goal.write().expect("no thread panics while it holds the lock") = goal.cloned();
        }
    }

    /// Returns the adopted placement, if there is one.
    pub(super) fn placement(&self) -> Option<Arc<AdoptedPlacement>> {
        self.placement
            .read()
            .expect("no thread panics while it holds the lock")
            .clone()
    }

    /// Publishes the adopted placement.
    pub(super) fn publish_placement(&self, placement: Option<&Arc<AdoptedPlacement>>) {
        if self.placement().as_ref().map(Arc::as_ptr) != placement.map(Arc::as_ptr) {
            *self
                .placement
                .write()
                .expect("no thread panics while it holds the lock") = placement.cloned();
        }
    }

    /// Returns the maintenance permits.
    pub(super) fn permits(&self) -> Arc<MaintenancePermits> {
        Arc::clone(&self.permits.read().expect("no thread panics while it holds the lock"))
    }

    /// Publishes the maintenance permits.
    pub(super) fn publish_permits(&self, permits: &Arc<MaintenancePermits>) {
        if !Arc::ptr_eq(&self.permits(), permits) {
            *self.permits.write().expect("no thread panics while it holds the lock") = Arc::clone(permits);
        }
    }

    pub(super) fn set_collected(&self, revision: i64) {
        self.collected.store(revision, Ordering::Release);
    }

    pub(super) fn set_deletions_missing_at(&self, revision: i64) {
        self.deletions_missing_at.store(revision, Ordering::Release);
    }

    /// Returns the oldest revision at which a watch can begin, because all of its events are still stored.
    pub(super) fn oldest_watchable_revision(&self) -> i64 {
        let compacted = self.progress().compacted;
        // A backup lacks the deletions of its compacted revision, like a peer's snapshot.
        let restored = self
            .copy_progress()
            .is_some_and(|copy_progress| copy_progress.compacted == compacted);
        let bare = (restored || compacted == self.deletions_missing_at.load(Ordering::Acquire))
            && !mutated(StorageMutant::PeerTrusted);
        compacted + i64::from(bare)
    }

    pub(super) fn collected(&self) -> i64 {
        self.collected.load(Ordering::Acquire)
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
            reached(step::CrashPoint::Flush);
            self.tables.flush()?;
            reached(step::CrashPoint::Flushed);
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

    fn load(bytes: &[u8]) -> Result<ApplyProgress, TablesError> {
        let tables = MemoryTables::new();
        let mut batch = tables.batch(0);
        batch.put(keys::META, bytes);
        tables.write(batch).expect("memory does not fail");
        ApplyProgress::load(&tables)
    }

    #[test]
    fn older_formats_are_read_and_newer_ones_are_rejected() {
        let progress = ApplyProgress {
            applied: Slot(7),
            revision: Revision(5),
            digest: 3,
            compacted: 4,
        };
        assert_eq!(load(&progress.encode()), Ok(progress));
        let mut old = progress.encode()[..ROW_LEN_FORMAT_1].to_vec();
        old[0] = 1;
        assert_eq!(
            load(&old),
            Ok(ApplyProgress {
                compacted: NEVER_COMPACTED,
                ..progress
            })
        );
        let mut without_configurations = progress.encode();
        without_configurations[0] = 2;
        assert_eq!(load(&without_configurations), Ok(progress));
        assert_eq!(load(&progress.encode_as(StateFormat::Leases)), Ok(progress));
        assert_eq!(load(&progress.encode_as(StateFormat::Keyspaces)), Ok(progress));
        assert_eq!(load(&progress.encode_as(StateFormat::Imports)), Ok(progress));
        assert_eq!(load(&progress.encode_as(StateFormat::Goals)), Ok(progress));
        let mut newer = progress.encode();
        newer[0] = StateFormat::NEWEST + 1;
        let error = load(&newer).expect_err("a newer format").to_string();
        assert!(
            error.contains("format 11, and this build reads formats up to 10"),
            "{error}"
        );
        assert!(
            load(&progress.encode()[..ROW_LEN_FORMAT_1]).is_err(),
            "too short for its format"
        );
        assert!(load(b"").is_err());
    }
}
