//! Assesses the changes that a keyspace's leader carries out: new members of the cluster, a placement or a goal.

use std::collections::BTreeSet;

use quorum::goal::SurvivalGoal;
use quorum::{Configuration, NodeId};
use storage::machine::{Keyspace, PlacementRule};

use super::following::Transition;
use super::replicas::is_open_under;
use super::{Assessment, FollowError, Problem, Reconfiguration, Subject};
use crate::mutant::{ControlMutant, mutated};
use crate::view::is_new;

/// The replicas that a keyspace loses by a change of the cluster's members.
struct Losses {
    /// The nodes that leave the cluster. They vote until the keyspace has followed, if it can.
    removed: BTreeSet<NodeId>,
    /// M3, M15: the nodes that get new disks, or may be destroyed. An old process is disconnected as soon as the new
    /// one starts.
    destroyed: BTreeSet<NodeId>,
    /// The nodes that their peers would no longer reach.
    disconnected: BTreeSet<NodeId>,
}

impl Losses {
    fn of(subject: &Subject<'_>, change: &Reconfiguration) -> Losses {
        let mut destroyed = &subject.holders() | &subject.possible_holders();
        destroyed.retain(|node| is_destroyed(subject, change, *node));
        Losses {
            removed: &(&nodes(subject.cluster) - &nodes(&change.next)) & &subject.holders(),
            destroyed,
            disconnected: subject.disconnected(&change.unreachable),
        }
    }

    fn disks(&self) -> BTreeSet<NodeId> {
        &self.removed | &self.destroyed
    }

    fn immediate(&self) -> BTreeSet<NodeId> {
        &self.destroyed | &self.disconnected
    }
}

/// Returns whether the present disk of a node may be gone before the keyspaces have followed the change.
fn is_destroyed(subject: &Subject<'_>, change: &Reconfiguration, node: NodeId) -> bool {
    let is_removed = subject.cluster.member(node).is_some() && change.next.member(node).is_none();
    (is_new(subject.cluster, &change.next, node) && !mutated(ControlMutant::ReplacedDiskVotes))
        || (is_removed && change.destroys_removed && !mutated(ControlMutant::DestroyedNodeVotes))
}

/// M1: assesses the effect of a change of `default` on one keyspace.
pub(super) fn assess_new_members(subject: &Subject<'_>, change: &Reconfiguration, assessment: &mut Assessment) {
    let Some(row) = subject.log.row.as_ref() else {
        return;
    };
    let name = subject.name();
    let losses = Losses::of(subject, change);

    // M2: the keyspace may be in the middle of a move, or unable to follow already. Only the difference counts.
    let before = Transition::predict(subject, row, subject.cluster);
    let after = Transition::predict(subject, row, &change.next);

    assessment.warn_of_replacements(subject, row, &change.next);
    assessment.warn_of_step_order(name, [&before, &after], row, &change.next);
    assessment.warn_of_skipped_steps(subject, [&before, &after]);
    if after.error.is_some() {
        assessment.warn_of_pending_steps(subject, row, &change.next);
    }

    // M13: the catalogue has the last configuration of a deleted keyspace.
    if subject.log.is_deleted()
        && let Some(problem) = subject.find_undelete_loss(&losses.disks())
    {
        return assessment.add(name, problem);
    }

    if subject.is_lost() {
        // The view may lack a newer configuration, in which a running replica is all that the keyspace needs.
        let replicas = &losses.disks() & &subject.voting();
        if !subject.log.is_deleted() && !replicas.is_empty() {
            assessment.add(name, Problem::Unconfirmed);
        }
        // M17: the keyspace follows if it gets a leader after all.
        if after.error.is_none() {
            assessment.warn_of_risks(name, [before.end(), after.end()], &[]);
        }
        return;
    }

    if !subject.log.is_deleted() {
        for problem in find_losses(subject, change, &losses, [&before, &after]) {
            assessment.add(name, problem);
        }
    }

    let loses_vote = (&losses.disks() & &subject.voting())
        .iter()
        .any(|node| subject.has_voter(*node));
    let is_inside = |cluster: &Configuration, node| cluster.member(node).map(|member| row.allows(&member.region));
    let is_moved_out =
        |node| (is_inside(subject.cluster, node), is_inside(&change.next, node)) == (Some(true), Some(false));
    let must_follow = loses_vote || subject.holders().into_iter().any(is_moved_out);
    if let Some(error) = &after.error {
        // M2: a keyspace that is stuck already would otherwise block every change of the cluster. It counts only if
        // this change gives it a reason to follow.
        if before.error.is_none() || must_follow || mutated(ControlMutant::UnaffectedAssessed) {
            assessment.add(name, Problem::CannotFollow(error.clone()));
        }
        return;
    }

    subject.compare_tolerance(before.end(), after.end(), subject.survive(), assessment);

    // M13: a keyspace that is deleted or sealed makes these changes only if it is undeleted.
    if subject.log.is_deleted() {
        return;
    }

    if !subject.log.is_sealed {
        assessment.plan(name, before.end(), after.end());
    } else if must_follow {
        assessment.add(name, Problem::CannotFollow(FollowError::Sealed));
    }
}

