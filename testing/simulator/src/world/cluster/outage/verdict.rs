//! Checks a recovered log when its first replica is released, and makes it the log of the ledger.
//!
//! If the verdict is that nothing is lost, the lost nodes keep running, and all that they apply and answer is checked
//! against the recovered log. Otherwise they stop here, because the oracle follows one history. Their delayed messages
//! still arrive.

use std::collections::BTreeMap;

use control::recovery::{Coordinator, Installation, KeyspaceOutcome, KeyspaceVerdict, RecoveryPhase, Step};
use paxos::{Batch, Record, Slot, Value};
use quorum::NodeSet;
use storage::machine::{LogCommand, RecoveryCommand};

use super::hosts;
use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, Violation, ensure};
use crate::verification::coverage::CoveragePoint;
use crate::verification::ledger::same_value;
use crate::world::cluster::Cluster;

/// What an attempt installs, and what it tells the administrator if it completes.
#[derive(Copy, Clone)]
pub(super) struct PlannedLog {
    pub(super) verdict: KeyspaceVerdict,
    end: Slot,
}

impl PlannedLog {
    pub(super) fn new(mut coordinator: Coordinator, installation: &Installation) -> PlannedLog {
        let end = installation
            .final_records()
            .into_iter()
            .find_map(|record| match record {
                Record::Chosen(end) => Some(end),
                _ => None,
            });
        loop {
            if let Step::Done(outcome) = coordinator.advance(&BTreeMap::new()).expect("the plan is made") {
                return PlannedLog {
                    verdict: outcome.keyspaces[0].verdict,
                    end: end.expect("an installation extends the chosen prefix"),
                };
            }
        }
    }
}

/// R20: returns the vote from which a recovery has made `value`, if it has added a command to it.
fn original_vote(value: &Value) -> Option<Value> {
    let Value::Commands(batch) = value else { return None };
    let first = LogCommand::decode(&batch.iter().next()?.payload).ok()?;
    let is_marked = matches!(first, LogCommand::Recovery(RecoveryCommand::SkipRevisions { .. }));
    is_marked.then(|| Value::Commands(Batch::pack(&Vec::from_iter(batch.iter().skip(1)))))
}

impl Cluster {
    /// Does nothing unless `host` is the first node to learn that its recovery has finished.
    pub(super) fn check_release(&mut self, host: NodeIndex) -> CheckResult {
        let record = self.outage.participants[host.index()].record();
        let record =
            record.filter(|it| it.phase > RecoveryPhase::Installing && !self.outage.released.contains(&it.id()));
        let Some((record, &planned)) = record.and_then(|it| Some((it, self.outage.planned.get(&it.id())?))) else {
            return Ok(());
        };
        self.outage.released.clone_from(&record.generation);
        let survivors: NodeSet = record.survivors.iter().map(|node| NodeIndex::of(*node).0).collect();
        let lost = NodeSet::first(self.nodes.len() as u8).minus(survivors);
        self.outage.overwritten = self.outage.overwritten & lost;
        let may_lose = planned.verdict != KeyspaceVerdict::NoLoss;
        if may_lose {
            hosts(lost).try_for_each(|host| self.halt(host))?;
        }
        let mut log = self.recovered_log(survivors, planned.end)?;
        let ledger = self.oracle.ledger();
        let is_kept =
            |(slot, value): &(u64, &Value)| ledger.chosen(Slot(*slot)).is_some_and(|it| same_value(it, value));
        let kept = Slot((1..).zip(&log).take_while(is_kept).count() as u64);
        self.trace.line(|| {
            format!(
                "               slots to {kept} are kept, to {} are new: {}",
                planned.end, planned.verdict
            )
        });
        let has_commands = |(slot, value): &(u64, &Value)| {
            is_kept(&(*slot, value)) || original_vote(value).is_some_and(|vote| is_kept(&(*slot, &vote)))
        };
        let renumbered = Slot((1..).zip(&log).take_while(has_commands).count() as u64);
        self.oracle
            .filter(self.check_kept(planned.verdict, kept, renumbered, survivors))?;
        self.tally
            .coverage
            .add(CoveragePoint::RevisionsSkipped, u64::from(renumbered > kept));
        let losses = [self.outage.possible_loss_after, planned.verdict.possible_loss_after()];
        self.outage.possible_loss_after = losses.into_iter().flatten().min();
        self.check_revisions()?;
        self.count_recovery(may_lose, kept, lost);
        let (old_revision, has_lost) = (
            self.oracle.reference().revision().0,
            kept < self.oracle.ledger().chosen_prefix(),
        );
        self.oracle
            .follow_recovery(kept, log.split_off(kept.0 as usize), lost, &mut self.tally)?;
        if has_lost {
            self.forget_history_after(kept);
            self.oracle.filter(self.check_jump(kept, old_revision))?;
        }
        Ok(())
    }

