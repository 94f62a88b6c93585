//! Checks that the members on which a new configuration depends are running and voting.
//!
//! The core rejects a change only if the new configuration could not commit anything (R5). That check alone would allow
//! promoting a learner that has never started, and the next node failure would then stop the cluster. So, as in etcd, a
//! learner must catch up before it is promoted, and a new node may be added directly as a voter only while all voters
//! are voting. Only the leader has this information, so other nodes query the leader.
//!
//! The core also treats every member that responds as available. So this module additionally rejects a change that
//! needs a member that is not voting or is in maintenance (V6).

use std::collections::BTreeSet;
use std::time::Duration;

use paxos::MemberId;
use quorum::{Configuration, Member, NodeId, Phase, Proposal, Role, Voters};
use status::{NodeStatus, short_of_votes};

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
        let Some(newest) = status.newest() else {
            return Ok(());
        };
        let silent = self
            .find_silent_voters(&status, next, deadline.min(LEADER_TIMEOUT))
            .await;
        if let Some(node) = needed_abstainer(&status, &newest.configuration, next, &silent) {
            return Err(RequestError::MemberNotReady(node));
        }
        let role = |node: NodeId| {
            let mut members = newest.configuration.members.iter();
            members.find(|member| member.node == node).map(|member| member.role)
        };
        let voters = || next.members().iter().filter(|member| member.role.votes());
        let with = |wanted: fn(Option<Role>) -> bool| {
            let found = voters().map(|member| member.node);
            found.filter(|node| wanted(role(*node))).collect::<Vec<_>>()
        };
        let promoted = with(|role| role == Some(Role::Learner));
        let adds_voter = !with(|role| role.is_none()).is_empty();
        let present = if adds_voter {
            with(|role| role.is_some_and(Role::votes))
        } else {
            Vec::new()
        };
        if promoted.is_empty() && present.is_empty() {
            return Ok(());
        }
        let asked: Vec<NodeId> = promoted.iter().chain(&present).copied().collect();
        let behind = self.query_lag(&asked, deadline.min(LEADER_TIMEOUT)).await;
        for (index, (node, behind)) in asked.into_iter().zip(behind).enumerate() {
            let most = if index < promoted.len() { next.alpha() } else { u64::MAX };
            if behind.is_none_or(|behind| behind > most) || status.is_in_maintenance(node.0) {
                return Err(RequestError::MemberNotReady(node));
            }
        }
        Ok(())
    }

    /// Returns the voters of `next` that appear to vote, but do not respond to the leader now. A node that has crashed
    /// appears to vote for another election timeout.
    async fn find_silent_voters(&self, status: &NodeStatus, next: &Configuration, timeout: Duration) -> Vec<NodeId> {
        let voters = next.members().iter().filter(|member| member.role.votes());
        let mut nodes: Vec<NodeId> = voters
            .map(|member| member.node)
            .filter(|node| status.votes(node.0))
            .collect();
        let voting = self.query_voters(&nodes, timeout).await;
        nodes.retain(|node| voting.as_ref().is_some_and(|voting| !voting.contains(node)));
        nodes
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

/// Checks whether `next` needs a member that is `silent`, not voting or in maintenance, and returns it if so. That
/// is the case if `next` cannot commit without these members, has no other possible leader, or cannot elect a leader
/// without them although the current configuration, `present`, can.
fn needed_abstainer(
    status: &NodeStatus,
    present: &Proposal,
    next: &Configuration,
    silent: &[NodeId],
) -> Option<NodeId> {
    let stays = |member: &Member| {
        present
            .members
            .iter()
            .any(|known| MemberId::of(known) == MemberId::of(member))
    };
    let abstains = |member: &Member| {
        stays(member)
            && (silent.contains(&member.node)
                || status.abstention(member.node.0).is_some()
                || status.is_in_maintenance(member.node.0))
    };
    let mut voters = next.members().iter().filter(|member| member.role.votes());
    let abstainer = voters.find(|member| abstains(member))?;
    let answers = |member: &Member| stays(member) && (status.votes(member.node.0) || abstains(member));
    let elects = |present: Configuration| {
        let stays = |node: NodeId| status.votes(node.0) && !status.is_in_maintenance(node.0) && !silent.contains(&node);
        Voters::new(&[present], stays).has_quorum(Phase::One)
    };
    // As in the core, a new member or incarnation is assumed to be available for elections, because it cannot start
    // before the change.
    let is_needed = short_of_votes(next, Phase::Two, answers, abstains)
        || short_of_votes(next, Phase::One, |member| answers(member) || !stays(member), abstains)
            && Configuration::new(present.clone()).is_ok_and(elects);
    let leaders = || {
        next.members()
            .iter()
            .filter(|member| member.role.leads() && answers(member))
    };
    let only_leader = leaders().next().filter(|_| leaders().all(abstains));
    only_leader.or(is_needed.then_some(abstainer)).map(|member| member.node)
}

/// Decodes the members from a vote check. Returns `None` for other queries.
pub(crate) fn decode_vote_check(question: &[u8]) -> Option<Vec<NodeId>> {
    serde_json::from_slice(question.strip_prefix(VOTE_CHECK_TAG)?).ok()
}

#[cfg(test)]
mod tests {
    use base::clock::Clock;
    use paxos::{Input, Outcome, RiskWaivers, Slot};
    use quorum::Epoch;
    use status::{Abstention, ConfigurationStatus, MemberStatus};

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
