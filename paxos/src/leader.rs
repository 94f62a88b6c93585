//! The leader: proposing, counting votes, announcing (rules L3, L4, L5, L6, L8, C1, D2, E3). Heartbeats are in `heartbeat`.

use alloc::boxed::Box;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;

use quorum::{NodeSet, Phase, QuorumSystem};

use crate::ballot::{Ballot, Slot};
use crate::configurations::index_of;
use crate::context::Context;
use crate::effect::{Logged, Record};
use crate::election::Role;
use crate::event::Event;
use crate::follower::Followers;
use crate::hand_over::Handing;
use crate::harm::invent_vote;
use crate::heartbeat::Beat;
use crate::message::{self, Envelope, MemberId};
use crate::mutant::{Mutant, mutated, wrong};
use crate::phase_one::PhaseOne;
use crate::proposals::Proposals;
use crate::reads::Rounds;
use crate::reconfiguration::Opening;
use crate::reign::Reign;
use crate::relay::Onward;
use crate::replica::Replica;
use crate::retirement::Leaving;
use crate::time::Time;
use crate::value::Value;

/// A leader proposes nothing while its own state machine is this many windows behind.
const WINDOWS_UNAPPLIED: u64 = 4;

/// A proposal whose slot is not in the chosen prefix yet. Its value is in the log.
#[derive(Clone, Hash, Debug)]
struct InFlight {
    acks: NodeSet,
    chosen: bool,
    bytes: usize,
    proposed: Time,
}

/// The state of a leader: its proposals, and the components that last only as long as its ballot.
#[derive(Clone, Hash, Debug)]
pub(crate) struct Leading {
    ballot: Ballot,
    /// D2: the highest slot that phase 1 found to be possibly chosen.
    horizon: Slot,
    /// C5: the highest slot that a witness may know to be chosen before this leader does.
    witnessed: Slot,
    /// The members that have promised (L3 ii, R3), and the values that their votes bind to slots, until these are proposed (L3 iii).
    pub(crate) phase_one: PhaseOne,
    /// R3: the slots in which the leader may propose.
    pub(crate) opening: Opening,
    /// The slots above the chosen prefix that hold a change of configuration, or are bound to one.
    changes: BTreeSet<Slot>,
    /// The removal of old members, from a change until the old configuration is retired.
    pub(crate) leaving: Leaving,
    /// The proposals for the slots from `first` on, without gaps.
    in_flight: VecDeque<InFlight>,
    first: Slot,
    in_flight_bytes: usize,
    /// How many of `in_flight` are not chosen yet.
    unchosen: usize,
    last_opened: Option<Time>,
    /// The chosen prefix that was last announced to all.
    announced: Slot,
    pub(crate) followers: Followers,
    /// N8: the members that receive proposals through a relay in another region.
    pub(crate) onward: Onward,
    pub(crate) beat: Beat,
    pub(crate) rounds: Rounds,
    pub(crate) handing: Handing,
}

impl Leading {
    fn new(cx: &Context, phase_one: PhaseOne) -> Leading {
        let chosen = cx.log.chosen();
        let mut leading = Leading {
            ballot: phase_one.ballot(),
            horizon: chosen,
            witnessed: Slot::ZERO,
            opening: Opening::new(cx, &phase_one),
            phase_one,
            changes: BTreeSet::new(),
            leaving: Leaving::default(),
            in_flight: VecDeque::new(),
            first: chosen.next(),
            in_flight_bytes: 0,
            unchosen: 0,
            last_opened: None,
            announced: Slot::ZERO,
            followers: Followers::default(),
            onward: Onward::default(),
            beat: Beat::new(cx),
            rounds: Rounds::default(),
            handing: Handing::default(),
        };
        leading.followers.meet_peers(cx);
        leading.adopt();
        wrong!(HolesLeft if leading.horizon > chosen => leading.first = leading.horizon.next());
        leading
    }

    pub(crate) fn ballot(&self) -> Ballot {
        self.ballot
    }

