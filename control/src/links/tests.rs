use quorum::Voters;
use quorum::goal::{SurvivalGoal, Survive};
use quorum::resilience::FailureDomain;
use storage::machine::PermitKind;

use super::*;
use crate::assessment::{Change, Problem, Risk, assess, find_separation_by, may_affect};
use crate::mutant::{self, ControlMutant};
use crate::permits::may_need;
use crate::permits::testing::{add_permit, cluster, with_orders};
use crate::view::ClusterView;

/// Returns the reports of `count` nodes whose links have not changed for a minute. Each cut has a detour if one exists.
pub(crate) fn reports(count: u64, cuts: &[[u64; 2]]) -> Vec<LinkReport> {
    let works = |from, to| from != to && !cuts.contains(&[from, to]) && !cuts.contains(&[to, from]);
    let pairs = (1..=count).flat_map(|from| (1..=count).map(move |to| (from, to)));
    let report = |(from, to)| LinkReport {
        from: NodeId(from),
        to: NodeId(to),
        is_direct: works(from, to),
        via: (1..=count)
            .find(|via| !works(from, to) && works(from, *via) && works(*via, to))
            .map(NodeId),
        age: Duration::from_secs(60),
        report_age: Duration::ZERO,
        forwards: true,
        allows_any_forwarder: false,
    };
    pairs.filter(|(from, to)| from != to).map(report).collect()
}

fn with_cuts(mut view: ClusterView, cuts: &[[u64; 2]]) -> ClusterView {
    let count = view.default.configurations[0].members().len();
    view.failed_links = find_failed(&reports(count as u64, cuts));
    view
}

fn refusal(view: &ClusterView, node: u64) -> Option<String> {
    let result = assess(view, &Change::Stop(NodeId(node))).admit(&[Risk::OneNodeStops]);
    result.err().map(|refusal| refusal.to_string())
}

#[test]
fn a_node_that_is_down_or_starting_has_no_failed_link() {
    assert_eq!(find_failed(&reports(3, &[[1, 3], [2, 3]])), []);
    let count = |change: fn(&mut LinkReport)| {
        let mut reports = reports(3, &[[2, 3]]);
        reports.iter_mut().for_each(|link| link.via = None);
        let witnesses = reports.iter_mut().filter(|link| link.is_direct);
        witnesses
            .filter(|link| link.from.max(link.to) == NodeId(3))
            .for_each(change);
        find_failed(&reports).len()
    };
    assert_eq!(count(|_| {}), 1);
    assert_eq!(
        count(|link| link.age = Duration::from_secs(2)),
        0,
        "node 3 has just started"
    );
    assert_eq!(
        count(|link| link.report_age = Duration::from_secs(59)),
        0,
        "node 3 may have died since"
    );
}

#[test]
fn a_restart_of_one_end_does_not_hide_a_failed_link() {
    let mut reports = reports(3, &[[2, 3]]);
    let mut counts = |change: fn(&mut LinkReport)| {
        let restarted = reports
            .iter_mut()
            .filter(|link| link.is_direct || link.from == NodeId(3));
        restarted.for_each(change);
        (find_failed(&reports).len(), find_unusable(&reports).len())
    };
    assert_eq!(counts(|link| link.age = Duration::from_secs(1)), (1, 1));
    assert_eq!(counts(|link| link.via = None), (0, 1), "it may still be dialling");
    assert_eq!(
        counts(|link| link.is_direct = true),
        (0, 0),
        "only its peer has yet to dial"
    );
}

#[test]
fn a_new_detour_counts_in_assessments_before_it_raises_an_alarm() {
    let mut reports = reports(3, &[[2, 3]]);
    reports.iter_mut().for_each(|link| link.age = Duration::from_secs(1));
    assert_eq!((find_failed(&reports).len(), find_unusable(&reports).len()), (0, 1));
}

#[test]
fn a_keyspace_counts_on_its_own_forwarder_while_the_one_in_use_is_outside_its_placement() {
    let view = with_cuts(with_orders(cluster("majority", "baaac"), "majority", "a"), &[[2, 3]]);
    let paths = Reachability::new(&view.failed_links, &view.keyspaces[0].configurations);
    assert!(paths.separated(&BTreeSet::new()).is_empty());
    assert_eq!(paths.separated(&BTreeSet::from([NodeId(4)])), [[NodeId(2), NodeId(3)]]);
}

