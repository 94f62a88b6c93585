//! The simulated driver, which handles a node's events and performs its replica's outputs.
//!
//! It follows the driver's contract, and performs outputs in order. When a sync completes, the driver first sends the
//! messages that waited for the synced writes, passing any that are addressed to the node itself back in as inputs.
//! Then it reports the last write as persisted.

use std::time::Duration;

use bytes::Bytes;
use paxos::effect::{Input, Output};
use paxos::wire::{Envelope, Message};
use paxos::{DiskSpace, MemberId, Outcome, Slot, WriteId};

use crate::mutant::Mutant;
use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, bounds};
use crate::verification::coverage::{CoveragePoint, CrashPoint, Fault};
use crate::world::clock::TrueTime;
use crate::world::disk::DiskJob;

use super::control_requests::VOTE_CHECK;
use super::event::{Event, NodeEvent};
use super::{Cluster, RunPhase};

/// The number of events that wait for a paused process before its peers' messages are lost, as with a full send queue.
const MAX_WAITING_EVENTS: usize = 20_000;

impl Cluster {
    /// Handles an event at a node.
    pub(super) fn on_node_event(&mut self, host: NodeIndex, boot: Option<u64>, what: NodeEvent) -> CheckResult {
        if let NodeEvent::ConnectionLost { peer } = what {
            self.network.on_loss_reported(host, peer);
        }
        let node = &mut self.nodes[host.index()];
        if boot.is_some() && node.boot() != boot {
            return Ok(());
        }
        if node.paused {
            match what {
                NodeEvent::Deliver { from, .. } if node.waiting.len() >= MAX_WAITING_EVENTS => {
                    self.report_loss_after(self.now + self.plan.tuning.heartbeat_interval, from, host);
                }
                what => node.waiting.push_back((boot, what)),
            }
            return Ok(());
        }
        if node.process.is_none() {
            match what {
                NodeEvent::Deliver { .. } => self.tally.faults.hit(Fault::ReceiverDown),
                NodeEvent::Request { client, op } => self.refuse_connection(client, op),
                _ => {}
            }
            return Ok(());
        }
        match what {
            NodeEvent::Deliver {
                from,
                connection,
                frame,
            } => {
                if connection != self.network.connection(from, host) {
                    return Ok(());
                }
                return self.on_deliver(host, from, frame);
            }
            NodeEvent::Request { client, op } => self.on_request(host, client, op)?,
            NodeEvent::Synced => return self.on_synced(host),
            NodeEvent::Apply => self.on_apply(host)?,
            NodeEvent::Flush => self.on_flush(host)?,
            NodeEvent::Load {
                peer,
                from,
                to,
                max_bytes,
            } => self.on_load(host, peer, from, to, max_bytes),
            NodeEvent::ReadSnapshot {
                peer,
                snapshot,
                from,
                count,
            } => self.on_read_snapshot(host, peer, snapshot, (from, count))?,
            NodeEvent::DiskSpace { enough } => {
                let retention = (!enough).then(|| self.plan.full_disk_retention());
                let now = self.now;
                if let Some(process) = self.process(host) {
                    process.may_write = enough;
                    process
                        .replica
                        .handle_input(process.clock.read(now), Input::LimitPeerRetention(retention));
                }
                let room = if enough { DiskSpace::Ample } else { DiskSpace::Exhausted };
                self.step(host, Input::Space(room));
            }
            NodeEvent::Stage => self.on_stage(host)?,
            NodeEvent::Serve { request, slot } => self.answer(host, request, Outcome::Read(slot))?,
            NodeEvent::Wake { at } => return self.on_wake(host, at),
            NodeEvent::DriverInputs if self.phase != RunPhase::Faults => {}
            NodeEvent::DriverInputs => self.on_driver_inputs(host),
            NodeEvent::Measure => self.on_measure(host),
            NodeEvent::ConnectionLost { peer } => self.step(host, Input::MessagesLost { node: peer.node() }),
            NodeEvent::Receiving { peer, priority, lasted } => {
                let node = peer.node();
                self.step(host, Input::Receiving { node, priority, lasted });
            }
            NodeEvent::PortClosed { peer } => self.on_port_closed(host, peer),
            NodeEvent::HostProbe(event) => self.on_probe_event(host, event),
            NodeEvent::Task(task) => self.on_task(host, task),
            NodeEvent::AnswerVoteChecks => self.answer_vote_checks(host),
            NodeEvent::CheckLeases => {
                self.check_leases(host);
                self.drain(host)?;
                return self.oracle.filter(self.check_lease_term(host));
            }
            NodeEvent::SetLocalReads { everywhere } => self.set_local_reads(host, everywhere),
        }
        self.drain(host)
    }

