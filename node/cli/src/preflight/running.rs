//! Collects what the running pods and the installed ConfigMaps tell about the cluster.

use std::collections::BTreeMap;
use std::fs;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use client::admin_http::{get, get_unverified};
use client::connection::TlsOptions;
use quorum::NodeId;
use serde::Deserialize;
use status::NodeStatus;

use super::Arguments;
use super::verdict::ClusterIdentity;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The cluster before the change.
#[derive(Debug, Default)]
pub(super) struct RunningCluster {
    /// The responses of this region's pods.
    pub(super) nodes: Vec<RunningNode>,
    /// The last reason why a pod has not responded.
    pub(super) failure: String,
    /// The IP addresses behind the peer addresses of the members in other regions that a pod is connected to.
    pub(super) peer_addresses: BTreeMap<NodeId, Vec<IpAddr>>,
    pub(super) installed: Option<InstalledRelease>,
}

/// A response from `/v1/status`.
#[derive(Debug, Default)]
pub(super) struct RunningNode {
    pub(super) status: NodeStatus,
    pub(super) requirements: Requirements,
}

/// What a node requires of the nodes that replace or join it.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Requirements {
    /// The newest format of commands that the node may have written.
    pub(super) command_format: u8,
    /// For each removed or revoked node, the start of validity from which on its certificates may join.
    pub(super) admitted_since: BTreeMap<NodeId, i64>,
}

/// The content of the installed ConfigMaps.
#[derive(Debug, Default)]
pub(super) struct InstalledRelease {
    /// `None` if the ConfigMap of the settings is missing.
    pub(super) identity: Option<ClusterIdentity>,
    /// `None` if the ConfigMap of the region is missing, and empty if that does not record it.
    pub(super) compatibility: Option<String>,
}

impl RunningCluster {
    pub(super) fn survey(arguments: &Arguments, certificate: &TlsOptions) -> RunningCluster {
        let mut cluster = RunningCluster {
            installed: arguments.installed.as_deref().and_then(InstalledRelease::read),
            ..RunningCluster::default()
        };

        // The NetworkPolicy that admits this pod is as new as the pod, and may not be in effect yet.
        let deadline = Instant::now() + arguments.wait;
        loop {
            let addresses = Vec::from_iter(arguments.running.iter().flat_map(|name| resolve(name)));
            cluster.failure = format!("{} has no address", arguments.running.join(", "));
            for response in in_parallel(&addresses, |address| fetch(*address, certificate)) {
                match response {
                    Ok(node) => cluster.nodes.push(node),
                    Err(error) => cluster.failure = format!("{error:#}"),
                }
            }
            let is_absent = addresses.is_empty() && cluster.is_absent();
            if is_absent || !cluster.nodes.is_empty() || Instant::now() >= deadline {
                break;
            }
            thread::sleep(RETRY_DELAY);
        }

        if !arguments.peer_range.is_empty() {
            cluster.resolve_peers();
        }
        cluster
    }

    /// Returns whether nothing is installed.
    pub(super) fn is_absent(&self) -> bool {
        self.nodes.is_empty() && self.installed.is_none()
    }

    fn resolve_peers(&mut self) {
        let mut remote = BTreeMap::new();
        for RunningNode { status, .. } in &self.nodes {
            let connected = (status.members.iter()).filter(|member| member.connected && member.region != status.region);
            remote.extend(connected.map(|member| (member.node, member.peer_address.clone())));
        }
        let resolved = in_parallel(&Vec::from_iter(remote), |(node, address)| {
            (*node, resolve(address).iter().map(SocketAddr::ip).collect())
        });
        self.peer_addresses.extend(resolved);
    }
}

impl InstalledRelease {
    fn read(directory: &Path) -> Option<InstalledRelease> {
        let read = |key| fs::read_to_string(directory.join(key)).ok();
        let (settings, region) = (read("synod.toml"), read("region"));
        (settings.is_some() || region.is_some()).then(|| InstalledRelease {
            identity: settings.and_then(|text| toml::from_str(&text).ok()),
            compatibility: region.map(|_| read("compatibilityVersion").unwrap_or_default()),
        })
    }
}

fn resolve(name: &str) -> Vec<SocketAddr> {
    name.to_socket_addrs().map(Vec::from_iter).unwrap_or_default()
}

fn in_parallel<T: Sync, R: Send>(items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    thread::scope(|scope| {
        let threads = Vec::from_iter(items.iter().map(|item| scope.spawn(|| work(item))));
        threads.into_iter().filter_map(|thread| thread.join().ok()).collect()
    })
}

/// Reads a node's status. The change may turn TLS on or off or replace its CA, so the new settings do not tell how to
/// connect. The request carries no secret, and its response can only reject a change, so it needs no verification.
fn fetch(address: SocketAddr, certificate: &TlsOptions) -> anyhow::Result<RunningNode> {
    const PATH: &str = "/v1/status";
    let encrypted = |trust| get_unverified(&format!("https://{address}"), PATH, trust, REQUEST_TIMEOUT);
    let anonymous = TlsOptions::default();
    let body = encrypted(&anonymous).or_else(|first| {
        get(&format!("http://{address}"), PATH, REQUEST_TIMEOUT)
            .or_else(|plain| encrypted(certificate).map_err(|_| plain))
            .map_err(|plain| {
                if plain.unavailable_reason().is_some() {
                    plain
                } else {
                    first
                }
            })
    })?;
    Ok(RunningNode {
        status: serde_json::from_str(&body)?,
        requirements: serde_json::from_str(&body)?,
    })
}
