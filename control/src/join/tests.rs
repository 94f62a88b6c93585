use std::time::Duration;

use paxos::{MemberId, Time};
use quorum::Incarnation;
use storage::machine::PermitKind;

use super::*;
use crate::mutant;
use crate::permits::testing::{add_permit, cluster, delete_orders, member, with_orders, without};

fn request(node: u64) -> JoinRequest {
    JoinRequest {
        member: member(node, 'z'),
        is_connected: false,
    }
}

/// Decides the request of a node whose earlier process has stopped.
fn join(view: &ClusterView, node: u64) -> Result<Admission, JoinError> {
    admit(&without(view, &[node]), &request(node), &MemberHistory::default())
}

#[track_caller]
fn assert_outcome<T: std::fmt::Debug>(result: Result<T, impl std::error::Error>, objection: Option<&str>) {
    match (result.map_err(|error| error.to_string()), objection) {
        (Ok(_), None) => {}
        (Err(reason), Some(objection)) if reason.contains(objection) => {}
        other => panic!("{other:?}"),
    }
}

#[test]
fn an_empty_disk_is_admitted_only_if_every_log_commits_and_elects_without_it() {
    for (node, default, orders, down, objection) in [
        (5, "counts 4/2", "majority", &[][..], None),
        (6, "majority", "counts 4/2", &[4, 5], None),
        (
            5,
            "counts 4/2",
            "majority",
            &[4],
            Some("default has no quorum of phase 1 without n4, n5"),
        ),
        (
            5,
            "majority",
            "counts 2/4",
            &[4],
            Some("orders has no quorum of phase 2 without n4, n5"),
        ),
        (5, "counts 5/1", "majority", &[], Some("synod member replace 5")),
        (6, "counts 4/2", "majority", &[4, 5], Some("could stop its writes")),
    ] {
        let view = without(&with_orders(cluster(default, "aaaaa"), orders, "a"), down);
        assert_outcome(join(&view, node), objection);
    }
}

#[test]
fn an_admission_does_not_count_on_a_node_in_maintenance() {
    let mut view = with_orders(cluster("majority", "aaaaa"), "counts 4/2", "a");
    assert_outcome(join(&view, 5), None);
    add_permit(&mut view, 2, PermitKind::Granted);
    assert_outcome(join(&view, 5), Some("orders has no quorum of phase 1 without n2, n5"));
    mutant::set(Some(ControlMutant::JoinUnassessed));
    assert_outcome(join(&view, 5), None);
    mutant::set(None);
}

#[test]
fn a_node_that_still_runs_is_not_replaced() {
    let (mut view, history) = (
        with_orders(cluster("majority", "aaa"), "majority", "a"),
        MemberHistory::default(),
    );
    let objection = Some("a process of node 3 runs");
    let connected = JoinRequest {
        is_connected: true,
        ..request(3)
    };
    assert_outcome(admit(&without(&view, &[3]), &connected, &history), objection);
    view.default = without(&view, &[3]).default;
    assert_outcome(admit(&view, &request(3), &history), objection);
}

#[test]
fn a_keyspace_without_a_leader_keeps_out_only_its_members() {
    let mut view = with_orders(cluster("majority", "aaaAbb"), "majority", "a");
    view.keyspaces[0].voting = None;
    // Node 4 is a learner, whose promotion the last leader may have proposed.
    for node in [1, 4] {
        assert_outcome(join(&view, node), Some("no leader of orders"));
        assert_outcome(join(&view, node), Some("synod member replace"));
    }
    for node in [5, 7] {
        assert_outcome(join(&view, node), None);
    }
}

#[test]
fn a_deleted_keyspace_keeps_the_disks_for_its_undelete() {
    let mut view = with_orders(cluster("majority", "aaabb"), "majority", "a");
    delete_orders(&mut view);
    for advice in ["orders", "bring the other nodes back", "synod keyspace purge"] {
        assert_outcome(join(&without(&view, &[1]), 2), Some(advice));
    }
    for node in [2, 2, 4, 5] {
        view.default.configurations = vec![join(&view, node).expect("two copies remain").next];
    }
    assert!(join(&view, 3).is_err_and(|error| error.is_retryable()));
    for advice in [
        "synod keyspace undelete orders",
        "purge",
        "An undelete needs the earlier disk",
    ] {
        assert_outcome(join(&view, 3), Some(advice));
    }
    view.keyspaces.clear();
    assert_outcome(join(&view, 3), None);
}

#[test]
fn a_member_keeps_its_role_and_a_new_node_becomes_a_learner() {
    let (view, mut history) = (without(&cluster("majority", "abc"), &[3]), MemberHistory::default());
    history.update(Time::ZERO, view.default.configurations[0].members(), true, |_| true);
    history.update(Time::ZERO, view.default.configurations[0].members(), true, |_| false);
    for (node, role, is_new) in [(3, Role::Voter, false), (4, Role::Learner, true)] {
        let admission = admit(&view, &request(node), &history).expect("admitted");
        let member = admission.next.member(NodeId(node)).expect("a member");
        assert_eq!(
            (member.role, member.incarnation, admission.is_new),
            (role, Incarnation(2), is_new)
        );
    }
    let (mut renamed, mut unreachable) = (request(3), request(4));
    renamed.member.name = "other".to_owned();
    unreachable.member.address.clear();
    for request in [renamed, unreachable] {
        assert!(admit(&view, &request, &history).is_err_and(|error| !error.is_retryable()));
    }
}

