//! One run of a group: a core and its background threads and tasks. A run lasts from opening a state until closing it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use api::watch::{WatchDispatcher, WatchIntervals};
use base::failure::{FatalError, during};
use base::random::random_u64;
use base::reserved_thread::ReservedThread;
use base::task_pool::TaskHandle;
use control::recovery::RecoveryRecord;
use control::vote_check::VoteChecks;
use engine::driver::{
    Applier, ApplierError, CommitNotices, Driver, DriverExit, ExitReason, LogPeers, LossCounts, MessageSender,
    ReserveUsage, StatusPublisher,
};
use engine::leases;
use engine::memory::LogMemory;
use engine::requests::{PendingRequests, RequestInbox};
use engine::slow_requests::StepTimer;
use engine::snapshots::{SnapshotContext, SnapshotManager, SnapshotProgress};
use paxos::effect::Input;
use paxos::{DiskSpace, RecoveredState, Replica};
use quorum::NodeId;
use status::{NodeStatus, Role};
use storage::Store;
use storage::journal::AppliedMark;
use storage::machine::watch::{OpenWatches, WatchHub, WatchLimits};
use storage::machine::{ApplyError, Reader, StateMachine};
use storage::snapshot::SnapshotOrigin;
use storage::tables::{RocksTables, StateSettings};
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::{JoinHandle, JoinSet, block_in_place};
use tracing::{Instrument, info, warn};
use transport::InboundFrames;

use super::controller::ControllerTask;
use super::gc::GcHandle;
use super::lease_record::LeaseRecord;
use super::log::OpenLog;
use super::threads::RunThreads;
use super::{
    auto_compaction, canary, clock_difference, gc, layout_migration, local_reads, options, replay, reserve,
    state_flusher,
};

/// The capacity of the channel from the helper threads to the core. They block when it is full.
const CORE_CHANNEL_CAPACITY: usize = 4096;

/// Timeout for readers to release the state. Normally they do so within milliseconds.
const READER_RELEASE_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct GroupRun {
    driver: JoinHandle<DriverExit>,
    /// The background tasks of this run.
    tasks: JoinSet<()>,
    waiters: Arc<PendingRequests>,
    status: watch::Sender<Arc<NodeStatus>>,
    state_flusher: TaskHandle,
    gc: GcHandle,
    layout_migration: TaskHandle,
    dispatcher: WatchDispatcher,
    /// The reader that is dropped last, which closes the state.
    reader: Reader<RocksTables>,
}

