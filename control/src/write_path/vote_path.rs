//! Divides the time from a proposal to the arrival of one vote. Times are in microseconds.

use quorum::{NodeId, NodeSet, Phase, QuorumSystem};

use super::attribution::Attribution;
use super::cause::Cause;
use super::evidence::Evidence;
use super::explanation::{Stage, StageKind};
use super::network::{Leg, LegTime};

/// Consecutive stages that fill a known period, with the causes of their excess.
#[derive(Clone, Debug)]
pub(super) struct Timeline {
    pub(super) stages: Vec<Stage>,
    pub(super) excess: Attribution,
    /// The end of the last stage, and that of the period, as offsets in the request.
    pub(super) offset: u64,
    end: u64,
}

impl Timeline {
    pub(super) fn new(offset: u64, duration: u64) -> Timeline {
        Timeline {
            stages: Vec::new(),
            excess: Attribution::default(),
            offset,
            end: offset.saturating_add(duration),
        }
    }

    pub(super) fn left(&self) -> u64 {
        self.end - self.offset
    }

    /// Appends a stage. It is cut at the end of the period, which it can pass if clocks run at different rates.
    pub(super) fn push(&mut self, kind: StageKind, node: String, to: Option<String>, duration: u64) {
        let duration = duration.min(self.left());
        self.stages.push(Stage {
            kind,
            node,
            to,
            offset_us: self.offset,
            duration_us: duration,
        });
        self.offset += duration;
    }

    /// Appends a stage at `node` that ends at `end` on its clock.
    pub(super) fn push_local(&mut self, evidence: &Evidence, kind: StageKind, node: NodeId, end: u64, duration: u64) {
        let (name, duration) = (evidence.name(node), duration.min(self.left()));
        let cause = match kind {
            StageKind::Queue | StageKind::Batching => Cause::Queueing { node: name.clone() },
            StageKind::Fsync => Cause::Disk { node: name.clone() },
            StageKind::Apply => Cause::Apply { node: name.clone() },
            _ => Cause::Unknown,
        };
        self.excess.merge(&evidence.attribute_local(node, end, duration, cause));
        self.push(kind, name, None, duration);
    }

    pub(super) fn push_leg(&mut self, evidence: &Evidence, leg: &Leg, time: &LegTime) {
        let (from, to) = (evidence.name(leg.from), evidence.name(leg.to));
        self.excess.merge(&time.excess);
        self.push(StageKind::Network, from, Some(to), time.duration);
    }
}

/// The votes for a slot at the node that counts them.
#[derive(Copy, Clone, Debug)]
pub(super) struct Tally<'a> {
    pub(super) evidence: &'a Evidence<'a>,
    pub(super) leader: NodeId,
    pub(super) collector: NodeId,
    /// The time of the proposal on the collector's clock, and as an offset in the request.
    pub(super) proposed: u64,
    pub(super) offset: u64,
}

/// The path of one vote.
#[derive(Clone, Debug)]
pub(super) struct VotePath {
    /// `None` if the vote has not arrived.
    pub(super) duration: Option<u64>,
    pub(super) usual: u64,
    pub(super) timeline: Timeline,
}

/// The messages and the sync of one vote.
pub(super) struct Route {
    /// The proposal's legs from the leader through the relays, and then that of the vote.
    pub(super) legs: Vec<Leg>,
    /// The number of the proposal's legs.
    proposal_legs: usize,
    pub(super) sync: u64,
    /// The end of the sync, on the voter's clock.
    synced: u64,
}

impl Evidence<'_> {
    /// Returns the voter whose vote has completed a quorum at `collector`, and the time of that.
    pub(super) fn completion(&self, collector: NodeId) -> Option<(NodeId, u64)> {
        let members = self.configuration.members();
        let mut voters = NodeSet::EMPTY;
        self.record(collector)?.votes.iter().copied().find(|(voter, _)| {
            if let Some((index, _)) = (0..).zip(members).find(|(_, member)| member.node == *voter) {
                voters.insert(index);
            }
            self.configuration.is_quorum(Phase::Two, voters)
        })
    }

    /// Returns the route of a vote that has reached `collector` at `arrived`, unless a node on it has no record.
    pub(super) fn route(&self, leader: NodeId, voter: NodeId, collector: NodeId, arrived: u64) -> Option<Route> {
        let mut legs = Vec::new();
        let mut to = voter;
        while to != leader {
            let proposal = self.record(to)?.proposal?;
            if legs.len() == self.reports.len() {
                return None;
            }
            let (from, received) = (proposal.from, proposal.at);
            legs.insert(0, Leg { from, to, received });
            to = from;
        }

        let proposal_legs = legs.len();
        if voter != collector {
            legs.push(Leg {
                from: voter,
                to: collector,
                received: arrived,
            });
        }
        let record = self.record(voter)?;
        let synced = record.vote_sent?;
        Some(Route {
            legs,
            proposal_legs,
            sync: synced.saturating_sub(record.proposal?.at),
            synced,
        })
    }
}

impl Tally<'_> {
    pub(super) fn path(&self, voter: NodeId) -> VotePath {
        let Tally {
            evidence, collector, ..
        } = *self;
        let direct = evidence.round_trips.vote(self.leader, voter, collector).unwrap_or(0);
        let votes = evidence.record(collector).map_or(&[][..], |record| &record.votes);
        let Some(&(_, arrived)) = votes.iter().find(|(from, _)| *from == voter) else {
            return self.missing_vote(voter, direct);
        };

        let duration = arrived.saturating_sub(self.proposed);
        let mut timeline = Timeline::new(self.offset, duration);
        let mut usual = direct;
        if let Some(route) = evidence.route(self.leader, voter, collector, arrived) {
            usual = route.legs.iter().map(|leg| evidence.usual(leg)).sum();
            let times = evidence.divide(duration.saturating_sub(route.sync), &route.legs);
            let mut legs = route.legs.iter().zip(&times);
            for (leg, time) in legs.by_ref().take(route.proposal_legs) {
                timeline.push_leg(evidence, leg, time);
            }
            timeline.push_local(evidence, StageKind::Fsync, voter, route.synced, route.sync);
            legs.for_each(|(leg, time)| timeline.push_leg(evidence, leg, time));

            // The leader's own vote only waits for the log's task.
            if route.legs.is_empty() {
                timeline.push_local(evidence, StageKind::Queue, voter, arrived, timeline.left());
            }
        } else {
            let excess = duration.saturating_sub(direct);
            timeline.excess = evidence.attribute_local(collector, arrived, excess, Cause::Unknown);
            timeline.push(StageKind::Unknown, evidence.name(voter), None, duration);
        }
        VotePath {
            duration: Some(duration),
            usual,
            timeline,
        }
    }

    /// Returns the path of a vote that has not arrived. The voter may know the reason.
    fn missing_vote(&self, voter: NodeId, usual: u64) -> VotePath {
        let (evidence, node) = (self.evidence, self.evidence.name(voter));
        let record = evidence.record(voter);
        let is_syncing = record.is_some_and(|record| record.is_vote_written && record.vote_sent.is_none());
        let cause = if evidence.paused_during_request(voter) > evidence.took() / 2 {
            Cause::Paused { node }
        } else if is_syncing {
            Cause::Disk { node }
        } else {
            Cause::Unknown
        };

        let mut timeline = Timeline::new(self.offset, 0);
        timeline.excess.add(cause, evidence.took());
        VotePath {
            duration: None,
            usual,
            timeline,
        }
    }
}
