//! The parts of a log that live as long as its journal is open, across replacements of its state.

use std::sync::Arc;
use std::time::Instant;

use api::listen::stopped;
use base::failure::{FatalError, during};
use engine::driver::{CoreSender, DriverExit, ExitReason};
use engine::guard::JournalErrorHandler;
use engine::metrics::{CanaryMetrics, GcMetrics, GoalMetrics, SnapshotMetrics, WatchMetrics, store_writes};
use engine::scrub::ScrubProgress;
use paxos::{DiskSpace, MemberId, RecoveredState};
use prometheus::{Histogram, Registry};
use settings::Settings;
use status::DiskStatus;
use storage::journal::Journal;
use storage::machine::StateMachine;
use storage::tables::RocksTables;
use storage::{Store, StoreSettings};
use tokio::sync::{mpsc, watch};
use tokio::task::block_in_place;
use tracing::{info, warn};
use transport::InboundFrames;

use super::run::GroupRun;
use super::threads::RunThreads;
use super::{GroupHandles, NodeParts, options, seal};
use crate::recovery_state::SealableLog;

/// An open log: everything that its successive [`GroupRun`]s share.
pub(super) struct OpenLog {
    pub(super) settings: Arc<Settings>,
    /// This node's number and the incarnation of its disk.
    pub(super) me: MemberId,
    pub(super) node: NodeParts,
    pub(super) handles: GroupHandles,
    pub(super) journal: Arc<Journal>,
    /// Keeps the log available to recoveries.
    pub(super) sealable: Arc<SealableLog>,
    /// The channel from the journal to the current core.
    pub(super) core: CoreSender,
    /// Handles errors of the journal.
    pub(super) journal_guard: JournalErrorHandler,
    /// The scrub's progress and faults.
    pub(super) scrub: Arc<ScrubProgress>,
    /// The disk usage in bytes.
    pub(super) space: watch::Receiver<DiskStatus>,
    /// The level of free disk space, for the core.
    pub(super) space_level: watch::Receiver<DiskSpace>,
    pub(super) metrics: LogMetrics,
    /// Becomes true when the group must stop.
    pub(super) halt: watch::Receiver<bool>,
    /// A message on this channel stops the node.
    pub(super) failed: mpsc::Sender<String>,
}

/// The metrics of a log, which are registered once for all its runs.
pub(super) struct LogMetrics {
    pub(super) watches: WatchMetrics,
    pub(super) sweeps: GcMetrics,
    pub(super) snapshots: SnapshotMetrics,
    pub(super) canary: CanaryMetrics,
    pub(super) goal: GoalMetrics,
    pub(super) writes: Histogram,
}

impl LogMetrics {
    pub(super) fn new(registry: &Registry) -> LogMetrics {
        LogMetrics {
            watches: WatchMetrics::new(registry),
            sweeps: GcMetrics::new(registry),
            snapshots: SnapshotMetrics::new(registry),
            canary: CanaryMetrics::new(registry),
            goal: GoalMetrics::new(registry),
            writes: store_writes(registry),
        }
    }
}

impl OpenLog {
    /// Serves the log until it must stop, and starts a new run after each replacement of the state. Flushes the state
    /// before it returns. After an error the node must stop.
    pub(super) async fn serve(self, mut run: GroupRun) -> Result<(), FatalError> {
        loop {
            let (reason, frames) = match self.wait_for_exit(&mut run).await {
                Ok(exit) => exit,
                Err(error) => {
                    run.abort(|| self.handles.current_state.close());
                    return Err(error);
                }
            };
            match reason {
                ExitReason::Stopped => return run.shut_down(|| self.handles.current_state.close()).await.map(drop),
                ExitReason::Install(slot) => info!(%slot, "installing snapshot"),
                ExitReason::Repair => warn!("moving the diverged state to state.diverged, and rebuilding it"),
                ExitReason::Sealed => {}
            }
            let begun = Instant::now();
            run.mark_state_unavailable();
            let watches = run.shut_down(|| self.handles.current_state.withdraw()).await?;
            if reason == ExitReason::Repair {
                self.handles.backup.discard_samples();
                block_in_place(|| self.handles.comparison.discard_diverged_data(&self.journal))?;
            }
            let threads = tokio::select! {
                biased;
                threads = RunThreads::reserve_with_retries() => threads,
                () = stopped(self.halt.clone()) => {
                    // The next start installs the snapshot.
                    self.handles.current_state.close();
                    return Ok(());
                }
            };
            let (machine, recovered) = block_in_place(|| self.reopen())?;
            run = GroupRun::start(&self, threads, machine, recovered, frames, watches, Some(reason))?;
            if matches!(reason, ExitReason::Install(_)) {
                info!(took = ?begun.elapsed(), "resumed from installed snapshot");
            }
        }
    }

    /// Resolves when the driver has exited, and no recovery holds the log any more.
    async fn wait_for_exit(
        &self,
        run: &mut GroupRun,
    ) -> Result<(ExitReason, mpsc::Receiver<InboundFrames>), FatalError> {
        let DriverExit { reason, mut frames } = run.wait_for_driver().await?;
        let mut reason = reason.map_err(|error| FatalError(error.to_string()))?;
        if reason == ExitReason::Sealed {
            seal::wait_for_release(self, run, &mut frames).await?;
            if *self.halt.borrow() {
                reason = ExitReason::Stopped;
            }
        }
        Ok((reason, frames))
    }

    /// Reopens the state, which must be closed.
    fn reopen(&self) -> Result<(StateMachine<RocksTables>, RecoveredState), FatalError> {
        let (dir, identity) = (&self.settings.data_dir, options::identity(&self.settings, self.me));
        // Wait until the previous core's writes are durable, so that none of them is still pending when the state is
        // reopened.
        self.journal.wait_until_idle();
        let opened = Store::open_state(dir, &identity, StoreSettings::default(), &self.journal);
        let opened = opened.map_err(during("cannot reopen the state"))?;
        // Wait until the slots that the new state covers are trimmed from the journal, so that no check reports them as
        // missing.
        self.journal.wait_until_idle();
        Ok(opened)
    }
}
