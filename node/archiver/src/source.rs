//! What an archiver reads from its log: its identity, its entries and their times.

use std::sync::{Arc, LazyLock};
use std::time::{Duration, UNIX_EPOCH};

use archive::{Bucket, Descriptor, History, HistoryId, Mark, Timestamp};
use engine::backup::{BackupProgress, ProgressSample};
use engine::metrics::BackupMetrics;
use paxos::{Slot, Value};
use quorum::NodeId;
use settings::Settings;
use settings::keyspace::DEFAULT;
use storage::journal::LoadError;
use storage::machine::{Command, PlacementBackup, Txn};
use tokio::time::Instant;

use super::default_log::DefaultLog;
use super::destination::Destination;
use super::error::ArchiverError;
use super::mutant::{ArchiverMutant, mutated};
use super::relay::Relay;
use super::replica::Replica;

/// How long work on a blocking thread may take. A hanging file system can occupy all of those threads.
const BLOCKING_TIMEOUT: Duration = Duration::from_secs(60);

/// Metrics that are registered at their first use, so that a log without continuous backup has none.
pub(super) type LazyMetrics = LazyLock<BackupMetrics, Box<dyn FnOnce() -> BackupMetrics + Send>>;

/// An archiver's access to its log. Cheap to clone.
#[derive(Clone)]
pub(super) struct LogSource {
    pub(super) settings: Arc<Settings>,
    pub(super) replica: Arc<dyn Replica>,
    pub(super) progress: Arc<BackupProgress>,
    pub(super) metrics: Arc<LazyMetrics>,
    pub(super) default: Arc<DefaultLog>,
    pub(super) relay: Arc<Relay>,
}

impl LogSource {
    pub(super) fn is_default(&self) -> bool {
        self.settings.keyspace.is_none()
    }

    /// Returns the ID of this log's history in the archive, or `None` while the cluster has no history ID.
    pub(super) fn history_id(&self) -> Option<HistoryId> {
        Some(HistoryId {
            cluster: self.settings.cluster.clone(),
            cluster_id: self.default.history_id()?,
            keyspace: self.settings.keyspace_name().unwrap_or(DEFAULT).to_owned(),
            id: self.settings.cluster_id().0,
        })
    }

    /// Returns this log's history, for uploading. H16: it continues the replaced one if the log has lost nothing.
    pub(super) async fn locate_for_upload(&self, bucket: Bucket, id: HistoryId) -> Result<History, ArchiverError> {
        let history = self.default.locate(bucket, id).await?;
        let is_spared = self.default.replica().is_spared(history.id().id) || mutated(ArchiverMutant::LossIgnored);
        let replaced = self.default.replaced_history_ids();
        // The verdict may be that of a recovery which has happened since the caller has read the ID.
        if replaced.contains(&history.id().cluster_id) {
            return Err(ArchiverError::Superseded);
        }
        if !is_spared || replaced.is_empty() || mutated(ArchiverMutant::WindowRestarted) {
            return Ok(history);
        }
        Ok(history.continue_replaced(&replaced).await?)
    }

    /// Returns where the adopted placement says that this log is archived.
    pub(super) fn backup_choice(&self) -> PlacementBackup {
        let adopted = self.progress.placement().filter(|_| !self.is_default());
        adopted.map_or(PlacementBackup::Cluster, |adopted| adopted.rule.backup.clone())
    }

    /// Returns `false` while the keyspace may have been created with a placement that this replica has not adopted.
    pub(super) fn is_placement_known(&self) -> bool {
        let Some(own) = &self.settings.keyspace else {
            return true;
        };
        let catalogue = self.default.catalogue();
        let entry = catalogue
            .as_ref()
            .and_then(|keyspaces| keyspaces.catalogue.get(&own.name));
        self.progress.placement().is_some()
            || entry.is_some_and(|entry| entry.id == own.log.0 && entry.placement.is_none())
    }

