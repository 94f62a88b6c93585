//! Reads the cluster's state from the nodes of this region.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail};
use http::StatusCode;
use plan::keyspace::KeyspaceListing;
use plan::verdict::Verdict;
use plan::{BackupState, ClusterState, GoalState, KeyspaceState, RecoveryState};
use quorum::{Configuration, NodeId, Proposal};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::task::JoinSet;

use crate::Operator;
use crate::nodes::{Node, StoredValue};
use crate::request::{get, get_verdict, list_keyspaces};

/// The responses of a node that does not serve a keyspace: it is not open, not known yet, or placed in other regions.
const NOT_SERVED: [StatusCode; 3] = [
    StatusCode::SERVICE_UNAVAILABLE,
    StatusCode::NOT_FOUND,
    StatusCode::MISDIRECTED_REQUEST,
];

/// One of the operator's keys, and the cluster's state immediately after that key was read.
pub(crate) struct ClusterView<T> {
    /// Reading the key needs a quorum; the other fields do not.
    pub(crate) stored: Result<StoredValue<T>>,
    pub(crate) synod: ClusterState,
    pub(crate) listed: Vec<KeyspaceListing>,
    /// The nodes that respond, the most up to date first.
    pub(crate) nodes: Vec<Node>,
}

/// The fields of `GET /v1/status` that the operator uses.
#[derive(Deserialize)]
struct Status {
    leader: Option<u64>,
    healthy: bool,
    short_of_votes: bool,
    abstaining: BTreeMap<u64, String>,
    draining: bool,
    may_stop: Option<u64>,
    epoch: u64,
    configurations: Vec<ConfigurationEntry>,
    members: Vec<Peer>,
    home: String,
    goal: Option<GoalState>,
    backup: Option<BackupState>,
    recovery: Option<RecoveryState>,
}

#[derive(Deserialize)]
struct ConfigurationEntry {
    configuration: Proposal,
}

#[derive(Deserialize)]
struct Peer {
    node: u64,
    connected: bool,
}

impl<T: DeserializeOwned + Default> ClusterView<T> {
    /// `key` is the name of the operator's key.
    pub(crate) async fn read(operator: &Operator, key: &str) -> Result<ClusterView<T>> {
        let ranked = rank_nodes(operator.workload.nodes().await?).await?;
        let (statuses, mut nodes): (Vec<Status>, Vec<Node>) = ranked.into_iter().unzip();
        if operator.node_client.has_named_token() {
            nodes.iter_mut().for_each(|node| node.has_token = true);
        }
        let best = nodes.first().context("no node of this region is running")?;
        let stored = operator.node_client.read(best, key).await;
        let stored = stored.context("cannot read the operators' shared key");
        let latest = status(best).await?;
        // The nodes record a recovery one by one, so the best node may not have it yet.
        let recovery = [&latest]
            .into_iter()
            .chain(&statuses)
            .find_map(|status| status.recovery.clone());
        let default = latest.into_keyspace("default")?;
        let listed: Vec<KeyspaceListing> = list_keyspaces(&best.admin_endpoint()).await?.json()?;
        let mut others = Vec::new();
        let mut placements = BTreeMap::new();
        for keyspace in &listed {
            if keyspace.name != "default" && keyspace.deleted.is_none() {
                others.extend(read_keyspace(&nodes, &keyspace.name).await?);
                let placement = keyspace.placement.as_ref();
                placements.extend(placement.map(|placement| (keyspace.name.clone(), placement.regions.clone())));
            }
        }
        let synod = ClusterState {
            default,
            others,
            placements,
            permits: permits(best).await?,
            has_admin_token: nodes.iter().any(|node| node.has_token),
            recovery,
        };
        Ok(ClusterView {
            stored,
            synod,
            listed,
            nodes,
        })
    }
}

