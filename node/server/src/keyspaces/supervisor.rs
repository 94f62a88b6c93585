//! The keyspace supervisor starts and stops the keyspaces of this node. It finds them in the data directory and in the
//! catalogue.
//!
//! Existing directories are opened first. So a node serves its existing keyspaces even if `default`, which contains the
//! catalogue, is damaged or has no quorum.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base::clock::unix_time;
use engine::probes::has_started;
use engine::resource_limits::MAX_CONCURRENT_OPENS;
use paxos::MemberId;
use settings::Settings;
use settings::keyspace::KeyspaceRecord;
use status::Role;
use storage::machine::{Command, Keyspace, KeyspaceChange, Keyspaces};
use tokio::sync::{Semaphore, watch};
use tokio::task::{JoinHandle, block_in_place};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};
use tracing::{Instrument, debug, error, info, info_span, warn};

use super::eraser::ReplicaEraser;
use super::serving::{KeyspaceContext, RESTART_DELAY, ServiceFactory, serve};
use super::{KeyspaceRoster, change_filter, data_dir};
use crate::directory::{KeyspaceDirectory, UnservedReason};
use crate::group::{GroupHandles, NodeParts};

/// How often the supervisor checks the catalogue.
const RECONCILE_INTERVAL: Duration = Duration::from_millis(200);

/// How often the supervisor checks whether `default` has replayed its journal.
const REPLAY_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// How long a deleted keyspace can be undeleted.
const DELETION_GRACE_PERIOD: Duration = Duration::from_secs(24 * 3600);

/// Starts, stops and erases the keyspaces of a node.
pub struct KeyspaceSupervisor {
    shared: Arc<KeyspaceContext>,
    roster: KeyspaceRoster,
    /// The keyspaces that are running or being closed, by number.
    tasks: BTreeMap<u64, KeyspaceTask>,
    /// The keyspaces that are no longer served but still have a directory.
    closed: BTreeMap<u64, KeyspaceRecord>,
    /// The keyspaces that this node could not join, by number. Each has its catalogue entry at the last attempt, and
    /// the time of that attempt.
    not_joined: BTreeMap<u64, (Keyspace, Instant)>,
    /// The last catalogue that was seen. The next field, `members`, has this node's identity in each keyspace of that
    /// catalogue.
    known: Arc<Keyspaces>,
    members: BTreeMap<u64, MemberId>,
    /// When this process learned of each keyspace's deletion.
    deleted: BTreeMap<u64, Instant>,
    purging: Option<JoinHandle<()>>,
    eraser: ReplicaEraser,
}

/// The task that serves a keyspace until `halt` becomes true, or until its log no longer needs this node.
struct KeyspaceTask {
    record: KeyspaceRecord,
    halt: watch::Sender<bool>,
    /// Whether this node is missing from the keyspace's newest configuration in the catalogue.
    left_out: watch::Sender<bool>,
    handle: JoinHandle<()>,
}

impl KeyspaceSupervisor {
    /// Creates the supervisor, and starts opening the keyspaces that have a directory. `default` has the handles of the
    /// keyspace `default`, and `disk` is this node's identity in that keyspace. Must be called within the tokio
    /// runtime.
    #[must_use]
    pub fn new(
        settings: Arc<Settings>,
        disk: MemberId,
        roster: KeyspaceRoster,
        node: NodeParts,
        default: GroupHandles,
        directory: KeyspaceDirectory,
        offer: Box<ServiceFactory>,
    ) -> KeyspaceSupervisor {
        let shared = KeyspaceContext {
            settings,
            node,
            default,
            disk,
            directory,
            build_services: offer,
            openings: Semaphore::new(MAX_CONCURRENT_OPENS),
            is_removed: watch::Sender::new(false),
        };
        let filter = change_filter::for_cluster(shared.default.current_state.clone());
        shared.default.requests.filter_changes(filter);
        let shared = Arc::new(shared);
        let mut keeper = KeyspaceSupervisor {
            eraser: ReplicaEraser::new(shared.clone()),
            shared,
            roster,
            tasks: BTreeMap::new(),
            closed: BTreeMap::new(),
            not_joined: BTreeMap::new(),
            known: Arc::default(),
            members: BTreeMap::new(),
            deleted: BTreeMap::new(),
            purging: None,
        };
        keeper.open_directories();
        keeper
    }

