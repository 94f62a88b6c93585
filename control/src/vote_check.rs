//! Vote checks: the leader's answer to the query "which of these members can vote now?" (V3, R5).
//!
//! The leader's usual information is not enough: a connection can look open for seconds after the peer's process has
//! died, a new leader assumes that every member is alive, and a published status may be old. So the leader delays its
//! answer until each member has sent a new response, and has caught up with the slots that were chosen when the query
//! arrived.

use std::time::Duration;

use paxos::{Ballot, LeaderQuery, MemberId, QueryOrigin, ReplicaRole, Slot, Time};
use quorum::NodeId;

use crate::abstention::VOTING_WINDOWS;

/// How often pending queries are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The maximum number of pending queries. Further ones are dropped, and their senders retry.
const MAX_WAITING: usize = 256;

/// The queries that wait for responses from members.
#[derive(Default)]
pub struct VoteChecks {
    waiting: Vec<VoteCheck>,
    next_poll: Option<Time>,
}

struct VoteCheck {
    inquirer: QueryOrigin,
    ballot: Ballot,
    arrived: Time,
    /// The leader's chosen prefix when the query arrived.
    chosen: Slot,
    members: Vec<NodeId>,
}

/// What the leader knows of its members at one moment.
pub struct LeaderView<'a> {
    /// The time on the core's clock.
    pub now: Time,
    /// The core's status at that time.
    pub core: &'a paxos::Status,
    /// Returns whether a node is connected and reports no reason for not voting.
    pub is_willing: &'a dyn Fn(NodeId) -> bool,
    /// When the query times out, a member still counts as voting if its last response is more recent than this. This is
    /// needed because the heartbeat interval may be longer than the query's timeout.
    pub heartbeat_gap: Duration,
    /// How long the leader waits for a member.
    pub timeout: Duration,
}

/// Whether a member can vote.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum VotingState {
    /// The member votes, and is this many slots behind.
    Voting(u64),
    Unavailable,
    Undecided,
}

impl VoteChecks {
    /// Queues a query about `members`. `chosen` is the leader's chosen prefix.
    pub fn accept(&mut self, question: &LeaderQuery, members: Vec<NodeId>, chosen: Slot) {
        if self.waiting.len() < MAX_WAITING {
            self.waiting.push(VoteCheck {
                inquirer: question.inquirer,
                ballot: question.ballot,
                arrived: question.arrived,
                chosen,
                members,
            });
            self.next_poll = Some(question.arrived);
        }
    }

    /// Returns when to call [`VoteChecks::poll`], or `None` if no query is pending.
    pub fn deadline(&self) -> Option<Time> {
        self.next_poll
    }

    /// Removes the queries that can be answered now, and returns the answers: for each member, the number of slots that
    /// it is behind, or `None` if it would not vote. Queries from an earlier ballot are dropped; their senders retry at
    /// the next leader.
    pub fn poll(&mut self, view: &LeaderView<'_>) -> Vec<(QueryOrigin, Vec<Option<u64>>)> {
        let is_leading = view.core.standing == ReplicaRole::Leading;
        self.waiting
            .retain(|check| is_leading && view.core.leader == Some(check.ballot));

        let mut answers = Vec::new();
        self.waiting.retain(|check| {
            let Some(answer) = check.answer(view) else {
                return true;
            };
            answers.push((check.inquirer, answer));
            false
        });

        self.next_poll = if self.waiting.is_empty() {
            None
        } else {
            Some(view.now + POLL_INTERVAL)
        };
        answers
    }
}

impl VoteCheck {
    fn answer(&self, view: &LeaderView<'_>) -> Option<Vec<Option<u64>>> {
        let behind = self.members.iter().map(|node| match self.state_of(*node, view) {
            VotingState::Voting(behind) => Some(Some(behind)),
            VotingState::Unavailable => Some(None),
            VotingState::Undecided => None,
        });
        behind.collect()
    }

    fn state_of(&self, node: NodeId, view: &LeaderView<'_>) -> VotingState {
        if !(view.is_willing)(node) {
            return VotingState::Unavailable;
        }
        if node == self.ballot.leader {
            return VotingState::Voting(0);
        }

        let incarnations = view.core.members.iter().filter(|progress| progress.member.node == node);
        let Some(progress) = incarnations.max_by_key(|progress| -> MemberId { progress.member }) else {
            return VotingState::Unavailable;
        };

        let configurations = view.core.configurations.entries().iter();
        let mut entries = configurations.filter_map(|(_, known)| known.member(node));
        let evidence = MemberObservation {
            waited: view.now.since(self.arrived),
            is_learner: entries.all(|member| !member.role.votes()),
            heard: progress.heard,
            behind: self.chosen.0.saturating_sub(progress.chosen.0),
        };
        evidence.classify(view.core.configurations.alpha(), view.heartbeat_gap, view.timeout)
    }
}

/// What the leader has observed of a member that claims to vote.
struct MemberObservation {
    /// The age of the query.
    waited: Duration,
    /// A learner counts only within one window, so that it is not promoted while it barely keeps up.
    is_learner: bool,
    /// The time since the member last responded.
    heard: Duration,
    /// The number of slots by which the member lags behind the leader's chosen prefix at the time of the query.
    behind: u64,
}

impl MemberObservation {
    fn classify(&self, window: u64, heartbeat_gap: Duration, timeout: Duration) -> VotingState {
        // Only a response from after the query shows that the member's process still runs.
        let has_answered = self.heard < self.waited;
        let windows = if self.is_learner { 1 } else { VOTING_WINDOWS };
        if has_answered && self.behind <= window {
            VotingState::Voting(self.behind)
        } else if self.waited < timeout {
            VotingState::Undecided
        } else if (has_answered || self.heard < heartbeat_gap) && self.behind <= windows * window {
            VotingState::Voting(self.behind)
        } else {
            VotingState::Unavailable
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_counts_only_if_it_has_answered_since_the_question_and_can_vote_in_new_slots() {
        use VotingState::{Unavailable, Undecided, Voting};
        let millis = Duration::from_millis;
        for (waited, heard, behind, heartbeat_gap, expected) in [
            (30, 10, 8, 500, Voting(8)),
            // The member died just before the query.
            (30, 40, 0, 500, Undecided),
            (1000, 1010, 0, 500, Unavailable),
            (1000, 1010, 0, 5000, Voting(0)),
            // The member answers heartbeats, but is behind.
            (30, 10, 9, 500, Undecided),
            (1000, 10, 16, 500, Voting(16)),
            (1000, 10, 17, 500, Unavailable),
        ] {
            let evidence = MemberObservation {
                waited: millis(waited),
                is_learner: false,
                heard: millis(heard),
                behind,
            };
            let state = evidence.classify(8, millis(heartbeat_gap), millis(1000));
            assert_eq!(state, expected, "{waited} ms, heard {heard} ms ago, {behind} behind");
            let learner = MemberObservation {
                is_learner: true,
                ..evidence
            };
            let expected = if expected == Voting(16) { Unavailable } else { expected };
            assert_eq!(learner.classify(8, millis(heartbeat_gap), millis(1000)), expected);
        }
    }
}
