//! The leader: proposing, counting votes, announcing (rules L3, L4, L5, L6, L8, C1, D2, E3). Heartbeats are in `heartbeat`.

use alloc::boxed::Box;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;

use quorum::{NodeSet, Phase, QuorumSystem};

use crate::ballot::{Ballot, Slot};
use crate::configurations::index_of;
use crate::context::Context;
use crate::departure::Departures;
use crate::effect::{JournalEntry, Record};
use crate::election::Role;
use crate::endorsement::Endorsements;
use crate::event::Event;
use crate::far_clients::FarClients;
use crate::follower::Followers;
use crate::heartbeat::HeartbeatState;
use crate::leader_context::LeaderContext;
use crate::message::{self, MemberId};
use crate::mutant::{Mutant, mutated, wrong};
use crate::mutant_helpers::invent_vote;
use crate::phase_one::PhaseOne;
use crate::proposals::ProposalTracker;
use crate::read_rounds::ReadRounds;
use crate::reconfiguration::ProposableSlots;
use crate::relay::DistantRelayPlan;
use crate::replica::Replica;
use crate::retirement::PendingRemovals;
use crate::time::Time;
use crate::transfer::LeadershipTransfer;
use crate::value::Value;
use crate::wire::Envelope;

/// A proposal whose slot is not in the chosen prefix yet. Its value is in the log.
#[derive(Clone, Hash, Debug)]
struct InFlightProposal {
    acks: NodeSet,
    chosen: bool,
    bytes: usize,
    proposed: Time,
}

/// The state of a leader: its proposals, and the components that are discarded when it steps down.
#[derive(Clone, Hash, Debug)]
pub(crate) struct LeaderState {
    ballot: Ballot,
    /// D2, L13: the highest slot in which an earlier leader may have proposed a command or a change.
    horizon: Slot,
    /// L13: the highest slot for which this leader has counted a quorum of votes.
    committed: Slot,
    /// C5: the highest slot that a witness may know to be chosen before this leader does.
    witnessed: Slot,
    /// The result of phase 1: the members that have promised (L3 ii, R3), and the recovered values that the leader must
    /// still propose again (L3 iii).
    pub(crate) phase_one: PhaseOne,
    /// R3: the slots in which the leader may propose.
    pub(crate) open_slots: ProposableSlots,
    /// The slots above the chosen prefix in which a configuration change is proposed, or was recovered by phase 1.
    changes: BTreeSet<Slot>,
    /// Tracks the members that a change removes, until the old configuration is retired.
    pub(crate) removals: PendingRemovals,
    /// X8: which of those members have finished their commands.
    pub(crate) departures: Departures,
    /// The proposals for the slots from `first` on, without gaps.
    in_flight: VecDeque<InFlightProposal>,
    first: Slot,
    in_flight_bytes: usize,
    /// How many of `in_flight` are not chosen yet.
    unchosen: usize,
    last_opened: Option<Time>,
    /// The chosen prefix that was last announced to all.
    announced: Slot,
    pub(crate) followers: Followers,
    /// N8: the members that receive proposals through a relay in another region.
    pub(crate) detour: DistantRelayPlan,
    pub(crate) far_clients: FarClients,
    pub(crate) heartbeat: HeartbeatState,
    pub(crate) rounds: ReadRounds,
    pub(crate) endorsements: Endorsements,
    pub(crate) transfer: LeadershipTransfer,
}

impl LeaderState {
    fn new(cx: &Context, phase_one: PhaseOne) -> LeaderState {
        let chosen = cx.log.chosen();
        let mut leading = LeaderState {
            ballot: phase_one.ballot(),
            horizon: chosen,
            committed: Slot::ZERO,
            witnessed: Slot::ZERO,
            open_slots: ProposableSlots::new(cx, &phase_one),
            phase_one,
            changes: BTreeSet::new(),
            removals: PendingRemovals::default(),
            departures: Departures::default(),
            in_flight: VecDeque::new(),
            first: chosen.next(),
            in_flight_bytes: 0,
            unchosen: 0,
            last_opened: None,
            announced: Slot::ZERO,
            followers: Followers::default(),
            detour: DistantRelayPlan::default(),
            far_clients: FarClients::default(),
            heartbeat: HeartbeatState::new(cx),
            rounds: ReadRounds::default(),
            endorsements: Endorsements::default(),
            transfer: LeadershipTransfer::default(),
        };

        leading.followers.sync_with_peers(cx);
        leading.adopt(cx, chosen);
        wrong!(HolesLeft if leading.horizon > chosen => leading.first = leading.horizon.next());
        leading
    }

