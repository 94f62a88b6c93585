//! Faults of disks, within the limits that a cluster must survive: the nodes whose disks are whole always hold a quorum of
//! each phase. So every chosen value has a whole copy among them (each phase-1 quorum meets each phase-2 quorum).

use std::time::Duration;

use paxos::message::{Canvass, CanvassReply, Heartbeat, Prepare};
use paxos::{Envelope, Extent, Message, Slot};
use quorum::{Configuration, QuorumSystem};
use storage::tables::MemoryTables;

use crate::judge::checker::Verdict;
use crate::judge::coverage::Fault;
use crate::plan::adversary::Strike;
use crate::random::Random;
use crate::seat::Seat;
use crate::world::node::DiskCopy;
use crate::world::tables::DiskTables;

use super::Cluster;
use super::event::{Event, Happening};

impl Cluster {
    pub(super) fn strike_disk(&mut self, strike: Strike, target: Seat, random: &mut Random) -> Verdict {
        match strike {
            Strike::SlowDisk => {
                self.nodes[target.index()].disk.slowness = random.magnitude(2, 64) as u32;
                self.tally.faults.hit(Fault::SlowDisk);
                let span = self.lasting(random);
                self.later(span, Event::Quicken { seat: target });
                Ok(())
            }
            Strike::FullDisk => {
                // The driver keeps a reserve, and as a rule says so in time.
                if random.chance(500) {
                    self.tally.faults.hit(Fault::LowDisk);
                    self.set_room(target, false)?;
                } else {
                    self.nodes[target.index()].disk.full = true;
                    self.tally.faults.hit(Fault::FullDisk);
                }
                let span = self.lasting(random);
                self.later(span, Event::MakeRoom { seat: target });
                Ok(())
            }
            Strike::SyncError => {
                self.nodes[target.index()].disk.failing = true;
                Ok(())
            }
            Strike::BitRot => {
                if self.can_spare(target) {
                    self.nodes[target.index()].disk.rot(random);
                    self.tally.faults.hit(Fault::BitRot);
                }
                self.oracle.audit(self.holders())
            }
            Strike::Wipe => {
                self.wipe(target, random)?;
                self.oracle.audit(self.holders())
            }
            Strike::OldState => {
                self.restore_state(target)?;
                self.oracle.audit(self.holders())
            }
            Strike::LostState => {
                self.lose_state(target, random)?;
                self.oracle.audit(self.holders())
            }
            Strike::OldDisk => {
                self.put_back(target)?;
                self.oracle.audit(self.holders())
            }
            _ => unreachable!("{strike:?} is no fault of a disk"),
        }
    }

    /// A disk has little room, or enough again, and its node is told.
    pub(super) fn set_room(&mut self, seat: Seat, enough: bool) -> Verdict {
        let disk = &mut self.nodes[seat.index()].disk;
        disk.full &= !enough;
        if disk.low == enough {
            disk.low = !enough;
            self.later_at(Duration::ZERO, seat, Happening::DiskSpace { enough });
        }
        Ok(())
    }

    /// Whether the nodes with whole disks still hold a quorum of each phase without this one.
    pub(super) fn can_spare(&self, seat: Seat) -> bool {
        let whole = self.those(|node| !node.is_spoilt() && !node.off).minus(seat.set());
        self.serve(whole)
    }

    /// The machine gets a new disk. In half of the cases its operator also starts the node under a new incarnation.
    fn wipe(&mut self, seat: Seat, random: &mut Random) -> Verdict {
        // A node with a new incarnation has no extent that it could tell an old copy (A10).
        let needed = self.nodes.iter().any(|node| node.put_back);
        if self.nodes[seat.index()].lost || needed || !self.can_spare(seat) {
            return Ok(());
        }
        self.lose_disk(seat)?;
        self.tally.faults.hit(Fault::Wiped);
        self.start(seat)?;
        assert!(self.nodes[seat.index()].lost, "a node started on an empty disk");
        if random.chance(500) {
            self.begin_new_life(seat)?;
        }
        Ok(())
    }

