use super::*;

pub(super) fn warnings(assessment: &Assessment) -> String {
    let describe = |warning: &Warning| format!("{} {}", warning.log, warning.risk.map_or("fragile", Risk::name));
    Vec::from_iter(assessment.warnings.iter().map(describe)).join(", ")
}

pub(super) fn set_system(system: &str) -> impl Fn(&mut Proposal) {
    move |proposal| proposal.system = system.parse().expect("a system")
}

#[test]
fn a_second_indispensable_region_is_a_risk_in_every_keyspace() {
    let cluster = Cluster::new("aaabbb").after(set_role(6, Role::Learner));
    let cluster = cluster.with_orders("ab");
    let present = cluster.0.default.newest().expect("a configuration");
    let mut proposal = present.proposal().clone();
    set_role(6, Role::Voter)(&mut proposal);
    let self_promotion = Change::Promote {
        node: NodeId(6),
        next: present.followed_by(proposal).expect("a safe configuration"),
    };
    let risks = "default one-region-stops, orders one-region-stops";
    assert_kills(
        &[ControlMutant::FatalFailuresCounted],
        || cluster.risks_of(&self_promotion),
        risks,
    );

    // Afterwards no region commits alone, so an administrator needs no flag.
    let promotion = cluster.assess(set_role(6, Role::Voter));
    assert_eq!(
        (summary(&promotion).as_str(), warnings(&promotion).as_str()),
        ("", risks)
    );
}

#[test]
fn a_second_indispensable_region_needs_a_flag_if_no_write_becomes_safer() {
    let cluster = Cluster::new("aabc");
    let move_to_b = |proposal: &mut Proposal| proposal.members[3].region = proposal.members[2].region.clone();
    assert_eq!(cluster.risks(move_to_b), "default one-region-stops");
}

#[test]
fn the_removal_of_a_failed_node_names_the_risk_that_remains() {
    let cluster = Cluster::new("abc").with_orders("abc").down(3);
    assert_eq!(cluster.risks(remove(3)), "");
    assert_kills(
        &[ControlMutant::RemainingRiskUnnamed],
        || warnings(&cluster.assess(remove(3))),
        "default one-node-stops, orders one-node-stops",
    );

    let report = cluster.assess(remove(3)).report("default");
    assert_eq!(report.warnings[0].keyspaces, ["default", "orders"]);
    assert_eq!(
        report.warnings[0].reason,
        "the loss of one node would stop elections and writes"
    );
}

#[test]
fn a_risk_that_must_be_accepted_is_no_warning() {
    let assessment = Cluster::new("abc").assess(remove(3));
    assert_eq!(summary(&assessment), "default one-node-stops");
    assert_eq!(warnings(&assessment), "");
}

#[test]
fn a_second_voter_is_only_a_warning() {
    let cluster = Cluster::new("ab").after(set_role(2, Role::Learner));
    let assessment = cluster.assess(set_role(2, Role::Voter));
    assert_eq!(summary(&assessment), "");
    assert_eq!(warnings(&assessment), "default one-node-stops");
}

#[test]
fn a_shrinking_log_that_survives_less_than_majorities_is_named() {
    // Majorities would let the region `a` commit alone, so the keyspace keeps its commit size.
    let cluster = Cluster::new("aaabbb").with("orders", "ab", "counts 3/4");
    let of_orders = || warnings(&cluster.assess(remove(6)));
    assert_kills(&[ControlMutant::FragileSystemUnnamed], of_orders, "orders fragile");

    for system in ["counts 4/3", "3 of (any@a, any@b, any@c)"] {
        let cluster = Cluster::new("abcabc").after(set_system(system));
        assert_eq!(warnings(&cluster.assess(remove(6))), "default fragile", "{system}");
    }
    assert_eq!(warnings(&Cluster::new("abcabc").assess(remove(6))), "");
}

#[test]
fn a_change_of_a_keyspace_names_the_risks_of_the_steps_that_follow_it() {
    let cluster = Cluster::new("abc").with("orders", "abc", "2 of (1, 2, 3)");
    let cluster = cluster.after(set_role(3, Role::Learner));
    let present = &cluster.0.keyspaces[0].configurations[0];
    let mut proposal = present.proposal().clone();
    set_system("majority")(&mut proposal);

    let change = Change::reconfigure("orders", present.followed_by(proposal).expect("valid"));
    let assessment = assess(&cluster.0, &change);
    assert_eq!(summary(&assessment), "");
    assert_eq!(warnings(&assessment), "orders one-node-stops");
}