#[test]
fn a_node_gets_three_identities_a_day_not_counting_changes_replayed_from_the_log() {
    let (mut view, mut history) = (without(&cluster("majority", "abc"), &[3]), MemberHistory::default());
    for is_current in [false, false, true, true, true, true] {
        let next = admit(&view, &request(3), &history).expect("within the limit").next;
        history.update(Time::ZERO, next.members(), is_current, |_| true);
        view.default.configurations = vec![next];
    }
    assert_outcome(
        admit(&view, &request(3), &history),
        Some("3 new identities within a day"),
    );
    let next_day = Time::ZERO + Duration::from_secs(24 * 3600);
    history.update(next_day, view.default.configurations[0].members(), true, |_| true);
    assert_outcome(admit(&view, &request(3), &history), None);
}

fn promote_last(view: &ClusterView) -> Result<Configuration, PromotionError> {
    let learner = MemberId::of(view.default.configurations[0].members().last().expect("a member"));
    let next = promote(view, learner, Role::Voter)?.expect("it is a learner");
    assert!(next.members().iter().all(|member| member.role.votes()));
    Ok(next)
}

#[test]
fn a_new_member_votes_only_where_that_does_no_harm() {
    for (system, regions, down, objection) in [
        ("majority", "aA", &[][..], None),
        ("majority", "aaA", &[], None),
        ("majority", "aaaA", &[], None),
        ("majority", "aabbcC", &[], None),
        ("majority", "aabbcB", &[], Some("fewer regions")),
        ("majority", "aaabB", &[], None),
        ("majority", "aaabbB", &[], Some("the loss of one region (b) would stop")),
        ("majority", "aaabbcB", &[], None),
        ("counts 4/2", "aabbcC", &[], Some("has no place")),
        ("majority", "aaaA", &[4], Some("does not vote in default yet")),
        ("majority", "aaaA", &[1], Some("no quorum of phase 2 without n1, n4")),
        ("majority", "aaaaA", &[1], None),
    ] {
        assert_outcome(promote_last(&without(&cluster(system, regions), down)), objection);
    }
}

#[test]
fn a_small_cluster_with_a_keyspace_grows_by_itself() {
    for regions in ["aA", "aB", "aaA", "abC", "aaaA"] {
        assert_outcome(
            promote_last(&with_orders(cluster("majority", regions), "majority", "abc")),
            None,
        );
    }
}

#[test]
fn a_promotion_depends_only_on_the_keyspaces_that_get_the_vote() {
    let view = with_orders(cluster("majority", "abcdeeA"), "majority", "abc");
    assert_outcome(
        promote_last(&view),
        Some("in orders, the loss of one region (a) would stop"),
    );

    let mut view = with_orders(cluster("majority", "abcdeeD"), "majority", "abc");
    view.keyspaces[0].voting = None;
    assert_outcome(promote_last(&view), None);

    let mut view = with_orders(cluster("majority", "aaaA"), "majority", "a");
    view.keyspaces = without(&view, &[4]).keyspaces;
    assert_outcome(promote_last(&view), Some("does not vote in orders yet"));
    delete_orders(&mut view);
    assert_outcome(promote_last(&view), None);
}

#[test]
fn the_vote_of_an_earlier_disk_does_not_complete_a_promotion() {
    let (view, mut disk) = (cluster("majority", "abc"), MemberId::of(&member(3, 'c')));
    assert!(matches!(promote(&view, disk, Role::Voter), Ok(None)));
    disk.incarnation = Incarnation(3);
    assert!(matches!(
        promote(&view, disk, Role::Voter),
        Err(PromotionError::NotMember)
    ));
}

#[test]
fn only_a_learner_that_has_never_run_promotes_itself() {
    let genesis = cluster("majority", "aaaA").default.configurations.remove(0);
    for (node, region, is_new, plan) in [
        (5, 'A', true, PromotionPlan::Due),
        (5, 'A', false, PromotionPlan::StaysLearner),
        (3, 'A', true, PromotionPlan::Due),
        (3, 'a', true, PromotionPlan::KeepsRole),
        (4, 'A', true, PromotionPlan::KeepsRole),
    ] {
        assert_eq!(
            PromotionPlan::after_admission(&genesis, &member(node, region), is_new),
            plan,
            "n{node}, {is_new}"
        );
    }
}

#[test]
fn removed_initial_members_are_named_once_they_form_both_initial_quorums() {
    let only = |nodes: &[u64]| {
        let mut proposal = cluster("majority", "a").default.configurations[0].proposal().clone();
        proposal.members = nodes.iter().map(|node| member(*node, 'a')).collect();
        Configuration::new(proposal).expect("safe")
    };
    for (system, before, after, expected) in [
        ("majority", &[1, 2, 3, 4][..], &[2, 3, 4][..], &[][..]),
        ("majority", &[2, 3, 4], &[3, 4], &[1, 2]),
        ("majority", &[1, 2, 3, 4], &[4], &[1, 2, 3]),
        ("majority", &[4, 5], &[5], &[]),
        ("counts 3/1", &[2, 3, 4], &[3, 4], &[]),
    ] {
        let genesis = cluster(system, "aaa").default.configurations.remove(0);
        let found = find_removed_quorum(&genesis, &only(before), &only(after));
        let found: Vec<u64> = found.iter().map(|member| member.node.0).collect();
        assert_eq!(found, expected, "{system}: {before:?} to {after:?}");
    }
}

#[test]
fn only_the_vote_of_its_own_disk_ends_the_promotion_of_a_node() {
    let mut disk = MemberId::of(&member(2, 'B'));
    assert!(!is_promoted(&[member(1, 'a'), member(2, 'B')], disk));
    assert!(is_promoted(&[member(1, 'a'), member(2, 'b')], disk));
    disk.incarnation = Incarnation(3);
    assert!(!is_promoted(&[member(1, 'a'), member(2, 'b')], disk));
}