    /// Returns whether all proposals are chosen, including those that phase 1 requires.
    pub(crate) fn is_idle(&self) -> bool {
        self.in_flight.is_empty() && self.next() > self.horizon
    }

    /// D2: returns the highest slot beyond the chosen prefix that any node can know to be chosen.
    pub(crate) fn visible(&self) -> Slot {
        let mut witnessed = self.witnessed;
        wrong!(WitnessForgotten => witnessed = Slot::ZERO);
        self.horizon.max(witnessed)
    }

    /// Returns the slots that are not chosen yet, in order, with the times at which they were proposed.
    pub(crate) fn unchosen(&self) -> impl Iterator<Item = (Slot, Time)> {
        self.awaited().map(|(slot, proposal)| (slot, proposal.proposed))
    }

    fn awaited(&self) -> impl Iterator<Item = (Slot, &InFlight)> {
        let slots = (self.first.0..).map(Slot);
        slots.zip(&self.in_flight).filter(|(_, proposal)| !proposal.chosen)
    }

    /// Returns whether a configuration change is proposed or recovered by phase 1, and is not yet in the chosen prefix.
    pub(crate) fn is_changing(&self) -> bool {
        !self.changes.is_empty()
    }

    /// Returns the first slot without a proposal.
    pub(crate) fn next(&self) -> Slot {
        self.first.plus(self.in_flight.len() as u64)
    }

    /// L3 iii: adopts the values that phase 1 has bound to the open slots. Returns the new horizon.
    pub(crate) fn adopt(&mut self) -> Slot {
        let next = self.next();
        for (slot, value) in self.phase_one.bound(next, self.opening.last()) {
            if matches!(value, Value::Reconfigure(_)) {
                self.changes.insert(slot);
            }
            // D2: a value that may have been chosen must be chosen again and applied before any read is served.
            self.horizon = self.horizon.max(slot);
        }
        self.horizon
    }

    /// A9: returns the next slot if this node has learned a value there, above a gap, that differs from what it would
    /// propose. Phase 1 binds a slot to any value chosen under a lower ballot, so a different value implies a higher
    /// ballot that this leader has not seen (L6).
    fn heed_learned(&self, cx: &Context) -> Option<Slot> {
        let slot = self.next();
        let Some(Logged::Learned(known)) = cx.log.at(slot) else {
            return None;
        };
        let bound = self.phase_one.bound_to(slot).unwrap_or(&Value::Noop);
        (slot > self.horizon || bound != known).then_some(slot)
    }

    /// D2: returns whether every slot that may have been chosen before this term is at or below the horizon. That is
    /// not certain while a change recovered by phase 1 may add members that have not promised.
    pub(crate) fn knows_horizon(&self) -> bool {
        self.opening.is_whole() && self.changes.first().is_none_or(|slot| *slot > self.horizon)
    }

    /// Returns whether the leader may propose in the next slot. L3 i, R3: the slot's configuration must be known and
    /// must have promised. The window also bounds what a successor may have to recover, and how far the state machine
    /// may fall behind. E6: this node's own disk must keep up.
    fn may_open(&self, cx: &Context) -> bool {
        let (chosen, alpha) = (cx.log.chosen(), cx.configurations.alpha());
        !cx.is_behind()
            && (cx.has_memory(self.ballot, self.next()) || mutated(Mutant::WaitingUnbounded))
            && (self.next() <= chosen.plus(alpha) || mutated(Mutant::WindowIgnored))
            && self.next() <= self.opening.last()
            && (chosen.0 - cx.log.applied().0 <= WINDOWS_UNAPPLIED * alpha || mutated(Mutant::MachineOutrun))
            && self.in_flight_bytes < cx.options.max_inflight_bytes
    }

    /// Returns when a partly filled batch or a read round is due.
    fn next_batch_at(&self, cx: &Context, proposals: &Proposals) -> Time {
        let interval = cx.options.batch_interval;
        let takes = self.is_healthy() && !self.has_drained();
        let batch = match self.last_opened.filter(|_| takes) {
            Some(at) if self.may_open(cx) && proposals.queued() > 0 => at + interval,
            _ => Time::NEVER,
        };
        let rounds = if self.knows_horizon() {
            self.rounds.deadline(interval)
        } else {
            Time::NEVER
        };
        batch.min(rounds)
    }