    fn open_directories(&mut self) {
        // An incomplete catalogue is enough here: it only keeps directories closed until the first reconciliation.
        let stored = self.shared.default.current_state.reader(&|| false);
        let known = stored.map(|reader| reader.keyspaces()).unwrap_or_default();
        let rows: BTreeMap<u64, &Keyspace> = known.catalogue.values().map(|row| (row.number, row)).collect();
        for record in KeyspaceRecord::load_all(&self.shared.settings.data_dir) {
            let record = match record {
                Ok(record) => record,
                Err(reason) => {
                    error!(%reason, "cannot read keyspace record, waiting for the catalogue");
                    continue;
                }
            };
            let number = record.number();
            let row = rows.get(&number);
            let is_deleted = row.map_or(number <= known.issued, |row| row.deleted.is_some());
            let member = record.member(self.shared.disk.node);
            if is_deleted || member < self.roster.member(number) || self.roster.has_left(number, member) {
                self.closed.insert(number, record);
            } else {
                self.shared.directory.awaited().add(record.name());
                self.start_keyspace(record);
            }
        }
    }

    /// Runs until `halt` becomes true, then closes every keyspace cleanly.
    pub async fn run(mut self, mut halt: watch::Receiver<bool>) {
        tokio::select! {
            _ = halt.wait_for(|halt| *halt) => {}
            () = self.supervise() => {}
        }
        for task in self.tasks.values() {
            task.halt.send_replace(true);
        }
        for task in self.tasks.into_values() {
            // A panic has already been reported.
            let _ = task.handle.await;
        }
    }