#[test]
fn a_node_without_reports_is_judged_by_its_peers_and_does_not_forward() {
    let failed = |cuts| {
        let mut reports = reports(4, cuts);
        reports.retain(|link| link.from != NodeId(4));
        Vec::from_iter(
            find_failed(&reports)
                .into_iter()
                .map(|link| Vec::from_iter(link.forwarders)),
        )
    };
    assert!(failed(&[]).is_empty());
    assert_eq!(failed(&[[2, 3]]), [[NodeId(1)]]);
    assert_eq!(failed(&[[2, 4]]), [Vec::new()]);
}

#[test]
fn the_tolerance_equals_that_of_a_naive_search_in_every_network_of_five() {
    let configurations = cluster("majority", "abcde").default.configurations;
    let pairs: Vec<[u64; 2]> = (1..=5)
        .flat_map(|one| (1..one).map(move |other| [one, other]))
        .collect();
    for (network, has_detours) in (0..1 << pairs.len()).flat_map(|network| [(network, true), (network, false)]) {
        let cuts = (0..pairs.len())
            .filter(|bit| (network >> bit) & 1 == 1)
            .map(|bit| pairs[bit]);
        let cuts: Vec<[u64; 2]> = cuts.collect();
        let works = |one: u64, other: u64| !cuts.contains(&[one.max(other), one.min(other)]);
        let is_fatal = |lost: &u32| {
            let up = || (1..=5).filter(|node| (lost >> (node - 1)) & 1 == 0);
            let reaches =
                |from, to| works(from, to) || has_detours && up().any(|via| works(from, via) && works(via, to));
            up().all(|leader| up().filter(|node| reaches(leader, *node)).count() < 3)
        };
        let fewest = (0..32)
            .filter(is_fatal)
            .map(u32::count_ones)
            .min()
            .expect("all may fail");

        let mut reports = reports(5, &cuts);
        reports.iter_mut().for_each(|link| link.forwards = has_detours);
        let voters = Voters::new(&configurations, |node| {
            reports.iter().any(|link| link.to == node && link.is_direct)
        });
        let paths = Reachability::new(&find_failed(&reports), &configurations);
        let tolerance = paths.tolerance(&voters, &BTreeSet::new(), &[], FailureDomain::Node, 2);
        assert_eq!(tolerance, fewest.saturating_sub(1), "{cuts:?}, detours: {has_detours}");
    }
}

#[test]
fn the_only_node_that_reaches_the_others_may_not_stop() {
    let view = with_cuts(cluster("majority", "abc"), &[[2, 3]]);
    let expected = "default would have no quorum, because the link between n2 and n3 is down";
    assert_eq!(refusal(&view, 1).as_deref(), Some(expected), "the hub is needed");
    assert_eq!((refusal(&view, 2), refusal(&view, 3)), (None, None));
}

#[test]
#[should_panic(expected = "the hub is needed")]
fn an_assessment_without_links_is_detected() {
    mutant::set(Some(ControlMutant::FailedLinksIgnored));
    the_only_node_that_reaches_the_others_may_not_stop();
}

#[test]
fn a_learner_is_needed_as_the_last_forwarder() {
    for (first, second) in [(1, 4), (4, 1)] {
        let mut view = with_cuts(cluster("majority", "abcA"), &[[2, 3]]);
        assert_eq!(refusal(&view, first), None);
        add_permit(&mut view, first, PermitKind::Taken);
        assert!(refusal(&view, second).is_some_and(|text| text.contains("n2 and n3")));
    }
}

#[test]
fn a_forwarder_outside_the_placement_counts_only_if_it_is_allowed() {
    let mut view = with_cuts(with_orders(cluster("majority", "aaabc"), "majority", "a"), &[[2, 3]]);
    assert!(refusal(&view, 1).is_some_and(|text| text.starts_with("orders would")));
    let row = view.keyspaces[0].row.clone().expect("a keyspace");
    assert!(!may_need(&row, NodeId(4), &view.failed_links));
    view.failed_links[0].allows_any_forwarder = true;
    assert!(may_need(&row, NodeId(4), &view.failed_links));
    assert_eq!(refusal(&view, 1), None);
}

