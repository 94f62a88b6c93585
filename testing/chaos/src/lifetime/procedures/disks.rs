//! Fills disks, and damages replicas.

use std::time::{Duration, Instant};

use anyhow::Context;
use testkit::divergence::{corrupt_value, insert_key};

use super::join_names;
use crate::key_history::Violation;
use crate::lifetime::{DrillResult, Lifetime};

const FULL_DISKS_SHOW: &str = "synod status reports a full disk";

/// Long enough for the application to send several writes to each full node.
const FULL_DURATION: Duration = Duration::from_secs(2);

impl Lifetime {
    /// Fills some disks, and enlarges them soon after the status has reported that.
    pub(in crate::lifetime) async fn fill_disk(&mut self) -> DrillResult<bool> {
        let mut nodes = self.deployment.running();
        self.random.shuffle(&mut nodes);
        nodes.truncate(1 + self.random.index(nodes.len()));

        // One disk fills first, because too many full disks excuse every loss of the application.
        self.keep_full(&nodes[..1]).await?;
        if nodes.len() > 1 {
            self.keep_full(&nodes).await?;
        }

        nodes
            .iter()
            .try_for_each(|node| self.deployment.set_full(*node, false))?;
        Ok(true)
    }

    async fn keep_full(&mut self, nodes: &[u64]) -> DrillResult {
        self.log(&format!("  the disks of {} are full", join_names(nodes, ", ")));
        for node in nodes {
            self.deployment.set_full(*node, true)?;
        }

        let begun = Instant::now();
        while self.query("status -o table").await?.stdout.matches("DISK FULL").count() < nodes.len() {
            self.pause(begun, Violation::new(FULL_DISKS_SHOW, format!("{nodes:?} are full")))
                .await?;
        }
        self.await_check(async |this| this.check_agreement().await).await?;
        tokio::time::sleep(FULL_DURATION).await;
        Ok(())
    }

    /// Adds a key to a replica's state, or changes a value in its journal, without damaging a checksum.
    pub(in crate::lifetime) async fn damage_replica(&mut self) -> DrillResult<bool> {
        let mut names = self.written_keyspaces();
        names.retain(|name| self.intent.replicas(name).len() > 1);
        let Some(name) = self.pick(names) else {
            return Ok(false);
        };
        let running = self.deployment.running();
        let node = self.pick(
            self.intent
                .replicas(&name)
                .into_iter()
                .filter(|node| running.contains(node)),
        );
        let node = node.context("no replica runs")?;
        let keyspaces = self.await_check(async |this| this.list_keyspaces().await).await?;
        let keyspace = keyspaces
            .iter()
            .find(|it| it.name == name)
            .context("a keyspace is missing")?;
        let directory = self.deployment.replica_directory(node, keyspace.number);
        let writer = self.writers[&name].writer.clone();
        let value = async { writer.write(&writer.connect(node).await?).await }.await;
        self.deployment.kill(node);
        let is_in_journal = self.random.chance(500);
        if is_in_journal && value.is_ok_and(|value| corrupt_value(&directory.join("journal"), value.as_bytes())) {
            self.log(&format!("  a value of {name} changes in the journal of n{node}"));
        } else {
            self.log(&format!("  a key appears in the state of {name} on n{node}"));
            insert_key(&directory, "damage");
        }
        self.deployment.start(node, None)?;
        self.damaged = Some((name.clone(), node));
        // The replicas meet the mismatch while the disturbance lasts.
        self.await_votes().await?;
        Ok(true)
    }
}
