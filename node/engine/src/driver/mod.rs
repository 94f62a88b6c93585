//! # The driver: input and output of the core
//!
//! One task owns the [`Replica`]. It passes every event to the core (frames from peers, requests of clients, progress
//! of the journal and the applier, time) and executes the core's outputs in their order. It makes no decisions: an
//! `if` about ballots belongs in `paxos`.
//!
//! ```text
//! peers ─▶ frames ─┐                        ┌─▶ Write ─▶ journal thread ─▶ releases messages, Persisted
//! client requests ─┼─▶ step … step ─ drain ─┼─▶ Send  ─▶ transport
//! journal, applier ┘                        ├─▶ Apply ─▶ applier thread ─▶ answers clients, Applied
//! snapshots' threads                        ├─▶ ReadSnapshot, StageSnapshot ─▶ snapshots' threads ─▶ SnapshotRead, SnapshotStaged
//!                                           └─▶ Answer, Load, Trim, InstallSnapshot (another run begins), Condemn (the node ends), Event
//! ```
//!
//! All available inputs are stepped before any output is drained: commands, acknowledgements and reads that arrived
//! together are sent together, so batches grow with the load.
//!
//! Not here: fsync and applying, which block and so have their own threads; retries; anything about the protocol.

mod applier;
mod breaks;
mod contacts;
mod core_sender;
mod frames;
mod old;
mod outbound;
mod publish;
mod roll_call;
mod vote_checks;

use std::sync::Arc;
use std::time::Duration;

use paxos::{Event, Input, Outcome, Output, Path, Question, Refusal, Replica, Slot, Time, Write};
use quorum::NodeId;
use status::Abstention;
use storage::journal::{Journal, SubmitError};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};
use tracing::{debug, info, warn};

pub use applier::{Applier, Stopped};
pub use breaks::Breaks;
pub use contacts::{Contacts, Neighbours};
pub use core_sender::CoreSender;
pub use outbound::Outbound;
pub use publish::Publisher;
pub use roll_call::ROLLS_SINCE;
pub use vote_checks::VoteChecks;

use base::clock::Clock;
use transport::wire::{RELAYS_SINCE, VALUE_FILES_SINCE};
use transport::{Inbound, Transport};

use self::roll_call::Roll;
use self::vote_checks::LeaderView;
use crate::builds;
use crate::guard::JournalGuard;
use crate::leases::Keeper;
use crate::metrics::ConsensusMetrics;
use crate::requests::Waiters;
use crate::shares::Share;
use crate::slow_requests::{SlowRequests, StepTimer};
use crate::snapshots::Snapshots;

/// Maximum number of inputs before the outputs are drained: bounds the delay of outputs.
const MAX_STEPS: usize = 2048;

/// Interval in which round trips and losses are passed on, and the status is published without a change.
const ROUTINE: Duration = Duration::from_millis(250);
/// Interval of round trips, losses and status for further keyspaces, of which there may be many.
const SELDOM: Duration = Duration::from_secs(2);

/// The parts of a driver.
pub struct Driver {
    /// The core.
    pub replica: Replica,
    /// Makes records durable.
    pub journal: Arc<Journal>,
    /// Handles a damaged journal.
    pub journal_guard: JournalGuard,
    /// Applies chosen entries.
    pub applier: Applier,
    /// Sends messages to peers.
    pub outbound: Outbound,
    /// The transport behind the sender, for its round trips.
    pub transport: Transport,
    /// The losses that the core knows.
    pub breaks: Breaks,
    /// The peers of the transport.
    pub contacts: Contacts,
    /// Frames of peers; the next driver takes over this channel.
    pub frames: mpsc::Receiver<Inbound>,
    /// Progress of the journal, the applier and other helpers.
    pub news: mpsc::Receiver<Input>,
    /// The other end of `news`.
    pub core: mpsc::Sender<Input>,
    /// Requests of clients.
    pub requests: mpsc::Receiver<Input>,
    /// Admits them.
    pub share: Share,
    /// Clients that wait for answers.
    pub waiters: Arc<Waiters>,
    /// Answers for the leases of clients.
    pub leases: Arc<Keeper>,
    /// Answers for the members.
    pub vote_checks: VoteChecks,
    /// Publishes the node's status.
    pub publisher: Publisher,
    /// Counts what the core reports.
    pub metrics: Arc<ConsensusMetrics>,
    /// Hears of slow commits, fsyncs and applies.
    pub slow_requests: Arc<SlowRequests>,
    /// Measures the latter two.
    pub step_timer: StepTimer,
    /// The node's clock.
    pub clock: Clock,
    /// Publishes [`Replica::clock_difference`].
    pub clock_difference: watch::Sender<Option<i64>>,
    /// Serves and fetches snapshots. Dropped after `news`, because its threads end when `news` is closed.
    pub snapshots: Snapshots,
}

