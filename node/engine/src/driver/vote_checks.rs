//! A leader's answers to the question "which of these members can vote now?" (V3, R5).
//!
//! A connection outlives its process by seconds, a new leader counts every member as heard, and a published status may be old. So the leader
//! holds the question until each member has answered it since the question arrived, and has caught up with the slots that were chosen by then.
//! That also judges members of builds that do not report that they are catching up.

use std::time::Duration;

use bytes::Bytes;
use paxos::{Ballot, Inquirer, MemberId, Question, Slot, Standing, Time};
use quorum::NodeId;
use status::VOTING_WINDOWS;

use crate::requests::members_asked_about;

/// How long the leader waits for a member. Nodes that ask wait at least twice as long.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Interval at which waiting questions are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Maximum number of waiting questions. Further ones get no answer, and their nodes repeat them.
const MAX_WAITING: usize = 256;

/// The questions that wait for members.
#[derive(Default)]
pub struct VoteChecks {
    waiting: Vec<VoteCheck>,
    next_poll: Option<Time>,
}

struct VoteCheck {
    inquirer: Inquirer,
    ballot: Ballot,
    arrived: Time,
    /// The leader's chosen prefix when the question arrived.
    chosen: Slot,
    members: Vec<NodeId>,
}

/// What the leader knows of its members at one moment.
pub(super) struct LeaderView<'a> {
    pub(super) now: Time,
    pub(super) core: &'a paxos::Status,
    /// Whether a node is connected, and reports no reason why it would not vote.
    pub(super) is_willing: &'a dyn Fn(NodeId) -> bool,
    /// After the timeout, a member that was heard this recently counts, because heartbeats may be rarer than the timeout.
    pub(super) heartbeat_gap: Duration,
}

/// The state of one member.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum MemberState {
    /// It votes, and lacks so many slots.
    Voting(u64),
    Unavailable,
    Undecided,
}

impl VoteChecks {
    /// Takes a question if it is about members; `chosen` is the leader's chosen prefix.
    pub(super) fn accept(&mut self, question: &Question, chosen: impl FnOnce() -> Slot) {
        if let Some(members) = members_asked_about(&question.text)
            && self.waiting.len() < MAX_WAITING
        {
            self.waiting.push(VoteCheck {
                inquirer: question.inquirer,
                ballot: question.ballot,
                arrived: question.arrived,
                chosen: chosen(),
                members,
            });
            self.next_poll = Some(question.arrived);
        }
    }

    /// When to call [`VoteChecks::poll`]; `None` while no question waits.
    pub(super) fn deadline(&self) -> Option<Time> {
        self.next_poll
    }

    /// Removes the questions that can be answered now, and returns the answers. Those of an earlier ballot are dropped: their nodes ask the
    /// next leader.
    pub(super) fn poll(&mut self, view: &LeaderView<'_>) -> Vec<(Inquirer, Bytes)> {
        let leading = view.core.leader.filter(|_| view.core.standing == Standing::Leading);
        self.waiting.retain(|check| Some(check.ballot) == leading);
        let mut answers = Vec::new();
        self.waiting.retain(|check| {
            let answer = check.answer(view);
            let is_waiting = answer.is_none();
            answers.extend(answer.map(|answer| (check.inquirer, answer)));
            is_waiting
        });
        self.next_poll = (!self.waiting.is_empty()).then(|| view.now + POLL_INTERVAL);
        answers
    }
}

impl VoteCheck {
    fn answer(&self, view: &LeaderView<'_>) -> Option<Bytes> {
        let behind = self.members.iter().map(|node| match self.state_of(*node, view) {
            MemberState::Voting(behind) => Some(Some(behind)),
            MemberState::Unavailable => Some(None),
            MemberState::Undecided => None,
        });
        let behind: Vec<Option<u64>> = behind.collect::<Option<_>>()?;
        Some(serde_json::to_vec(&behind).expect("numbers are JSON").into())
    }

    fn state_of(&self, node: NodeId, view: &LeaderView<'_>) -> MemberState {
        if !(view.is_willing)(node) {
            return MemberState::Unavailable;
        }
        if node == self.ballot.leader {
            return MemberState::Voting(0);
        }
        let incarnations = view.core.members.iter().filter(|progress| progress.member.node == node);
        let Some(progress) = incarnations.max_by_key(|progress| -> MemberId { progress.member }) else {
            return MemberState::Unavailable;
        };
        let evidence = Evidence {
            waited: view.now.since(self.arrived),
            heard: progress.heard,
            behind: self.chosen.0.saturating_sub(progress.chosen.0),
        };
        evidence.judge(view.core.configurations.alpha(), view.heartbeat_gap)
    }
}

/// What a leader has seen of a member that claims to vote.
struct Evidence {
    /// The age of the question.
    waited: Duration,
    /// How long ago the member last answered.
    heard: Duration,
    /// How many of the slots that were chosen before the question it lacks.
    behind: u64,
}

impl Evidence {
    fn judge(&self, window: u64, heartbeat_gap: Duration) -> MemberState {
        let has_answered = self.heard < self.waited;
        if has_answered && self.behind <= window {
            MemberState::Voting(self.behind)
        } else if self.waited < ANSWER_TIMEOUT {
            MemberState::Undecided
        } else if (has_answered || self.heard < heartbeat_gap) && self.behind <= VOTING_WINDOWS * window {
            MemberState::Voting(self.behind)
        } else {
            MemberState::Unavailable
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_counts_only_if_it_has_answered_since_the_question_and_can_vote_in_new_slots() {
        use MemberState::{Unavailable, Undecided, Voting};
        let millis = Duration::from_millis;
        for (waited, heard, behind, heartbeat_gap, expected) in [
            (30, 10, 8, 500, Voting(8)),
            // It died just before the question.
            (30, 40, 0, 500, Undecided),
            (1000, 1010, 0, 500, Unavailable),
            (1000, 1010, 0, 5000, Voting(0)),
            // It answers heartbeats, and is behind.
            (30, 10, 9, 500, Undecided),
            (1000, 10, 16, 500, Voting(16)),
            (1000, 10, 17, 500, Unavailable),
        ] {
            let evidence = Evidence {
                waited: millis(waited),
                heard: millis(heard),
                behind,
            };
            let state = evidence.judge(8, millis(heartbeat_gap));
            assert_eq!(state, expected, "{waited} ms, heard {heard} ms ago, {behind} behind");
        }
    }
}