#[test]
fn a_change_of_a_keyspace_names_the_risks_of_the_steps_after_the_replacement_of_a_disk() {
    let cluster = Cluster::new("abc").with("orders", "abc", "2 of (1, 2, 3)");
    let cluster = cluster.after(set_role(3, Role::Learner));
    let cluster = cluster.after(update(3, |member| member.incarnation = Incarnation(3)));
    let present = &cluster.0.keyspaces[0].configurations[0];
    let mut proposal = present.proposal().clone();
    set_system("majority")(&mut proposal);

    let change = Change::reconfigure("orders", present.followed_by(proposal).expect("valid"));
    assert_eq!(warnings(&assess(&cluster.0, &change)), "orders one-node-stops");
}

pub(super) fn place_orders(cluster: &Cluster, regions: &str) -> Assessment {
    let (log, rule) = ("orders".to_owned(), rule(regions));
    assess(&cluster.0, &Change::Place { log, rule })
}

#[test]
fn a_placement_names_the_risks_that_a_sealed_keyspace_has_once_it_is_undeleted() {
    let mut cluster = Cluster::new("abc").with_orders("abc");
    cluster.0.keyspaces[0].is_sealed = true;
    let assessment = place_orders(&cluster, "ab");
    assert_eq!(summary(&assessment), "orders keyspace-stuck");
    assert_eq!(warnings(&assessment), "orders one-node-stops");
}

#[test]
fn a_change_that_a_goal_blocks_names_the_risks_that_follow_the_end_of_the_goal() {
    let mut cluster = Cluster::new("abc").with_orders("abc");
    cluster.0.keyspaces[0].goal = Some(GoalRecord::new(Survive::Region, false));
    for assessment in [place_orders(&cluster, "ab"), cluster.assess(set_role(3, Role::Learner))] {
        assert!(summary(&assessment).ends_with("orders keyspace-stuck"));
        assert_eq!(warnings(&assessment), "orders one-node-stops");
        assert!(assessment.warnings[0].description.starts_with("once the goal ends, "));
    }

    let cluster = cluster.after(set_role(3, Role::Learner));
    let present = &cluster.0.keyspaces[0].configurations[0];
    let change = Change::Reconfigure(Reconfiguration {
        ends_goal: true,
        ..Reconfiguration::new(
            "orders",
            present.followed_by(present.proposal().clone()).expect("valid"),
        )
    });
    assert_eq!(
        assess(&cluster.0, &change).warnings[0].description,
        "the loss of one node would stop elections and writes"
    );
}

#[test]
fn a_new_label_names_its_risks_in_a_keyspace_that_cannot_follow() {
    let cluster = Cluster::new("abcde").with("orders", "abc", "2 of (1, 2, 3)");
    let cluster = cluster.after(set_role(3, Role::Learner));
    let assessment = cluster.assess(update(1, |member| member.region = "b".to_owned()));
    assert!(warnings(&assessment).ends_with("orders one-region, orders one-region-stops"));
}

#[test]
fn the_change_that_lets_a_new_disk_get_other_labels_names_the_risk_of_that_step() {
    // The keyspace has yet to drop the vote of node 1, so a new disk of node 2 would be the second voter in its zone.
    let lagging = || {
        Cluster::new("abcd")
            .with_orders("abcd")
            .after(set_role(1, Role::Learner))
    };
    let relabel = || {
        update(2, |member| {
            (member.region, member.zone) = ("a".to_owned(), "z1".to_owned())
        })
    };
    let assert_warns = |assessment: Assessment| {
        assert_eq!(
            (summary(&assessment).as_str(), warnings(&assessment).as_str()),
            ("", "orders one-zone-stops")
        );
        assert!(assessment.warnings[0].description.starts_with("if a disk is replaced "));
    };

    assert_warns(place_orders(&lagging().after(relabel()), "acd"));
    assert_kills(
        &[ControlMutant::ReplacementRiskUnnamed],
        || warnings(&place_orders(&lagging().after(relabel()), "acd")),
        "orders one-zone-stops",
    );
    assert_eq!(warnings(&place_orders(&lagging().after(relabel()), "abcd")), "");

    let mut moving = lagging();
    let row = moving.0.keyspaces[0].row.as_mut().expect("a keyspace");
    row.set_placement(rule("acd"));
    assert_warns(moving.assess(relabel()));

    let moving = moving.after(relabel());
    let present = &moving.0.keyspaces[0].configurations[0];
    let next = present.followed_by(present.proposal().clone()).expect("valid");
    assert_warns(assess(&moving.0, &Change::reconfigure("orders", next)));

    // The warning does not prevent the repair.
    assert_warns(moving.down(2).assess(replace(2)));
}

