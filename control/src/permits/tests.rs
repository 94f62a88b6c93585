use std::time::Duration;

use paxos::Time;

use super::testing::{GRANTED, add_permit, cluster, delete_orders, with_orders, without};
use super::*;
use crate::mutant;

fn request(node: u64, kind: PermitKind) -> PermitRequest {
    PermitRequest {
        node: NodeId(node),
        seconds: 60,
        kind,
    }
}

fn end(node: u64) -> PermitChange {
    PermitChange::End {
        node: NodeId(node),
        granted: GRANTED,
    }
}

/// Returns the logs that a provisional permit stops, or those that prevent it.
fn outcome(view: &ClusterView, node: u64, observations: &NodeObservations) -> String {
    match request(node, PermitKind::Granted).decide(view, observations) {
        PermitDecision::Grant(_) => format!("stops [{}]", stopped_logs(view, NodeId(node), observations).join(", ")),
        PermitDecision::Refuse { refusal, .. } => {
            let logs = Vec::from_iter(refusal.findings.into_iter().map(|finding| finding.log));
            format!("refused by {}", logs.join(", "))
        }
        PermitDecision::EndUsed(_) => "used".to_owned(),
    }
}

fn ask(view: &ClusterView, node: u64) -> String {
    outcome(view, node, &NodeObservations::default())
}

#[test]
fn a_permit_for_which_waiting_would_not_help_is_granted_and_names_what_stops() {
    for regions in ["a", "aa"] {
        let view = with_orders(cluster("majority", regions), "majority", "a");
        assert_eq!(ask(&view, 1), "stops [default, orders]");
    }
    let view = with_orders(cluster("majority", "aab"), "majority", "a");
    assert_eq!([ask(&view, 2), ask(&view, 3)], ["stops [orders]", "stops []"]);
}

#[test]
fn a_node_whose_reserve_the_log_needs_gets_no_permit() {
    let mut view = cluster("majority", "abc");
    view.default.voting = Some([NodeId(1)].into());
    let is_refused = |full: &[u64]| {
        let observations = NodeObservations {
            on_reserve: [("default".to_owned(), full.iter().copied().map(NodeId).collect())].into(),
            ..NodeObservations::default()
        };
        outcome(&view, 2, &observations).starts_with("refused")
    };
    assert_eq!(
        [is_refused(&[2]), is_refused(&[2, 3]), is_refused(&[3])],
        [true, false, false]
    );
}

/// Tries every combination of running, failed and permitted nodes, and compares the names with a count of the voters.
fn find_wrong_names() -> Option<String> {
    for (system, regions, voters, needed) in [
        ("majority", "a", 2, 2),
        ("majority", "ab", 3, 2),
        ("counts 3/1", "ab", 3, 3),
        ("counts 2/4", "abc", 5, 4),
    ] {
        let whole = with_orders(cluster("majority", "aabcc"), system, regions);
        for states in 0..3_u32.pow(5) {
            let state = |node: u64| states / 3_u32.pow(node as u32 - 1) % 3;
            let mut view = without(&whole, &Vec::from_iter((1..=5).filter(|node| state(*node) == 1)));
            for node in (1..=5).filter(|node| state(*node) == 2) {
                add_permit(&mut view, node, PermitKind::Taken);
            }
            for node in 1..=5 {
                let staying = |voters| {
                    (1..=voters)
                        .filter(|other| *other != node && state(*other) == 0)
                        .count()
                };
                let mut expected = Vec::from_iter((staying(5) < 3).then_some("default"));
                expected.extend((node <= voters && staying(voters) < needed).then_some("orders"));
                let named = stopped_logs(&view, NodeId(node), &NodeObservations::default());
                if named != expected {
                    return Some(format!("{system} in {regions}, states {states}, n{node}: {named:?}"));
                }
            }
        }
    }
    None
}

#[test]
fn exactly_the_logs_that_lack_a_quorum_are_named() {
    assert_eq!(find_wrong_names(), None);
    mutant::set(Some(ControlMutant::StoppedKeyspaceUnnamed));
    assert!(find_wrong_names().is_some());
    mutant::set(None);
}

#[test]
fn a_keyspace_without_a_leader_blocks_only_its_running_voters() {
    let mut view = with_orders(cluster("majority", "aaAbc"), "majority", "a");
    view.keyspaces[0].voting = None;
    assert_eq!(
        [1, 3, 4].map(|node| ask(&view, node)),
        ["refused by orders", "stops []", "stops []"]
    );
    let mut observations = NodeObservations::default();
    assert_eq!(stopped_logs(&view, NodeId(1), &observations), ["orders"]);
    observations.failed_in.insert("orders".to_owned());
    assert_eq!(outcome(&view, 1, &observations), "stops []");
    delete_orders(&mut view);
    assert_eq!(ask(&view, 1), "stops []");
}

