//! Simulates an administrator who uses Synod's own commands to change the quorum system, the members and the leader
//! while the other faults are being injected.
//!
//! The administrator asks for changes whether or not they are safe, and the cluster must reject the unsafe ones. If a
//! command gives up, the next change starts from the nodes' current configuration. Only the repair of a lost disk or
//! directory is repeated until it succeeds.

mod random_commands;

use std::time::{Duration, Instant};

use quorum::{Member, NodeId, Proposal, Role};
use status::NodeStatus;
use test_common::random::Random;

use super::FaultContext;
use crate::cluster::{leader, split_arguments};
use crate::node_process::NodeState;
use crate::plan::{REGIONS, RoundPlan, systems};
use crate::sabotage::DeliberateBug;

/// The time that a command waits for its change to complete.
const CHANGE_TIMEOUT: &str = "20s";
/// The timeout of a command's process. It is longer than `CHANGE_TIMEOUT`, so that the command can give up first.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(40);
/// The time that the cluster gets to notice a killed node, and to elect other leaders.
const FAILOVER_TIME: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Changes the cluster with administrative commands.
pub(crate) struct Administrator {
    pub(crate) context: FaultContext,
    pub(crate) random: Random,
    sabotage: Option<DeliberateBug>,
    /// The node that has lost its disk, until it is a member again.
    lost_disk: Option<NodeId>,
    /// The node that has lost keyspace directories, until it serves all keyspaces again.
    lost_directories: Option<NodeId>,
    /// A node that is being removed, and the last epoch in which it was a member.
    leaving: Option<(NodeId, u64)>,
    /// The risk that the next commands accept.
    accepted_risk: Option<&'static str>,
}

impl Administrator {
    pub(crate) fn new(context: FaultContext, random: Random, sabotage: Option<DeliberateBug>) -> Administrator {
        Administrator {
            context,
            random,
            sabotage,
            lost_disk: None,
            lost_directories: None,
            leaving: None,
            accepted_risk: Some("one-zone"),
        }
    }

