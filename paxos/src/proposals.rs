//! Commands on their way into the log: queued, forwarded to the leader, batched, tried again, and given up (rules L6, E3, X1,
//! X2).
//!
//! The client's node keeps the command until it knows the outcome. When the leader changes, a command
//! of unknown outcome is sent to the next leader under the same number: the state machine does it once, even if
//! it is chosen in several slots (X1). A command that has never been in doubt was forwarded under one ballot and proposed in one slot of that
//! ballot, or refused, so that "refused" is certain. One that ever was in doubt ends as done or as unknown (X2).

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use quorum::NodeId;

use crate::ballot::Ballot;
use crate::context::Context;
use crate::effect::{Doubt, Outcome, Output, Refusal, RequestId};
use crate::election::Role;
use crate::forwards::Judged;
use crate::mutant::{Mutant, mutated};
use crate::operator::QueuedChange;
use crate::reign::Reign;
use crate::replica::Replica;
use crate::time::Time;
use crate::value::{Batch, Command, CommandId, Value};

/// How often deadlines are looked at while anything waits.
const SWEEP: Duration = Duration::from_millis(50);

/// How long a command that a peer forwarded may wait in the leader's queue.
pub(crate) const FORWARDED_PATIENCE: Duration = Duration::from_secs(5);

/// A command that waits to be proposed or forwarded.
#[derive(Clone, Hash, Debug)]
pub(crate) struct Queued {
    pub(crate) command: Command,
    /// When it came to this node.
    pub(crate) since: Time,
    pub(crate) deadline: Time,
    /// X2: an earlier leader may have proposed it.
    pub(crate) doubted: bool,
}

/// Commands in order of arrival, with their size.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Queue {
    commands: VecDeque<Queued>,
    bytes: usize,
    /// How many of them may be proposed already.
    doubted: usize,
}

impl Queue {
    pub(crate) fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.commands.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn push(&mut self, queued: Queued) {
        self.bytes += queued.command.encoded_len();
        self.commands.push_back(queued);
    }

    fn push_front(&mut self, queued: Queued) {
        self.bytes += queued.command.encoded_len();
        self.doubted += usize::from(queued.doubted);
        self.commands.push_front(queued);
    }

    /// Takes commands from the front, at least one, at most `max_bytes` if more than one.
    pub(crate) fn take(&mut self, max_bytes: usize) -> Vec<Queued> {
        let mut taken = Vec::new();
        let mut bytes = 0;
        while let Some(next) = self.commands.front() {
            bytes += next.command.encoded_len();
            if bytes > max_bytes && !taken.is_empty() {
                break;
            }
            self.bytes -= next.command.encoded_len();
            self.doubted -= usize::from(next.doubted);
            taken.extend(self.commands.pop_front());
        }
        taken
    }

    fn retain(&mut self, mut keep: impl FnMut(&Queued) -> bool) {
        let (bytes, doubted) = (&mut self.bytes, &mut self.doubted);
        self.commands.retain(|queued| {
            let stays = keep(queued);
            if !stays {
                *bytes -= queued.command.encoded_len();
                *doubted -= usize::from(queued.doubted);
            }
            stays
        });
    }
}

/// A request of this node that was proposed or forwarded, and of which nothing was heard yet.
#[derive(Clone, Hash, Debug)]
pub(crate) struct Outstanding {
    pub(crate) ballot: Ballot,
    /// When its client asked.
    pub(crate) since: Time,
    /// The number of the message that took it to the leader; none if this node proposed it.
    pub(crate) forward: Option<u64>,
    pub(crate) asked: Asked,
    pub(crate) deadline: Time,
    /// X2: a leader before this ballot's may have proposed it.
    pub(crate) doubted: bool,
}

/// A request, kept for a repetition.
#[derive(Clone, Hash, Debug)]
pub(crate) enum Asked {
    /// A command with this payload.
    Command(Bytes),
    /// A change of configuration.
    Change(QueuedChange),
}

/// The commands that this node is responsible for.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Proposals {
    pub(crate) queue: Queue,
    /// Changes of configuration that wait to be proposed or forwarded.
    pub(crate) changes: VecDeque<QueuedChange>,
    pub(crate) outstanding: BTreeMap<u64, Outstanding>,
    /// Counts what this process forwards.
    pub(crate) forwards: u64,
    /// What each process has forwarded to this one.
    pub(crate) judged: BTreeMap<(NodeId, u64), Judged>,
    /// Every outstanding request of a lower ballot has been asked again or given up.
    settled: Ballot,
    sweep_at: Option<Time>,
    /// E7: the last command of this node that was done.
    last_done: Option<Done>,
}

