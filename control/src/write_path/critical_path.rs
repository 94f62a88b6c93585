//! Divides a request into stages, and names the cause of a slow one. Times are in microseconds.

use quorum::NodeId;

use super::attribution::Attribution;
use super::cause::Cause;
use super::evidence::Evidence;
use super::expectation::{Expectation, slow_limit};
use super::explanation::{Explanation, StageKind, VoterPath};
use super::network::Leg;
use super::vote_path::{Tally, Timeline};

/// Explains a write. Time on which a needed node has not reported is in a stage of the kind [`StageKind::Unknown`].
#[must_use]
pub fn explain(evidence: &Evidence) -> Explanation {
    let (request, took) = (&evidence.request, evidence.took());
    let leader = request.forwarded.map(|(leader, _)| leader).or(request.leader);
    let own_votes = evidence.record(request.origin).map_or(&[][..], |record| &record.votes);
    let expectation = leader.and_then(|leader| {
        let (configuration, is_witness) = (evidence.configuration, !own_votes.is_empty());
        Expectation::of(configuration, evidence.round_trips, request.origin, leader, is_witness)
    });
    let latency = expectation.map_or(0, |expectation| expectation.latency);

    let milestones = leader.and_then(|leader| Milestones::of(evidence, leader));
    let (mut timeline, voters) = match milestones {
        Some(milestones) => milestones.trace(expectation),
        None => (untraced(evidence, leader, latency), Vec::new()),
    };
    timeline.excess.excuse(evidence.read_lease_wait);

    let mut expected = latency + evidence.read_lease_wait;
    let mut cause = (took > slow_limit(expected)).then(|| timeline.excess.select());
    if let (Some(earlier), Some(leader)) = (evidence.earlier_latency, leader) {
        let (earlier, added) = (earlier + evidence.read_lease_wait, latency.saturating_sub(earlier));
        let is_main = match &cause {
            None => true,
            Some((Cause::Unknown, time)) => 2 * added > *time,
            Some((_, time)) => added > *time,
        };
        if is_main && expected.min(took) > slow_limit(earlier) {
            let node = evidence.name(leader);
            (cause, expected) = (Some((Cause::DistantLeader { node }, added)), earlier);
        }
    }

    Explanation {
        origin: evidence.name(request.origin),
        leader: leader.map(|leader| evidence.name(leader)),
        slot: request.slot,
        took_us: took,
        expected_us: expected,
        cause_us: cause.as_ref().map_or(0, |(_, time)| *time),
        cause: cause.map(|(cause, _)| cause),
        stages: timeline.stages,
        voters,
    }
}

/// Returns the stages that the request's node knows by itself. Of the time between them, only pauses are known.
fn untraced(evidence: &Evidence, leader: Option<NodeId>, latency: u64) -> Timeline {
    let (request, origin) = (&evidence.request, evidence.request.origin);
    let mut timeline = Timeline::new(0, evidence.took());
    let queued = request.admitted.saturating_sub(request.begun);
    timeline.push_local(evidence, StageKind::Queue, origin, request.admitted, queued);

    let chosen = evidence.record(origin).and_then(|record| record.chosen);
    let unknown = chosen.unwrap_or(request.ended).saturating_sub(request.admitted);
    let mut excess = unknown.min(timeline.left()).saturating_sub(latency);
    timeline.push(
        StageKind::Unknown,
        evidence.name(leader.unwrap_or(origin)),
        None,
        unknown,
    );
    for node in std::iter::once(origin).chain(leader.filter(|leader| *leader != origin)) {
        let paused = evidence.paused_during_request(node).min(excess);
        timeline.excess.add(
            Cause::Paused {
                node: evidence.name(node),
            },
            paused,
        );
        excess -= paused;
    }
    timeline.excess.add(Cause::Unknown, excess);

    if chosen.is_some() {
        timeline.push_local(evidence, StageKind::Apply, origin, request.ended, timeline.left());
    }
    timeline
}

