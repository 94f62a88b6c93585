//! The leader: proposing, counting votes, announcing (rules L3, L4, L5, L6, L8, C1, D2, E3). Heartbeats are in `heartbeat`.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};

use quorum::{Epoch, NodeSet, Phase, QuorumSystem};

use crate::ballot::{Ballot, Slot};
use crate::configurations::index_of;
use crate::effect::{Logged, Record};
use crate::election::Role;
use crate::event::Event;
use crate::follower::Follower;
use crate::hand_over::{HandOver, Preferred};
use crate::harm::invent_vote;
use crate::message::{self, MemberId};
use crate::mutant::{Mutant, mutated, wrong};
use crate::phase_one::PhaseOne;
use crate::reads::Rounds;
use crate::relay::Onward;
use crate::replica::Replica;
use crate::retirement::Leaving;
use crate::time::Time;
use crate::value::Value;

/// A leader proposes nothing while its own state machine is this many windows behind.
const WINDOWS_UNAPPLIED: u64 = 4;

/// A proposal whose slot is not in the chosen prefix yet. Its value is in the log.
#[derive(Clone, Hash, Debug)]
pub(crate) struct InFlight {
    pub(crate) acks: NodeSet,
    chosen: bool,
    bytes: usize,
    pub(crate) proposed: Time,
}

/// A reign.
#[derive(Clone, Hash, Debug)]
pub(crate) struct Leading {
    pub(crate) ballot: Ballot,
    /// D2: every slot that phase 1 showed might be chosen is at or below this one.
    pub(crate) horizon: Slot,
    /// C5: others may know that slots up to here are chosen before this leader does.
    pub(crate) witnessed: Slot,
    /// The members that have promised (L3 ii, R3), and the values that their votes bind to slots, until these are proposed (L3 iii).
    pub(crate) phase_one: PhaseOne,
    /// R3: it may propose in slots up to here; all there are, if a phase-1 quorum of every known configuration has promised.
    pub(crate) open_to: Slot,
    /// The newest configuration that is open.
    pub(crate) opened: Epoch,
    /// R3: when the members of one that is not were last asked for their promises.
    pub(crate) newcomers_asked: Time,
    /// The slots above the chosen prefix that hold a change of configuration, or are bound to one.
    pub(crate) changes: BTreeSet<Slot>,
    /// The old configuration, from the change until it is retired.
    pub(crate) leaving: Leaving,
    /// The slots from `first` on, without gaps.
    in_flight: VecDeque<InFlight>,
    first: Slot,
    in_flight_bytes: usize,
    /// How many of `in_flight` are not chosen yet.
    unchosen: usize,
    last_opened: Option<Time>,
    /// The chosen prefix that was last announced to all.
    announced: Slot,
    pub(crate) followers: BTreeMap<MemberId, Follower>,
    /// N8: the members that get copies from another region than this one.
    pub(crate) onward: Onward,
    pub(crate) round: u64,
    pub(crate) rounds: Rounds,
    /// The time of the next regular heartbeat, with which the leader also repeats lost messages. Additional heartbeats for reads do not change it.
    pub(crate) heartbeat_at: Time,
    /// E3: whether a phase-2 quorum was heard within the election timeout.
    pub(crate) healthy: bool,
    /// E4: the last heartbeat whose lease was given back.
    pub(crate) given_back: u64,
    /// E4: the hand-over under way.
    pub(crate) handing: Option<HandOver>,
    /// E4: the member that had better lead.
    pub(crate) preferred: Preferred,
}

impl Leading {
    /// Whether everything that it has proposed, or has to, is chosen.
    pub(crate) fn is_idle(&self) -> bool {
        self.in_flight.is_empty() && self.next() > self.horizon
    }

    /// D2: above its chosen prefix, only slots up to here can be known as chosen to any node.
    pub(crate) fn visible(&self) -> Slot {
        let mut witnessed = self.witnessed;
        wrong!(WitnessForgotten => witnessed = Slot::ZERO);
        self.horizon.max(witnessed)
    }

    /// The proposals that are not chosen yet, in slot order.
    pub(crate) fn unchosen(&self) -> impl Iterator<Item = (Slot, &InFlight)> {
        let slots = (self.first.0..).map(Slot);
        slots.zip(&self.in_flight).filter(|(_, proposal)| !proposal.chosen)
    }

    /// The first slot without a proposal.
    pub(crate) fn next(&self) -> Slot {
        self.first.plus(self.in_flight.len() as u64)
    }

    /// R3: whether every known configuration that governs an open slot has promised.
    pub(crate) fn all_open(&self) -> bool {
        self.open_to == Slot(u64::MAX)
    }

