//! Drills are scripted scenarios that test the cluster's automatic actions under the worst conditions. One kills a
//! self-joining node at each step of the join. Another requests maintenance permits while a member is fetching a
//! snapshot. In rounds with a survival goal, both cross the leader's adapting, and a third drill tests that alone.
//!
//! Drills run before the other faults, while the clients are active. So if writes stop, the automatic action is the
//! only possible cause.

mod adapting;
mod cancellation;
mod quorum_changes;
mod verdicts;

use std::time::{Duration, Instant};

use quorum::NodeId;
use relay::Bandwidth;
use status::NodeStatus;
use test_common::random::Random;
use tokio::time::sleep;

use super::{DrillError, FaultContext};
use crate::cluster::leader;
use crate::key_history::Violation;
use crate::node_process::NodeState;
use crate::promise::Verdict;
use crate::sabotage::DeliberateBug;
use crate::wire::{Connection, KvOutcome, KvRequest};

const NO_AUTOMATIC_OUTAGE: &str = "no automatic action stops a cluster that commits";
const AUTOMATIC_RECOVERY: &str = "a node recovers by itself";

/// A cluster that commits nothing for this long has stopped.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(20);
/// The timeout for a node to vote again, and for a command.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
/// The timeout for a joining node to reach its next step while another node is down. Exceeding it is not a violation,
/// because the cluster may be right to reject the node.
const STEP_TIMEOUT: Duration = Duration::from_secs(6);
/// How long to wait for the consequences of an action: a reconfiguration takes effect, and the keyspaces adopt the new
/// members.
const SETTLING_TIME: Duration = Duration::from_millis(1500);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A bandwidth at which heartbeats get through, but a snapshot takes a long time.
const THROTTLED_BANDWIDTH: Bandwidth = Bandwidth {
    bytes_per_second: 24_000,
    queue: 6_000,
};

/// The key that is filled with random bytes during the maintenance drill, to make the snapshot larger.
const BALLAST_KEY: &str = "ballast";
/// The size of the random value, which takes ten seconds to cross the throttled link. The clients' own values compress
/// so well that, without it, the snapshot would be installed before the drill could request a permit.
const BALLAST_BYTES: usize = 240_000;

/// The steps of a self-join at which the joining node is killed.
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

/// Runs the drills on a cluster whose initial members are all up.
pub(crate) struct Drills {
    pub(crate) context: FaultContext,
    pub(crate) random: Random,
    pub(crate) sabotage: Option<DeliberateBug>,
}

impl Drills {
    /// Runs the drills. Violations go into the history; an error is a failure of the test itself.
    pub(crate) async fn run(mut self) -> anyhow::Result<()> {
        let mut nodes = self.context.cluster.nodes_in(&[NodeState::Up]);
        self.random.shuffle(&mut nodes);
        let drills = async {
            if let Some(changes) = self.context.cluster.plan.quorum_changes {
                return self.change_quorums(changes).await;
            }
            if let Some(failures) = self.context.cluster.plan.verdicts {
                return self.check_verdicts(failures).await;
            }
            self.check_automatic_actions(&nodes).await
        };
        match drills.await {
            Ok(()) => {}
            Err(DrillError::Violated(violation)) => self.context.history.report_violation(violation),
            Err(DrillError::Failed(error)) => return Err(error),
        }
        Ok(())
    }

    async fn check_automatic_actions(&mut self, nodes: &[NodeId]) -> Result<(), DrillError> {
        self.await_votes().await?;
        let replicas = self.context.running_replicas().await;
        if replicas.len() < 3 {
            // The keyspace was created with the risk that one node stops it, so only another node may lose its disk.
            for node in nodes.iter().filter(|node| !replicas.contains(node)) {
                self.interrupt_admission(&with_first(nodes, *node)).await?;
            }
            return Ok(());
        }
        if self.sabotage.is_none() {
            self.cancel_calls(&replicas).await?;
        }
        // Self-join grants a node three incarnations per day, so each drill wipes another node.
        let behind = *self.random.pick(&replicas);
        let nodes = with_first(nodes, behind);
        if self.sabotage.is_none() {
            self.await_tolerance(nodes[1]).await?;
            self.interrupt_admission(&with_first(&nodes, nodes[1])).await?;
            self.await_tolerance(nodes[2]).await?;
            self.wipe(nodes[2]);
            self.interrupt_join(nodes[2], &[JoinStep::CreatingDirectory, JoinStep::Serving])
                .await?;
        }
        self.await_tolerance(behind).await?;
        self.maintenance_during_snapshot(&nodes).await?;
        let keyspace = self.context.cluster.client_keyspace().await;
        if self.sabotage.is_none() && keyspace.is_some_and(|keyspace| keyspace.goal.is_some()) {
            self.successive_losses(replicas).await?;
        }
        Ok(())
    }

