//! Process faults: kills, graceful stops, pauses, clock drift, and slow, hanging and full disks.

use std::time::Duration;

use quorum::NodeId;
use test_common::random::Random;

use super::FaultContext;
use crate::cluster::leader;
use crate::node_process::{DiskFault, NodeState};
use crate::sabotage::DeliberateBug;

/// How long a node may take to stop before it is killed.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
/// The largest value of `storage.reserve_bytes`.
const MAX_RESERVE_BYTES: u64 = 1 << 40;

/// Kills, pauses and restarts processes.
pub(crate) struct ProcessFaults {
    pub(crate) context: FaultContext,
    pub(crate) random: Random,
    pub(crate) sabotage: Option<DeliberateBug>,
}

impl ProcessFaults {
    /// Injects faults until the fault phase ends, and then restarts or resumes all processes that are down or paused.
    pub(crate) async fn run(mut self) -> anyhow::Result<()> {
        let millis = Duration::from_millis;
        while !self.context.is_over() {
            let pause = self.random.duration_between(millis(500), millis(5000));
            self.context.sleep(pause).await;
            if self.context.is_over() {
                break;
            }
            self.inject().await?;
        }
        self.restore_all()
    }

    async fn inject(&mut self) -> anyhow::Result<()> {
        let millis = Duration::from_millis;
        let kind = self.random.below(124);
        let Some(victim) = self.victim(kind.is_multiple_of(2)).await else {
            return Ok(());
        };
        match kind {
            _ if self.sabotage == Some(DeliberateBug::FullDiskWrite) => self.fill_disk(victim).await,
            _ if self.sabotage == Some(DeliberateBug::HangingDiskRead) => self.hang_disk(victim).await,
            0..35 => {
                let mut victims = vec![victim];
                if self.random.chance(150) {
                    victims = self.context.cluster.nodes_in(&[NodeState::Up]);
                } else if self.random.chance(200) {
                    victims.extend(self.victim(false).await);
                }
                self.context.record_fault(
                    if victims.len() > 2 { "all killed" } else { "kill -9" },
                    &format!("{victims:?}"),
                );
                for victim in victims {
                    self.context.cluster.process(victim).kill_if_up();
                }
                let down = self.random.duration_between(millis(0), millis(3000));
                self.context.sleep(down).await;
                self.restore_all()
            }
            35..70 => {
                self.context.record_fault("SIGSTOP", &format!("node {victim}"));
                self.context.cluster.process(victim).pause();
                let length = self.random.duration_between(millis(50), millis(4000));
                self.context.sleep(length).await;
                self.restore_all()
            }
            70..85 => {
                self.context.record_fault("SIGTERM", &format!("node {victim}"));
                self.stop(victim).await;
                self.restore_all()
            }
            85..93 => {
                let rate = self.context.cluster.plan.clock_rate(&mut self.random);
                self.context
                    .record_fault("another clock rate", &format!("node {victim}, {rate} ppm too fast"));
                let mut process = self.context.cluster.process(victim);
                process.clock_rate = rate;
                process.kill_if_up();
                drop(process);
                self.restore_all()
            }
            93..100 => {
                let delay = self.random.duration_between(millis(5), millis(700));
                self.run_with_disk_fault(victim, DiskFault::Slow(delay)).await
            }
            100..112 => self.hang_disk(victim).await,
            _ => self.fill_disk(victim).await,
        }
    }

    async fn hang_disk(&mut self, node: NodeId) -> anyhow::Result<()> {
        let delay = self
            .random
            .duration_between(Duration::from_secs(2), Duration::from_secs(6));
        self.run_with_disk_fault(node, DiskFault::Hanging(delay)).await
    }

    async fn fill_disk(&mut self, node: NodeId) -> anyhow::Result<()> {
        // A node that has more than half of its reserve left still votes when a quorum needs it.
        let percent_left = *self.random.pick(&[25, 75]);
        let Some(status) = self.context.cluster.status(node).await else {
            return Ok(());
        };
        let reserve_bytes = (status.disk.free_bytes / percent_left * 100).min(MAX_RESERVE_BYTES);
        if reserve_bytes <= status.disk.free_bytes {
            self.context
                .history
                .note("skipping a full disk: no reserve exceeds the free space");
            return Ok(());
        }
        self.run_with_disk_fault(node, DiskFault::Full { reserve_bytes }).await
    }

    /// Restarts a node with a faulty disk, and a few seconds later with a healthy one.
    async fn run_with_disk_fault(&mut self, node: NodeId, disk_fault: DiskFault) -> anyhow::Result<()> {
        self.context
            .record_fault(disk_fault.name(), &format!("node {node}, {}", disk_fault.setting()));
        self.context.cluster.process(node).kill_if_up();
        self.context.cluster.restart(node, Some(disk_fault))?;
        // These deliberate bugs act only while the disk is faulty.
        while self.sabotage.is_some_and(DeliberateBug::needs_disk_fault) && !self.context.is_over() {
            self.context.sleep(Duration::from_secs(1)).await;
        }
        let length = self
            .random
            .duration_between(Duration::from_secs(3), Duration::from_secs(8));
        self.context.sleep(length).await;
        self.context.cluster.process(node).kill_if_up();
        self.restore_all()
    }

    /// Stops a node with SIGTERM, and kills it if it does not exit in time.
    async fn stop(&self, node: NodeId) {
        if !self.context.cluster.process(node).terminate() {
            return;
        }
        let begun = tokio::time::Instant::now();
        while !self.context.cluster.process(node).has_stopped() && begun.elapsed() < SHUTDOWN_TIMEOUT {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let mut process = self.context.cluster.process(node);
        if process.state == NodeState::Stopping {
            process.kill();
        }
    }

    /// Resumes the paused processes, and restarts the killed ones.
    fn restore_all(&self) -> anyhow::Result<()> {
        for node in self.context.cluster.nodes_in(&[NodeState::Paused]) {
            self.context.cluster.process(node).resume();
        }
        for node in self.context.cluster.nodes_in(&[NodeState::Down]) {
            self.context.cluster.restart(node, None)?;
        }
        Ok(())
    }

    /// Returns the leader if `leads` is set and there is one, and otherwise a random node. The node is always up.
    async fn victim(&mut self, leads: bool) -> Option<NodeId> {
        if leads && let Some(leader) = leader(&self.context.cluster.client_statuses().await) {
            return Some(leader.node).filter(|node| self.context.cluster.process(*node).state == NodeState::Up);
        }
        let up = self.context.cluster.nodes_in(&[NodeState::Up]);
        (!up.is_empty()).then(|| *self.random.pick(&up))
    }
}
