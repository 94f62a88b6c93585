//! # The driver: input and output of the core
//!
//! One task owns the [`Replica`]. It passes every event to the core (frames from peers, client requests, progress of
//! the journal and the applier, time) and executes the core's outputs in order. The driver makes no protocol decisions:
//! an `if` about ballots belongs in `paxos`.
//!
//! ```text
//! peers ─▶ frames ─┐                        ┌─▶ Write ─▶ journal thread ─▶ releases messages, Persisted
//! client requests ─┼─▶ step … step ─ drain ─┼─▶ Send  ─▶ transport
//! journal, applier ┘                        ├─▶ Apply ─▶ applier thread ─▶ answers clients, Applied
//! snapshots' threads                        ├─▶ ReadSnapshot, StageSnapshot ─▶ snapshots' threads ─▶ SnapshotRead, SnapshotStaged
//!                                           └─▶ Answer, Load, Trim, InstallSnapshot (another run begins), Condemn (the node exits), Event
//! ```
//!
//! The driver passes all available inputs to the core before it executes any output. So commands, acknowledgements and
//! reads that arrived together are sent together, and batches grow with the load.
//!
//! Syncing and applying block, so they run on their own threads. Retries and all protocol logic are in `paxos`.

mod applier;
mod apply_batch;
mod backup;
mod commit_notices;
mod contacts;
mod core_sender;
mod events;
mod frames;
mod goal_status;
mod link_losses;
mod old_slots;
mod outbound;
mod publish;
mod queries;
mod reserve_usage;
mod retention;
mod run_loop;
mod signals;
mod vote_status;

use std::sync::Arc;
use std::time::Duration;

use control::leadership::Successors;
use control::vote_check::VoteChecks;
use paxos::effect::{Input, Output, Write};
use paxos::{DiskSpace, Outcome, RejectionReason, Replica, Slot, Time};
use status::{DiskStatus, Role};
use storage::journal::{AppendError, Journal};
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::Instant;
use tracing::warn;

pub use applier::{Applier, ApplierError};
pub use commit_notices::CommitNotices;
pub use contacts::{LogPeers, NodePeers};
pub use core_sender::CoreSender;
pub use link_losses::LossCounts;
pub use outbound::MessageSender;
pub use publish::StatusPublisher;
pub use reserve_usage::{ReserveUsage, UnmeasuredBytes};

use base::clock::Clock;
use transport::{FailureHint, FailureWatch, InboundFrames, Transport, WatchedPeer};

use crate::guard::JournalErrorHandler;
use crate::leases::LeaseTable;
use crate::memory::LogMemory;
use crate::metrics::ConsensusMetrics;
use crate::requests::PendingRequests;
use crate::slow_requests::{SlowRequestLog, StepTimer};
use crate::snapshots::SnapshotManager;
use crate::throttle::KeyspaceThrottle;

/// The task that runs the core of one log, and everything that it needs.
pub struct Driver {
    /// The core.
    pub replica: Replica,
    /// Makes records durable.
    pub journal: Arc<Journal>,
    /// Handles a damaged journal.
    pub journal_guard: JournalErrorHandler,
    /// Applies chosen entries.
    pub applier: Applier,
    /// Counts the entries that the core keeps against the memory budget.
    pub memory: LogMemory,
    /// Sends messages to peers.
    pub outbound: MessageSender,
    /// Delays the `Commit`s for which no request waits.
    pub commit_notices: CommitNotices,
    /// Notified whenever entries have been applied.
    pub applied: Arc<Notify>,
    /// The transport, which provides round-trip times and connection states.
    pub transport: Transport,
    /// The transport's loss counts that were last reported to the core.
    pub loss_counts: LossCounts,
    /// Has the leader probed, to detect that its process has exited or its machine has failed.
    pub leader_watch: FailureWatch,
    /// The peers of this log.
    pub peers: LogPeers,
    /// Frames from peers. The next driver inherits this channel.
    pub frames: mpsc::Receiver<InboundFrames>,
    /// Progress reports from the journal, the applier and other helper threads.
    pub internal_inputs: mpsc::Receiver<Input>,
    /// The sending side of `internal_inputs`.
    pub core: mpsc::Sender<Input>,
    /// Client requests.
    pub requests: mpsc::Receiver<Input>,
    /// Throttles and rate-limits client requests.
    pub throttle: KeyspaceThrottle,
    /// The client requests that wait for a response.
    pub waiters: Arc<PendingRequests>,
    /// Responds to queries about client leases.
    pub leases: Arc<LeaseTable>,
    /// Answers queries about which members can vote.
    pub vote_checks: VoteChecks,
    /// Publishes the node's status.
    pub publisher: StatusPublisher,
    /// Counts the core's events.
    pub metrics: Arc<ConsensusMetrics>,
    /// Records slow commits, fsyncs and applies.
    pub slow_requests: Arc<SlowRequestLog>,
    /// Measures the duration of fsyncs and applies.
    pub step_timer: StepTimer,
    /// Whether the log has exceeded the retention limit since the disk became nearly full.
    pub has_exceeded_retention: bool,
    /// Limits the writes while the node votes on its disk reserve.
    pub reserve_usage: ReserveUsage,
    /// The node's clock.
    pub clock: Clock,
    /// Publishes [`Replica::clock_difference`].
    pub clock_difference: watch::Sender<Option<i64>>,
    /// Serves and fetches snapshots. Must be dropped after `internal_inputs`, because the snapshot threads exit only
    /// when that channel is closed.
    pub snapshots: SnapshotManager,
}

