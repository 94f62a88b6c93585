//! The cluster as the nodes of this region see it.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use http::StatusCode;
use plan::keyspace::Listed;
use plan::{Log, Synod};
use quorum::{Configuration, NodeId, Proposal};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::task::JoinSet;

use crate::Operator;
use crate::nodes::{Node, Stored};
use crate::request::get;

/// One of the operator's keys, and the cluster right after it was read.
pub(crate) struct View<T> {
    /// The key needs a quorum, the rest does not.
    pub(crate) stored: Result<Stored<T>>,
    pub(crate) synod: Synod,
    pub(crate) listed: Vec<Listed>,
    /// The nodes that answer, the best informed first.
    pub(crate) nodes: Vec<Node>,
}

/// `GET /v1/status`, as far as it is needed. Fields with a default are missing in older builds.
#[derive(Deserialize)]
struct Status {
    leader: Option<u64>,
    healthy: bool,
    #[serde(default)]
    short_of_votes: bool,
    #[serde(default)]
    abstaining: BTreeMap<u64, String>,
    draining: bool,
    may_stop: Option<u64>,
    epoch: u64,
    configurations: Vec<Configured>,
    members: Vec<Peer>,
}

#[derive(Deserialize)]
struct Configured {
    configuration: Proposal,
}

#[derive(Deserialize)]
struct Peer {
    node: u64,
    connected: bool,
}

impl<T: DeserializeOwned + Default> View<T> {
    /// `key` is the name of the operator's key.
    pub(crate) async fn read(operator: &Operator, key: &str) -> Result<View<T>> {
        let nodes = ranked(operator.workload.nodes().await?).await;
        let best = nodes.first().context("no node of this region answers")?;
        let stored = operator.access.read(best, key).await;
        let stored = stored.context("the operators' key cannot be read");
        let default = status(best).await?.into_log("default")?;
        let listed: Vec<Listed> = get(best.http, "/v1/keyspaces").await?.json()?;
        let mut others = Vec::new();
        for keyspace in &listed {
            if keyspace.name != "default" && keyspace.deleted.is_none() {
                others.extend(log(&nodes, &keyspace.name).await?);
            }
        }
        let synod = Synod {
            default,
            others,
            leaves: leaves(best).await?,
            takes_changes: nodes.iter().any(|node| node.has_token),
        };
        Ok(View {
            stored,
            synod,
            listed,
            nodes,
        })
    }
}

/// The nodes that answer: first members that serve clients and have a leader, and of those the one that hears most.
async fn ranked(nodes: Vec<Node>) -> Vec<Node> {
    let asked = nodes
        .into_iter()
        .map(async |node| Some((status(&node).await.ok()?, node)));
    let answers = asked.collect::<JoinSet<_>>().join_all().await;
    let mut answers: Vec<(Status, Node)> = answers.into_iter().flatten().collect();
    answers.sort_by_key(|(status, node)| {
        let serves = status.may_stop.is_none() && !status.draining;
        std::cmp::Reverse((
            serves,
            status.commits(),
            status.epoch,
            status.present().count(),
            node.http,
        ))
    });
    answers.into_iter().map(|(_, node)| node).collect()
}

async fn status(node: &Node) -> Result<Status> {
    get(node.http, "/v1/status").await?.json()
}

/// A keyspace's log, at the first node that serves it. If none does, no node of this region votes in it.
async fn log(nodes: &[Node], name: &str) -> Result<Option<Log>> {
    for node in nodes {
        let answer = get(node.http, &format!("/keyspaces/{name}/v1/status")).await?;
        if ![StatusCode::SERVICE_UNAVAILABLE, StatusCode::NOT_FOUND].contains(&answer.code) {
            return answer.json::<Status>()?.into_log(name).map(Some);
        }
    }
    Ok(None)
}

async fn leaves(node: &Node) -> Result<Vec<String>> {
    let answer = get(node.http, "/v1/absence").await?;
    // Older builds know no leaves. Without a quorum there is no list, and nothing is planned that needs it.
    let list: Value = if answer.code.is_success() {
        answer.json()?
    } else {
        Value::Null
    };
    let leaves = list["leaves"].as_array().into_iter().flatten();
    Ok(leaves
        .filter_map(|leave| leave["node"].as_str())
        .map(str::to_owned)
        .collect())
}

/// When the first certificate of these nodes expires, in seconds since 1970.
pub(crate) async fn first_expiry(nodes: &[Node]) -> Option<i64> {
    let mut times = Vec::new();
    for node in nodes {
        let metrics = get(node.http, "/metrics")
            .await
            .map_or_else(|_| String::new(), |answer| answer.text);
        let lines = metrics
            .lines()
            .filter(|line| line.starts_with("synod_tls_certificate_expiry_timestamp_seconds{"));
        times.extend(lines.filter_map(|line| line.rsplit(' ').next()?.parse::<i64>().ok()));
    }
    times.into_iter().min()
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

    fn into_log(self, name: &str) -> Result<Log> {
        let (present, commits) = (self.present().collect(), self.commits());
        let configurations = self
            .configurations
            .into_iter()
            .map(|known| Configuration::new(known.configuration));
        let mut earlier = configurations.collect::<Result<Vec<_>, _>>()?;
        Ok(Log {
            name: name.to_owned(),
            newest: earlier
                .pop()
                .with_context(|| format!("the node is still reading the log of {name}"))?,
            earlier,
            present,
            leader: self.leader.map(NodeId),
            commits,
            disk_full: self.abstaining.values().any(|reason| reason == "disk_full"),
        })
    }
}