#[test]
fn the_leader_does_not_check_a_second_zone_that_can_lose_writes() {
    let join_zones = |first: u64| update(first + 1, move |member| member.zone = format!("z{first}"));
    let cluster = Cluster::new("aaaa").after(set_system("counts 3/2"));
    let is_checked_by_leader = |cluster: &Cluster, first| {
        let refusal = cluster.assess(join_zones(first)).admit(&[Risk::OneZoneStops]);
        refusal.expect_err("a risk").is_checked_by_leader("default")
    };
    assert!(is_checked_by_leader(&cluster, 1));
    assert!(!is_checked_by_leader(&cluster.after(join_zones(1)), 3));
}

#[test]
fn a_recovered_log_names_the_smallest_domains_that_it_cannot_lose() {
    for (regions, expected) in [("aa", "default one-region, default one-node-stops"), ("abc", "")] {
        let mut assessment = Assessment::default();
        assessment.warn_of_present_risks("default", Cluster::new(regions).present());
        assert_eq!(warnings(&assessment), expected);
    }
}

#[test]
fn a_new_system_is_not_fully_assessed_without_the_leader_of_default() {
    let mut cluster = Cluster::new("abc").with_orders("abc");
    let present = &cluster.0.keyspaces[0].configurations[0];
    let mut proposal = present.proposal().clone();
    set_system("counts 2/2")(&mut proposal);
    let next = present.followed_by(proposal).expect("valid");
    let change = Change::Reconfigure(Reconfiguration::new("orders", next));
    assert_eq!(warnings(&assess(&cluster.0, &change)), "");

    cluster.0.default.voting = None;
    let assessment = assess(&cluster.0, &change);
    assert_eq!(summary(&assessment), "");
    assert_eq!(warnings(&assessment), "orders one-disk");
}

#[test]
fn a_placement_waits_until_the_members_of_the_cluster_are_confirmed() {
    let cluster = || Cluster::new("abc").with_orders("abc");
    let current = cluster().after(update(3, |member| member.region = "b".to_owned()));
    assert_eq!(
        summary(&place_orders(&current, "ac")),
        "orders one-disk, orders one-node-stops"
    );

    // This node has missed the new region, and would predict two voters instead of one.
    let mut stale = cluster();
    stale.0.default.voting = None;
    let decide = || match place_orders(&stale, "ac").admit(&[Risk::OneNodeStops]) {
        Ok(()) => "admitted".to_owned(),
        Err(refusal) => format!("waits: {}, risks: {:?}", refusal.is_temporary(), refusal.risks()),
    };
    assert_kills(&[ControlMutant::PlacedOnStaleMembers], decide, "waits: true, risks: []");
}

#[test]
fn a_change_names_the_risk_that_a_keyspace_gets_by_completing_its_pending_steps_first() {
    // The sizes do not fit three voters, but the step to four replaces them with majorities.
    let lagging = || {
        Cluster::new("abcab")
            .with("orders", "abc", "counts 2/4")
            .after(remove(4))
    };
    let assess = || lagging().assess(set_role(1, Role::Learner));
    assert!(
        summary(&assess()).contains("orders keyspace-stuck"),
        "{}",
        summary(&assess())
    );
    let late_risks = || {
        let mut assessment = assess();
        assessment
            .warnings
            .retain(|warning| warning.description.contains("first completes its pending change"));
        warnings(&assessment)
    };
    assert_kills(&[ControlMutant::StepOrderIgnored], late_risks, "orders one-region");
}

#[test]
fn a_change_names_the_risk_that_a_keyspace_gets_by_skipping_its_pending_steps() {
    // The pending steps move the only voter to the region of the new ones, which therefore inherits its risk.
    let relabel = |region: &'static str| update(2, move |member| member.region = region.to_owned());
    let risks = || {
        let mut lagging = Cluster::new("aba").with_orders("b").after(relabel("a"));
        let row = lagging.0.keyspaces[0].row.as_mut().expect("a keyspace");
        row.set_placement(PlacementRule::default());
        warnings(&lagging.assess(relabel("b")))
    };
    assert_kills(
        &[ControlMutant::StepOrderIgnored],
        risks,
        "orders one-region, orders one-region-stops",
    );
}
