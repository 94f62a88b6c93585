//! A running log on this node: its store, its runs, and the tasks that check the disk.

use std::sync::Arc;
use std::time::Duration;

use archiver::{ArchiverHandle, LogHandles};
use base::failure::{FatalError, during};
use base::task_pool::{TaskHandle, TaskPool};
use engine::comparison::LogComparison;
use engine::driver::{CoreSender, MessageSender};
use engine::guard::JournalErrorHandler;
use engine::metrics::ScrubMetrics;
use engine::scrub::{self, ScrubContext, ScrubProgress};
use engine::slow_writes::VoteRecorder;
use paxos::{ClusterId, Configurations, DiskSpace, MemberId};
use prometheus::Registry;
use settings::Settings;
use status::DiskStatus;
use storage::Store;
use storage::journal::{Journal, JournalHealthCheck, WriterHooks};
use storage::machine::watch::OpenWatches;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, block_in_place};
use tracing::{Instrument, warn};

use super::log::{LogMetrics, OpenLog};
use super::run::GroupRun;
use super::threads::RunThreads;
use super::{FrameRouter, GroupHandles, NodeParts, disk, space};
use crate::recovery_state::SealableLog;

/// How long a stopping group may take to flush its state. Whatever is not flushed is replayed at the next start.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// A running log. It runs until it is stopped or fails.
pub struct Group {
    /// The handles for the client API and the admin routes.
    pub handles: GroupHandles,
    log: ClusterId,
    switch: FrameRouter,
    runs: JoinHandle<Result<(), FatalError>>,
    halt: watch::Sender<bool>,
    failures: mpsc::Receiver<String>,
    /// The tasks that check the disk. They are stopped after the last run.
    disk_checkers: (Option<TaskHandle>, TaskHandle),
    archiver: Option<ArchiverHandle>,
}

impl Group {
    /// Starts the group on the store that `open` returns. Must be called within the tokio runtime.
    pub fn start(
        node: NodeParts,
        settings: Arc<Settings>,
        me: MemberId,
        registry: &Registry,
        open: impl FnOnce(WriterHooks) -> Result<Store, FatalError>,
    ) -> Result<Group, FatalError> {
        let (failed, failures) = mpsc::channel::<String>(4);
        let core = CoreSender::default();
        let outbound = MessageSender::new(node.transport.clone());
        // If a damaged state made the previous process exit, count that fault again in this process, because Prometheus
        // may never have scraped the previous process's counter.
        let was_damaged = Store::try_is_state_marked_damaged(&settings.data_dir);
        let votes = VoteRecorder::new(node.slow_writes.clone());
        let store = open(disk::hooks(me, outbound, votes, core.clone(), failed.clone()))?;
        // The error of opening the store comes first, because it says what to do.
        let was_damaged = was_damaged.map_err(during("cannot read the data directory"))?;
        let comparison = LogComparison::load(&settings).map_err(during("cannot read comparison.json"))?;
        comparison.attach_to(&store.journal);
        let threads = RunThreads::reserve()?;
        let newest = store.recovered.configurations.as_ref().map(Configurations::newest);
        let members = newest.unwrap_or(&settings.genesis).members().len();
        let handles = GroupHandles::new(&settings, &node, members, failed.clone(), comparison, registry);
        if settings.limits.fair_scheduling {
            node.peers.shares.join(settings.cluster_id(), &handles.throttle);
        }
        let (sender, space) = watch::channel(DiskStatus::default());
        let (levels, space_level) = watch::channel(DiskSpace::Ample);
        let space_monitor = space_monitor(&node.pools.checks, &settings, &handles, sender, levels);
        let journal = share_journal(&node.pools.checks, store.journal);
        node.peers
            .slow_node
            .add_journal(settings.cluster_id(), journal.sync_stats());
        let journal_guard =
            JournalErrorHandler::new(me.node, &settings.data_dir, failed.clone()).of_keyspace(settings.keyspace_name());
        let scrubbed = Arc::<ScrubProgress>::default();
        let (halt, halting) = watch::channel(false);
        let log = OpenLog {
            settings: settings.clone(),
            me,
            node: node.clone(),
            handles: handles.clone(),
            journal: journal.clone(),
            sealable: Arc::new(SealableLog {
                journal: journal.clone(),
                state: handles.current_state.clone(),
                requests: handles.requests.clone(),
                is_stopped: false.into(),
            }),
            core,
            journal_guard: journal_guard.clone(),
            scrub: scrubbed.clone(),
            space,
            space_level,
            metrics: LogMetrics::new(registry),
            halt: halting,
            failed,
        };
        let id = settings.cluster_id();
        node.recovery.register(id.0, &log.sealable);
        let frames = node.frame_router.connect(id);
        let run = GroupRun::start(
            &log,
            threads,
            store.machine,
            store.recovered,
            frames,
            OpenWatches::default(),
            None,
        )?;

        let archived = LogHandles {
            requests: handles.requests.clone(),
            state: handles.current_state.clone(),
            journal: Arc::downgrade(&journal),
            progress: handles.backup.clone(),
            recovery: node.recovery.subscribe(),
        };
        let archiver = node.archivers.start_archiver(&settings, archived, registry);

        let scrub_metrics = ScrubMetrics::new(registry);
        let faults = scrub_metrics.faults.with_label_values(&["state"]);
        faults.inc_by(u64::from(was_damaged));
        let scrub = ScrubContext {
            journal,
            state: handles.current_state.clone(),
            journal_guard,
            guard: handles.guard.clone(),
            settings: settings.scrub.clone(),
            metrics: scrub_metrics,
            progress: scrubbed,
        };
        Ok(Group {
            handles,
            log: id,
            switch: node.frame_router,
            runs: tokio::spawn(log.serve(run).in_current_span()),
            halt,
            failures,
            disk_checkers: (scrub::start(&node.pools.storage, scrub), space_monitor),
            archiver,
        })
    }

