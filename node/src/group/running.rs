//! A running log of this node: its disk, its group, and the threads that check the disk.

use std::sync::Arc;
use std::time::Duration;

use paxos::{ClusterId, Configurations, DiskSpace, MemberId};
use prometheus::Registry;
use storage::Store;
use storage::journal::Hooks;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, block_in_place};
use tracing::{Instrument, warn};

use super::space::{self, Watchman};
use super::{Ground, Group, Handles, disk};
use crate::builds::Builds;
use crate::clock::Clock;
use crate::driver::{CoreSender, Neighbours, Outbound};
use crate::failure::{Failure, during};
use crate::guard::JournalGuard;
use crate::keyspaces::Switch;
use crate::metrics::ScrubMetrics;
use crate::scrub::{self, Scrub, ScrubProgress};
use crate::settings::Settings;
use crate::status::Space;
use crate::transport::Transport;

/// How long a group has to write what it has in memory; what is missing is applied again at the next start.
const CLOSING: Duration = Duration::from_secs(10);

/// What a node has once, for all its logs. Cheap to clone.
#[derive(Clone)]
pub struct Common {
    /// The node's clock.
    pub clock: Clock,
    /// Talks to peers.
    pub transport: Transport,
    /// Its peers.
    pub neighbours: Neighbours,
    /// Their builds.
    pub builds: Builds,
    /// Where the frames of peers come out.
    pub switch: Switch,
    /// Whether the node is drained.
    pub draining: watch::Receiver<bool>,
    /// Turns true when clients are to go.
    pub shut: watch::Receiver<bool>,
    /// Turns true when the node is about to stop.
    pub stopping: watch::Receiver<bool>,
}

/// A log at work. It works until it is told to end, or fails.
pub struct Running {
    /// For clients and operators.
    pub handles: Handles,
    log: ClusterId,
    common: Common,
    group: JoinHandle<Result<(), Failure>>,
    halt: watch::Sender<bool>,
    failures: mpsc::Receiver<String>,
    /// They end behind the group.
    caretakers: (Scrub, Watchman),
}

impl Running {
    /// Starts with what `open` finds on the disk. Needs the runtime.
    ///
    /// # Errors
    /// [`Failure`]: the log cannot be served here.
    pub fn begin(
        common: Common,
        settings: Arc<Settings>,
        me: MemberId,
        registry: &Registry,
        open: impl FnOnce(Hooks) -> Result<Store, Failure>,
    ) -> Result<Running, Failure> {
        let (failed, failures) = mpsc::channel::<String>(4);
        let core = CoreSender::default();
        let outbound = Outbound::new(common.transport.clone());
        // Damage that ended the last process before its counter was read.
        let was_damaged = Store::is_state_condemned(&settings.data_dir);
        let store = open(disk::hooks(me, outbound, core.clone(), failed.clone()))?;
        let newest = store.recovered.configurations.as_ref().map(Configurations::newest);
        let members = newest.unwrap_or(&settings.genesis).members().len();
        let shut = common.shut.clone();
        let handles = Handles::new(&settings, common.clock, members, shut, failed.clone(), registry);
        let (sender, space) = watch::channel(Space::default());
        let (levels, space_level) = watch::channel(DiskSpace::Ample);
        let watchman = watchman(&settings, &handles, sender, levels)?;
        let journal = Arc::new(store.journal);
        let journal_guard = JournalGuard::new(me.node, &settings.data_dir, failed.clone());
        let scrubbed = Arc::<ScrubProgress>::default();
        let ground = Ground {
            settings: settings.clone(),
            me,
            clock: common.clock,
            journal: journal.clone(),
            core,
            journal_guard: journal_guard.clone(),
            transport: common.transport.clone(),
            neighbours: common.neighbours.clone(),
            builds: common.builds.clone(),
            scrub: scrubbed.clone(),
            space,
            space_level,
            draining: common.draining.clone(),
            stopping: common.stopping.clone(),
            failed,
        };
        let log = settings.cluster_id();
        let frames = common.switch.connect(log);
        let (halt, halting) = watch::channel(false);
        let (machine, recovered) = (store.machine, store.recovered);
        let group = Group::start(handles.clone(), ground, machine, recovered, frames, halting, registry)?;
        let scrub_metrics = ScrubMetrics::new(registry);
        let faults = scrub_metrics.faults.with_label_values(&["state"]);
        faults.inc_by(u64::from(was_damaged));
        let scrub = Scrub::start(scrub::Parts {
            journal,
            state: handles.present.clone(),
            journal_guard,
            guard: handles.guard.clone(),
            settings: settings.scrub.clone(),
            metrics: scrub_metrics,
            progress: scrubbed,
        })
        .map_err(during("cannot start the scrub"))?;
        Ok(Running {
            handles,
            log,
            common,
            group: tokio::spawn(group.serve().in_current_span()),
            halt,
            failures,
            caretakers: (scrub, watchman),
        })
    }

    /// Names the log.
    #[must_use]
    pub fn log(&self) -> ClusterId {
        self.log
    }

    /// Resolves when it ends by itself.
    ///
    /// # Errors
    /// [`Failure`]: why it cannot go on.
    pub async fn ended(&mut self) -> Result<(), Failure> {
        tokio::select! {
            Some(reason) = self.failures.recv() => Err(Failure(reason)),
            ended = &mut self.group => match ended {
                Ok(Ok(())) => Ok(()),
                Ok(Err(failure)) => Err(self.failures.try_recv().map_or(failure, Failure)),
                Err(panic) => Err(Failure(format!("the group ended unexpectedly: {panic}"))),
            },
        }
    }

    /// Ends the log, and waits until its data in memory are on the disk. A failed log is not awaited (A5).
    pub async fn end(self, failed: bool) {
        self.halt.send_replace(true);
        if !failed && !self.group.is_finished() {
            match tokio::time::timeout(CLOSING, self.group).await {
                Ok(Ok(Err(failure))) => warn!(%failure, "the state was not closed in order"),
                Ok(_) => {}
                Err(_elapsed) => warn!("the disk is slow, and the node stops before it has written everything"),
            }
        }
        self.common.switch.disconnect(self.log);
        block_in_place(|| drop(self.caretakers));
    }
}

fn watchman(
    settings: &Settings,
    handles: &Handles,
    space: watch::Sender<Space>,
    levels: watch::Sender<DiskSpace>,
) -> Result<Watchman, Failure> {
    let (present, guard) = (handles.present.clone(), handles.guard.clone());
    let sound = move || {
        let sound = present.sound();
        let sound = sound.inspect_err(|error| guard.met("the state is not on the disk", error));
        sound.is_ok()
    };
    let told = move |level| {
        levels.send_replace(level);
        true
    };
    space::start(&settings.data_dir, settings.reserve_bytes, space, told, sound)
}