    /// L5: counts a member's vote. Returns whether it completes the quorum of its slot.
    fn count_vote(&mut self, cx: &mut Context, from: MemberId, ballot: Ballot, slot: Slot) -> bool {
        if slot >= self.next() || (self.ballot != ballot && !mutated(Mutant::BallotsSummed)) {
            return false;
        }
        if let Some(follower) = self.followers.get_mut(from) {
            follower.note_vote(slot, cx.now);
        }
        let configuration = cx.configurations.of(slot);
        let index = slot
            .0
            .checked_sub(self.first.0)
            .and_then(|distance| usize::try_from(distance).ok());
        let (Some(index), Some(member)) = (index, index_of(configuration, from)) else {
            return false;
        };
        let proposal = &mut self.in_flight[index];
        wrong!(DuplicatesCounted if proposal.acks.contains(member) => invent_vote(configuration, &mut proposal.acks));
        proposal.acks.insert(member);
        let enough = configuration.is_quorum(Phase::Two, proposal.acks) || mutated(Mutant::ChosenByOne);
        if proposal.chosen || !enough {
            return false;
        }
        proposal.chosen = true;
        let (proposed, voters) = (proposal.proposed, proposal.acks);
        self.in_flight_bytes -= proposal.bytes;
        self.unchosen -= 1;
        cx.event(Event::ChosenAt {
            slot,
            proposed,
            last: from.node,
            voters,
        });
        true
    }

    /// Returns the end of the run of chosen proposals that follows the chosen prefix, if there is one.
    pub(crate) fn chosen_run(&self) -> Option<Slot> {
        let mut run = self.in_flight.iter().take_while(|proposal| proposal.chosen).count() as u64;
        let last = || self.in_flight.iter().rposition(|proposal| proposal.chosen);
        wrong!(PrefixOverGaps => run = last().map_or(0, |last| last as u64 + 1));
        (run > 0).then(|| Slot(self.first.0 - 1 + run))
    }

    /// Returns the slots that are not chosen and that `peer`, a member of their configuration, has not answered, with
    /// the times at which they were proposed.
    pub(crate) fn unanswered(&self, cx: &Context, peer: MemberId) -> Vec<(Slot, Time)> {
        let missing = self.awaited().filter(|(slot, proposal)| {
            let index = index_of(cx.configurations.of(*slot), peer);
            index.is_some_and(|index| !proposal.acks.contains(index))
        });
        missing.map(|(slot, proposal)| (slot, proposal.proposed)).collect()
    }

    /// Drops the proposals that are now within the chosen prefix, regardless of how they were learned.
    fn drop_chosen(&mut self, cx: &Context) {
        let chosen = cx.log.chosen();
        while self.first <= chosen {
            if let Some(proposal) = self.in_flight.pop_front()
                && !proposal.chosen
            {
                self.in_flight_bytes -= proposal.bytes;
                self.unchosen -= 1;
            }
            self.phase_one.take_bound(self.first);
            self.first = self.first.next();
        }
        self.changes.retain(|slot| *slot > chosen);
    }

    /// Announces what was chosen since the last announcement.
    fn announce_chosen(&mut self, cx: &mut Context) {
        if self.announced < cx.log.chosen() {
            self.announced = cx.log.chosen();
            self.announce(cx, None, &[], &[]);
        }
    }
}

