//! Injects faults into keyspace directories (S2): either one node loses them permanently, or a majority of nodes
//! temporarily start without them, as if a volume were not mounted.

use std::time::Duration;

use quorum::{NodeId, Proposal};
use test_common::random::Random;

use super::FaultContext;
use crate::node_process::NodeState;

impl FaultContext {
    /// Returns whether all keyspaces have adopted the members of the cluster's `newest` configuration, and meet
    /// their placements.
    pub(super) async fn have_keyspaces_followed(&self, newest: &Proposal) -> bool {
        if !self.cluster.plan.has_keyspaces() {
            return true;
        }
        let list = self.cluster.keyspaces().await;
        let Some((default, others)) = list.split_first() else {
            return false;
        };
        for shown in others.iter().filter(|shown| shown.deleted.is_none()) {
            let settled = self
                .cluster
                .leader_status(shown)
                .await
                .filter(|leader| !leader.is_changing());
            let is_moving = shown.placement.as_ref().is_some_and(|placed| !placed.met);
            if is_moving || shown.following.is_some() || settled.is_none_or(|leader| leader.epoch != shown.epoch) {
                return false;
            }
        }
        default.epoch == newest.epoch.0
    }

    /// Deletes the directory of one keyspace on a reserved node, or all of `keyspaces/`, and restarts the node.
    pub(super) async fn lose_directories(&self, node: NodeId, random: &mut Random) -> anyhow::Result<()> {
        let list = self.cluster.keyspaces().await;
        let one = (list.len() > 1 && random.chance(500)).then(|| random.pick(&list[1..]));
        let which = one.map_or("all keyspaces", |shown| &shown.name);
        self.record_fault("folders lost", &format!("node {node}, {which}"));
        {
            let mut process = self.cluster.process(node);
            process.state = NodeState::Down;
            process.lose_keyspaces(one.map(|shown| shown.number));
        }
        self.cluster.restart(node, None)
    }

    /// Returns the keyspaces whose directory a node reports as missing. Returns `None` if the node does not respond, or
    /// if the result is not final yet because the node has keyspaces that are unserved only for other reasons.
    pub(super) async fn missing_directories(&self, node: NodeId) -> Option<Vec<String>> {
        let list = self.cluster.keyspaces_at(node).await?;
        let living = list
            .into_iter()
            .filter(|shown| shown.deleted.is_none() && !shown.remote);
        let unserved: Vec<(String, String)> = living.filter_map(|shown| Some((shown.name, shown.unserved?))).collect();
        let is_missing = |(_, reason): &(String, String)| reason.contains("is missing");
        let is_sure = unserved.is_empty() || unserved.iter().any(is_missing);
        is_sure.then(|| unserved.into_iter().filter(is_missing).map(|(name, _)| name).collect())
    }

    /// Restarts a majority of nodes without their `keyspaces/` directory, as if its volume were not mounted, and puts
    /// the directory back a few seconds later.
    pub(super) async fn unmount(&self, random: &mut Random) -> anyhow::Result<()> {
        let mut victims = self.cluster.nodes_in(&[NodeState::Up]);
        random.shuffle(&mut victims);
        victims.truncate(victims.len() / 2 + 1);
        self.record_fault("volumes not mounted", &format!("{victims:?}"));
        for node in &victims {
            self.cluster.process(*node).unmount();
            self.cluster.restart(*node, None)?;
        }
        let span = random.duration_between(Duration::from_secs(1), Duration::from_secs(4));
        self.sleep(span).await;
        victims.iter().try_for_each(|node| self.cluster.process(*node).mount())
    }
}
