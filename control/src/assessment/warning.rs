//! M16, M17, M20: the risks that a change leaves, but that nobody has to accept.

use quorum::resilience::FailureDomain;
use quorum::{Configuration, NodeId, Phase, QuorumSystem, SystemSpec};
use storage::machine::Keyspace;

use super::down_voters::DownVoterRisk;
use super::following::Transition;
use super::reconfiguration::adopt_current_region;
use super::tolerance::{remaining_risks, risks_of_new_keyspace};
use super::{AddedRisk, Assessment, FollowError, Problem, Risk, Subject};
use crate::fatal_failures::{Effect, fatal_units};
use crate::mutant::{ControlMutant, mutated};
use crate::system_chooser::MemberFitError;

/// A weakness that one log has after a change. It does not prevent the change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// The name of the keyspace.
    pub log: String,
    /// The risk; `None` if the weakness needs several failures.
    pub risk: Option<Risk>,
    /// The description.
    pub description: String,
}

impl Assessment {
    /// Compares a new keyspace with `default`, whose configuration is `cluster`. See [`risks_of_new_keyspace`].
    #[must_use]
    pub fn of_new_keyspace(
        name: &str,
        cluster: &Configuration,
        keyspace: &Configuration,
        down: &[NodeId],
    ) -> Assessment {
        let mut assessment = Assessment::default();
        let added = risks_of_new_keyspace(cluster, keyspace, down);
        assessment.warn_of_risks(name, [cluster, keyspace], &added);
        for risk in added {
            assessment.add(name, Problem::Weakened(risk));
        }
        // Nothing depends on a new keyspace yet, so it does not wait.
        if let Some(found) = DownVoterRisk::find([cluster, keyspace], down) {
            assessment.warn_of_down_voters(name, found);
        }
        assessment
    }

    /// M17: warns of all fatal failures of a log. A recovery must go on, and leaves nothing that was accepted before.
    pub fn warn_of_present_risks(&mut self, log: &str, configuration: &Configuration) {
        for (effects, consequence, risk_of) in [
            (
                &[Effect::LosesWrites][..],
                "can lose acknowledged writes",
                Risk::data_loss as fn(_) -> _,
            ),
            (&Phase::BOTH.map(Effect::Stops), "stops the keyspace", Risk::outage),
        ] {
            // The risk of the smallest domain covers the others.
            let is_fatal = |domain: &FailureDomain| {
                (effects.iter()).any(|effect| !fatal_units(configuration, *domain, *effect).is_empty())
            };
            if let Some(domain) = FailureDomain::ALL.into_iter().find(is_fatal) {
                self.warn(
                    log,
                    Some(risk_of(domain)),
                    format!("the loss of one {domain} {consequence}"),
                );
            }
        }
    }

    /// M17: warns of the new fatal failures of a change, except those whose risks are in `named`.
    pub(super) fn warn_of_risks(&mut self, log: &str, [before, after]: [&Configuration; 2], named: &[AddedRisk]) {
        for AddedRisk { description, risk, .. } in remaining_risks(before, after, named) {
            self.warn(log, Some(risk), description);
        }
    }

    /// M20: warns of a risk that lasts until the voters that are down return.
    pub(super) fn warn_of_down_voters(&mut self, log: &str, found: DownVoterRisk) {
        let (risk, description) = found.into_warning();
        self.warn(log, Some(risk), description);
    }

    /// M17: warns of the risks of the steps that a keyspace has yet to take to follow `cluster` and `row`. It may take
    /// them much later: after an undelete, or after the end of a goal that the members cannot meet.
    pub(super) fn warn_of_pending_steps(&mut self, subject: &Subject<'_>, row: &Keyspace, cluster: &Configuration) {
        let (name, present) = (subject.name(), subject.present);
        let transition = Transition::predict(subject, row, cluster);
        self.warn_of_risks(name, [present, transition.end()], &[]);
        subject.compare_while_down([present, transition.end()], |_| false, self);
        if subject.survive().is_none() {
            self.warn_of_fragile_system(name, [present, transition.end()]);
        }

        // A keyspace that cannot follow adopts the new labels as soon as it can.
        if transition.error.is_some()
            && let Some(relabeled) = with_labels_of(cluster, present)
        {
            self.warn_of_risks(name, [present, &relabeled], &[]);
        }

        if let Some(FollowError::NoSystem(MemberFitError::Goal { .. })) = transition.error {
            let mut log = subject.log.clone();
            log.goal = None;
            let without_goal = Subject { log: &log, ..*subject };
            let transition = Transition::predict(&without_goal, row, cluster);
            for AddedRisk { description, risk, .. } in remaining_risks(present, transition.end(), &[]) {
                self.warn(name, Some(risk), format!("once the goal ends, {description}"));
            }
        }
    }

