//! Finds the replicas on this node's disk, and gives access to their journals, whether they run or not.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use control::recovery::{KeyspaceLabel, ReplicaSummary};
use paxos::{Configurations, ReadLeaseOptions};
use prometheus::Registry;
use settings::Settings;
use settings::keyspace::{DEFAULT, KeyspaceRecord};
use storage::journal::{Journal, WriterHooks};
use storage::machine::Reader;
use storage::tables::RocksTables;
use storage::{DirectoryStatus, Store};
use tokio::task::block_in_place;
use tokio::time::sleep;

use super::{ExecutionError, RecoveryService};
use crate::directory::UnservedReason;
use crate::group::{disk, recorded_lease};
use crate::keyspaces::KeyspaceRoster;
use crate::options;
use crate::recovery_state::RecoveryGuard;

/// How long to wait for a replica that is opening, or whose core is stopping, and how often to check.
const READY_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

type ReplicaResult<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// A replica on this node's disk.
pub(super) struct LocalReplica {
    keyspace: KeyspaceLabel,
    settings: Arc<Settings>,
}

impl LocalReplica {
    pub(super) fn dir(&self) -> &Path {
        &self.settings.data_dir
    }
}

/// A replica whose store is open.
pub(super) struct OpenReplica<'r> {
    pub(super) journal: &'r Journal,
    replica: &'r LocalReplica,
    reader: Reader<RocksTables>,
    is_leading: bool,
}

impl RecoveryService {
    /// Returns the replicas by the ID of their log. One that cannot be read is an error, because it might run later.
    pub(super) fn local_replicas(&self) -> Result<BTreeMap<u64, LocalReplica>, ExecutionError> {
        let entry = |name: &str, number, settings: Arc<Settings>| {
            let keyspace = KeyspaceLabel {
                name: name.to_owned(),
                number,
            };
            (settings.cluster_id().0, LocalReplica { keyspace, settings })
        };
        let find = || -> ReplicaResult<_> {
            let mut replicas = BTreeMap::from([entry(DEFAULT, 0, self.settings.clone())]);
            let left = KeyspaceRoster::left_in(&self.settings.data_dir)?;
            for record in KeyspaceRecord::load_all(&self.settings.data_dir) {
                let record = record?;
                let settings = self.settings.for_keyspace(&record)?;
                if !left.contains(&record.number())
                    && Store::try_directory_status(&settings.data_dir)? == DirectoryStatus::Something
                {
                    replicas.extend([entry(record.name(), record.number(), Arc::new(settings))]);
                }
            }
            Ok(replicas)
        };
        let keyspace = "a keyspace".to_owned();
        block_in_place(find).map_err(|cause| ExecutionError::Replica { keyspace, cause })
    }

    /// Calls `access` with the replica's store. If the log is sealed, its core has stopped by then. The store of a
    /// keyspace that does not run is opened for the call, and RocksDB's lock keeps it from starting meanwhile.
    pub(super) async fn with_replica<T>(
        &self,
        guard: &RecoveryGuard<'_>,
        replica: &LocalReplica,
        access: impl FnOnce(OpenReplica) -> ReplicaResult<T>,
    ) -> Result<T, ExecutionError> {
        let (id, keyspace) = (replica.settings.cluster_id().0, replica.keyspace.name.clone());
        let (is_sealed, deadline) = (guard.participant().is_sealed(id), Instant::now() + READY_TIMEOUT);
        let result = loop {
            if let Some(log) = self.state.log(id) {
                if (!is_sealed || log.is_stopped.load(Ordering::SeqCst))
                    && let Ok(reader) = log.state.reader(&|| false)
                {
                    let (status, journal) = (log.requests.status(), &*log.journal);
                    let is_leading = status.is_newest_open && status.healthy && !status.stalled;
                    break block_in_place(|| {
                        access(OpenReplica {
                            journal,
                            replica,
                            reader,
                            is_leading,
                        })
                    });
                }
            } else if !matches!(self.logs.directory.find(&keyspace), Some(Err(UnservedReason::Opening))) {
                // The archiver of a replica that is closing keeps its journal open for a while.
                let is_closing = matches!(
                    self.logs.directory.find(&keyspace),
                    Some(Ok(_) | Err(UnservedReason::Closing))
                );
                match block_in_place(|| self.open_store(&replica.settings)) {
                    Err(_) if is_closing => {}
                    opened => {
                        break block_in_place(|| {
                            let store = opened?;
                            // Opening trims the journal to an installed snapshot.
                            store.journal.wait_until_idle();
                            access(OpenReplica {
                                journal: &store.journal,
                                replica,
                                reader: store.machine.reader(),
                                is_leading: false,
                            })
                        });
                    }
                }
            }
            if Instant::now() > deadline {
                return Err(ExecutionError::ReplicaBusy(keyspace));
            }
            sleep(POLL_INTERVAL).await;
        };
        result.map_err(|cause| ExecutionError::Replica { keyspace, cause })
    }

    fn open_store(&self, settings: &Settings) -> ReplicaResult<Store> {
        // Without a core there are no messages, and each write returns its own error.
        let hooks = WriterHooks {
            release: Box::new(drop),
            persisted: Box::new(drop),
            failed: Box::new(drop),
        };
        Ok(disk::open(
            settings,
            options::me(settings)?,
            false,
            hooks,
            &Registry::new(),
            &self.memory,
        )?)
    }
}

impl OpenReplica<'_> {
    pub(super) fn summarize(self) -> ReplicaResult<ReplicaSummary> {
        let (settings, progress) = (&self.replica.settings, self.reader.progress());
        let mut disk = self.journal.read_marks(progress.applied)?;
        let known = disk.configurations.into_iter().chain(self.reader.configurations()?);
        disk.configurations = known.reduce(Configurations::newer);
        let covered = disk.applied.max(disk.trimmed);
        let mut summary = ReplicaSummary::new(
            options::me(settings)?,
            &settings.genesis,
            disk,
            self.reader.references(),
        );
        self.journal
            .visit_after(covered, |slot, entry| summary.add_entry(slot, entry))?;
        summary.keyspace = self.replica.keyspace.clone();
        summary.revision = progress.revision.0;
        summary.home = Some(self.reader.keyspaces().home.clone());
        summary.has_goal = self.reader.goal().is_some();
        summary.state_bytes = self.reader.live_size();
        summary.is_leading = self.is_leading;
        // D12: local reads use a lease even if none is configured.
        summary.lease = recorded_lease(&settings.data_dir)?.max(ReadLeaseOptions::default().lease.duration);
        Ok(summary)
    }
}
