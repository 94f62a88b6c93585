//! Assesses an administrator's change of a log's configuration.

use std::collections::BTreeSet;
use std::slice;

use quorum::goal::{SurvivalGoal, Survive};
use quorum::{Configuration, Member, NodeId, Voters};
use storage::machine::{AdoptedPlacement, Keyspace};

use super::readiness::MemberVotes;
use super::{Assessment, MissingQuorum, Problem, Reconfiguration, Subject, keyspace};
use crate::links::FailedLink;
use crate::mutant::{ControlMutant, mutated};
use crate::system_chooser::SystemChooser;
use crate::view::is_new;

pub(super) fn assess(subject: &Subject<'_>, change: &Reconfiguration, assessment: &mut Assessment) {
    let present = subject.present;
    let next = &change.next;
    let survive = if change.ends_goal { None } else { subject.survive() };

    // No accepted risk admits these conflicts, so further findings would not help the administrator.
    let conflict = find_goal_conflict(survive, present, next).or_else(|| find_member_conflict(subject, next));
    if let Some(conflict) = conflict {
        return assessment.add(subject.name(), conflict);
    }

    subject.compare_tolerance(present, next, survive, assessment);
    warn_of_following(subject, change, assessment);

    let votes = MemberVotes {
        leader: subject.log.leader,
        voting: &subject.voting(),
        in_maintenance: &subject.in_maintenance(),
    };
    let unready = || votes.find_unready(present, next).map(Problem::MemberNotReady);
    if let Some(problem) = find_disconnection(subject, change).or_else(unready) {
        assessment.add(subject.name(), problem);
    }

    // M1: every keyspace follows the members of `default` (S4), so a change that is safe there can still take a
    // keyspace's quorum.
    let affects_keyspaces = subject.log.row.is_none() && present.members() != next.members();
    if subject.log.voting.is_none() {
        let problem = if affects_keyspaces {
            Problem::NoLeader
        } else {
            Problem::VotesUnknown
        };
        assessment.add(subject.name(), problem);
    } else if affects_keyspaces {
        for keyspace in subject.keyspaces() {
            if !mutated(ControlMutant::KeyspacesUnassessed) {
                keyspace::assess_new_members(&keyspace, change, assessment);
            }
        }
        // A node that has left the cluster forwards nothing.
        if removes_forwarder(&subject.view.failed_links, present, next) {
            subject.assess_forwarders(&removed_nodes(present, next).collect(), assessment);
        }
    }
}

/// M17: warns of the risks of the steps with which a keyspace follows the cluster afterwards. They do not prevent the
/// change, which may be the repair that lets the keyspace follow.
fn warn_of_following(subject: &Subject<'_>, change: &Reconfiguration, assessment: &mut Assessment) {
    let Some(row) = &subject.log.row else {
        return;
    };

    let mut log = subject.log.clone();
    log.goal.take_if(|_| change.ends_goal);
    let changed = Subject {
        log: &log,
        present: &change.next,
        ..*subject
    };
    assessment.warn_of_pending_steps(&changed, row, subject.cluster);
    assessment.warn_of_replacements(&changed, row, subject.cluster);

    let changes_system =
        change.next.spec() != subject.present.spec() || log.goal.is_none() != subject.log.goal.is_none();
    if changes_system && subject.view.default.voting.is_none() {
        assessment.warn_of_unknown_steps(subject.name());
    }
}

/// Returns whether a change of `default` from `present` to `next` can have findings for this keyspace. A view may omit
/// the other keyspaces, so that they stay idle, and so that the change does not wait for those without a leader.
#[must_use]
pub fn may_affect(row: &Keyspace, present: &Configuration, next: &Configuration, links: &[FailedLink]) -> bool {
    if removes_forwarder(links, present, next) {
        return true;
    }

    let listed = row.newest();
    // The catalogue does not list the members that a move or a removal has yet to retire.
    let is_moving = row.placement.as_ref().is_some_and(|placement| !placement.met);
    let may_vote = |member: &Member| member.role.votes() && (is_moving || row.allows(&member.region));

    next.member_changes(present).iter().any(|(member, _)| {
        listed
            .as_ref()
            .is_none_or(|listed| listed.member(member.node).is_some())
            || may_vote(member)
            || keyspace::unretired_copies(row).any(|node| node == member.node)
            || present.member(member.node).is_some_and(may_vote)
    })
}

fn removed_nodes(present: &Configuration, next: &Configuration) -> impl Iterator<Item = NodeId> {
    let nodes = present.members().iter().map(|member| member.node);
    nodes.filter(|node| next.member(*node).is_none())
}

/// Returns whether a removed node may forward for logs of which it is not a member. Other forwarders are assessed with
/// the members of each log.
fn removes_forwarder(links: &[FailedLink], present: &Configuration, next: &Configuration) -> bool {
    removed_nodes(present, next).any(|node| links.iter().any(|link| link.may_forward_all_logs(node)))
}

