//! Faults that affect all logs of a machine together, and the loss of a single keyspace's directory.

use paxos::MemberId;
use quorum::NodeSet;

use crate::node_index::NodeIndex;
use crate::random::Random;
use crate::verification::checker::{CheckResult, Violation};
use crate::world::cluster::Cluster;
use crate::world::node::DiskCopy;

use super::{DEFAULT_LOG, MultiLogCluster};

/// A copy of a machine's whole disk. For each log, it has the log's data and the member ID with which the node had
/// joined that log.
pub(super) struct WholeDiskCopy(Vec<(Option<DiskCopy>, Option<MemberId>)>);

/// The mean number of supervisor rounds between two machine crashes. The following constants give the same interval for
/// the other faults.
const CRASH_INTERVAL_ROUNDS: u64 = 40;
const COPY_INTERVAL_ROUNDS: u64 = 30;
const ROLLBACK_INTERVAL_ROUNDS: u64 = 60;
const DISK_LOSS_INTERVAL_ROUNDS: u64 = 150;
const DIRECTORY_LOSS_INTERVAL_ROUNDS: u64 = 100;
const REMOVAL_INTERVAL_ROUNDS: u64 = 150;

impl MultiLogCluster {
    pub(super) fn inject_machine_faults(&mut self) -> CheckResult {
        let random = &mut self.random.fork();
        let host = NodeIndex(random.index(self.plan.nodes()) as u8);
        if random.below(CRASH_INTERVAL_ROUNDS) == 0 {
            self.crash_machine(host)?;
        }
        // S3 matters for a copy that predates the keyspace.
        let keeps_copy = self.plan.has_offline_removals() && self.copies.contains_key(&host);
        if random.below(COPY_INTERVAL_ROUNDS) == 0 && !keeps_copy {
            self.copy(host);
        }
        if random.below(ROLLBACK_INTERVAL_ROUNDS) == 0 {
            self.roll_back(host)?;
        }
        if random.below(DISK_LOSS_INTERVAL_ROUNDS) == 0
            && self.logs.iter().all(|log| self.survives_disk_loss(log, host))
        {
            if !self.logs[DEFAULT_LOG].is_lost(host) {
                self.in_log(DEFAULT_LOG, |default| default.lose_directory(host))?;
            }
            self.lose_keyspaces(host)?;
        }
        if random.below(DIRECTORY_LOSS_INTERVAL_ROUNDS) == 0 {
            self.lose_directory(host, random)?;
        }
        if random.below(REMOVAL_INTERVAL_ROUNDS) == 0 {
            self.toggle_membership(host);
        }
        self.advance_offline_removal(host, random)
    }

    pub(super) fn crash_machine(&mut self, host: NodeIndex) -> CheckResult {
        for log in 0..self.logs.len() {
            self.in_log(log, |cluster| cluster.crash_machine(host))?;
        }
        Ok(())
    }

    /// Returns whether a log can tolerate the loss of a node's whole disk.
    fn survives_disk_loss(&self, log: &Cluster, host: NodeIndex) -> bool {
        // A small placement may need a member that has not started yet, and that could not start on another disk (S1).
        let has_nothing_to_lose = log.is_lost(host) && (self.plan.placements.is_none() || log.can_spare(host));
        has_nothing_to_lose || log.can_lose(host)
    }

    pub(super) fn copy(&mut self, host: NodeIndex) {
        if self.logs[DEFAULT_LOG].is_lost(host) {
            return;
        }
        let disks = (0..self.logs.len()).map(|log| {
            let record = self.rosters[log][host.index()];
            (self.logs[log].copy_disk(host), record)
        });
        let copy = WholeDiskCopy(disks.collect());
        self.copies.insert(host, copy);
    }

    /// Rolls a whole disk back to its saved copy. A10 covers only rollbacks that peers can detect, so this happens only
    /// if every peer can detect the rollback, both in the log of `default` and in each other log that the copy
    /// contains. Returns whether it happened.
    pub(super) fn roll_back(&mut self, host: NodeIndex) -> Result<bool, Violation> {
        let Some(WholeDiskCopy(disks)) = self.copies.get(&host) else {
            return Ok(false);
        };
        let may = self
            .logs
            .iter()
            .zip(disks)
            .enumerate()
            .all(|(number, (log, (disk, record)))| {
                let is_same = *record == self.rosters[number][host.index()];
                let noticed = disk
                    .as_ref()
                    .is_none_or(|disk| is_same && log.detects_rollback(host, disk));
                noticed && self.survives_disk_loss(log, host)
            });
        if !may || disks[DEFAULT_LOG].0.is_none() {
            return Ok(false);
        }
        let Some(WholeDiskCopy(disks)) = self.copies.remove(&host) else {
            return Ok(false);
        };
        for (log, (disk, record)) in disks.into_iter().enumerate() {
            self.rosters[log][host.index()] = record;
            match disk {
                Some(disk) => self.in_log(log, |cluster| cluster.roll_back_to(host, disk))?,
                None if self.logs[log].is_lost(host) => {}
                None => self.in_log(log, |cluster| cluster.lose_directory(host))?,
            }
        }
        Ok(true)
    }

    /// Erases the directory of one keyspace, but keeps the node's record that it had joined the keyspace (S2).
    fn lose_directory(&mut self, host: NodeIndex, random: &mut Random) -> CheckResult {
        let log = DEFAULT_LOG + 1 + random.index(self.logs.len() - 1);
        let cluster = &self.logs[log];
        if cluster.is_lost(host) || !cluster.can_lose(host) {
            return Ok(());
        }
        self.in_log(log, |cluster| cluster.lose_directory(host))
    }

    /// Returns whether the administrator may remove a node from the cluster now. Real nodes refuse a removal that leaves
    /// a placement without a leader, so in a run with placements each region keeps a node.
    pub(super) fn may_remove(&self, host: NodeIndex) -> bool {
        let members = self.plan.configuration.members();
        let region = &members[host.index()].region;
        let shares_region = members.iter().filter(|member| member.region == *region).count() > 1;
        self.plan.nodes() > 3
            && self.wanted == NodeSet::first(self.plan.nodes() as u8)
            && (self.plan.placements.is_none() || shares_region)
            && self.logs.iter().all(|log| log.can_lose(host))
    }

    /// Changes the wanted members: if all nodes are wanted, marks `host` for removal, and otherwise marks all nodes as
    /// wanted again.
    fn toggle_membership(&mut self, host: NodeIndex) {
        let all = NodeSet::first(self.plan.nodes() as u8);
        self.wanted = if self.may_remove(host) {
            all.minus(host.set())
        } else {
            all
        };
    }
}