    /// Reconciles the running keyspaces with the catalogue, forever.
    async fn supervise(&mut self) {
        self.complete_roster().await;
        let mut rounds = interval(RECONCILE_INTERVAL);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            rounds.tick().await;
            // While the state of `default` is incomplete or being replaced there is no catalogue, so nothing changes.
            if let Some(known) = self.shared.default.current_state.keyspaces() {
                self.reconcile(known);
            }
            self.update_readiness();
            self.update_removal();
        }
    }

    /// S2: makes sure that the roster lists every keyspace being served, including those whose directory was created by
    /// a build that kept no roster.
    async fn complete_roster(&mut self) {
        let present = self.shared.default.current_state.clone();
        while !self.roster.is_known() {
            sleep(REPLAY_POLL_INTERVAL).await;
            self.update_readiness();
            self.update_removal();
            let applied = present.applied();
            if let Some(known) = present.keyspaces() {
                self.roster.rebuild(applied, &known);
            }
        }
        for (number, task) in &self.tasks {
            if let Some(member) = task.record.member(self.shared.disk.node)
                && let Err(error) = block_in_place(|| self.roster.add(*number, member))
            {
                warn!(keyspace = task.record.name(), %error, "failed to write keyspace roster");
            }
        }
    }

    /// Makes readiness wait only for the keyspaces that are still starting on this node.
    fn update_readiness(&self) {
        let (directory, tolerated) = (&self.shared.directory, self.shared.settings.limits.ready_lag);
        directory.awaited().retain(|name| match directory.find(name) {
            Some(Ok(open)) => !has_started(&open.requests.status(), tolerated),
            Some(Err(reason)) => reason == UnservedReason::Opening,
            None => false,
        });
    }

    /// Tells the keyspaces whether this node was removed from the cluster.
    fn update_removal(&self) {
        let is_removed = self.shared.default.requests.status().may_stop.is_some();
        (self.shared.is_removed).send_if_modified(|was| std::mem::replace(was, is_removed) != is_removed);
    }

    /// Updates `known` and `members`. Decodes only the configurations of the entries that have changed.
    fn update_members(&mut self, known: Arc<Keyspaces>) {
        let member = |keyspace: &Keyspace| {
            if self.known.catalogue.get(&keyspace.name) == Some(keyspace) {
                return self.members.get(&keyspace.number).copied();
            }
            keyspace.newest()?.member(self.shared.disk.node).map(MemberId::of)
        };
        let keyspaces = known.catalogue.values();
        self.members = keyspaces
            .filter_map(|keyspace| Some((keyspace.number, member(keyspace)?)))
            .collect();
        self.known = known;
    }

    /// Brings the running keyspaces in line with the catalogue. Slow steps are finished in a later iteration.
    fn reconcile(&mut self, known: Arc<Keyspaces>) {
        if !Arc::ptr_eq(&self.known, &known) {
            for keyspace in known.catalogue.values().filter(|keyspace| keyspace.placement.is_some()) {
                if self.known.catalogue.get(&keyspace.name) != Some(keyspace) {
                    self.eraser.update(keyspace, &self.roster);
                }
            }
            self.update_members(known.clone());
        }
        self.erase_purged(&known);
        for keyspace in known.catalogue.values() {
            if self.eraser.is_pending(keyspace.number) && self.stop_keyspace(keyspace.number) {
                self.closed.remove(&keyspace.number);
                self.eraser.advance(keyspace, &mut self.roster);
            }
            if let Some(at) = keyspace.deleted {
                if self.stop_keyspace(keyspace.number) {
                    self.shared
                        .directory
                        .set_unserved(&keyspace.name, UnservedReason::Deleted);
                }
                self.purge(keyspace.number, at);
                continue;
            }
            self.deleted.remove(&keyspace.number);
            if let Some(task) = self.tasks.get(&keyspace.number) {
                let is_left_out = !self.members.contains_key(&keyspace.number);
                (task.left_out).send_if_modified(|was| std::mem::replace(was, is_left_out) != is_left_out);
            }
            if !self.is_served(keyspace.number) && self.stop_keyspace(keyspace.number) && !self.is_name_in_use(keyspace)
            {
                self.join_keyspace(keyspace);
            }
        }
    }

    /// Erases the keyspaces that are no longer in the catalogue.
    fn erase_purged(&mut self, known: &Keyspaces) {
        let there: BTreeSet<u64> = known.catalogue.values().map(|keyspace| keyspace.number).collect();
        let present = self.tasks.keys().chain(self.closed.keys()).copied();
        let present = present.chain(self.roster.numbers());
        let gone = present.filter(|number| *number <= known.issued && !there.contains(number));
        for number in gone.collect::<BTreeSet<_>>() {
            self.erase(number);
        }
        self.not_joined.retain(|number, _| there.contains(number));
        self.deleted.retain(|number, _| there.contains(number));
        self.eraser.retain(|number| there.contains(&number));
        let is_served = |name: &str| self.tasks.values().any(|task| task.record.name() == name);
        let directory = &self.shared.directory;
        directory.retain(|name| known.catalogue.contains_key(name) || is_served(name));
    }

    /// Returns whether the keyspace's replica is running and the catalogue has no later incarnation of this node. A
    /// replica that was removed from the configuration stops on its own.
    fn is_served(&self, number: u64) -> bool {
        let is_running = |task: &&KeyspaceTask| !*task.halt.borrow() && !task.handle.is_finished();
        let Some(task) = self.tasks.get(&number).filter(is_running) else {
            return false;
        };
        // The catalogue may lag behind the keyspace's own configuration.
        let known = self.members.get(&number);
        known.is_none_or(|known| task.record.member(known.node) >= Some(*known))
    }

    /// Returns whether an earlier keyspace with the same name is still being closed, and so still occupies that name in
    /// the `KeyspaceDirectory`.
    fn is_name_in_use(&self, keyspace: &Keyspace) -> bool {
        let mut served = self.tasks.values().map(|task| &task.record);
        served.any(|record| record.name() == keyspace.name && record.number() != keyspace.number)
    }

    /// Finds or creates the directory of a keyspace that is not running on this node, and starts it.
    fn join_keyspace(&mut self, keyspace: &Keyspace) {
        let looked = self.not_joined.get(&keyspace.number);
        if looked.is_some_and(|(row, at)| row == keyspace && at.elapsed() < RESTART_DELAY) {
            return;
        }
        let trusted = self.shared.default.requests.status().trusted;
        let (settings, disk) = (&self.shared.settings, self.shared.disk);
        match block_in_place(|| data_dir::find(settings, &mut self.roster, keyspace, disk, trusted)) {
            Ok(record) => {
                self.not_joined.remove(&keyspace.number);
                self.start_keyspace(record);
            }
            Err(reason) => {
                // Delay the next attempt only if the disk is trusted. A disk becomes trusted within seconds of a start,
                // so until then retry in every iteration.
                if trusted {
                    self.not_joined
                        .insert(keyspace.number, (keyspace.clone(), Instant::now()));
                }
                let reason = self.placed_elsewhere(keyspace).unwrap_or(reason);
                self.shared.directory.set_unserved(&keyspace.name, reason);
            }
        }
    }

    /// Returns where a keyspace is, if this node is neither a member nor inside its placement.
    fn placed_elsewhere(&self, keyspace: &Keyspace) -> Option<UnservedReason> {
        let (rule, status) = (
            &keyspace.placement.as_ref()?.rule,
            self.shared.default.requests.status(),
        );
        if self.members.contains_key(&keyspace.number) || rule.allows(&status.member(status.node)?.region) {
            return None;
        }
        Some(UnservedReason::PlacedElsewhere {
            regions: rule.regions.iter().cloned().collect(),
            nodes: keyspace
                .newest()?
                .members()
                .iter()
                .map(|member| member.name.clone())
                .collect(),
        })
    }

    /// Proposes to purge a keyspace a day after its deletion, if this node leads `default`. A failure is retried in a
    /// later iteration.
    fn purge(&mut self, number: u64, deleted: u64) {
        // A wall clock may be wrong by days. So also require that, by the monotonic clock, this process has known of
        // the deletion for a day.
        let known = self.deleted.entry(number).or_insert_with(Instant::now).elapsed();
        let default = &self.shared.default.requests;
        let busy = self.purging.as_ref().is_some_and(|purging| !purging.is_finished());
        if busy
            || known < DELETION_GRACE_PERIOD
            || unix_time() < Duration::from_secs(deleted) + DELETION_GRACE_PERIOD
            || default.status().role != Role::Leader
        {
            return;
        }
        let command = Command::Keyspace(KeyspaceChange::Purge { number }).encode();
        let (default, timeout) = (default.clone(), self.shared.settings.timing.request_timeout);
        self.purging = Some(tokio::spawn(async move {
            if let Err(failure) = default.propose(command, timeout).await {
                debug!(error = %failure, number, "failed to purge deleted keyspace, will retry");
            }
        }));
    }

    fn start_keyspace(&mut self, record: KeyspaceRecord) {
        self.shared
            .directory
            .set_unserved(record.name(), UnservedReason::Opening);
        let (halt, halting) = watch::channel(false);
        let (left_out, is_left_out) = watch::channel(false);
        // The span adds the keyspace's name to every log line.
        let span = info_span!("keyspace", name = record.name());
        let handle = tokio::spawn(serve(self.shared.clone(), record.clone(), halting, is_left_out).instrument(span));
        let (number, task) = (
            record.number(),
            KeyspaceTask {
                record,
                halt,
                left_out,
                handle,
            },
        );
        self.closed.remove(&number);
        self.tasks.insert(number, task);
    }

    /// Tells a keyspace to stop if it is running. Returns whether it has stopped.
    fn stop_keyspace(&mut self, number: u64) -> bool {
        let Some(task) = self.tasks.get(&number) else {
            return true;
        };
        task.halt.send_replace(true);
        if !task.handle.is_finished() {
            return false;
        }
        if let Some(task) = self.tasks.remove(&number) {
            self.closed.insert(number, task.record);
        }
        true
    }

    /// Erases the data of a keyspace that is no longer in the catalogue.
    fn erase(&mut self, number: u64) {
        if !self.stop_keyspace(number) {
            return;
        }
        self.closed.remove(&number);
        let data_dir = &self.shared.settings.data_dir;
        let erased = block_in_place(|| {
            // Update the roster first, so that a failed removal is retried at the next start instead of in every
            // iteration.
            self.roster.remove(number)?;
            KeyspaceRecord::remove(data_dir, number)
        });
        match erased {
            Ok(()) => info!(number, "erased data of deleted keyspace"),
            Err(error) => warn!(number, %error, "failed to erase data of deleted keyspace"),
        }
    }
}