    /// Returns the ID of the log.
    #[must_use]
    pub fn log(&self) -> ClusterId {
        self.log
    }

    /// Resolves when the group stops on its own, with an error if it has failed.
    pub async fn wait(&mut self) -> Result<(), FatalError> {
        tokio::select! {
            Some(reason) = self.failures.recv() => Err(FatalError(reason)),
            wait = &mut self.runs => match wait {
                Ok(Ok(())) => Ok(()),
                Ok(Err(failure)) => Err(self.failures.try_recv().map_or(failure, FatalError)),
                Err(panic) => Err(FatalError(format!("the group exited unexpectedly: {panic}"))),
            },
        }
    }

    /// Stops the log and waits until its state is flushed. If the log has `failed`, does not wait (A5).
    pub async fn stop(self, failed: bool) {
        self.halt.send_replace(true);
        if !failed && !self.runs.is_finished() {
            match tokio::time::timeout(CLOSE_TIMEOUT, self.runs).await {
                Ok(Ok(Err(failure))) => warn!(error = %failure, "failed to close the state cleanly"),
                Ok(_) => {}
                Err(_elapsed) => warn!("timed out flushing the state, stopping anyway"),
            }
        }
        self.switch.disconnect(self.log);
        // The archiver reads the journal, which stays open until the scrub stops.
        if let Some(archiver) = self.archiver.filter(|_| !failed) {
            archiver.finish().await;
        }
        block_in_place(|| drop(self.disk_checkers));
    }
}

/// Moves the journal's health check from its own thread to the pool.
fn share_journal(pool: &TaskPool, mut journal: Journal) -> Arc<Journal> {
    let interval = JournalHealthCheck::INTERVAL;
    journal.replace_watchdog(|check| pool.spawn(interval, move || check.run().then_some(interval)));
    Arc::new(journal)
}

fn space_monitor(
    pool: &TaskPool,
    settings: &Settings,
    handles: &GroupHandles,
    space: watch::Sender<DiskStatus>,
    levels: watch::Sender<DiskSpace>,
) -> TaskHandle {
    let (present, guard) = (handles.current_state.clone(), handles.guard.clone());
    let sound = move || {
        let sound = present.check_health();
        let sound = sound.inspect_err(|error| guard.report("a background write of the state failed", error));
        sound.is_ok()
    };
    space::start(pool, &settings.data_dir, settings.reserve_bytes, space, levels, sound)
}