#[test]
fn a_keyspace_is_polled_for_its_members_and_for_those_that_are_leaving() {
    let view = with_orders(cluster("majority", "aabc"), "majority", "a");
    let mut row = view.keyspaces[0].row.clone().expect("a keyspace");
    let earlier = cluster("majority", "aab").default.configurations.remove(0);
    row.record_disks(&earlier, &view.default.configurations[0]);
    assert_eq!([2, 3, 4].map(|node| may_hold(&row, NodeId(node))), [true, true, false]);
}

#[test]
fn a_removed_node_is_told_which_keyspace_still_needs_it() {
    let mut view = with_orders(cluster("majority", "bbbaa"), "majority", "a");
    view.default = cluster("majority", "bbba").default;
    view.default.voting = None;
    assert_eq!(stopped_logs(&view, NodeId(5), &NodeObservations::default()), ["orders"]);
}

#[test]
fn a_node_that_was_slow_to_respond_is_not_taken_for_one_that_is_down() {
    let view = without(&cluster("counts 4/2", "abcde"), &[4, 5]);
    assert_eq!(ask(&view, 4), "stops [default]");
    let mut observations = NodeObservations::default();
    observations.voting_in.insert("default".to_owned());
    assert_eq!(outcome(&view, 4, &observations), "refused by default");
}

#[test]
fn a_rejected_renewal_withdraws_only_a_provisional_permit() {
    let (mut view, observations) = (without(&cluster("majority", "abc"), &[3]), NodeObservations::default());
    add_permit(&mut view, 1, PermitKind::Granted);
    let decision = request(1, PermitKind::Taken).decide(&view, &observations);
    assert!(matches!(decision, PermitDecision::Refuse { withdrawal, .. } if withdrawal == Some(end(1))));
    let decision = request(1, PermitKind::Forced).decide(&view, &observations);
    assert!(matches!(decision, PermitDecision::Grant(_)), "{decision:?}");
    add_permit(&mut view, 1, PermitKind::Taken);
    assert_eq!(ask(&view, 1), "stops [default]");
}

#[test]
fn a_used_permit_is_checked_again_when_it_is_renewed() {
    let mut view = without(&cluster("majority", "abc"), &[3]);
    add_permit(&mut view, 1, PermitKind::Taken);
    let started_at = |slot| NodeObservations {
        start_slot: Some(Slot(slot)),
        ..NodeObservations::default()
    };
    assert_eq!(outcome(&view, 1, &started_at(GRANTED - 1)), "stops [default]");
    assert_eq!(outcome(&view, 1, &started_at(GRANTED + 1)), "used");
    view.permits.nodes.clear();
    assert_eq!(outcome(&view, 1, &started_at(GRANTED + 1)), "refused by default");
}

#[test]
fn a_permit_ends_when_its_node_votes_in_the_logs_in_which_it_has_a_part() {
    let mut view = with_orders(cluster("majority", "aaaAb"), "majority", "a");
    for node in [1, 4, 5] {
        add_permit(&mut view, node, PermitKind::Taken);
    }
    let decide = |view: &ClusterView| [1, 4, 5].map(|node| decide_return(view, NodeId(node), Slot(GRANTED)));
    let ends = |node| Some(ReturnDecision::End(end(node)));
    let waits = || Some(ReturnDecision::Wait("orders".to_owned()));
    assert_eq!(decide_return(&view, NodeId(1), Slot(GRANTED - 1)), None);
    assert_eq!(decide(&view), [ends(1), ends(4), ends(5)]);
    view.keyspaces[0].voting = Some([NodeId(2), NodeId(3)].into());
    assert_eq!(decide(&view), [waits(), waits(), ends(5)]);
    view.keyspaces[0].voting = None;
    assert_eq!(decide(&view), [waits(), ends(4), ends(5)]);
    delete_orders(&mut view);
    assert_eq!(decide(&view), [ends(1), ends(4), ends(5)]);
}

#[test]
fn a_permit_expires_after_its_time_since_the_last_renewal() {
    let mut view = cluster("majority", "abc");
    add_permit(&mut view, 1, PermitKind::Taken);
    let (mut permits, mut timers) = (view.permits, PermitTimers::default());
    let at = |seconds| Time::ZERO + Duration::from_secs(seconds);
    timers.observe(at(100), &permits);
    timers.observe(at(130), &permits);
    assert_eq!(timers.expired(at(159), &permits, |_| true), []);
    assert_eq!(
        timers.expired(at(159), &permits, |_| false),
        [(end(1), EndReason::NotMember)]
    );
    assert_eq!(
        timers.expired(at(160), &permits, |_| true),
        [(end(1), EndReason::Expired)]
    );

    permits.nodes.get_mut(&NodeId(1)).expect("granted").granted += 1;
    assert_eq!(timers.expired(at(160), &permits, |_| true), []);
    timers.observe(at(160), &permits);
    let remaining = timers.remaining(at(170), NodeId(1), &permits.nodes[&NodeId(1)]);
    assert_eq!(remaining, Duration::from_secs(50));
}