    fn on_deliver(&mut self, host: NodeIndex, from: NodeIndex, frame: Bytes) -> CheckResult {
        self.trace.mix(u64::from(from.0) << 8 | u64::from(host.0));
        let envelope = match Envelope::decode(frame.clone()) {
            Ok(envelope) => envelope,
            Err(error) => panic!("{host} cannot decode what {from} encoded: {error}"),
        };
        let now = self.now;
        if let Some(filter) = self.filters.find(now, from, host, &envelope.message) {
            self.intercept(filter, from, host, frame);
            return Ok(());
        }
        self.trace
            .line(|| format!("{now:?} {host} <- {from} {:?}", envelope.message));
        if self.is_for_replacement(host, &envelope) {
            return self.step_replacement(host, Input::Receive(envelope));
        }
        self.change_facts.last_heard.insert((host, from), now);
        if self.plan.targets_transitions() {
            self.record_delivery(host, &envelope, frame);
        }
        if let (Message::HandOver(_), Some(process)) = (&envelope.message, self.process(host)) {
            process.takeover_requested = process.clock.read(now);
        }
        if self.deliver_from_namesake(host, &envelope) {
            return self.drain(host);
        }
        let bound = self.staleness_bound(host, &envelope.message);
        self.step(host, Input::Receive(envelope));
        self.oracle.filter(self.check_staleness_bound(host, bound))?;
        self.check_read_lease(host)?;
        self.drain(host)
    }

    /// A4: completes a sync of the oldest writes. Their messages are sent, and then the replica is notified.
    fn on_synced(&mut self, host: NodeIndex) -> CheckResult {
        if self.nodes[host.index()].disk.sync_fails() {
            let now = self.now;
            self.trace
                .line(|| format!("{now:?} fault: a sync of {host} fails, and its process exits"));
            self.tally.faults.hit(Fault::SyncFailed);
            self.crash(host)?;
            self.restart_later(host);
            return Ok(());
        }
        let jobs = self.nodes[host.index()].disk.finish_sync();
        for job in &jobs {
            self.make_durable(host, job)?;
        }
        self.trace.mix(jobs.len() as u64);
        let now = self.now;
        self.trace
            .line(|| format!("{now:?} {host} synced {} writes", jobs.len()));
        if self.plan.has_mutant(Mutant::LoseSynced) && self.random.disk.chance(100) {
            let node = &mut self.nodes[host.index()];
            node.old_store = Some(node.disk.store().clone());
        }
        if self.crashes_at(host, CrashPoint::Synced)? {
            return Ok(());
        }
        let mut last = None;
        for job in jobs {
            let DiskJob::Write(write) = job else { continue };
            last = Some(write.id);
            for envelope in write.then {
                self.release(host, envelope)?;
                if self.crashes_at(host, CrashPoint::Released)? {
                    return Ok(());
                }
            }
        }
        if self.plan.has_mutant(Mutant::SyncOffByOne)
            && let Some(next) = self.nodes[host.index()].disk.take_next_messages()
        {
            for envelope in next {
                self.release(host, envelope)?;
            }
        }
        if let Some(WriteId(last)) = last {
            self.step(host, Input::Persisted(WriteId(last)));
        }
        self.drain(host)
    }

    /// Makes a job durable, and runs the checkers on its records.
    pub(super) fn make_durable(&mut self, host: NodeIndex, job: &DiskJob) -> CheckResult {
        let disk = &mut self.nodes[host.index()].disk;
        let chosen = disk.store().chosen;
        disk.make_durable(job);
        if let DiskJob::Write(write) = job {
            if let Some(spec) = &mut self.spec {
                spec.on_durable(host, write.id);
            }
            for record in &write.records {
                self.oracle
                    .on_durable(host, record, disk.store(), chosen, &mut self.tally)?;
            }
        }
        Ok(())
    }

    fn on_load(&mut self, host: NodeIndex, peer: MemberId, from: Slot, to: Slot, max_bytes: usize) {
        let now = self.now;
        let values = match self.nodes[host.index()].disk.load(from, to, max_bytes) {
            Ok(values) => values,
            Err(slot) => {
                self.tally.coverage.hit(CoveragePoint::CorruptionDetected);
                self.trace
                    .line(|| format!("{now:?} {host} cannot read slot {slot} for {peer:?}"));
                return;
            }
        };
        self.tally.coverage.hit(CoveragePoint::LoadedFromJournal);
        self.trace.mix(values.len() as u64);
        self.step(host, Input::Loaded { peer, from, values });
    }