    /// Journal and state are gone, and the process with them.
    pub(super) fn lose_disk(&mut self, seat: Seat) -> Verdict {
        self.crash(seat)?;
        let node = &mut self.nodes[seat.index()];
        node.once_kept = node.ever_kept();
        (node.tables, node.flushed) = (DiskTables::default(), Slot::ZERO);
        (node.backup, node.copy, node.incoming) = (None, None, None);
        node.disk.wipe();
        Ok(())
    }

    /// The whole disk is put back to what it held when it was copied. Each node that its node may hear has recorded that it held more
    /// since: that is as far as A10 reaches.
    fn put_back(&mut self, seat: Seat) -> Verdict {
        let node = &self.nodes[seat.index()];
        let another = self.nodes.iter().any(|node| node.put_back);
        let noticed = node.copy.as_ref().is_some_and(|copy| self.is_noticed(seat, copy));
        if node.lost || another || !noticed || !self.can_spare(seat) {
            return Ok(());
        }
        self.crash(seat)?;
        let Some(copy) = self.nodes[seat.index()].copy.take() else {
            return Ok(());
        };
        self.restore_disk(seat, copy);
        Ok(())
    }

    /// The disk of a node that is down has its earlier content again.
    pub(super) fn restore_disk(&mut self, seat: Seat, copy: DiskCopy) {
        self.tally.faults.hit(Fault::OldDisk);
        let node = &mut self.nodes[seat.index()];
        node.once_kept = node.ever_kept();
        (node.tables, node.flushed) = (copy.tables, copy.flushed);
        (node.backup, node.incoming) = (None, None);
        node.disk.restore(copy.store);
        node.put_back = true;
        self.restart_later(seat);
    }

    /// Whether each node that its node may hear can tell that the copy is an old one, and no message from before says otherwise.
    pub(super) fn is_noticed(&self, seat: Seat, copy: &DiskCopy) -> bool {
        let extent = Extent {
            promised: copy.store.promised,
            chosen: copy.store.chosen,
        };
        self.all_remember_more(seat, extent)
            && !self.needs_no_peer(seat, copy)
            && (self.plan.restores_despite_old_messages || !self.is_vouched_for(seat, extent))
    }

    /// Whether a message to the node is under way that is as old as a copy of this extent.
    fn is_vouched_for(&self, seat: Seat, extent: Extent) -> bool {
        let frames = self.schedule.pending().filter_map(|event| match event {
            Event::At {
                seat: to,
                what: Happening::Deliver { frame, .. },
                ..
            } if *to == seat => Envelope::decode(frame.clone()).ok(),
            _ => None,
        });
        frames.map(|envelope| envelope.message).any(|message| match message {
            Message::Canvass(Canvass { remembered, .. })
            | Message::CanvassReply(CanvassReply { remembered, .. })
            | Message::Prepare(Prepare { remembered, .. })
            | Message::Heartbeat(Heartbeat { remembered, .. }) => extent.covers(remembered),
            _ => false,
        })
    }

    /// Whether the node is a quorum by itself, by what the copy knows: it asks no other node then.
    fn needs_no_peer(&self, seat: Seat, copy: &DiskCopy) -> bool {
        let member = self.member(seat);
        let alone = |configuration: &Configuration| {
            let me = configuration
                .index_of(member.node, member.incarnation)
                .into_iter()
                .collect();
            configuration.is_phase1_quorum(me) && configuration.is_phase2_quorum(me)
        };
        match &copy.store.configurations {
            Some(known) => known.entries().iter().any(|(_, configuration)| alone(configuration)),
            None => alone(&self.plan.configuration),
        }
    }