    /// Returns the voters for the chosen value of `slot` whose votes a recovery with possible loss may have replaced. The
    /// lost side can still acknowledge that slot, and the verdict about it is checked at the release.
    pub(in crate::world::cluster) fn overwritten_votes(&self, slot: Slot) -> NodeSet {
        let ledger = self.oracle.ledger();
        let has_voted = |host: &NodeIndex| {
            ledger
                .chosen(slot)
                .is_some_and(|value| ledger.ever_voted(*host, slot, value))
        };
        hosts(self.outage.overwritten)
            .filter(has_voted)
            .map(|host| host.0)
            .collect()
    }

    /// R20: compares the ledger's history with those that recoveries have abandoned.
    pub(super) fn check_revisions(&mut self) -> CheckResult {
        let verdict = self.outage.served.add(self.oracle.reference());
        self.oracle.filter(verdict)
    }

    /// R15: checks that a command reports the possible loss of the recoveries before it.
    pub(super) fn check_reported_loss(&mut self, log: &KeyspaceOutcome, earlier: Option<i64>) -> CheckResult {
        let Some(earlier) = earlier else { return Ok(()) };
        self.tally.coverage.hit(CoveragePoint::EarlierLossReported);
        ensure!(
            log.overall_verdict
                .possible_loss_after()
                .is_some_and(|revision| revision <= earlier),
            RecoveryVerdict,
            "writes after revision {earlier} may be lost, but a later command says: {}",
            log.overall_verdict
        );
        Ok(())
    }

    /// Returns the values up to `end`, on which the survivors' journals must agree.
    fn recovered_log(&self, survivors: NodeSet, end: Slot) -> Result<Vec<Value>, Violation> {
        let mut log = Vec::new();
        for slot in (1..=end.0).map(Slot) {
            let holders = hosts(survivors).filter(|host| self.installed(*host) < slot);
            let journals = holders.map(|host| self.nodes[host.index()].disk.store());
            let mut values = journals
                .filter(|journal| slot <= journal.chosen)
                .filter_map(|journal| Some(journal.log.at(slot)?.value()));
            // A slot that all journals have trimmed is in a state, which the oracle has checked.
            let value = values.next().or(self.oracle.ledger().chosen(slot));
            ensure!(
                value.is_some_and(|value| values.all(|other| same_value(value, other))),
                Agreement,
                "the survivors {survivors:?} do not agree on slot {slot}"
            );
            log.extend(value.cloned());
        }
        Ok(log)
    }

    /// R11, R12, R15: checks a recovery that keeps the chosen values up to `kept`, and their commands, under new
    /// revisions, up to `renumbered`.
    fn check_kept(&self, verdict: KeyspaceVerdict, kept: Slot, renumbered: Slot, survivors: NodeSet) -> CheckResult {
        let is_true = match verdict {
            KeyspaceVerdict::PossibleLoss { after_revision } => {
                self.oracle.reference().revision_at(kept) >= after_revision
            }
            _ => kept == self.oracle.ledger().chosen_prefix(),
        };
        ensure!(
            is_true,
            RecoveryVerdict,
            "a recovery on {survivors:?} loses slot {}, but says: {verdict}",
            kept.next()
        );
        for host in hosts(survivors) {
            let applied = self.outage.applied[host.index()];
            ensure!(
                applied <= renumbered,
                RecoveryVerdict,
                "{host} has applied slot {applied}, but the recovery keeps only the slots up to {renumbered}"
            );
        }
        Ok(())
    }

    /// R17: checks that no lost revision can be read or assigned again.
    fn check_jump(&self, kept: Slot, old_revision: i64) -> CheckResult {
        let reference = self.oracle.reference();
        ensure!(
            reference.revision_at(kept) == old_revision || reference.compacted() > old_revision,
            RecoveryJump,
            "the lost history has reached revision {old_revision}, and the recovered one continues from {}",
            reference.revision().0
        );
        Ok(())
    }

    /// Forgets what clients were told about lost slots. Watchers keep their revisions, and must be told to list again.
    fn forget_history_after(&mut self, kept: Slot) {
        self.shown = self.shown.min(kept);
        self.seen.retain(|(_, slot)| *slot <= kept);
        (self.history, self.leases) = (None, Default::default());
        for operation in self.clients.iter_mut().filter_map(|client| client.open.as_mut()) {
            operation.begun = operation.begun.min(kept);
        }
    }

    fn count_recovery(&mut self, may_lose: bool, kept: Slot, lost: NodeSet) {
        let ledger = self.oracle.ledger();
        let has_lost_leader = !(self.nodes_where(|node| node.leads()) & lost).is_empty();
        let points = [
            (CoveragePoint::RecoveredWithoutLoss, !may_lose),
            (CoveragePoint::RecoveredBesideLeader, has_lost_leader),
            (CoveragePoint::RecoveredWithLoss, kept < ledger.chosen_prefix()),
            (
                CoveragePoint::RecoveredInChange,
                ledger.as_of(kept).newest_from() > kept.next(),
            ),
        ];
        for (point, is_hit) in points {
            self.tally.coverage.add(point, u64::from(is_hit));
        }
    }
}