    /// L3 iii: phase 1 of more slots is done, those up to `open_to`: it binds values to them.
    pub(crate) fn adopt(&mut self, open_to: Slot) {
        self.open_to = open_to;
        let next = self.next();
        for (slot, value) in self.phase_one.bound(next, open_to) {
            if matches!(value, Value::Reconfigure(_)) {
                self.changes.insert(slot);
            }
            // D2: what may have been chosen there is to be chosen and applied before anything is read.
            self.horizon = self.horizon.max(slot);
        }
    }
}

impl Replica {
    /// Begins a reign: a phase-1 quorum of the first open slot's configuration has promised.
    pub(crate) fn lead(&mut self, phase_one: PhaseOne) {
        let ballot = phase_one.ballot;
        assert!(
            self.promised == ballot,
            "leads under {ballot} having promised {}",
            self.promised
        );
        let (now, chosen) = (self.now, self.log.chosen());
        let fresh = Follower::new(now);
        let mut leading = Leading {
            ballot,
            horizon: chosen,
            witnessed: Slot::ZERO,
            phase_one,
            open_to: Slot::ZERO,
            opened: Epoch(0),
            newcomers_asked: now,
            changes: BTreeSet::new(),
            leaving: Leaving::default(),
            in_flight: VecDeque::new(),
            first: chosen.next(),
            in_flight_bytes: 0,
            unchosen: 0,
            last_opened: None,
            announced: Slot::ZERO,
            followers: self.peers().into_iter().map(|peer| (peer, fresh)).collect(),
            onward: Onward::default(),
            round: 0,
            rounds: Rounds::default(),
            heartbeat_at: now + self.options.heartbeat_interval,
            healthy: true,
            given_back: 0,
            handing: None,
            preferred: Preferred::default(),
        };
        let (open_to, opened) = self.open_to(&leading.phase_one, Epoch(0));
        leading.opened = opened;
        leading.adopt(open_to);
        wrong!(HolesLeft if leading.horizon > chosen => leading.first = leading.horizon.next());
        let horizon = leading.horizon;
        self.role = Role::Leading(Box::new(leading));
        self.election.leader = Some(ballot);
        self.election.horizon = Some((ballot, horizon));
        self.clear_failures();
        self.event(Event::Leading(ballot));
        self.send_heartbeats();
        self.ask_newcomers();
    }

    /// L6: what was proposed and not seen chosen has an unknown outcome; what was not proposed goes elsewhere.
    pub(crate) fn abandon(&mut self, leading: Leading) {
        self.note_gone(&leading);
        self.return_foreign(leading.ballot);
        self.return_rounds(leading.rounds);
    }

    /// Proposes what may be proposed now: first what phase 1 bound, then new commands.
    pub(crate) fn propose_all(&mut self) {
        while let Some((slot, value)) = self.next_proposal() {
            self.propose(slot, value);
        }
    }

    fn next_proposal(&mut self) -> Option<(Slot, Value)> {
        if !self.may_open() {
            return None;
        }
        self.heed_learned();
        let Role::Leading(leading) = &mut self.role else {
            return None;
        };
        let slot = leading.next();
        if slot <= leading.horizon {
            // L3 iii: the value that phase 1 bound to the slot, or a no-op where it bound none.
            let ballot = leading.ballot;
            let bound = leading.phase_one.votes.remove(&slot).map(|(_, value)| value);
            let waits = bound.is_none() && !self.proposals.queue.is_empty();
            wrong!(HoleFilled if waits => return Some((slot, self.next_batch(ballot))));
            return Some((slot, bound.unwrap_or(Value::Noop)));
        }
        if !leading.healthy || leading.has_drained() {
            return None;
        }
        if let Some(change) = self.next_change(slot) {
            return Some((slot, change));
        }
        self.next_commands(slot).or_else(|| self.next_filler(slot))
    }

    /// New commands, if there are enough of them or they have waited long enough.
    fn next_commands(&mut self, slot: Slot) -> Option<(Slot, Value)> {
        let now = self.now;
        let (eager, interval) = (self.options.eager_slots, self.options.batch_interval);
        let max_batch = self.options.max_batch_bytes;
        let Role::Leading(leading) = &mut self.role else {
            return None;
        };
        if self.proposals.queue.is_empty() {
            return None;
        }
        let full = self.proposals.queue.bytes() >= max_batch;
        let rested = leading.last_opened.is_none_or(|at| now.since(at) >= interval);
        if leading.unchosen >= eager && !full && !rested {
            return None;
        }
        leading.last_opened = Some(now);
        let ballot = leading.ballot;
        Some((slot, self.next_batch(ballot)))
    }

