use super::warnings::{place_orders, set_system, warnings};
use super::*;

fn remove_last_three(proposal: &mut Proposal) {
    proposal.members.truncate(3);
}

fn demote_last_three(proposal: &mut Proposal) {
    (4..=6).for_each(|node| set_role(node, Role::Learner)(proposal));
}

#[test]
fn a_change_that_leaves_no_spare_node_waits_for_the_voter_that_is_down() {
    let cluster = || Cluster::new("abcabc").with_orders("abc");
    for shrink in [remove_last_three, demote_last_three] {
        assert_eq!(cluster().risks(shrink), "");
        assert_kills(
            &[ControlMutant::DownVotersIgnored],
            || cluster().down(3).risks(shrink),
            "default one-node-stops, orders one-node-stops",
        );

        let assessment = cluster().down(3).assess(shrink);
        assert!(assessment.admit(&[]).is_err_and(|refusal| refusal.is_temporary()));
        assert!(assessment.admit(&[Risk::OneZoneStops]).is_err());
        assert_eq!(assessment.admit(&[Risk::OneNodeStops]), Ok(()));

        // The restart of a voter that is about to leave does not end the wait.
        assert_eq!(cluster().down(3).down(4).risks(shrink), summary(&assessment));
    }

    let report = cluster().down(3).assess(remove_last_three).report("default");
    assert_eq!(report.findings[0].keyspaces, ["default", "orders"]);
    assert_eq!(
        report.findings[0].reason,
        "while n3 is down, the loss of one more node (n1 or n2) would stop elections or writes. \
         Start, replace or remove n3 first"
    );
}

#[test]
fn a_new_system_is_judged_with_the_voters_that_are_down() {
    let cluster = || Cluster::new("abcde");
    assert_eq!(cluster().risks(set_system("counts 2/4")), "");
    assert_eq!(
        cluster().down(5).risks(set_system("counts 2/4")),
        "default one-node-stops"
    );

    // Seven voters keep a spare node, but not a spare region.
    let cluster = Cluster::new("aabbccd").down(7);
    assert_eq!(cluster.risks(set_system("counts 3/5")), "default one-region-stops");
}

#[test]
fn a_running_voter_is_replaced_only_if_the_others_have_a_spare_node() {
    let cluster = || Cluster::new("abcde");
    assert_eq!(cluster().risks(replace(1)), "");
    assert_eq!(cluster().down(5).risks(replace(1)), "default one-node-stops");
}

#[test]
fn a_voter_that_is_down_can_be_given_up_while_another_one_is_down() {
    for regions in ["abcde", "abcabc", "aabbccd"] {
        let cluster = Cluster::new(regions).with_orders("").down(1).down(3);
        assert_eq!(cluster.risks(replace(3)), "", "{regions}");
        let waits = |found: &Finding| found.is_temporary();
        assert!(!cluster.assess(remove(3)).findings.iter().any(waits), "{regions}");
    }

    // Even a removal that costs the spare node goes on, with a warning.
    let cluster = Cluster::new("abcdefg").down(1).down(2);
    let removal = cluster.assess(|proposal| {
        remove(1)(proposal);
        set_system("counts 2/5")(proposal);
    });
    assert_eq!(
        (summary(&removal).as_str(), warnings(&removal).as_str()),
        ("", "default fragile, default one-node-stops")
    );
}

#[test]
fn a_log_without_a_spare_node_gets_a_new_voter_with_a_warning() {
    let cluster = Cluster::new("abcd").after(set_role(4, Role::Learner)).down(3);
    let next = cluster.next(set_role(4, Role::Voter));
    let promotion = assess(&cluster.0, &Change::reconfigure("default", next));
    assert_eq!(summary(&promotion), "");
    assert_eq!(
        promotion.warnings[0].description,
        "while n3 is down, the loss of one more node (n4) would stop elections or writes"
    );
}

#[test]
fn a_node_postpones_a_promotion_that_costs_a_spare_region() {
    let promote = |regions, down: &[u64]| {
        let cluster = Cluster::new(regions).after(set_role(6, Role::Learner));
        let cluster = down.iter().fold(cluster, |cluster, node| cluster.down(*node));
        let (node, next) = (NodeId(6), cluster.next(set_role(6, Role::Voter)));
        let decision = assess(&cluster.0, &Change::Promote { node, next }).admit(&[]);
        decision.map_err(|refusal| (refusal.is_temporary(), refusal.risks()))
    };
    assert_eq!(promote("abcdea", &[]), Ok(()));
    assert_eq!(promote("abcdea", &[5]), Err((true, vec![Risk::OneRegionStops])));
    // The successor of the node that is down does not wait.
    assert_eq!(promote("abcdee", &[5]), Ok(()));
}

#[test]
fn a_placement_is_judged_with_the_voters_that_are_down() {
    let cluster = || Cluster::new("abcde").with_orders("abcde");
    assert_eq!(summary(&place_orders(&cluster(), "abc")), "");
    assert_eq!(
        summary(&place_orders(&cluster().down(3), "abc")),
        "orders one-node-stops"
    );
    assert_eq!(summary(&place_orders(&cluster().down(5), "abc")), "");
}

#[test]
fn a_goal_waits_for_the_voters_that_are_down_unless_it_adapts() {
    let set_goal = |cluster: &Cluster, adapt| {
        let (survive, home) = (Survive::Zone, Some("a".to_owned()));
        let (log, goal) = ("default".to_owned(), SurvivalGoal { survive, home, adapt });
        let assessment = assess(&cluster.0, &Change::SetGoal { log, goal });
        format!("{}; {}", summary(&assessment), warnings(&assessment))
    };
    assert_eq!(set_goal(&Cluster::new("aabbc"), false), "; ");
    let cluster = Cluster::new("aabbc").down(1);
    assert_eq!(set_goal(&cluster, false), "default one-node-stops; ");
    assert_eq!(set_goal(&cluster, true), "; default one-node-stops");
}

#[test]
fn a_new_keyspace_without_a_spare_node_is_named() {
    let cluster = Cluster::new("abcde").with_orders("abc");
    let keyspace = &cluster.0.keyspaces[0].configurations[0];
    let create = |down| {
        warnings(&Assessment::of_new_keyspace(
            "orders",
            cluster.present(),
            keyspace,
            down,
        ))
    };
    assert_eq!(
        [create(&[NodeId(5)]), create(&[NodeId(3)])],
        ["", "orders one-node-stops"]
    );
}