impl GroupRun {
    /// Starts a run. `frames` delivers the frames from peers, including those that arrived earlier. `watches` are the
    /// watches that the previous run left open, and `previous` is why it ended.
    pub(super) fn start(
        log: &OpenLog,
        threads: RunThreads,
        mut machine: StateMachine<RocksTables>,
        mut recovered: RecoveredState,
        frames: mpsc::Receiver<InboundFrames>,
        watches: OpenWatches,
        previous: Option<ExitReason>,
    ) -> Result<GroupRun, FatalError> {
        let OpenLog {
            settings,
            node,
            handles,
            ..
        } = log;
        let (me, clock) = (log.me, node.clock);
        machine.set_genesis(settings.genesis.clone());
        machine.tables().time_writes(log.metrics.writes.clone());
        engine::comparison::observe(
            &mut machine,
            handles.comparison.clone(),
            node.hashes.clone(),
            handles.guard.clone(),
        )?;
        let lease_record = LeaseRecord::open(&settings.data_dir, settings.lease)?;
        let known_difference = clock_difference::load(settings)?;
        let (boot, mark) = begin_process(log, &machine, &mut recovered)?;
        info!(promised = %recovered.promised, chosen = %recovered.chosen, applied = %recovered.applied, "recovered from journal");
        let (reader, flusher) = (machine.reader(), machine.flusher());
        let sweeper = machine.garbage_collector();
        let sweeper = sweeper.map_err(|error| {
            FatalError(
                handles
                    .guard
                    .condemn_if_damaged("cannot start garbage collection", &error),
            )
        })?;
        handles.current_state.set(reader.clone(), recovered.chosen);
        handles.swept.send_replace(reader.collected_revision());
        handles.leases.table.reset(machine.leases());
        let dispatcher = dispatcher(log, threads.watches, machine.hub(WatchLimits::default()), watches);
        let restoring = replay::run(
            handles.clone(),
            &recovered,
            WatchIntervals::new(&settings.timing).leaderless,
        );
        let replica = create_core(log, boot, &reader, recovered, &lease_record, known_difference, previous);
        let (clock_difference, differences) = watch::channel(replica.clock_difference());
        let (core, news) = mpsc::channel::<Input>(CORE_CHANNEL_CAPACITY);
        log.core.connect(core.clone());
        let RequestInbox {
            inputs,
            waiters,
            status,
        } = handles.requests.open_inbox();
        let (guard, failed) = (handles.guard.clone(), log.failed.clone());
        let applier = Applier::start(
            threads.applier,
            (machine, mark),
            (me, boot),
            waiters.clone(),
            handles.leases.table.clone(),
            core.clone(),
            move |stopped| match stopped {
                ApplierError::Failed(ApplyError::Tables(error)) => guard.report("cannot apply log entries", &error),
                // A full channel means that another failure is already being reported.
                ApplierError::Failed(error @ ApplyError::Newer { .. }) => _ = failed.try_send(error.to_string()),
                ApplierError::Superseded => _ = failed.try_send(ApplierError::SUPERSEDED.to_owned()),
            },
        );
        let (pool, guard) = (&node.pools.storage, &handles.guard);
        let state_flusher = state_flusher::start(log, reader.clone(), flusher, core.clone());
        let sweeps = log.metrics.sweeps.clone();
        let gc = gc::start(pool, sweeper, handles.swept.clone(), sweeps, guard.clone());
        let layout_migration = layout_migration::start(pool, reader.clone(), handles.requests.clone(), guard.clone());
        let (snapshots, progress) = snapshot_manager(log, boot, reader.clone(), core.clone());
        let applied = Arc::new(Notify::new());
        let mut tasks = tasks(log, reader.clone(), applied.clone(), core.clone());
        let (blockers, blocker) = watch::channel(None);
        let controller = ControllerTask::new(log, reader.clone(), core.clone(), blockers);
        tasks.spawn(controller.run().in_current_span());
        tasks.spawn(restoring);
        tasks.spawn(lease_record.lower_after_expiry().in_current_span());
        tasks.spawn(clock_difference::persist(settings.data_dir.clone(), differences).in_current_span());
        let mut driver = Driver {
            loss_counts: LossCounts::default(),
            ports: node.transport.watch_ports(),
            peers: LogPeers::new(settings, me, node.peers.clone()),
            replica,
            journal: log.journal.clone(),
            journal_guard: log.journal_guard.clone(),
            applier,
            memory: LogMemory::new(&node.memory, settings.limits.cache_bytes),
            outbound: MessageSender::new(node.transport.clone()),
            commit_notices: CommitNotices::default(),
            applied,
            transport: node.transport.clone(),
            frames,
            internal_inputs: news,
            core,
            requests: inputs,
            throttle: handles.throttle.clone(),
            waiters: waiters.clone(),
            leases: handles.leases.table.clone(),
            vote_checks: VoteChecks::default(),
            publisher: StatusPublisher {
                fixed: options::fixed_status(settings),
                status: status.clone(),
                clock,
                reader: reader.clone(),
                waiters: waiters.clone(),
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
            },
            metrics: handles.consensus.clone(),
            slow_requests: handles.slow_requests.clone(),
            step_timer: StepTimer::default(),
            has_exceeded_retention: false,
            reserve_usage: ReserveUsage::new(node.unmeasured_bytes.clone()),
            clock,
            clock_difference,
            snapshots,
        };
        driver.peers.sync_with_core(&driver.replica, &node.transport);
        Ok(GroupRun {
            driver: tokio::spawn(driver.run(log.halt.clone()).in_current_span()),
            tasks,
            waiters,
            status,
            state_flusher,
            gc,
            layout_migration,
            dispatcher,
            reader,
        })
    }

    /// Resolves when the driver has exited.
    pub(super) async fn wait_for_driver(&mut self) -> Result<DriverExit, FatalError> {
        (&mut self.driver)
            .await
            .map_err(during("the driver exited unexpectedly"))
    }

    /// Marks the status as not recovered while the state is being replaced.
    pub(super) fn mark_state_unavailable(&self) {
        self.status.send_modify(|status| {
            let status = Arc::make_mut(status);
            status.recovered = false;
            status.published = None;
        });
    }

    /// Shows in the status that the log has no leader while a recovery holds it.
    pub(super) fn mark_sealed(&mut self, record: Option<&RecoveryRecord>) {
        self.status.send_modify(|status| {
            let status = Arc::make_mut(status);
            (status.role, status.leader, status.healthy) = (Role::Starting, None, false);
            status.published = None;
            status.set_recovery(record);
        });
    }

    /// Stops the remaining parts after a fatal error. `close_state` interrupts the state, so that the migration does
    /// not wait for the end of a compaction.
    pub(super) fn abort(self, close_state: impl FnOnce()) {
        drop((self.tasks, self.state_flusher, self.gc));
        close_state();
    }

    /// Stops the remaining parts after the driver has exited. Calls `withdraw_state` to stop client reads, then closes
    /// the state. Returns the clients' watches, so that the next run can continue them.
    pub(super) async fn shut_down(mut self, withdraw_state: impl FnOnce()) -> Result<OpenWatches, FatalError> {
        self.tasks.shutdown().await;
        self.waiters.close();
        block_in_place(|| {
            drop((self.state_flusher, self.gc));
            let watches = self.dispatcher.detach();
            withdraw_state();
            drop(self.layout_migration);
            close(self.reader)?;
            Ok(watches)
        })
    }
}