/// Checks a keyspace that is not deleted. `before` has the steps that its leader may take before it learns of the
/// change, and `after` the ones that it would take from its present configuration.
fn find_losses(
    subject: &Subject<'_>,
    change: &Reconfiguration,
    losses: &Losses,
    [before, after]: [&Transition<'_>; 2],
) -> impl Iterator<Item = Problem> + use<> {
    let is_destroyed = |node| is_destroyed(subject, change, node);
    let mut given_up = nodes(subject.cluster);
    given_up.retain(|node| is_destroyed(*node) || change.next.member(*node).is_none());
    // A removed node keeps a vote that it has, but starts no replica.
    let mut absent = given_up.clone();
    absent.retain(|node| is_destroyed(*node) || !subject.log.votes(*node));

    let known = [
        find_quorum_loss(subject, change, losses, after),
        before.quorum_needing(is_destroyed).map(Problem::QuorumLost),
        subject.find_indispensable(&absent),
    ];
    // A disk that may be needed must not hide one that is known to be needed.
    let known = (known.into_iter().flatten()).min_by_key(|problem| *problem == Problem::Unconfirmed);

    let unsettled = subject.find_unsettled(before, &given_up);
    let unsettled = unsettled.filter(|problem| known.is_none() || *problem != Problem::Unconfirmed);
    known.into_iter().chain(unsettled)
}

/// Checks whether the keyspace keeps its quorums: first with all remaining nodes up, then with those that vote now.
fn find_quorum_loss(
    subject: &Subject<'_>,
    change: &Reconfiguration,
    losses: &Losses,
    transition: &Transition<'_>,
) -> Option<Problem> {
    let holders = subject.holders();
    let voting = subject.voting();
    let immediate = losses.immediate();
    let all = nodes(&change.next);
    let in_maintenance = subject.in_maintenance();

    // V6: a node with a permit may stop at any moment, so the transition must not depend on it.
    let mut started = &all - &in_maintenance;
    started.retain(|node| subject.view.default.votes(*node) || is_new(subject.cluster, &change.next, *node));
    let staying = &(&voting - &immediate) - &in_maintenance;
    let follows_now = transition.completes(&staying, &started);

    let is_member = |node: &NodeId| subject.cluster.member(*node).is_some();
    let has_failed = |node: &NodeId| is_member(node) && !voting.contains(node) && !subject.view.default.votes(*node);
    // A leader needs no election to replace a member that has failed, so the change then repairs the keyspace.
    if follows_now && subject.log.voting.is_some() && immediate.iter().all(has_failed) {
        return None;
    }

    // R6: a removed node votes until the keyspace has retired it, so it is a loss only if the keyspace cannot follow.
    let lost = |follows: bool| {
        if follows {
            immediate.clone()
        } else {
            &immediate | &losses.removed
        }
    };
    // A removed node that is down is not expected to return.
    let remaining = &(&holders - &immediate) - &(&losses.removed - &voting);
    if let Some(missing) = subject.quorum_needing(&holders, &lost(transition.completes(&remaining, &all))) {
        return Some(Problem::QuorumLost(missing));
    }

    // Without a leader, any replica may be needed: one that is down, because one that runs may have lost its data, and a
    // learner, because the next leader may complete a promotion that its predecessor has proposed. If a removed node is
    // added again, the leader may still be following any earlier members of the cluster.
    let is_former_voter = |node: &NodeId| subject.has_voter(*node) && !is_member(node);
    let is_unconfirmed = (losses.disks().iter()).any(|node| subject.log.voting.is_none() || is_former_voter(node));

    // Without a leader, the view may lack an unretired configuration that has a former member.
    let is_former = |node: &NodeId| !is_member(node) || subject.present.member(*node).is_none();
    let mut former = subject.log.row.iter().flat_map(unretired_copies).filter(is_former);
    let may_be_needed = subject.log.voting.is_none() && former.any(|node| is_destroyed(subject, change, node));

    // M6: a leader adapts to a silent voter without asking `default`, and may then rely on any disk that votes.
    let is_silent = |node| subject.has_voter(node) && !voting.contains(&node);
    let may_adapt = subject.log.goal.as_ref().is_some_and(|goal| goal.adapt)
        && nodes(subject.present).into_iter().any(is_silent)
        && (&losses.destroyed & &voting)
            .iter()
            .any(|node| subject.has_voter(*node));

    let missing = subject
        .current_quorum_needing(&lost(follows_now))
        .or_else(|| subject.uncertain_quorum(&losses.disks()));
    if let Some(missing) = missing {
        Some(Problem::Unavailable(missing))
    } else if is_unconfirmed || may_be_needed || may_adapt {
        Some(Problem::Unconfirmed)
    } else {
        None
    }
}

/// S8: returns the current and former members whose retirement the catalogue has not recorded.
pub(super) fn unretired_copies(row: &Keyspace) -> impl Iterator<Item = NodeId> {
    row.copies().filter(|node| row.erasure(*node, None).is_none())
}

/// Assesses a new placement. The old members vote until the move is complete (S7), so it takes no quorum away.
pub(super) fn assess_placement(subject: &Subject<'_>, rule: &PlacementRule, assessment: &mut Assessment) {
    let Some(mut row) = subject.log.row.clone() else {
        return;
    };

    // M17: a node that has missed a change of the members or their regions would predict other voters.
    if subject.view.default.voting.is_none() && !mutated(ControlMutant::PlacedOnStaleMembers) {
        return assessment.add(subject.name(), Problem::MembersUnknown);
    }

    let pending = Transition::predict(subject, &row, subject.cluster);
    // The risks of R7 are reported as such, because the administrator accepts them with the placement.
    row.set_placement(PlacementRule {
        accepts_one_disk: true,
        ..rule.clone()
    });

    let transition = Transition::predict(subject, &row, subject.cluster);
    assessment.warn_of_replacements(subject, &row, subject.cluster);
    assessment.warn_of_step_order(subject.name(), [&pending, &transition], &row, subject.cluster);
    if transition.error.is_some() || subject.log.is_sealed {
        assessment.warn_of_pending_steps(subject, &row, subject.cluster);
    }
    if let Some(error) = &transition.error {
        return assessment.add(subject.name(), Problem::CannotFollow(error.clone()));
    }
    // M13: the leader of a sealed keyspace changes no members, so the move would never finish.
    if subject.log.is_sealed {
        return assessment.add(subject.name(), Problem::CannotFollow(FollowError::Sealed));
    }

    subject.compare_tolerance(subject.present, transition.end(), subject.survive(), assessment);
    assessment.plan(subject.name(), subject.present, transition.end());

    // Even if the members stay, a goal gives a new home other weights.
    if transition.steps().is_empty()
        && let Some(goal) = &subject.log.goal
        && rule.home.as_ref().is_some_and(|home| *home != subject.log.home)
    {
        let goal = SurvivalGoal {
            survive: goal.survive,
            home: rule.home.clone(),
            adapt: goal.adapt,
        };
        if let Some(derived) = derive(subject, &goal) {
            compare_derived_while_down(subject, &goal, &derived, assessment);
            assessment.plan(subject.name(), subject.present, &derived);
        }
    }
}

/// Assesses a new goal. With all voters up, a derived quorum system has only the risks that the goal states (G1). So it
/// is enough that the members can meet the goal, both now and at the end of a move, that a leader would reach its
/// quorums, and that the voters that are down add no risk.
pub(super) fn assess_goal(subject: &Subject<'_>, goal: &SurvivalGoal, assessment: &mut Assessment) {
    let check_target = |()| match &subject.log.row {
        Some(row) => goal.check(Transition::predict(subject, row, subject.cluster).end().members()),
        None => Ok(()),
    };

    if let Err(error) = goal.check(subject.present.members()).and_then(check_target) {
        return assessment.add(subject.name(), Problem::ImpossibleGoal(error));
    }

    let Some(derived) = derive(subject, goal) else {
        return;
    };
    if let Some(problem @ Problem::LinkDown(_)) = subject.find_link_problem(subject.present, &derived) {
        assessment.add(subject.name(), problem);
    }

    compare_derived_while_down(subject, goal, &derived, assessment);
}

/// M20: adds the risk that the configuration `derived` from a goal has because voters are down.
fn compare_derived_while_down(
    subject: &Subject<'_>,
    goal: &SurvivalGoal,
    derived: &Configuration,
    assessment: &mut Assessment,
) {
    // M6: a leader that adapts changes the weights for the voters that are down, so its goal may be the repair.
    let is_open = |risk| !goal.adapt && is_open_under(Some(goal.survive), risk);
    subject.compare_while_down([subject.present, derived], is_open, assessment);
}

/// Returns the configuration that a leader derives from the goal while no node counts as lost.
fn derive(subject: &Subject<'_>, goal: &SurvivalGoal) -> Option<Configuration> {
    let mut goal = goal.clone();
    if goal.home.is_none() && !subject.log.home.is_empty() {
        goal.home = Some(subject.log.home.clone());
    }

    let mut next = subject.present.proposal().clone();
    let derived = goal.derive(
        &next.members,
        &[],
        Some(subject.present.spec()),
        &subject.view.round_trips,
    );
    next.system = derived.ok()?;
    Configuration::new(next).ok()
}

fn nodes(configuration: &Configuration) -> BTreeSet<NodeId> {
    configuration.members().iter().map(|member| member.node).collect()
}
