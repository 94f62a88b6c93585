//! Loses a site, recovers without it, and later takes it back or removes it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use admin_api::recovery::RecoverResponse;
use anyhow::Context;
use tokio::time::sleep;

use super::join_names;
use crate::key_history::Violation;
use crate::lifetime::advice::TIMEOUT;
use crate::lifetime::command::CommandLine;
use crate::lifetime::schedule::Disturbance;
use crate::lifetime::{DrillResult, Lifetime};

const OUTAGE_HAS_ADVICE: &str = "synod status names the next command of a recovery";

/// Long enough for an election and a few writes.
const PHASE_DURATION: Duration = Duration::from_secs(4);

impl Lifetime {
    /// Waits until the status advises a command with this flag, and returns it.
    async fn await_advice(
        &mut self,
        flag: &str,
        is_right: impl Fn(&Lifetime, &CommandLine) -> bool,
    ) -> DrillResult<CommandLine> {
        let begun = Instant::now();
        loop {
            let advice = self.query("status").await?.advice().into_iter();
            let mut lines = advice
                .filter(|it| it.placeholders.is_empty())
                .map(|it| CommandLine(it.arguments));
            if let Some(line) = lines.find(|line| line.has(flag) && is_right(self, line)) {
                return Ok(line);
            }
            self.pause(
                begun,
                Violation::new(OUTAGE_HAS_ADVICE, format!("it does not advise the right {flag}")),
            )
            .await?;
        }
    }

    /// Makes only these nodes run.
    pub(super) fn run_only(&mut self, nodes: &[u64]) -> DrillResult {
        self.log(&format!("  only {} run", join_names(nodes, ", ")));
        let running = self.deployment.running();
        for node in running.iter().filter(|node| !nodes.contains(node)) {
            self.deployment.kill(*node);
        }
        let mut stopped = nodes.iter().filter(|node| !running.contains(node));
        Ok(stopped.try_for_each(|node| self.deployment.start(*node, None))?)
    }

    pub(in crate::lifetime) async fn lose_site(&mut self) -> DrillResult<bool> {
        // A recovery may discard writes, which the API server would keep in its cache.
        self.pause_application().await?;
        self.application = None;

        // A keyspace without a replica is restored from its archive, which must have begun.
        let mut archives = BTreeMap::new();
        for name in self.tenant_keyspaces() {
            if !self.intent.keyspaces[&name].regions.is_empty() {
                self.await_check(async |this| this.check_backup(&name).await).await?;
                let flags = self.await_check(async |this| this.archive_flags(&name).await).await?;
                let archived = self.writers[&name].writer.ledger().restorable_from;
                archives.insert(name, (flags, archived));
            }
        }
        let mut regions = self.regions();
        self.random.shuffle(&mut regions);
        regions.truncate(1 + self.random.index(regions.len() - 1));
        let lost = self.intent.select(&Vec::from_iter(regions.iter().map(String::as_str)));
        let survivors = Vec::from_iter(self.intent.present().into_iter().filter(|node| !lost.contains(node)));
        // As in a partition, each side may accept writes that the other never sees.
        if self.random.chance(500) {
            for side in [&survivors, &lost] {
                self.run_only(side)?;
                sleep(PHASE_DURATION).await;
            }
        }
        self.run_only(&survivors)?;

        let mut dry_run = CommandLine::parse(&format!("recover --lost {} --dry-run", regions.join(",")));
        sleep(PHASE_DURATION).await;
        if !self.await_check(async |this| this.check_agreement().await).await? {
            // The full disk may be what stops the writes.
            if !self.repair_disturbance()? || !self.await_check(async |this| this.check_agreement().await).await? {
                let names_lost =
                    |this: &Lifetime, line: &CommandLine| this.intent.select(&line.values("--lost")) == lost;
                dry_run = self.await_advice("--lost", names_lost).await?;
            }
        }
        let response = self.recover(&dry_run, &survivors).await?;

        let unfenced = Vec::from_iter(lost.iter().copied().filter(|node| !self.intent.lost.contains(node)));
        unfenced
            .iter()
            .try_for_each(|node| self.deployment.start(*node, None))?;
        let without_replica = response
            .keyspaces
            .iter()
            .filter(|it| serde_json::json!(it.verdict)["verdict"] == "no_replica");
        for keyspace in without_replica.filter(|it| !it.resumes && response.id.is_some()) {
            let name = &keyspace.name;
            self.require(&format!("keyspace delete {name} --accept-risk lost-writes"))
                .await?;
            match archives.get(name) {
                Some((flags, archived)) => self.purge_and_restore(name, flags, *archived).await?,
                None => _ = self.require(&format!("keyspace purge {name}")).await?,
            }
        }
        if self.workload.is_none() {
            self.start_workload().await?;
        }
        self.create_application_keyspace().await?;
        Ok(true)
    }

