//! Links fail while the nodes keep running: the three scenarios of Omni-Paxos (Ng, Haridi and Carbone, 2023), and what
//! an administrator sees of them.

use std::time::Duration;

use proto::etcdserverpb::RangeRequest;
use quorum::NodeId;
use relay::Relay;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::support::admin::run_until;
use crate::support::{Cluster, put};

/// A request that was sent into a failed link is repeated after this time.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);

/// A cluster behind a relay. Nodes are identified by their indexes.
struct Network {
    cluster: Cluster,
    relay: Relay,
    /// The first leader.
    leader: usize,
    /// One of its followers.
    hub: usize,
}

impl Network {
    async fn start(count: u64, detours: &str) -> Network {
        let mut cluster = Cluster::prepare_with(count, "majority", &[], &format!("[peers]\ndetours = \"{detours}\""));
        let relay = cluster.add_latency(&[], |_, _| Duration::from_millis(10));
        let leader = cluster.bootstrap().await;
        let hub = (leader + 1) % cluster.members.len();
        Network {
            cluster,
            relay,
            leader,
            hub,
        }
    }

    /// Heals the links that `works` selects, and cuts all others.
    fn keep_links(&self, works: impl Fn([usize; 2]) -> bool) {
        let members = || {
            self.cluster
                .members
                .iter()
                .map(|member| NodeId(member.node))
                .enumerate()
        };
        let links = || members().flat_map(|from| members().map(move |to| (from, to)));
        for ((_, from), (_, to)) in links().filter(|(from, to)| !works([from.0, to.0])) {
            self.relay.cut(from, to);
        }
        for ((_, from), (_, to)) in links().filter(|(from, to)| works([from.0, to.0])) {
            self.relay.heal(from, to);
        }
    }

    /// Waits until a client of each of these nodes has written a key and read it linearizably.
    async fn await_service(&self, indexes: impl IntoIterator<Item = usize>) {
        for index in indexes {
            let member = &self.cluster.members[index];
            let attempt = async || {
                let (mut client, request) = (member.client().await?, put(&format!("key-{index}"), "value"));
                let range = RangeRequest {
                    key: request.key.clone(),
                    ..Default::default()
                };
                let written = client.put(request).await.ok()?.into_inner().header?.revision;
                Some((written, client.range(range).await.ok()?.into_inner()))
            };
            let what = format!("node {} serves its clients", member.node);
            let served = self
                .cluster
                .until(&what, async || timeout(ATTEMPT_TIMEOUT, attempt()).await.ok()?);
            let (written, read) = served.await;
            assert!(read.kvs[0].mod_revision >= written, "{read:?} after {written}");
        }
    }

    async fn await_json(&self, index: usize, path: &str, holds: impl Fn(&Value) -> bool) {
        let member = &self.cluster.members[index];
        let fetch = async || serde_json::from_str(&member.get(path).await?).ok().filter(&holds);
        self.cluster
            .until(&format!("node {} has the expected {path}", member.node), fetch)
            .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_clients_are_served_when_only_a_follower_reaches_a_quorum() {
    for detours in ["on", "off"] {
        let network = Network::start(5, detours).await;
        network.keep_links(|ends| ends.contains(&network.hub));
        network.await_service(0..5).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_is_elected_when_only_an_outdated_node_reaches_a_quorum() {
    for detours in ["on", "off"] {
        let network = Network::start(5, detours).await;
        let (leader, hub) = (network.leader, network.hub);
        network.keep_links(|ends| !ends.contains(&hub));
        network.await_service([leader]).await;
        network.keep_links(|ends| ends.contains(&hub) && !ends.contains(&leader));
        network.await_service((0..5).filter(|index| *index != leader)).await;
        network.keep_links(|ends| ends.contains(&hub));
        network.await_service([leader]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_chain_serves_all_clients_and_its_middle_node_may_not_stop() {
    let network = Network::start(3, "on").await;
    let (cluster, hub) = (&network.cluster, &network.cluster.members[network.hub]);
    let name = format!("n{}", hub.node);
    network.keep_links(|ends| ends.contains(&network.hub));
    network.await_service(0..3).await;

    for index in 0..3 {
        let has_all_links = |response: &Value| {
            let links = response["links"].as_array().expect("a list");
            links.len() == 6 && links.iter().filter(|link| link["via"] == hub.node).count() == 2
        };
        network.await_json(index, "/v1/links", has_all_links).await;
        let needs_hub = |verdict: &Value| {
            verdict["failed_links"][0]["via"] == json!([name])
                && verdict["down"] == json!([])
                && verdict["tolerance"]["nodes"] == 0
        };
        network.await_json(index, "/v1/verdict", needs_hub).await;
    }
    run_until(cluster, &["status"], &format!("detour through {name}")).await;
    let is_counted = async || (hub.metric_sum("synod_failed_links{detour=\"true\"}").await > 0.0).then_some(());
    cluster.until("the metric counts the link", is_counted).await;
    run_until(cluster, &["maintenance", "request", &name], "because the link between").await;

    network.keep_links(|_| true);
    let is_healed = |verdict: &Value| verdict["failed_links"] == json!([]) && verdict["tolerance"]["nodes"] == 1;
    network.await_json(network.hub, "/v1/verdict", is_healed).await;
}
