//! The drill for quorum changes: nine nodes move between quorum systems, and one node is killed during each change.
//!
//! Each change is a single HTTP request. `synod quorum apply` would repeat it, and could thereby help a stuck cluster.

use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use quorum::{Configuration, Epoch, NodeId, Proposal, Voters};
use serde_json::{Value, json};
use status::NodeStatus;
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tonic::codegen::http::Request;

use super::{COMMIT_TIMEOUT, DrillError, Drills, POLL_INTERVAL, STEP_TIMEOUT};
use crate::cluster::{leader, request_json};
use crate::key_history::Violation;
use crate::node_process::NodeState;
use crate::plan::{REGIONS, RoundPlan};
use crate::sabotage::DeliberateBug;

const WRITES_RESUME: &str = "writes resume without an administrator";

/// The families of quorum systems, each with its name in the report. A column of the 3x3 grids is a region.
const FAMILIES: [(&str, &[&str]); 3] = [
    ("to a majority, with a kill", &["majority"]),
    (
        "to a grid, with a kill",
        &[
            "grid 3x3 columns/rows",
            "grid 3x3 rows/columns",
            "grid regions each-row/rows",
        ],
    ),
    (
        "to asymmetric quorums, with a kill",
        &[
            "counts 6/4",
            "counts 7/3",
            "counts 8/2",
            "counts 9/1",
            "counts 3/7",
            "zones 3x2/1x2",
        ],
    ),
];

/// The delay that is added to every link from the request until the kill. Without it, the steps of a change within one
/// region are too short to hit.
const EXTRA_DELAY: Duration = Duration::from_millis(30);
/// The drill gives up after this many attempts in a row that do not count.
const MAX_ATTEMPTS: u32 = 20;

/// The steps of a change, in order.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ChangeStep {
    Requested,
    Chosen,
    InForce,
    /// The old configuration is retired, so the change is complete.
    Retired,
}

impl ChangeStep {
    /// Returns the step of the change to `epoch` at one node.
    fn of(status: &NodeStatus, epoch: Epoch) -> ChangeStep {
        match status.newest().filter(|newest| newest.configuration.epoch >= epoch) {
            None => ChangeStep::Requested,
            Some(_) if !status.is_changing() => ChangeStep::Retired,
            Some(newest) if status.chosen + 1 < newest.from_slot => ChangeStep::Chosen,
            Some(_) => ChangeStep::InForce,
        }
    }

    fn fault_name(self, is_leader: bool) -> &'static str {
        match (self, is_leader) {
            (ChangeStep::Requested, true) => "leader killed: change requested",
            (ChangeStep::Requested, false) => "follower killed: change requested",
            (ChangeStep::Chosen, true) => "leader killed: change chosen",
            (ChangeStep::Chosen, false) => "follower killed: change chosen",
            (ChangeStep::InForce, true) => "leader killed: change in force",
            (ChangeStep::InForce, false) => "follower killed: change in force",
            (ChangeStep::Retired, _) => "possibly killed after the change, which does not count",
        }
    }
}

impl Drills {
    /// Changes the quorum system until `count` changes have taken effect despite a kill before their completion.
    pub(super) async fn change_quorums(&mut self, count: u64) -> Result<(), DrillError> {
        self.await_votes().await?;
        let (mut done, mut attempts) = (0, 0);
        while done < count && !self.context.history.has_violation() {
            attempts += 1;
            if self.change_with_kill().await? {
                (done, attempts) = (done + 1, 0);
                if done % 10 == 0 {
                    eprintln!("  {done} of {count} changes took effect");
                }
            } else if attempts == MAX_ATTEMPTS {
                return Err(anyhow!("{attempts} changes in a row had no effect or ended before the kill").into());
            }
        }
        Ok(())
    }

    /// Requests one change, kills a node, and checks the recovery. Returns whether the change counts.
    async fn change_with_kill(&mut self) -> Result<bool, DrillError> {
        let (cluster, history) = (self.context.cluster.clone(), self.context.history.clone());
        let (leader, old) = self.await_settled_leader("before a change").await?;
        let (family, new) = self.draw_successor(&old)?;
        let change = format!(
            "the change from {} to {} (epoch {})",
            old.spec(),
            new.spec(),
            new.epoch()
        );
        history.note(&format!("requesting {change} at node {leader}"));

        for (from, to) in cluster.pairs() {
            cluster
                .relay
                .set_delay(from, to, cluster.plan.round_trip(from, to) / 2 + EXTRA_DELAY);
        }
        let request = self.request_change(leader, &new);
        let (victim, step) = self.kill_during_change(leader, new.epoch()).await;
        cluster.heal();
        let response = request.await.context("the request's task panicked")?;
        history.note(&format!("response to {change}: {}", response.unwrap_or_default()));
        if self.sabotage == Some(DeliberateBug::IsolatedRegion) {
            self.isolate_first_region();
        }

        let survivors = Voters::new(&[old, new.clone()], |node| node != victim);
        if survivors.missing_quorum().is_none() {
            let when = format!("while node {victim} is down, killed during {change}");
            // A new leader may know of the change only once it commits, and those commits may use the old quorums.
            self.await_writes(&when).await?;
            self.await_settled_leader(&when).await?;
            self.await_writes(&when).await?;
        } else {
            self.context
                .record_fault("a quorum lost until the restart", &format!("node {victim}"));
        }
        cluster.restart(victim, None)?;
        let when = format!("after the restart of node {victim}, killed during {change}");
        self.await_votes().await?;
        self.await_writes(&when).await?;

        let (_, current) = self.await_settled_leader(&when).await?;
        if step == ChangeStep::Retired {
            return Ok(false);
        }
        let took_effect = current.proposal() == new.proposal();
        self.context.counters.count_change(family, took_effect);
        Ok(took_effect)
    }

