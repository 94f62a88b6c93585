//! The timing of the first election attempt after a leader has fallen silent (rules E8, E9, E17).
//!
//! E8: ballots cannot split votes, so the first attempt needs no random wait. Each node computes its own delay from its
//! reluctance, its distance from the lost leader and its position among the possible leaders. The pre-vote of the first
//! node reaches the others before they campaign, and they yield to it once. Later attempts follow E2.
//!
//! E9: a closed port is only a hint that the leader's process has exited, because firewalls send the same signal. The
//! hint shortens the silence that is required, but never replaces it: the requester of a pre-vote and every member that
//! grants it must each have missed a heartbeat. Once a hint has proved false, further hints are ignored for a while.
//!
//! E17: the silence of the leader's host is a weaker hint, because a short network outage looks the same. The campaign
//! waits longer, and until it starts the node keeps its leader, so that clients do not notice a false hint. Any message
//! from a healthy leader refutes the hint, without affecting later ones.

use core::hash::{Hash, Hasher};
use core::time::Duration;

use quorum::{NodeId, succession};

use crate::ballot::Ballot;
use crate::context::Context;
use crate::mutant::{Mutant, mutated};
use crate::time::Time;
use crate::transfer::MAINTENANCE_RELUCTANCE;

/// The reluctance above which a node waits no longer.
const MAX_RELUCTANCE: u32 = 16;

/// How much longer a node that may stop soon waits. It follows the remote nodes closely, in case only it can lead.
const STOPPING_WAIT_STEPS: u32 = 5;

/// For this many election timeouts, a node remembers a false hint, and which leader it has lost.
const MEMORY_TIMEOUTS: u32 = 10;

/// A reason to believe that the leader has failed, before its election timeout has expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FailureHint {
    /// E9: its port is closed.
    PortClosed,
    /// E17: its host does not respond.
    HostSilent,
}

/// The state of the first election attempt after the current leader's silence.
#[derive(Clone, Debug, Default)]
pub(super) struct Failover {
    /// The ballot that this node has followed last, and when its leader was last heard from.
    followed: Option<(Ballot, Time)>,
    /// The last leader that was replaced after it had fallen silent, and when it was replaced.
    lost: Option<(NodeId, Time)>,
    /// Whether the next or current pre-vote is the first attempt since the leader was last heard from.
    is_first_attempt: bool,
    /// Whether this node has already postponed its first attempt for another node's pre-vote.
    has_yielded: bool,
    /// E9, E17: the hint about the leader, and when it was reported.
    hint: Option<(FailureHint, Time)>,
    /// E9: the lowest reluctance that a successor can have, according to the last hint.
    min_reluctance: u32,
    /// E9: closed ports are ignored until this time.
    ignores_closed_ports_until: Time,
}

/// This state affects only durations, which are all zero in the model checker.
impl Hash for Failover {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl Context {
    /// E2, E8: returns the number of steps by which this node's reluctance delays its campaigns.
    pub(super) fn wait_steps(&self) -> u32 {
        let reluctance = self.options.reluctance;
        let stopping = u32::from(reluctance >= MAINTENANCE_RELUCTANCE) * STOPPING_WAIT_STEPS;
        (reluctance % MAINTENANCE_RELUCTANCE + stopping).min(MAX_RELUCTANCE)
    }

    /// E9: returns the silence after which a member grants a pre-vote that reports a closed port. It is slightly longer
    /// than the interval between heartbeats.
    pub(super) fn hinted_grant_silence(&self) -> Duration {
        let timeout = self.options.election_timeout;
        (self.options.heartbeat_interval + timeout / 50).min(timeout)
    }

    /// E9: returns the silence after which a node with a hint starts its pre-vote. The margin over
    /// [`Context::hinted_grant_silence`] covers members that heard from the leader a little later. The campaign must follow
    /// within a heartbeat interval, for which the other nodes yield.
    fn hinted_pre_vote_silence(&self, hint: FailureHint) -> Duration {
        let before_campaign = self.hinted_silence(hint) - self.options.heartbeat_interval;
        (self.hinted_grant_silence() + self.options.election_timeout / 100).max(before_campaign)
    }

