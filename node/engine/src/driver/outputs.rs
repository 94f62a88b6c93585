//! Executes the outputs of the core.

use paxos::effect::{Input, Output, Write};
use paxos::{Entry, MemberId, Slot, Time};
use status::Role;

use super::{Driver, DriverError, old_slots};

impl Driver {
    /// Executes the core's outputs until none are left. Returns the slot of a staged snapshot, if one is ready to
    /// install.
    pub(super) fn drain_outputs(&mut self) -> Result<Option<Slot>, DriverError> {
        let now = self.clock.now();
        let me = self.publisher.settings.node;
        let mut install = None;
        let mut writes = Vec::new();

        while let Some(output) = self.replica.poll_output() {
            match output {
                Output::Write(write) => writes.push(write),
                // A3: a message that must wait for the disk is part of its `Write`, so this one can leave at once.
                Output::Send(envelope) => {
                    self.recorder.on_sent(now, &envelope);
                    let send = |envelope: &_| self.outbound.send(envelope);
                    self.commit_notices.send(now, me, envelope, send);
                }
                Output::Apply(entry) => self.queue_for_applier(now, entry),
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

        self.recorder.on_writes(now, &writes);
        self.recorder.flush();
        self.append_to_journal(writes)?;
        self.release_delayed(now)?;
        Ok(install)
    }

    fn queue_for_applier(&mut self, now: Time, entry: Entry) {
        let me = self.publisher.settings.node;
        self.throttle.count_remote_writes(&entry.value, me);
        self.recorder.on_chosen(now, &entry);
        self.leases.on_chosen(entry.slot);
        self.memory.record_applied(entry.value.size());
        self.applier.push(entry);
    }

    /// A4: passes the writes to the journal in the core's order. They go together, so that they share one sync.
    fn append_to_journal(&mut self, writes: Vec<Write>) -> Result<(), DriverError> {
        // Even without writes, this ends the estimate for the messages that the core has just handled.
        let on_reserve: &[Write] = if self.disk_on_reserve().is_some() { &writes } else { &[] };
        self.reserve_usage.record_writes(on_reserve);

        if writes.is_empty() {
            return Ok(());
        }
        self.metrics.record_proposals(&writes, self.replica.slots_in_flight());
        self.publisher.comparison.record_writes(&writes, self.alpha());
        self.journal.append(writes)?;
        Ok(())
    }

    /// Releases the `Commit`s and the chosen entries that are due, or for which a client may wait.
    fn release_delayed(&mut self, now: Time) -> Result<(), DriverError> {
        let status = &self.publisher.status;

        // D14: local reads wait for `Commit`s without sending requests.
        if let Some(due) = self.commit_notices.deadline()
            && (due <= now || status.borrow().reads.everywhere)
        {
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
    fn load(&self, peer: MemberId, from: Slot, to: Slot, max_bytes: usize) {
        let journal = self.journal.clone();
        let guard = self.journal_guard.clone();
        let core = self.core.clone();
        tokio::task::spawn_blocking(move || {
            if let Some(values) = old_slots::load(&journal, &guard, from, to, max_bytes) {
                // A closed channel means that the node is stopping.
                let _ = core.blocking_send(Input::Loaded { peer, from, values });
            }
        });
    }
}