impl Proposals {
    /// How many commands wait to be proposed or forwarded.
    pub(crate) fn queued(&self) -> usize {
        self.queue.len()
    }

    pub(crate) fn queue_is_full(&self, cx: &Context, more: usize) -> bool {
        let queue = &self.queue;
        let commands = queue.len() + self.outstanding.len();
        commands >= cx.options.max_queued || queue.bytes() + more > cx.options.max_queued_bytes
    }

    /// E7: whether commands get done so late that one more would only make all clients wait longer. One that is stuck while others are
    /// quick does not count.
    fn is_overloaded(&self, cx: &Context) -> bool {
        let (now, silence) = (cx.now, cx.silence());
        let late = |waited: Duration| waited >= silence * 2;
        let Some(last) = self.last_done.filter(|last| now.since(last.at) < silence) else {
            return false;
        };
        let oldest = self.outstanding.first_key_value();
        if !oldest.is_some_and(|(_, oldest)| late(now.since(oldest.since))) {
            return false;
        }
        let overloaded = late(last.waited) || mutated(Mutant::StuckCounted);
        overloaded && !mutated(Mutant::OverloadTaken)
    }

    pub(crate) fn schedule_sweep(&mut self, cx: &Context) {
        if self.sweep_at.is_none() {
            self.sweep_at = Some(cx.now + SWEEP);
        }
    }

    /// Whether the commands that wait are enough for a batch of full size.
    pub(crate) fn fills_batch(&self, cx: &Context) -> bool {
        self.queue.bytes() >= cx.options.max_batch_bytes
    }

    /// X2: this node will not hear what became of the requests that have left it.
    pub(crate) fn doubt_outstanding(&mut self, cx: &mut Context) {
        for sequence in core::mem::take(&mut self.outstanding).into_keys() {
            cx.output(Output::Answer(
                RequestId(sequence),
                Outcome::Unknown(Doubt::LeaderChanged),
            ));
        }
    }

    /// The next batch of a leader.
    pub(crate) fn next_batch(&mut self, cx: &Context, ballot: Ballot) -> Value {
        let taken = self.queue.take(cx.options.max_batch_bytes);
        self.remember(cx, ballot, None, &taken);
        Value::Commands(Batch::pack(taken.iter().map(|queued| &queued.command)))
    }

    /// Keeps this node's own commands until it is known what became of them.
    pub(crate) fn remember(&mut self, cx: &Context, ballot: Ballot, forward: Option<u64>, taken: &[Queued]) {
        for Queued {
            command,
            since,
            deadline,
            doubted,
        } in taken
        {
            if command.id.origin == cx.me().node {
                let outstanding = Outstanding {
                    ballot,
                    since: *since,
                    forward,
                    asked: Asked::Command(command.payload.clone()),
                    deadline: *deadline,
                    doubted: *doubted,
                };
                self.outstanding.insert(command.id.sequence, outstanding);
            }
        }
    }

    /// An entry goes to the applier, which answers this node's clients: their commands are settled.
    pub(crate) fn note_handed(&mut self, cx: &Context, value: &Value) {
        let now = cx.now;
        let Proposals {
            queue,
            outstanding,
            last_done,
            ..
        } = self;
        if outstanding.is_empty() && queue.doubted == 0 {
            return;
        }
        if let Value::Commands(batch) = value {
            let (me, boot) = (cx.options.me.node, cx.options.boot);
            let own = batch
                .iter()
                .map(|command| command.id)
                .filter(|id| id.origin == me && id.boot == boot);
            for id in own {
                let done = outstanding.remove(&id.sequence);
                if let Some(done) = &done {
                    let waited = now.since(done.since);
                    *last_done = Some(Done { at: now, waited });
                }
                if done.is_none() && queue.doubted > 0 {
                    // It was about to be tried again, and is done.
                    queue.retain(|queued| queued.command.id != id);
                }
            }
        }
    }

    /// Commands that were not proposed, or have no effect the second time (X1), are sent again, before later ones.
    pub(crate) fn ask_anew(&mut self, cx: &Context, sequence: u64, outstanding: Outstanding) {
        let Outstanding {
            asked,
            since,
            deadline,
            doubted,
            ..
        } = outstanding;
        let (origin, boot) = (cx.me().node, cx.options.boot);
        let id = CommandId { origin, boot, sequence };
        match asked {
            Asked::Command(payload) => {
                let command = Command { id, payload };
                self.queue.push_front(Queued {
                    command,
                    since,
                    deadline,
                    doubted,
                });
            }
            Asked::Change(change) => self.changes.push_front(change),
        }
        self.schedule_sweep(cx);
    }