    /// E9, E17: returns the silence after which a node with a hint may campaign. The pre-vote's round trip overlaps
    /// with it.
    fn hinted_silence(&self, hint: FailureHint) -> Duration {
        let (heartbeat, timeout) = (self.options.heartbeat_interval, self.options.election_timeout);
        match hint {
            FailureHint::PortClosed => heartbeat + timeout / 10,
            FailureHint::HostSilent if mutated(Mutant::SilentHostHurried) => heartbeat + timeout / 10,
            FailureHint::HostSilent => (heartbeat + timeout * 3 / 20).max(timeout / 4),
        }
    }

    /// E8: returns the delay for this node's distance from `leader`. Within a region there is none: the measured
    /// round trip mostly reflects pauses of the two processes.
    fn distance_delay(&self, leader: NodeId) -> Duration {
        let configuration = self.configurations.newest();
        let region = |node| configuration.member(node).map(|member| member.region.as_str());
        if region(self.me().node) == region(leader) {
            Duration::ZERO
        } else {
            self.round_trip(leader) / 2
        }
    }

    /// E8: returns the delay for this node's position among the possible successors of `leader`.
    fn position_delay(&self, leader: NodeId) -> Duration {
        self.options.election_timeout / 100 * succession::position(self.configurations.newest(), leader, self.me().node)
    }
}

impl Failover {
    /// Records a message from the healthy leader of `ballot`. Returns when the first attempt is due if no other
    /// message follows.
    pub(super) fn on_leader_heard(&mut self, cx: &Context, ballot: Ballot) -> Time {
        if self.followed.is_none_or(|(followed, _)| followed != ballot) {
            self.on_leader_replaced(cx, ballot.leader);
            self.ignores_closed_ports_until = Time::ZERO;
        } else if self.hint.is_some_and(|(hint, at)| match hint {
            // A message that was in flight when the port closed would have arrived by now.
            FailureHint::PortClosed => cx.now.since(at) > cx.hinted_silence(hint),
            FailureHint::HostSilent => !mutated(Mutant::SilentHostHintKept),
        }) {
            self.discard_hint(cx);
        }

        self.followed = Some((ballot, cx.now));
        self.is_first_attempt = true;
        self.has_yielded = false;
        self.deadline(cx)
    }

    /// Returns the leader that this node has followed last, unless it has been replaced.
    pub(super) fn followed_leader(&self) -> Option<NodeId> {
        self.followed.map(|(ballot, _)| ballot.leader)
    }

    /// Records that `successor` leads or campaigns in place of the leader that this node has followed.
    pub(super) fn on_leader_replaced(&mut self, cx: &Context, successor: NodeId) {
        self.end_first_attempt();
        if let Some((ballot, heard)) = self.followed.take()
            && cx.now.since(heard) >= cx.hinted_grant_silence()
        {
            self.lost = Some((ballot.leader, cx.now));
        }
        self.lost.take_if(|(node, _)| *node == successor);
    }

    /// E9, E17: records a hint about `node`. Returns the new deadline of the first attempt, if the hint concerns the
    /// leader and is not ignored. A closed port replaces a silent host, and nothing replaces a closed port.
    pub(super) fn on_hint(
        &mut self,
        cx: &Context,
        node: NodeId,
        hint: FailureHint,
        min_reluctance: u32,
    ) -> Option<Time> {
        let (ballot, _) = self.followed?;
        let adds_nothing = self.has_hint(hint) || self.has_hint(FailureHint::PortClosed);
        if ballot.leader != node || !self.is_first_attempt || self.has_yielded || adds_nothing {
            return None;
        }

        if hint == FailureHint::PortClosed
            && cx.now < self.ignores_closed_ports_until
            && !mutated(Mutant::FalseHintForgotten)
        {
            self.ignore_closed_ports(cx);
            return None;
        }

        self.hint = Some((hint, cx.now));
        self.min_reluctance = min_reluctance;
        Some(self.deadline(cx))
    }

    /// E14: returns the deadline of the first attempt with the current timeout, unless it is over or postponed.
    pub(super) fn current_deadline(&self, cx: &Context) -> Option<Time> {
        if !self.is_first_attempt || self.has_yielded {
            return None;
        }
        Some(self.deadline(cx).max(cx.now))
    }

    /// E9, E17: drops a hint that has proved false.
    fn discard_hint(&mut self, cx: &Context) {
        if self.has_hint(FailureHint::PortClosed) || mutated(Mutant::SilentHostMutesPorts) {
            self.ignore_closed_ports(cx);
        }
        self.hint = None;
    }

    fn ignore_closed_ports(&mut self, cx: &Context) {
        self.ignores_closed_ports_until = cx.now + cx.options.election_timeout * MEMORY_TIMEOUTS;
    }