    pub(crate) fn ballot(&self) -> Ballot {
        self.ballot
    }

    /// Returns whether all proposals are chosen, including those that phase 1 requires.
    pub(crate) fn is_idle(&self) -> bool {
        self.in_flight.is_empty() && !self.is_recovering()
    }

    /// Returns whether phase 1 requires further proposals.
    pub(crate) fn is_recovering(&self) -> bool {
        self.next() <= self.horizon
    }

    /// D2: returns the highest slot beyond the chosen prefix that any node can know to be chosen.
    pub(crate) fn max_visible(&self) -> Slot {
        let mut witnessed = self.witnessed;
        wrong!(WitnessForgotten => witnessed = Slot::ZERO);
        self.horizon.max(witnessed)
    }

    /// Returns the slots that are not chosen yet, in order, with the times at which they were proposed.
    pub(crate) fn unchosen(&self) -> impl Iterator<Item = (Slot, Time)> {
        self.unchosen_proposals()
            .map(|(slot, proposal)| (slot, proposal.proposed))
    }

    /// Returns when `slot` was proposed, unless it is within the chosen prefix.
    pub(crate) fn proposed_at(&self, slot: Slot) -> Option<Time> {
        let index = usize::try_from(slot.0.checked_sub(self.first.0)?).ok()?;
        Some(self.in_flight.get(index)?.proposed)
    }

    /// Returns how many proposals are not chosen yet.
    pub(crate) fn unchosen_count(&self) -> usize {
        self.unchosen
    }

