//! Disk faults, within the limits that a cluster must survive: the nodes with intact disks always contain a quorum of
//! each phase. Because every phase-1 quorum intersects every phase-2 quorum, each chosen value remains on at least one
//! intact disk.

use std::time::Duration;

use paxos::message::{Canvass, CanvassReply, Heartbeat, Prepare};
use paxos::wire::{Envelope, Message};
use paxos::{DiskWatermark, MemberId, Slot};
use quorum::{Configuration, QuorumSystem};
use storage::tables::MemoryTables;
use test_common::random::Random;

use crate::node_index::NodeIndex;
use crate::plan::fault_scheduler::FaultKind;
use crate::verification::checker::CheckResult;
use crate::verification::coverage::Fault;
use crate::world::node::DiskCopy;
use crate::world::tables::SimulatedTables;

use super::Cluster;
use super::event::{Event, NodeEvent};

impl Cluster {
    pub(super) fn inject_disk_fault(&mut self, kind: FaultKind, target: NodeIndex, random: &mut Random) -> CheckResult {
        match kind {
            FaultKind::SlowDisk => {
                self.nodes[target.index()].disk.slowness = random.magnitude(2, 64) as u32;
                self.tally.faults.hit(Fault::SlowDisk);
                let span = self.fault_duration(random);
                self.schedule_in(span, Event::RestoreDiskSpeed { host: target });
                Ok(())
            }
            FaultKind::FullDisk => {
                // The driver keeps a space reserve, so it usually warns the replica before the disk is full.
                if random.chance(500) {
                    self.tally.faults.hit(Fault::LowDisk);
                    self.set_disk_space(target, false)?;
                } else {
                    self.nodes[target.index()].disk.full = true;
                    self.tally.faults.hit(Fault::FullDisk);
                }
                let span = self.fault_duration(random);
                self.schedule_in(span, Event::FreeDiskSpace { host: target });
                Ok(())
            }
            FaultKind::SyncError => {
                self.nodes[target.index()].disk.failing = true;
                Ok(())
            }
            FaultKind::BitRot => {
                if self.can_spare(target) {
                    self.nodes[target.index()].disk.corrupt(random);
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
                self.roll_back_disk(target)?;
                self.oracle.audit(self.holders())
            }
            _ => unreachable!("{kind:?} is not a disk fault"),
        }
    }

    /// Sets whether a disk has enough free space, and notifies its node of a change.
    pub(crate) fn set_disk_space(&mut self, host: NodeIndex, enough: bool) -> CheckResult {
        let disk = &mut self.nodes[host.index()].disk;
        disk.full &= !enough;
        if disk.low == enough {
            disk.low = !enough;
            self.schedule_at_node(Duration::ZERO, host, NodeEvent::DiskSpace { enough });
        }
        Ok(())
    }

    /// Returns whether the nodes with intact disks still contain a quorum of each phase without this node.
    pub(crate) fn can_spare(&self, host: NodeIndex) -> bool {
        let whole = self
            .nodes_where(|node| !node.is_damaged() && !node.shut_down)
            .minus(host.set());
        self.can_make_progress(whole)
    }

    /// Replaces a node's disk by an empty one. In half of the cases the node is also restarted as a new incarnation.
    fn wipe(&mut self, host: NodeIndex, random: &mut Random) -> CheckResult {
        let node = &self.nodes[host.index()];
        if node.lost || node.rolled_back || !self.can_spare(host) {
            return Ok(());
        }
        self.lose_disk(host)?;
        self.tally.faults.hit(Fault::Wiped);
        self.start(host)?;
        assert!(self.nodes[host.index()].lost, "a node started on an empty disk");
        let mut next = self.member(host);
        next.incarnation.0 += 1;
        if random.chance(500) && !self.is_absent_since_rollback(next) {
            self.start_new_incarnation(host)?;
        }
        Ok(())
    }

    /// Crashes the process, and erases the journal and the state.
    pub(super) fn lose_disk(&mut self, host: NodeIndex) -> CheckResult {
        self.crash(host)?;
        let node = &mut self.nodes[host.index()];
        node.former_chosen_prefix = node.max_durable_chosen();
        (node.tables, node.flushed) = (SimulatedTables::default(), Slot::ZERO);
        (node.backup, node.copy, node.incoming) = (None, None, None);
        node.disk.wipe();
        Ok(())
    }

    /// Rolls the whole disk back to its saved copy. A10 covers only rollbacks that peers can detect, so this happens
    /// only if every peer that may contact the node remembers a higher watermark than the copy has.
    fn roll_back_disk(&mut self, host: NodeIndex) -> CheckResult {
        let node = &self.nodes[host.index()];
        let another = self.nodes.iter().any(|node| node.rolled_back);
        let noticed = node
            .copy
            .as_ref()
            .is_some_and(|copy| self.is_rollback_detectable(host, copy));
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
        let members = self
            .oracle
            .ledger()
            .configurations()
            .flat_map(|(_, configuration)| configuration.members());
        let node = &mut self.nodes[host.index()];
        node.members_at_rollback = members.map(MemberId::of).collect();
        node.former_chosen_prefix = node.max_durable_chosen();
        (node.tables, node.flushed) = (copy.tables, copy.flushed);
        (node.backup, node.incoming) = (None, None);
        node.disk.restore(copy.store);
        node.rolled_back = true;
        self.restart_later(host);
    }

    /// Returns whether a rollback to `copy` is certain to be detected. Every peer that may contact the node must
    /// remember a higher watermark than the copy has, and no old message in flight may make the copy appear up to date.
    pub(super) fn is_rollback_detectable(&self, host: NodeIndex, copy: &DiskCopy) -> bool {
        let extent = DiskWatermark {
            promised: copy.store.promised,
            chosen: copy.store.chosen,
        };
        self.all_remember_more(host, extent)
            && !self.is_quorum_alone(host, copy)
            && (self.plan.restores_despite_old_messages || !self.is_vouched_for(host, extent))
    }

    /// Returns whether a message in flight to the node would make a disk with watermark `extent` appear up to date,
    /// because the watermark that the message carries is not higher.
    fn is_vouched_for(&self, host: NodeIndex, extent: DiskWatermark) -> bool {
        let frames = self.schedule.pending().filter_map(|event| match event {
            Event::At {
                host: to,
                what: NodeEvent::Deliver { frame, .. },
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

    /// Returns whether the node alone forms a quorum of both phases in a configuration stored in `copy`. Such a node
    /// asks no peer, so it cannot detect a rollback.
    fn is_quorum_alone(&self, host: NodeIndex, copy: &DiskCopy) -> bool {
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
            None => alone(self.plan.genesis()),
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

    /// Replaces the state by an older backup, and keeps the journal. If the journal still has all slots after the
    /// backup, nothing is lost. Otherwise the node needs a snapshot.
    fn restore_state(&mut self, host: NodeIndex) -> CheckResult {
        let node = &self.nodes[host.index()];
        let Some((tables, flushed)) = &node.backup else {
            return Ok(());
        };
        let (tables, flushed) = (tables.copy(), *flushed);
        if node.lost || !(flushed >= node.disk.pending_trim() || self.can_spare(host)) {
            return Ok(());
        }
        self.crash(host)?;
        self.tally.faults.hit(Fault::OldState);
        let node = &mut self.nodes[host.index()];
        node.former_chosen_prefix = node.max_durable_chosen();
        (node.tables, node.flushed, node.incoming) = (tables, flushed, None);
        self.restart_later(host);
        Ok(())
    }

    /// Replaces the state by an empty one, and keeps the journal.
    fn lose_state(&mut self, host: NodeIndex, random: &mut Random) -> CheckResult {
        if self.nodes[host.index()].lost || !self.can_spare(host) {
            return Ok(());
        }
        self.crash(host)?;
        self.tally.faults.hit(Fault::LostState);
        let node = &mut self.nodes[host.index()];
        // Make the node crash up to three more times after restarting, to interrupt its snapshot transfer.
        node.crash_loop += random.below(4) as u32;
        let tables = node.tables.with_contents(MemoryTables::new());
        node.former_chosen_prefix = node.max_durable_chosen();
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
    const MAX_SEEDS: u64 = 500;

    /// Returns whether a node trusts a rolled-back disk, in a run with many rollbacks and many late messages.
    fn trusts_a_rolled_back_disk(seed: u64, restores_despite_old_messages: bool) -> bool {
        let mut plan = Plan::new(seed);
        let timeout = plan.tuning.election_timeout;
        plan.faults.every = [(FaultKind::OldDisk, timeout)].into();
        plan.faults.mean_duration = timeout;
        (plan.network.repeat, plan.network.straggle) = (500, 300);
        plan.network.straggle_mean = timeout * 16;
        plan.restores_despite_old_messages = restores_despite_old_messages;
        let mut cluster = Cluster::new(plan, u64::MAX);
        cluster.begin_run(true).expect("the nodes start");
        (0..6_000).any(|_| {
            let result = cluster.next();
            let mut restored =
                NodeIndex::all(cluster.nodes.len()).filter(|host| cluster.nodes[host.index()].rolled_back);
            let is_trusted = restored.any(|host| cluster.view(host).is_some_and(|view| view.status.trusted));
            // Trusting such a disk may violate a property within the same event.
            assert!(is_trusted || result.is_ok(), "seed {seed}: {result:?}");
            is_trusted
        })
    }

    /// Regression test for seed 1798240747016259. A heartbeat from the time of the restored disk arrived after the
    /// rollback, and made the disk appear up to date. A10 does not claim to survive that, so the simulator must not
    /// cause it. Any protocol change alters the run of a seed, so this test searches for a seed in which the situation
    /// occurs.
    #[test]
    fn no_disk_is_rolled_back_while_a_message_in_flight_vouches_for_it() {
        let seed = (0..MAX_SEEDS).find(|seed| trusts_a_rolled_back_disk(*seed, true));
        let seed = seed.expect("a late message vouches for an old copy, unless the simulator prevents it");
        println!("seed {seed} has the fault");
        assert!(!trusts_a_rolled_back_disk(seed, false), "seed {seed}");
    }
}
