//! Asks a log's leader which members vote now, and how far they are behind. Only the leader has this information.

use std::collections::BTreeSet;
use std::time::Duration;

use control::assessment::MemberVotes;
use quorum::{Configuration, NodeId};

use super::{RequestError, RequestHandle};

/// The tag byte of a vote check, distinct from the tags of lease queries. The query is a JSON list of node numbers. The
/// response has one entry per node: the number of slots that the node is behind, or `null` if the node would not vote.
const VOTE_CHECK_TAG: &[u8] = b"m";

/// How long to wait for the leader. A leader with an older build never responds.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);

impl RequestHandle {
    /// Checks that the members that the change to `next` relies on are running, voting and caught up.
    pub(super) async fn check_members_ready(
        &self,
        next: &Configuration,
        deadline: Duration,
    ) -> Result<(), RequestError> {
        let status = self.status();
        let Some(present) = status.active_configurations().pop() else {
            return Ok(());
        };
        let nodes: Vec<NodeId> = present.members().iter().map(|member| member.node).collect();
        let lag = self.query_lag(&nodes, deadline.min(LEADER_TIMEOUT)).await;
        let lag = nodes.iter().zip(lag).filter_map(|(node, lag)| Some((*node, lag?)));
        let votes = MemberVotes {
            lag: lag.filter(|(node, _)| status.abstention(node.0).is_none()).collect(),
            in_maintenance: nodes
                .into_iter()
                .filter(|node| status.is_in_maintenance(node.0))
                .collect(),
        };
        // If the change needs a node that is not a member yet, the core rejects it (R5), with better advice.
        match votes.find_unready(&present, next) {
            Some(node) if present.member(node).is_some() => Err(RequestError::MemberNotReady(node)),
            _ => Ok(()),
        }
    }

    /// Asks the leader which of `members` can vote now. Returns `None` if no leader responds.
    pub async fn query_voters(&self, members: &[NodeId], timeout: Duration) -> Option<BTreeSet<NodeId>> {
        let told = members.iter().zip(self.send_vote_check(members, timeout).await?);
        Some(told.filter_map(|(node, behind)| behind.map(|_| *node)).collect())
    }

    /// Returns how many slots each of `members` is behind, or `None` for a member that would not vote.
    async fn query_lag(&self, members: &[NodeId], timeout: Duration) -> Vec<Option<u64>> {
        self.send_vote_check(members, timeout).await.unwrap_or_else(|| {
            // Without a response, fall back to this node's own view of the members.
            let status = self.status();
            members.iter().map(|node| status.votes(node.0).then_some(0)).collect()
        })
    }

    async fn send_vote_check(&self, members: &[NodeId], timeout: Duration) -> Option<Vec<Option<u64>>> {
        let question = serde_json::to_vec(members).expect("numbers are JSON");
        let answer = self
            .query_leader([VOTE_CHECK_TAG, &question].concat().into(), timeout)
            .await
            .ok()?;
        let told: Vec<_> = serde_json::from_slice(&answer).ok()?;
        (told.len() == members.len()).then_some(told)
    }
}

/// Decodes the members from a vote check. Returns `None` for other queries.
pub(crate) fn decode_vote_check(question: &[u8]) -> Option<Vec<NodeId>> {
    serde_json::from_slice(question.strip_prefix(VOTE_CHECK_TAG)?).ok()
}

#[cfg(test)]
mod tests {
    use base::clock::Clock;
    use paxos::{Input, Outcome, RiskWaivers, Slot};
    use quorum::{Epoch, Proposal};
    use status::{Abstention, ConfigurationStatus, MemberStatus, NodeStatus};

    use super::super::{ConfigChange, RequestInbox, open};
    use super::*;

    const LONG_TIMEOUT: Duration = Duration::from_secs(60);

    fn proposal(epoch: u64, roles: &[&str]) -> Proposal {
        let mut text = format!("epoch = {epoch}\nalpha = 16\n");
        for (node, role) in (1..).zip(roles) {
            text += &format!(
                "[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"r{node}\"\naddress = \"h:{node}\"\nrole = \"{role}\"\n"
            );
        }
        toml::from_str(&text).expect("a proposal")
    }

    /// Returns the status of a leader whose members have these roles and chosen prefixes. `None` marks a disconnected
    /// member.
    fn leader(roles: &[&str], chosen: &[Option<u64>]) -> NodeStatus {
        let member = |(node, chosen): (u64, &Option<u64>)| MemberStatus {
            node,
            connected: chosen.is_some(),
            chosen: chosen.or(Some(0)),
            ..MemberStatus::default()
        };
        NodeStatus {
            node: 1,
            chosen: 100,
            members: (1..).zip(chosen).map(member).collect(),
            configurations: vec![ConfigurationStatus {
                from_slot: 1,
                configuration: proposal(1, roles),
            }],
            ..NodeStatus::default()
        }
    }

