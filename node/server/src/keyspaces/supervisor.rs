//! The keyspace supervisor starts and stops the keyspaces of this node. It finds them in the data directory and in the
//! catalogue, and executes the decisions of a [`ReplicaController`].
//!
//! Existing directories are opened first. So a node serves its existing keyspaces even if `default`, which contains the
//! catalogue, is damaged or has no quorum.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use api::probes::has_started;
use base::audit::{Event, Outcome};
use bytes::Bytes;
use control::recovery::{lacks_replicas, restore_advice};
use control::replicas::{
    LocalReplica, ReplicaAction, ReplicaController, ReplicaTimings, ReplicaView, RunningReplica, opens_at_start,
};
use engine::requests::RequestError;
use paxos::MemberId;
use resources::limits::MAX_CONCURRENT_OPENS;
use settings::Settings;
use settings::keyspace::KeyspaceRecord;
use storage::machine::{Command, DeletionCommand, Keyspace, KeyspaceChange, Keyspaces, LogCommand};
use tokio::sync::{Semaphore, watch};
use tokio::task::{JoinHandle, JoinSet, block_in_place};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};
use tracing::{Instrument, debug, error, info, info_span, warn};

use super::purge_poller::PurgePoller;
use super::serving::{KeyspaceContext, ServiceFactory, serve};
use super::{KeyspaceRoster, data_dir, deletion_ages};
use crate::cluster_logs::ClusterLogs;
use crate::directory::UnservedReason;
use crate::group::{GroupHandles, NodeParts};
use crate::serving_check::JoinGate;

/// How often the supervisor checks the catalogue.
const RECONCILE_INTERVAL: Duration = Duration::from_millis(200);

/// A step takes longer with more keyspaces. While nothing changes, each adds this to the time between steps.
const IDLE_INTERVAL_PER_KEYSPACE: Duration = Duration::from_millis(2);

/// How often the supervisor checks whether `default` has replayed its journal.
const REPLAY_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The parts through which the keyspaces of a node reach their clients and peers.
pub(crate) struct ServingParts {
    pub(crate) logs: ClusterLogs,
    pub(crate) build_services: Box<ServiceFactory>,
    pub(crate) join_gate: JoinGate,
}

/// Starts, stops and erases the keyspaces of a node.
pub struct KeyspaceSupervisor {
    shared: Arc<KeyspaceContext>,
    roster: KeyspaceRoster,
    /// The keyspaces that are running or being closed, by number.
    tasks: BTreeMap<u64, KeyspaceTask>,
    /// The keyspaces that are no longer served but still have a directory.
    closed: BTreeSet<u64>,
    controller: ReplicaController,
    join_gate: JoinGate,
    purge_poller: PurgePoller,
    /// The origin of the controller's time.
    started: Instant,
    /// The controller's request to `default`, if one is outstanding.
    request: JoinSet<Result<(), RequestError>>,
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
    pub(crate) fn new(
        settings: Arc<Settings>,
        disk: MemberId,
        roster: KeyspaceRoster,
        node: NodeParts,
        default: GroupHandles,
        serving: ServingParts,
    ) -> KeyspaceSupervisor {
        let shared = KeyspaceContext {
            settings,
            node,
            default,
            disk,
            directory: serving.logs.directory.clone(),
            build_services: serving.build_services,
            openings: Semaphore::new(MAX_CONCURRENT_OPENS),
            opening_bytes: AtomicU64::new(0),
            is_removed: watch::Sender::new(false),
        };
        let shared = Arc::new(shared);
        let ages = deletion_ages::load(&shared.settings.data_dir);
        let mut supervisor = KeyspaceSupervisor {
            controller: ReplicaController::new(disk.node, ReplicaTimings::default(), ages),
            join_gate: serving.join_gate,
            purge_poller: PurgePoller::new(serving.logs),
            shared,
            roster,
            tasks: BTreeMap::new(),
            closed: BTreeSet::new(),
            started: Instant::now(),
            request: JoinSet::new(),
        };
        supervisor.open_directories();
        supervisor
    }

    fn open_directories(&mut self) {
        // An incomplete catalogue is enough here: it only keeps directories closed until the first reconciliation.
        let stored = self.shared.default.current_state.reader(&|| false);
        let known = stored.map(|reader| reader.keyspaces()).unwrap_or_default();
        for record in KeyspaceRecord::load_all(&self.shared.settings.data_dir) {
            let record = match record {
                Ok(record) => record,
                Err(reason) => {
                    error!(%reason, "cannot read keyspace record, waiting for the catalogue");
                    continue;
                }
            };
            let number = record.number();
            if self.may_open(&known, &record) {
                self.shared.directory.awaited().add(record.name());
                self.start_keyspace(record);
            } else {
                self.closed.insert(number);
            }
        }
    }

    fn may_open(&self, known: &storage::machine::Keyspaces, record: &KeyspaceRecord) -> bool {
        let (number, member) = (record.number(), record.member(self.shared.disk.node));
        let (joined_as, has_left) = (self.roster.member(number), self.roster.has_left(number, member));
        opens_at_start(known, number, member, joined_as, has_left)
    }

