//! What the archivers of all keyspaces need from `default`: the catalogue, the history ID, and the members' clocks.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use archive::{Bucket, History, HistoryId};
use base::random::random_u64;
use quorum::Epoch;
use status::Role;
use storage::machine::{Command, Keyspace, KeyspaceChange, Keyspaces, PlacementBackup};
use tokio::sync::Mutex;
use tokio::time::Instant;
use tracing::{debug, warn};

use super::clock_check::ClockSample;
use super::error::ArchiverError;
use super::mutant::{ArchiverMutant, mutated};
use super::replica::Replica;

/// How often a cluster without `backup.url` checks whether a keyspace needs the history ID.
const HISTORY_ID_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// This node's replica of `default`.
pub(super) struct DefaultLog {
    replica: Arc<dyn Replica>,
    /// The last history ID that was read, for the time when no state is open; 0 until it is known.
    history_id: AtomicU64,
    /// Held while the history ID is replaced, which several keyspaces may want at once.
    replacement: Mutex<()>,
    /// The last samples of the other members' clocks, and when they were taken.
    member_clocks: Mutex<Option<(Instant, Vec<ClockSample>)>>,
}

impl DefaultLog {
    pub(super) fn new(replica: Arc<dyn Replica>) -> DefaultLog {
        DefaultLog {
            replica,
            history_id: AtomicU64::new(0),
            replacement: Mutex::default(),
            member_clocks: Mutex::default(),
        }
    }

    /// Returns the replica, whose members are all nodes of the cluster.
    pub(super) fn replica(&self) -> &dyn Replica {
        &*self.replica
    }

    /// Returns the catalogue as far as this node has applied it, or `None` while no complete state is open.
    pub(super) fn catalogue(&self) -> Option<Arc<Keyspaces>> {
        self.replica.keyspaces()
    }

    /// Returns a catalogue with every change that any node had applied before the call.
    pub(super) async fn current_catalogue(&self) -> Result<Arc<Keyspaces>, ArchiverError> {
        self.replica.catch_up().await?;
        self.catalogue().ok_or(ArchiverError::Interrupted)
    }

    /// Returns the random ID that identifies this cluster in an archive, if it has one.
    ///
    /// The cluster ID is derived from the cluster's name, so it does not distinguish two clusters with equal settings.
    /// `default` therefore stores a random history ID in `Keyspaces::followed`. That field has no other use there,
    /// every build with keyspaces applies it, and a restore resets it.
    pub(super) fn history_id(&self) -> Option<u64> {
        self.stored_history_id().map(|stored| self.after_recoveries(stored))
    }

    /// Returns the ID that the backup files of a log get. The log of a keyspace has a random ID already, and `default`
    /// uses the history ID, which is created if necessary.
    pub(super) async fn store_id(&self, log: u64) -> Option<u64> {
        if log != self.replica.status().cluster_id {
            return Some(self.after_recoveries(log));
        }
        if self.history_id().is_none()
            && let Err(error) = self.create_history_id().await
        {
            warn!(%error, "failed to create the history ID for a backup file");
        }
        self.history_id()
    }

    /// H15: each recovery that may lose writes changes the ID. A node has the recovery's record before it applies any
    /// recovered entry, whereas a command in `default` could arrive after those of another log.
    fn after_recoveries(&self, stored: u64) -> u64 {
        stored ^ self.lossy_recoveries().pop().unwrap_or_default()
    }

    /// Returns the history IDs that recoveries have replaced, newest first.
    pub(super) fn replaced_history_ids(&self) -> Vec<u64> {
        let mut recoveries = self.lossy_recoveries();
        match (self.stored_history_id(), recoveries.pop()) {
            (Some(stored), Some(_)) => recoveries
                .into_iter()
                .rev()
                .map(|id| stored ^ id)
                .chain([stored])
                .collect(),
            _ => Vec::new(),
        }
    }

    /// Returns a history of this cluster, for reading. Only a recovery can have given it another directory.
    pub(super) async fn locate(&self, bucket: Bucket, id: HistoryId) -> Result<History, ArchiverError> {
        if self.replaced_history_ids().is_empty() {
            return Ok(History::new(bucket, id));
        }
        Ok(History::locate(bucket, id).await?)
    }

    fn lossy_recoveries(&self) -> Vec<u64> {
        if mutated(ArchiverMutant::RecoveryIgnored) {
            return Vec::new();
        }
        self.replica.lossy_recoveries()
    }

    fn stored_history_id(&self) -> Option<u64> {
        let stored = self.catalogue().map(|keyspaces| keyspaces.followed);
        if let Some(id) = stored.filter(|id| *id != 0) {
            self.history_id.store(id, Ordering::Relaxed);
        }
        Some(self.history_id.load(Ordering::Relaxed)).filter(|id| *id != 0)
    }

    /// Returns samples of the other members' clocks that are at most `max_age` old.
    pub(super) async fn member_clocks(&self, max_age: Duration) -> Vec<ClockSample> {
        let mut cached = self.member_clocks.lock().await;
        if let Some((_, samples)) = cached.as_ref().filter(|(at, _)| at.elapsed() < max_age) {
            return samples.clone();
        }
        let samples = self.replica.read_member_clocks().await;
        *cached = Some((Instant::now(), samples.clone()));
        samples
    }

    /// Gives the cluster a history ID, unless it has one.
    pub(super) async fn create_history_id(&self) -> Result<(), ArchiverError> {
        self.replace_stored_id(|stored| stored == 0).await
    }

    /// Gives the cluster a new history ID, if it still has `old`.
    pub(super) async fn replace_history_id(&self, old: u64) -> Result<(), ArchiverError> {
        self.replace_stored_id(|stored| self.after_recoveries(stored) == old)
            .await
    }

    async fn replace_stored_id(&self, is_outdated: impl FnOnce(u64) -> bool) -> Result<(), ArchiverError> {
        let _turn = self.replacement.lock().await;
        let old = self.current_catalogue().await?.followed;
        if is_outdated(old) {
            // The field only grows (S4), so a replacement leaves most of the range for later ones.
            let range = if old == 0 { u64::MAX } else { (u64::MAX - old) / 16 };
            let cluster = Epoch(old.saturating_add(1 + random_u64() % range.max(1)));
            let command = Command::Keyspace(KeyspaceChange::Follow { cluster }).encode();
            self.replica.propose(command).await?;
        }
        Ok(())
    }

    /// On a node without `backup.url`: creates the history ID once a keyspace has a URL of its own.
    pub(super) async fn create_history_id_on_demand(&self) {
        while self.history_id().is_none() {
            let has_url = |keyspace: &Keyspace| matches!(backup_choice(keyspace), Some(PlacementBackup::Url(_)));
            let catalogue = self.catalogue();
            if catalogue.is_some_and(|keyspaces| keyspaces.catalogue.values().any(has_url))
                && self.replica.status().role == Role::Leader
                && let Err(error) = self.create_history_id().await
            {
                debug!(%error, "failed to create the history ID for continuous backup, will retry");
            }
            tokio::time::sleep(HISTORY_ID_POLL_INTERVAL).await;
        }
    }
}

/// Returns where the catalogue says that a keyspace is archived, or `None` if it never had a placement.
pub(super) fn backup_choice(keyspace: &Keyspace) -> Option<&PlacementBackup> {
    keyspace.placement.as_ref().map(|placement| &placement.rule.backup)
}
