//! Placements in a round: moves the clients' keyspace between regions, and checks that the other nodes erase it.

use std::time::Duration;

use quorum::NodeId;
use status::{KeyspaceStatus, PlacementStatus};
use test_common::random::Random;

use super::FaultContext;
use crate::cluster::split_arguments;
use crate::key_history::Violation;
use crate::node_process::NodeState;
use crate::plan::{KEYSPACE, REGIONS, RoundPlan};
use crate::sabotage::DeliberateBug;

const RESIDENCY: &str = "no node outside the placement has the keyspace";

/// The timeout of the command. The command itself would wait longer for the move, but a stored placement needs no
/// command to take effect. So the next placement often comes in the middle of a move.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(8);
const POLL_INTERVAL: Duration = Duration::from_millis(300);

impl FaultContext {
    /// Places the clients' keyspace in one or two random regions, or on all nodes.
    pub(super) async fn change_placement(&self, random: &mut Random) {
        let count = *random.pick(&[0, 1, 1, 2, 2]);
        self.place(count, random).await;
    }

    /// Places the clients' keyspace in `count` random regions, or on all nodes if `count` is 0.
    async fn place(&self, count: usize, random: &mut Random) {
        let mut regions = REGIONS.to_vec();
        random.shuffle(&mut regions);
        regions.truncate(count);
        let target = match regions.first() {
            Some(home) => format!("--regions {} --home {home}", regions.join(",")),
            None => "--all-nodes".to_owned(),
        };
        let risks = "--accept-risk one-disk --accept-risk one-zone --accept-risk one-region";
        let mut has_goal = self
            .cluster
            .client_keyspace()
            .await
            .is_some_and(|shown| shown.goal.is_some());
        // The cluster rejects regions that cannot meet the goal, so some moves end the goal first.
        if has_goal && random.chance(300) {
            let arguments = split_arguments(&format!("keyspace goal {KEYSPACE} --none --timeout 700ms"));
            has_goal = !self.command("a goal ended", &arguments, COMMAND_TIMEOUT).await;
        }
        let system = if has_goal { "" } else { "--system majority" };
        let command = format!("keyspace place {KEYSPACE} {target} {system} {risks} --timeout 700ms");
        self.command("another placement", &split_arguments(&command), COMMAND_TIMEOUT)
            .await;
    }

    /// Waits until the clients' keyspace is in fewer than all regions, and the other nodes have reported that they have
    /// erased it. Then checks the members and the data directories. The caller enforces a timeout.
    pub(super) async fn check_residency(&self, random: &mut Random, sabotage: Option<DeliberateBug>) {
        loop {
            let members = self.cluster.nodes_in(&NodeState::MEMBERS);
            let has_copy = |name: &String| members.iter().any(|node| self.cluster.process(*node).name() == *name);
            let shown = self.cluster.client_keyspace().await;
            match shown.as_ref().map(|shown| (shown, shown.placement.as_ref())) {
                Some((_, placed)) if placed.is_none_or(|placed| placed.regions.is_empty()) => {
                    self.place(2, random).await
                }
                // A node that was removed from the cluster never reports an erasure.
                Some((shown, Some(placed))) if placed.met && !placed.unerased.iter().any(has_copy) => {
                    return self.check_outside_nodes(shown, placed, sabotage);
                }
                _ => {}
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn check_outside_nodes(&self, shown: &KeyspaceStatus, placed: &PlacementStatus, sabotage: Option<DeliberateBug>) {
        let members = self.cluster.nodes_in(&NodeState::MEMBERS);
        for node in members.into_iter().filter(|node| !is_inside(*node, &placed.regions)) {
            let process = self.cluster.process(node);
            let directory = process.keyspace_directory(shown.number);
            if sabotage == Some(DeliberateBug::KeptReplica) {
                // If this fails, the sabotage goes undetected, and its test fails.
                let _ = std::fs::create_dir_all(&directory);
            }
            let found = if shown.members.contains(&process.name()) {
                "is a member".to_owned()
            } else if directory.exists() {
                format!("has {}", directory.display())
            } else {
                continue;
            };
            let text = format!("{KEYSPACE} is placed in {:?}, but node {node} {found}", placed.regions);
            self.history.report_violation(Violation::new(RESIDENCY, text));
        }
    }

    /// Returns the nodes that are up, and within the placement of the clients' keyspace.
    pub(crate) async fn running_replicas(&self) -> Vec<NodeId> {
        let mut nodes = self.cluster.nodes_in(&[NodeState::Up]);
        if self.cluster.plan.placements
            && let Some(placed) = self.cluster.client_keyspace().await.and_then(|shown| shown.placement)
        {
            nodes.retain(|node| is_inside(*node, &placed.regions));
        }
        nodes
    }
}

fn is_inside(node: NodeId, regions: &[String]) -> bool {
    regions.is_empty() || regions.iter().any(|region| region == RoundPlan::region(node))
}