/// The times that every explanation with a quorum needs.
struct Milestones<'a> {
    evidence: &'a Evidence<'a>,
    leader: NodeId,
    /// When the command left its node, and when that node passed it on to be applied. On that node's clock.
    sent: u64,
    chosen: u64,
    /// When the leader got the command, and when it proposed it. On the leader's clock.
    received: u64,
    proposed: u64,
    /// The node that has counted the deciding quorum, the last voter of that, and the time on the former's clock.
    collector: NodeId,
    last_voter: NodeId,
    completed: u64,
    /// When the collector passed the slot on to be applied.
    committed: u64,
}

impl<'a> Milestones<'a> {
    fn of(evidence: &'a Evidence<'a>, leader: NodeId) -> Option<Milestones<'a>> {
        let (request, origin) = (&evidence.request, evidence.request.origin);
        let (own, leaders) = (evidence.record(origin)?, evidence.record(leader)?);
        let chosen = own.chosen.filter(|_| !request.has_leader_changed)?;
        let proposed = leaders.proposal.filter(|proposal| proposal.from == leader)?.at;
        let (sent, received) = match request.forwarded {
            Some((_, sent)) => (sent, leaders.forward_received?),
            None if leader == origin => (request.admitted, request.admitted),
            None => return None,
        };

        let (collector, (last_voter, completed), committed) = match evidence.completion(origin) {
            Some(completion @ (_, at)) if at <= chosen => (origin, completion, chosen),
            _ => (leader, evidence.completion(leader)?, leaders.chosen?),
        };
        Some(Milestones {
            evidence,
            leader,
            sent,
            chosen,
            received,
            proposed,
            collector,
            last_voter,
            completed,
            committed,
        })
    }

    /// Returns the messages from the request's node to the leader and back, and their total time.
    fn forwarding(&self) -> (Vec<Leg>, u64) {
        let (evidence, leader, origin) = (self.evidence, self.leader, self.evidence.request.origin);
        if leader == origin {
            return (Vec::new(), 0);
        }
        let leg = |from, to, received| Leg { from, to, received };
        let mut legs = vec![leg(origin, leader, self.received)];
        if self.collector == leader {
            legs.push(leg(leader, origin, self.chosen));
            let held = self.committed.saturating_sub(self.received);
            return (legs, self.chosen.saturating_sub(self.sent).saturating_sub(held));
        }

        // C5: the way back to a witness leads through the last voter.
        let Some(route) = evidence.route(leader, self.last_voter, origin, self.completed) else {
            let usual = evidence.usual(&legs[0]);
            return (legs, usual);
        };
        legs.extend(route.legs);
        let held = self.proposed.saturating_sub(self.received).saturating_add(route.sync);
        (legs, self.completed.saturating_sub(self.sent).saturating_sub(held))
    }

    /// Returns the stages of the request, and the path through each voter.
    fn trace(&self, expectation: Option<Expectation>) -> (Timeline, Vec<VoterPath>) {
        let (evidence, leader, request) = (self.evidence, self.leader, &self.evidence.request);
        let (legs, network) = self.forwarding();
        let times = evidence.divide(network, &legs);
        let own_legs = if self.collector == leader { 2 } else { 1 };
        let usual_forwarding: u64 = legs.iter().take(own_legs).map(|leg| evidence.usual(leg)).sum();
        let mut legs = legs.iter().zip(&times).take(own_legs);

        let mut timeline = Timeline::new(0, evidence.took());
        let queued = self.sent.saturating_sub(request.begun);
        timeline.push_local(evidence, StageKind::Queue, request.origin, self.sent, queued);
        if let Some((leg, time)) = legs.next() {
            timeline.push_leg(evidence, leg, time);
        }
        let batching = self.proposed.saturating_sub(self.received);
        timeline.push_local(evidence, StageKind::Batching, leader, self.proposed, batching);

        let offset = timeline.offset;
        let tally = self.tally(self.collector, offset);
        let last = tally.path(self.last_voter);
        timeline.push(
            StageKind::Quorum,
            evidence.name(self.collector),
            None,
            last.duration.unwrap_or(0),
        );
        let usual = usual_forwarding + last.usual;
        let expected = expectation.map_or(usual, |expectation| expectation.latency);

        // A near voter that comes last delays the write only after the expected quorum would have been complete.
        let last_excess = last
            .timeline
            .excess
            .total()
            .saturating_sub(expected.saturating_sub(usual));
        // A distant voter is needed only because an expected one is late. So is its own excess, if that is minor.
        let distance = usual.saturating_sub(expected);
        let own = if last_excess < distance { 0 } else { last_excess };
        timeline.excess.add_scaled(&last.timeline.excess, own);
        if let Some(expectation) = expectation {
            let late = self.latest_expected(expectation, offset);
            timeline
                .excess
                .add_scaled(&late, distance.saturating_add(last_excess - own));
        }

        self.push_commit(&mut timeline, offset);
        if let Some((leg, time)) = legs.next() {
            timeline.push_leg(evidence, leg, time);
        }
        timeline.push_local(
            evidence,
            StageKind::Apply,
            request.origin,
            request.ended,
            timeline.left(),
        );
        (timeline, self.voter_paths(&tally, expectation))
    }

    /// Appends the wait for earlier slots, or for read leases. The proposal is at `offset` in the request.
    fn push_commit(&self, timeline: &mut Timeline, offset: u64) {
        let (evidence, leader, node) = (self.evidence, self.leader, self.evidence.name(self.collector));
        let waited = self.committed.saturating_sub(self.completed).min(timeline.left());
        timeline.push(StageKind::Commit, node.clone(), None, waited);

        // What delays the leader's quorum has delayed the earlier slots too.
        let leaders = Expectation::of(evidence.configuration, evidence.round_trips, leader, leader, false);
        let late = leaders
            .map(|leaders| self.latest_expected(leaders, offset))
            .unwrap_or_default();
        let shared = late.total().min(waited);
        timeline.excess.add_scaled(&late, shared);

        // A witness learns of most earlier slots from the leader.
        let cause = match evidence.packet_loss(leader, self.collector) {
            Some((_, loss)) => loss,
            None if evidence.read_lease_wait > 0 => Cause::Unknown,
            None => Cause::Queueing { node },
        };
        let own = evidence.attribute_local(self.collector, self.committed, waited - shared, cause);
        timeline.excess.merge(&own);
    }

    /// Returns the votes at `collector`, for a proposal at `offset` in the request.
    fn tally(&self, collector: NodeId, offset: u64) -> Tally<'a> {
        let proposed = if collector == self.leader {
            self.proposed
        } else {
            self.evidence.request.begun + offset
        };
        Tally {
            evidence: self.evidence,
            leader: self.leader,
            collector,
            proposed,
            offset,
        }
    }

    /// Returns the excess of the expected voter whose vote came last.
    fn latest_expected(&self, expectation: Expectation, offset: u64) -> Attribution {
        let (tally, members) = (
            self.tally(expectation.collector, offset),
            self.evidence.configuration.members(),
        );
        let voters = expectation.quorum.iter().map(|index| members[usize::from(index)].node);
        let latest = voters
            .map(|voter| tally.path(voter))
            .max_by_key(|path| path.duration.unwrap_or(u64::MAX));
        latest.map(|path| path.timeline.excess).unwrap_or_default()
    }

    fn voter_paths(&self, tally: &Tally, expectation: Option<Expectation>) -> Vec<VoterPath> {
        let configuration = self.evidence.configuration;
        let members = (0..).zip(configuration.members());
        let voters = members.filter(|(index, _)| configuration.is_voter(*index));
        Vec::from_iter(voters.map(|(index, member)| {
            let path = tally.path(member.node);
            VoterPath {
                node: member.name.clone(),
                is_expected: expectation.is_some_and(|expectation| expectation.quorum.contains(index)),
                completed_quorum: member.node == self.last_voter,
                offset_us: tally.offset,
                duration_us: path.duration,
                stages: path.timeline.stages,
            }
        }))
    }
}