/// Returns the nodes that respond. Members that serve clients and have a leader come first, ordered by epoch and by how
/// many peers they reach.
async fn rank_nodes(nodes: Vec<Node>) -> Result<Vec<(Status, Node)>> {
    let results = nodes.into_iter().map(inspect).collect::<JoinSet<_>>().join_all().await;
    // The same error is reported each time, so that the resource's status does not change.
    let errors = results.iter().filter_map(|result| result.as_ref().err());
    let error = errors.map(|error| format!("{error:#}")).min();
    let mut responses: Vec<(Status, Node)> = results.into_iter().flatten().collect();
    if let Some(error) = error.filter(|_| responses.is_empty()) {
        bail!("no node of this region responds: {error}");
    }
    responses.sort_by_key(|(status, node)| {
        let serves = status.may_stop.is_none() && !status.draining;
        std::cmp::Reverse((
            serves,
            status.commits(),
            status.epoch,
            status.present().count(),
            node.http,
        ))
    });
    Ok(responses)
}

/// Reads a node's status and listeners.
async fn inspect(mut node: Node) -> Result<(Status, Node)> {
    let status = status(&node).await?;
    node.listeners = get(&node.admin_endpoint(), "/v1/listeners").await?.json()?;
    node.has_token = node.listeners.admin_token;
    Ok((status, node))
}

async fn status(node: &Node) -> Result<Status> {
    get(&node.admin_endpoint(), "/v1/status").await?.json()
}

/// Reads a keyspace's state from the first node that serves it. Returns `None` if no node of this region votes in it.
async fn read_keyspace(nodes: &[Node], name: &str) -> Result<Option<KeyspaceState>> {
    for node in nodes {
        let response = get(&node.admin_endpoint(), &format!("/keyspaces/{name}/v1/status")).await?;
        if !NOT_SERVED.contains(&response.code) {
            return response.json::<Status>()?.into_keyspace(name).map(Some);
        }
    }
    Ok(None)
}

async fn permits(node: &Node) -> Result<Vec<String>> {
    let response = get(&node.admin_endpoint(), "/v1/maintenance").await?;
    // Without a quorum the list is unavailable, but then no step that depends on it is planned.
    let list: Value = if response.code.is_success() {
        response.json()?
    } else {
        Value::Null
    };
    let permits = list["leaves"].as_array().into_iter().flatten();
    Ok(permits
        .filter_map(|permit| permit["node"].as_str())
        .map(str::to_owned)
        .collect())
}

/// Returns the verdict of the first of these nodes that gives one.
pub(crate) async fn read_verdict(nodes: &[Node]) -> Option<Verdict> {
    for node in nodes {
        if let Ok(verdict) = get_verdict(&node.admin_endpoint())
            .await
            .and_then(|response| response.json())
        {
            return Some(verdict);
        }
    }
    None
}

/// Returns the metrics of the nodes that respond.
pub(crate) async fn read_metrics(nodes: &[Node]) -> Vec<String> {
    let mut pages = Vec::new();
    for node in nodes {
        if let Ok(response) = get(&node.admin_endpoint(), "/metrics").await {
            pages.push(response.text);
        }
    }
    pages
}

impl Status {
    fn commits(&self) -> bool {
        self.leader.is_some() && self.healthy && !self.short_of_votes
    }

    fn present(&self) -> impl Iterator<Item = NodeId> {
        let present = self
            .members
            .iter()
            .filter(|peer| peer.connected && !self.abstaining.contains_key(&peer.node));
        present.map(|peer| NodeId(peer.node))
    }

    fn into_keyspace(self, name: &str) -> Result<KeyspaceState> {
        let (present, commits) = (self.present().collect(), self.commits());
        let configurations = self
            .configurations
            .into_iter()
            .map(|known| Configuration::new(known.configuration));
        let mut earlier = configurations.collect::<Result<Vec<_>, _>>()?;
        Ok(KeyspaceState {
            name: name.to_owned(),
            newest: earlier
                .pop()
                .with_context(|| format!("the node is still replaying the log of {name}"))?,
            earlier,
            present,
            leader: self.leader.map(NodeId),
            commits,
            disk_full: self.abstaining.values().any(|reason| reason == "disk_full"),
            home: self.home,
            goal: self.goal,
            backup: self.backup,
        })
    }
}
