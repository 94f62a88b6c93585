//! M17: no log gets a new fatal failure unless the administrator was told. M16: no keyspace shrinks to sizes that one
//! node stops, if majorities would do better. M20: the same as M17, with the voters that are down.

use std::collections::BTreeSet;

use control::assessment::{Assessment, Change, Reconfiguration, assess};
use control::view::{ClusterView, LogView};
use quorum::goal::Survive;
use quorum::{Configuration, Member, Proposal, QuorumSystem, SystemSpec};
use test_common::fatal_failures::{Domain, Effect, fatal_failures};

use super::commands::CommandKind;
use super::operations::Operation;
use super::{DEFAULT_LOG, MultiLogCluster, keyspace_name};
use crate::verification::checker::down_voters::AdmittedChange;
use crate::verification::checker::{CheckResult, Property, Violation, ensure};
use crate::verification::coverage::CoveragePoint;
use crate::world::clock::TrueTime;

impl MultiLogCluster {
    /// Records the risks that a command reports when it is admitted: those that were accepted, and its warnings.
    pub(super) fn announce_risks(&mut self, assessment: &Assessment) {
        for (log, oracle) in self.risk_oracles.iter_mut().enumerate() {
            for risk in named_risks(assessment, log) {
                oracle.announce(risk);
            }
        }
    }

    /// M20: checks an admitted change of the log `changed`. A requested configuration is checked at once, and those
    /// with which the leaders of keyspaces carry out the change when they are chosen.
    pub(super) fn check_down_voters(
        &mut self,
        view: &ClusterView,
        changed: usize,
        change: &Change,
        assessment: &Assessment,
    ) -> CheckResult {
        let next = match change {
            Change::Reconfigure(Reconfiguration { next, .. }) | Change::Promote { next, .. } => Some(next),
            _ => None,
        };
        let present = view.log(keyspace_name(changed)).and_then(LogView::newest);
        let mut replaced = BTreeSet::new();
        if let (Some(present), Some(next)) = (present, next) {
            let is_kept = |member: &&Member| present.index_of(member.node, member.incarnation).is_some();
            replaced.extend(next.members().iter().filter(|it| !is_kept(it)).map(|it| it.node));
        }

        for log in (0..self.logs.len()).filter(|log| changed == DEFAULT_LOG || *log == changed) {
            self.followed_changes.remove(&log);
            let Some(own) = view.log(keyspace_name(log)) else {
                continue;
            };

            let mut announced = named_risks(assessment, log);
            if own.goal.as_ref().is_some_and(|goal| goal.survive == Survive::Zone) {
                announced.push("one-region");
            }
            let Some(admitted) = AdmittedChange::new(own, replaced.clone(), announced) else {
                continue;
            };

            // Under a goal, and after an unfinished command, a chosen configuration may have another cause.
            let has_goal = own.goal.is_some() || matches!(change, Change::SetGoal { .. });
            let is_current = own.newest() == Some(self.logs[log].ledger().newest());
            if let Some(next) = next.filter(|_| log == changed) {
                self.logs[log].filter(admitted.check(next))?;
            } else if !has_goal && is_current && self.has_executed_commands(log) {
                self.followed_changes.insert(log, admitted);
            }
        }
        Ok(())
    }

    /// Records what `synod keyspace goal --none` prints: the warnings of a change that only ends the goal.
    pub(super) fn announce_end_of_goal(&mut self, view: &ClusterView, log: &LogView) {
        let present = log.newest().filter(|_| log.goal.is_some());
        let Some(next) = present.and_then(|present| present.followed_by(present.proposal().clone()).ok()) else {
            return;
        };

        let change = Reconfiguration {
            ends_goal: true,
            ..Reconfiguration::new(log.name(), next)
        };
        let mut assessment = assess(view, &Change::Reconfigure(change));
        assessment.findings.clear();
        self.announce_risks(&assessment);
    }

