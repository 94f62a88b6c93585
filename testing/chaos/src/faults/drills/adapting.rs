//! The drill for goals that adapt: nodes are lost one after another, and the weights follow.

use quorum::NodeId;
use status::NodeStatus;

use super::{AUTOMATIC_RECOVERY, DrillError, Drills, RECOVERY_TIMEOUT};
use crate::cluster::leader;
use crate::key_history::Violation;
use crate::promise::{Domain, Verdict};

impl Drills {
    /// Kills replicas one after another, for as long as the verdict says that the clients' keyspace survives that. After
    /// each loss the leader must notice it, and whatever it then changes must keep the keyspace committing.
    pub(super) async fn successive_losses(&mut self, mut replicas: Vec<NodeId>) -> Result<(), DrillError> {
        self.random.shuffle(&mut replicas);
        let cluster = &self.context.cluster;
        let mut killed: Vec<NodeId> = Vec::new();
        for node in replicas {
            let name = cluster.plan.client_keyspace();
            let works = |verdict: &Verdict| verdict.is_working(name);
            let verdict = self.await_verdict(node, "the clients' keyspace works", works).await?;
            if verdict.tolerated(name, Domain::Node) == 0 {
                continue;
            }
            self.context.record_fault("a loss to adapt to", &format!("node {node}"));
            cluster.process(node).kill();
            killed.push(node);
            let is_noticed = |status: &NodeStatus| {
                let lost = status.goal.iter().flat_map(|goal| &goal.lost);
                !status.is_changing() && lost.copied().any(|lost| lost == node)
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