/// The reason why a driver exited without an error.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum ExitReason {
    /// The node told the driver to stop.
    Stopped,
    /// A peer's snapshot at this slot has been received and stored. It replaces this node's state when the state is
    /// reopened.
    Install(Slot),
    /// The state has diverged, and must be set aside (C15).
    Repair,
    /// A recovery has sealed the log (R13).
    Sealed,
}

/// A failure that the node cannot survive, because it can no longer make durable promises (A5).
#[derive(Debug, thiserror::Error)]
pub enum DriverError {
    /// The applier thread has exited.
    #[error("the applier has stopped")]
    ApplierStopped,
    /// The journal did not accept a write.
    #[error(transparent)]
    Journal(#[from] AppendError),
}

/// The result of [`Driver::run`].
pub struct DriverExit {
    /// The reason why the driver exited. After an error the node must stop.
    pub reason: Result<ExitReason, DriverError>,
    /// The channel with the frames that were not read yet, for the next driver.
    pub frames: mpsc::Receiver<InboundFrames>,
}

impl Driver {
    /// Runs until `stop` becomes true, a snapshot must be installed, or an error occurs.
    pub async fn run(mut self, stop: watch::Receiver<bool>) -> DriverExit {
        self.journal.allow_value_files();
        self.publisher.reader.tables().allow_value_rows();
        let reason = self.run_loop(stop).await;
        // An applier that has stopped has reported its own error.
        let _ = self.applier.submit(self.clock.now(), || true);
        if matches!(reason, Ok(ExitReason::Sealed)) {
            self.finish_applying().await;
        } else {
            self.commit_notices.flush(|envelope| self.outbound.send(envelope));
        }
        let frames = tokio::task::block_in_place(|| self.shut_down());
        DriverExit { reason, frames }
    }

    /// Stops the threads that use the state.
    fn shut_down(mut self) -> mpsc::Receiver<InboundFrames> {
        self.reject_queued_requests();
        drop(self.internal_inputs);
        drop(self.snapshots);
        self.applier.finish();
        self.frames
    }

    /// Rejects the commands that are still queued. The core never saw them, so they were certainly not executed.
    fn reject_queued_requests(&mut self) {
        self.requests.close();
        while let Ok(request) = self.requests.try_recv() {
            if let Input::Propose { id, .. } = request {
                self.waiters.outcome(id, Outcome::Refused(RejectionReason::NotLeader));
            }
        }
    }

    /// Waits until the queued entries are applied, and publishes the status. A sealed node still authorizes requests from
    /// its state, which must be complete for that. The core's outputs are dropped, as in a crash.
    async fn finish_applying(&mut self) {
        while self.replica.status().applied < self.applier.last_queued()
            && let Some(input) = self.internal_inputs.recv().await
        {
            if matches!(input, Input::Applied(_)) {
                self.replica.handle_input(self.clock.now(), input);
            }
        }
        self.publish();
    }