    async fn await_tolerance(&self, observer: NodeId) -> Result<(), DrillError> {
        self.await_verdict(observer, "any node may fail", Verdict::tolerates_a_node)
            .await
            .map(drop)
    }

    fn wipe(&self, node: NodeId) {
        let mut process = self.context.cluster.process(node);
        process.kill();
        process.wipe();
    }

    /// Wipes the disk of `nodes[0]`, and kills its self-join after its admission and during a request.
    async fn interrupt_admission(&mut self, nodes: &[NodeId]) -> Result<(), DrillError> {
        let cluster = self.context.cluster.clone();
        let (joiner, dead) = (nodes[0], nodes[1]);
        let incarnation = self.incarnation(joiner).await;

        // Make the first join attempt while another node is down, under a leader that was elected without that node's
        // promise.
        self.move_leader(nodes[2]).await;
        let spares_two = nodes.len() > 3 && !cluster.plan.system.ends_with("/4");
        if spares_two {
            cluster.process(dead).kill();
            self.move_leader(nodes[3]).await;
        }
        self.wipe(joiner);
        // The two stopped nodes may have left a keyspace without a leader, so check that the cluster still commits.
        if spares_two && self.commits(true).await {
            self.kill_joiner_at(joiner, JoinStep::Admitted).await?;
        }
        cluster.restart(dead, None)?;
        self.check_commits("the return of a node").await?;
        if self.incarnation(joiner).await == incarnation {
            self.kill_joiner_at(joiner, JoinStep::Admitted).await?;
        }
        self.interrupt_join(joiner, &[JoinStep::Asking]).await
    }

    /// Kills the self-join of a wiped node at each of these steps, and then lets it finish.
    async fn interrupt_join(&mut self, node: NodeId, steps: &[JoinStep]) -> Result<(), DrillError> {
        for step in steps {
            self.kill_joiner_at(node, *step).await?;
        }
        self.context.cluster.restart(node, None)?;
        self.await_votes().await
    }

    /// Starts a node that has lost its disk, and kills it at this step.
    async fn kill_joiner_at(&mut self, node: NodeId, step: JoinStep) -> Result<(), DrillError> {
        let cluster = self.context.cluster.clone();
        let before = self.incarnation(node).await;
        let asking = self.random.duration_between(Duration::ZERO, Duration::from_millis(60));
        {
            let mut process = cluster.process(node);
            process.start(false, None)?;
            // The node does not listen on its ports yet.
            process.state = NodeState::Reserved;
        }
        let timeout = if cluster.nodes_in(&[NodeState::Down]).is_empty() {
            RECOVERY_TIMEOUT
        } else {
            STEP_TIMEOUT
        };
        let begun = Instant::now();
        let is_reached = loop {
            let is_reached = match step {
                JoinStep::Asking => begun.elapsed() > asking,
                JoinStep::Admitted => self.incarnation(node).await > before,
                JoinStep::CreatingDirectory => cluster.process(node).has_data_directory(),
                JoinStep::Serving => cluster.keyspaces_at(node).await.is_some(),
            };
            if is_reached || begun.elapsed() > timeout {
                break is_reached;
            }
            sleep(POLL_INTERVAL).await;
        };
        cluster.process(node).kill();
        let kind = if is_reached {
            step.name()
        } else {
            "self-join killed while it waits"
        };
        self.context.record_fault(kind, &format!("node {node}"));
        self.check_commits(kind).await
    }

