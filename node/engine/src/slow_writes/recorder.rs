//! Notes the messages of each slot. This runs for every write, so it uses the driver's clock readings, and locks the
//! node's ring once for each batch of the driver.

use std::time::Duration;

use paxos::effect::{Input, Record, Write};
use paxos::message::Forward;
use paxos::wire::{Envelope, Message};
use paxos::{ClusterId, Entry, Event, Slot, Time, Value};
use quorum::{Configuration, NodeId};
use transport::Transport;

use super::marks::{Mark, Step};
use super::store::{LogWrites, SlowWrites};

/// The number of marks after which they go to the ring even within a batch.
const MAX_BUFFERED: usize = 32;

/// The recorder of one driver.
pub struct PathRecorder {
    writes: LogWrites,
    log: ClusterId,
    me: NodeId,
    boot: u64,
    buffer: Vec<Mark>,
    /// The sequence numbers of this process's last submitted command, and of its last chosen one.
    submitted: u64,
    chosen: u64,
    /// Whether a vote has arrived since the last refresh. At a follower, that makes it a witness.
    has_votes: bool,
    is_witness: bool,
    /// The leader for which the expectation is known.
    expected_for: Option<NodeId>,
}

impl PathRecorder {
    /// Creates the recorder of the process with the number `boot`.
    #[must_use]
    pub fn new(writes: LogWrites, boot: u64) -> PathRecorder {
        PathRecorder {
            log: writes.log.id,
            me: writes.log.me,
            writes,
            boot,
            buffer: Vec::new(),
            submitted: 0,
            chosen: 0,
            has_votes: false,
            is_witness: false,
            expected_for: None,
        }
    }

    #[inline]
    fn mark(&mut self, at: Time, step: Step) {
        if self.buffer.len() == MAX_BUFFERED {
            self.flush();
        }
        self.buffer.push(Mark {
            at,
            log: self.log,
            step,
        });
    }

    /// Moves the marks to the node's ring.
    #[inline]
    pub(crate) fn flush(&mut self) {
        if !self.buffer.is_empty() {
            let mut ring = self.writes.node.marks.lock();
            self.buffer.iter().for_each(|mark| ring.push(*mark));
            self.buffer.clear();
        }
    }

    #[inline]
    pub(crate) fn on_request(&mut self, request: &Input) {
        if let Input::Propose { id, .. } = request {
            self.submitted = id.0;
        }
    }

    #[inline]
    pub(crate) fn on_received(&mut self, now: Time, envelope: &Envelope) {
        let from = envelope.from.node;
        let step = match &envelope.message {
            Message::Accept(accept) => proposal(accept.slot, from, &accept.value),
            Message::Relay(relay) if let Some((slot, value)) = &relay.proposal => proposal(*slot, from, value),
            Message::Accepted(vote) => {
                self.has_votes = true;
                Step::VoteReceived { slot: vote.slot, from }
            }
            Message::Forward(forward) => {
                let (first, count) = sequences(forward);
                Step::ForwardReceived { from, first, count }
            }
            _ => return,
        };
        self.mark(now, step);
    }

    #[inline]
    pub(crate) fn on_sent(&mut self, now: Time, envelope: &Envelope) {
        if let Message::Forward(forward) = &envelope.message {
            let ((first, count), to) = (sequences(forward), envelope.to.node);
            self.mark(now, Step::ForwardSent { to, first, count });
        }
    }

    /// Notes the votes in journal writes. A leader writes its own vote when it sends the proposal.
    pub(crate) fn on_writes(&mut self, now: Time, writes: &[Write]) {
        for write in writes {
            for record in &write.records {
                if let Record::Voted { slot, ballot, value } = record {
                    if ballot.leader == self.me {
                        self.mark(now, proposal(*slot, self.me, value));
                    }
                    self.mark(now, Step::VoteWritten(*slot));
                }
            }
        }
    }