    fn report_failure_hint(&mut self, now: Time, hint: FailureHint) {
        let (FailureHint::PortClosed(node) | FailureHint::HostSilent(node)) = hint;
        let members = self.replica.configuration().members();
        let settings = &self.publisher.settings;
        let configured = |member| self.peers.configured_reluctance(member, settings.reluctance);
        let successors = Successors::of(node, members, &self.publisher.status.borrow().home, configured);
        let input = match hint {
            FailureHint::PortClosed(_) => Input::PortClosed {
                node,
                min_reluctance: successors.min_reluctance(),
            },
            FailureHint::HostSilent(_) => Input::HostSilent {
                node,
                min_reluctance: successors.min_reluctance_after_silence(settings.node),
            },
        };
        self.replica.handle_input(now, input);
    }

    /// Returns when the driver must wake up even if no input arrives.
    fn deadline(&self) -> Time {
        let others = [
            self.vote_checks.deadline(),
            self.commit_notices.deadline(),
            self.applier.deadline(),
        ];
        others.into_iter().flatten().fold(self.replica.deadline().0, Time::min)
    }

    fn alpha(&self) -> u64 {
        self.replica.configuration().alpha()
    }

    fn instant(&self, at: Time) -> Instant {
        self.clock
            .instant(at)
            .map_or_else(|| Instant::now() + Duration::from_secs(3600), Instant::from_std)
    }

    /// Returns the status of the disk if it is full, and the core writes nevertheless because a quorum needs this node.
    fn disk_on_reserve(&self) -> Option<DiskStatus> {
        // The core is told that space is scarce in that case, so a healthy node does not read the status.
        let is_scarce = self.publisher.core_space == DiskSpace::Scarce;
        is_scarce
            .then(|| *self.publisher.space.borrow())
            .filter(|disk| !disk.enough)
    }

    /// Pauses the core while it could exceed its half of the reserve on `full_disk`. Returns whether it is paused.
    fn update_pause(&mut self, now: Time, full_disk: Option<DiskStatus>) -> bool {
        let is_paused = full_disk.is_some_and(|disk| self.reserve_usage.must_pause(disk));
        self.replica.handle_input(now, Input::PauseValues(is_paused));
        is_paused
    }

    fn receive(&mut self, now: Time, inbound: InboundFrames) {
        let full_disk = self.disk_on_reserve();
        for frame in inbound.frames {
            if self.peers.receive_report(inbound.from, &frame) {
                continue;
            }
            match frames::decode(inbound.from, frame) {
                Ok(envelope) if !self.publisher.comparison.admit(&envelope, self.alpha()) => {}
                Ok(envelope) => {
                    if full_disk.is_some() && !self.update_pause(now, full_disk) {
                        self.reserve_usage.record_message(&envelope.message);
                    }
                    self.commit_notices.record_received(now, &envelope);
                    self.replica.handle_input(now, Input::Receive(envelope));
                }
                Err(garbage) => {
                    self.metrics.count_invalid_frame();
                    warn!(peer = %inbound.from, reason = %garbage, "dropped invalid frame from peer");
                }
            }
        }
    }

