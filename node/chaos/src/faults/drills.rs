//! Automatic actions at the worst moments: self-join by a process that dies at each step, and leave requests while a member fetches a snapshot.
//!
//! Drills run before the other faults, with the clients at work. So if writes stop, the automatic action is the only possible cause.

use std::time::{Duration, Instant};

use quorum::NodeId;
use relay::Bandwidth;
use simulator::random::Random;
use status::NodeStatus;
use tokio::time::sleep;

use super::Scene;
use crate::cluster::leader;
use crate::key_history::Violation;
use crate::sabotage::Sabotage;
use crate::seat::State;
use crate::wire::Link;

const KEEPS_COMMITTING: &str = "no automatic action stops a cluster that commits";
const RECOVERS: &str = "a node recovers by itself";

/// A cluster that commits nothing for this long has stopped.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout for a node to vote again, and for a command.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
/// How long an applicant may take for its next step. The cluster may rightly refuse it.
const STEP_TIMEOUT: Duration = Duration::from_secs(6);
/// Time for the consequences of an action to show: the window of a change fills, and keyspaces follow.
const SETTLING_TIME: Duration = Duration::from_millis(1500);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// How many identities a node gets by self-join within a day.
const IDENTITIES_A_DAY: u64 = 3;

/// Heartbeats pass at this rate, and a snapshot takes long.
const THROTTLED: Bandwidth = Bandwidth {
    bytes_per_second: 24_000,
    queue: 6_000,
};

/// The moments at which an applicant is killed.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum JoinStep {
    Asking,
    Admitted,
    CreatingDirectory,
    Serving,
}

impl JoinStep {
    fn name(self) -> &'static str {
        match self {
            JoinStep::Asking => "self-join killed while it asks",
            JoinStep::Admitted => "self-join killed after its admission",
            JoinStep::CreatingDirectory => "self-join killed while it creates its directory",
            JoinStep::Serving => "self-join killed after its start",
        }
    }
}

/// Why the drills end early.
enum Abort {
    Violated(Violation),
    /// The test itself cannot go on.
    Failed(String),
}

impl From<String> for Abort {
    fn from(reason: String) -> Abort {
        Abort::Failed(reason)
    }
}

/// Runs the drills on a cluster whose initial members are all up.
pub(crate) struct Drills {
    pub(crate) scene: Scene,
    pub(crate) random: Random,
    pub(crate) sabotage: Option<Sabotage>,
}

impl Drills {
    /// The error is a failure of the test itself; violations go into the history.
    pub(crate) async fn run(mut self) -> Result<(), String> {
        let mut nodes = self.scene.cluster.nodes_in(&[State::Up]);
        self.random.shuffle(&mut nodes);
        let drills = async {
            if self.sabotage.is_none() {
                self.self_join(&nodes).await?;
            }
            // Another node loses its disk now, because each gets only three identities a day.
            nodes.reverse();
            self.leave_during_snapshot(&nodes).await
        };
        match drills.await {
            Ok(()) => {}
            Err(Abort::Violated(violation)) => self.scene.history.accuse(violation),
            Err(Abort::Failed(reason)) => return Err(reason),
        }
        Ok(())
    }

    /// The first of the nodes loses its disk.
    async fn self_join(&mut self, nodes: &[NodeId]) -> Result<(), Abort> {
        let cluster = self.scene.cluster.clone();
        let (applicant, dead) = (nodes[0], nodes[1]);
        self.await_votes().await?;

        let first_epoch = self.epoch().await;

        // First beside a dead node, under a leader that has no promise of it.
        self.move_leader(nodes[2]).await;
        let spares_two = nodes.len() > 3 && !cluster.plan.system.ends_with("/4");
        if spares_two {
            cluster.seat(dead).kill();
            self.move_leader(nodes[3]).await;
        }
        {
            let mut seat = cluster.seat(applicant);
            seat.kill();
            seat.wipe();
        }
        let mut is_admitted = false;
        // A keyspace may have lost its leader with them.
        if spares_two && self.commits().await {
            is_admitted = self.kill_applicant_at(applicant, JoinStep::Admitted).await?;
        }
        cluster.restart(dead, None)?;
        self.check_commits("the return of a node").await?;

        for step in [JoinStep::Asking, JoinStep::Admitted, JoinStep::CreatingDirectory] {
            // Each step may cost an identity, and the last one of the day is needed for the start that succeeds.
            let has_spare_identity = self.epoch().await + 1 < first_epoch + IDENTITIES_A_DAY;
            if has_spare_identity && (step != JoinStep::Admitted || !is_admitted) {
                self.kill_applicant_at(applicant, step).await?;
            }
        }
        self.kill_applicant_at(applicant, JoinStep::Serving).await?;
        cluster.restart(applicant, None)?;
        self.await_votes().await
    }

