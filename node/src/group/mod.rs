//! A group: one log, as this node takes part in it.
//!
//! ```text
//! Group ─┬─ Handles   requests, state, leases, watches      for clients and operators; valid as long as the node runs
//!        └─ Run       core and driver, applier, watches, …   from the opening of a state to its closing
//! ```
//!
//! All parts that exist once for each log are here, and start and stop together: a [`Running`] log is a group with its disk and its
//! caretakers. Parts that a node has once are [`Common`]: the connections to peers, the clock, the signs to stop.
//!
//! A group that has fetched a peer's state (C3) ends its run, opens its state again, which installs the fetched one, and begins
//! another run, as after a crash. The handles stay as they are. Requests that arrive meanwhile wait, unfinished reads are
//! repeated, and watches continue from the new state.

mod canary;
mod compacting;
pub(crate) mod disk;
mod handles;
mod janitor;
mod moving;
pub(crate) mod options;
mod restoring;
mod run;
mod running;
mod space;
mod state;
mod sweeping;

use std::sync::Arc;
use std::time::Instant;

use paxos::{DiskSpace, MemberId, Recovered};
use prometheus::{Histogram, Registry};
use storage::journal::Journal;
use storage::machine::Machine;
use storage::machine::watch::OpenWatches;
use storage::tables::RocksTables;
use storage::{Store, StoreSettings};
use tokio::sync::{mpsc, watch};
use tokio::task::block_in_place;
use tracing::info;

pub use handles::Handles;
pub use running::{Common, Running};

use crate::builds::Builds;
use crate::clock::Clock;
use crate::driver::{CoreSender, Ended, Ending, Neighbours};
use crate::failure::{Failure, during};
use crate::guard::JournalGuard;
use crate::metrics::{CanaryMetrics, ConsensusMetrics, SnapshotMetrics, SweepMetrics, WatchMetrics, store_writes};
use crate::scrub::ScrubProgress;
use crate::settings::Settings;
use crate::snapshots::RateLimit;
use crate::status::Space;
use crate::transport::{Inbound, Transport};
use run::Run;

/// What a group works with.
pub struct Ground {
    /// How the node is set up.
    pub settings: Arc<Settings>,
    /// This node with the incarnation of its disk.
    pub me: MemberId,
    /// The node's clock.
    pub clock: Clock,
    /// Makes records durable.
    pub journal: Arc<Journal>,
    /// The way from the journal to the core.
    pub core: CoreSender,
    /// Hears of a journal that is not whole.
    pub journal_guard: JournalGuard,
    /// Talks to peers.
    pub transport: Transport,
    /// The transport's peers.
    pub neighbours: Neighbours,
    /// Their builds.
    pub builds: Builds,
    /// The scrub's progress and faults.
    pub scrub: Arc<ScrubProgress>,
    /// The room on the disk, in numbers.
    pub space: watch::Receiver<Space>,
    /// The same, as the core wants to know it.
    pub space_level: watch::Receiver<DiskSpace>,
    /// Whether the node is drained.
    pub draining: watch::Receiver<bool>,
    /// Turns true when the node is about to stop.
    pub stopping: watch::Receiver<bool>,
    /// A message here ends the node.
    pub failed: mpsc::Sender<String>,
}

/// The data of every run of a group.
struct Frame {
    handles: Handles,
    ground: Ground,
    /// How fast copies of the state leave.
    rate_limit: RateLimit,
    metrics: Metrics,
    /// Turns true when the group is to stop.
    halt: watch::Receiver<bool>,
}

struct Metrics {
    consensus: Arc<ConsensusMetrics>,
    watches: WatchMetrics,
    sweeps: SweepMetrics,
    snapshots: SnapshotMetrics,
    canary: CanaryMetrics,
    writes: Histogram,
}

/// The initial data of a run.
struct Beginning {
    machine: Machine<RocksTables>,
    recovered: Recovered,
    /// Frames of peers, those among them that came before it began.
    frames: mpsc::Receiver<Inbound>,
    /// The present watches.
    watches: OpenWatches,
}

/// A log that runs.
pub struct Group {
    frame: Frame,
    run: Run,
}

impl Group {
    /// Starts with what the disk holds. Needs the runtime.
    ///
    /// # Errors
    /// [`Failure`]: the node cannot start.
    pub fn start(
        handles: Handles,
        ground: Ground,
        machine: Machine<RocksTables>,
        recovered: Recovered,
        frames: mpsc::Receiver<Inbound>,
        halt: watch::Receiver<bool>,
        registry: &Registry,
    ) -> Result<Group, Failure> {
        let consensus = handles.consensus.clone();
        let frame = Frame {
            handles,
            rate_limit: ground.settings.catch_up.rate_limit.clone(),
            ground,
            metrics: Metrics {
                consensus,
                watches: WatchMetrics::new(registry),
                sweeps: SweepMetrics::new(registry),
                snapshots: SnapshotMetrics::new(registry),
                canary: CanaryMetrics::new(registry),
                writes: store_writes(registry),
            },
            halt,
        };
        let beginning = Beginning {
            machine,
            recovered,
            frames,
            watches: OpenWatches::default(),
        };
        let run = Run::begin(&frame, beginning)?;
        Ok(Group { frame, run })
    }

    /// Runs until it must stop, one run after another. Then its data in memory are on the disk.
    ///
    /// # Errors
    /// [`Failure`]: the node must stop.
    pub async fn serve(self) -> Result<(), Failure> {
        let Group { frame, mut run } = self;
        loop {
            let Ended { ending, frames } = run.ended().await?;
            let Ending::Install(slot) = ending.map_err(Failure)? else {
                return run.end(|| frame.handles.present.end()).await.map(drop);
            };
            info!(%slot, "a peer's state is staged: it takes the place of this node's");
            let begun = Instant::now();
            run.say_away();
            let watches = run.end(|| frame.handles.present.leave()).await?;
            let (machine, recovered) = block_in_place(|| frame.ground.reopen())?;
            let beginning = Beginning {
                machine,
                recovered,
                frames,
                watches,
            };
            run = Run::begin(&frame, beginning)?;
            info!(took = ?begun.elapsed(), "this node goes on with the peer's state");
        }
    }
}

impl Ground {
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