/// Assigns a new process number, and updates `recovered` with the slot that the previous process had applied. Returns
/// the process number, and the mark in which this process records its applied slot.
fn begin_process(
    log: &OpenLog,
    machine: &StateMachine<RocksTables>,
    recovered: &mut RecoveredState,
) -> Result<(u64, Option<AppliedMark>), FatalError> {
    let journal = &log.journal;
    journal
        .restore_applied_mark(recovered)
        .map_err(during("cannot read the journal"))?;
    let boot = Store::begin_process(journal, machine, log.me.node, options::wall_clock())
        .map_err(during("cannot assign a process number"))?;
    let mark = journal.applied_mark(boot, recovered.chosen).inspect_err(|error| {
        warn!(%error, "cannot record the applied slot: after a crash, serializable reads without a quorum may miss the last writes");
    });
    Ok((boot, mark.ok()))
}

/// Creates the core, with what earlier processes have recorded about their leases and the clock.
fn create_core(
    log: &OpenLog,
    boot: u64,
    reader: &Reader<RocksTables>,
    recovered: RecoveredState,
    lease_record: &LeaseRecord,
    clock_difference: Option<i64>,
    previous: Option<ExitReason>,
) -> Replica {
    let (settings, keyspaces) = (&log.settings, reader.keyspaces());
    let budget = log.node.memory.usage().budget;
    let mut options = options::options(settings, log.me, boot, settings.home(&keyspaces.home), budget);
    options.lease = lease_record.lease;
    if previous == Some(ExitReason::Sealed) {
        // E2: the first campaign must not wait long for preferred nodes, which may be the lost ones. The controller's
        // first step restores the reluctance.
        options.reluctance = options.reluctance.min(1);
    }
    let now = log.node.clock.now();
    let mut replica = Replica::new(options, recovered, random_u64(), now);
    replica.handle_input(now, Input::LogSizes(log.journal.take_recovered_sizes()));
    replica.handle_input(now, Input::EarlierLease(lease_record.longest));
    if let Some(parts) = clock_difference {
        replica.handle_input(now, Input::ClockDifference(parts));
    }
    replica
}

/// Closes the state once nothing else has it open.
fn close(reader: Reader<RocksTables>) -> Result<(), FatalError> {
    let begun = Instant::now();
    while !reader.is_last() {
        if begun.elapsed() > READER_RELEASE_TIMEOUT {
            return Err(FatalError(
                "a reader does not release the state, so a peer's snapshot cannot replace it: restart the node, which then installs the snapshot"
                    .to_owned(),
            ));
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    drop(reader);
    Ok(())
}

/// Starts the thread that sends events to watches.
fn dispatcher(
    log: &OpenLog,
    thread: ReservedThread<OpenWatches>,
    mut hub: WatchHub<RocksTables>,
    watches: OpenWatches,
) -> WatchDispatcher {
    hub.attach(watches);
    let guard = log.handles.guard.clone();
    let failed = move |error: &_| guard.report("cannot read events for watches", error);
    let metrics = log.metrics.watches.clone();
    log.handles.watches.start_dispatcher(thread, hub, metrics, failed)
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
fn tasks(log: &OpenLog, reader: Reader<RocksTables>, applied: Arc<Notify>, core: mpsc::Sender<Input>) -> JoinSet<()> {
    let OpenLog { node, handles, .. } = log;
    let (settings, requests, stopping) = (&log.settings, &handles.requests, &node.stopping);
    let timeout = settings.timing.request_timeout;
    let mut tasks = JoinSet::new();
    let reserve = reserve::run(
        log.space_level.clone(),
        log.space.clone(),
        requests.clone(),
        core.clone(),
    );
    tasks.spawn(reserve.in_current_span());
    tasks.spawn(forward_maintenance(node.in_maintenance.clone(), core.clone()));
    tasks.spawn(local_reads::run(settings.clone(), reader.clone(), applied, core).in_current_span());
    let compacting = auto_compaction::run(
        settings.clone(),
        node.clock,
        reader,
        requests.clone(),
        handles.throttle.clone(),
        stopping.clone(),
    );
    tasks.spawn(compacting.in_current_span());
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
    tasks
}

/// V6: keeps the core informed of the nodes in maintenance.
async fn forward_maintenance(mut on_leave: watch::Receiver<BTreeSet<NodeId>>, core: mpsc::Sender<Input>) {
    loop {
        let nodes = on_leave.borrow_and_update().iter().copied().collect();
        if core.send(Input::Maintenance(nodes)).await.is_err() || on_leave.changed().await.is_err() {
            return;
        }
    }
}
