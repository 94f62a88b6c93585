//! Applying chosen entries.

use std::sync::Arc;

use bytes::Bytes;
use paxos::{CommandId, Configurations, Entry, Slot, Value};
use quorum::{Configuration, NodeId};
use thiserror::Error;

use super::absence::Absent;
use super::alarms::Raised;
use super::auth::Users;
use super::census::Change;
use super::command::Command;
use super::copying::Copying;
use super::digest::Digest;
use super::encoding::Undecodable;
use super::error::KvError;
use super::governance::Governance;
use super::heads::{Head, Heads};
use super::keys;
use super::keyspaces::Known;
use super::leases::Leases;
use super::mutant::{StorageMutant, mutated};
use super::pending::{Large, Pending};
use super::progress::{LEN, Progress, Shared};
use super::reader::{Flusher, Reader};
use super::record::Record;
use super::reply::{Applied, Revision};
use super::sessions::{Sessions, Turn};
use super::sweeper::Sweeper;
use super::view::{Values, View};
use super::write::Write;
use crate::step::{Step, reached};
use crate::tables::{Finder, Source, TableBatch, Tables, TablesError};

/// The state machine: the only writer of its tables.
pub struct Machine<T: Tables> {
    pub(super) shared: Arc<Shared<T>>,
    pub(super) heads: Heads,
    pub(super) pending: Pending,
    /// The keys that the versions in `pending` create or delete.
    changed: Vec<Change>,
    pub(super) revision: i64,
    pub(super) compacted: i64,
    pub(super) applied: Slot,
    pub(super) digest: Digest,
    pub(super) governance: Governance,
    sessions: Sessions,
    pub(super) users: Users,
    pub(super) raised: Raised,
    pub(super) known: Known,
    pub(super) leases: Leases,
    pub(super) copying: Copying,
    pub(super) absent: Absent,
    /// The batch of the slot that is being applied.
    batch: Bytes,
    broken: Option<ApplyError>,
}

/// An entry cannot be applied. The node must stop, because its state would otherwise diverge from its peers'.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum ApplyError {
    /// The tables failed.
    #[error(transparent)]
    Tables(#[from] TablesError),
    /// A newer build proposed a command that this build does not understand.
    #[error("slot {slot} cannot be applied: {reason}. Upgrade this node to the build of the other members")]
    Newer {
        /// The slot of the entry.
        slot: Slot,
        /// The reason why the command cannot be decoded.
        reason: Undecodable,
    },
}

/// The default size of the cache for the metadata of recently used keys.
pub const HEAD_CACHE_BYTES: usize = 32 << 20;

/// The size at which pending changes are written to the tables. A batch always ends at an entry boundary.
const BATCH_BYTES: usize = 4 << 20;

impl<T: Tables> Machine<T> {
    /// Opens the state machine on these tables. `head_cache_bytes` is the size of the cache for the metadata of
    /// recently used keys.
    ///
    /// # Errors
    /// Returns a [`TablesError`] if the tables cannot be read, or are invalid.
    pub fn open(tables: T, head_cache_bytes: usize) -> Result<Machine<T>, TablesError> {
        let (shared, progress) = Shared::open(tables)?;
        let users = Users::load(&shared.tables)?;
        shared.show_users(users.auth());
        let raised = Raised::load(&shared.tables)?;
        shared.show_alarms(&raised.alarms);
        let known = Known::load(&shared.tables)?;
        shared.show_keyspaces(&known.keyspaces);
        let copying = Copying::load(&shared.tables)?;
        shared.show_copied(copying.copied.as_ref());
        let absent = Absent::load(&shared.tables)?;
        shared.show_leaves(&absent.leaves);
        Ok(Machine {
            absent,
            copying,
            governance: Governance::load(&shared.tables)?,
            sessions: Sessions::load(&shared.tables)?,
            users,
            raised,
            known,
            leases: Leases::load(&shared.tables)?,
            shared,
            heads: Heads::new(head_cache_bytes, progress.revision == Revision::FIRST),
            pending: Pending::default(),
            changed: Vec::new(),
            revision: progress.revision.0,
            compacted: progress.compacted,
            applied: progress.applied,
            digest: Digest(progress.digest),
            batch: Bytes::new(),
            broken: None,
        })
    }