    /// A9: where this node has learned what is chosen, above a gap, it proposes that or nothing. A phase 1 binds the slot to
    /// whatever was chosen there before, so another value is one of a higher ballot, of which this leader has not heard (L6).
    fn heed_learned(&mut self) {
        let Role::Leading(leading) = &self.role else { return };
        let slot = leading.next();
        let Some(Logged::Learned(known)) = self.log.at(slot) else {
            return;
        };
        let vote = leading.phase_one.votes.get(&slot);
        let bound = vote.map_or(&Value::Noop, |(_, value)| value);
        if slot > leading.horizon || bound != known {
            self.give_way_unseen(slot);
        }
    }

    /// L3 i, R3: whether config(s) is known for the next slot, and has promised. The window also bounds what a successor may have
    /// to recover, and how far the state machine may fall behind. E6: and whether this node's own disk keeps up.
    fn may_open(&self) -> bool {
        let Role::Leading(leading) = &self.role else {
            return false;
        };
        let (chosen, alpha) = (self.log.chosen(), self.configurations.alpha());
        !self.is_behind()
            && (self.has_memory(leading.ballot, leading.next()) || mutated(Mutant::WaitingUnbounded))
            && (leading.next() <= chosen.plus(alpha) || mutated(Mutant::WindowIgnored))
            && leading.next() <= leading.open_to
            && (chosen.0 - self.log.applied().0 <= WINDOWS_UNAPPLIED * alpha || mutated(Mutant::MachineOutrun))
            && leading.in_flight_bytes < self.options.max_inflight_bytes
    }

    /// When a batch that waits to fill has waited long enough.
    pub(crate) fn batch_deadline(&self) -> Time {
        let Role::Leading(leading) = &self.role else {
            return Time::NEVER;
        };
        let interval = self.options.batch_interval;
        let takes = leading.healthy && !leading.has_drained();
        let batch = match leading.last_opened.filter(|_| takes) {
            Some(at) if self.may_open() && !self.proposals.queue.is_empty() => at + interval,
            _ => Time::NEVER,
        };
        let rounds = if self.knows_horizon() {
            leading.rounds.deadline(interval)
        } else {
            Time::NEVER
        };
        batch.min(rounds)
    }

    /// L4, L8: sends the one value of this ballot and slot to all members, in parallel with this node's own write.
    fn propose(&mut self, slot: Slot, value: Value) {
        let (now, chosen) = (self.now, self.log.chosen());
        let Role::Leading(leading) = &mut self.role else { return };
        let ballot = leading.ballot;
        assert!(
            self.promised == ballot,
            "proposes under {ballot} having promised {}",
            self.promised
        );
        let oldest = self.configurations.entries()[0].0;
        assert!(
            slot >= oldest,
            "R6: {ballot} proposes in slot {slot}, but the configuration of slots before {oldest} is retired"
        );
        if matches!(value, Value::Reconfigure(_)) {
            leading.changes.insert(slot);
        }
        let bytes = value.size();
        leading.in_flight.push_back(InFlight {
            acks: NodeSet::EMPTY,
            chosen: false,
            bytes,
            proposed: now,
        });
        leading.in_flight_bytes += bytes;
        leading.unchosen += 1;
        leading.announced = chosen;
        let horizon = leading.horizon;
        let proposal = (slot, value);
        let mut origins = self.far_origins(&proposal.1);
        self.note_sources(&proposal.1, &origins);
        let witnesses = self.witnesses(&origins);
        if slot <= horizon {
            // N9: another leader's commands may be settled where they come from.
            origins.clear();
        }
        if let Role::Leading(leading) = &mut self.role
            && !witnesses.is_empty()
        {
            leading.witnessed = slot;
        }
        self.announce(ballot, chosen, Some(&proposal), &witnesses, &origins);
        let (slot, value) = proposal;
        // L5: its own vote counts like any other's, when it is durable.
        self.log
            .put(slot, Logged::Voted(ballot, value.clone()), self.next_write());
        let votes = self.accepted(self.me(), &witnesses, ballot, slot);
        self.write(alloc::vec![Record::Voted { slot, ballot, value }], votes);
    }

