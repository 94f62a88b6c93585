//! Assesses what a node requests for itself: to stop, to join with an empty disk, or to become a voter.

use std::collections::BTreeSet;
use std::slice;

use quorum::{Configuration, NodeId, Voters};
use storage::machine::{LogAvailability, PermitRejection};

use super::{Assessment, MissingQuorum, Problem, Reconfiguration, Subject, reconfiguration};
use crate::mutant::{ControlMutant, mutated};

/// M2: returns the keyspaces in which the node's current disk has a vote that may matter.
fn affected_keyspaces<'a>(default: &Subject<'a>, node: NodeId) -> impl Iterator<Item = Subject<'a>> {
    default.keyspaces().filter(move |keyspace| {
        keyspace.has_voter(node) && keyspace.holders().contains(&node) && !keyspace.is_lost()
            || mutated(ControlMutant::UnaffectedAssessed)
    })
}

/// V2, V3. The replicas of a deleted keyspace are stopped anyway.
pub(super) fn assess_stop(default: &Subject<'_>, node: NodeId, assessment: &mut Assessment) {
    // A disk that is being replaced votes until its node stops.
    let has_old_disk = |keyspace: &Subject<'_>| {
        keyspace.has_voter(node) && keyspace.log.votes(node) && !keyspace.holders().contains(&node)
    };
    let affected = affected_keyspaces(default, node).chain(default.keyspaces().filter(has_old_disk));
    let keyspaces = Vec::from_iter(affected.filter(|keyspace| !keyspace.log.is_deleted()));

    let voting =
        |subject: &Subject<'_>| &subject.voting() | &BTreeSet::from_iter(subject.log.votes(node).then_some(node));
    let subjects = || std::iter::once(default).chain(&keyspaces);

    // The check stops at the first log that rejects the permit. It is repeated without that log, so that the refusal
    // names all of them.
    let mut unrejected: Vec<LogAvailability> = subjects()
        .map(|subject| LogAvailability {
            log: subject.name().to_owned(),
            configurations: subject.log.configurations.clone(),
            heard: subject.log.voting.is_some().then(|| voting(subject)),
        })
        .collect();
    while let Err(rejection) = default.view.permits.check(node, &unrejected) {
        let (log, problem) = match &rejection {
            PermitRejection::Unanswered(log) => (log, Problem::NoLeader),
            PermitRejection::Needed { log, .. } => (log, Problem::NeededNow(rejection.clone())),
        };
        assessment.add(log, problem);
        unrejected.retain(|availability| availability.log != *log);
    }

    // V2 allows the permit if all other voters run, even if the log stops. V8: the permit must name such a log.
    for subject in subjects() {
        if unrejected.iter().any(|availability| availability.log == subject.name())
            && let Some(missing) = subject.quorum_needing(&voting(subject), &BTreeSet::from([node]))
        {
            assessment.add(subject.name(), Problem::StopsWithNode(missing.phase));
        }
    }

    default.assess_forwarders(&BTreeSet::from([node]), assessment);
}

/// V7: neither of the node's disks can be relied on. The old one may only be unmounted, and the new one may never start.
/// In `default`, the change needs a phase 1 quorum (R3) even if it only adds a learner.
pub(super) fn assess_new_disk(default: &Subject<'_>, node: NodeId, assessment: &mut Assessment) {
    // The next leader of a keyspace may complete the promotion of a learner.
    let may_promote = |keyspace: &Subject<'_>| {
        let is_learner = !keyspace.has_voter(node) && keyspace.holders().contains(&node);
        is_learner && keyspace.log.voting.is_none() && !keyspace.log.is_deleted() && !keyspace.is_lost()
    };
    let keyspaces = Vec::from_iter(affected_keyspaces(default, node).chain(default.keyspaces().filter(may_promote)));

    for subject in std::iter::once(default).chain(&keyspaces) {
        let lost = subject.quorum_needing(&subject.holders(), &BTreeSet::from([node]));
        let problem = if subject.log.is_deleted() {
            subject.find_undelete_loss(&BTreeSet::from([node]))
        } else if subject.log.votes(node) {
            Some(Problem::StillRunning(node))
        } else if lost.is_some() {
            lost.map(Problem::QuorumLost)
        } else if subject.log.voting.is_none() {
            Some(Problem::NoLeader)
        } else {
            let staying = &subject.voting() - &subject.in_maintenance();
            MissingQuorum::of(&subject.voters(&staying)).map(Problem::Unavailable)
        };
        if let Some(problem) = problem {
            assessment.add(subject.name(), problem);
        }
    }
}

/// V7: the promotion must not make the node necessary for a quorum while another voter is unavailable. With all voters
/// available it may, because otherwise a cluster could never grow from one voter to two.
pub(super) fn assess_promotion(default: &Subject<'_>, node: NodeId, next: &Configuration, assessment: &mut Assessment) {
    if default.log.voting.is_none() {
        return assessment.add(default.name(), Problem::NoLeader);
    }

    let voters = Voters::new(slice::from_ref(next), |voter| default.log.votes(voter));
    if !voters.unavailable().is_empty()
        && let Some(missing) = MissingQuorum::of(&voters.without(node))
    {
        assessment.add(default.name(), Problem::Unavailable(missing));
    }

    let change = Reconfiguration::new(default.name(), next.clone());
    reconfiguration::assess(default, &change, assessment);
}
