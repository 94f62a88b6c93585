//! The lost members return on empty disks, and get their roles and the quorum system back.

use std::collections::BTreeSet;

use control::recovery::{
    Participant, PeerRecordEffect, RecoveryPhase, RecoveryRecord, RejoinStep, RejoinView, readmit,
};
use control::system_chooser::SystemChooser;
use quorum::{Configuration, NodeId, NodeSet, Proposal, SystemSpec};

use super::commands::{WAIVERS, node_ids};
use super::{LOG, hosts};
use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, Violation, ensure};
use crate::verification::coverage::CoveragePoint;
use crate::world::cluster::Cluster;

/// How often a change is requested, at intervals of an election timeout.
const MAX_CHANGE_REQUESTS: u32 = 400;

impl Cluster {
    /// Returns whether any node has rejoined.
    pub(super) fn rejoin_lost(&mut self) -> Result<bool, Violation> {
        self.run_stage("the survivors have both quorums, and no command runs", |cluster| {
            let quorums = cluster.oracle.ledger().quorums(paxos::Slot(u64::MAX));
            quorums.can_make_progress(cluster.live_set)
                && cluster.outage.attempts.is_empty()
                && cluster.outage.sealed.minus(cluster.outage.lost).is_empty()
                && cluster.is_settled()
        })?;
        let survivor = self.outage.pick(self.outage.survivors());
        let record = self.outage.participants[survivor.index()].record().cloned();
        // The survivors may have needed no recovery in this outage.
        let Some(record) = record.filter(|record| record.phase != RecoveryPhase::Rejoined) else {
            return Ok(false);
        };
        self.check_offline_recovery(&record)?;
        self.check_proof(survivor)?;
        let returning: NodeSet = hosts(std::mem::take(&mut self.outage.lost))
            .filter(|host| self.oracle.ledger().is_in_newest(*host))
            .map(|host| host.0)
            .collect();
        if returning.is_empty() {
            return Ok(false);
        }
        // No message of an old disk may arrive once its node has the new generation.
        for host in NodeIndex::all(self.nodes.len()).filter(|host| !self.live_set.contains(host.0)) {
            NodeIndex::all(self.nodes.len()).for_each(|peer| self.network.reset(host, peer));
        }
        let nodes = node_ids(returning);
        self.change_to(|present| readmit(present, &nodes).ok())?;
        self.oracle.readmit_lost();
        hosts(returning).try_for_each(|host| self.replace_fenced_disk(host, &record))?;
        self.run_stage("the lost nodes have caught up", Cluster::is_settled)?;
        let mut progress = record.progress.clone();
        progress.add(LOG, &next_step(&record, self.oracle.ledger().newest(), &nodes).progress);
        self.change_to(|present| next_step(&record, present, &nodes).next)?;
        self.tally.coverage.hit(CoveragePoint::LostNodesRejoined);
        for host in NodeIndex::all(self.nodes.len()) {
            if self.live_set.contains(host.0) {
                self.outage.participants[host.index()].add_progress(record.id(), &progress);
                let ended = self.outage.participants[host.index()].advance(record.id(), RecoveryPhase::Rejoined);
                ensure!(
                    ended.is_ok(),
                    RecoveryFence,
                    "{host} runs without the record of the recovery"
                );
            } else {
                // It is no member, so it has not rejoined.
                self.halt(host)?;
            }
        }
        self.outage.possible_loss_after = None;
        self.run_probes("every node has served a write and a read after the rejoin")?;
        Ok(true)
    }

    /// R21: an administrator changes to majorities after the rejoin, and repeats the command.
    pub(super) fn repeat_rejoin(&mut self) -> CheckResult {
        self.change_to(|present| {
            let proposal = Proposal {
                system: SystemSpec::Majority,
                ..present.proposal().clone()
            };
            present.followed_by(proposal).ok().filter(|next| !next.is_same(present))
        })?;
        let (present, returned) = (self.oracle.ledger().newest(), node_ids(self.live_set));
        for record in hosts(self.live_set).filter_map(|host| self.outage.participants[host.index()].record()) {
            let next = next_step(record, present, &returned)
                .next
                .map(|next| next.spec().to_string());
            ensure!(
                next.is_none(),
                RejoinOnce,
                "a repeated rejoin replaces {} with {next:?}",
                present.spec()
            );
        }
        Ok(())
    }

    fn replace_fenced_disk(&mut self, host: NodeIndex, record: &RecoveryRecord) -> CheckResult {
        let newest = self.oracle.ledger().newest().clone();
        let Some(new_disk) = newest.member(host.node()).map(paxos::MemberId::of) else {
            return Ok(());
        };
        self.kill(host)?;
        let old_disk = self.member(host);
        let participant = &mut self.outage.participants[host.index()];
        let before = participant.on_peer_record(record, old_disk, false);
        *participant = Participant::default();
        let after = participant.on_peer_record(record, new_disk, true);
        // A node that was lost after the last recovery is not fenced.
        let expected = if record.survivors.contains(&host.node()) {
            PeerRecordEffect::Continue
        } else {
            PeerRecordEffect::Fenced
        };
        ensure!(
            (before, after) == (expected, PeerRecordEffect::Continue),
            RecoveryFence,
            "{host} concludes {before:?} on its old disk, and {after:?} on its new one"
        );
        self.outage.halted = self.outage.halted.minus(host.set());
        self.live_set.insert(host.0);
        // The lost history may have used this incarnation too.
        self.oracle.begin_incarnation(host, new_disk.incarnation);
        self.start_as(host, new_disk.incarnation, newest)
    }

    /// Requests a successor of the newest configuration until it is chosen.
    fn change_to(&mut self, successor: impl Fn(&Configuration) -> Option<Configuration>) -> CheckResult {
        for _ in 0..MAX_CHANGE_REQUESTS {
            let Some(next) = successor(self.oracle.ledger().newest()) else {
                return Ok(());
            };
            for leader in hosts(self.nodes_where(|node| node.leads())) {
                self.submit_change(leader, next.clone(), WAIVERS)?;
            }
            let end = self.now + self.plan.tuning.election_timeout;
            self.run_stage("a change has ended", |cluster| {
                cluster.now >= end && cluster.is_settled()
            })?;
            if *self.oracle.ledger().newest() == next {
                return Ok(());
            }
        }
        self.oracle
            .filter(self.liveness_violation("a change of the rejoin is chosen"))
    }
}

/// There is no step if a quorum system that was chosen after the recovery has no place for the nodes.
fn next_step(record: &RecoveryRecord, present: &Configuration, returned: &BTreeSet<NodeId>) -> RejoinStep {
    let view = RejoinView {
        log: LOG,
        present,
        cluster: present,
        home: "",
        keyspaces: &[],
        chooser: &SystemChooser::default(),
        returned,
    };
    record.plan_rejoin(&view).unwrap_or_default()
}