#[test]
fn a_change_of_members_is_assessed_with_the_remaining_links() {
    let risks = |before, after, cuts| {
        let next = cluster("majority", after).default.configurations.remove(0);
        let view = with_cuts(cluster("majority", before), cuts);
        let findings = assess(&view, &Change::reconfigure("default", next)).findings;
        Risk::covering(findings.iter().filter_map(|finding| finding.risk()))
    };
    assert_eq!(risks("abcd", "abc", &[]), []);
    assert_eq!(risks("abcd", "abc", &[[2, 3]]), [Risk::OneNodeStops]);
    assert_eq!(risks("abcd", "abc", &[[1, 2], [1, 3], [2, 3]]), [Risk::Behind]);
    assert_eq!(risks("abc", "abcD", &[[2, 3]]), [], "a repair is not blocked");
}

#[test]
fn a_removed_node_forwards_nothing_although_any_forwarder_is_allowed() {
    let triangle = [[1, 2], [1, 3], [2, 3]];
    let refused = |view: ClusterView, after| {
        let mut view = with_cuts(view, &triangle);
        view.failed_links
            .iter_mut()
            .for_each(|link| link.allows_any_forwarder = true);
        let (present, next) = (
            &view.default.configurations[0],
            cluster("majority", after).default.configurations.remove(0),
        );
        let mut rows = view.keyspaces.iter().flat_map(|log| &log.row);
        assert!(rows.all(|row| may_affect(row, present, &next, &view.failed_links)));
        let findings = assess(&view, &Change::reconfigure("default", next))
            .findings
            .into_iter();
        Vec::from_iter(
            findings
                .filter(|found| matches!(found.problem, Problem::LinkDown(_)))
                .map(|found| found.log),
        )
    };
    assert_eq!(refused(cluster("majority", "abcd"), "abc"), ["default"]);
    assert_eq!(
        refused(with_orders(cluster("majority", "aaab"), "majority", "a"), "aaa"),
        ["default", "orders"]
    );
    assert!(refused(cluster("majority", "abcde"), "abcd").is_empty());
}

#[test]
fn a_keyspace_whose_leader_is_cut_off_blocks_no_change_outside_its_placement() {
    let view = with_orders(cluster("majority", "aaabbcc"), "counts 3/2", "a");
    let mut view = with_cuts(view, &[[1, 2], [1, 3]]);
    view.keyspaces[0].leader = Some(NodeId(1));
    let next = cluster("majority", "aaabbc").default.configurations.remove(0);
    let findings = assess(&view, &Change::reconfigure("default", next)).findings;
    assert!(findings.iter().all(|finding| finding.log != "orders"), "{findings:?}");
}

#[test]
fn a_goal_is_refused_if_no_leader_would_reach_its_quorums() {
    let change = Change::SetGoal {
        log: "default".to_owned(),
        goal: SurvivalGoal {
            survive: Survive::Region,
            home: None,
            adapt: false,
        },
    };
    let view = cluster("weighted 6/6 of (1=3, 2=3, 3, 4, 5, 6)", "aabbcc");
    assert_eq!(assess(&view, &change).findings, []);
    let cuts = [1, 2, 3, 4].map(|node| [[node, 5], [node, 6]]).concat();
    let view = with_cuts(view, &[cuts, vec![[1, 3], [1, 4], [2, 3], [2, 4]]].concat());
    assert_eq!(
        assess(&view, &change).admit(&[]).map_err(|refusal| refusal.risks()),
        Err(vec![Risk::Behind])
    );
}

#[test]
fn a_disk_is_not_replaced_if_the_leader_needs_its_promise_and_cannot_reach_it() {
    let before = cluster("counts 4/2", "aaaa").default.configurations.remove(0);
    let mut proposal = before.proposal().clone();
    (proposal.epoch.0, proposal.members[0].incarnation.0) = (2, 2);
    let after = quorum::Configuration::new(proposal).unwrap();
    // Only neighbours are connected, and a detour has one forwarder.
    let links = find_failed(&reports(4, &[[1, 3], [1, 4], [2, 4]]));
    let is_refused = |leader| {
        let (votes, leader) = (|node| node != NodeId(1), Some(NodeId(leader)));
        find_separation_by(&links, [&before, &after], votes, &BTreeSet::new(), leader).is_some()
    };
    assert_eq!([3, 4].map(is_refused), [false, true]);
}
