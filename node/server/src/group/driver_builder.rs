//! Builds the driver of a run, and starts the threads and tasks that send inputs to it.

use std::collections::BTreeSet;
use std::sync::Arc;

use base::reserved_thread::ReservedThread;
use control::controller::Blocker;
use control::vote_check::VoteChecks;
use engine::driver::{
    Applier, ApplierError, CommitNotices, Driver, LogPeers, LossCounts, MessageSender, ReserveUsage, StatusPublisher,
};
use engine::leases;
use engine::memory::LogMemory;
use engine::requests::PendingRequests;
use engine::slow_writes::PathRecorder;
use engine::snapshots::{SnapshotContext, SnapshotManager, SnapshotProgress};
use paxos::effect::Input;
use paxos::{DiskSpace, Replica};
use quorum::NodeId;
use status::NodeStatus;
use storage::journal::AppliedMark;
use storage::machine::{ApplyError, Reader, StateMachine};
use storage::snapshot::SnapshotOrigin;
use storage::tables::{RocksTables, StateSettings};
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinSet;
use tracing::Instrument;
use transport::InboundFrames;

use super::auto_compaction::Compactor;
use super::controller::ControllerTask;
use super::log::OpenLog;
use super::{canary, clock_difference, local_reads, options, reserve};

/// The capacity of the channel from the helper threads to the core. They block when it is full.
const CORE_CHANNEL_CAPACITY: usize = 4096;

/// The channels from which a driver reads.
pub(super) struct DriverInputs {
    frames: mpsc::Receiver<InboundFrames>,
    internal: mpsc::Receiver<Input>,
    requests: mpsc::Receiver<Input>,
}

/// What the driver of a run shares with its threads and tasks.
pub(super) struct DriverBuilder<'a> {
    log: &'a OpenLog,
    boot: u64,
    reader: Reader<RocksTables>,
    pub(super) core: mpsc::Sender<Input>,
    pub(super) waiters: Arc<PendingRequests>,
    pub(super) status: watch::Sender<Arc<NodeStatus>>,
}

impl<'a> DriverBuilder<'a> {
    /// Connects the journal and the clients of `log` to new channels, for the process with the number `boot`.
    pub(super) fn connect(
        log: &'a OpenLog,
        boot: u64,
        reader: Reader<RocksTables>,
        frames: mpsc::Receiver<InboundFrames>,
    ) -> (Self, DriverInputs) {
        let (core, internal) = mpsc::channel(CORE_CHANNEL_CAPACITY);
        log.core.connect(core.clone());
        let inbox = log.handles.requests.open_inbox();
        let builder = DriverBuilder {
            log,
            boot,
            reader,
            core,
            waiters: inbox.waiters,
            status: inbox.status,
        };
        let inputs = DriverInputs {
            frames,
            internal,
            requests: inbox.inputs,
        };
        (builder, inputs)
    }

    pub(super) fn start_applier(
        &self,
        thread: ReservedThread,
        machine: StateMachine<RocksTables>,
        mark: Option<AppliedMark>,
    ) -> Applier {
        let (log, handles) = (self.log, &self.log.handles);
        let (guard, failed) = (handles.guard.clone(), log.failed.clone());
        Applier::start(
            thread,
            (machine, mark),
            (log.me, self.boot),
            self.waiters.clone(),
            handles.leases.table.clone(),
            self.core.clone(),
            move |stopped| match stopped {
                ApplierError::Failed(ApplyError::Tables(error)) => guard.report("cannot apply log entries", &error),
                // A full channel means that another failure is already being reported.
                ApplierError::Failed(error @ ApplyError::Newer { .. }) => _ = failed.try_send(error.to_string()),
                ApplierError::Superseded => _ = failed.try_send(ApplierError::SUPERSEDED.to_owned()),
            },
        )
    }

    /// Returns the driver, and adds its background tasks to `tasks`.
    pub(super) fn build(
        &self,
        replica: Replica,
        applier: Applier,
        inputs: DriverInputs,
        tasks: &mut JoinSet<()>,
    ) -> Driver {
        let log = self.log;
        let (settings, node, handles) = (&log.settings, &log.node, &log.handles);
        let (snapshots, progress) = snapshot_manager(log, self.boot, self.reader.clone(), self.core.clone());
        let applied = Arc::new(Notify::new());
        spawn_tasks(tasks, log, self.reader.clone(), applied.clone(), self.core.clone());
        let (blockers, blocker) = watch::channel(None);
        let controller = ControllerTask::new(log, self.reader.clone(), self.core.clone(), blockers);
        tasks.spawn(controller.run().in_current_span());
        let (clock_difference, differences) = watch::channel(replica.clock_difference());
        tasks.spawn(clock_difference::persist(settings.data_dir.clone(), differences).in_current_span());
        let mut driver = Driver {
            loss_counts: LossCounts::default(),
            leader_watch: node.transport.watch_failures(),
            peers: LogPeers::new(settings, log.me, node.peers.clone()),
            replica,
            journal: log.journal.clone(),
            journal_guard: log.journal_guard.clone(),
            applier,
            memory: LogMemory::new(&node.memory, settings.limits.cache_bytes),
            outbound: MessageSender::new(node.transport.clone()),
            commit_notices: CommitNotices::default(),
            applied,
            transport: node.transport.clone(),
            frames: inputs.frames,
            internal_inputs: inputs.internal,
            core: self.core.clone(),
            requests: inputs.requests,
            throttle: handles.throttle.clone(),
            waiters: self.waiters.clone(),
            leases: handles.leases.table.clone(),
            vote_checks: VoteChecks::default(),
            publisher: self.status_publisher(progress, blocker),
            metrics: handles.consensus.clone(),
            recorder: PathRecorder::new(handles.writes.clone(), self.boot),
            has_exceeded_retention: false,
            reserve_usage: ReserveUsage::new(node.unmeasured_bytes.clone()),
            clock: node.clock,
            clock_difference,
            snapshots,
        };
        driver.peers.sync_with_core(&driver.replica, &node.transport);
        driver
    }

