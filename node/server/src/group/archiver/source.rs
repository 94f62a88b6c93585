//! What an archiver reads from its log: its identity, its entries and their times.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant, UNIX_EPOCH};

use backup::{Descriptor, HistoryId, Mark};
use base::clock::unix_time;
use engine::backup::BackupProgress;
use engine::current_state::StateHandle;
use engine::metrics::BackupMetrics;
use engine::peer_versions;
use engine::requests::RequestHandle;
use paxos::{Slot, Value};
use quorum::Epoch;
use settings::Settings;
use settings::keyspace::DEFAULT;
use storage::journal::{Journal, LoadError};
use storage::machine::{Command, KeyspaceChange};
use transport::wire::KEYSPACES_SINCE;

use super::error::ArchiverError;
use crate::group::options::random_u64;

/// The bytes that are read from the journal at a time.
const PAGE_BYTES: usize = 256 << 10;

/// An archiver's access to its log. Cheap to clone.
#[derive(Clone)]
pub(super) struct LogSource {
    pub(super) settings: Arc<Settings>,
    pub(super) requests: RequestHandle,
    pub(super) state: Arc<StateHandle>,
    /// A weak reference, so that a slow archiver does not keep a stopped log open.
    pub(super) journal: Weak<Journal>,
    pub(super) progress: Arc<BackupProgress>,
    pub(super) metrics: BackupMetrics,
    /// The cluster's history ID; 0 until it is known.
    pub(super) cluster_history: Arc<AtomicU64>,
}

impl LogSource {
    pub(super) fn is_default(&self) -> bool {
        self.settings.keyspace.is_none()
    }

    /// Returns the name of this log's directory in the archive, or `None` while the cluster has no history ID.
    ///
    /// The cluster ID is derived from the cluster's name, so it does not distinguish two clusters with equal settings.
    /// `default` therefore stores a random history ID in `Keyspaces::followed`. That field has no other use there,
    /// every build with keyspaces applies it, and a restore resets it.
    pub(super) fn history_id(&self) -> Option<HistoryId> {
        let own = self.state.keyspaces().filter(|_| self.is_default());
        if let Some(id) = own.map(|keyspaces| keyspaces.followed).filter(|id| *id != 0) {
            self.cluster_history.store(id, Ordering::Relaxed);
        }
        let cluster_id = self.cluster_history.load(Ordering::Relaxed);
        (cluster_id != 0).then(|| HistoryId {
            cluster: self.settings.cluster.clone(),
            cluster_id,
            keyspace: self.settings.keyspace_name().unwrap_or(DEFAULT).to_owned(),
            id: self.settings.cluster_id().0,
        })
    }

    /// In `default`: gives the cluster a history ID, unless it has one.
    pub(super) async fn create_history_id(&self) -> Result<(), ArchiverError> {
        self.catch_up().await?;
        if self.history_id().is_none() {
            peer_versions::check(&self.requests.status(), KEYSPACES_SINCE, "continuous backups")?;
            let cluster = Epoch(random_u64().max(1));
            let command = Command::Keyspace(KeyspaceChange::Follow { cluster }).encode();
            self.requests.propose(command, self.timeout()).await?;
        }
        Ok(())
    }

    /// Waits until this node has applied every slot that any node had applied before the call.
    pub(super) async fn catch_up(&self) -> Result<(), ArchiverError> {
        self.requests.read_barrier(self.timeout()).await?;
        if self.state.is_unavailable() {
            return Err(ArchiverError::Interrupted);
        }
        Ok(())
    }

    fn timeout(&self) -> Duration {
        self.settings.timing.request_timeout
    }

    pub(super) fn descriptor(&self, history: &HistoryId) -> Descriptor {
        let keyspace = self.settings.keyspace.as_ref();
        Descriptor {
            history: history.clone(),
            home: keyspace.map(|keyspace| keyspace.home.clone()).unwrap_or_default(),
            genesis: self.settings.genesis.clone(),
        }
    }

    /// Returns the last applied slot that has a mark.
    pub(super) fn newest_slot(&self) -> Option<Slot> {
        Some(self.progress.newest_sample()?.progress.applied)
    }

    /// Returns the marks of the slots after `slot`, oldest first.
    pub(super) fn marks_after(&self, slot: Slot) -> Vec<Mark> {
        let samples = self.progress.samples_after(slot).into_iter();
        let marks = samples.map(|sample| Mark {
            late: sample.late,
            ..Mark::new(sample.progress, (UNIX_EPOCH + sample.time).into())
        });
        marks.collect()
    }

    /// Returns when the slot after `slot` was applied.
    pub(super) fn time_of_next(&self, slot: Slot) -> Instant {
        let first = self.progress.samples_after(slot).first().copied();
        instant_before(first.map_or(Duration::ZERO, |sample| unix_time().saturating_sub(sample.time)))
    }

    /// Reads some applied slots from `from` on, but none after `to`. Blocks.
    pub(super) fn load(&self, from: Slot, to: Slot) -> Result<Vec<Value>, ArchiverError> {
        let journal = self.journal.upgrade().ok_or(ArchiverError::Interrupted)?;
        // The journal trims with a delay. Until then, the slots that an installed snapshot covers may still have values
        // that were never chosen (C3).
        if from.0 <= self.requests.status().trimmed {
            return Err(LoadError::Missing { slot: from }.into());
        }
        Ok(journal.load(from, to, PAGE_BYTES)?)
    }

    /// Reads one applied slot, or returns `None` if the journal no longer has it.
    pub(super) async fn load_one(&self, slot: Slot) -> Result<Option<Value>, ArchiverError> {
        match self.run_blocking(move |source| source.load(slot, slot)).await {
            Err(ArchiverError::Journal(LoadError::Missing { .. })) => Ok(None),
            loaded => Ok(loaded?.pop()),
        }
    }

    /// Runs `work` on a thread that may block.
    pub(super) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&LogSource) -> Result<T, ArchiverError> + Send + 'static,
    ) -> Result<T, ArchiverError> {
        let source = self.clone();
        let done = tokio::task::spawn_blocking(move || work(&source)).await;
        done.map_err(|_cancelled| ArchiverError::Interrupted)?
    }

    /// Counts a failed operation.
    pub(super) fn count_error(&self, operation: &str) {
        self.metrics.errors.with_label_values(&[operation]).inc();
    }

    /// Counts the bytes of an uploaded object.
    pub(super) fn count_upload(&self, kind: &str, bytes: u64) {
        self.metrics.uploaded_bytes.with_label_values(&[kind]).inc_by(bytes);
    }
}

/// Returns the instant that lies `age` in the past.
pub(super) fn instant_before(age: Duration) -> Instant {
    let now = Instant::now();
    now.checked_sub(age).unwrap_or(now)
}