    /// Fails unless the slots up to [`LogSource::newest_slot`] may be written to `destination`.
    pub(super) fn check_destination(&self, destination: &Destination) -> Result<(), ArchiverError> {
        if self.backup_choice() != destination.choice {
            return Err(ArchiverError::Superseded);
        }
        Ok(())
    }

    /// C14: returns whether this replica's entries, marks and state may be wrong, and so must not be archived.
    pub(super) fn is_suspect(&self) -> bool {
        self.replica.status().comparison.standing.is_suspect()
    }

    /// C14: fails while this replica's state may be wrong.
    pub(super) fn check_not_suspect(&self) -> Result<(), ArchiverError> {
        if self.is_suspect() {
            return Err(ArchiverError::SuspectState);
        }
        Ok(())
    }

    /// Returns whether this node is outside the adopted placement, as it is during a move.
    pub(super) fn is_outside_placement(&self) -> bool {
        self.progress.placement().is_some() && !self.is_member_inside(self.replica.status().node)
    }

    /// Returns whether this node may lead the log, as far as its role and the placement are known.
    pub(super) fn may_lead(&self) -> bool {
        let status = self.replica.status();
        let own = status.newest_members().iter().find(|member| member.node == status.node);
        own.is_none_or(|member| member.role.leads()) && !self.is_outside_placement()
    }

    /// Returns whether `node` is a member of the log, in a region that the adopted placement allows.
    pub(super) fn is_member_inside(&self, node: NodeId) -> bool {
        let (status, placement) = (self.replica.status(), self.progress.placement());
        status
            .member(node)
            .is_some_and(|member| placement.is_none_or(|adopted| adopted.rule.allows(&member.region)))
    }

    /// Returns the time for the archive, which ignores brief jumps of the wall clock.
    pub(super) fn now(&self) -> Timestamp {
        timestamp(self.progress.steady_time(|| self.replica.clocks()))
    }

    /// Extends the log by a command that changes nothing.
    pub(super) async fn append_empty_command(&self) -> Result<(), ArchiverError> {
        self.replica.propose(Command::Txn(Txn::default()).encode()).await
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
        self.progress.samples_after(slot).into_iter().map(mark_of).collect()
    }

    /// Returns when the slot after `slot` was applied.
    pub(super) fn time_of_next(&self, slot: Slot) -> Instant {
        let first = self.progress.samples_after(slot).first().copied();
        instant_before(first.map_or(Duration::ZERO, |sample| self.now().since(timestamp(sample.time))))
    }

    /// Reads one applied slot, or returns `None` if neither the journal nor a discovered replica has it.
    pub(super) async fn load_one(&self, slot: Slot) -> Result<Option<Value>, ArchiverError> {
        match self.run_blocking(move |source| source.replica.load(slot, slot)).await {
            Err(ArchiverError::Journal(LoadError::Missing { .. })) => {
                let page = Box::pin(self.fetch_page(Slot(slot.0.saturating_sub(1)), slot)).await;
                Ok(page
                    .and_then(|mut page| page.segment.entries.pop())
                    .map(|entry| entry.value))
            }
            loaded => Ok(loaded?.pop()),
        }
    }

    /// Runs `work` on a thread that may block.
    pub(super) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&LogSource) -> Result<T, ArchiverError> + Send + 'static,
    ) -> Result<T, ArchiverError> {
        let source = self.clone();
        let done = tokio::time::timeout(BLOCKING_TIMEOUT, tokio::task::spawn_blocking(move || work(&source))).await;
        done.map_err(|_elapsed| ArchiverError::ThreadsBlocked)?
            .map_err(|_cancelled| ArchiverError::Interrupted)?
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

pub(super) fn timestamp(unix_time: Duration) -> Timestamp {
    (UNIX_EPOCH + unix_time).into()
}

pub(super) fn mark_of(sample: ProgressSample) -> Mark {
    Mark {
        late: sample.late,
        ..Mark::new(sample.progress, timestamp(sample.time))
    }
}

/// Returns the instant that lies `age` in the past.
pub(super) fn instant_before(age: Duration) -> Instant {
    let now = Instant::now();
    now.checked_sub(age).unwrap_or(now)
}
