//! Restarts, upgrades and moves nodes, and replaces their disks and machines.

use std::time::{Duration, Instant};

use layout::Ports;
use testkit::Signal;

use crate::key_history::Violation;
use crate::lifetime::advice::TIMEOUT;
use crate::lifetime::deployment::CLUSTER;
use crate::lifetime::namespaces::Host;
use crate::lifetime::{DrillResult, Lifetime};

const NODES_STOP: &str = "a node stops on SIGTERM";

/// How long a node with an empty disk may try to join by itself.
const SELF_JOIN_TIMEOUT: Duration = Duration::from_secs(20);

fn address_flag(host: Host) -> String {
    format!("--address {}:{}", host.name(), Ports::DEFAULT.peers)
}

fn url_flag(host: Host) -> String {
    format!("--client-url https://{}:{}", host.name(), Ports::DEFAULT.clients)
}

impl Lifetime {
    /// Drains and restarts two nodes, one at a time. With `upgrade`, they are those of the earlier release.
    pub(in crate::lifetime) async fn restart(&mut self, upgrade: bool) -> DrillResult<bool> {
        let mut nodes = if upgrade {
            self.deployment.outdated()
        } else {
            self.deployment.running()
        };
        self.random.shuffle(&mut nodes);
        for node in nodes.into_iter().take(2) {
            let host = self.deployment.machine(node).host.name();
            let drain = format!("drain --wait 3s --linger 0s --endpoints {host}:{}", Ports::DEFAULT.http);
            if self.tolerates_a_node {
                self.require(&drain).await?;
            } else {
                // It fails if no other node can lead. The node is drained anyway.
                self.request(&drain).await?;
            }
            self.stop_node(node).await?;
            if upgrade {
                self.deployment.machine(node).member.binary = self.deployment.synod.clone();
            }
            self.deployment.start(node, None)?;
            self.await_votes().await?;
        }
        Ok(true)
    }

    /// Sends a node SIGTERM, and waits for its exit.
    pub(super) async fn stop_node(&mut self, node: u64) -> DrillResult {
        let begun = Instant::now();
        self.deployment.disruptions.on_failure(node, begun);
        self.deployment.machine(node).member.try_signal(Signal::TERM);

        while self.deployment.machine(node).member.is_alive() {
            if begun.elapsed() > TIMEOUT {
                return Err(Violation::new(NODES_STOP, format!("n{node} still runs")).into());
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        self.deployment.kill(node);
        Ok(())
    }

    async fn add_host(&mut self, node: u64, host: Host) -> DrillResult {
        let line = format!("certs renew --dir {CLUSTER} --node n{node} --host {}", host.name());
        self.require(&line).await.map(drop)
    }

    pub(in crate::lifetime) async fn change_address(&mut self) -> DrillResult<bool> {
        let (node, host) = (self.pick_running(), self.deployment.new_host());
        // It counts as down until its address is recorded, so no other node may be down.
        if self.repair_disturbance()? {
            self.await_votes().await?;
        }
        self.add_host(node, host).await?;
        self.deployment.kill(node);
        let machine = self.deployment.machine(node);
        (machine.host, machine.is_endpoint) = (host, false);
        self.deployment.start(node, None)?;
        self.require(&format!(
            "member update n{node} {} {}",
            address_flag(host),
            url_flag(host)
        ))
        .await?;
        Ok(true)
    }

    async fn start_with_document(&mut self, node: u64) -> DrillResult {
        let file = format!("{}.toml", self.new_name("join"));
        let document = self.require(&format!("member join n{node} -o table")).await?.stdout;
        std::fs::write(self.deployment.directory.join(&file), document).map_err(anyhow::Error::from)?;
        Ok(self.deployment.start(node, Some(&file))?)
    }

    pub(in crate::lifetime) async fn replace_disk(&mut self) -> DrillResult<bool> {
        let node = self.pick_running();
        self.join_with_empty_disk(node).await.map(|()| true)
    }

    /// Discards a node's disk, and waits until the cluster has admitted the empty one.
    pub(super) async fn join_with_empty_disk(&mut self, node: u64) -> DrillResult {
        let before = self
            .await_check(async |this| this.check_incarnation(node, 0).await)
            .await?;
        self.log(&format!("  n{node} starts with an empty disk"));
        self.deployment.kill(node);
        self.deployment.wipe(node)?;
        self.deployment.machine(node).is_endpoint = false;
        self.deployment.start(node, None)?;
        let begun = Instant::now();
        let is_admitted = self.await_check(async |this| match this.check_incarnation(node, before).await {
            Err(_) if begun.elapsed() > SELF_JOIN_TIMEOUT => Ok(false),
            result => result.map(|_| true),
        });
        if !is_admitted.await? {
            // A deleted keyspace is not copied to new disks, so it may need this one.
            if self.intent.keyspace_names(true).is_empty() {
                self.await_check(async |this| this.check_incarnation(node, before).await)
                    .await?;
                return Ok(());
            }
            self.deployment.kill(node);
            self.require(&format!("member replace n{node}")).await?;
            self.start_with_document(node).await?;
        }
        Ok(())
    }

    pub(in crate::lifetime) async fn replace_machine(&mut self) -> DrillResult<bool> {
        let (node, host) = (self.pick_running(), self.deployment.new_host());
        self.log(&format!("  the machine of n{node} fails"));
        self.deployment.kill(node);
        self.deployment.wipe(node)?;
        self.require(&format!("member replace n{node} {}", address_flag(host)))
            .await?;
        self.require(&format!("member update n{node} {}", url_flag(host)))
            .await?;
        let machine = self.deployment.machine(node);
        let old = std::mem::replace(&mut machine.host, host);
        machine.is_endpoint = false;
        self.deployment
            .edit_settings(node, |settings| match settings.split_once("\n[self_join]") {
                Some((before, rest)) => {
                    let (table, after) = rest.split_once("\n\n").unwrap_or((rest, ""));
                    let table = table.replace(&format!("{}:", old.name()), &format!("{}:", host.name()));
                    format!("{before}\n[self_join]{table}\n\n{after}")
                }
                None => settings,
            })?;
        self.add_host(node, host).await?;
        self.start_with_document(node).await.map(|()| true)
    }
}