    /// The goal to survive a zone states that a region may be fatal. The checker of G1 covers the smaller domains.
    pub(super) fn announce_goal(&mut self, log: usize, survive: Option<Survive>) {
        if survive == Some(Survive::Zone) {
            self.risk_oracles[log].announce("one-region");
        }
    }

    /// Checks the configurations that a log has chosen since the last call.
    pub(super) fn check_risks(&mut self, log: usize) -> CheckResult {
        let (cluster, oracle) = (&self.logs[log], &mut self.risk_oracles[log]);
        for chosen in cluster.ledger().since(oracle.newest().epoch()) {
            if !fatal_failures(chosen).is_subset(&fatal_failures(oracle.newest())) {
                self.tally.coverage.hit(CoveragePoint::FatalFailureAdded);
            }
            cluster.filter(oracle.check(chosen).map_err(|risk| Violation {
                property: Property::RiskAnnounced,
                detail: format!("in {}, {risk}", keyspace_name(log)),
            }))?;
            if let Some(admitted) = self.followed_changes.get(&log) {
                cluster.filter(admitted.check(chosen))?;
            }
        }

        if !oracle.is_settled() && self.has_executed_commands(log) {
            self.risk_oracles[log].settle();
        }
        Ok(())
    }

    /// Records a response of `default`. A placement that has timed out may be chosen until that log commits a request
    /// that was `sent` later.
    pub(super) fn track_placements(&mut self, operation: &Operation, sent: TrueTime, is_success: bool) {
        if is_success {
            self.unresolved_placements.retain(|_, ended| *ended >= sent);
        } else if let Operation::Admin { command, .. } = operation
            && matches!(command.kind, CommandKind::Place(_))
        {
            self.unresolved_placements.insert(command.log, self.now);
        }
    }

    /// Returns whether no admitted command can still change a log.
    fn has_executed_commands(&self, log: usize) -> bool {
        let [cluster, own] = [DEFAULT_LOG, log].map(|log| self.logs[log].ledger());
        let has_role = |member: &Member| {
            let known = cluster.newest().member(member.node);
            known.is_some_and(|known| known.role.votes() == member.role.votes())
        };
        !self.has_outstanding_request()
            && !self.unresolved_placements.contains_key(&log)
            && [cluster, own].iter().all(|ledger| ledger.possible().count() == 1)
            && own.newest().members().iter().all(has_role)
            && self.is_at_target(log)
    }
}

/// Returns the risks that a command reports for a log: those that were accepted, and its warnings.
fn named_risks(assessment: &Assessment, log: usize) -> Vec<&'static str> {
    let findings = assessment.findings.iter().filter(|it| it.log == keyspace_name(log));
    let warnings = assessment.warnings.iter().filter(|it| it.log == keyspace_name(log));
    let risks = (findings.filter_map(|it| it.risk())).chain(warnings.filter_map(|it| it.risk));
    risks.map(|risk| risk.name()).collect()
}

/// M16: checks a step with which a keyspace without a goal follows the cluster.
pub(super) fn check_shrinking(present: &Configuration, next: &Configuration) -> CheckResult {
    if !matches!(next.spec(), SystemSpec::Counts { .. }) || next.universe().len() >= present.universe().len() {
        return Ok(());
    }

    let majority = Configuration::new(Proposal {
        system: SystemSpec::Majority,
        ..next.proposal().clone()
    });
    let majority = majority.expect("a majority is valid for any members");
    let [before, with_sizes, with_majority] = [present, next, &majority].map(fatal_failures);
    let survives_a_node =
        [&before, &with_sizes, &with_majority].map(|all| all.iter().all(|it| it.domain != Domain::Node));
    let majority_risks_writes = (with_majority.difference(&before)).any(|it| it.effect == Effect::LosesWrites);
    ensure!(
        survives_a_node != [true, false, true] || majority_risks_writes,
        ShrinksSensibly,
        "{} becomes {} in epoch {}, which one node can stop, although a majority would survive that",
        present.spec(),
        next.spec(),
        next.epoch()
    );
    Ok(())
}
