//! What a log keeps while its journal is open, whichever state it works on.

use std::sync::Arc;
use std::time::Instant;

use base::failure::{Failure, during};
use engine::driver::{CoreSender, Ended, Ending};
use engine::guard::JournalGuard;
use engine::metrics::{CanaryMetrics, SnapshotMetrics, SweepMetrics, WatchMetrics, store_writes};
use engine::scrub::ScrubProgress;
use paxos::{DiskSpace, MemberId, Recovered};
use prometheus::{Histogram, Registry};
use settings::Settings;
use status::Space;
use storage::journal::Journal;
use storage::machine::Machine;
use storage::tables::RocksTables;
use storage::{Store, StoreSettings};
use tokio::sync::{mpsc, watch};
use tokio::task::block_in_place;
use tracing::info;

use super::run::Run;
use super::{Handles, NodeParts, options};

/// An open log: what all its runs work with.
pub(super) struct Log {
    pub(super) settings: Arc<Settings>,
    /// This node with the incarnation of its disk.
    pub(super) me: MemberId,
    pub(super) node: NodeParts,
    pub(super) handles: Handles,
    pub(super) journal: Arc<Journal>,
    /// The way from the journal to the core.
    pub(super) core: CoreSender,
    /// Hears of a journal that is not whole.
    pub(super) journal_guard: JournalGuard,
    /// The scrub's progress and faults.
    pub(super) scrub: Arc<ScrubProgress>,
    /// The room on the disk, in numbers.
    pub(super) space: watch::Receiver<Space>,
    /// The room on the disk, as the core wants to know it.
    pub(super) space_level: watch::Receiver<DiskSpace>,
    pub(super) metrics: Metrics,
    /// Turns true when the group is to stop.
    pub(super) halt: watch::Receiver<bool>,
    /// A message here ends the node.
    pub(super) failed: mpsc::Sender<String>,
}

/// Registered once, for all runs.
pub(super) struct Metrics {
    pub(super) watches: WatchMetrics,
    pub(super) sweeps: SweepMetrics,
    pub(super) snapshots: SnapshotMetrics,
    pub(super) canary: CanaryMetrics,
    pub(super) writes: Histogram,
}

impl Metrics {
    pub(super) fn new(registry: &Registry) -> Metrics {
        Metrics {
            watches: WatchMetrics::new(registry),
            sweeps: SweepMetrics::new(registry),
            snapshots: SnapshotMetrics::new(registry),
            canary: CanaryMetrics::new(registry),
            writes: store_writes(registry),
        }
    }
}

impl Log {
    /// Runs until it must stop, one run after another. Then its data in memory are on the disk.
    ///
    /// # Errors
    /// [`Failure`]: the node must stop.
    pub(super) async fn serve(self, mut run: Run) -> Result<(), Failure> {
        loop {
            let Ended { ending, frames } = run.ended().await?;
            let Ending::Install(slot) = ending.map_err(|error| Failure(error.to_string()))? else {
                return run.end(|| self.handles.present.end()).await.map(drop);
            };
            info!(%slot, "a peer's state is staged: it takes the place of this node's");
            let begun = Instant::now();
            run.say_away();
            let watches = run.end(|| self.handles.present.leave()).await?;
            let (machine, recovered) = block_in_place(|| self.reopen())?;
            run = Run::begin(&self, machine, recovered, frames, watches)?;
            info!(took = ?begun.elapsed(), "this node goes on with the peer's state");
        }
    }

    /// Opens the state again, which must be closed.
    fn reopen(&self) -> Result<(Machine<RocksTables>, Recovered), Failure> {
        let (dir, identity) = (&self.settings.data_dir, options::identity(&self.settings, self.me));
        // The last core's writes are durable, and nothing depends on them any more.
        self.journal.rest();
        let opened = Store::open_state(dir, &identity, StoreSettings::default(), &self.journal);
        let opened = opened.map_err(during("cannot open the state again"))?;
        // Slots below the new state are trimmed, so that no check misses them.
        self.journal.rest();
        Ok(opened)
    }
}