    /// Executes the core's outputs until none are left. Returns the slot of a staged snapshot, if one is ready to
    /// install.
    fn drain_outputs(&mut self) -> Result<Option<Slot>, DriverError> {
        let (now, me) = (self.clock.now(), self.publisher.settings.node);
        let mut install = None;
        let mut writes: Vec<Write> = Vec::new();
        while let Some(output) = self.replica.poll_output() {
            match output {
                Output::Write(write) => writes.push(write),
                Output::Send(envelope) => self
                    .commit_notices
                    .send(now, me, envelope, |envelope| self.outbound.send(envelope)),
                Output::Apply(entry) => {
                    self.throttle.count_remote_writes(&entry.value, me);
                    self.step_timer.begin_apply(entry.slot);
                    self.leases.on_chosen(entry.slot);
                    self.memory.record_applied(entry.value.size());
                    self.applier.push(entry);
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
                Output::Condemn { by, remembered, held } => {
                    self.journal_guard.report_outdated(by.node, remembered, held)
                }
                Output::Trim(slot) => self.trim_journal(slot),
                Output::Event(event) => self.report_event(event),
            }
        }
        let on_reserve = self.disk_on_reserve().map_or(&[][..], |_| &writes);
        self.reserve_usage.record_writes(on_reserve);
        if let Some(first) = writes.first() {
            self.step_timer.begin_write(first.id);
            self.metrics.record_proposals(&writes, self.replica.slots_in_flight());
            self.publisher.comparison.record_writes(&writes, self.alpha());
            self.journal.append(writes)?;
        }
        self.release_delayed(now)?;
        Ok(install)
    }

    /// Releases the `Commit`s and the chosen entries that are due, or for which a client may wait.
    fn release_delayed(&mut self, now: Time) -> Result<(), DriverError> {
        let status = &self.publisher.status;
        // D14: local reads wait for `Commit`s without sending requests.
        if (self.commit_notices.deadline()).is_some_and(|due| due <= now || status.borrow().reads.everywhere) {
            self.commit_notices.flush(|envelope| self.outbound.send(envelope));
        }
        let is_awaited = || {
            let status = status.borrow();
            status.role != Role::Follower
                || status.reads.everywhere
                || self.publisher.reader.has_watches()
                || !self.waiters.is_empty()
        };
        self.applier.submit(now, is_awaited)
    }

    /// Reads old slots from the journal for a peer, on a blocking thread.
    fn load(&self, peer: paxos::MemberId, from: Slot, to: Slot, max_bytes: usize) {
        let (journal, guard, core) = (self.journal.clone(), self.journal_guard.clone(), self.core.clone());
        tokio::task::spawn_blocking(move || {
            if let Some(values) = old_slots::load(&journal, &guard, from, to, max_bytes) {
                // A closed channel means that the node is stopping.
                let _ = core.blocking_send(Input::Loaded { peer, from, values });
            }
        });
    }

    /// Passes the transport's measurements to the core and publishes the status. Called periodically.
    fn run_periodic_tasks(&mut self) {
        let now = self.clock.now();
        let nodes: Vec<_> = self
            .replica
            .configuration()
            .members()
            .iter()
            .map(|member| member.node)
            .collect();
        let log = self.publisher.settings.cluster_id().0;
        for node in nodes.iter().copied() {
            // E14: the connection to a failed peer stays open until its idle timeout.
            if self.transport.link_state(node) == transport::LinkState::Down || !self.transport.reaches(node, log) {
                self.replica.handle_input(now, Input::PathDown(node));
            } else if let Some(round_trip) = self.transport.round_trip(node) {
                self.replica.handle_input(now, Input::Path { node, round_trip });
            }
        }
        let settings = &self.publisher.settings;
        if settings.keyspace.is_none() {
            self.peers.send_reports(settings.reluctance, &nodes, &self.transport);
        }
        self.report_losses();
        self.peers.sync_with_core(&self.replica, &self.transport);
        self.replica.handle_input(now, Input::LoggedTerm(self.leases.term()));
        self.update_log_retention();
        let (core, disk) = (self.replica.status(), *self.publisher.space.borrow());
        self.memory.record_log(core.log_bytes);
        self.reserve_usage.recount(core.chosen, core.flushed, disk);
        self.publish();
    }

    /// X6: tells the core whose clients have gone. This must precede every input that can cause a retransmission.
    fn report_cancellations(&mut self) {
        let cancelled = self.waiters.take_cancelled();
        if !cancelled.is_empty() {
            self.replica.handle_input(self.clock.now(), Input::Cancel(cancelled));
        }
    }

    /// N1: tells the core about the members to or from which messages may have been lost.
    fn report_losses(&mut self) {
        self.report_cancellations();
        let nodes = self.replica.configuration().members().iter().map(|member| member.node);
        for node in self.loss_counts.take_changed(&self.transport, nodes) {
            self.replica
                .handle_input(self.clock.now(), Input::MessagesLost { node });
        }
    }

    fn publish(&mut self) {
        if let Some(leader) = self.replica.take_reported_leader() {
            self.transport.on_reported_leader(leader);
        }
        let unwritten = self.journal.queued_bytes();
        self.publisher
            .publish(&self.replica, &self.transport, &self.peers, unwritten);
        let status = self.publisher.status.borrow();
        self.leader_watch.select(status.leader.map(|node| WatchedPeer {
            node,
            heartbeat_interval: self.publisher.settings.heartbeat_interval(),
        }));
        self.metrics.update(&status);
        self.throttle.limit_writes(status.write_limit);
        let difference = self.replica.clock_difference();
        self.clock_difference
            .send_if_modified(|known| std::mem::replace(known, difference).is_some() != difference.is_some());
    }
}
