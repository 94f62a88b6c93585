//! R11, R12, R19: recovers the log from some of the disks as they are now, and compares the result with the ledger. This only
//! reads, so the run goes on as if nothing had happened.

use control::recovery::{Lineage, LogMerge, LossVerdict, Survivor};
use paxos::{DiskWatermark, Slot, Value};
use quorum::NodeSet;

use super::Cluster;
use crate::node_index::NodeIndex;
use crate::plan::swarm::CLUSTER;
use crate::verification::checker::{CheckResult, ensure};
use crate::verification::coverage::CoveragePoint;
use crate::verification::ledger::same_value;

/// The number of events between two checks.
const CHECK_INTERVAL: u64 = 256;

impl Cluster {
    /// Checks one set of survivors at intervals, and all sets in turn.
    pub(super) fn check_disaster_recovery(&mut self) -> CheckResult {
        // Other mutants are for the checkers of their own rules.
        let is_enabled = self
            .plan
            .mutant
            .is_none_or(|mutant| matches!(mutant.rule(), "R11" | "R12" | "R19"));
        if !is_enabled || !self.trace.events().is_multiple_of(CHECK_INTERVAL) {
            return Ok(());
        }
        let turn = NodeSet::from_bits(self.plan.seed.wrapping_add(self.trace.events() / CHECK_INTERVAL));
        let hosts = turn & self.nodes_where(|node| !node.disk.store().missing && !node.disk.store().metadata_corrupt);
        // In some turns, the other nodes take part without any entry.
        let others = NodeSet::first(self.nodes.len() as u8).minus(hosts);
        let empty = if turn.contains(self.nodes.len() as u8) {
            others
        } else {
            NodeSet::EMPTY
        };
        let verdict = self.recover_from(hosts, empty, Lineage::Current(None));
        self.oracle.filter(verdict)
    }

    pub(super) fn recover_from(&mut self, hosts: NodeSet, empty: NodeSet, lineage: Lineage) -> CheckResult {
        let nodes = Vec::from_iter(hosts.iter().map(|host| &self.nodes[usize::from(host)]));
        let applied = nodes.iter().map(|node| node.flushed).max().unwrap_or_default();
        let last = nodes
            .iter()
            .map(|node| node.disk.store().log.last())
            .fold(applied, Slot::max);
        let survivors = hosts
            .iter()
            .map(|host| self.describe_survivor(NodeIndex(host)))
            .chain(empty.iter().map(|host| self.describe_empty_disk(NodeIndex(host))))
            .collect();
        let (mut merge, ledger) = (
            LogMerge::new(CLUSTER.0, self.plan.genesis(), survivors, lineage, applied),
            self.oracle.ledger(),
        );
        let entries =
            (applied.0 + 1..=last.0).flat_map(|slot| nodes.iter().map(move |node| node.disk.store().read(Slot(slot))));
        let proposed = entries.filter_map(|entry| match entry.ok()??.value() {
            Value::Reconfigure(change) => Some(&change.configuration),
            _ => None,
        });
        ensure!(
            !merge.is_unaffected(proposed) || ledger.quorums(Slot(u64::MAX)).can_make_progress(hosts),
            RecoveryVerdict,
            "the log counts as unaffected on {hosts:?}, which lack a quorum of its newest configuration"
        );
        let mut first_missing = last.next();
        while merge.next_slot() <= last {
            let slot = merge.next_slot();
            let entries = Vec::from_iter(
                nodes
                    .iter()
                    .map(|node| node.disk.store().read(slot).ok().flatten().cloned()),
            );
            let outcome = merge.decide_next(&entries).ok();
            if outcome.is_none() && lineage == Lineage::Excluded {
                // Abandoned attempts may have written different values to these disks. The command then fails.
                return Ok(());
            }
            ensure!(
                outcome.is_some(),
                RecoveryVerdict,
                "the disks of {hosts:?} contradict each other in slot {slot}"
            );
            let values = outcome
                .as_ref()
                .and_then(|outcome| outcome.value())
                .zip(ledger.chosen(slot));
            if !values.is_some_and(|(recovered, chosen)| same_value(recovered, chosen)) {
                first_missing = first_missing.min(slot);
            }
        }
        let promised = match merge.verdict() {
            LossVerdict::NoLoss => ledger.chosen_prefix(),
            // The ledger does not have the history of the excluded side.
            LossVerdict::PossibleLossAfter(_) if lineage == Lineage::Excluded => Slot::ZERO,
            LossVerdict::PossibleLossAfter(slot) => ledger.chosen_prefix().min(slot),
        };
        ensure!(
            first_missing > promised,
            RecoveryVerdict,
            "a recovery from {hosts:?} lacks the chosen value of slot {first_missing}, but its verdict is {:?}",
            merge.verdict()
        );
        if merge.verdict() == LossVerdict::NoLoss && !ledger.quorums(promised.next()).is_phase1(hosts) {
            self.tally.coverage.hit(CoveragePoint::RecoveredWithoutQuorum);
        }
        Ok(())
    }

    fn describe_survivor(&self, host: NodeIndex) -> Survivor {
        let node = &self.nodes[host.index()];
        let (journal, in_state) = (node.disk.store(), self.oracle.ledger().as_of(node.flushed));
        Survivor {
            member: self.member(host),
            chosen: journal.chosen.max(node.flushed),
            trimmed: journal.trimmed,
            configurations: Some(
                journal
                    .configurations
                    .iter()
                    .cloned()
                    .fold(in_state, |state, own| own.newer(state)),
            ),
            watermark: DiskWatermark {
                promised: journal.promised,
                chosen: journal.chosen,
            },
            peer_watermarks: journal.heard.clone(),
            is_damaged: node.cannot_run(),
        }
    }

    /// Every other node has a journal that is unreadable but for its watermark. The rest have started on empty disks
    /// under their old identities.
    fn describe_empty_disk(&self, host: NodeIndex) -> Survivor {
        let is_damaged = host.0.is_multiple_of(2);
        let watermark = is_damaged.then(|| self.describe_survivor(host).watermark);
        Survivor {
            member: self.member(host),
            chosen: Slot::ZERO,
            trimmed: Slot::ZERO,
            configurations: None,
            watermark: watermark.unwrap_or_default(),
            peer_watermarks: Vec::new(),
            is_damaged,
        }
    }
}