/// Why a driver ended.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum Ending {
    /// The node stops it.
    Stopped,
    /// A peer's snapshot at this slot is staged, and replaces this node's state when the state is opened again.
    Install(Slot),
}

/// A failure that the node cannot survive, because it can no longer make durable promises (A5).
#[derive(Debug, thiserror::Error)]
pub enum DriverError {
    /// The applier thread has exited.
    #[error("the applier has stopped")]
    ApplierStopped,
    /// The journal did not accept a write.
    #[error(transparent)]
    Journal(#[from] SubmitError),
}

/// The result of [`Driver::run`].
pub struct Ended {
    /// The reason why the driver exited. After an error the node must stop.
    pub ending: Result<Ending, DriverError>,
    /// Frames that were not read yet.
    pub frames: mpsc::Receiver<Inbound>,
}

impl Driver {
    /// Runs until `stop` is true, or until it cannot continue.
    pub async fn run(mut self, stop: watch::Receiver<bool>) -> Ended {
        let ending = self.turn(stop).await;
        let frames = tokio::task::block_in_place(|| self.end());
        Ended { ending, frames }
    }

    /// Ends the threads that use the state.
    fn end(mut self) -> mpsc::Receiver<Inbound> {
        self.turn_away();
        drop(self.news);
        drop(self.snapshots);
        self.applier.finish();
        self.frames
    }

    /// Commands that the core never saw are certainly not done.
    fn turn_away(&mut self) {
        self.requests.close();
        while let Ok(request) = self.requests.try_recv() {
            if let Input::Propose { id, .. } = request {
                self.waiters.outcome(id, Outcome::Refused(Refusal::NotLeader));
            }
        }
    }

    async fn turn(&mut self, mut stop: watch::Receiver<bool>) -> Result<Ending, DriverError> {
        let is_default = self.publisher.settings.keyspace.is_none();
        let mut routine = interval(if is_default { ROUTINE } else { SELDOM });
        routine.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut news = Vec::with_capacity(MAX_STEPS);
        let mut frames = Vec::with_capacity(MAX_STEPS);
        let mut requests = Vec::with_capacity(MAX_STEPS);
        if let Some(slot) = self.drain()? {
            return Ok(Ending::Install(slot));
        }
        loop {
            let wake = self.wake();
            tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => return Ok(Ending::Stopped),
                count = self.news.recv_many(&mut news, MAX_STEPS) => {
                    if count == 0 {
                        return Ok(Ending::Stopped);
                    }
                }
                count = self.frames.recv_many(&mut frames, MAX_STEPS) => {
                    if count == 0 {
                        return Ok(Ending::Stopped);
                    }
                }
                count = self.requests.recv_many(&mut requests, MAX_STEPS) => {
                    if count == 0 {
                        return Ok(Ending::Stopped);
                    }
                }
                _ = routine.tick() => self.routine(),
                () = self.contacts.news.notified() => self.publish(),
                () = sleep_until(wake) => {}
            }
            // Tasks that are ready run first, so that their inputs are in the same batch.
            tokio::task::yield_now().await;
            gather(&mut self.news, &mut news);
            gather(&mut self.frames, &mut frames);
            gather(&mut self.requests, &mut requests);
            let now = self.clock.now();
            for input in news.drain(..) {
                self.step_timer.observe(&input, &self.slow_requests);
                if let Input::SnapshotRefused { snapshot } = input
                    && self.snapshots.lacks_space()
                {
                    self.replica.postpone_snapshot(snapshot);
                }
                self.replica.step(now, input);
            }
            for inbound in frames.drain(..) {
                self.receive(now, inbound);
            }
            for request in requests.drain(..) {
                self.replica.step(now, request);
            }
            if self.vote_checks.deadline().is_some_and(|deadline| deadline <= now) {
                self.answer_vote_checks(now);
            }
            if self.replica.deadline().0 <= now {
                self.replica.step(now, Input::Tick);
            }
            if let Some(slot) = self.drain()? {
                return Ok(Ending::Install(slot));
            }
            if !is_default && self.publisher.misleads_clients() {
                self.publish();
            }
        }
    }

