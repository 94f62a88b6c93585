//! Adds, removes, exchanges, promotes and demotes members.

use std::time::{Duration, Instant};

use anyhow::Context;
use layout::Ports;

use super::join_names;
use crate::key_history::Violation;
use crate::lifetime::advice::TIMEOUT;
use crate::lifetime::command::CommandLine;
use crate::lifetime::deployment::CLUSTER;
use crate::lifetime::intent::MAJORITY;
use crate::lifetime::schedule::Disturbance;
use crate::lifetime::{DrillResult, Lifetime};
use crate::plan::REGIONS;

const REMOVAL_ENDS: &str = "a removed node learns that it can be shut down";

/// How long a removed node keeps running if it is not switched off at once.
const SHUTDOWN_DELAY: Duration = Duration::from_secs(3);
/// How long a new node gets to promote itself before the next procedure.
const SELF_PROMOTION_DELAY: Duration = Duration::from_secs(4);

impl Lifetime {
    /// Returns the flag that a change of the voters needs if the quorum system of `default` depends on their number.
    fn system_flag(&self) -> &'static str {
        let default = &self.intent.keyspaces["default"];
        if default.system.as_deref() == Some(MAJORITY) || matches!(default.goal, Some(Some(_))) {
            ""
        } else {
            " --system majority"
        }
    }

    /// Starts a new node, and waits until it has joined.
    async fn add_node(&mut self, region: &str) -> DrillResult<u64> {
        let host = self.deployment.new_host();
        let line = format!("init {CLUSTER} --add-node {},{region},z{}", host.name(), host.0);
        let added = self.write_files(&line).await?;
        let number = added["nodes"][0]["name"]
            .as_str()
            .and_then(|name| name[1..].parse().ok());
        let node = number.context("unexpected output of synod init")?;
        self.deployment.add_machine(node, host)?;
        self.deployment.start(node, None)?;
        self.await_check(async |this| this.check_incarnation(node, 0).await)
            .await?;
        self.intent
            .add_member(node, region, format!("{}:{}", host.name(), Ports::DEFAULT.peers));
        Ok(node)
    }

    /// Tries `etcdctl member COMMAND`, which cannot accept risks, half of the time. Returns whether it has succeeded.
    async fn try_etcdctl(&mut self, command: &str, node: u64) -> DrillResult<bool> {
        if self.random.chance(500) || !self.system_flag().is_empty() {
            return Ok(false);
        }
        let list = self.deployment.etcdctl("member list", TIMEOUT).await?;
        let row = list.stdout.lines().find(|row| row.contains(&format!(", n{node}, ")));
        let Some(id) = row.and_then(|row| row.split(',').next()) else {
            return Ok(false);
        };
        let warnings = self.logged_warnings();
        let is_done = self.etcdctl(&format!("member {command} {id}")).await?.is_success();
        self.announce_logged_risks(&warnings);
        if is_done {
            self.intent
                .apply(&CommandLine::parse(&format!("member {command} n{node}")));
        }
        Ok(is_done)
    }

    async fn promote(&mut self, node: u64) -> DrillResult<bool> {
        let line = format!("member promote n{node}{}", self.system_flag());
        Ok(self.try_etcdctl("promote", node).await? || self.request(&line).await?)
    }

    pub(in crate::lifetime) async fn grow(&mut self) -> DrillResult<bool> {
        let is_lost = |region: &&str| {
            self.intent
                .select(&[region])
                .iter()
                .any(|it| self.intent.lost.contains(it))
        };
        let regions = Vec::from_iter(REGIONS.into_iter().filter(|region| !is_lost(region)));
        let region = self.pick(regions).unwrap_or(REGIONS[0]);
        let node = self.add_node(region).await?;
        if self.caution.chance(300) {
            // The node promotes itself, unless that adds a risk.
            tokio::time::sleep(SELF_PROMOTION_DELAY).await;
            return Ok(true);
        }
        self.promote(node).await
    }

    /// Runs a command that removes nodes, and switches them off once it has succeeded.
    async fn remove_with(&mut self, nodes: &[u64], line: &str) -> DrillResult<bool> {
        let is_removed = self.request(line).await?;
        for node in nodes.iter().filter(|_| is_removed) {
            self.switch_off(*node).await?;
        }
        Ok(is_removed)
    }

    /// In turn, stops a removed node after a delay, while clients still have it as an endpoint, or kills it at once.
    async fn switch_off(&mut self, node: u64) -> DrillResult {
        self.deployment.machine(node).is_endpoint = false;
        self.check_departure(node).await?;

        self.removals += 1;
        if self.removals % 2 == 1 {
            tokio::time::sleep(SHUTDOWN_DELAY).await;
            self.stop_node(node).await?;
        }
        self.disturbance.take_if(|it| *it == Disturbance::NodeDown(node));
        Ok(self.deployment.remove_machine(node)?)
    }

    pub(super) async fn remove(&mut self, nodes: &[u64]) -> DrillResult<bool> {
        let line = format!("member remove {}{}", join_names(nodes, " "), self.system_flag());
        self.remove_with(nodes, &line).await
    }

    pub(in crate::lifetime) async fn shrink(&mut self) -> DrillResult<bool> {
        let node = *self.random.pick(&self.intent.present());
        self.deployment.machine(node).is_endpoint = false;
        self.deployment.disruptions.on_removal(node, Instant::now());
        if self.try_etcdctl("remove", node).await? {
            // That waits only for `default`. The node's log tells when the other keyspaces have followed.
            self.repair_disturbance()?;
            let begun = Instant::now();
            while !self
                .deployment
                .machine(node)
                .member
                .read_log()
                .contains("can be shut down")
            {
                let violation = Violation::new(REMOVAL_ENDS, format!("n{node} does not log that"));
                self.pause(begun, violation).await?;
            }
            return self.switch_off(node).await.map(|()| true);
        }
        self.remove(&[node]).await
    }

    /// Exchanges the oldest member for a new one, so that in the end no initial member is left.
    pub(in crate::lifetime) async fn exchange(&mut self) -> DrillResult<bool> {
        let old = self.intent.present()[0];
        let new = self.add_node(&self.intent.members[&old].region.clone()).await?;
        self.deployment.machine(new).is_endpoint = true;
        self.deployment.machine(old).is_endpoint = false;
        self.deployment.disruptions.on_removal(old, Instant::now());
        let line = format!("member promote n{new} --remove n{old}{}", self.system_flag());
        self.remove_with(&[old], &line).await
    }

    pub(in crate::lifetime) async fn change_role(&mut self) -> DrillResult<bool> {
        let mut learners = self.intent.present();
        learners.retain(|node| self.intent.members[node].is_voter != Some(true));
        if let Some(node) = self.pick(learners).filter(|_| self.random.chance(700)) {
            return self.promote(node).await;
        }
        let node = *self.random.pick(&self.intent.present());
        self.request(&format!("member demote n{node}{}", self.system_flag()))
            .await
    }
}