    /// Runs a dry run, and then the recovery with the risks that it names.
    async fn recover(&mut self, dry_run: &CommandLine, survivors: &[u64]) -> DrillResult<RecoverResponse> {
        let arguments = dry_run.0.join(" ");
        // A dry run fails for risks that are not accepted, like the recovery.
        let accepting = format!("{arguments} --accept-risk lost-writes --accept-risk no-quorum");
        let assessment = self.require(&accepting).await?;
        let response: RecoverResponse = assessment.parse().context("unexpected output of a dry run")?;
        self.stop_workload_before_loss(&response).await;
        let risks = String::from_iter(assessment.risks().iter().map(|risk| format!(" --accept-risk {risk}")));
        let line = arguments.replace("--dry-run", "--yes");
        if self.disturbance == Some(Disturbance::Kill) && self.random.chance(600) {
            let node = *self.random.pick(survivors);
            let (command, delay) = (
                CommandLine::parse(&format!("{line}{risks}")),
                self.timing.magnitude(100, 2000),
            );
            let mut process = self.deployment.machine(node).member.child.take();
            let crash = async {
                sleep(Duration::from_millis(delay)).await;
                process.take();
            };
            let (reply, ()) = tokio::join!(self.deployment.synod(&command, TIMEOUT), crash);
            self.log(&format!("  {command}, while n{node} crashes: {}", reply?.describe()));
            self.counters.count_fault("survivor killed during a recovery");
            self.disturbance = None;
            self.deployment.start(node, None)?;
        }
        let response = self.require(&format!("{line}{risks}")).await?.parse();
        Ok(response.context("unexpected output of a recovery")?)
    }

    async fn stop_workload_before_loss(&mut self, response: &RecoverResponse) {
        let name = self.workload.as_ref().map(|workload| &workload.target.keyspace);
        let mut at_risk = response.keyspaces.iter().filter(|it| it.verdict.risk().is_some());
        if at_risk.any(|keyspace| Some(&keyspace.name) == name) {
            self.stop_workload().await;
        }
    }

    /// Records which nodes a recovery has fenced, and which writes its verdicts give up.
    pub(in crate::lifetime) async fn apply_recovery(&mut self, response: &RecoverResponse) {
        let fenced = response
            .lost
            .iter()
            .filter(|name| response.id.is_some() && !response.not_fenced.contains(name));
        let mut fenced = self.intent.select(&Vec::from_iter(fenced.map(String::as_str)));
        fenced.retain(|node| !self.intent.lost.contains(node));
        // A repetition gives up nothing more.
        if fenced.is_empty() {
            return;
        }
        self.stop_workload_before_loss(response).await;
        for node in fenced {
            self.intent.lost.insert(node);
            self.deployment.machine(node).is_endpoint = false;
        }
        let survivors = self.intent.present().into_iter();
        let addresses = survivors.map(|node| (node, self.intent.members[&node].address.clone()));
        self.intent.survivor_addresses = addresses.collect();
        for keyspace in &response.keyspaces {
            self.log(&format!("    {}: {}", keyspace.name, keyspace.verdict));
            (self.intent.keyspaces.entry(keyspace.name.clone())).and_modify(|intent| intent.is_recovered = true);
            if let Some(running) = self.writers.get(&keyspace.name) {
                let mut ledger = running.writer.ledger();
                ledger.restorable_from = None;
                if let Some(revision) = serde_json::json!(keyspace.verdict)["after_revision"].as_i64() {
                    ledger.discard_after(revision, 0);
                }
            }
        }
    }

    /// Takes one lost region back, or all of them, or removes the lost nodes for good.
    pub(in crate::lifetime) async fn rejoin(&mut self) -> DrillResult<bool> {
        let mut nodes = Vec::from_iter(self.intent.lost.iter().copied());
        // R22: a node of the last release is fenced only by a member at the address that it knows.
        let is_in_place =
            |node: &u64| self.intent.survivor_addresses.get(node) == Some(&self.intent.members[node].address);
        if !self.intent.present().iter().any(is_in_place) {
            return self.remove(&nodes).await;
        }
        if self.intent.present().len() > 1 && self.random.chance(200) && self.remove(&nodes).await? {
            return Ok(true);
        }
        let region = self.intent.members[self.random.pick(&nodes)].region.clone();
        if self.random.chance(600) {
            nodes.retain(|node| self.intent.members[node].region == region);
        }
        let names = join_names(&nodes, ",");
        self.log(&format!("  {names} return"));
        nodes.iter().try_for_each(|node| self.deployment.start(*node, None))?;
        let line = if nodes.len() == self.intent.lost.len() {
            self.await_advice("--rejoin", |_, _| true).await?.0.join(" ")
        } else {
            format!("recover --rejoin {names} --yes")
        };
        self.require(&line).await?;
        if self.random.chance(400) {
            self.require(&format!(
                "recover --delete-fenced {names} --yes --accept-risk lost-writes"
            ))
            .await?;
        }
        Ok(true)
    }
}
