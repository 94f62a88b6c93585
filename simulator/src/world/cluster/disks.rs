//! Disk faults, within the limits that a cluster must survive: the nodes with intact disks always contain a quorum of
//! each phase. Because every phase-1 quorum intersects every phase-2 quorum, each chosen value remains on at least one
//! intact disk.

use std::time::Duration;

use paxos::message::{Canvass, CanvassReply, Heartbeat, Prepare};
use paxos::{Envelope, DiskWatermark, Message, Slot};
use quorum::{Configuration, QuorumSystem};
use storage::tables::MemoryTables;

use crate::judge::checker::Verdict;
use crate::judge::coverage::Fault;
use crate::node_index::NodeIndex;
use crate::plan::adversary::FaultKind;
use crate::random::Random;
use crate::world::node::DiskCopy;
use crate::world::tables::DiskTables;

use super::Cluster;
use super::event::{Event, Happening};

impl Cluster {
    pub(super) fn strike_disk(&mut self, kind: FaultKind, target: NodeIndex, random: &mut Random) -> Verdict {
        match kind {
            FaultKind::SlowDisk => {
                self.nodes[target.index()].disk.slowness = random.magnitude(2, 64) as u32;
                self.tally.faults.hit(Fault::SlowDisk);
                let span = self.lasting(random);
                self.later(span, Event::Quicken { host: target });
                Ok(())
            }
            FaultKind::FullDisk => {
                // The driver keeps a space reserve, so it usually warns the replica before the disk is full.
                if random.chance(500) {
                    self.tally.faults.hit(Fault::LowDisk);
                    self.set_room(target, false)?;
                } else {
                    self.nodes[target.index()].disk.full = true;
                    self.tally.faults.hit(Fault::FullDisk);
                }
                let span = self.lasting(random);
                self.later(span, Event::MakeRoom { host: target });
                Ok(())
            }
            FaultKind::SyncError => {
                self.nodes[target.index()].disk.failing = true;
                Ok(())
            }
            FaultKind::BitRot => {
                if self.can_spare(target) {
                    self.nodes[target.index()].disk.rot(random);
                    self.tally.faults.hit(Fault::BitRot);
                }
                self.oracle.audit(self.holders())
            }
            FaultKind::Wipe => {
                self.wipe(target, random)?;
                self.oracle.audit(self.holders())
            }
            FaultKind::OldState => {
                self.restore_state(target)?;
                self.oracle.audit(self.holders())
            }
            FaultKind::LostState => {
                self.lose_state(target, random)?;
                self.oracle.audit(self.holders())
            }
            FaultKind::OldDisk => {
                self.put_back(target)?;
                self.oracle.audit(self.holders())
            }
            _ => unreachable!("{kind:?} is not a disk fault"),
        }
    }

    /// Sets whether a disk has enough free space, and notifies its node of a change.
    pub(super) fn set_room(&mut self, host: NodeIndex, enough: bool) -> Verdict {
        let disk = &mut self.nodes[host.index()].disk;
        disk.full &= !enough;
        if disk.low == enough {
            disk.low = !enough;
            self.later_at(Duration::ZERO, host, Happening::DiskSpace { enough });
        }
        Ok(())
    }

    /// Returns whether the nodes with intact disks still contain a quorum of each phase without this node.
    pub(super) fn can_spare(&self, host: NodeIndex) -> bool {
        let whole = self.those(|node| !node.is_spoilt() && !node.off).minus(host.set());
        self.serve(whole)
    }

    /// Replaces a node's disk by an empty one. In half of the cases the node is also restarted as a new incarnation.
    fn wipe(&mut self, host: NodeIndex, random: &mut Random) -> Verdict {
        // A new incarnation remembers no disk watermarks, so it could not detect another node's rollback (A10).
        let needed = self.nodes.iter().any(|node| node.put_back);
        if self.nodes[host.index()].lost || needed || !self.can_spare(host) {
            return Ok(());
        }
        self.lose_disk(host)?;
        self.tally.faults.hit(Fault::Wiped);
        self.start(host)?;
        assert!(self.nodes[host.index()].lost, "a node started on an empty disk");
        if random.chance(500) {
            self.begin_new_life(host)?;
        }
        Ok(())
    }

    /// Crashes the process, and erases the journal and the state.
    pub(super) fn lose_disk(&mut self, host: NodeIndex) -> Verdict {
        self.crash(host)?;
        let node = &mut self.nodes[host.index()];
        node.once_kept = node.ever_kept();
        (node.tables, node.flushed) = (DiskTables::default(), Slot::ZERO);
        (node.backup, node.copy, node.incoming) = (None, None, None);
        node.disk.wipe();
        Ok(())
    }

    /// Rolls the whole disk back to its saved copy. This happens only if every peer that the node may hear from has
    /// recorded a higher watermark for it, because A10 guarantees nothing otherwise.
    fn put_back(&mut self, host: NodeIndex) -> Verdict {
        let node = &self.nodes[host.index()];
        let another = self.nodes.iter().any(|node| node.put_back);
        let noticed = node.copy.as_ref().is_some_and(|copy| self.is_noticed(host, copy));
        if node.lost || another || !noticed || !self.can_spare(host) {
            return Ok(());
        }
        self.crash(host)?;
        let Some(copy) = self.nodes[host.index()].copy.take() else {
            return Ok(());
        };
        self.restore_disk(host, copy);
        Ok(())
    }