    /// When to wake without an event.
    fn wake(&self) -> Instant {
        let (at, _) = self.replica.deadline();
        let at = self.vote_checks.deadline().map_or(at, |deadline| deadline.min(at));
        self.clock
            .instant(at)
            .map_or_else(|| Instant::now() + Duration::from_secs(3600), Instant::from_std)
    }

    fn receive(&mut self, now: Time, inbound: Inbound) {
        for frame in inbound.frames {
            if let Some(roll) = Roll::decode(&frame) {
                self.contacts.on_roll(inbound.from, roll);
                continue;
            }
            if self.contacts.shares().hear(inbound.from, &frame) {
                continue;
            }
            match frames::decode(inbound.from, frame) {
                Ok(envelope) => self.replica.step(now, Input::Receive(envelope)),
                Err(garbage) => {
                    self.metrics.garbage();
                    warn!(peer = %inbound.from, reason = %garbage, "a peer sent a frame that is not a message");
                }
            }
        }
    }

    /// Executes the core's outputs until there are none left; returns the slot of a staged snapshot to install.
    fn drain(&mut self) -> Result<Option<Slot>, DriverError> {
        let mut install = None;
        let mut writes: Vec<Write> = Vec::new();
        while let Some(output) = self.replica.next_output() {
            match output {
                Output::Write(write) => writes.push(write),
                Output::Send(envelope) => self.outbound.send(&envelope),
                Output::Apply(entry) => {
                    self.share.note_chosen(&entry.value, self.publisher.settings.node);
                    self.step_timer.begin_apply(entry.slot);
                    self.applier.apply(entry)?;
                }
                Output::Answer(id, outcome) => self.waiters.outcome(id, outcome),
                Output::Question(question) => self.answer(&question),
                Output::Load {
                    peer,
                    from,
                    to,
                    max_bytes,
                } => self.load(peer, from, to, max_bytes),
                Output::ReadSnapshot {
                    peer,
                    snapshot,
                    from,
                    count,
                } => self.snapshots.read(peer, snapshot, from, count),
                Output::StageSnapshot {
                    snapshot,
                    number,
                    last,
                    payload,
                } => self.snapshots.stage(snapshot, number, last, payload),
                Output::InstallSnapshot { slot } => install = Some(slot),
                Output::Condemn { by, remembered, held } => self.journal_guard.outdated(by.node, remembered, held),
                Output::Trim(slot) => self.journal.trim(slot),
                Output::Event(event) => self.tell(event),
            }
        }
        if let Some(first) = writes.first() {
            self.step_timer.begin_write(first.id);
            self.journal.submit(writes)?;
        }
        Ok(install)
    }

    /// K2: answers questions that only the leader's node can answer.
    fn answer(&mut self, question: &Question) {
        let inquirer = question.inquirer;
        if let Some(answer) = self.leases.answer(question) {
            self.replica.step(self.clock.now(), Input::Told { inquirer, answer });
        } else {
            self.vote_checks.accept(question, || self.replica.status().chosen);
        }
    }