/// Checks whether the log needs a member that its peers would no longer reach.
fn find_disconnection(subject: &Subject<'_>, change: &Reconfiguration) -> Option<Problem> {
    let mut disconnected = subject.disconnected(&change.unreachable);
    disconnected.retain(|node| !is_new(subject.present, &change.next, *node));

    // M3: a running process is disconnected when its replacement starts, which may be before the change is complete.
    let mut lost = subject.voting();
    lost.retain(|node| disconnected.contains(node) || is_new(subject.present, &change.next, *node));

    let voters = |nodes: &BTreeSet<NodeId>| Voters::new(slice::from_ref(&change.next), |node| nodes.contains(&node));
    // Peers use the new addresses as soon as the change is chosen, so both configurations need their quorums.
    let missing = |nodes: BTreeSet<NodeId>| {
        MissingQuorum::newly(&voters(&nodes), &voters(&(&nodes - &disconnected)))
            .or_else(|| subject.quorum_needing(&nodes, &lost))
    };

    if let Some(missing) = missing(subject.holders()) {
        return Some(Problem::QuorumLost(missing));
    }

    let staying = &subject.voting() - &subject.in_maintenance();
    missing(subject.voting())
        .or_else(|| missing(staying))
        .or_else(|| subject.uncertain_quorum(&(&lost - &disconnected)))
        .map(Problem::Unavailable)
}

/// Checks whether the leader would undo the change for the log's goal, or could no longer meet the goal.
fn find_goal_conflict(survive: Option<Survive>, present: &Configuration, next: &Configuration) -> Option<Problem> {
    let goal = SurvivalGoal {
        survive: survive?,
        home: None,
        adapt: false,
    };

    if next.members() == present.members() && next.spec() != present.spec() {
        return Some(Problem::UndoneByGoal(goal.survive));
    }

    // A change that keeps the quorum system does no harm to a goal that is not in force yet.
    let is_pending = next.spec() == present.spec() && !goal.is_met_by(present);
    if is_pending || goal.is_met_by(next) {
        return None;
    }
    Some(Problem::BreaksGoal(goal.survive))
}

/// Checks whether a change of a keyspace conflicts with its placement, or alters a member that its leader would then
/// restore.
fn find_member_conflict(subject: &Subject<'_>, next: &Configuration) -> Option<Problem> {
    let row = subject.log.row.as_ref()?;
    let present = subject.present;
    if let Some(node) = find_outsider(Some(row), None, present, next) {
        return Some(Problem::OutsidePlacement(node));
    }

    // S5: a member that has left the regions is removed by the leader, and keeps its labels until then.
    let is_relabeled = |member: &&Member| {
        present
            .member(member.node)
            .is_some_and(|known| known.region != member.region)
    };
    let mut relabeled = next.members().iter().filter(is_relabeled);
    if let Some(member) = relabeled.find(|member| !row.allows(&member.region)) {
        return Some(Problem::OutsidePlacement(member.node));
    }

    let chooser = SystemChooser::of(subject.log, &subject.view.round_trips);
    let followed = chooser.follow(row, next, subject.cluster).ok()?;

    // Incarnations are not compared, because the catalogue learns of a new incarnation only after the change.
    let entry = |configuration: &Configuration, node| {
        let member = configuration.member(node)?.clone();
        Some((member.role, member.name, member.region, member.zone, member.address))
    };

    let mut nodes = present.members().iter().chain(next.members()).map(|member| member.node);
    nodes
        .find(|node| entry(present, *node) == entry(&followed, *node) && entry(next, *node) != entry(&followed, *node))
        .map(Problem::FollowsCluster)
}

/// S6: gives the replacement of a keyspace's member the region that its node has in `cluster`, if the placement `allows`
/// no new replica in the old one. A keyspace that needs the lost replica cannot update the region first.
pub fn adopt_current_region(member: &mut quorum::Member, cluster: &Configuration, allows: impl Fn(&str) -> bool) {
    if let Some(current) = cluster.member(member.node)
        && !allows(&member.region)
        && allows(&current.region)
    {
        member.region.clone_from(&current.region);
        member.zone.clone_from(&current.zone);
    }
}

/// S6: returns a node outside the placement that the change from `present` to `next` adds. The catalogue may be ahead
/// of the keyspace's own log or behind it, so the newer of their rules applies.
#[must_use]
pub fn find_outsider(
    row: Option<&Keyspace>,
    adopted: Option<&AdoptedPlacement>,
    present: &Configuration,
    next: &Configuration,
) -> Option<NodeId> {
    let listed = row.and_then(|row| row.placement.as_deref());
    let rules = adopted.into_iter().map(|adopted| (adopted.version, &adopted.rule));
    let rules = rules.chain(listed.map(|listed| (listed.version, &listed.rule)));
    let (_, rule) = rules.max_by_key(|(version, _)| *version)?;
    rule.outsider(present, next)
}