    fn status_publisher(
        &self,
        progress: Arc<SnapshotProgress>,
        blocker: watch::Receiver<Option<Blocker>>,
    ) -> StatusPublisher {
        let log = self.log;
        let (settings, node, handles) = (&log.settings, &log.node, &log.handles);
        StatusPublisher {
            fixed: options::fixed_status(settings),
            status: self.status.clone(),
            clock: node.clock,
            reader: self.reader.clone(),
            waiters: self.waiters.clone(),
            progress,
            comparison: handles.comparison.clone(),
            scrub: log.scrub.clone(),
            backup: handles.backup.clone(),
            blocker,
            recovery: node.recovery.subscribe(),
            space: log.space.clone(),
            core_space: DiskSpace::Ample,
            state: handles.current_state.clone(),
            memory: node.memory.clone(),
            draining: node.draining.clone(),
            in_maintenance: node.in_maintenance.clone(),
            peer_versions: node.peer_versions.clone(),
            settings: settings.clone(),
        }
    }
}

/// Creates the manager that serves and fetches snapshots. Also returns the progress of incoming snapshots.
fn snapshot_manager(
    log: &OpenLog,
    boot: u64,
    reader: Reader<RocksTables>,
    driver: mpsc::Sender<Input>,
) -> (SnapshotManager, Arc<SnapshotProgress>) {
    let (settings, progress) = (&log.settings, Arc::<SnapshotProgress>::default());
    let parts = SnapshotContext {
        comparison: log.handles.comparison.clone(),
        guard: log.handles.guard.clone(),
        reader,
        dir: settings.data_dir.clone(),
        reserve_bytes: settings.reserve_bytes,
        identity: options::identity(settings, log.me),
        origin: SnapshotOrigin {
            cluster: settings.cluster.clone(),
            cluster_id: settings.cluster_id(),
            epoch: settings.genesis.epoch(),
        },
        boot,
        rate_limit: settings.catch_up.rate_limit.clone(),
        state: StateSettings::default(),
        memory: log.node.memory.clone(),
        driver,
        metrics: log.metrics.snapshots.clone(),
        progress: progress.clone(),
    };
    (SnapshotManager::new(parts), progress)
}

/// Starts the group's background tasks, such as automatic compaction, lease expiry and the canary.
fn spawn_tasks(
    tasks: &mut JoinSet<()>,
    log: &OpenLog,
    reader: Reader<RocksTables>,
    applied: Arc<Notify>,
    core: mpsc::Sender<Input>,
) {
    let OpenLog { node, handles, .. } = log;
    let (settings, requests, stopping) = (&log.settings, &handles.requests, &node.stopping);
    let timeout = settings.timing.request_timeout;
    let reserve = reserve::run(
        log.space_level.clone(),
        log.space.clone(),
        requests.clone(),
        core.clone(),
    );
    tasks.spawn(reserve.in_current_span());
    tasks.spawn(forward_maintenance(node.in_maintenance.clone(), core.clone()));
    tasks.spawn(local_reads::run(settings.clone(), reader.clone(), applied, core).in_current_span());
    let compactor = Compactor {
        settings: settings.clone(),
        clock: node.clock,
        reader,
        requests: requests.clone(),
        throttle: handles.throttle.clone(),
    };
    tasks.spawn(compactor.run(stopping.clone()).in_current_span());
    let expiring = leases::expire(
        handles.leases.table.clone(),
        requests.clone(),
        timeout,
        stopping.clone(),
    );
    tasks.spawn(expiring.in_current_span());
    let canary = canary::run(
        settings.canary,
        timeout,
        settings.limits.ready_lag,
        requests.clone(),
        log.metrics.canary.clone(),
        stopping.clone(),
    );
    tasks.spawn(canary.in_current_span());
}

/// V6: keeps the core informed of the nodes in maintenance.
async fn forward_maintenance(mut in_maintenance: watch::Receiver<BTreeSet<NodeId>>, core: mpsc::Sender<Input>) {
    loop {
        let nodes = in_maintenance.borrow_and_update().iter().copied().collect();
        if core.send(Input::Maintenance(nodes)).await.is_err() || in_maintenance.changed().await.is_err() {
            return;
        }
    }
}
