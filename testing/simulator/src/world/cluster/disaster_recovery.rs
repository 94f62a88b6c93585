//! R11, R12: recovers the log from some of the disks as they are now, and compares the result with the ledger. This only
//! reads, so the run goes on as if nothing had happened.

use control::recovery::{LogMerge, LossVerdict, Survivor};
use paxos::{MemberId, Slot};
use quorum::NodeSet;

use super::Cluster;
use crate::node_index::NodeIndex;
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
            .is_none_or(|mutant| matches!(mutant.rule(), "R11" | "R12"));
        if !is_enabled || !self.trace.events().is_multiple_of(CHECK_INTERVAL) {
            return Ok(());
        }
        let turn = NodeSet::from_bits(self.plan.seed.wrapping_add(self.trace.events() / CHECK_INTERVAL));
        let hosts = turn & self.nodes_where(|node| !node.disk.store().missing && !node.disk.store().metadata_corrupt);
        let verdict = self.recover_from(hosts);
        self.oracle.filter(verdict)
    }

    fn recover_from(&mut self, hosts: NodeSet) -> CheckResult {
        let nodes = Vec::from_iter(hosts.iter().map(|host| &self.nodes[usize::from(host)]));
        let applied = nodes.iter().map(|node| node.flushed).max().unwrap_or_default();
        let last = nodes
            .iter()
            .map(|node| node.disk.store().log.last())
            .fold(applied, Slot::max);
        let survivors = hosts
            .iter()
            .map(|host| self.describe_survivor(NodeIndex(host)))
            .collect();
        let (mut merge, ledger) = (
            LogMerge::new(self.plan.genesis(), survivors, applied),
            self.oracle.ledger(),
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
            member: MemberId {
                node: host.node(),
                incarnation: node.incarnation,
            },
            chosen: journal.chosen.max(node.flushed),
            trimmed: journal.trimmed,
            configurations: Some(
                journal
                    .configurations
                    .iter()
                    .cloned()
                    .fold(in_state, |state, own| own.newer(state)),
            ),
            is_intact: !node.cannot_run(),
        }
    }
}