    /// V3: answers the questions about members for which this leader has heard enough.
    fn answer_vote_checks(&mut self, now: Time) {
        // The core measures a member's silence up to its last step.
        self.replica.step(now, Input::Tick);
        let (core, published) = (self.replica.status(), self.publisher.status.borrow().clone());
        let is_connected = |node: NodeId| node.0 == published.node || self.transport.is_connected(node);
        // Silence is judged by the checks themselves, because the published status may be seconds old.
        let objects = |node: NodeId| {
            published
                .abstention(node.0)
                .is_some_and(|reason| reason != Abstention::Silent)
        };
        let view = LeaderView {
            now,
            core: &core,
            is_willing: &|node| is_connected(node) && !objects(node),
            // A keyspace may send only every second heartbeat.
            heartbeat_gap: self.publisher.settings.timing.heartbeat_interval * 5,
        };
        for (inquirer, answer) in self.vote_checks.poll(&view) {
            self.replica.step(now, Input::Told { inquirer, answer });
        }
    }

    /// Reads old slots for a peer on another thread.
    fn load(&self, peer: paxos::MemberId, from: Slot, to: Slot, max_bytes: usize) {
        let (journal, guard, core) = (self.journal.clone(), self.journal_guard.clone(), self.core.clone());
        tokio::task::spawn_blocking(move || {
            if let Some(values) = old::load(&journal, &guard, from, to, max_bytes) {
                // If the channel is closed, the node stops.
                let _ = core.blocking_send(Input::Loaded { peer, from, values });
            }
        });
    }

    /// Regularly passes on the transport's measurements, and publishes the status.
    fn routine(&mut self) {
        let now = self.clock.now();
        let nodes: Vec<_> = self
            .replica
            .configuration()
            .members()
            .iter()
            .map(|member| member.node)
            .collect();
        for node in nodes.iter().copied() {
            if let Some(round_trip) = self.transport.round_trip(node) {
                let relays = self
                    .transport
                    .wire_version(node)
                    .is_some_and(|version| version >= RELAYS_SINCE);
                let path = Path { round_trip, relays };
                self.replica.step(now, Input::Path { node, path });
            }
        }
        let settings = &self.publisher.settings;
        if settings.keyspace.is_none() {
            let (cluster, peers) = (settings.cluster_id(), nodes.iter().copied());
            self.contacts.shares().tell(cluster, peers, &self.transport);
        }
        for node in self.breaks.news(&self.transport, nodes.into_iter()) {
            self.replica.step(now, Input::Broken { node });
        }
        self.contacts.follow(&self.replica, &self.transport);
        self.publish();
    }

    fn publish(&self) {
        let unwritten = self.journal.queued_bytes();
        self.publisher
            .publish(&self.replica, &self.transport, &self.contacts, unwritten);
        let status = self.publisher.status.borrow();
        self.metrics.update(&status);
        self.share.limit_writes(status.write_limit);
        let difference = self.replica.clock_difference();
        self.clock_difference
            .send_if_modified(|known| std::mem::replace(known, difference).is_some() != difference.is_some());
        // Until all are upgraded, a node can go back to a build that knows no files of values.
        if !self.journal.allows_value_files() && builds::check(&status, VALUE_FILES_SINCE, "files of values").is_ok() {
            self.journal.allow_value_files();
        }
    }