    /// Starts a node that has lost its disk, and kills it at this step. Returns whether it got that far.
    async fn kill_applicant_at(&mut self, node: NodeId, step: JoinStep) -> Result<bool, Abort> {
        let cluster = self.scene.cluster.clone();
        let incarnation = async || {
            let statuses = cluster.statuses().await;
            let known = statuses.iter().filter_map(|status| status.member(node.0));
            known.map(|member| member.incarnation).max()
        };
        let before = incarnation().await;
        let asking = self.random.span(Duration::ZERO, Duration::from_millis(60));
        {
            let mut seat = cluster.seat(node);
            seat.start(cluster.starter(), &cluster.synod, false, None)?;
            // It has no ports yet.
            seat.state = State::Taken;
        }
        let timeout = if step == JoinStep::Serving {
            RECOVERY_TIMEOUT
        } else {
            STEP_TIMEOUT
        };
        let begun = Instant::now();
        let is_reached = loop {
            let is_reached = match step {
                JoinStep::Asking => begun.elapsed() > asking,
                JoinStep::Admitted => incarnation().await > before,
                JoinStep::CreatingDirectory => cluster.seat(node).has_data_directory(),
                JoinStep::Serving => cluster.keyspaces_at(node).await.is_some(),
            };
            if is_reached || begun.elapsed() > timeout {
                break is_reached;
            }
            sleep(POLL_INTERVAL).await;
        };
        cluster.seat(node).kill();
        let kind = if is_reached {
            step.name()
        } else {
            "self-join killed while it waits"
        };
        self.scene.strike(kind, &format!("node {node}"));
        self.check_commits(kind).await?;
        Ok(is_reached)
    }

    /// The first of the nodes loses its disk, and fetches a snapshot.
    async fn leave_during_snapshot(&self, nodes: &[NodeId]) -> Result<(), Abort> {
        let (cluster, behind) = (&self.scene.cluster, nodes[0]);
        self.await_votes().await?;
        self.move_leader(nodes[1]).await;
        let are_trimmed = |statuses: &[NodeStatus]| statuses.iter().all(|status| status.trimmed > 0);
        if !self.await_statuses(are_trimmed).await {
            self.scene.history.note("no leave drill: the journals are not trimmed");
            return Ok(());
        }
        {
            let mut seat = cluster.seat(behind);
            seat.kill();
            seat.wipe();
        }
        self.throttle(behind, Some(THROTTLED));
        cluster.restart(behind, None)?;
        let is_fetching = |status: &NodeStatus| status.node == behind.0 && status.catching_up.is_some();
        if !self.await_statuses(|statuses| statuses.iter().any(is_fetching)).await {
            let text = format!("node {behind} fetches no snapshot within {RECOVERY_TIMEOUT:?}");
            return Err(Abort::Violated(Violation::new(RECOVERS, text)));
        }
        self.scene.strike("a throttled snapshot", &format!("node {behind}"));

        // Nodes stop for as long as they get leave.
        let mut stopped = Vec::new();
        for node in nodes[1..].iter().rev().copied() {
            let mut ask = ["absence", "ask", &format!("n{node}")].map(str::to_owned).to_vec();
            ask.extend((self.sabotage == Some(Sabotage::ForcedLeave)).then(|| "--anyway".to_owned()));
            if self
                .scene
                .command("leave during a snapshot", &ask, RECOVERY_TIMEOUT)
                .await
            {
                // Once the snapshot is installed the log may rightly depend on that node, and its link must carry the clients' writes.
                if !cluster.client_statuses().await.iter().any(is_fetching) {
                    self.throttle(behind, None);
                }
                cluster.seat(node).kill();
                stopped.push(node);
                self.check_commits(&format!("the leave of node {node}")).await?;
            }
        }
        self.throttle(behind, None);
        for node in stopped {
            cluster.restart(node, None)?;
        }
        self.await_votes().await
    }

