//! Decides whether a change would harm the running cluster.
//!
//! A fault always has a remedy that works without a quorum, or is reported only while there is one. So no fault keeps
//! a cluster from being repaired. What the nodes cannot confirm is a warning.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use ipnet::IpNet;
use quorum::{Member, NodeId};
use serde::Deserialize;
use status::NodeStatus;
use storage::machine::FORMAT;
use transport::wire::VERSIONS;

use super::running::{RunningCluster, RunningNode};

const USE_CURRENT_VALUES: &str = "Use this region's current values";

/// The StatefulSet after the change.
#[derive(Debug)]
pub(super) struct Change {
    /// A node's name is this text, followed by the index of its pod.
    pub(super) name_prefix: String,
    /// `None` if the change leaves the number of pods as it is.
    pub(super) pod_count: Option<u8>,
    /// The pods whose settings are known.
    pub(super) pods: Vec<NewPod>,
    /// Empty if the pods may connect to any address.
    pub(super) peer_ranges: Vec<IpNet>,
    pub(super) assumed_compatibility: Option<String>,
}

/// A pod after the change.
#[derive(Debug)]
pub(super) struct NewPod {
    pub(super) index: u8,
    pub(super) node: NodeId,
    /// The start of its certificate's validity, as a Unix timestamp; `None` if that is still to be issued.
    pub(super) issued_at: Option<i64>,
    pub(super) identity: ClusterIdentity,
}

/// The part of a settings file that identifies a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(super) struct ClusterIdentity {
    cluster: String,
    #[serde(rename = "member")]
    members: BTreeSet<InitialMember>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
struct InitialMember {
    node: NodeId,
    name: String,
    address: String,
}

/// The reasons to reject a change, and what could not be checked.
#[derive(Debug, Default)]
pub(super) struct Verdict {
    pub(super) faults: Vec<String>,
    pub(super) warnings: Vec<String>,
}

pub(super) fn judge(change: &Change, running: &RunningCluster) -> Verdict {
    let mut verdict = Verdict::default();
    verdict.faults.extend(check_compatibility(change, running));

    let informed = running.nodes.iter().filter(|node| node.status.newest().is_some());
    let Some(best) = informed.max_by_key(|node| (!node.status.is_excluded(), node.status.epoch, node.status.applied))
    else {
        if !running.is_absent() {
            let failure = &running.failure;
            let warning = format!("no running node has told its members, so only the settings are checked: {failure}");
            verdict.warnings.push(warning);
        }
        return verdict;
    };
    if let Some(fault) = check_identity(change, running, &best.status) {
        verdict.faults.push(fault);
        return verdict;
    }

    check_dropped_pods(change, running, &best.status, &mut verdict);
    let pods = change.pods.iter();
    (verdict.faults).extend(pods.filter_map(|pod| check_pod(change, pod, running, best)));
    check_peer_ranges(change, running, &best.status, &mut verdict);
    verdict.faults.extend(running.nodes.iter().find_map(check_version));
    verdict
}

impl Change {
    /// Returns the index of the pod that has this node, or `None` for a node of another region.
    fn index_of(&self, name: &str) -> Option<u8> {
        name.strip_prefix(&self.name_prefix)?.parse().ok()
    }

    fn drops(&self, name: &str) -> bool {
        self.index_of(name)
            .zip(self.pod_count)
            .is_some_and(|(index, count)| index >= count)
    }
}

impl ClusterIdentity {
    pub(super) fn new(cluster: &str, members: &[Member]) -> ClusterIdentity {
        let members = members.iter().map(|member| InitialMember {
            node: member.node,
            name: member.name.clone(),
            address: member.address.clone(),
        });
        ClusterIdentity {
            cluster: cluster.to_owned(),
            members: members.collect(),
        }
    }
}

fn check_compatibility(change: &Change, running: &RunningCluster) -> Option<String> {
    let assumed = change.assumed_compatibility.as_ref()?;
    let installed = running.installed.as_ref()?.compatibility.as_ref()?;
    (installed != assumed).then(|| {
        format!(
            "this installation would get the defaults of {assumed}, which can lock out clients and compact its \
             history. See \"Installations from 0.7.0\" in docs/upgrading.md"
        )
    })
}

/// Finds values of another cluster or region.
fn check_identity(change: &Change, running: &RunningCluster, status: &NodeStatus) -> Option<String> {
    let (name, cluster, prefix) = (&status.name, &status.cluster, &change.name_prefix);
    if change.index_of(name).is_none() {
        return Some(format!(
            "{name} runs here, but the pods would be {prefix}N. {USE_CURRENT_VALUES}"
        ));
    }
    let new = &change.pods.first()?.identity;
    if new.cluster != *cluster {
        let other = &new.cluster;
        return Some(format!(
            "the cluster {cluster} runs here, not {other}. {USE_CURRENT_VALUES}"
        ));
    }

    // Settings that are installed already change nothing. To edit them on purpose, the user deletes their ConfigMap.
    let installed = running.installed.as_ref()?.identity.as_ref()?;
    let first = ClusterIdentity::new(cluster, &status.genesis.as_ref()?.members);
    if *new == first {
        return None;
    }
    let InitialMember { node, name, address } = new.members.symmetric_difference(&installed.members).next()?;
    Some(format!(
        "the initial members would change, among them {name} (node {node}, {address}). Keep regions, network and \
         domain as they were at the bootstrap, and grow with addedRegions and addedNodes"
    ))
}