    /// Restores the disk of a stopped node from a copy.
    pub(super) fn restore_disk(&mut self, host: NodeIndex, copy: DiskCopy) {
        self.tally.faults.hit(Fault::OldDisk);
        let node = &mut self.nodes[host.index()];
        node.once_kept = node.ever_kept();
        (node.tables, node.flushed) = (copy.tables, copy.flushed);
        (node.backup, node.incoming) = (None, None);
        node.disk.restore(copy.store);
        node.put_back = true;
        self.restart_later(host);
    }

    /// Returns whether every peer that the node may hear from can detect that the copy is outdated, and no older
    /// message in flight vouches for it.
    pub(super) fn is_noticed(&self, host: NodeIndex, copy: &DiskCopy) -> bool {
        let extent = DiskWatermark {
            promised: copy.store.promised,
            chosen: copy.store.chosen,
        };
        self.all_remember_more(host, extent)
            && !self.needs_no_peer(host, copy)
            && (self.plan.restores_despite_old_messages || !self.is_vouched_for(host, extent))
    }

    /// Returns whether a message in flight to the node carries a watermark that a disk with this watermark satisfies.
    fn is_vouched_for(&self, host: NodeIndex, extent: DiskWatermark) -> bool {
        let frames = self.schedule.pending().filter_map(|event| match event {
            Event::At {
                host: to,
                what: Happening::Deliver { frame, .. },
                ..
            } if *to == host => Envelope::decode(frame.clone()).ok(),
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

    /// Returns whether the node is a quorum by itself in a configuration of the copy. Such a node consults no peer.
    fn needs_no_peer(&self, host: NodeIndex, copy: &DiskCopy) -> bool {
        let member = self.member(host);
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

    fn all_remember_more(&self, host: NodeIndex, extent: DiskWatermark) -> bool {
        let member = self.member(host);
        let others = NodeIndex::all(self.nodes.len()).filter(|other| *other != host);
        let others = others.map(|other| &self.nodes[other.index()]);
        let mut speakers = others.filter(|node| !node.lost || node.process.is_some());
        speakers.all(|node| {
            let heard = &node.disk.store().heard;
            let heard = heard.iter().find(|(of, _)| *of == member);
            heard.is_some_and(|(_, heard)| !extent.covers(*heard))
        })
    }

    /// Replaces the state by an older backup, and keeps the journal. If the journal reaches back that far, nothing is
    /// lost; otherwise the node needs a snapshot.
    fn restore_state(&mut self, host: NodeIndex) -> Verdict {
        let node = &self.nodes[host.index()];
        let Some((tables, flushed)) = &node.backup else {
            return Ok(());
        };
        let (tables, flushed) = (tables.copy(), *flushed);
        if node.lost || !(flushed >= node.disk.trim_ahead() || self.can_spare(host)) {
            return Ok(());
        }
        self.crash(host)?;
        self.tally.faults.hit(Fault::OldState);
        let node = &mut self.nodes[host.index()];
        node.once_kept = node.ever_kept();
        (node.tables, node.flushed, node.incoming) = (tables, flushed, None);
        self.restart_later(host);
        Ok(())
    }

    /// Replaces the state by an empty one, and keeps the journal.
    fn lose_state(&mut self, host: NodeIndex, random: &mut Random) -> Verdict {
        if self.nodes[host.index()].lost || !self.can_spare(host) {
            return Ok(());
        }
        self.crash(host)?;
        self.tally.faults.hit(Fault::LostState);
        let node = &mut self.nodes[host.index()];
        // Crash some of the next processes while they fetch a snapshot.
        node.crash_loop += random.below(4) as u32;
        let tables = node.tables.beside(MemoryTables::new());
        node.once_kept = node.ever_kept();
        (node.tables, node.flushed, node.incoming) = (tables, Slot::ZERO, None);
        self.restart_later(host);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::swarm::Plan;

    /// The number of seeds within which the fault must occur.
    const SEEDS: u64 = 500;

    /// Returns whether a node trusts a rolled-back disk, in a run with many rollbacks and many late messages.
    fn trusts_an_old_copy(seed: u64, restores_despite_old_messages: bool) -> bool {
        let mut plan = Plan::new(seed);
        let timeout = plan.tuning.election_timeout;
        plan.faults.every = [(FaultKind::OldDisk, timeout)].into();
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
            let mut restored = NodeIndex::all(cluster.nodes.len()).filter(|host| cluster.nodes[host.index()].put_back);
            restored.any(|host| cluster.view(host).is_some_and(|view| view.trusted))
        })
    }

    /// Regression test for seed 1798240747016259: a heartbeat as old as the restored disk arrives after the rollback,
    /// and vouches for it. A10 does not claim to survive that, so the simulator must not cause it. Any protocol change
    /// alters the run of a seed, so this test searches for a seed that has the fault.
    #[test]
    fn no_disk_is_put_back_while_a_message_in_flight_vouches_for_it() {
        let seed = (0..SEEDS).find(|seed| trusts_an_old_copy(*seed, true));
        let seed = seed.expect("a late message vouches for an old copy, unless the simulator prevents it");
        println!("seed {seed} has the fault");
        assert!(!trusts_an_old_copy(seed, false), "seed {seed}");
    }
}