    /// Waits until the statuses in the clients' log meet a condition; false after the timeout.
    async fn await_statuses(&self, hold: impl Fn(&[NodeStatus]) -> bool) -> bool {
        let begun = Instant::now();
        while !hold(&self.scene.cluster.client_statuses().await) {
            if begun.elapsed() > RECOVERY_TIMEOUT {
                return false;
            }
            sleep(20 * POLL_INTERVAL).await;
        }
        true
    }

    /// The newest epoch of `default` that any node knows. Each admission takes one.
    async fn epoch(&self) -> u64 {
        let statuses = self.scene.cluster.statuses().await;
        statuses.iter().map(|status| status.epoch).max().unwrap_or_default()
    }

    fn throttle(&self, node: NodeId, bandwidth: Option<Bandwidth>) {
        let cluster = &self.scene.cluster;
        for (from, to) in cluster.pairs().into_iter().filter(|(_, to)| *to == node) {
            cluster.relay.set_bandwidth(from, to, bandwidth);
        }
    }

    async fn move_leader(&self, to: NodeId) {
        let arguments = ["move-leader", "--to", &to.to_string()].map(str::to_owned);
        (self
            .scene
            .command("leadership handed over", &arguments, RECOVERY_TIMEOUT))
        .await;
    }

    async fn check_commits(&self, after: &str) -> Result<(), Abort> {
        sleep(SETTLING_TIME).await;
        if self.commits().await {
            return Ok(());
        }
        let text = format!("nothing was committed within {COMMIT_TIMEOUT:?} after: {after}");
        Err(Abort::Violated(Violation::new(KEEPS_COMMITTING, text)))
    }

    /// Whether the clients' log commits, and that of `default`.
    async fn commits(&self) -> bool {
        let cluster = &self.scene.cluster;
        let revision = async || leader(&cluster.client_statuses().await).map(|leader| leader.revision);
        let (begun, mut first) = (Instant::now(), None);
        // The clients' checks allow no foreign key in their keyspace, and `default` has no other writer if it is not theirs.
        let mut has_written_default = !cluster.plan.in_keyspace;
        while begun.elapsed() < COMMIT_TIMEOUT {
            let now = revision().await;
            first = first.or(now);
            if !has_written_default && let Some(leader) = leader(&cluster.statuses().await) {
                let port = cluster.seat(NodeId(leader.node)).ports.clients;
                if let Some(mut link) = Link::open(leader.node, port).await {
                    has_written_default = link.add_key("drill").await.is_some();
                }
            }
            if has_written_default && now > first {
                return true;
            }
            sleep(20 * POLL_INTERVAL).await;
        }
        false
    }

    /// Waits until all nodes vote in all logs, and none is on leave.
    async fn await_votes(&self) -> Result<(), Abort> {
        let (cluster, begun) = (&self.scene.cluster, Instant::now());
        let all_vote = |statuses: &[NodeStatus]| {
            let votes = |status: &NodeStatus| status.votes(status.node) && status.is_current();
            let is_whole = leader(statuses).is_some_and(|leader| {
                let is_back = |node| leader.votes(node) && !leader.is_on_leave(node);
                !leader.is_changing() && leader.members.iter().all(|member| is_back(member.node))
            });
            is_whole && statuses.len() as u64 == cluster.plan.founders && statuses.iter().all(votes)
        };
        loop {
            let statuses = cluster.statuses().await;
            if all_vote(&statuses)
                && all_vote(&cluster.client_statuses().await)
                && let Some(newest) = statuses[0].newest()
                && self.scene.have_keyspaces_followed(&newest.configuration).await
            {
                return Ok(());
            }
            if begun.elapsed() > RECOVERY_TIMEOUT {
                let text = format!("not all nodes vote within {RECOVERY_TIMEOUT:?}");
                return Err(Abort::Violated(Violation::new(RECOVERS, text)));
            }
            sleep(20 * POLL_INTERVAL).await;
        }
    }
}