    fn all_remember_more(&self, seat: Seat, extent: Extent) -> bool {
        let member = self.member(seat);
        let others = Seat::all(self.nodes.len()).filter(|other| *other != seat);
        let others = others.map(|other| &self.nodes[other.index()]);
        let mut speakers = others.filter(|node| !node.lost || node.process.is_some());
        speakers.all(|node| {
            let heard = &node.disk.store().heard;
            let heard = heard.iter().find(|(of, _)| *of == member);
            heard.is_some_and(|(_, heard)| !extent.covers(*heard))
        })
    }

    /// The state is replaced by an older one, and the journal is not. If the journal still reaches back that far, nothing is
    /// lost; if not, the node needs a snapshot.
    fn restore_state(&mut self, seat: Seat) -> Verdict {
        let node = &self.nodes[seat.index()];
        let Some((tables, flushed)) = &node.backup else {
            return Ok(());
        };
        let (tables, flushed) = (tables.copy(), *flushed);
        if node.lost || !(flushed >= node.disk.trim_ahead() || self.can_spare(seat)) {
            return Ok(());
        }
        self.crash(seat)?;
        self.tally.faults.hit(Fault::OldState);
        let node = &mut self.nodes[seat.index()];
        node.once_kept = node.ever_kept();
        (node.tables, node.flushed, node.incoming) = (tables, flushed, None);
        self.restart_later(seat);
        Ok(())
    }

    /// The state is lost, and the journal is not: an empty state takes its place.
    fn lose_state(&mut self, seat: Seat, random: &mut Random) -> Verdict {
        if self.nodes[seat.index()].lost || !self.can_spare(seat) {
            return Ok(());
        }
        self.crash(seat)?;
        self.tally.faults.hit(Fault::LostState);
        let node = &mut self.nodes[seat.index()];
        // Some of its next processes die at a step of getting another.
        node.crash_loop += random.below(4) as u32;
        let tables = node.tables.beside(MemoryTables::new());
        node.once_kept = node.ever_kept();
        (node.tables, node.flushed, node.incoming) = (tables, Slot::ZERO, None);
        self.restart_later(seat);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::swarm::Plan;

    /// Seeds within which the fault must occur.
    const SEEDS: u64 = 500;

    /// Whether a node trusts a disk that was put back, in a run with many such disks and many late messages.
    fn trusts_an_old_copy(seed: u64, restores_despite_old_messages: bool) -> bool {
        let mut plan = Plan::new(seed);
        let timeout = plan.tuning.election_timeout;
        plan.faults.every = [(Strike::OldDisk, timeout)].into();
        plan.faults.lasting = timeout;
        (plan.weather.repeat, plan.weather.straggle) = (500, 300);
        plan.weather.straggle_mean = timeout * 16;
        plan.restores_despite_old_messages = restores_despite_old_messages;
        let mut cluster = Cluster::new(plan, u64::MAX);
        cluster.begin_run(true).expect("the nodes start");
        (0..6_000).any(|_| {
            if let Err(violation) = cluster.next() {
                panic!("seed {seed}: {violation}");
            }
            let mut restored = Seat::all(cluster.nodes.len()).filter(|seat| cluster.nodes[seat.index()].put_back);
            restored.any(|seat| cluster.view(seat).is_some_and(|view| view.trusted))
        })
    }

    /// The fault of seed 1798240747016259: a heartbeat as old as the copy arrives after the restore, and vouches for it. A10 does not
    /// claim to survive that, so the simulator must not do it. Any change of the protocol shifts the run of a seed, so this test
    /// searches for one that has the fault.
    #[test]
    fn no_disk_is_put_back_while_a_message_in_flight_vouches_for_it() {
        let seed = (0..SEEDS).find(|seed| trusts_an_old_copy(*seed, true));
        let seed = seed.expect("a late message vouches for an old copy, unless the simulator prevents it");
        println!("seed {seed} has the fault");
        assert!(!trusts_an_old_copy(seed, false), "seed {seed}");
    }
}