    /// Sets the first configuration of the log. Must be called before a configuration change is applied (R2).
    pub fn found(&mut self, genesis: Configuration) {
        self.governance.genesis = Some(genesis);
    }

    /// Returns the configurations at the applied slot, or `None` if the first configuration was never changed.
    #[must_use]
    pub fn configurations(&self) -> Option<&Configurations> {
        self.governance.configurations()
    }

    /// Returns the newest process number of `node` with an applied command, or 0 if there is none. The node's next
    /// process must have a higher number (X1).
    #[must_use]
    pub fn newest_process(&self, node: NodeId) -> u64 {
        self.sessions.newest(node)
    }

    /// Returns a reader that any thread can use.
    #[must_use]
    pub fn reader(&self) -> Reader<T> {
        Reader::new(Arc::clone(&self.shared))
    }

    /// Returns a handle with which any thread can make the changes durable.
    #[must_use]
    pub fn flusher(&self) -> Flusher<T> {
        Flusher::new(Arc::clone(&self.shared))
    }

    /// Returns the garbage collector, which removes compacted versions from the tables and can run on any thread. There
    /// must be only one.
    ///
    /// # Errors
    /// Returns a [`TablesError`] if the progress of an earlier garbage collector cannot be read.
    pub fn sweeper(&self) -> Result<Sweeper<T>, TablesError> {
        Sweeper::open(Arc::clone(&self.shared))
    }

    /// Returns the underlying tables.
    #[must_use]
    pub fn tables(&self) -> &T {
        &self.shared.tables
    }

    /// Returns the progress of the state machine.
    #[must_use]
    pub fn progress(&self) -> Progress {
        Progress {
            applied: self.applied,
            revision: Revision(self.revision),
            digest: self.digest.0,
            compacted: self.compacted,
        }
    }