    #[inline]
    pub(crate) fn on_chosen(&mut self, now: Time, entry: &Entry) {
        self.mark(now, Step::Chosen(entry.slot));
        let Value::Commands(batch) = &entry.value else { return };
        if self.chosen == self.submitted {
            return;
        }

        // A slot has consecutive commands of a process, so a range describes them.
        let (me, boot) = (self.me, self.boot);
        let mut own = batch
            .iter()
            .map(|command| command.id)
            .filter(|id| id.origin == me && id.boot == boot);
        let Some(first) = own.next().map(|id| id.sequence) else {
            return;
        };
        self.chosen = own.last().map_or(first, |id| id.sequence);
        let (slot, count) = (entry.slot, count(first, self.chosen));
        self.mark(now, Step::OwnCommands { slot, first, count });
    }

    pub(crate) fn on_event(&mut self, now: Time, event: &Event) {
        if matches!(event, Event::Leading(_) | Event::Following(_)) {
            self.mark(now, Step::NewLeader);
        }
    }

    /// Measures the node's links, and drops its old marks. Only the driver of `default` calls this, from a timer that
    /// has the given `lateness`.
    pub(crate) fn sample_node(&self, now: Time, lateness: Duration, transport: &Transport) {
        self.writes.node.marks.lock().expire(now);
        let mut conditions = self.writes.node.conditions.lock();
        conditions.record_timer(lateness);
        conditions.sample(now, self.me, transport);
    }

    /// Updates the duration above which a write is slow, unless the log is idle.
    pub(crate) fn refresh(&mut self, now: Time, configuration: &Configuration, leader: Option<NodeId>) {
        let LogWrites { node, log } = &self.writes;
        *log.configuration.lock() = Some(configuration.clone());
        let is_active = log.has_new_writes();
        let Some(leader) = leader.filter(|_| is_active || leader != self.expected_for) else {
            return;
        };
        if is_active {
            self.is_witness = std::mem::take(&mut self.has_votes);
        }

        let conditions = node.conditions.lock();
        let is_known = log.refresh(now, configuration, &conditions.round_trips, leader, self.is_witness);
        self.expected_for = is_known.then_some(leader);
    }
}

fn proposal(slot: Slot, from: NodeId, value: &Value) -> Step {
    let bytes = u32::try_from(value.size()).unwrap_or(u32::MAX);
    Step::Proposal { slot, from, bytes }
}

/// Returns the first sequence number and the length of the range of the forwarded commands.
fn sequences(forward: &Forward) -> (u64, u32) {
    match (forward.commands.first(), forward.commands.last()) {
        (Some(first), Some(last)) => (first.id.sequence, count(first.id.sequence, last.id.sequence)),
        _ => (0, 0),
    }
}

fn count(first: u64, last: u64) -> u32 {
    u32::try_from(last.saturating_sub(first)).map_or(u32::MAX, |others| others.saturating_add(1))
}

/// The recorder of one journal's thread. The driver learns of a sync later, and its delay is not the disk's.
pub struct VoteRecorder(SlowWrites);

impl VoteRecorder {
    /// Creates a recorder that adds to the marks of `node`.
    #[must_use]
    pub fn new(node: SlowWrites) -> VoteRecorder {
        VoteRecorder(node)
    }

    /// Notes the votes among the messages that a sync has released.
    pub fn on_released(&self, envelopes: &[Envelope]) {
        let SlowWrites(node) = &self.0;

        // A vote goes to the leader and to each witness, and needs one mark.
        let (mut last, mut now) = (None, None);
        for envelope in envelopes {
            if let Message::Accepted(vote) = &envelope.message
                && last.replace(vote.slot) != Some(vote.slot)
            {
                let at = *now.get_or_insert_with(|| node.clock.now());
                let (log, step) = (envelope.cluster, Step::VoteSent(vote.slot));
                node.marks.lock().push(Mark { at, log, step });
            }
        }
    }
}