fn check_dropped_pods(change: &Change, running: &RunningCluster, status: &NodeStatus, verdict: &mut Verdict) {
    // A configuration needs its members until it is retired.
    let members = (status.configurations.iter()).flat_map(|known| &known.configuration.members);
    let dropped = members.filter(|member| change.drops(&member.name));
    for (node, name) in BTreeMap::from_iter(dropped.map(|member| (member.node, &member.name))) {
        let is_up = responds(running, node) || status.member(node).is_some_and(|member| member.connected);
        let text = format!(
            "{name} is a member, but its pod would be deleted. {USE_CURRENT_VALUES}, or first run: synod member \
             remove {name}"
        );
        if is_up || status.has_healthy_leader() {
            verdict.faults.push(text);
        } else {
            verdict.warnings.push(text);
        }
    }

    for RunningNode { status, .. } in &running.nodes {
        let keyspaces = status.needed_by.as_deref().unwrap_or_default().join(", ");
        if change.drops(&status.name) && !keyspaces.is_empty() {
            verdict.faults.push(format!(
                "{} was removed, but these keyspaces still need its pod: {keyspaces}. Wait until `synod keyspace \
                 list` shows no more changes",
                status.name
            ));
        }
    }
}

/// Finds a pod that would get another member's number, or bring a removed node back.
fn check_pod(change: &Change, pod: &NewPod, running: &RunningCluster, best: &RunningNode) -> Option<String> {
    let (name, node) = (format!("{}{}", change.name_prefix, pod.index), pod.node);
    let members = best.status.newest_members();
    let related = members
        .iter()
        .filter(|member| member.name == name || member.node == node);
    match Vec::from_iter(related)[..] {
        [] => {}
        [member] if member.name == name && member.node == node => return None,
        [member, ..] => {
            return Some(format!(
                "{name} would be node {node}, but the member {} is node {}. {USE_CURRENT_VALUES}",
                member.name, member.node
            ));
        }
    }

    let is_barred = pod.issued_at? < *best.requirements.admitted_since.get(&node)?;
    let returns = change.pod_count.is_some() && !responds(running, node);
    (is_barred && returns && best.status.has_healthy_leader()).then(|| {
        format!(
            "{name} was removed, so its pod would never become ready. {USE_CURRENT_VALUES}, or to add it again, first \
             run: synod member allow {node}"
        )
    })
}

fn responds(running: &RunningCluster, node: NodeId) -> bool {
    running.nodes.iter().any(|running| running.status.node == node)
}

fn check_peer_ranges(change: &Change, running: &RunningCluster, status: &NodeStatus, verdict: &mut Verdict) {
    for member in &status.members {
        let (name, Some(addresses)) = (&member.name, running.peer_addresses.get(&member.node)) else {
            continue;
        };
        let is_admitted = |address| change.peer_ranges.iter().any(|range| range.contains(address));
        match addresses.first() {
            None => verdict.warnings.push(format!(
                "peerRanges are not checked for {name}, because {} does not resolve",
                member.peer_address
            )),
            Some(_) if addresses.iter().any(is_admitted) => {}
            Some(address) => verdict.faults.push(format!(
                "the member {name} at {address} would be cut off. Add the range of its region to peerRanges"
            )),
        }
    }
}

/// Finds a node beside which this build cannot run, or whose data it may be unable to read.
fn check_version(node: &RunningNode) -> Option<String> {
    let (name, version, format) = (
        &node.status.name,
        &node.status.version,
        node.requirements.command_format,
    );
    if format > FORMAT {
        return Some(format!(
            "{name} runs {version}, whose data can have format {format}, but this image reads only up to {FORMAT}. \
             See \"Downgrading\" in docs/upgrading.md"
        ));
    }
    if crate::change::request::is_unsupported(version) {
        return Some(format!(
            "{name} runs {version}, which cannot run beside this image. Upgrade to 0.8.0 first. See docs/upgrading.md"
        ));
    }
    let mut spoken = node.status.members.iter().filter_map(|member| member.wire_version);
    let wire = spoken.find(|wire| !(VERSIONS.oldest..=VERSIONS.newest).contains(wire))?;
    Some(format!(
        "{name} runs {version} with wire version {wire}, but this image supports {VERSIONS}. See docs/upgrading.md"
    ))
}
