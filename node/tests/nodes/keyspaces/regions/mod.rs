//! Keyspaces that are placed in some regions, through the admin API.

mod detours;
mod lists;
mod member_changes;
mod moves;
mod refusals;
mod removal;
mod removed_node;
mod residency;
mod verdict;

use serde_json::{Value, json};
use status::KeyspaceStatus;

use super::add_keyspace_listeners;
use crate::support::admin::run_ok;
use crate::support::{Cluster, Member};

/// A cluster with the keyspace `orders`, which starts on all nodes with the home region `us`.
struct Regions {
    cluster: Cluster,
    /// Each node's port for `orders`.
    ports: Vec<u16>,
}

impl Regions {
    /// Starts one node for each entry of `regions`.
    async fn start(regions: &[&str]) -> Regions {
        let mut cluster = Cluster::prepare_in_regions(regions, "majority");
        let ports: Vec<u16> = cluster.members.iter_mut().map(add_keyspace_listeners).collect();
        cluster.bootstrap().await;
        let create = ["keyspace", "create", "orders", "--home", "us", "--system", "majority"];
        run_ok(&cluster, &create).await;
        Regions { cluster, ports }
    }

    /// Sends a request to the node at `index` until it succeeds or is refused for good, and returns the response.
    async fn request(&self, index: usize, request: Value) -> Value {
        let (member, body) = (&self.cluster.members[index], request.to_string());
        let ask = async || {
            let response: Value = serde_json::from_str(&member.post("/v1/keyspaces", &body).await?).ok()?;
            (response["again"] != true).then_some(response)
        };
        self.cluster.until(&format!("a final response to {body}"), ask).await
    }

    /// Places `orders` with its home in the first region, and returns the version of the placement.
    async fn place(&self, index: usize, regions: &[&str]) -> u64 {
        let accept = ["one-region", "one-node-stops"];
        let place = json!({ "name": "orders", "regions": regions, "home": regions.first(), "accept": accept });
        let request = json!({ "place": place });
        let response = self.request(index, request).await;
        response["version"].as_u64().unwrap_or_else(|| panic!("{response}"))
    }

    /// Waits until the status of `orders` at the node at `index` meets a condition, and returns that status.
    async fn await_orders(&self, index: usize, what: &str, holds: impl Fn(&KeyspaceStatus) -> bool) -> KeyspaceStatus {
        let member = &self.cluster.members[index];
        self.cluster
            .until(what, async || orders_at(member).await.filter(&holds))
            .await
    }

    /// Waits until a version of the placement is met, and only the nodes in `unerased` still have outside replicas.
    async fn await_met(&self, index: usize, version: u64, unerased: &[&str]) -> KeyspaceStatus {
        self.await_orders(index, &format!("version {version} is met"), |orders| {
            let placement = orders.placement.as_ref();
            placement.is_some_and(|it| it.version == version && it.met && it.unerased == unerased)
        })
        .await
    }

    /// Returns the numbers of the nodes that have a directory or a record of `orders`.
    fn holders(&self) -> Vec<u64> {
        let has_files = |member: &&Member| {
            ["1", "1.toml"]
                .iter()
                .any(|name| member.data().join("keyspaces").join(name).exists())
        };
        self.cluster
            .members
            .iter()
            .filter(has_files)
            .map(|member| member.node)
            .collect()
    }
}

async fn orders_at(member: &Member) -> Option<KeyspaceStatus> {
    let all: Vec<KeyspaceStatus> = serde_json::from_str(&member.get("/v1/keyspaces").await?).ok()?;
    all.into_iter().find(|keyspace| keyspace.name == "orders")
}