    /// Accepts every change that reaches the core.
    async fn serve(mut inbox: RequestInbox, status: NodeStatus) {
        while let Some(input) = inbox.inputs.recv().await {
            match input {
                Input::Ask { id, question, .. } => {
                    let members = decode_vote_check(&question).expect("a question of this build");
                    let behind = Vec::from_iter(members.iter().map(|node| status.lag_of(node.0)));
                    let answer = serde_json::to_vec(&behind).expect("numbers are JSON");
                    inbox.waiters.outcome(id, Outcome::Told(answer.into()));
                }
                Input::Reconfigure { id, .. } => {
                    let (epoch, slot, from) = (Epoch(2), Slot(101), Slot(117));
                    inbox.waiters.outcome(id, Outcome::Reconfigured { epoch, slot, from });
                }
                other => panic!("unexpected: {other:?}"),
            }
        }
    }

    async fn change(status: NodeStatus, roles: &[&str], waivers: RiskWaivers) -> Result<ConfigChange, RequestError> {
        let (requests, inbox) = open(Clock::start(), 8, status.clone());
        tokio::spawn(serve(inbox, status));
        let next = Configuration::new(proposal(2, roles)).expect("safe");
        requests.reconfigure(next, waivers, LONG_TIMEOUT).await
    }

    const VOTER: &str = "voter";
    const LEARNER: &str = "learner";

    #[tokio::test]
    async fn a_learner_gets_a_vote_once_it_has_caught_up() {
        let before = [VOTER, VOTER, VOTER, LEARNER];
        let after = [VOTER; 4];
        let with = |learner| leader(&before, &[Some(100), Some(99), None, learner]);
        for late in [None, Some(0), Some(83)] {
            let refused = change(with(late), &after, RiskWaivers::NONE).await;
            assert_eq!(refused, Err(RequestError::MemberNotReady(NodeId(4))), "{late:?}");
        }
        assert!(change(with(Some(84)), &after, RiskWaivers::NONE).await.is_ok());
        let accepted = RiskWaivers {
            behind: true,
            ..RiskWaivers::NONE
        };
        assert!(change(with(None), &after, accepted).await.is_ok());
        // For a change without new voters, only the core's checks apply.
        assert!(change(with(None), &before, RiskWaivers::NONE).await.is_ok());
    }

    #[tokio::test]
    async fn a_new_node_is_added_as_a_voter_only_while_all_voters_are_up() {
        let before = [VOTER, VOTER, VOTER];
        let whole = leader(&before, &[Some(100), Some(1), Some(90)]);
        assert!(change(whole, &[VOTER; 4], RiskWaivers::NONE).await.is_ok());
        let torn = || leader(&before, &[Some(100), Some(99), None]);
        let refused = change(torn(), &[VOTER; 4], RiskWaivers::NONE).await;
        assert_eq!(refused, Err(RequestError::MemberNotReady(NodeId(3))));
        let listens = [VOTER, VOTER, VOTER, LEARNER];
        assert!(change(torn(), &listens, RiskWaivers::NONE).await.is_ok());
    }

    #[tokio::test]
    async fn no_change_depends_on_a_member_that_answers_and_does_not_vote() {
        let refused = Err(RequestError::MemberNotReady(NodeId(3)));
        for (before, after, is_done) in [
            (&[VOTER, VOTER, VOTER][..], &[VOTER, LEARNER, VOTER][..], false),
            (&[VOTER, VOTER, VOTER], &[VOTER; 4], false),
            (&[VOTER, VOTER, LEARNER], &[VOTER; 3], false),
            (&[VOTER, VOTER, VOTER], &["acceptor", "acceptor", VOTER], false),
            (&[VOTER, VOTER, VOTER], &[VOTER, VOTER], true),
            (&[VOTER, VOTER, VOTER], &[VOTER, VOTER, VOTER, LEARNER], true),
        ] {
            let mut status = leader(before, &[Some(100); 3]);
            assert!(change(status.clone(), after, RiskWaivers::NONE).await.is_ok());
            let mut on_leave = status.clone();
            on_leave.members[2].on_leave = true;
            status.abstaining.insert(3, Abstention::DiskFull);
            for status in [status, on_leave] {
                let answer = change(status, after, RiskWaivers::NONE).await;
                assert!(
                    if is_done { answer.is_ok() } else { answer == refused },
                    "{after:?}: {answer:?}"
                );
            }
        }
    }

    #[tokio::test]
    async fn no_change_depends_on_a_member_that_has_just_crashed() {
        let (requests, inbox) = open(Clock::start(), 8, leader(&[VOTER; 3], &[Some(100); 3]));
        tokio::spawn(serve(inbox, leader(&[VOTER; 3], &[Some(100), Some(100), None])));
        for (roles, error) in [
            ([VOTER, LEARNER, VOTER], Some(RequestError::MemberNotReady(NodeId(3)))),
            ([VOTER, VOTER, LEARNER], None),
        ] {
            let next = Configuration::new(proposal(2, &roles)).expect("safe");
            assert_eq!(
                requests.reconfigure(next, RiskWaivers::NONE, LONG_TIMEOUT).await.err(),
                error
            );
        }
    }

    #[tokio::test]
    async fn without_a_leader_response_the_local_view_is_used() {
        let before = [VOTER, VOTER, VOTER, LEARNER];
        for (learner, seen) in [(Some(0), Some(0)), (None, None)] {
            let status = leader(&before, &[Some(100), Some(99), Some(99), learner]);
            let (requests, _silent) = open(Clock::start(), 8, status);
            let told = requests.query_lag(&[NodeId(4)], Duration::from_millis(1)).await;
            assert_eq!(told, [seen]);
        }
    }
}