    /// L5: a slot is chosen when a phase-2 quorum of its configuration has voted for it in this ballot.
    pub(crate) fn on_accepted(&mut self, from: MemberId, accepted: message::Accepted) {
        let message::Accepted { ballot, slot } = accepted;
        let now = self.now;
        if self.own_ballot() != Some(ballot) {
            self.hear_vote(from, ballot, slot);
        }
        let Role::Leading(leading) = &mut self.role else { return };
        if slot >= leading.next() || (leading.ballot != ballot && !mutated(Mutant::BallotsSummed)) {
            return;
        }
        if let Some(follower) = leading.followers.get_mut(&from) {
            follower.heard = now;
            follower.voting.note(slot, now);
            follower.sharing.voted = follower.sharing.voted.max(slot);
        }
        let configuration = self.configurations.of(slot);
        let index = slot
            .0
            .checked_sub(leading.first.0)
            .and_then(|distance| usize::try_from(distance).ok());
        let (Some(index), Some(member)) = (index, index_of(configuration, from)) else {
            return;
        };
        let proposal = &mut leading.in_flight[index];
        wrong!(DuplicatesCounted if proposal.acks.contains(member) => invent_vote(configuration, &mut proposal.acks));
        proposal.acks.insert(member);
        let enough = configuration.is_quorum(Phase::Two, proposal.acks) || mutated(Mutant::ChosenByOne);
        if proposal.chosen || !enough {
            return;
        }
        proposal.chosen = true;
        let (proposed, voters) = (proposal.proposed, proposal.acks);
        leading.in_flight_bytes -= proposal.bytes;
        leading.unchosen -= 1;
        self.event(Event::ChosenAt {
            slot,
            proposed,
            last: from.node,
            voters,
        });
        self.extend_chosen();
    }

    /// C1 at the leader: the chosen prefix is as long as the run of chosen slots.
    fn extend_chosen(&mut self) {
        let Role::Leading(leading) = &mut self.role else { return };
        let mut run = leading.in_flight.iter().take_while(|proposal| proposal.chosen).count() as u64;
        let last = || leading.in_flight.iter().rposition(|proposal| proposal.chosen);
        wrong!(PrefixOverGaps => run = last().map_or(0, |last| last as u64 + 1));
        if run == 0 {
            return;
        }
        let (ballot, prefix) = (leading.ballot, Slot(leading.first.0 - 1 + run));
        self.note_commit(ballot, prefix);
        self.drop_chosen();
    }

    /// Lets go of proposals that the chosen prefix has passed, however that was learned.
    fn drop_chosen(&mut self) {
        let chosen = self.log.chosen();
        let Role::Leading(leading) = &mut self.role else { return };
        while leading.first <= chosen {
            if let Some(proposal) = leading.in_flight.pop_front()
                && !proposal.chosen
            {
                leading.in_flight_bytes -= proposal.bytes;
                leading.unchosen -= 1;
            }
            leading.phase_one.votes.remove(&leading.first);
            leading.first = leading.first.next();
        }
        leading.changes.retain(|slot| *slot > chosen);
    }

    /// L10: an acceptor knows that slots up to `chosen` were decided. They are learned, whichever node proposed them.
    pub(crate) fn on_decided(&mut self, from: MemberId, decided: message::Decided) {
        let message::Decided { ballot, chosen } = decided;
        if let Role::Leading(leading) = &mut self.role
            && leading.ballot == ballot
            && let Some(follower) = leading.followers.get_mut(&from)
        {
            follower.heard = self.now;
            follower.chosen = follower.chosen.max(chosen);
        }
        self.log.raise_known(chosen);
    }

    /// Announces what was chosen since the last announcement.
    pub(crate) fn settle_leader(&mut self) {
        self.settle_call();
        self.settle_candidacy();
        self.drop_chosen();
        self.open_configurations();
        // A value learned from a peer may have closed a gap in front of chosen slots.
        self.extend_chosen();
        self.propose_all();
        self.settle_hand_over();
        let chosen = self.log.chosen();
        let Role::Leading(leading) = &mut self.role else { return };
        if leading.announced < chosen {
            leading.announced = chosen;
            let ballot = leading.ballot;
            self.announce(ballot, chosen, None, &[], &[]);
        }
    }

    pub(crate) fn tick_leader(&mut self) {
        if self.now < self.leader_deadline() {
            return;
        }
        let mut next = self.now + self.options.heartbeat_interval;
        if self.options.heartbeats_together {
            next = next.multiple_of(self.options.heartbeat_interval);
        }
        if let Role::Leading(leading) = &mut self.role {
            leading.heartbeat_at = next;
        }
        self.check_stall();
        self.check_health();
        self.tick_hand_over();
        self.send_heartbeats();
        self.check_relays();
        self.remind_members();
        self.tick_reconfiguration();
    }
}
