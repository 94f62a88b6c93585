//! Faults of a whole machine with all of its logs, and of the folder of one keyspace.

use paxos::MemberId;
use quorum::NodeSet;

use crate::judge::checker::Verdict;
use crate::random::Random;
use crate::seat::Seat;
use crate::world::node::DiskCopy;

use super::{DEFAULT, World};

/// A copy of a whole disk: of each log what it held, and the roster.
pub(super) struct MachineCopy(Vec<(Option<DiskCopy>, Option<MemberId>)>);

/// One in so many rounds has a machine that fails, and so on.
const FAILS: u64 = 40;
const COPIED: u64 = 30;
const PUT_BACK: u64 = 60;
const DISK_LOST: u64 = 150;
const FOLDER_LOST: u64 = 100;
const LEAVES: u64 = 150;

impl World {
    pub(super) fn strike_machines(&mut self) -> Verdict {
        let random = &mut self.random.fork();
        let seat = Seat(random.index(self.plan.nodes()) as u8);
        if random.below(FAILS) == 0 {
            for log in 0..self.logs.len() {
                self.at(log, |cluster| cluster.fail(seat))?;
            }
        }
        if random.below(COPIED) == 0 {
            self.copy(seat);
        }
        if random.below(PUT_BACK) == 0 {
            self.put_back(seat)?;
        }
        if random.below(DISK_LOST) == 0 && self.logs.iter().all(|log| log.is_lost(seat) || log.spares(seat)) {
            if !self.logs[DEFAULT].is_lost(seat) {
                self.at(DEFAULT, |default| default.lose(seat))?;
            }
            self.lose_keyspaces(seat)?;
        }
        if random.below(FOLDER_LOST) == 0 {
            self.lose_folder(seat, random)?;
        }
        if random.below(LEAVES) == 0 {
            self.take_out(seat);
        }
        Ok(())
    }

    pub(super) fn copy(&mut self, seat: Seat) {
        if self.logs[DEFAULT].is_lost(seat) {
            return;
        }
        let disks = (0..self.logs.len()).map(|log| {
            let record = self.records[log][seat.index()];
            (self.logs[log].copy_disk(seat), record)
        });
        let copy = MachineCopy(disks.collect());
        self.copies.insert(seat, copy);
    }

    /// The whole disk has the content of an earlier day. Every node that may speak to this one can tell, in the log of `default` and in
    /// those that the copy has: that is as far as A10 reaches.
    fn put_back(&mut self, seat: Seat) -> Verdict {
        let Some(MachineCopy(disks)) = self.copies.get(&seat) else {
            return Ok(());
        };
        let may = self
            .logs
            .iter()
            .zip(disks)
            .enumerate()
            .all(|(number, (log, (disk, record)))| {
                let is_same = *record == self.records[number][seat.index()];
                let noticed = disk.as_ref().is_none_or(|disk| is_same && log.notices(seat, disk));
                noticed && (log.is_lost(seat) || log.spares(seat))
            });
        if !may || disks[DEFAULT].0.is_none() {
            return Ok(());
        }
        let Some(MachineCopy(disks)) = self.copies.remove(&seat) else {
            return Ok(());
        };
        for (log, (disk, record)) in disks.into_iter().enumerate() {
            self.records[log][seat.index()] = record;
            match disk {
                Some(disk) => self.at(log, |cluster| cluster.put_copy_back(seat, disk))?,
                None if self.logs[log].is_lost(seat) => {}
                None => self.at(log, |cluster| cluster.lose(seat))?,
            }
        }
        Ok(())
    }

    /// The folder of one keyspace is lost. The roster is not (S2).
    fn lose_folder(&mut self, seat: Seat, random: &mut Random) -> Verdict {
        let log = DEFAULT + 1 + random.index(self.logs.len() - 1);
        let cluster = &self.logs[log];
        if cluster.is_lost(seat) || !cluster.spares(seat) {
            return Ok(());
        }
        self.at(log, |cluster| cluster.lose(seat))
    }

    /// A member is taken out of the cluster, or all are to be members again.
    fn take_out(&mut self, seat: Seat) {
        let all = NodeSet::first(self.plan.nodes() as u8);
        let may = self.plan.nodes() > 3 && self.logs.iter().all(|log| log.spares(seat));
        self.wanted = if self.wanted == all && may {
            all.minus(seat.set())
        } else {
            all
        };
    }
}
