//! Simulates a tenant with its own keyspace. Occasionally the keyspace permanently loses its quorum, and is then
//! deleted and restored from a backup.
//!
//! The tenant keeps writing new keys and reading all of them. Its commands run concurrently with all other faults,
//! including membership changes, and are retried until they succeed.

use std::path::PathBuf;
use std::time::Duration;

use quorum::NodeId;
use test_common::random::Random;

use super::FaultContext;
use crate::node_process::NodeState;
use crate::plan::{REGIONS, RoundPlan, TENANTS};
use crate::sabotage::DeliberateBug;
use crate::tenant_history::{ExpectedKeys, TenantHistory};
use crate::wire::{Connection, KvRequest};

/// The timeout of a command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(40);
/// The delay between two requests, and before a command is retried.
const RETRY_DELAY: Duration = Duration::from_millis(150);

/// The client and the administrator of one keyspace.
pub(crate) struct Tenant {
    context: FaultContext,
    random: Random,
    /// The tenant's index in [`TENANTS`].
    index: usize,
    sabotage: Option<DeliberateBug>,
    history: TenantHistory,
    /// The newest backup.
    backup: Option<(PathBuf, ExpectedKeys)>,
}

impl Tenant {
    pub(crate) fn new(context: FaultContext, random: Random, index: usize, sabotage: Option<DeliberateBug>) -> Tenant {
        Tenant {
            context,
            random,
            index,
            sabotage,
            history: TenantHistory::new(TENANTS[index]),
            backup: None,
        }
    }

    /// Runs until the fault phase ends, and then until a write and a read of all keys succeed.
    pub(crate) async fn run(mut self) -> anyhow::Result<()> {
        while !self.context.is_over() {
            self.context.sleep(RETRY_DELAY).await;
            self.write().await;
            let Some(node) = self.read().await else { continue };
            match self.random.below(100) {
                0..8 => self.save(node).await,
                8..10 if !self.context.is_over() => self.lose_home().await?,
                _ => {}
            }
        }
        while !(self.context.history.has_violation() || self.write().await && self.read().await.is_some()) {
            tokio::time::sleep(RETRY_DELAY).await;
        }
        Ok(())
    }

    fn name(&self) -> &'static str {
        TENANTS[self.index]
    }

    fn port(&self, node: NodeId) -> u16 {
        self.context.cluster.process(node).keyspace_ports[self.name()]
    }

    /// Connects to a random node that is up.
    async fn connect(&mut self) -> Option<Connection> {
        let up = self.context.cluster.nodes_in(&[NodeState::Up]);
        let node = (!up.is_empty()).then(|| *self.random.pick(&up))?;
        Connection::open(node.0, self.port(node)).await
    }

    /// Writes a new key. Returns whether the write was acknowledged by the current keyspace, and not by a deleted one.
    async fn write(&mut self) -> bool {
        let Some(mut connect) = self.connect().await else {
            return false;
        };
        let key = self.history.next_key();
        let Some(log) = connect.add_key(&key).await else {
            return false;
        };
        if self.sabotage == Some(DeliberateBug::LostTenantKey) {
            connect.request(&KvRequest::Delete(key.clone())).await;
        }
        self.history.acknowledged(log, key)
    }

    /// Reads all keys and checks them. Returns the node that responded.
    async fn read(&mut self) -> Option<NodeId> {
        let mut connect = self.connect().await?;
        let (log, keys) = connect.all_keys().await?;
        let judged = self.history.read(log, keys);
        let is_present = judged.unwrap_or_else(|violation| {
            self.context.history.report_violation(violation);
            true
        });
        is_present.then_some(NodeId(connect.node))
    }

    /// Saves a backup from a node that has just returned all keys.
    async fn save(&mut self, node: NodeId) {
        let keys = self.history.keys();
        let file = format!("{}-{}.snap", self.name(), self.random.next_u64());
        let endpoint = format!("127.0.0.1:{}", self.port(node));
        let save = ["snapshot", "save", &file, "--endpoints", &endpoint];
        if self.command("a keyspace saved", &save).await {
            self.backup = Some((self.context.cluster.directory.join(file), keys));
        }
    }

    /// Makes the keyspace lose its quorum, by deleting its directories on the nodes in its home region and on enough
    /// other nodes. Then deletes the keyspace and restores it from the newest backup.
    async fn lose_home(&mut self) -> anyhow::Result<()> {
        let (cluster, name) = (self.context.cluster.clone(), self.name());
        let Some((file, keys)) = self.backup.clone() else {
            return Ok(());
        };
        let list = cluster.keyspaces().await;
        let Some(shown) = list.iter().find(|shown| shown.name == name && shown.deleted.is_none()) else {
            return Ok(());
        };
        let mut victims = cluster.nodes_in(&NodeState::MEMBERS);
        victims.sort_by_key(|node| RoundPlan::region(*node) != shown.home);
        victims.truncate(victims.len() / 2 + 1);
        self.context
            .record_fault("a home lost", &format!("{name} on {victims:?}"));
        for node in victims {
            cluster.process(node).lose_keyspaces(Some(shown.number));
            cluster.restart(node, None)?;
        }
        self.history.restore_from(keys);
        let delete = ["keyspace", "delete", name, "--accept-risk", "lost-writes"];
        self.retry_command("a keyspace buried", &delete).await;
        self.retry_command("a keyspace purged", &["keyspace", "purge", name])
            .await;
        let file = file.display().to_string();
        // Try a read before each attempt, because a restore may have completed even though its last response was lost.
        // This also checks that a partly restored keyspace serves no reads.
        while self.read().await.is_none() && !self.context.history.has_violation() {
            let home = *self.random.pick(&REGIONS);
            let restore = [
                "snapshot",
                "restore",
                &file,
                "--keyspace",
                name,
                "--home",
                home,
                "--no-auth",
            ];
            let mut restore = [&restore[..], &["--system", "majority", "--accept-risk", "one-zone"]].concat();
            restore.extend(cluster.plan.placement_flag());
            if self.command("a keyspace restored", &restore).await {
                break;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        Ok(())
    }

    async fn retry_command(&self, kind: &'static str, arguments: &[&str]) {
        while !self.command(kind, arguments).await && !self.context.history.has_violation() {
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn command(&self, kind: &'static str, arguments: &[&str]) -> bool {
        let arguments: Vec<String> = arguments.iter().map(|word| (*word).to_owned()).collect();
        self.context.command(kind, &arguments, COMMAND_TIMEOUT).await
    }
}