    fn outstanding_where(&self, mut which: impl FnMut(&Outstanding) -> bool) -> Vec<u64> {
        let matching = self.outstanding.iter().filter(|(_, outstanding)| which(outstanding));
        matching.map(|(sequence, _)| *sequence).collect()
    }

    /// A reign ends: what peers had forwarded and was not proposed goes back to them. This node's own stays queued.
    pub(crate) fn return_foreign(&mut self, cx: &mut Context, ballot: Ballot) {
        self.refuse_queued(cx, ballot, Refusal::NotLeader, false);
    }

    /// E5: this node's own commands that have not left it are refused. Those in doubt wait for their deadline (X2).
    pub(crate) fn refuse_own(&mut self, cx: &mut Context, reason: Refusal) {
        let me = cx.me().node;
        let mut own = Vec::new();
        self.queue.retain(|queued| {
            let stays = queued.command.id.origin != me || queued.doubted;
            if !stays {
                own.push(queued.command.id.sequence);
            }
            stays
        });
        self.changes.retain(|queued| {
            let foreign = queued.change.id.origin != me;
            if !foreign {
                own.push(queued.change.id.sequence);
            }
            foreign
        });
        for sequence in own {
            cx.output(Output::Answer(RequestId(sequence), Outcome::Refused(reason)));
        }
    }

    fn refuse_queued(&mut self, cx: &mut Context, ballot: Ballot, reason: Refusal, own_too: bool) {
        let me = cx.me().node;
        let mut foreign: BTreeMap<(NodeId, u64), Vec<u64>> = BTreeMap::new();
        let mut own = Vec::new();
        let mut stays = |CommandId { origin, boot, sequence }| {
            if origin != me {
                foreign.entry((origin, boot)).or_default().push(sequence);
                return false;
            }
            if own_too {
                own.push(sequence);
            }
            !own_too
        };
        // X2: what is in doubt cannot be refused; it waits for another leader, or for its deadline.
        self.queue.retain(|queued| queued.doubted || stays(queued.command.id));
        self.changes.retain(|queued| stays(queued.change.id));
        for sequence in own {
            cx.output(Output::Answer(RequestId(sequence), Outcome::Refused(reason)));
        }
        let peers = cx.peers();
        for ((origin, boot), sequences) in foreign {
            // If two incarnations of a node are members, only the process that asked accepts the refusal.
            for peer in peers.iter().filter(|peer| peer.node == origin) {
                cx.send_forward_refused(*peer, ballot, boot, reason, sequences.clone());
            }
        }
    }

    pub(crate) fn expiry_deadline(&self) -> Time {
        self.sweep_at.unwrap_or(Time::NEVER)
    }
}

/// When a command was done, and how long its client had waited.
#[derive(Clone, Copy, Hash, Debug)]
struct Done {
    at: Time,
    waited: Duration,
}

impl Reign<'_> {
    /// E3: without a phase-2 quorum nothing can be chosen; waiting clients are told so.
    pub(crate) fn refuse_everything(&mut self) {
        self.proposals
            .refuse_queued(self.cx, self.leading.ballot(), Refusal::NoQuorum, true);
        self.refuse_waiting_reads(Refusal::NoQuorum);
    }
}

impl Replica {
    /// A client of this node wants a command done.
    pub(crate) fn on_propose(&mut self, id: RequestId, payload: Bytes, deadline: Time) {
        let id_of_command = CommandId {
            origin: self.cx.me().node,
            boot: self.cx.options.boot,
            sequence: id.0,
        };
        let command = Command {
            id: id_of_command,
            payload,
        };
        let refusal = if !self.cx.has_space() {
            // E5: its client is answered when this node applies the command, which takes a record.
            Some(Refusal::NoSpace)
        } else if self.reconfiguration.is_dismissed() {
            Some(Refusal::NoLeader)
        } else if command.encoded_len() > self.cx.options.max_batch_bytes {
            Some(Refusal::TooLarge)
        } else if self.role.is_ailing() {
            Some(Refusal::NoQuorum)
        } else if self.proposals.queue_is_full(&self.cx, command.encoded_len())
            || self.proposals.is_overloaded(&self.cx)
        {
            Some(Refusal::Overloaded)
        } else if deadline <= self.cx.now && !mutated(Mutant::LateTaken) {
            // X3: its client has given up, and may have asked elsewhere.
            Some(self.reason_for_waiting())
        } else {
            None
        };
        match refusal {
            Some(refusal) => self.cx.output(Output::Answer(id, Outcome::Refused(refusal))),
            None => {
                self.proposals.queue.push(Queued {
                    command,
                    since: self.cx.now,
                    deadline,
                    doubted: false,
                });
                self.proposals.schedule_sweep(&self.cx);
            }
        }
    }