    /// Draws a configuration with another quorum system, and returns it with the name of its family.
    fn draw_successor(&mut self, old: &Configuration) -> anyhow::Result<(&'static str, Configuration)> {
        loop {
            let (family, systems) = *self.random.pick(&FAMILIES);
            let new = Configuration::new(Proposal {
                epoch: Epoch(old.epoch().0 + 1),
                system: self.random.pick(systems).parse()?,
                ..old.proposal().clone()
            })?;
            if new.spec() != old.spec() {
                return Ok((family, new));
            }
        }
    }

    fn request_change(&self, leader: NodeId, new: &Configuration) -> JoinHandle<Option<Value>> {
        let port = self.context.cluster.process(leader).member.http;
        let request = Request::post("/v1/reconfigure").header("content-type", "application/json");
        // The drill loses no disk.
        let body = json!({ "configuration": new.proposal(), "accept": ["one-disk", "one-zone"] });
        tokio::spawn(request_json(port, request, body.to_string(), COMMIT_TIMEOUT))
    }

    /// Kills the leader or another node at a random step. Returns the node, and the latest step that the change may
    /// have reached at that moment.
    async fn kill_during_change(&mut self, leader: NodeId, epoch: Epoch) -> (NodeId, ChangeStep) {
        let cluster = self.context.cluster.clone();
        let nodes = cluster.nodes_in(&[NodeState::Up]);
        let victim = if self.random.chance(550) {
            leader
        } else {
            *self.random.pick(&nodes)
        };
        let target = *self
            .random
            .pick(&[ChangeStep::Requested, ChangeStep::Chosen, ChangeStep::InForce]);
        let step_of = |status: &NodeStatus| ChangeStep::of(status, epoch);

        sleep(self.random.duration_between(POLL_INTERVAL, 2 * EXTRA_DELAY)).await;
        let begun = Instant::now();
        let before = loop {
            let step = cluster.status(leader).await.as_ref().map(step_of);
            if step >= Some(target) || begun.elapsed() > STEP_TIMEOUT {
                break step;
            }
            sleep(POLL_INTERVAL).await;
        };
        cluster.process(victim).send_kill();
        // Only a status from after the kill shows that the kill was in time.
        let after = if victim == leader {
            // The leader's last messages are still in the relay.
            sleep(2 * EXTRA_DELAY).await;
            cluster.statuses().await.iter().map(step_of).max()
        } else {
            cluster.status(leader).await.as_ref().map(step_of)
        };
        cluster.process(victim).kill();
        let step = after.and(before.max(after)).unwrap_or(ChangeStep::Retired);
        self.context
            .record_fault(step.fault_name(victim == leader), &format!("node {victim}"));
        (victim, step)
    }

    /// Waits for a leader without a change in progress, and returns it with its configuration.
    async fn await_settled_leader(&self, when: &str) -> Result<(NodeId, Configuration), DrillError> {
        let begun = Instant::now();
        while begun.elapsed() < COMMIT_TIMEOUT {
            if let Some(leader) = leader(&self.context.cluster.statuses().await)
                && let [configuration] = leader.active_configurations().as_slice()
            {
                return Ok((leader.node, configuration.clone()));
            }
            sleep(20 * POLL_INTERVAL).await;
        }
        Err(self.describe_outage("no leader completed the change", when).await)
    }

    /// Waits until a client in every region has sent a new write, and received its acknowledgement.
    async fn await_writes(&self, when: &str) -> Result<(), DrillError> {
        let (plan, history) = (&self.context.cluster.plan, &self.context.history);
        let (begun, since) = (Instant::now(), history.now());
        for region in REGIONS {
            let has_written = |node| RoundPlan::region(node) == region && history.has_written_since(node.0, since);
            while !plan.nodes().any(has_written) {
                if begun.elapsed() > COMMIT_TIMEOUT {
                    return Err(self
                        .describe_outage(&format!("no write succeeded in {region}"), when)
                        .await);
                }
                sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Returns a violation with the state of each running node.
    async fn describe_outage(&self, what: &str, when: &str) -> DrillError {
        let mut violation = Violation::new(WRITES_RESUME, format!("{what} within {COMMIT_TIMEOUT:?} {when}"));
        for status in self.context.cluster.statuses().await {
            let NodeStatus {
                node,
                ballot,
                epoch,
                chosen,
                stalled,
                ..
            } = &status;
            let (role, changing) = (status.role.name(), status.is_changing());
            violation.lines.push(format!(
                "node {node}: {role}, ballot {ballot}, epoch {epoch}, chosen {chosen}, changing {changing}, stalled {stalled}"
            ));
        }
        DrillError::Violated(violation)
    }

    fn isolate_first_region(&self) {
        let is_inside = |node| RoundPlan::region(node) == REGIONS[0];
        for (from, to) in self.context.cluster.pairs() {
            if is_inside(from) != is_inside(to) {
                self.context.cluster.relay.cut(from, to);
            }
        }
    }
}