    fn tell(&mut self, event: Event) {
        let configuration = self.replica.configuration();
        let region = |node| configuration.member(node).map_or("", |member| member.region.as_str());
        let now = self.clock.now();
        self.metrics.record(&event, now, region);
        if let Event::ChosenAt { proposed, last, .. } = &event {
            self.slow_requests.note_quorum(now.since(*proposed), *last);
        }
        match &event {
            Event::ChosenAt { .. } | Event::ReadsTaken { .. } | Event::PhaseOne { .. } | Event::Called(_) => return,
            Event::Misaddressed(from) => debug!(from = %from.node, "a message was not for this node's present life"),
            Event::Canvassing => info!("asking the others whether they miss the leader too"),
            Event::Preparing(ballot) => info!(%ballot, "phase 1 begins"),
            Event::Leading(ballot) => info!(%ballot, "this node leads"),
            Event::Following(ballot) => info!(%ballot, "following"),
            Event::SteppedDown { from, to } => info!(%from, %to, "stepping down for a higher ballot"),
            Event::Overtaken { from, slot } => {
                info!(%from, %slot, "stepping down: a higher ballot has chosen another value than this leader's");
            }
            Event::HandingOver { to } => info!(%to, "handing leadership over"),
            Event::HandedOver { to, took } => info!(%to, ?took, "another node leads, as requested"),
            Event::HandOverFailed { to, reason } => match to {
                Some(to) => warn!(%to, %reason, "leadership was not handed over"),
                None => warn!(%reason, "leadership was not handed over"),
            },
            Event::PrepareWithheld { ballot, wait } => {
                debug!(%ballot, ?wait, "a candidate has to wait: a lease is granted, or may have been before this node started");
            }
            Event::RelayBypassed { member, relay } => {
                debug!(member = %member.node, relay = %relay.node, "sending directly to a member, because its relay may not forward");
            }
            Event::Rejected { ballot, promised } => {
                info!(%ballot, %promised, "an acceptor has promised a higher ballot")
            }
            Event::ClockBeyond { node, parts } => {
                warn!(%node, %parts, "that node's clock is faster than this one's by at least this many parts in a \
                                      million (slower, if negative), more than reads.clock_drift_ppm allows: the two \
                                      nodes use no leases for reads");
            }
            Event::ClockWithin { node } => info!(%node, "that node's clock is within reads.clock_drift_ppm again"),
            Event::QuorumLost => {
                warn!("the leader hears no phase-2 quorum: nothing can be chosen, proposals are refused");
            }
            Event::QuorumRegained => info!("the leader hears a phase-2 quorum again"),
            Event::OutOfReach { trimmed } => {
                info!(%trimmed, "every peer that answers has trimmed the slots that this node misses: it asks for a copy of a peer's state");
            }
            Event::ReaderLetGo { peer, reason } => {
                info!(%peer, ?reason, "the log above a copy of the state is no longer kept for the peer that fetched it");
            }
            Event::SpaceExhausted => {
                warn!("the disk is full: this node takes no writes, does not vote and does not lead until it has room");
            }
            Event::SpaceRegained => info!("the disk has room again"),
            Event::Stalled { since } => {
                warn!(
                    ?since,
                    "stepping down: this node's own disk has not finished a write for that long"
                );
            }
            Event::SnapshotBegun { peer, snapshot } => {
                info!(%peer, slot = %snapshot.slot, "fetching a copy of a peer's state");
                self.snapshots.begin(*peer);
            }
            Event::SnapshotAbandoned { peer, reason } => {
                warn!(%peer, ?reason, "the copy of a peer's state failed; the node tries again if it still needs one");
                self.snapshots.abandon(*peer, *reason, self.replica.status().applied);
            }
            Event::ChangeChosen { epoch, slot, from } => {
                self.contacts.follow(&self.replica, &self.transport);
                info!(%epoch, %slot, %from, "a change of configuration is chosen, and in force from a later slot on");
            }
            Event::ChangeVoid { slot, objection } => {
                warn!(%slot, %objection, "a change of configuration is chosen, but has no effect");
            }
            Event::ConfigurationOpened { epoch } => {
                info!(%epoch, "the new configuration has promised this leader's ballot")
            }
            Event::InForce { epoch } => info!(%epoch, "the configuration is in force"),
            Event::ConfigurationRetired { epoch, left } => {
                info!(%epoch, ?left, "the previous configuration is retired: nodes that are no longer members may be switched off");
            }
            Event::MayStop { epoch } => warn!(%epoch, "this node is no member any more and may be switched off"),
            Event::LeftOut { epoch } => {
                info!(%epoch, "stepping down: this node may not lead in the configuration in force")
            }
        }
        self.publish();
    }
}

/// Adds all other available inputs, up to the maximum of one step.
fn gather<T>(from: &mut mpsc::Receiver<T>, to: &mut Vec<T>) {
    while to.len() < MAX_STEPS
        && let Ok(next) = from.try_recv()
    {
        to.push(next);
    }
}