    fn on_measure(&mut self, host: NodeIndex) {
        for peer in NodeIndex::all(self.plan.nodes()).filter(|peer| *peer != host) {
            if self.network.is_open(host, peer) && self.network.is_open(peer, host) {
                let round_trip = self.network.round_trip(host, peer);
                self.change_facts.live_paths.insert((host, peer));
                self.step(
                    host,
                    Input::Path {
                        node: peer.node(),
                        round_trip,
                    },
                );
            }
        }
        let span = self.plan.tuning.election_timeout * 8;
        self.schedule_at_node(span, host, NodeEvent::Measure);
    }

    fn on_wake(&mut self, host: NodeIndex, at: TrueTime) -> CheckResult {
        let now = self.now;
        let Some(process) = self.process(host) else {
            return Ok(());
        };
        if process.wake != at {
            return Ok(());
        }
        process.wake = TrueTime(u64::MAX);
        let (deadline, why) = process.deadline;
        if process.clock.read(now) >= deadline {
            self.trace.line(|| format!("{now:?} {host} wakes for {why:?}"));
            self.step(host, Input::Tick);
        }
        self.change_facts.last_prepare = None;
        self.drain(host)?;
        let verdict = self.check_promises_renewed(host);
        self.oracle.filter(verdict.and(self.check_timer_prepare(host)))
    }

    /// Performs all outputs of the replica, then schedules its next sync and its timer.
    pub(super) fn drain(&mut self, host: NodeIndex) -> CheckResult {
        self.last_active = Some(host);
        let mut outputs = 0;
        while let Some(output) = self.process(host).and_then(|process| process.replica.poll_output()) {
            outputs += 1;
            let step = match &output {
                Output::Write(_) => Some(CrashPoint::Queued),
                Output::Send(_) => Some(CrashPoint::Sent),
                Output::Apply(_) => Some(CrashPoint::ApplyQueued),
                Output::Trim(_) => Some(CrashPoint::Trimmed),
                _ => None,
            };
            self.perform(host, output)?;
            if let Some(step) = step
                && self.crashes_at(host, step)?
            {
                return Ok(());
            }
            self.oracle.filter(bounds::on_outputs(host, outputs))?;
        }
        self.sync_later(host)?;
        self.wake_later(host)
    }

    fn sync_later(&mut self, host: NodeIndex) -> CheckResult {
        let disk = &mut self.nodes[host.index()].disk;
        self.oracle.filter(bounds::on_backlog(host, disk.backlog()))?;
        if let Some(span) = disk.start_sync(&mut self.random.disk) {
            self.schedule_at_node(span, host, NodeEvent::Synced);
        }
        Ok(())
    }

    pub(super) fn wake_later(&mut self, host: NodeIndex) -> CheckResult {
        let is_paused = self.nodes[host.index()].paused;
        let now = self.now;
        let Some(process) = self.process(host) else {
            return Ok(());
        };
        let deadline = process.replica.deadline();
        if deadline == process.deadline && process.wake != TrueTime(u64::MAX) {
            return Ok(());
        }
        process.deadline = deadline;
        let mut at = process.clock.when(deadline.0);
        if at <= now {
            // A clock fault also reschedules the timer of a paused process, which cannot have handled it.
            process.idle_wakes += u32::from(!is_paused);
            at = TrueTime(now.0 + 1000);
        } else {
            process.idle_wakes = 0;
        }
        let (boot, wakes) = (process.boot, process.idle_wakes);
        if at < process.wake {
            process.wake = at;
            let what = NodeEvent::Wake { at };
            self.schedule.push(
                at,
                Event::At {
                    host,
                    boot: Some(boot),
                    what,
                },
            );
        }
        self.oracle.filter(bounds::on_wakes(host, wakes, &deadline.1))
    }