    fn reopen_directory(&mut self, number: u64) {
        let known = self.shared.default.current_state.keyspaces().unwrap_or_default();
        let records = block_in_place(|| KeyspaceRecord::load_all(&self.shared.settings.data_dir));
        let record = records.into_iter().flatten().find(|record| record.number() == number);
        if let Some(record) = record.filter(|record| self.may_open(&known, record)) {
            self.start_keyspace(record);
        }
    }

    /// Runs until `halt` becomes true, then closes every keyspace cleanly.
    pub async fn run(mut self, mut halt: watch::Receiver<bool>) {
        tokio::select! {
            _ = halt.wait_for(|halt| *halt) => {}
            () = self.supervise() => {}
        }
        self.shared.node.archivers.begin_shutdown();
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
        let (mut reconciled, mut due) = (Arc::default(), Instant::now());
        loop {
            let now = rounds.tick().await;
            let (is_waiting, running) = (!self.request.is_empty() || !self.join_gate.is_idle(), self.tasks.len());
            self.collect_finished();
            let purged = self.purge_poller.take_purged().await;
            self.controller.on_purged(&purged);
            if is_waiting || self.tasks.len() < running || !purged.is_empty() {
                due = now;
            }
            // While the state of `default` is incomplete or being replaced there is no catalogue, so nothing changes.
            if let Some(known) = self.shared.default.current_state.keyspaces()
                && (now >= due || !Arc::ptr_eq(&known, &reconciled))
            {
                let idle_keyspaces = if self.reconcile(&known) { 0 } else { self.tasks.len() };
                (reconciled, due) = (known, now + IDLE_INTERVAL_PER_KEYSPACE * idle_keyspaces as u32);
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

    /// Takes note of the replicas that have stopped, and of the outcome of the request to `default`.
    fn collect_finished(&mut self) {
        self.tasks.retain(|number, task| {
            let has_stopped = task.handle.is_finished();
            self.closed.extend(has_stopped.then_some(*number));
            !has_stopped
        });
        if let Some(outcome) = self.request.try_join_next() {
            if let Ok(Err(error)) = &outcome {
                debug!(%error, "failed to update the catalogue, will retry");
            }
            self.controller.on_outcome(matches!(outcome, Ok(Ok(()))));
        }
    }

    /// Performs one step of the controller, and shows its result to the replicas and to clients. Returns whether it
    /// had any action.
    fn reconcile(&mut self, keyspaces: &Arc<Keyspaces>) -> bool {
        for number in self.join_gate.advance(keyspaces) {
            self.controller.retry_start(number);
        }
        let status = self.shared.default.requests.status();
        let is_trusted = status.trusted;
        self.controller.set_named_purges(self.has_tombstones(keyspaces));
        let numbers = self
            .tasks
            .keys()
            .chain(&self.closed)
            .copied()
            .chain(self.roster.numbers());
        let replicas = numbers.map(|number| {
            let running = self.tasks.get(&number).map(|task| RunningReplica {
                name: task.record.name(),
                member: task.record.member(self.shared.disk.node),
            });
            let joined_as = self.roster.member(number);
            (number, LocalReplica { joined_as, running })
        });
        let recovery = self.shared.node.recovery.subscribe();
        let participant = recovery.borrow();
        let view = ReplicaView {
            recovery: participant.record(),
            keyspaces,
            is_trusted,
            is_disk_full: !status.disk.enough,
            replicas: replicas.collect(),
        };
        let actions = self.controller.step(self.started.elapsed(), &view);
        drop(participant);
        let has_actions = !actions.is_empty();
        for action in actions {
            self.perform(action, is_trusted);
        }
        for (number, task) in &self.tasks {
            let is_left_out = self.controller.is_left_out(*number);
            (task.left_out).send_if_modified(|was| std::mem::replace(was, is_left_out) != is_left_out);
        }
        let directory = &self.shared.directory;
        for row in keyspaces.catalogue.values() {
            if self.tasks.contains_key(&row.number) {
                continue;
            }
            if self.controller.is_purged(row.number) {
                directory.set_unserved(&row.name, UnservedReason::PurgedByPeers);
            } else if row.deleted.is_some() {
                directory.set_unserved(&row.name, UnservedReason::Deleted);
            }
        }
        let is_served = |name: &str| self.tasks.values().any(|task| task.record.name() == name);
        directory.retain(|name| keyspaces.catalogue.contains_key(name) || is_served(name));
        has_actions
    }

    /// Returns whether a deleted keyspace has a tombstone. Only then may a purge name its deletion: a timer must not be
    /// the first to write a command that prevents a downgrade.
    fn has_tombstones(&self, keyspaces: &Keyspaces) -> bool {
        let mut deleted = keyspaces.catalogue.values().filter(|row| row.deleted.is_some());
        deleted.any(|row| {
            let reader = self.shared.default.current_state.reader(&|| false);
            reader.is_ok_and(|reader| matches!(block_in_place(|| reader.keyspace_tombstone(&row.name)), Ok(Some(_))))
        })
    }

    fn perform(&mut self, action: ReplicaAction, is_trusted: bool) {
        let default = self.shared.default.requests.clone();
        let timeout = self.shared.settings.timing.request_timeout;
        match action {
            ReplicaAction::Start(row) => self.join_keyspace(&row, is_trusted),
            ReplicaAction::Reopen(number) => self.reopen_directory(number),
            ReplicaAction::Stop(number) => {
                if let Some(task) = self.tasks.get(&number) {
                    task.halt.send_replace(true);
                }
            }
            ReplicaAction::Erase { row, member } => self.erase_replica(&row, member, "placed elsewhere"),
            ReplicaAction::ErasePurged { row, member } => self.erase_replica(&row, member, "purged"),
            ReplicaAction::QueryPurges(numbers) => self.purge_poller.query(numbers),
            ReplicaAction::Remove(number) => self.remove_purged(number),
            ReplicaAction::SaveDeletionAges(ages) => {
                if let Err(error) = block_in_place(|| deletion_ages::save(&self.shared.settings.data_dir, &ages)) {
                    warn!(%error, "failed to save the ages of deleted keyspaces");
                }
            }
            ReplicaAction::ReadBarrier => {
                self.request
                    .spawn(async move { default.read_barrier(timeout).await.map(drop) });
            }
            ReplicaAction::Propose(command) => {
                let purge = self.describe_purge(&command);
                self.request.spawn(async move {
                    let applied = default.propose(command, timeout).await;
                    match (purge, &applied) {
                        (Some(event), Ok(applied)) if applied.result.is_ok() => event.record(Outcome::Succeeded),
                        (Some(event), Err(RequestError::Unknown(_))) => event.record(Outcome::Unknown),
                        _ => {}
                    }
                    applied.map(drop)
                });
            }
        }
    }

    /// Returns the audit event for `command` if it purges a keyspace.
    fn describe_purge(&self, command: &Bytes) -> Option<Event> {
        let number = match LogCommand::decode(command).ok()? {
            LogCommand::Deletion(DeletionCommand::Purge { number, .. })
            | LogCommand::Store(Command::Keyspace(KeyspaceChange::Purge { number })) => number,
            _ => return None,
        };
        let keyspaces = self.shared.default.current_state.keyspaces()?;
        let row = keyspaces.catalogue.values().find(|row| row.number == number)?;
        Some(Event::automatic("keyspace.purge", "the grace period after its deletion has ended").keyspace(&row.name))
    }

    /// Finds or creates the directory of a keyspace that is not running on this node, and starts it.
    fn join_keyspace(&mut self, keyspace: &Keyspace, is_trusted: bool) {
        let (settings, disk) = (&self.shared.settings, self.shared.disk);
        let admit = |member| self.join_gate.admit(keyspace, member);
        match block_in_place(|| data_dir::find(settings, &mut self.roster, keyspace, disk, is_trusted, admit)) {
            Ok(record) => self.start_keyspace(record),
            Err(reason) => {
                let cluster = self.shared.default.requests.status();
                let reason = match reason {
                    UnservedReason::Failed(_) if lacks_replicas(keyspace, cluster.newest_members()) => {
                        UnservedReason::Failed(restore_advice(&keyspace.name))
                    }
                    reason => self.placed_elsewhere(keyspace).unwrap_or(reason),
                };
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
        if !self.controller.is_left_out(keyspace.number) || rule.allows(&status.member(status.node)?.region) {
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

    /// S8, S10: erases the replica of a keyspace that is still in the catalogue. `state` completes "the keyspace is".
    fn erase_replica(&mut self, row: &Keyspace, member: MemberId, state: &str) {
        let (data_dir, keyspace, number) = (&self.shared.settings.data_dir, &row.name, row.number);
        match block_in_place(|| data_dir::erase(data_dir, &mut self.roster, number, member)) {
            Ok(true) => {
                info!(keyspace, number, "erased replica of keyspace that is {state}");
                Event::automatic("replica.erase", format!("the keyspace is {state}"))
                    .keyspace(keyspace)
                    .record(Outcome::Succeeded);
            }
            Ok(false) => {}
            Err(error) => return warn!(keyspace, %error, "failed to erase replica, will retry"),
        }
        self.closed.remove(&number);
        self.controller.on_erased(number);
    }

    /// Erases the data of a keyspace that is no longer in the catalogue.
    fn remove_purged(&mut self, number: u64) {
        self.closed.remove(&number);
        let data_dir = &self.shared.settings.data_dir;
        // Update the roster first, so that a failed removal is retried at the next start instead of in every iteration.
        let erased = block_in_place(|| data_dir::remove(data_dir, number, || self.roster.remove(number)));
        match erased {
            Ok(()) => info!(number, "erased data of deleted keyspace"),
            Err(error) => warn!(number, %error, "failed to erase data of deleted keyspace"),
        }
    }
}