impl Reign<'_> {
    fn next_proposal(&mut self) -> Option<(Slot, Value)> {
        let slot = self.leading.next();
        if slot <= self.leading.horizon {
            // L3 iii: the value that phase 1 bound to the slot, or a no-op where it bound none.
            let ballot = self.leading.ballot;
            let bound = self.leading.phase_one.take_bound(slot);
            let waits = bound.is_none() && self.proposals.queued() > 0;
            wrong!(HoleFilled if waits => return Some((slot, self.proposals.next_batch(self.cx, ballot))));
            return Some((slot, bound.unwrap_or(Value::Noop)));
        }
        if !self.leading.is_healthy() || self.leading.has_drained() {
            return None;
        }
        // D13: commands continue while a change waits for the read leases to expire.
        let lends = self.lending.lent_for(self.cx).is_some() && !mutated(Mutant::ChangedLending);
        if !lends && let Some(change) = self.next_change(slot) {
            return Some((slot, change));
        }
        self.next_commands(slot).or_else(|| self.cx.next_filler(slot))
    }

    /// Returns a batch of new commands, if it is full or has waited long enough.
    fn next_commands(&mut self, slot: Slot) -> Option<(Slot, Value)> {
        let now = self.cx.now;
        let (eager, interval) = (self.cx.options.eager_slots, self.cx.options.batch_interval);
        if self.proposals.queued() == 0 {
            return None;
        }
        let full = self.proposals.fills_batch(self.cx);
        let rested = self.leading.last_opened.is_none_or(|at| now.since(at) >= interval);
        if self.leading.unchosen >= eager && !full && !rested {
            return None;
        }
        self.leading.last_opened = Some(now);
        let ballot = self.leading.ballot;
        Some((slot, self.proposals.next_batch(self.cx, ballot)))
    }

    /// L4, L8: sends the one value of this ballot and slot to all members, in parallel with this node's own write.
    /// Returns that write: the record of the leader's vote, and the `Accepted` messages that depend on it.
    fn propose(&mut self, slot: Slot, value: Value) -> (Record, Vec<Envelope>) {
        let (now, chosen) = (self.cx.now, self.cx.log.chosen());
        let ballot = self.leading.ballot;
        assert!(
            self.acceptor.promised() == ballot,
            "proposes under {ballot} having promised {}",
            self.acceptor.promised()
        );
        let oldest = self.cx.configurations.entries()[0].0;
        assert!(
            slot >= oldest,
            "R6: {ballot} proposes in slot {slot}, but the configuration of slots before {oldest} is retired"
        );
        if matches!(value, Value::Reconfigure(_)) {
            self.leading.changes.insert(slot);
        }
        let bytes = value.size();
        self.leading.in_flight.push_back(InFlight {
            acks: NodeSet::EMPTY,
            chosen: false,
            bytes,
            proposed: now,
        });
        self.leading.in_flight_bytes += bytes;
        self.leading.unchosen += 1;
        self.leading.announced = chosen;
        let horizon = self.leading.horizon;
        let proposal = (slot, value);
        let mut origins = self.cx.far_origins(&proposal.1);
        self.leading.note_sources(self.cx, &proposal.1, &origins);
        let witnesses = self.cx.witnesses(self.lending, &origins);
        if slot <= horizon {
            // N9: send full payloads for a recovered value, because its origin nodes may have dropped their commands.
            origins.clear();
        }
        if !witnesses.is_empty() {
            self.leading.witnessed = slot;
        }
        self.leading.announce(self.cx, Some(&proposal), &witnesses, &origins);
        let (slot, value) = proposal;
        // L5: the leader's own vote counts like any other, once it is durable.
        self.cx
            .log
            .put(slot, Logged::Voted(ballot, value.clone()), self.cx.next_write());
        let votes = self.cx.accepted(self.cx.me(), &witnesses, ballot, slot);
        (Record::Voted { slot, ballot, value }, votes)
    }
}

impl Replica {
    /// Starts a leadership term, after a phase-1 quorum of the first open slot's configuration has promised.
    pub(crate) fn lead(&mut self, phase_one: PhaseOne) {
        let ballot = phase_one.ballot();
        assert!(
            self.acceptor.promised() == ballot,
            "leads under {ballot} having promised {}",
            self.acceptor.promised()
        );
        let leading = Leading::new(&self.cx, phase_one);
        self.election.note_won(ballot, leading.horizon);
        self.role = Role::Leading(Box::new(leading));
        self.cx.event(Event::Leading(ballot));
        if let Some(mut reign) = self.reign() {
            reign.send_heartbeats();
        }
        self.ask_newcomers();
    }