    fn unchosen_proposals(&self) -> impl Iterator<Item = (Slot, &InFlightProposal)> {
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

    /// L3 iii: adopts the values that phase 1 recovered for the slots in which the leader may propose. `decided` is the last
    /// slot that it knows to be chosen under another ballot. Returns the new horizon.
    pub(crate) fn adopt(&mut self, cx: &Context, decided: Slot) -> Slot {
        let mut found = decided;
        let next = self.next();
        for (slot, value) in self.phase_one.bound(next, self.open_slots.last()) {
            if matches!(value, Value::Reconfigure(_)) {
                self.changes.insert(slot);
            }
            // D2: a value that may have been chosen must be chosen again and applied before any read is served.
            found = found.max(slot);
        }

        self.horizon = self.horizon.max(cx.horizon_after(found));
        self.horizon
    }

    /// A9: returns the next slot to propose in, if this node has already learned a chosen value there that differs from
    /// what it would propose. Phase 1 recovers every value chosen under a lower ballot, so a different value implies a
    /// higher ballot that this leader has not seen (L6).
    fn find_learned_conflict(&self, cx: &Context) -> Option<Slot> {
        let slot = self.next();
        let Some(JournalEntry::Learned(known)) = cx.log.at(slot) else {
            return None;
        };

        let recovered = self.phase_one.bound_to(slot).unwrap_or(&Value::Noop);
        (slot > self.horizon || recovered != known).then_some(slot)
    }

    /// D2: returns whether every slot that may have been chosen before this term is at or below the horizon. That is
    /// not certain while a change recovered by phase 1 may add members that have not promised.
    pub(crate) fn knows_horizon(&self) -> bool {
        self.open_slots.are_all_open() && self.changes.first().is_none_or(|slot| *slot > self.horizon)
    }

    /// Returns whether the leader may propose in the next slot. L3 i, R3: the slot's configuration must be known, and a
    /// phase-1 quorum of it must have promised. The window also limits how much the next leader may have to recover,
    /// and how far the state machine may fall behind. E6: this node's own disk must keep up.
    fn may_open(&self, cx: &Context) -> bool {
        let chosen = cx.log.chosen();
        let alpha = cx.configurations.alpha();
        cx.storage_keeps_up()
            && (cx.has_memory(self.ballot, self.next()) || mutated(Mutant::WaitingUnbounded))
            && (self.next() <= chosen.plus(alpha) || mutated(Mutant::WindowIgnored))
            && self.next() <= self.open_slots.last()
            && self.in_flight_bytes < cx.options.max_inflight_bytes
    }

    /// Returns when a partly filled batch or a read round is due.
    fn next_batch_at(&self, cx: &Context, proposals: &ProposalTracker) -> Time {
        let interval = cx.options.batch_interval;
        let takes_commands = self.is_healthy() && !self.has_drained();
        let batch = match self.last_opened {
            Some(at) if takes_commands && self.may_open(cx) && proposals.queued() > 0 => at + interval,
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
        // A vote in another ballot may be for another value, so it must not count towards this proposal's quorum.
        if slot >= self.next() || (self.ballot != ballot && !mutated(Mutant::BallotsSummed)) {
            return false;
        }

        if let Some(follower) = self.followers.get_mut(from) {
            follower.record_vote(slot, cx.now);
        }

        let configuration = cx.configurations.of(slot);
        let Some(member) = index_of(configuration, from) else {
            return false;
        };
        let distance = slot.0.checked_sub(self.first.0);
        let Some(index) = distance.and_then(|distance| usize::try_from(distance).ok()) else {
            return false;
        };

        // The votes are a set of members, so a duplicated `Accepted` cannot complete a quorum.
        let proposal = &mut self.in_flight[index];
        wrong!(DuplicatesCounted if proposal.acks.contains(member) => invent_vote(configuration, &mut proposal.acks));
        proposal.acks.insert(member);
        let has_quorum = configuration.is_quorum(Phase::Two, proposal.acks) || mutated(Mutant::ChosenByOne);
        if proposal.chosen || !has_quorum {
            return false;
        }

        proposal.chosen = true;
        let proposed = proposal.proposed;
        let voters = proposal.acks;
        self.in_flight_bytes -= proposal.bytes;
        self.unchosen -= 1;
        self.committed = self.committed.max(slot);

        cx.event(Event::ChosenAt {
            slot,
            proposed,
            bytes: proposal.bytes,
            last: from.node,
            voters,
        });
        true
    }

    /// Returns the last of the consecutive chosen proposals that directly follow the chosen prefix, or `None` if there
    /// are none.
    pub(crate) fn chosen_run(&self) -> Option<Slot> {
        let mut run = self.in_flight.iter().take_while(|proposal| proposal.chosen).count() as u64;
        let last = || self.in_flight.iter().rposition(|proposal| proposal.chosen);
        wrong!(PrefixOverGaps => run = last().map_or(0, |last| last as u64 + 1));
        (run > 0).then(|| Slot(self.first.0 - 1 + run))
    }

    /// Returns the unchosen slots for which `peer`'s vote is still missing, each with the time of its proposal. Slots
    /// whose configuration does not include `peer` are skipped.
    pub(crate) fn unanswered(&self, cx: &Context, peer: MemberId) -> Vec<(Slot, Time)> {
        let missing = self.unchosen_proposals().filter(|(slot, proposal)| {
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

        assert!(
            self.unchosen <= self.in_flight.len() && (self.unchosen > 0 || self.in_flight_bytes == 0),
            "{} of {} proposals are counted as unchosen, with {} bytes",
            self.unchosen,
            self.in_flight.len(),
            self.in_flight_bytes
        );
    }

    /// Announces what was chosen since the last announcement.
    fn announce_chosen(&mut self, cx: &mut Context) {
        if self.announced < cx.log.chosen() {
            self.announced = cx.log.chosen();
            self.announce(cx, None, &[], &[]);
        }
    }
}

impl LeaderContext<'_> {
    fn next_proposal(&mut self) -> Option<(Slot, Value)> {
        let slot = self.leading.next();
        if slot <= self.leading.horizon {
            // L3 iii: the value that phase 1 recovered may already be chosen, so no other may be proposed. A slot
            // without one gets a no-op, because later slots cannot be applied across a gap.
            let ballot = self.leading.ballot;
            let recovered = self.leading.phase_one.take_bound(slot);
            let waits = recovered.is_none() && self.proposals.queued() > 0;
            wrong!(HoleFilled if waits => return Some((slot, self.proposals.next_batch(self.cx, ballot))));
            return Some((slot, recovered.unwrap_or(Value::Noop)));
        }

        // E3: without a quorum, a new command would only end with an unknown outcome. E4: a transfer could not finish
        // while new proposals keep coming.
        if !self.leading.is_healthy() || self.leading.has_drained() {
            return None;
        }

        let has_requests = self.proposals.queued() > 0 || !self.proposals.changes.is_empty();
        if has_requests && !self.cx.will_be_closed(slot, self.leading.committed) {
            // L13: the last slots were learned from peers, so a no-op must show that this ballot still commits.
            return Some((slot, Value::Noop));
        }

        // D13: commands continue while a change waits for the read leases to expire.
        let has_read_leases = self.read_leases.granted_for(self.cx).is_some() && !mutated(Mutant::ChangedLending);
        if !has_read_leases && let Some(change) = self.next_change(slot) {
            return Some((slot, change));
        }

        self.next_commands(slot).or_else(|| self.cx.next_filler(slot))
    }

    /// Returns a batch of new commands, if it is full or has waited long enough.
    fn next_commands(&mut self, slot: Slot) -> Option<(Slot, Value)> {
        if self.proposals.queued() == 0 {
            return None;
        }

        let now = self.cx.now;
        let eager = self.cx.options.eager_slots;
        let interval = self.cx.options.batch_interval;
        let is_full = self.proposals.fills_batch(self.cx);
        let is_due = self.leading.last_opened.is_none_or(|at| now.since(at) >= interval);
        if self.leading.unchosen >= eager && !is_full && !is_due {
            return None;
        }

        self.leading.last_opened = Some(now);
        let ballot = self.leading.ballot;
        Some((slot, self.proposals.next_batch(self.cx, ballot)))
    }

    /// L4, L8: proposes `value` in `slot`, where this ballot may propose only once. The value is sent to all members in
    /// parallel with this node's own write. Returns the content of that write: the record of the leader's vote, and the
    /// `Accepted` messages that depend on it.
    fn propose(&mut self, slot: Slot, value: Value) -> (Record, Vec<Envelope>) {
        let now = self.cx.now;
        let chosen = self.cx.log.chosen();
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
        let next = self.leading.next();
        assert!(
            slot == next && slot > chosen,
            "L4: {ballot} proposes in slot {slot}, but its next slot is {next}, and {chosen} are chosen"
        );
        let last_open = self.leading.open_slots.last();
        assert!(
            slot <= last_open,
            "R3: {ballot} proposes in slot {slot}, but has promises only up to slot {last_open}"
        );

        if matches!(value, Value::Reconfigure(_)) {
            self.leading.changes.insert(slot);
        }
        let bytes = value.size();
        self.leading.in_flight.push_back(InFlightProposal {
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
        self.leading.record_sources(self.cx, &proposal.1, &origins);
        self.leading.far_clients.record_proposal(self.cx, bytes, &origins);
        let witnesses = self.leading.witnesses(self.cx, self.read_leases, &proposal.1, &origins);
        if slot <= horizon {
            // N9: send full payloads for a recovered value, because its origin nodes may have dropped their commands.
            origins.clear();
        }
        if !witnesses.is_empty() {
            // D2: a witness may answer a client before this leader knows that the slot is chosen, so reads must wait
            // for it.
            self.leading.witnessed = slot;
        }

        self.leading.announce(self.cx, Some(&proposal), &witnesses, &origins);
        let (slot, value) = proposal;

        // L5: the leader's own vote counts like any other, once it is durable.
        self.cx
            .log
            .put(slot, JournalEntry::Voted(ballot, value.clone()), self.cx.next_write());
        let votes = self.cx.accepted_messages(self.cx.me(), &witnesses, ballot, slot);
        (Record::Voted { slot, ballot, value }, votes)
    }
}

impl Replica {
    /// Starts a leadership term, after a phase-1 quorum of the first open slot's configuration has promised.
    pub(crate) fn become_leader(&mut self, phase_one: PhaseOne) {
        let ballot = phase_one.ballot();
        assert!(
            self.acceptor.promised() == ballot,
            "leads under {ballot} having promised {}",
            self.acceptor.promised()
        );

        let leading = LeaderState::new(&self.cx, phase_one);
        self.election.record_win(ballot, leading.horizon);
        self.role = Role::Leader(Box::new(leading));
        self.cx.event(Event::Leading(ballot));

        if let Some(mut leader_cx) = self.leader_context() {
            leader_cx.send_heartbeats();
        }
        self.request_new_promises();
    }

    /// L6: ends a leadership term. Proposals that were not seen chosen have an unknown outcome, and requests that were
    /// not proposed go to the next leader.
    pub(crate) fn end_term(&mut self, leading: LeaderState) {
        self.succession.on_step_down(&leading);
        self.proposals.reject_forwarded(&mut self.cx, leading.ballot);
        self.abort_rounds(leading.rounds);
    }

    /// Proposes as much as is allowed now: first the values recovered by phase 1, then new commands.
    fn propose_all(&mut self) {
        while let Some(leading) = self.role.leading()
            && leading.may_open(&self.cx)
        {
            if let Some(slot) = leading.find_learned_conflict(&self.cx) {
                self.step_down_overtaken(slot);
            }
            if let Some(mut leader_cx) = self.leader_context()
                && let Some((slot, value)) = leader_cx.next_proposal()
            {
                let (record, votes) = leader_cx.propose(slot, value);
                self.write(alloc::vec![record], votes);
            } else {
                return;
            }
        }
    }

    pub(crate) fn batch_deadline(&self) -> Time {
        match self.role.leading() {
            Some(leading) => leading.next_batch_at(&self.cx, &self.proposals),
            None => Time::NEVER,
        }
    }

    /// L5: a slot is chosen when a phase-2 quorum of its configuration has voted for it in this ballot.
    pub(crate) fn on_accepted(&mut self, from: MemberId, accepted: message::Accepted) {
        let message::Accepted { ballot, slot } = accepted;

        // C5: a vote in another leader's ballot reaches this node as a witness.
        if self.own_ballot() != Some(ballot)
            && self.cx.may_witness(ballot)
            && self.witness.record_vote(&self.cx, from, ballot, slot)
        {
            self.advance_chosen();
        }

        if let Some(leading) = self.role.leading_mut()
            && leading.count_vote(&mut self.cx, from, ballot, slot)
        {
            self.extend_chosen();
        }
    }

    /// C1: extends the leader's chosen prefix over the consecutive chosen slots that follow it. D11: the prefix must
    /// not grow beyond the slot specified by any unexpired read lease.
    fn extend_chosen(&mut self) {
        if let Some(leading) = self.role.leading()
            && let Some(prefix) = leading.chosen_run()
        {
            self.record_commit(leading.ballot, self.read_leases.visible_prefix(&self.cx, prefix));
            if let Some(leading) = self.role.leading_mut() {
                leading.drop_chosen(&self.cx);
            }
        }
    }

    /// L10: handles an acceptor's report that the slots up to `chosen` are decided. This node fetches them, whichever
    /// node proposed them. The report is not a vote, because the chosen value may differ from this leader's proposal.
    pub(crate) fn on_decided(&mut self, from: MemberId, decided: message::Decided) {
        let message::Decided { ballot, chosen } = decided;
        if let Role::Leader(leading) = &mut self.role
            && leading.ballot == ballot
            && let Some(follower) = leading.followers.get_mut(from)
        {
            follower.record_chosen(chosen, self.cx.now);
        }

        self.cx.log.raise_known(chosen);
    }

    /// Becomes the leader if phase 1 is complete, then proposes and announces chosen slots.
    pub(crate) fn advance_leader(&mut self) {
        self.advance_succession();
        self.advance_candidacy();

        let Some(leading) = self.role.leading_mut() else { return };
        leading.drop_chosen(&self.cx);
        leading.open_configurations(&mut self.cx, &mut self.election);

        // A value learned from a peer may have closed a gap in front of chosen slots.
        self.extend_chosen();
        self.propose_all();

        if let Some(mut leader_cx) = self.leader_context() {
            leader_cx.advance_transfer();
            leader_cx.leading.announce_chosen(leader_cx.cx);
        }

        self.check_stall();
        self.request_successor_votes();
    }

    pub(crate) fn tick_leader(&mut self) {
        if self.cx.now < self.leader_deadline() {
            return;
        }

        self.check_quorum_silence();
        if let Some(mut leader_cx) = self.leader_context() {
            leader_cx.leading.schedule_heartbeat(leader_cx.cx);
            leader_cx.check_health();
            leader_cx.tick_transfer();
            leader_cx.send_heartbeats();
            leader_cx.leading.check_relays(leader_cx.cx);
            leader_cx.leading.resend_skipped(leader_cx.cx);
            leader_cx.leading.endorsements.expire(leader_cx.cx);
            self.tick_reconfiguration();
        }
    }
}
