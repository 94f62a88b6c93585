//! The verdict drill: between random administrative commands, it stops as many nodes as the cluster's verdict or its
//! permits allow. Every keyspace that was promised to survive must then acknowledge a write.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use quorum::{Member, NodeId};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{COMMIT_TIMEOUT, DrillError, Drills, RECOVERY_TIMEOUT};
use crate::cluster::{Cluster, leader};
use crate::faults::{Administrator, PromiseCounts};
use crate::key_history::Violation;
use crate::node_process::NodeState;
use crate::plan::DOMAIN;
use crate::promise::{Domain, State, Verdict};
use crate::sabotage::DeliberateBug;
use crate::wire::Connection;

const PROMISES_HOLD: &str = "a keyspace survives what it was promised to survive";
const VERDICT_FOLLOWS: &str = "the verdict follows the state of the cluster";
const CHANGES_FINISH: &str = "an admitted change finishes, and stops no keyspace";

const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The time after which a goal that adapts has counted a stopped node as lost.
const ADAPTATION_TIME: Duration = Duration::from_secs(7);
const MAX_PERMITS: usize = 3;
/// The drill gives up after this many attempts in a row in which the cluster promises nothing.
const MAX_ATTEMPTS: u32 = 50;

/// The members and the undeleted keyspaces after the last command.
struct Inventory {
    members: Vec<Member>,
    keyspaces: Vec<String>,
}

/// Nodes to stop, and the keyspaces that are promised to survive that.
struct Failure {
    /// The source of the promises, as the report names it.
    kind: &'static str,
    nodes: Vec<NodeId>,
    survivors: Vec<String>,
}

impl Drills {
    /// Causes `count` failures, each of which at least one keyspace is promised to survive.
    pub(super) async fn check_verdicts(&mut self, count: u64) -> Result<(), DrillError> {
        let mut administrator = Administrator::new(self.context.clone(), self.random.fork(), None);
        self.await_votes().await?;
        administrator.create_varied_keyspaces().await?;
        let mut inventory = self.await_inventory().await?;
        let (mut done, mut attempts) = (0, 0);
        while done < count && !self.context.history.has_violation() {
            if self.sabotage.is_none() && (done == 0 || self.random.chance(500)) {
                match timeout(RECOVERY_TIMEOUT, administrator.run_random_command()).await {
                    Ok(result) => result?,
                    Err(_) => return Err(self.describe_unfinished_change().await),
                }
                inventory = self.await_inventory().await?;
            }
            let failures = self.fail_and_recover(&inventory, count - done).await?;
            if (done + failures) / 10 > done / 10 {
                eprintln!("  {} of {count} failures checked", done + failures);
            }
            done += failures;
            attempts = if failures == 0 { attempts + 1 } else { 0 };
            if attempts == MAX_ATTEMPTS {
                return Err(anyhow!("the cluster promised nothing in {attempts} attempts in a row").into());
            }
        }
        Ok(())
    }

    /// Waits until all keyspaces have carried out the last command. A command may have accepted a lower tolerance, so an
    /// earlier verdict would not bind the cluster.
    async fn await_inventory(&self) -> Result<Inventory, DrillError> {
        let (cluster, begun) = (&self.context.cluster, Instant::now());
        while begun.elapsed() < RECOVERY_TIMEOUT {
            let statuses = cluster.statuses().await;
            if let Some(leader) = leader(&statuses)
                && let Some(newest) = leader.newest()
                && self.context.have_keyspaces_followed(&newest.configuration).await
                && let Some(keyspaces) = cluster.keyspaces_at(leader.node).await
            {
                let undeleted = keyspaces.into_iter().filter(|keyspace| keyspace.deleted.is_none());
                return Ok(Inventory {
                    members: newest.configuration.members.clone(),
                    keyspaces: undeleted.map(|keyspace| keyspace.name).collect(),
                });
            }
            sleep(RETRY_DELAY).await;
        }
        Err(self.describe_unfinished_change().await)
    }