    /// Makes changes until the fault phase ends, and then completes the unfinished ones.
    pub(crate) async fn run(mut self) -> anyhow::Result<()> {
        let millis = Duration::from_millis;
        while !self.context.is_over() {
            let pause = self.random.duration_between(millis(300), millis(4000));
            self.context.sleep(pause).await;
            if !self.context.is_over() {
                self.make_change().await?;
            }
        }
        // All other faults have ended, so the remaining repairs must eventually succeed. The caller enforces a timeout.
        loop {
            let settled = self.settled().await;
            if let Some(newest) = &settled {
                self.reconcile(newest).await?;
            }
            if !self.repair().await?
                && let Some(newest) = &settled
                && self.context.have_keyspaces_followed(newest).await
                && self
                    .leaving
                    .is_none_or(|(node, _)| newest.members.iter().any(|member| member.node == node))
            {
                break;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        if self.context.cluster.plan.placements {
            self.context.check_residency(&mut self.random, self.sabotage).await;
        }
        Ok(())
    }

    /// Tries to repair the node that has lost its disk or directories, if there is one. Returns false if the caller may
    /// go on to another change.
    async fn repair(&mut self) -> anyhow::Result<bool> {
        if let Some(node) = self.lost_disk {
            return self.replace_disk(node).await.map(|()| true);
        }
        let Some(node) = self.lost_directories else {
            return Ok(false);
        };
        let missing = self.context.missing_directories(node).await;
        if missing.as_ref().is_some_and(Vec::is_empty) {
            self.lost_directories = None;
        }
        for keyspace in missing.into_iter().flatten() {
            let arguments = ["member", "replace", &format!("n{node}"), "--keyspace", &keyspace].map(str::to_owned);
            self.reconfigure("a lost folder replaced", arguments.to_vec()).await;
        }
        Ok(self.lost_directories.is_some())
    }

    async fn make_change(&mut self) -> anyhow::Result<()> {
        if self.repair().await? {
            return Ok(());
        }
        self.change_keyspace_settings().await;
        let Some(newest) = self.settled().await else {
            // There may be a leader with a change in progress, which is a good moment for a leadership transfer.
            if self.random.chance(300) {
                self.move_leader().await;
            }
            return Ok(());
        };
        if self.reconcile(&newest).await? {
            return Ok(());
        }
        let voters = newest.members.iter().filter(|member| member.role.votes()).count() as u64;
        let learner = newest.members.iter().find(|member| member.role == Role::Learner);
        // Count and grid systems rarely fit one more voter, so a learner is promoted only under a majority system,
        // or one that is derived from a goal.
        let is_flexible = newest.system.to_string() == "majority" || self.context.has_goal_in_default().await;
        if self.context.cluster.plan.in_keyspace && self.random.chance(400) {
            return self.inject_keyspace_fault(&newest).await;
        }
        let has_goals = self.context.cluster.plan.goal.is_some();
        match self.random.below(100) {
            0..20 => self.move_leader().await,
            20..30 => self.change_role(&newest).await,
            // The remaining share of changes to another system ends a goal of `default`, until the next one is set.
            30..45 if has_goals => self.context.change_goal(&mut self.random).await,
            45..52 if has_goals => self.move_home().await,
            30..55 => {
                let systems = systems(voters);
                let system = self.random.pick(&systems).clone();
                let arguments = ["quorum", "apply", "--system", &system].map(str::to_owned);
                self.reconfigure("another quorum system", arguments.to_vec()).await;
            }
            _ if is_flexible && learner.is_some() => {
                let name = learner.map_or(String::new(), |member| member.name.clone());
                let arguments = ["member", "promote", &name].map(str::to_owned);
                self.reconfigure("a learner promoted", arguments.to_vec()).await;
            }
            55..75 if learner.is_none() => self.add().await?,
            75..87 if voters > 3 => {
                let node = self.random.pick(&newest.members).node;
                self.remove(node, newest.epoch.0).await;
            }
            _ if is_flexible => {
                let node = self.random.pick(&newest.members).node;
                self.lose_disk(node).await?;
            }
            _ => {
                let arguments = ["quorum", "apply", "--system", "majority"].map(str::to_owned);
                self.reconfigure("another quorum system", arguments.to_vec()).await;
            }
        }
        Ok(())
    }

    /// Sometimes changes the read mode or the placement of the clients' keyspace.
    async fn change_keyspace_settings(&mut self) {
        if self.context.cluster.plan.read_everywhere && self.random.chance(100) {
            self.toggle_local_reads().await;
        }
        if self.context.cluster.plan.placements && self.random.chance(500) {
            self.context.change_placement(&mut self.random).await;
        }
    }

    async fn inject_keyspace_fault(&mut self, newest: &Proposal) -> anyhow::Result<()> {
        let node = self.random.pick(&newest.members).node;
        match self.random.below(100) {
            0..20 => self.context.unmount(&mut self.random).await?,
            20..70 if self.reserve_if_replaceable(node).await? => {
                self.lost_directories = Some(node);
                self.context.lose_directories(node, &mut self.random).await?;
            }
            _ => self.move_home().await,
        }
        Ok(())
    }

    /// Kills a node, and asks the cluster whether its disk can be replaced. If so, the node stays reserved; otherwise it
    /// restarts. The kill comes first, so that a running move cannot make the node necessary after the answer.
    async fn reserve_if_replaceable(&self, node: NodeId) -> anyhow::Result<bool> {
        if !self.context.cluster.process(node).reserve() {
            return Ok(false);
        }
        self.context
            .history
            .note(&format!("stopped for a replacement: node {node}"));
        let begun = Instant::now();
        while begun.elapsed() < FAILOVER_TIME {
            tokio::time::sleep(FAILOVER_TIME / 4).await;
            let assessed = self.assess_replacement(node).await;
            self.context
                .counters
                .count_change("a replacement assessed", assessed.is_ok());
            let outcome = assessed.as_ref().map_err(ToString::to_string);
            self.context
                .history
                .note(&format!("replacement of node {node} assessed: {outcome:?}"));
            if assessed.is_ok() {
                return Ok(true);
            }
        }
        self.context.cluster.boot(node, false, None).map(|()| false)
    }

    /// Fails if the cluster would reject the replacement.
    async fn assess_replacement(&self, node: NodeId) -> anyhow::Result<()> {
        let arguments = self.with_options(split_arguments(&format!("member replace n{node} --dry-run")));
        self.context.cluster.synod(&arguments, COMMAND_TIMEOUT).await?;
        Ok(())
    }

    /// Wipes and replaces a node's disk, unless the cluster says that a keyspace needs it.
    async fn lose_disk(&mut self, node: NodeId) -> anyhow::Result<()> {
        if !self.reserve_if_replaceable(node).await? {
            return Ok(());
        }
        self.context.record_fault("a disk lost", &format!("node {node}"));
        self.context.cluster.process(node).wipe();
        self.lost_disk = Some(node);
        self.replace_disk(node).await
    }

    /// Turns a random voter into an acceptor, or an acceptor into a voter.
    async fn change_role(&mut self, newest: &Proposal) {
        let voters: Vec<&Member> = newest.members.iter().filter(|member| member.role.votes()).collect();
        let leaders = voters.iter().filter(|member| member.role.leads()).count();
        let member = *self.random.pick(&voters);
        // Keep two nodes that may lead, because one of them can be down.
        let role = match member.role {
            Role::Voter if leaders > 2 => "acceptor",
            Role::Voter => return,
            Role::Acceptor | Role::Learner => "voter",
        };
        let arguments = ["member", "role", &member.name, role].map(str::to_owned);
        self.reconfigure("another role", arguments.to_vec()).await;
    }

    /// Returns the newest configuration, if the leader reports no change in progress.
    async fn settled(&self) -> Option<Proposal> {
        let statuses = self.context.cluster.statuses().await;
        let leader = leader(&statuses).filter(|status| !status.is_changing())?;
        let newest = leader.newest()?;
        let epoch = |status: &NodeStatus| status.newest().map(|newest| newest.configuration.epoch);
        let known = statuses.iter().filter_map(epoch).max()?;
        (known == newest.configuration.epoch).then(|| newest.configuration.clone())
    }

    /// Starts or stops node processes so that they match the current members. This is needed if a command gave up but
    /// its change still took effect. Returns whether there was anything to do.
    async fn reconcile(&mut self, newest: &Proposal) -> anyhow::Result<bool> {
        let is_member = |node: NodeId| newest.members.iter().any(|member| member.node == node);
        if let Some((node, epoch)) = self.leaving {
            if !is_member(node) {
                if self.context.have_keyspaces_followed(newest).await {
                    self.decommission(node);
                }
                return Ok(true);
            }
            if newest.epoch.0 > epoch {
                self.leaving = None;
            }
        }
        let vacant = self.context.cluster.nodes_in(&[NodeState::Vacant]);
        let Some(node) = vacant.into_iter().find(|node| is_member(*node)) else {
            return Ok(false);
        };
        let document = format!("n{node}.join.toml");
        let arguments = ["member", "join", &format!("n{node}"), "--out", &document].map(str::to_owned);
        match self.context.cluster.synod(&arguments, COMMAND_TIMEOUT).await {
            Ok(_) => self.join(node, &document)?,
            Err(error) => self
                .context
                .history
                .note(&format!("no join document for node {node}: {error:#}")),
        }
        Ok(true)
    }

    async fn add(&mut self) -> anyhow::Result<()> {
        let vacant = self.context.cluster.nodes_in(&[NodeState::Vacant]);
        if vacant.is_empty() {
            return Ok(());
        }
        let node = *self.random.pick(&vacant);
        let peers = self.context.cluster.process(node).member.peers;
        let client_url = self.context.cluster.process(node).member.endpoint();
        let document = format!("n{node}.join.toml");
        let arguments = [
            "member",
            "add",
            &format!("n{node}"),
            "--node",
            &node.to_string(),
            "--region",
            RoundPlan::region(node),
            "--zone",
            &self.context.cluster.plan.zone(node),
            "--address",
            &format!("127.0.0.1:{peers}"),
            "--client-url",
            &client_url,
            "--out",
            &document,
        ]
        .map(str::to_owned);
        if self.reconfigure("a member added", arguments.to_vec()).await {
            self.join(node, &document)?;
        }
        Ok(())
    }

    /// Starts a node on an empty disk.
    fn join(&self, node: NodeId, document: &str) -> anyhow::Result<()> {
        let document = self.context.cluster.directory.join(document);
        {
            let mut process = self.context.cluster.process(node);
            process.wipe();
            process.join = Some(document);
        }
        self.context.cluster.boot(node, false, None)
    }

    async fn remove(&mut self, node: NodeId, epoch: u64) {
        self.leaving = Some((node, epoch));
        let arguments = ["member", "remove", &format!("n{node}")].map(str::to_owned);
        if self.reconfigure("a member removed", arguments.to_vec()).await {
            return self.decommission(node);
        }
        // The command repeats its request after each change of the weights, so the last one may be for a later epoch.
        let statuses = self.context.cluster.statuses().await;
        let known = statuses
            .iter()
            .filter_map(|status| Some(status.newest()?.configuration.epoch.0));
        self.leaving = Some((node, known.fold(epoch, u64::max)));
    }

    /// Stops and wipes a node that is no longer a member.
    fn decommission(&mut self, node: NodeId) {
        self.leaving = None;
        let mut process = self.context.cluster.process(node);
        process.kill();
        process.wipe();
        process.state = NodeState::Vacant;
    }

    /// Replaces a node that has lost its disk with a new identity.
    async fn replace_disk(&mut self, node: NodeId) -> anyhow::Result<()> {
        let document = format!("n{node}.join.toml");
        let arguments = ["member", "replace", &format!("n{node}"), "--out", &document].map(str::to_owned);
        if self.reconfigure("a lost disk replaced", arguments.to_vec()).await {
            self.lost_disk = None;
            self.join(node, &document)?;
        }
        Ok(())
    }

    /// Moves the clients' keyspace to a random home region.
    async fn move_home(&mut self) {
        let (name, home) = (self.context.cluster.plan.client_keyspace(), *self.random.pick(&REGIONS));
        let arguments = ["keyspace", "move", name, "--home", home].map(str::to_owned);
        self.context.command("another home", &arguments, COMMAND_TIMEOUT).await;
    }

    /// Disables local reads, and then enables them again.
    async fn toggle_local_reads(&mut self) {
        let within = *self.random.pick(&["0", "0", "300ms"]);
        for how in [&["--at-leader"][..], &["--local-reads", "--max-write-delay", within]] {
            let arguments = self
                .context
                .cluster
                .plan
                .reads_command(&[how, &["--timeout", "700ms"]].concat());
            self.context.command("reads moved", &arguments, COMMAND_TIMEOUT).await;
        }
    }

    async fn move_leader(&mut self) {
        let nodes = self.context.cluster.nodes_in(&[NodeState::Up]);
        let mut arguments = vec!["move-leader".to_owned(), "--timeout".to_owned(), "3s".to_owned()];
        if !nodes.is_empty() && self.random.chance(700) {
            arguments.extend(["--to".to_owned(), self.random.pick(&nodes).to_string()]);
        }
        self.context
            .command("leadership handed over", &arguments, COMMAND_TIMEOUT)
            .await;
    }

    /// Runs a command that changes the configuration. Returns whether it reports the change as complete.
    async fn reconfigure(&self, kind: &'static str, arguments: Vec<String>) -> bool {
        self.context
            .command(kind, &self.with_options(arguments), COMMAND_TIMEOUT)
            .await
    }

    /// Adds the timeouts and the accepted risk to a command that changes the configuration.
    fn with_options(&self, mut arguments: Vec<String>) -> Vec<String> {
        arguments.extend(["--wait", CHANGE_TIMEOUT, "--timeout", "700ms"].map(str::to_owned));
        arguments.extend(self.accepted_risk.map(|risk| format!("--accept-risk={risk}")));
        arguments
    }
}
