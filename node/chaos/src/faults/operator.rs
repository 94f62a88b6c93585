//! An operator that changes quorum system, members and leader with Synod's own commands, during all other faults.
//!
//! Most changes may fail: if a command gives up, the next turn continues from the nodes' present configuration. The exception is a
//! lost disk or folder: until its node is back under a new identity, there is no other change and no other loss, because the
//! quorum systems here survive only one.

use std::time::Duration;

use quorum::{Member, NodeId, Proposal, Role};
use simulator::random::Random;
use status::NodeStatus;

use super::Scene;
use crate::cluster::leader;
use crate::plan::{KEYSPACE, Plan, REGIONS, systems};
use crate::seat::State;

/// Timeout of a command for its change.
const PATIENCE: &str = "20s";
/// Timeout of its process: somewhat longer, so that the command can give up before.
const LIMIT: Duration = Duration::from_secs(40);
const SETTLING: Duration = Duration::from_millis(300);

/// Changes the cluster with the commands of operators.
pub(crate) struct Operator {
    pub(crate) scene: Scene,
    pub(crate) random: Random,
    /// The node whose disk is lost, until it is a member again.
    owed: Option<NodeId>,
    /// The node that has lost folders of keyspaces, until it serves all again.
    bereft: Option<NodeId>,
    /// A node that is being removed, and the last epoch in which it was a member.
    leaving: Option<(NodeId, u64)>,
}

impl Operator {
    pub(crate) fn new(scene: Scene, random: Random) -> Operator {
        Operator {
            scene,
            random,
            owed: None,
            bereft: None,
            leaving: None,
        }
    }

    /// Makes changes until the storm is over, and then completes unfinished ones.
    pub(crate) async fn run(mut self) -> Result<(), String> {
        let millis = Duration::from_millis;
        while !self.scene.is_over() {
            let pause = self.random.span(millis(300), millis(4000));
            self.scene.rest(pause).await;
            if !self.scene.is_over() {
                self.turn().await?;
            }
        }
        // All other faults have ended, so this succeeds; the round has a time limit for it.
        loop {
            let settled = self.settled().await;
            if let Some(newest) = &settled {
                self.reconcile(newest).await?;
            }
            if !self.repair().await?
                && let Some(newest) = &settled
                && self.scene.have_keyspaces_followed(newest).await
                && self
                    .leaving
                    .is_none_or(|(node, _)| newest.members.iter().any(|member| member.node == node))
            {
                return Ok(());
            }
            tokio::time::sleep(SETTLING).await;
        }
    }

    /// Brings back the node that has lost its disk or folders; returns whether there was one.
    async fn repair(&mut self) -> Result<bool, String> {
        if let Some(node) = self.owed {
            return self.take_back(node).await.map(|()| true);
        }
        let Some(node) = self.bereft else {
            return Ok(false);
        };
        let missing = self.scene.missing_folders(node).await;
        if missing.as_ref().is_some_and(Vec::is_empty) {
            self.bereft = None;
        }
        for keyspace in missing.into_iter().flatten() {
            let arguments = ["member", "replace", &format!("n{node}"), "--keyspace", &keyspace].map(str::to_owned);
            self.go("a lost folder replaced", arguments.to_vec()).await;
        }
        Ok(self.bereft.is_some())
    }