    /// Applies chosen entries, which must follow the applied ones without a gap (C2).
    ///
    /// The changes of many entries are written to the tables in one batch, together with the applied slot. They are
    /// then visible to readers, and `answer` is called in order with the results of the commands that `wanted` selects.
    /// The other commands are cheaper to apply, because data that only their replies need is not read.
    ///
    /// # Errors
    /// Returns an [`ApplyError`], and so do all later calls. The commands that were passed to `answer` are applied.
    ///
    /// # Panics
    /// Panics if a slot is missing or repeated.
    pub fn apply<'e>(
        &mut self,
        entries: impl IntoIterator<Item = &'e Entry>,
        wanted: impl Fn(CommandId) -> bool,
        mut answer: impl FnMut(CommandId, Applied),
    ) -> Result<(), ApplyError> {
        if let Some(error) = &self.broken {
            return Err(error.clone());
        }
        let done = self.apply_whole(entries, &wanted, &mut answer);
        if let Err(error) = &done {
            self.broken = Some(error.clone());
        }
        done
    }

    fn apply_whole<'e>(
        &mut self,
        entries: impl IntoIterator<Item = &'e Entry>,
        wanted: &impl Fn(CommandId) -> bool,
        answer: &mut impl FnMut(CommandId, Applied),
    ) -> Result<(), ApplyError> {
        reached(Step::Apply);
        let shared = Arc::clone(&self.shared);
        let mut finder = shared.tables.finder();
        let mut answers = Vec::new();
        let mut unwritten = false;
        for entry in entries {
            self.apply_entry(entry, &mut finder, wanted, &mut answers)?;
            unwritten = true;
            if self.pending.bytes() >= BATCH_BYTES || self.copying.opening {
                self.write_pending()?;
                finder = shared.tables.finder();
                answers.drain(..).for_each(|(id, applied)| answer(id, applied));
                unwritten = false;
            }
        }
        if unwritten {
            self.write_pending()?;
            answers.drain(..).for_each(|(id, applied)| answer(id, applied));
        }
        Ok(())
    }

    fn apply_entry(
        &mut self,
        entry: &Entry,
        finder: &mut Finder<'_>,
        wanted: &impl Fn(CommandId) -> bool,
        answers: &mut Vec<(CommandId, Applied)>,
    ) -> Result<(), ApplyError> {
        let slot = entry.slot;
        assert!(
            slot == self.applied.next(),
            "C2: slots are applied in order, each once: slot {slot} came after slot {}",
            self.applied
        );
        self.digest.number(slot.0);
        if let Value::Reconfigure(change) = &entry.value
            && let Some(epoch) = self.governance.take(slot, change)
        {
            // Including the change in the digest exposes a node that reaches a different result.
            self.digest.number(epoch.0);
            self.digest.number(change.configuration.fingerprint());
        }
        if let Value::Commands(batch) = &entry.value {
            self.batch = batch.as_bytes().clone();
            for command in batch.iter() {
                let wants = wanted(command.id);
                let result = match (self.sessions.take(command.id), Command::decode(&command.payload)) {
                    // X1: no client sees this result, because the client got its response when the command first took
                    // effect.
                    (Turn::Closed, _) => Err(KvError::TooLate),
                    (Turn::First, Ok(command)) => Write::new(self, finder, wants).execute(command)?,
                    (Turn::First, Err(Undecodable::Malformed)) => Err(KvError::Malformed),
                    (Turn::First, Err(reason @ Undecodable::Newer(_))) => {
                        return Err(ApplyError::Newer { slot, reason });
                    }
                };
                if wants {
                    answers.push((
                        command.id,
                        Applied {
                            revision: Revision(self.revision),
                            result,
                        },
                    ));
                }
            }
        }
        self.batch = Bytes::new();
        self.applied = slot;
        Ok(())
    }

    /// Writes the pending changes to the tables. C2: the changes and the applied slot are in one batch. D9: changed
    /// keys are removed from the read cache before readers see the changes.
    fn write_pending(&mut self) -> Result<(), TablesError> {
        let progress = self.progress();
        let bytes = self.pending.bytes();
        for (key, revision) in self.pending.changes() {
            if !mutated(StorageMutant::ChangeUnforgotten) {
                self.shared.newest.forget(key, revision);
            }
        }
        let mut batch = self.shared.tables.batch(self.pending.row_bytes() + 64);
        // A copy receives its keys without events or counts, so watches and the key count index must read them from the
        // tables.
        let opened = std::mem::take(&mut self.copying.opening);
        let mut changes = self.shared.feed.collect().filter(|_| !opened);
        self.pending.drain_into(&mut batch, changes.as_mut());
        self.governance.drain_into(&mut batch);
        self.sessions.drain_into(&mut batch);
        self.leases.drain_into(&mut batch);
        self.users.drain_into(&mut batch);
        self.raised.drain_into(&mut batch);
        self.known.drain_into(&mut batch);
        self.copying.drain_into(&mut batch);
        self.absent.drain_into(&mut batch);
        batch.put(keys::META, &self.encode(progress));
        reached(Step::TableWrite);
        self.shared.tables.write(batch)?;
        reached(Step::TableWritten);
        let before = self.shared.progress().revision;
        self.shared.census.note(&mut self.changed);
        if opened {
            self.shared.census.lose(progress.revision.0);
        }
        self.shared.show_users(self.users.auth());
        self.shared.show_alarms(&self.raised.alarms);
        self.shared.show_keyspaces(&self.known.keyspaces);
        self.shared.show_leaves(&self.absent.leaves);
        self.shared.publish(progress, bytes);
        // Publish this after the revision, so that a client that is admitted to the opened copy never sees an empty
        // store.
        self.shared.show_copied(self.copying.copied.as_ref());
        self.shared.feed.tell(before.0, progress.revision.0, changes);
        Ok(())
    }

    /// Encodes the progress row in the oldest format that supports everything in this state.
    fn encode(&self, progress: Progress) -> [u8; LEN] {
        if self.copying.copied.is_some() || self.known.is_tuned() || self.absent.ever() {
            progress.encode_with_copy()
        } else if self.known.ever() {
            progress.encode_with_keyspaces()
        } else if self.leases.ever || self.users.ever() {
            progress.encode_with_leases()
        } else {
            progress.encode()
        }
    }

    /// Compacts the store at `revision`. Each node's garbage collector removes the old versions later.
    pub(super) fn compact(&mut self, revision: i64) -> Result<(), KvError> {
        if revision <= self.compacted {
            return Err(KvError::Compacted);
        }
        if revision > self.revision {
            return Err(KvError::FutureRevision);
        }
        self.digest.number(revision.cast_unsigned());
        self.compacted = revision;
        Ok(())
    }

    /// Returns the view that commands have at revision `now`, which combines the tables and the pending versions.
    pub(super) fn view(&self, now: i64) -> View<'_, T> {
        View::new(&self.shared.tables, Some(&self.pending), now)
            .with_census(&self.shared.census)
            .with_changed(&self.changed)
    }

    /// Returns the metadata of a key's newest version, from the cache if possible.
    pub(super) fn head(&self, key: &[u8], finder: &mut Finder<'_>) -> Result<Option<Head>, TablesError> {
        if let Some(head) = self.heads.find(key) {
            return Ok(head);
        }
        let mut head = None;
        self.view(i64::MAX)
            .look_up(key, i64::MAX, Values::Unneeded, finder, &mut |kv| {
                head = Some(Head {
                    create_revision: kv.create_revision,
                    version: kv.version,
                    lease: kv.lease,
                });
                std::ops::ControlFlow::Break(())
            })?;
        // The result is not cached here, because a change usually follows and caches the new metadata.
        Ok(head)
    }

    /// Adds a version to the next batch, and to the digest.
    pub(super) fn add_version(&mut self, key: &Bytes, revision: i64, mut record: Record<'_>) {
        let (mut large, mut copied) = (None, 0);
        if let Record::Put { value, .. } = &mut record {
            large = self.as_large_value(value);
            if large.is_some() {
                *value = &[];
            }
            copied = value.len();
        }
        let mut bytes = Vec::with_capacity(copied + 16);
        record.encode(&mut bytes);
        self.digest.number(revision.cast_unsigned());
        self.digest.bytes(key);
        self.digest
            .joined(&bytes, large.as_ref().map_or(&[], |large| &large.value));
        self.pending.add(key, revision, bytes, large);
    }

    /// Returns `value` with its position in the log, if it is large and part of the batch that is being applied.
    fn as_large_value(&self, value: &[u8]) -> Option<Large> {
        let offset = value.as_ptr().addr().checked_sub(self.batch.as_ptr().addr())?;
        let is_large = value.len() >= self.shared.tables.large_bytes() && offset + value.len() <= self.batch.len();
        is_large.then(|| Large {
            value: self.batch.slice_ref(value),
            source: Source {
                slot: self.applied.next(),
                offset,
            },
        })
    }

    /// Gives `key` a new version in `revision`. `before` is the lease that the key was attached to. All changes of keys
    /// go through this function.
    pub(super) fn record_change(&mut self, key: &Bytes, revision: i64, record: Record<'_>, before: i64) {
        self.add_version(key, revision, record);
        let head = match record {
            Record::Deleted => None,
            Record::Put {
                create_revision,
                version,
                lease,
                ..
            } => Some(Head {
                create_revision,
                version,
                lease,
            }),
        };
        if head.is_none_or(|head| head.version == 1) {
            self.changed.push(Change {
                key: key[..].into(),
                revision,
                exists: head.is_some(),
            });
        }
        self.leases.moves(key, before, head.map_or(0, |head| head.lease));
        self.heads.note(key, head);
    }
}
