//! Faults of a whole machine with all its logs, and of one keyspace's directory.

use paxos::MemberId;
use quorum::NodeSet;

use crate::judge::checker::Verdict;
use crate::node_index::NodeIndex;
use crate::random::Random;
use crate::world::node::DiskCopy;

use super::{DEFAULT, World};

/// A copy of a whole disk: each log's data, and its entry in the roster.
pub(super) struct MachineCopy(Vec<(Option<DiskCopy>, Option<MemberId>)>);

/// The mean number of rounds between two machine crashes. The following constants are the same for the other faults.
const FAILS: u64 = 40;
const COPIED: u64 = 30;
const PUT_BACK: u64 = 60;
const DISK_LOST: u64 = 150;
const FOLDER_LOST: u64 = 100;
const LEAVES: u64 = 150;

impl World {
    pub(super) fn strike_machines(&mut self) -> Verdict {
        let random = &mut self.random.fork();
        let host = NodeIndex(random.index(self.plan.nodes()) as u8);
        if random.below(FAILS) == 0 {
            for log in 0..self.logs.len() {
                self.at(log, |cluster| cluster.fail(host))?;
            }
        }
        if random.below(COPIED) == 0 {
            self.copy(host);
        }
        if random.below(PUT_BACK) == 0 {
            self.put_back(host)?;
        }
        if random.below(DISK_LOST) == 0 && self.logs.iter().all(|log| log.is_lost(host) || log.spares(host)) {
            if !self.logs[DEFAULT].is_lost(host) {
                self.at(DEFAULT, |default| default.lose(host))?;
            }
            self.lose_keyspaces(host)?;
        }
        if random.below(FOLDER_LOST) == 0 {
            self.lose_folder(host, random)?;
        }
        if random.below(LEAVES) == 0 {
            self.take_out(host);
        }
        Ok(())
    }

    pub(super) fn copy(&mut self, host: NodeIndex) {
        if self.logs[DEFAULT].is_lost(host) {
            return;
        }
        let disks = (0..self.logs.len()).map(|log| {
            let record = self.records[log][host.index()];
            (self.logs[log].copy_disk(host), record)
        });
        let copy = MachineCopy(disks.collect());
        self.copies.insert(host, copy);
    }

    /// Rolls a whole disk back to its saved copy. This happens only if every peer can detect that, in the log of
    /// `default` and in each log that the copy contains, because A10 guarantees nothing otherwise.
    fn put_back(&mut self, host: NodeIndex) -> Verdict {
        let Some(MachineCopy(disks)) = self.copies.get(&host) else {
            return Ok(());
        };
        let may = self
            .logs
            .iter()
            .zip(disks)
            .enumerate()
            .all(|(number, (log, (disk, record)))| {
                let is_same = *record == self.records[number][host.index()];
                let noticed = disk.as_ref().is_none_or(|disk| is_same && log.notices(host, disk));
                noticed && (log.is_lost(host) || log.spares(host))
            });
        if !may || disks[DEFAULT].0.is_none() {
            return Ok(());
        }
        let Some(MachineCopy(disks)) = self.copies.remove(&host) else {
            return Ok(());
        };
        for (log, (disk, record)) in disks.into_iter().enumerate() {
            self.records[log][host.index()] = record;
            match disk {
                Some(disk) => self.at(log, |cluster| cluster.put_copy_back(host, disk))?,
                None if self.logs[log].is_lost(host) => {}
                None => self.at(log, |cluster| cluster.lose(host))?,
            }
        }
        Ok(())
    }

    /// Erases the directory of one keyspace, and keeps the roster (S2).
    fn lose_folder(&mut self, host: NodeIndex, random: &mut Random) -> Verdict {
        let log = DEFAULT + 1 + random.index(self.logs.len() - 1);
        let cluster = &self.logs[log];
        if cluster.is_lost(host) || !cluster.spares(host) {
            return Ok(());
        }
        self.at(log, |cluster| cluster.lose(host))
    }

    /// Marks a member for removal from the cluster, or marks all nodes to be members again.
    fn take_out(&mut self, host: NodeIndex) {
        let all = NodeSet::first(self.plan.nodes() as u8);
        let may = self.plan.nodes() > 3 && self.logs.iter().all(|log| log.spares(host));
        self.wanted = if self.wanted == all && may {
            all.minus(host.set())
        } else {
            all
        };
    }
}