    /// Wipes the disk of `nodes[0]`, and requests maintenance permits for the others while it fetches a snapshot.
    async fn maintenance_during_snapshot(&mut self, nodes: &[NodeId]) -> Result<(), DrillError> {
        let ballast: Vec<u8> = (0..BALLAST_BYTES / 8)
            .flat_map(|_| self.random.next_u64().to_le_bytes())
            .collect();
        let (cluster, behind) = (&self.context.cluster, nodes[0]);
        let replicas = self.context.running_replicas().await.len();
        self.move_leader(nodes[1]).await;
        let are_trimmed =
            |statuses: &[NodeStatus]| statuses.len() == replicas && statuses.iter().all(|status| status.trimmed > 0);
        if !self.await_statuses(are_trimmed).await {
            self.context
                .history
                .note("skipping the maintenance drill: the journals are not trimmed");
            return Ok(());
        }
        self.set_ballast(Some(&ballast)).await?;

        self.wipe(behind);
        self.throttle(behind, Some(THROTTLED_BANDWIDTH));
        cluster.restart(behind, None)?;
        // Wait until the node is fetching a snapshot. `catching_up` cannot show this, because it is set only after the
        // first chunk has arrived, and this snapshot may have only one. Instead, wait until the node knows of chosen
        // slots but has applied none. All its peers have trimmed those slots, so it needs a snapshot.
        let is_fetching = |status: &NodeStatus| status.node == behind && status.applied == 0 && status.lag() > 0;
        if !self.await_statuses(|statuses| statuses.iter().any(is_fetching)).await {
            let text = format!("node {behind} fetches no snapshot within {RECOVERY_TIMEOUT:?}");
            return Err(DrillError::Violated(Violation::new(AUTOMATIC_RECOVERY, text)));
        }
        self.context
            .record_fault("a throttled snapshot", &format!("node {behind}"));

        // Stop every node that gets a permit.
        let mut stopped = Vec::new();
        for node in nodes[1..].iter().rev().copied() {
            let mut ask = ["maintenance", "request", &format!("n{node}")]
                .map(str::to_owned)
                .to_vec();
            ask.extend((self.sabotage == Some(DeliberateBug::ForcedLeave)).then(|| "--force".to_owned()));
            if self
                .context
                .command("leave during a snapshot", &ask, RECOVERY_TIMEOUT)
                .await
            {
                cluster.process(node).kill();
                stopped.push(node);
                self.check_commits(&format!("stopping node {node} for maintenance"))
                    .await?;
            }
        }
        self.throttle(behind, None);
        for node in stopped {
            cluster.restart(node, None)?;
        }
        self.await_votes().await?;
        // Delete the extra key, because the final checks reject any key that the clients did not write.
        self.set_ballast(None).await
    }

    /// Writes the ballast key in the clients' keyspace, or deletes it if `value` is `None`. Retries until that is acknowledged.
    async fn set_ballast(&self, value: Option<&[u8]>) -> Result<(), DrillError> {
        let (cluster, begun) = (&self.context.cluster, Instant::now());
        while begun.elapsed() < RECOVERY_TIMEOUT {
            if let Some(leader) = leader(&cluster.client_statuses().await)
                && let Some(mut link) = Connection::open(leader.node.0, cluster.port(leader.node)).await
            {
                let is_acknowledged = match value {
                    Some(value) => link.put_bytes(BALLAST_KEY, value).await,
                    None => matches!(
                        link.request(&KvRequest::Delete(BALLAST_KEY.to_owned())).await,
                        KvOutcome::Done(_)
                    ),
                };
                if is_acknowledged {
                    return Ok(());
                }
            }
            sleep(20 * POLL_INTERVAL).await;
        }
        let text = format!("no write to {BALLAST_KEY} was acknowledged within {RECOVERY_TIMEOUT:?}");
        Err(DrillError::Violated(Violation::new(NO_AUTOMATIC_OUTAGE, text)))
    }

    /// Waits until the statuses of the clients' keyspace meet a condition. Returns false on timeout.
    async fn await_statuses(&self, hold: impl Fn(&[NodeStatus]) -> bool) -> bool {
        let begun = Instant::now();
        while !hold(&self.context.cluster.client_statuses().await) {
            if begun.elapsed() > RECOVERY_TIMEOUT {
                return false;
            }
            sleep(20 * POLL_INTERVAL).await;
        }
        true
    }