    fn perform(&mut self, host: NodeIndex, output: Output) -> CheckResult {
        match output {
            Output::Write(mut write) => {
                self.trace.mix(write.id.0);
                self.trace.line(|| {
                    format!(
                        "               {host} writes {:?} then {:?}",
                        write.records,
                        messages(&write.then)
                    )
                });
                let room = self.process(host).is_none_or(|process| process.may_write);
                let (most, unwritten) = (
                    self.plan.tuning.max_backlog_bytes,
                    self.nodes[host.index()].disk.unwritten(),
                );
                self.oracle.filter(bounds::on_write(host, &write, room))?;
                self.oracle.filter(bounds::on_value(host, &write, unwritten, most))?;
                let verdict = self.check_proposed_change(host, &write);
                self.oracle.filter(verdict)?;
                self.for_spec(|spec| spec.on_write(host, &write));
                self.oracle.on_write(self.member(host), &write, &mut self.tally)?;
                let early = if self.plan.has_mutant(Mutant::AcknowledgeBeforeSync) {
                    std::mem::take(&mut write.then)
                } else {
                    Vec::new()
                };
                self.nodes[host.index()].disk.submit(DiskJob::Write(write));
                early.into_iter().try_for_each(|envelope| self.transmit(host, envelope))
            }
            Output::Send(envelope) => self.transmit(host, envelope),
            Output::Apply(entry) => {
                self.trace
                    .line(|| format!("               {host} is to apply {} {:?}", entry.slot, entry.value));
                self.oracle.on_apply(host, &entry)?;
                self.check_visible_slot(entry.slot)?;
                let Some(process) = self.process(host) else {
                    return Ok(());
                };
                let idle = process.to_apply.is_empty();
                process.to_apply.push_back(entry);
                if idle {
                    self.apply_later(host);
                }
                Ok(())
            }
            Output::Answer(id, outcome) => {
                self.trace
                    .line(|| format!("               {host} answers request {}: {outcome:?}", id.0));
                self.on_answer(host, id, outcome)
            }
            Output::Question(question) if question.text == VOTE_CHECK => {
                self.accept_vote_check(host, &question);
                Ok(())
            }
            Output::Question(question) => {
                self.answer_question(host, &question);
                Ok(())
            }
            Output::Load {
                peer,
                from,
                to,
                max_bytes,
            } => {
                let span = self.random.disk.exponential(self.plan.disk.mean);
                self.schedule_at_node(
                    span,
                    host,
                    NodeEvent::Load {
                        peer,
                        from,
                        to,
                        max_bytes,
                    },
                );
                Ok(())
            }
            Output::Trim(slot) => {
                self.trace
                    .line(|| format!("               {host} trims its journal to {slot}"));
                self.tally.coverage.hit(CoveragePoint::JournalTrimmed);
                if self.nodes.iter().any(|node| node.flushed < slot) {
                    self.tally.coverage.hit(CoveragePoint::TrimmedPastMember);
                }
                self.oracle.on_trim(host, slot, self.nodes[host.index()].flushed)?;
                self.nodes[host.index()].disk.submit(DiskJob::Trim(slot));
                Ok(())
            }
            Output::Condemn { by, remembered, held } => {
                self.trace
                    .line(|| format!("               {host} held {held:?}; {by:?} remembers {remembered:?}"));
                let verdict = self.on_rollback_detected(host);
                self.oracle.filter(verdict)
            }
            snapshot
            @ (Output::ReadSnapshot { .. } | Output::StageSnapshot { .. } | Output::InstallSnapshot { .. }) => {
                self.perform_snapshot(host, snapshot)
            }
            Output::Event(note) => {
                self.trace.line(|| format!("               {host} reports {note:?}"));
                let verdict = self.check_retirement(host, &note);
                self.oracle.filter(verdict)?;
                self.oracle.filter(self.check_takeover(host, &note))?;
                self.on_replica_event(host, &note);
                self.check_lease(host, &note)
            }
        }
    }

    fn on_answer(&mut self, host: NodeIndex, id: paxos::RequestId, outcome: Outcome) -> CheckResult {
        self.trace
            .mix(id.0 << 2 | u64::from(matches!(outcome, Outcome::Read(_))));
        let told = matches!(outcome, Outcome::HandedOver(_) | Outcome::Stays(_));
        if told
            || self.deliver_control_outcome(host, id, &outcome)
            || self.deliver_change_outcome(host, id, &outcome)
            || self.deliver_task_outcome(host, id, &outcome)?
        {
            return Ok(());
        }
        if let Outcome::Read(slot) = outcome
            && self.plan.has_mutant(Mutant::ReadServedLate)
        {
            let most = self.plan.load.timeout / 2;
            let span = self.random.process.duration_between(Duration::ZERO, most);
            self.schedule_at_node(span, host, NodeEvent::Serve { request: id, slot });
            return Ok(());
        }
        self.answer(host, id, outcome)
    }
}

fn messages(envelopes: &[Envelope]) -> Vec<(NodeIndex, &Message)> {
    envelopes
        .iter()
        .map(|envelope| (NodeIndex::of(envelope.to.node), &envelope.message))
        .collect()
}