    /// L6: ends a leadership term. Proposals that were not seen chosen have an unknown outcome, and requests that were
    /// not proposed go to the next leader.
    pub(crate) fn abandon(&mut self, leading: Leading) {
        self.succession.note_gone(&leading);
        self.proposals.return_foreign(&mut self.cx, leading.ballot);
        self.return_rounds(leading.rounds);
    }

    /// Proposes as much as is allowed now: first the values bound by phase 1, then new commands.
    fn propose_all(&mut self) {
        while let Some(leading) = self.role.leading()
            && leading.may_open(&self.cx)
        {
            if let Some(slot) = leading.heed_learned(&self.cx) {
                self.give_way_unseen(slot);
            }
            if let Some(mut reign) = self.reign()
                && let Some((slot, value)) = reign.next_proposal()
            {
                let (record, votes) = reign.propose(slot, value);
                self.write(alloc::vec![record], votes);
            } else {
                return;
            }
        }
    }

    pub(crate) fn batch_deadline(&self) -> Time {
        self.role
            .leading()
            .map_or(Time::NEVER, |leading| leading.next_batch_at(&self.cx, &self.proposals))
    }

    /// L5: a slot is chosen when a phase-2 quorum of its configuration has voted for it in this ballot.
    pub(crate) fn on_accepted(&mut self, from: MemberId, accepted: message::Accepted) {
        let message::Accepted { ballot, slot } = accepted;
        if self.own_ballot() != Some(ballot)
            && self.cx.may_witness(ballot)
            && self.witness.hear_vote(&self.cx, from, ballot, slot)
        {
            self.advance();
        }
        if let Some(leading) = self.role.leading_mut()
            && leading.count_vote(&mut self.cx, from, ballot, slot)
        {
            self.extend_chosen();
        }
    }

    /// C1 at the leader: extends the chosen prefix over the run of chosen slots. D11: the prefix must not pass the slot
    /// of any valid read lease.
    fn extend_chosen(&mut self) {
        if let Some(leading) = self.role.leading()
            && let Some(prefix) = leading.chosen_run()
        {
            self.note_commit(leading.ballot, self.lending.showable(&self.cx, prefix));
            if let Some(leading) = self.role.leading_mut() {
                leading.drop_chosen(&self.cx);
            }
        }
    }

    /// L10: handles an acceptor's report that the slots up to `chosen` are decided. This node fetches them, whichever
    /// node proposed them.
    pub(crate) fn on_decided(&mut self, from: MemberId, decided: message::Decided) {
        let message::Decided { ballot, chosen } = decided;
        if let Role::Leading(leading) = &mut self.role
            && leading.ballot == ballot
            && let Some(follower) = leading.followers.get_mut(from)
        {
            follower.note_chosen(chosen, self.cx.now);
        }
        self.cx.log.raise_known(chosen);
    }

    /// Becomes the leader if phase 1 is complete, then proposes and announces chosen slots.
    pub(crate) fn settle_leader(&mut self) {
        self.settle_call();
        self.settle_candidacy();
        let Some(leading) = self.role.leading_mut() else { return };
        leading.drop_chosen(&self.cx);
        leading.open_configurations(&mut self.cx, &mut self.election);
        // A value learned from a peer may have closed a gap in front of chosen slots.
        self.extend_chosen();
        self.propose_all();
        if let Some(mut reign) = self.reign() {
            reign.settle_hand_over();
            reign.leading.announce_chosen(reign.cx);
        }
    }

    pub(crate) fn tick_leader(&mut self) {
        if self.cx.now < self.leader_deadline() {
            return;
        }
        self.check_stall();
        if let Some(mut reign) = self.reign() {
            reign.leading.schedule_beat(reign.cx);
            reign.check_health();
            reign.tick_hand_over();
            reign.send_heartbeats();
            reign.leading.check_relays(reign.cx);
            reign.leading.remind_members(reign.cx);
            self.tick_reconfiguration();
        }
    }
}
