//! The drill for goals that adapt: nodes are lost one after another, and the weights follow.

use quorum::{NodeId, Proposal, Voters};
use status::NodeStatus;

use super::{AUTOMATIC_RECOVERY, DrillError, Drills, RECOVERY_TIMEOUT};
use crate::cluster::leader;
use crate::key_history::Violation;

impl Drills {
    /// Kills nodes one after another, for as long as the quorum system in force says that the others can commit and
    /// elect. After each loss the leader must notice it, and whatever it then changes must keep the keyspace committing.
    pub(super) async fn successive_losses(&self, nodes: &[NodeId]) -> Result<(), DrillError> {
        let cluster = &self.context.cluster;
        let mut killed: Vec<NodeId> = Vec::new();
        for node in nodes.iter().copied() {
            let statuses = cluster.client_statuses().await;
            if !leader(&statuses).is_some_and(|leader| can_lose(leader, &killed, node)) {
                continue;
            }
            self.context.record_fault("a loss to adapt to", &format!("node {node}"));
            cluster.process(node).kill();
            killed.push(node);
            let is_noticed = |status: &NodeStatus| {
                let lost = status.goal.iter().flat_map(|goal| &goal.lost);
                !status.is_changing() && lost.copied().any(|lost| lost == node.0)
            };
            if !self
                .await_statuses(|statuses| leader(statuses).is_some_and(is_noticed))
                .await
            {
                let text = format!("no leader counts node {node} as lost within {RECOVERY_TIMEOUT:?}");
                return Err(DrillError::Violated(Violation::new(AUTOMATIC_RECOVERY, text)));
            }
            // If the clients use another keyspace, `default` has no goal and may lose its quorum. Adapting must not need it.
            self.check_commits_in(false, &format!("adapting to the loss of {killed:?}"))
                .await?;
        }
        for node in killed {
            cluster.restart(node, None)?;
        }
        self.check_commits("the return of the lost nodes").await?;
        self.await_votes().await
    }
}

/// Returns whether the log has both quorums without `node` and the `killed` nodes, also under the systems that its leader
/// may be about to propose: the one for the nodes that count as lost, and the one for when all but the killed are back.
fn can_lose(leader: &NodeStatus, killed: &[NodeId], node: NodeId) -> bool {
    let stays = |other: NodeId| other != node && !killed.contains(&other) && leader.votes(other.0);
    let mut configurations = leader.active_configurations();
    let (Some(goal), Some(present)) = (&leader.goal, configurations.last().cloned()) else {
        return false;
    };
    let wanted = goal.with_home(&leader.home, present.members());
    for lost in [goal.lost.iter().copied().map(NodeId).collect(), killed.to_vec()] {
        let derived = wanted.derive(present.members(), &lost, Some(present.spec()), &leader.round_trips());
        let proposal = derived.ok().map(|system| Proposal {
            system,
            ..present.proposal().clone()
        });
        configurations.extend(proposal.and_then(|proposal| present.followed_by(proposal).ok()));
    }
    Voters::new(&configurations, stays).missing_quorum().is_none()
}
