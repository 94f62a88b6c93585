//! The statuses of all nodes that this node reaches, which `/v1/cluster` and `/v1/what-if` both start from.

use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use client::survey::cluster_status::ClusterStatus;
use client::survey::keyspaces::{KeyspaceSummary, summarize_known};
use control::verdict::Verdict;
use quorum::local_reads::LocalReadModel;
use quorum::{Member, NodeId};
use settings::keyspace::DEFAULT;
use status::{KeyspaceStatus, NodeStatus};

use super::peers::{PeerKeyspaces, Peers};
use crate::calls::overviews::NodeOverview;
use crate::directory::AdminState;

/// The statuses of all reachable nodes. The responding node comes first.
pub(super) struct ClusterSurvey {
    /// The statuses of `default`. A node's number stands for its endpoint.
    pub(super) live: ClusterStatus,
    /// The same nodes, in the same order.
    nodes: Vec<NodeOverview>,
}

/// This node knows no configuration yet.
#[derive(Debug, thiserror::Error)]
#[error("this node has not read its disk yet, or belongs to no cluster")]
pub(super) struct NoClusterError;

impl IntoResponse for NoClusterError {
    fn into_response(self) -> Response {
        (StatusCode::SERVICE_UNAVAILABLE, format!("{self}\n")).into_response()
    }
}

impl ClusterSurvey {
    /// Collects the status of this node and of all connected peers.
    pub(super) async fn collect(default: &Arc<AdminState>, peers: &Peers) -> Result<ClusterSurvey, NoClusterError> {
        let others = peers.nodes(&default.requests.status()).await;
        let default = default.clone();
        let own = tokio::task::spawn_blocking(move || default.node_overview()).await;
        let own = own.map_err(|_| NoClusterError)?;

        // A peer may have failed since its response.
        let connected = own.default.status.connected_nodes();
        let overviews = others.iter();
        let mut nodes = vec![own];
        nodes.extend(
            overviews
                .filter(|it| connected.contains(&it.default.status.node))
                .cloned(),
        );
        let statuses = nodes.iter().map(|node| &node.default.status);
        let statuses = statuses.map(|status| (status.node.to_string(), status.clone()));
        let live = ClusterStatus::from_statuses(statuses.collect(), Vec::new()).map_err(|_| NoClusterError)?;
        Ok(ClusterSurvey { live, nodes })
    }

    /// Returns the responding node's status.
    pub(super) fn own(&self) -> &NodeStatus {
        &self.nodes[0].default.status
    }

    /// Returns what a node has reported about itself.
    pub(super) fn node(&self, node: NodeId) -> Option<&NodeOverview> {
        self.nodes.iter().find(|overview| overview.default.status.node == node)
    }

    /// Returns the regions of the members, in the order of the members.
    pub(super) fn regions(&self) -> Vec<String> {
        let mut regions: Vec<String> = Vec::new();
        for member in self.live.newest().members() {
            if !regions.contains(&member.region) {
                regions.push(member.region.clone());
            }
        }
        regions
    }

    /// Returns the shortest measured round-trip time between the nodes of each pair of regions, in microseconds.
    pub(super) fn round_trips(&self, regions: &[String]) -> Vec<Vec<Option<u64>>> {
        let (members, measured) = (self.live.newest().members(), self.live.round_trips());
        let connected = self.own().connected_nodes();
        let shortest = |from: &String, to: &String| {
            let pairs = members.iter().flat_map(|a| members.iter().map(move |b| (a, b)));
            let pairs = pairs.filter(|(a, b)| a.region == *from && b.region == *to && a.node != b.node);
            let is_up = |member: &&Member| member.region == *from && connected.contains(&member.node);
            // A region in which at most one node runs has no round trip within it.
            let is_single = from == to && members.iter().filter(is_up).count() < 2;
            pairs
                .filter_map(|(a, b)| measured.between(a, b))
                .min()
                .or(is_single.then_some(0))
        };
        let row = |from| regions.iter().map(|to| shortest(from, to)).collect();
        regions.iter().map(row).collect()
    }

    /// Returns the planner's model of local reads, if they are enabled for `default`.
    pub(super) fn everywhere(&self) -> Option<LocalReadModel> {
        let (reads, recent) = (&self.own().reads, &self.nodes[0].default.recent);
        reads.everywhere.then(|| reads.planned(recent.writes_per_second, None))
    }

    /// Summarises the keyspaces as `synod status` does. `own_list` has this node's entries, without `default`.
    pub(super) fn summarize_keyspaces(
        &self,
        default: &AdminState,
        own_list: &[KeyspaceStatus],
        peers: &PeerKeyspaces,
        verdict: Option<&Verdict>,
    ) -> Vec<KeyspaceSummary> {
        let own = self.own().node;
        let lists = self.live.nodes.iter().map(|(endpoint, status)| {
            let first = KeyspaceStatus {
                name: DEFAULT.to_owned(),
                ..KeyspaceStatus::of(status)
            };
            let others = match peers.by_node.get(&status.node) {
                Some(overview) => &overview.listed,
                None if status.node == own => own_list,
                None => &[],
            };
            (endpoint.as_str(), status, [&[first], others].concat())
        });
        let status_at = |name: &str, endpoint: &str| {
            let (_, NodeStatus { node, .. }) = self.live.nodes.iter().find(|(known, _)| known == endpoint)?;
            let replica = match name {
                DEFAULT => self.node(*node)?.default.clone(),
                _ if *node == own => default
                    .others
                    .as_ref()?
                    .directory
                    .open(name)
                    .ok()?
                    .admin_state
                    .replica_overview(),
                _ => peers.by_node.get(node)?.replicas.get(name)?.clone(),
            };
            Some((replica.status, replica.recent))
        };
        summarize_known(lists.collect(), verdict, &status_at)
    }
}