    /// E9, E17: drops a hint that has not led to a campaign. Returns the deadline that the first attempt would have had
    /// without it, so that a hint never delays an election.
    pub(super) fn abandon_hint(&mut self, cx: &Context) -> Time {
        // E17: this node may have yielded only because of the hint. That must not block a closed port, or E14.
        self.has_yielded &= !self.has_hint(FailureHint::HostSilent);
        self.discard_hint(cx);
        self.deadline(cx).max(cx.now)
    }

    /// Ends the first attempt. Until a leader is heard from again, all waits are random (E2).
    pub(super) fn end_first_attempt(&mut self) {
        self.is_first_attempt = false;
        self.hint = None;
    }

    /// E9: returns whether a pre-vote that starts now is due to a hint.
    pub(super) fn is_hinted(&self) -> bool {
        self.hint.is_some()
    }

    pub(super) fn has_hint(&self, hint: FailureHint) -> bool {
        self.hint.is_some_and(|(own, _)| own == hint)
    }

    /// E9: returns until when a pre-vote that is due to a hint waits for a late heartbeat, if it still does.
    pub(super) fn awaits_heartbeat_until(&self, cx: &Context) -> Option<Time> {
        let ((hint, _), (_, heard)) = (self.hint?, self.followed?);
        let until = heard + cx.hinted_silence(hint) + self.rank_delay(cx)?;
        (cx.now < until).then_some(until)
    }

    /// E8: postpones the first attempt for another node's pre-vote, unless it is due after `due` anyway. Returns the
    /// new deadline. A node yields only once, so that a node which cannot win does not block the others.
    pub(super) fn yield_once(&mut self, cx: &Context, due: Time) -> Option<Time> {
        // The other node needs a round trip for its pre-vote, an fsync, and half a round trip for its `Prepare`.
        let until = cx.now + cx.response_timeout() + cx.options.heartbeat_interval + self.rank_delay(cx)?;
        if self.has_yielded || due >= until {
            return None;
        }

        self.has_yielded = true;
        Some(until)
    }

    /// E8: returns how much longer than the first possible successor this node waits, or `None` after the first
    /// attempt.
    pub(super) fn rank_delay(&self, cx: &Context) -> Option<Duration> {
        if !self.is_first_attempt {
            return None;
        }
        let (ballot, _) = self.followed?;
        if mutated(Mutant::RanksIgnored) {
            return Some(Duration::ZERO);
        }

        Some(self.reluctance_delay(cx) + cx.distance_delay(ballot.leader) + cx.position_delay(ballot.leader))
    }

    fn reluctance_delay(&self, cx: &Context) -> Duration {
        match self.hint {
            Some(_) => cx.options.election_timeout / 20 * cx.wait_steps().saturating_sub(self.min_reluctance),
            None => cx.options.election_timeout / 10 * cx.wait_steps(),
        }
    }

    /// Returns when the first attempt is due. Without a hint, the wait includes one more heartbeat interval, so that
    /// the election timeouts of the other members have expired when the pre-vote reaches them.
    fn deadline(&self, cx: &Context) -> Time {
        let heard = self.followed.map_or(cx.now, |(_, heard)| heard);
        let rank = self.rank_delay(cx).unwrap_or_default();
        let Some((hint, hinted_at)) = self.hint else {
            return heard + cx.effective_timeout() + cx.options.heartbeat_interval + rank;
        };

        // The probes of a host have taken a round trip, so a distant node has already waited that much longer than the
        // leader's neighbours. Its position still counts, because its own neighbours have waited as long.
        let remaining = match (hint, self.followed) {
            (FailureHint::HostSilent, Some((ballot, _))) => {
                let round_trip = cx.distance_delay(ballot.leader) * 2;
                rank.min(self.reluctance_delay(cx).saturating_sub(round_trip) + cx.position_delay(ballot.leader))
            }
            _ => rank,
        };
        (hinted_at + remaining).max(heard + cx.hinted_pre_vote_silence(hint) + rank)
    }

    /// Returns whether `node` was a leader that has recently been replaced after falling silent, and so is probably
    /// down.
    pub(super) fn is_lost_leader(&self, cx: &Context, node: NodeId) -> bool {
        let memory = cx.options.election_timeout * MEMORY_TIMEOUTS;
        self.lost
            .is_some_and(|(lost, at)| lost == node && cx.now.since(at) < memory)
    }
}
