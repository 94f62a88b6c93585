//! Fetches the state of the other nodes for the console, by calls.
//!
//! A node measures only its own round-trip times, only a leader knows what blocks its keyspace, and a node has no
//! status of the keyspaces that are placed elsewhere.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use quorum::NodeId;
use status::NodeStatus;
use tokio::task::JoinSet;
use transport::PeerAddress;

use super::shared_fetch::{Freshness, SharedFetch};
use crate::calls::overviews::{KeyspacesOverview, NodeOverview};
use crate::calls::{self, CallClient};

/// How long a request waits for the peers. It exceeds the timeout of the call `Overview`.
const REFRESH_WAIT: Duration = Duration::from_secs(2);
const NODES_MAX_AGE: Duration = Duration::from_secs(1);
/// The keyspaces are fetched less often the more there are, which bounds the traffic.
const KEYSPACES_MAX_AGE: Duration = Duration::from_secs(2);
const MAX_AGE_PER_KEYSPACE: Duration = Duration::from_millis(20);
/// Keeps a response far below the limit of a call.
const KEYSPACES_PER_CALL: usize = 50;

/// The responses of the connected peers about the keyspaces other than `default`.
#[derive(Default)]
pub(super) struct PeerKeyspaces {
    asked: Vec<String>,
    pub(super) by_node: BTreeMap<NodeId, KeyspacesOverview>,
}

/// The recent responses of the other nodes.
pub(super) struct Peers {
    /// `None` in tests without a transport.
    caller: Option<CallClient>,
    nodes: SharedFetch<Vec<NodeOverview>>,
    keyspaces: SharedFetch<PeerKeyspaces>,
}

impl Peers {
    pub(super) fn new(caller: Option<CallClient>) -> Peers {
        Peers {
            caller,
            nodes: SharedFetch::default(),
            keyspaces: SharedFetch::default(),
        }
    }

    /// Returns what the peers say about themselves. `own` is this node's status of `default`.
    pub(super) async fn nodes(&self, own: &NodeStatus) -> Arc<Vec<NodeOverview>> {
        let Some(caller) = self.caller.clone() else {
            return Arc::default();
        };
        let freshness = Freshness {
            max_age: NODES_MAX_AGE,
            max_wait: REFRESH_WAIT,
        };
        let fetch = fetch_nodes(caller.connected_peers(own), caller, own.cluster_id);
        self.nodes.get(freshness, |_| true, fetch).await.unwrap_or_default()
    }

    /// Returns what the peers say about the keyspaces with these names.
    pub(super) async fn keyspaces(&self, own: &NodeStatus, names: &[String]) -> Arc<PeerKeyspaces> {
        let Some(caller) = self.caller.clone().filter(|_| !names.is_empty()) else {
            return Arc::default();
        };
        let count = u32::try_from(names.len()).unwrap_or(u32::MAX);
        let freshness = Freshness {
            max_age: KEYSPACES_MAX_AGE.max(MAX_AGE_PER_KEYSPACE * count),
            max_wait: REFRESH_WAIT,
        };
        let fetch = fetch_keyspaces(caller.connected_peers(own), caller, names.to_vec());
        let fetched = self.keyspaces.get(freshness, |known| known.asked == names, fetch);
        fetched.await.unwrap_or_default()
    }
}

async fn fetch_nodes(peers: Vec<PeerAddress>, caller: CallClient, cluster_id: u64) -> Vec<NodeOverview> {
    let responses = caller.call_all(&peers, calls::Overview).join_all().await;
    let mut overviews = Vec::from_iter(responses.into_iter().filter_map(|(_, response)| Some(*response.ok()?)));
    overviews.retain(|overview| overview.default.status.cluster_id == cluster_id);
    overviews.sort_by_key(|overview| overview.default.status.node);
    overviews
}

async fn fetch_keyspaces(peers: Vec<PeerAddress>, caller: CallClient, asked: Vec<String>) -> PeerKeyspaces {
    let calls = peers.into_iter().map(|peer| {
        let (caller, names) = (caller.clone(), asked.clone());
        async move {
            let mut all = KeyspacesOverview::default();
            for batch in names.chunks(KEYSPACES_PER_CALL) {
                let Ok(some) = caller.call(&peer, calls::KeyspaceOverviews(batch.to_vec())).await else {
                    break;
                };
                all.listed.extend(some.listed);
                all.replicas.extend(some.replicas);
            }
            (peer.node, all)
        }
    });
    let by_node = JoinSet::from_iter(calls).join_all().await.into_iter().collect();
    PeerKeyspaces { asked, by_node }
}

/// Returns the address of a node's console, unless only the node's own machine can reach it. `peer_address` is the
/// node's address in the configuration.
pub(super) fn console_url(peer_address: &str, admin_address: SocketAddr, has_tls: bool) -> Option<String> {
    let (host, _) = peer_address.rsplit_once(':')?;
    let (ip, port) = (admin_address.ip(), admin_address.port());
    let is_local = host == "localhost" || peer_address.parse().is_ok_and(|it: SocketAddr| it.ip().is_loopback());
    let scheme = if has_tls { "https" } else { "http" };
    if ip.is_unspecified() {
        return Some(format!("{scheme}://{host}:{port}/console/"));
    }
    (is_local || !ip.is_loopback()).then(|| format!("{scheme}://{admin_address}/console/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_console_has_a_url_unless_it_is_private_to_another_machine() {
        for (peer, admin, has_tls, expected) in [
            ("db1:7400", "0.0.0.0:9000", true, Some("https://db1:9000/console/")),
            ("[fd00::1]:7400", "[::]:80", false, Some("http://[fd00::1]:80/console/")),
            (
                "db1:7400",
                "10.0.0.1:7480",
                false,
                Some("http://10.0.0.1:7480/console/"),
            ),
            (
                "localhost:7400",
                "127.0.0.1:7480",
                false,
                Some("http://127.0.0.1:7480/console/"),
            ),
            ("db1:7400", "127.0.0.1:7480", false, None),
        ] {
            let url = console_url(peer, admin.parse().expect("an address"), has_tls);
            assert_eq!(url.as_deref(), expected);
        }
    }
}