    /// Causes up to `limit` failures on top of each other, and then brings all nodes back. Returns their number.
    async fn fail_and_recover(&mut self, inventory: &Inventory, limit: u64) -> Result<u64, DrillError> {
        let cluster = self.context.cluster.clone();
        let (mut stopped, mut failures) = (Vec::new(), 0);
        while failures < limit {
            let mut running = inventory.members.clone();
            running.retain(|member| !stopped.contains(&member.node));
            let observer = self.random.pick(&running).node;
            let works = |verdict: &Verdict| verdict.state == State::Working;
            let mut verdict = self.await_verdict(observer, "all keyspaces work", works).await?;
            if self.sabotage == Some(DeliberateBug::DefaultOnlyVerdict) {
                verdict.tolerance = verdict.keyspace("default").and_then(|keyspace| keyspace.tolerance);
            }
            let failure = if self
                .sabotage
                .map_or(self.random.chance(300), |bug| bug == DeliberateBug::ForcedLeave)
            {
                self.request_permits(observer, running, &inventory.keyspaces).await
            } else {
                self.draw_failure(&verdict, &running, &inventory.keyspaces)
            };
            let Some(failure) = failure else { break };
            self.stop(&failure);
            stopped.extend(&failure.nodes);
            self.check_survivors(&failure, inventory, &verdict).await?;
            failures += u64::from(!failure.survivors.is_empty());
            if failure.survivors.len() < inventory.keyspaces.len() || self.random.chance(500) {
                break;
            }
            if self.random.chance(300) {
                sleep(ADAPTATION_TIME).await;
            }
        }
        for node in &stopped {
            cluster.process(*node).resume();
            cluster.restart(*node, None)?;
        }
        self.context.history.note("all nodes run again");
        for node in stopped {
            self.await_verdict(node, "all keyspaces work again", |verdict| {
                verdict.state == State::Working
            })
            .await?;
            if cluster
                .status(node)
                .await
                .is_none_or(|status| status.is_in_maintenance(node))
            {
                cluster.end_permit(node).await;
            }
        }
        Ok(failures)
    }

    /// Draws a failure that uses up a whole tolerance: the overall one, or that of one keyspace.
    fn draw_failure(&mut self, verdict: &Verdict, running: &[Member], keyspaces: &[String]) -> Option<Failure> {
        let mut tolerances = Vec::from_iter(verdict.keyspaces.iter().map(|keyspace| keyspace.tolerance));
        self.random.shuffle(&mut tolerances);
        if self.random.chance(400) {
            tolerances.insert(0, verdict.tolerance);
        }
        let mut domains = Domain::ALL;
        self.random.shuffle(&mut domains);
        let (domain, count) = tolerances
            .into_iter()
            .flat_map(|tolerance| domains.map(|domain| (domain, domain.count_in(tolerance))))
            .find(|(_, count)| *count > 0)?;

        let mut labels = Vec::from_iter(BTreeSet::from_iter(running.iter().map(|member| domain.label(member))));
        self.random.shuffle(&mut labels);
        labels.truncate(count);
        let failing = running.iter().filter(|member| labels.contains(&domain.label(member)));
        let survivors = keyspaces.iter().filter(|name| verdict.tolerated(name, domain) >= count);
        Some(Failure {
            kind: match domain {
                Domain::Node => "the verdict on nodes",
                Domain::Zone => "the verdict on zones",
                Domain::Region => "the verdict on regions",
            },
            nodes: failing.map(|member| member.node).collect(),
            survivors: survivors.cloned().collect(),
        })
    }

    /// Requests permits for a few nodes. Returns the failure of all that got one.
    async fn request_permits(
        &mut self,
        observer: NodeId,
        mut running: Vec<Member>,
        keyspaces: &[String],
    ) -> Option<Failure> {
        let is_forced = self.sabotage == Some(DeliberateBug::ForcedLeave);
        let mut failure = Failure {
            kind: "maintenance permits",
            nodes: Vec::new(),
            survivors: keyspaces.to_vec(),
        };
        self.random.shuffle(&mut running);
        for member in running.iter().take(MAX_PERMITS) {
            let permit = self
                .context
                .cluster
                .request_permit(observer, member.node, is_forced)
                .await;
            self.context
                .counters
                .count_change("a permit requested", permit.is_some());
            self.context
                .history
                .note(&format!("permit for {}: {permit:?}", member.name));
            if let Some(permit) = permit {
                failure.nodes.push(member.node);
                failure
                    .survivors
                    .retain(|name| is_forced || !permit.stops.contains(name));
            }
        }
        (!failure.nodes.is_empty()).then_some(failure)
    }