    async fn turn(&mut self) -> Result<(), String> {
        if self.repair().await? {
            return Ok(());
        }
        if self.scene.cluster.plan.read_everywhere && self.random.chance(100) {
            self.move_reads().await;
        }
        let Some(newest) = self.settled().await else {
            // There may be a leader, with a change under way: also a good moment.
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
        // Counts and grids seldom fit one more voter: a learner waits until the cluster has another system.
        let is_majority = newest.system.to_string() == "majority";
        if self.scene.cluster.plan.in_keyspace && self.random.chance(400) {
            return self.trouble_keyspaces(&newest).await;
        }
        match self.random.below(100) {
            0..20 => self.move_leader().await,
            20..30 => self.cast(&newest).await,
            30..55 => {
                let systems = systems(voters);
                let system = self.random.pick(&systems).clone();
                let arguments = ["quorum", "apply", "--system", &system].map(str::to_owned);
                self.go("another quorum system", arguments.to_vec()).await;
            }
            _ if is_majority && learner.is_some() => {
                let name = learner.map_or(String::new(), |member| member.name.clone());
                let arguments = ["member", "promote", &name].map(str::to_owned);
                self.go("a learner promoted", arguments.to_vec()).await;
            }
            55..75 if learner.is_none() => self.add().await?,
            75..87 if voters > 3 => {
                let node = self.random.pick(&newest.members).node;
                if leaders_without(&newest, node) > 1 {
                    self.remove(node, newest.epoch.0).await;
                }
            }
            _ if is_majority => {
                let node = self.random.pick(&newest.members).node;
                if !self.may_lose(&newest, node).await {
                    return Ok(());
                }
                self.scene.strike("a disk lost", &format!("node {node}"));
                {
                    let mut seat = self.scene.cluster.seat(node);
                    seat.kill();
                    seat.state = State::Taken;
                    seat.wipe();
                }
                self.owed = Some(node);
                self.take_back(node).await?;
            }
            _ => {
                let arguments = ["quorum", "apply", "--system", "majority"].map(str::to_owned);
                self.go("another quorum system", arguments.to_vec()).await;
            }
        }
        Ok(())
    }

    async fn trouble_keyspaces(&mut self, newest: &Proposal) -> Result<(), String> {
        let node = self.random.pick(&newest.members).node;
        match self.random.below(100) {
            0..20 => self.scene.unmount(&mut self.random).await?,
            20..70 if self.may_lose(newest, node).await => {
                self.bereft = Some(node);
                self.scene.lose_folders(node, &mut self.random).await?;
            }
            _ => self.move_home().await,
        }
        Ok(())
    }

    /// Whether all logs survive the loss of what this node has.
    async fn may_lose(&self, newest: &Proposal, node: NodeId) -> bool {
        leaders_without(newest, node) > 0
            && self.scene.have_keyspaces_followed(newest).await
            && self.scene.cluster.seat(node).state == State::Up
    }

    /// One more voter becomes an acceptor, or an acceptor a voter.
    async fn cast(&mut self, newest: &Proposal) {
        let voters: Vec<&Member> = newest.members.iter().filter(|member| member.role.votes()).collect();
        let leaders = voters.iter().filter(|member| member.role.leads()).count();
        let member = *self.random.pick(&voters);
        // Two nodes that may lead must remain, because one of them can be down.
        let role = match member.role {
            Role::Voter if leaders > 2 => "acceptor",
            Role::Voter => return,
            Role::Acceptor | Role::Learner => "voter",
        };
        let arguments = ["member", "role", &member.name, role].map(str::to_owned);
        self.go("another role", arguments.to_vec()).await;
    }

    /// The newest configuration, if a leader says that no change is under way.
    async fn settled(&self) -> Option<Proposal> {
        let statuses = self.scene.cluster.statuses().await;
        let leader = leader(&statuses).filter(|status| !status.is_changing())?;
        let newest = leader.newest()?;
        let epoch = |status: &NodeStatus| status.newest().map(|newest| newest.configuration.epoch);
        let known = statuses.iter().filter_map(epoch).max()?;
        (known == newest.configuration.epoch).then(|| newest.configuration.clone())
    }

    /// Starts and stops processes to match the members, if a command has given up but its change was made. Returns whether
    /// there was anything to do.
    async fn reconcile(&mut self, newest: &Proposal) -> Result<bool, String> {
        let is_member = |node: NodeId| newest.members.iter().any(|member| member.node == node);
        if let Some((node, epoch)) = self.leaving {
            if newest.epoch.0 > epoch && !is_member(node) {
                if self.scene.have_keyspaces_followed(newest).await {
                    self.vacate(node);
                }
                return Ok(true);
            }
            if newest.epoch.0 > epoch {
                self.leaving = None;
            }
        }
        let vacant = self.scene.cluster.nodes_in(&[State::Vacant]);
        let Some(node) = vacant.into_iter().find(|node| is_member(*node)) else {
            return Ok(false);
        };
        let document = format!("n{node}.join.toml");
        let arguments = ["member", "join", &format!("n{node}"), "--out", &document].map(str::to_owned);
        match self.scene.cluster.synod(&arguments, LIMIT).await {
            Ok(_) => self.join(node, &document)?,
            Err(reason) => self
                .scene
                .history
                .note(&format!("no document for node {node}: {reason}")),
        }
        Ok(true)
    }

    async fn add(&mut self) -> Result<(), String> {
        let vacant = self.scene.cluster.nodes_in(&[State::Vacant]);
        if vacant.is_empty() {
            return Ok(());
        }
        let node = *self.random.pick(&vacant);
        let ports = self.scene.cluster.seat(node).ports;
        let document = format!("n{node}.join.toml");
        let arguments = [
            "member",
            "add",
            &format!("n{node}"),
            "--node",
            &node.to_string(),
            "--region",
            Plan::region(node),
            "--address",
            &format!("127.0.0.1:{}", ports.peers),
            "--client-url",
            &format!("http://127.0.0.1:{}", ports.clients),
            "--out",
            &document,
        ]
        .map(str::to_owned);
        if self.go("a member added", arguments.to_vec()).await {
            self.join(node, &document)?;
        }
        Ok(())
    }

    /// Starts a node on an empty disk.
    fn join(&self, node: NodeId, document: &str) -> Result<(), String> {
        let document = self.scene.cluster.folder.join(document);
        {
            let mut seat = self.scene.cluster.seat(node);
            seat.wipe();
            seat.join = Some(document);
        }
        self.scene.cluster.boot(node, false, None)
    }

    async fn remove(&mut self, node: NodeId, epoch: u64) {
        self.leaving = Some((node, epoch));
        let arguments = ["member", "remove", &format!("n{node}")].map(str::to_owned);
        if self.go("a member removed", arguments.to_vec()).await {
            self.vacate(node);
        }
    }

    /// Switches off a node that is no member any more.
    fn vacate(&mut self, node: NodeId) {
        self.leaving = None;
        let mut seat = self.scene.cluster.seat(node);
        seat.kill();
        seat.wipe();
        seat.state = State::Vacant;
    }

    /// Brings a node with a lost disk back under a new identity.
    async fn take_back(&mut self, node: NodeId) -> Result<(), String> {
        let document = format!("n{node}.join.toml");
        let arguments = ["member", "replace", &format!("n{node}"), "--out", &document].map(str::to_owned);
        if self.go("a lost disk replaced", arguments.to_vec()).await {
            self.owed = None;
            self.join(node, &document)?;
        }
        Ok(())
    }

    /// The clients' keyspace gets another home.
    async fn move_home(&mut self) {
        let home = *self.random.pick(&REGIONS);
        let arguments = ["keyspace", "move", KEYSPACE, "--home", home].map(str::to_owned);
        self.scene.command("another home", &arguments, LIMIT).await;
    }

    /// Reads are served at the leader for a moment, and then everywhere again.
    async fn move_reads(&mut self) {
        let within = *self.random.pick(&["0", "0", "300ms"]);
        for how in [&["--at-leader"][..], &["--everywhere", "--write-within", within]] {
            let arguments = self.scene.cluster.plan.reads(&[how, &["--timeout", "700ms"]].concat());
            self.scene.command("reads moved", &arguments, LIMIT).await;
        }
    }

    async fn move_leader(&mut self) {
        let nodes = self.scene.cluster.nodes_in(&[State::Up]);
        let mut arguments = vec!["move-leader".to_owned(), "--timeout".to_owned(), "3s".to_owned()];
        if !nodes.is_empty() && self.random.chance(700) {
            arguments.extend(["--to".to_owned(), self.random.pick(&nodes).to_string()]);
        }
        self.scene.command("leadership handed over", &arguments, LIMIT).await;
    }

    /// Runs a command that changes the configuration; returns whether it reports the change as complete.
    async fn go(&self, kind: &'static str, mut arguments: Vec<String>) -> bool {
        let how = [
            "--patience",
            PATIENCE,
            "--timeout",
            "700ms",
            "--accept-risk",
            "one-zone",
        ];
        arguments.extend(how.map(str::to_owned));
        self.scene.command(kind, &arguments, LIMIT).await
    }
}

/// Number of other members that may lead.
fn leaders_without(newest: &Proposal, node: NodeId) -> usize {
    let others = newest.members.iter().filter(|member| member.node != node);
    others.filter(|member| member.role.leads()).count()
}