    /// Returns the newest incarnation of a node that any node knows. Each admission raises it.
    async fn incarnation(&self, node: NodeId) -> Option<u64> {
        let statuses = self.context.cluster.statuses().await;
        let known = statuses.iter().filter_map(|status| status.member(node));
        known.map(|member| member.incarnation).max()
    }

    fn throttle(&self, node: NodeId, bandwidth: Option<Bandwidth>) {
        let cluster = &self.context.cluster;
        for (from, to) in cluster.pairs().into_iter().filter(|(_, to)| *to == node) {
            cluster.relay.set_bandwidth(from, to, bandwidth);
        }
    }

    async fn move_leader(&self, to: NodeId) {
        let arguments = ["move-leader", "--to", &to.to_string()].map(str::to_owned);
        (self
            .context
            .command("leadership handed over", &arguments, RECOVERY_TIMEOUT))
        .await;
    }

    async fn check_commits(&self, after: &str) -> Result<(), DrillError> {
        self.check_commits_in(true, after).await
    }

    /// Checks that the clients' keyspace still commits, and also `default` if `checks_default` is set.
    async fn check_commits_in(&self, checks_default: bool, after: &str) -> Result<(), DrillError> {
        sleep(SETTLING_TIME).await;
        if self.commits(checks_default).await {
            return Ok(());
        }
        let text = format!("nothing was committed within {COMMIT_TIMEOUT:?} after: {after}");
        Err(DrillError::Violated(Violation::new(NO_AUTOMATIC_OUTAGE, text)))
    }

    /// Returns whether the clients' keyspace commits within the timeout, and also `default` if `checks_default` is set.
    async fn commits(&self, checks_default: bool) -> bool {
        let cluster = &self.context.cluster;
        let revision = async || leader(&cluster.client_statuses().await).map(|leader| leader.revision);
        let (begun, mut first) = (Instant::now(), None);
        // If the clients use another keyspace, nothing writes to `default`, so test it by writing a key. If the clients
        // use `default`, their own writes show progress, and the final checks would reject an extra key.
        let mut has_written_default = !(checks_default && cluster.plan.in_keyspace);
        while begun.elapsed() < COMMIT_TIMEOUT {
            let now = revision().await;
            first = first.or(now);
            if !has_written_default && let Some(leader) = leader(&cluster.statuses().await) {
                let port = cluster.process(leader.node).member.clients;
                if let Some(mut link) = Connection::open(leader.node.0, port).await {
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

    /// Waits until all nodes vote in all logs, and none is in maintenance.
    async fn await_votes(&self) -> Result<(), DrillError> {
        let (cluster, begun) = (&self.context.cluster, Instant::now());
        let all_vote = |statuses: &[NodeStatus], replicas: usize| {
            let votes = |status: &NodeStatus| status.votes(status.node) && status.is_current();
            let is_whole = leader(statuses).is_some_and(|leader| {
                let is_back = |node| leader.votes(node) && !leader.is_in_maintenance(node);
                !leader.is_changing() && leader.members.iter().all(|member| is_back(member.node))
            });
            is_whole && statuses.len() == replicas && statuses.iter().all(votes)
        };
        loop {
            let statuses = cluster.statuses().await;
            let replicas = self.context.running_replicas().await.len();
            if all_vote(&statuses, cluster.plan.initial_members as usize)
                && all_vote(&cluster.client_statuses().await, replicas)
                && let Some(newest) = statuses[0].newest()
                && self.context.have_keyspaces_followed(&newest.configuration).await
            {
                return Ok(());
            }
            if begun.elapsed() > RECOVERY_TIMEOUT {
                let text = format!("not all nodes vote within {RECOVERY_TIMEOUT:?}");
                return Err(DrillError::Violated(Violation::new(AUTOMATIC_RECOVERY, text)));
            }
            sleep(20 * POLL_INTERVAL).await;
        }
    }
}

/// Returns the nodes in their order, but with `first` at the front.
fn with_first(nodes: &[NodeId], first: NodeId) -> Vec<NodeId> {
    let mut nodes = nodes.to_vec();
    nodes.sort_by_key(|node| *node != first);
    nodes
}