    fn stop(&mut self, failure: &Failure) {
        let is_paused = self.random.chance(400);
        for node in &failure.nodes {
            let mut process = self.context.cluster.process(*node);
            if is_paused {
                process.pause();
            } else {
                process.kill();
            }
        }
        let details = format!(
            "{:?}, which {:?} survive by {}",
            failure.nodes, failure.survivors, failure.kind
        );
        self.context
            .record_fault(if is_paused { "SIGSTOP" } else { "kill -9" }, &details);
    }

    async fn check_survivors(
        &self,
        failure: &Failure,
        inventory: &Inventory,
        verdict: &Verdict,
    ) -> Result<(), DrillError> {
        let mut writes = JoinSet::new();
        for name in failure.survivors.clone() {
            let cluster = self.context.cluster.clone();
            writes.spawn(async move { (!write_at_any_node(cluster, &name).await).then_some(name) });
        }
        let broken = BTreeSet::from_iter(writes.join_all().await.into_iter().flatten());
        let counts = PromiseCounts {
            failures: u64::from(!failure.survivors.is_empty()),
            kept: (failure.survivors.len() - broken.len()) as u64,
            broken: broken.len() as u64,
            not_given: (inventory.keyspaces.len() - failure.survivors.len()) as u64,
        };
        self.context.counters.count_promises(failure.kind, counts);
        if broken.is_empty() {
            return Ok(());
        }
        let text = format!(
            "{broken:?} acknowledged no write within {COMMIT_TIMEOUT:?} after {:?} stopped, as allowed by {}",
            failure.nodes, failure.kind
        );
        let mut violation = Violation::new(PROMISES_HOLD, text);
        violation.lines.push(format!("before: {}", verdict.summary));
        for name in &broken {
            violation.lines.push(format!("before: {:?}", verdict.keyspace(name)));
            for status in self.context.cluster.statuses_in(name).await {
                violation.lines.push(format!(
                    "now: {name} at node {}: {}, epoch {}, {}, changing {}",
                    status.node,
                    status.role.name(),
                    status.epoch,
                    status.quorum_system,
                    status.is_changing()
                ));
            }
        }
        Err(DrillError::Violated(violation))
    }

    /// Waits until a node's verdict meets a condition, which `expected` describes.
    pub(super) async fn await_verdict(
        &self,
        observer: NodeId,
        expected: &str,
        holds: impl Fn(&Verdict) -> bool,
    ) -> Result<Verdict, DrillError> {
        let (begun, mut last) = (Instant::now(), None);
        while begun.elapsed() < RECOVERY_TIMEOUT {
            match self.context.cluster.verdict_at(observer).await {
                Some(verdict) if holds(&verdict) => return Ok(verdict),
                other => last = other.or(last),
            }
            sleep(RETRY_DELAY).await;
        }
        let text = format!("node {observer} does not say within {RECOVERY_TIMEOUT:?} that {expected}");
        let mut violation = Violation::new(VERDICT_FOLLOWS, text);
        if let Some(verdict) = last {
            violation.lines.push(verdict.summary);
            violation
                .lines
                .extend(verdict.keyspaces.iter().map(|keyspace| format!("{keyspace:?}")));
        }
        Err(DrillError::Violated(violation))
    }

    async fn describe_unfinished_change(&self) -> DrillError {
        let text = format!("the last command was not carried out within {RECOVERY_TIMEOUT:?}");
        let mut violation = Violation::new(CHANGES_FINISH, text);
        for keyspace in self.context.cluster.keyspaces().await {
            violation.lines.push(format!(
                "{}: leader {:?}, {}, members {:?}, pending {:?}",
                keyspace.name, keyspace.leader, keyspace.quorum_system, keyspace.members, keyspace.following
            ));
        }
        DrillError::Violated(violation)
    }
}

/// Writes to a keyspace at one running node after another. Returns whether one acknowledges that in time.
async fn write_at_any_node(cluster: Arc<Cluster>, keyspace: &str) -> bool {
    let (host, begun) = (format!("{keyspace}.{DOMAIN}"), Instant::now());
    while begun.elapsed() < COMMIT_TIMEOUT {
        for node in cluster.nodes_in(&[NodeState::Up]) {
            if let Some(mut connection) = Connection::open_with_authority(node.0, cluster.port(node), &host).await
                && connection.add_key("drill").await.is_some()
            {
                return true;
            }
        }
        sleep(RETRY_DELAY).await;
    }
    false
}