    /// Forwards what is queued, if another node leads. A leader's own queue is emptied by its proposals.
    pub(crate) fn settle_proposals(&mut self) {
        self.doubt_older();
        if matches!(self.role, Role::Leading(_)) {
            return;
        }
        let Some((ballot, leader)) = self.election.leader() else {
            return;
        };
        self.proposals.forward_changes(&mut self.cx, ballot, leader);
        self.proposals.forward_commands(&mut self.cx, ballot, leader);
    }

    /// L6: under a newer leader, what was asked under older ballots and its phase 1 did not bring back is in doubt: it may lie in
    /// slots that a later leader recovers. Commands are tried again (X1); a change of configuration is its operator's to repeat.
    fn doubt_older(&mut self) {
        let Some(ballot) = self
            .election
            .recovered(&self.cx)
            .filter(|ballot| *ballot > self.proposals.settled)
        else {
            return;
        };
        self.proposals.settled = ballot;
        let older: Vec<u64> = self
            .proposals
            .outstanding_where(|outstanding| outstanding.ballot < ballot);
        // From the back, so that what returns to the front of the queue keeps its order.
        for sequence in older.into_iter().rev() {
            let Some(mut outstanding) = self.proposals.outstanding.remove(&sequence) else {
                continue;
            };
            if mutated(Mutant::DoubtRefused) {
                let outcome = Outcome::Refused(Refusal::NotLeader);
                self.cx.output(Output::Answer(RequestId(sequence), outcome));
            } else if matches!(outstanding.asked, Asked::Command(_)) {
                outstanding.doubted = !mutated(Mutant::DoubtForgotten);
                self.proposals.ask_anew(&self.cx, sequence, outstanding);
            } else {
                let outcome = Outcome::Unknown(Doubt::LeaderChanged);
                self.cx.output(Output::Answer(RequestId(sequence), outcome));
            }
        }
    }

    /// Answers requests whose deadline has passed: refused if nothing left this node, in doubt otherwise (X2).
    pub(crate) fn tick_expiry(&mut self) {
        if self.cx.now < self.proposals.expiry_deadline() {
            return;
        }
        let (now, me) = (self.cx.now, self.cx.me().node);
        let reason = self.reason_for_waiting();
        let mut expired = Vec::new();
        let mut stays = |deadline: Time, id: CommandId, doubted: bool| {
            let stays = deadline > now;
            if !stays && id.origin == me {
                let outcome = if doubted {
                    Outcome::Unknown(Doubt::TimedOut)
                } else {
                    Outcome::Refused(reason)
                };
                expired.push((id.sequence, outcome));
            }
            stays
        };
        self.proposals
            .queue
            .retain(|queued| stays(queued.deadline, queued.command.id, queued.doubted));
        self.proposals
            .changes
            .retain(|queued| stays(queued.deadline, queued.change.id, false));
        for (sequence, outcome) in expired {
            self.cx.output(Output::Answer(RequestId(sequence), outcome));
        }
        for sequence in self
            .proposals
            .outstanding_where(|outstanding| outstanding.deadline <= now)
        {
            self.proposals.outstanding.remove(&sequence);
            self.cx
                .output(Output::Answer(RequestId(sequence), Outcome::Unknown(Doubt::TimedOut)));
        }
        self.tick_reads(reason);
        let unsent = self.proposals.queue.is_empty() && self.proposals.changes.is_empty();
        let idle = unsent && self.proposals.outstanding.is_empty() && self.reads.is_idle() && self.questions.is_idle();
        self.proposals.sweep_at = (!idle).then_some(now + SWEEP);
    }

    /// Why a request that is still queued has waited in vain.
    fn reason_for_waiting(&self) -> Refusal {
        match (&self.role, self.election.followed()) {
            (Role::Leading(leading), _) if leading.is_healthy() => Refusal::Overloaded,
            (Role::Leading(_), _) => Refusal::NoQuorum,
            (_, None) => Refusal::NoLeader,
            (_, Some(_)) if !self.election.leader_is_healthy() => Refusal::NoQuorum,
            (_, Some(_)) => Refusal::NoLeader,
        }
    }
}