    /// M17: warns of the risks that a keyspace gets only if it completes its `pending` steps before it follows `row`
    /// and `cluster`. Its quorum system depends on each step (M16), so it may end with another one than `direct` does.
    pub(super) fn warn_of_step_order(
        &mut self,
        log: &str,
        [pending, direct]: [&Transition<'_>; 2],
        row: &Keyspace,
        cluster: &Configuration,
    ) {
        if pending.steps().is_empty() || mutated(ControlMutant::StepOrderIgnored) {
            return;
        }

        let late = pending.followed_by(row, cluster);
        if direct.error.is_some() || late.end().spec() != direct.end().spec() {
            for AddedRisk { description, risk, .. } in remaining_risks(pending.end(), late.end(), &[]) {
                let description = format!("if the keyspace first completes its pending change, {description}");
                self.warn(log, Some(risk), description);
            }
        }
    }

    /// M17: warns of the risks that a keyspace gets only if it skips its `pending` steps. Those may inherit a risk from
    /// the present configuration, which the `direct` ones do not.
    pub(super) fn warn_of_skipped_steps(&mut self, subject: &Subject<'_>, [pending, direct]: [&Transition<'_>; 2]) {
        if pending.steps().is_empty() || mutated(ControlMutant::StepOrderIgnored) {
            return;
        }

        let mut named = remaining_risks(subject.present, pending.end(), &[]);
        named.extend(remaining_risks(pending.end(), direct.end(), &[]));
        for AddedRisk { description, risk, .. } in remaining_risks(subject.present, direct.end(), &[]) {
            if !risk.is_accepted(&Vec::from_iter(named.iter().map(|known| known.risk))) {
                let description = format!("together with the keyspace's pending change, {description}");
                self.warn(subject.name(), Some(risk), description);
            }
        }
    }

    /// M17: warns of the step that only replaces disks, in which a member that the keyspace lists outside its placement
    /// gets its labels from `cluster` (S6) while all other voters stay as they are. A node may request that step by
    /// itself, so the warning belongs to the change that makes it possible.
    pub(super) fn warn_of_replacements(&mut self, subject: &Subject<'_>, row: &Keyspace, cluster: &Configuration) {
        if mutated(ControlMutant::ReplacementRiskUnnamed) {
            return;
        }

        // Only the units within the placement gain voters, so the worst case is that all these disks are replaced.
        let mut proposal = subject.present.proposal().clone();
        for member in &mut proposal.members {
            adopt_current_region(member, cluster, |region| row.allows(region));
        }

        if proposal.members != subject.present.members()
            && let Ok(replaced) = Configuration::new(proposal)
        {
            for AddedRisk { description, risk, .. } in remaining_risks(subject.present, &replaced, &[]) {
                let description =
                    format!("if a disk is replaced before the keyspace has its new labels, {description}");
                self.warn(subject.name(), Some(risk), description);
            }
        }
    }

    /// M17: warns that the catalogue may be stale. The change goes on, because a keyspace does not depend on `default`.
    pub(super) fn warn_of_unknown_steps(&mut self, log: &str) {
        let description = format!(
            "the leader of default does not respond, so this node may not know the newest members and placement. If \
             the keyspace has yet to follow them, its new quorum system may get any risk. Check it afterwards: synod \
             quorum show --keyspace {log}"
        );
        // This risk covers those of all other failures.
        self.warn(log, Some(Risk::OneDisk), description);
    }

    /// M16: warns if a log that loses voters survives fewer node failures than before, and than majorities would.
    pub(super) fn warn_of_fragile_system(&mut self, log: &str, [before, after]: [&Configuration; 2]) {
        let voters = after.universe().len();
        let is_shrinking = voters < before.universe().len() && *after.spec() != SystemSpec::Majority;
        if !is_shrinking || mutated(ControlMutant::FragileSystemUnnamed) {
            return;
        }

        let (Some(earlier), Some(survived)) = (survived_nodes(before), survived_nodes(after)) else {
            return;
        };
        // Any quorum system also needs a possible leader.
        let with_majorities = ((voters - 1) / 2).min(after.leaders().len() - 1);
        if survived < earlier.min(with_majorities) {
            let system = after.spec();
            let description = format!(
                "{system} would survive the loss of {survived} of {voters} voters, and majorities that of \
                 {with_majorities}. To compare quorum systems afterwards: synod quorum plan --keyspace {log}"
            );
            self.warn(log, None, description);
        }
    }

    fn warn(&mut self, log: &str, risk: Option<Risk>, description: String) {
        let log = log.to_owned();
        let warning = Warning { log, risk, description };
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }
}

/// Returns a keyspace's configuration with the regions and zones that its members have in `cluster`, if that is valid.
fn with_labels_of(cluster: &Configuration, keyspace: &Configuration) -> Option<Configuration> {
    let mut proposal = keyspace.proposal().clone();
    for member in &mut proposal.members {
        if let Some(current) = cluster.member(member.node) {
            member.region.clone_from(&current.region);
            member.zone.clone_from(&current.zone);
        }
    }
    Configuration::new(proposal).ok()
}

/// Returns how many arbitrary voters may fail; `None` if there are too many combinations to count.
fn survived_nodes(configuration: &Configuration) -> Option<usize> {
    let slack = |phase| configuration.slack(phase, FailureDomain::Node, configuration.universe());
    let [elections, writes] = Phase::BOTH.map(|phase| slack(phase).ok().flatten());
    usize::try_from(elections?.min(writes?)).ok()
}
