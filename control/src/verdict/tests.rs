use std::collections::BTreeMap;

use quorum::goal::Survive;
use quorum::resilience::FailureDomain;
use quorum::{Configuration, Epoch, Incarnation, Member, Role, Voters};
use storage::machine::{Keyspace, PlacementRule};

use super::*;
use crate::abstention::Abstention;
use crate::links::{find_failed, tests::reports};
use crate::mutant::{self, ControlMutant};

const REGIONS: [&str; 6] = ["us", "us", "eu", "eu", "eu", "ap"];
const ALL: [u64; 6] = [1, 2, 3, 4, 5, 6];
const EU: [u64; 3] = [3, 4, 5];

fn configuration(system: &str, nodes: &[u64]) -> Configuration {
    let mut text = format!("system = \"{system}\"\n");
    for node in nodes {
        let region = REGIONS[*node as usize - 1];
        text += &format!(
            "[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"{region}\"\nzone = \"z{node}\"\naddress = \"h:{node}\"\n"
        );
    }
    toml::from_str(&text).expect("a valid configuration")
}

fn report(configuration: &Configuration) -> ReplicaReport {
    ReplicaReport {
        consistency: None,
        configurations: vec![configuration.proposal().clone()],
        connected: ALL.map(NodeId).into(),
        leader: Some(configuration.members()[0].node),
        ..ReplicaReport::default()
    }
}

/// Returns a healthy cluster whose `default` survives any region, with `count` keyspaces that are placed in `eu`.
fn cluster(count: u64) -> Observation {
    let default = configuration("weighted 4/4 of (1, 2, 3, 4, 5, 6=2)", &ALL);
    let placed = configuration("majority", &EU);
    let mut logs = vec![LogObservation {
        report: Some(report(&default)),
        ..LogObservation::default()
    }];
    for number in 1..=count {
        let mut row = Keyspace::new(format!("k{number}"), number, "eu".to_owned(), placed.clone());
        row.record_disks(&placed, &default);
        row.set_placement(PlacementRule {
            regions: ["eu".to_owned()].into(),
            ..PlacementRule::default()
        });
        row.placement.as_mut().expect("it is placed").met = true;
        let mut report = report(&placed);
        (report.survive, report.configurations[0].epoch) = (Some(Survive::Zone), Epoch(number));
        logs.push(LogObservation {
            row: Some(row),
            report: Some(report),
            ..LogObservation::default()
        });
    }
    Observation {
        members: default.members().to_vec(),
        connected: ALL.map(NodeId).into(),
        draining: BTreeSet::new(),
        assumed_down: BTreeSet::new(),
        failed_links: Vec::new(),
        zone_reports: BTreeMap::new(),
        fenced: BTreeMap::new(),
        tls: TlsObservation::default(),
        logs,
    }
}

fn verdict(observation: &Observation) -> Verdict {
    judge(observation, &mut ToleranceCache::default())
}

fn first_report(observation: &mut Observation) -> &mut ReplicaReport {
    observation.logs[1].report.as_mut().expect("a replica reports")
}

fn counts(tolerance: Option<Tolerance>) -> Option<[u32; 3]> {
    tolerance.map(|tolerance| FailureDomain::ALL.map(|domain| tolerance.of(domain)))
}

#[test]
fn the_cluster_has_the_tolerance_of_its_weakest_keyspace() {
    assert_eq!(counts(verdict(&cluster(0)).tolerance), Some([2, 2, 1]));
    let verdict = verdict(&cluster(1));
    assert_eq!(counts(verdict.tolerance), Some([1, 1, 0]), "the weakest keyspace");
    assert_eq!(verdict.summary, "all 2 keyspaces work");
    assert_eq!(verdict.weakest, ["k1"]);
    let keyspace = &verdict.keyspaces[1];
    assert_eq!(
        [keyspace.goal, keyspace.placement, keyspace.erased],
        [Some(Compliance::Met); 3]
    );
}

#[test]
fn a_keyspace_without_a_report_is_unknown_until_too_few_replicas_remain() {
    let mut observation = cluster(20);
    observation.logs[1..].iter_mut().for_each(|log| log.report = None);
    observation.connected.remove(&NodeId(3));
    let unknown = verdict(&observation);
    assert_eq!((unknown.state, unknown.tolerance), (State::Unknown, None));
    let keyspace = &unknown.keyspaces[1];
    assert_eq!((keyspace.goal, keyspace.can_elect), (Some(Compliance::Unknown), None));

    observation.logs[1].unserved.insert(NodeId(4));
    assert_eq!(
        verdict(&observation).summary,
        "1 of 21 keyspaces has stopped: n3 is down, n4 does not vote (it does not serve this keyspace)"
    );
    observation.connected.retain(|node| !EU.contains(&node.0));
    assert_eq!(
        verdict(&observation).summary,
        "20 of 21 keyspaces have stopped: eu is down"
    );
}

#[test]
fn full_nodes_elect_and_commit_deletions_while_their_reserves_last() {
    for (leader, reserves, reason, can_elect) in [
        (Some(3), &[4][..], Reason::NoSpace, true),
        (None, &[4], Reason::NoLeader, true),
        (None, &[], Reason::NoQuorum, false),
    ] {
        let mut observation = cluster(1);
        let report = first_report(&mut observation);
        report.abstaining = [4, 5].map(|node| (NodeId(node), Abstention::DiskFull)).into();
        report.usable_reserves = reserves.iter().copied().map(NodeId).collect();
        report.leader = leader.map(NodeId);
        let keyspace = verdict(&observation).keyspaces.remove(1);
        assert_eq!((keyspace.reason, keyspace.can_elect), (Some(reason), Some(can_elect)));
        assert_eq!((keyspace.state, keyspace.tolerance), (State::Stopped, None));
        assert_eq!(keyspace.write_blocker.as_deref(), Some("the disks are full"));
    }
}

#[test]
fn a_keyspace_works_only_with_a_leader_whose_quorum_votes() {
    let (full, no_state) = (Some(Abstention::DiskFull), Some(Abstention::NoState));
    for (leader, abstention, rejects, expected) in [
        (Some(3), None, None, None),
        (Some(3), no_state, None, None),
        (Some(3), full, None, Some(Reason::Unconfirmed)),
        (Some(3), None, Some(Reason::NoSpace), Some(Reason::NoSpace)),
        (Some(5), None, None, Some(Reason::NoLeader)),
        (None, None, None, Some(Reason::NoLeader)),
        (None, full, None, Some(Reason::NoQuorum)),
    ] {
        let mut observation = cluster(1);
        let report = first_report(&mut observation);
        report.connected.remove(&NodeId(5));
        report
            .abstaining
            .extend(abstention.map(|abstention| (NodeId(4), abstention)));
        (report.leader, report.rejects) = (leader.map(NodeId), rejects);
        let verdict = verdict(&observation);
        assert_eq!(verdict.keyspaces[1].reason, expected, "{leader:?}, {abstention:?}");
        assert_eq!(counts(verdict.tolerance), expected.is_none().then_some([0; 3]));
    }
}

#[test]
fn a_sealed_keyspace_is_stopped_in_a_working_cluster() {
    let mut observation = cluster(1);
    first_report(&mut observation).is_sealed = true;
    let sealed = verdict(&observation);
    assert_eq!(
        (sealed.state, sealed.keyspaces[1].state),
        (State::Working, State::Stopped)
    );
    assert_eq!(sealed.keyspaces[1].reason, Some(Reason::Deleting));
}

#[test]
fn a_keyspace_that_is_closed_on_purpose_is_no_outage_of_the_cluster() {
    let mut observation = cluster(1);
    let open = verdict(&observation);
    first_report(&mut observation).rejects = Some(Reason::RolledBack);
    let closed = verdict(&observation);
    assert_eq!((closed.state, closed.tolerance), (State::Working, open.tolerance));
    assert_eq!(closed.keyspaces[1].state, State::Stopped);
    assert!(
        closed.summary.starts_with("1 of 2 keyspaces work"),
        "{}",
        closed.summary
    );
}

#[test]
fn goals_and_placements_are_judged_by_the_current_labels() {
    let mut observation = cluster(1);
    observation.members[3].zone = "z3".to_owned();
    let keyspace = &verdict(&observation).keyspaces[1];
    assert_eq!(counts(keyspace.tolerance), Some([1, 0, 0]), "the current labels");
    assert_eq!(keyspace.goal, Some(Compliance::Unmet));

    observation.members[3].region = "us".to_owned();
    let keyspace = &verdict(&observation).keyspaces[1];
    assert_eq!([keyspace.placement, keyspace.erased], [Some(Compliance::Unmet); 2]);
    let row = observation.logs[1].row.as_ref().expect("a keyspace");
    let residency = Residency::of(row, &observation.members, &observation.fenced).expect("it is placed");
    assert_eq!(residency.unerased, [NodeId(4)]);
}

#[test]
fn replaced_and_removed_disks_do_not_count() {
    let mut observation = cluster(1);
    observation.members[3].incarnation = Incarnation(2);
    let keyspace = &verdict(&observation).keyspaces[1];
    assert_eq!(counts(keyspace.tolerance), Some([0; 3]), "the current disks");
    assert_eq!(keyspace.goal, Some(Compliance::Unmet));

    observation.members.remove(3);
    let keyspace = &verdict(&observation).keyspaces[1];
    assert_eq!(keyspace.goal, Some(Compliance::Unmet));
    assert_eq!(keyspace.erased, Some(Compliance::Unknown));
}

#[test]
fn a_keyspace_has_no_replica_once_its_last_disk_is_replaced() {
    let mut observation = cluster(1);
    observation.logs[1].report = None;
    observation.members.remove(4);
    let causes = [2, 3].map(|index| {
        observation.members[index].incarnation = Incarnation(2);
        verdict(&observation).keyspaces[1].cause.as_deref() == Some(NO_REPLICA)
    });
    assert_eq!(causes, [false, true]);
}

#[test]
fn a_simulated_failure_needs_an_election_only_if_it_includes_the_leader() {
    let mut observation = cluster(1);
    *first_report(&mut observation) = report(&configuration("counts 5/2", &ALL));
    for (failed, expected) in [
        (&[1][..], "all 2 keyspaces work"),
        (&EU, "all 2 keyspaces work"),
        (&[1, 6], "1 of 2 keyspaces has stopped: n1 and n6 are down"),
        (&ALL[1..], "2 of 2 keyspaces have stopped: n2, eu and n6 are down"),
    ] {
        observation.assumed_down = failed.iter().copied().map(NodeId).collect();
        assert_eq!(verdict(&observation).summary, expected);
    }
}

/// Returns the fewest units whose failure takes a quorum, by trying every set of nodes.
fn smallest_outage(configurations: &[Configuration], cluster: &[Member], down: u64, domain: FailureDomain) -> usize {
    let outages = (0_u64..1 << ALL.len()).filter_map(|bits| {
        let fails = |node: NodeId| (bits >> (node.0 - 1)) & 1 == 1;
        Voters::new(configurations, |node| !fails(node) && node.0 != down).missing_quorum()?;
        let failed = cluster.iter().filter(|member| fails(member.node));
        let units = failed.map(|member| match domain {
            FailureDomain::Node => member.name.clone(),
            FailureDomain::Zone => format!("{}/{}", member.region, member.zone),
            FailureDomain::Region => member.region.clone(),
        });
        Some(units.collect::<BTreeSet<_>>().len())
    });
    outages.min().expect("all nodes can fail")
}

#[test]
fn the_tolerance_equals_that_of_an_exhaustive_search() {
    let mut two_leaders = configuration("majority", &ALL).proposal().clone();
    two_leaders.members[2..]
        .iter_mut()
        .for_each(|member| member.role = Role::Acceptor);
    let systems = [
        configuration("majority", &[1, 2, 3, 4, 6]),
        configuration("majority", &[1, 3, 6]),
        configuration("counts 5/2", &ALL),
        configuration("weighted 4/4 of (1, 2, 3, 4, 5, 6=2)", &ALL),
        Configuration::new(two_leaders).expect("a valid configuration"),
    ];
    let mut cache = ToleranceCache::default();
    let pairs = systems
        .iter()
        .flat_map(|old| systems.iter().map(|new| [old.clone(), new.clone()]));
    for configurations in pairs {
        for (down, relabeled) in [0, 2, 5, 6]
            .into_iter()
            .flat_map(|down| [0, 1, 2].map(|index| (down, index)))
        {
            let mut observation = cluster(1);
            let member = &mut observation.members[relabeled];
            (member.region, member.zone) = ("us".to_owned(), "z1".to_owned());
            let report = first_report(&mut observation);
            report.configurations = configurations.iter().map(|known| known.proposal().clone()).collect();
            report.connected.remove(&NodeId(down));
            let outages =
                FailureDomain::ALL.map(|domain| smallest_outage(&configurations, &observation.members, down, domain));
            assert_eq!(
                counts(judge(&observation, &mut cache).keyspaces[1].tolerance),
                Some(outages.map(|units| units.saturating_sub(1) as u32)),
                "{observation:?}"
            );
        }
    }
}

#[test]
fn equal_configurations_are_analysed_once() {
    let [one, many] = [1, 300].map(|count| {
        let mut cache = ToleranceCache::default();
        assert_eq!(judge(&cluster(count), &mut cache).state, State::Working);
        cache.entries()
    });
    assert_eq!(one, many);
}

#[test]
#[should_panic(expected = "the weakest keyspace")]
fn a_verdict_for_default_alone_is_detected() {
    mutant::set(Some(ControlMutant::VerdictDefaultOnly));
    the_cluster_has_the_tolerance_of_its_weakest_keyspace();
}

#[test]
#[should_panic(expected = "the current labels")]
fn a_verdict_with_old_labels_is_detected() {
    mutant::set(Some(ControlMutant::VerdictOldLabels));
    goals_and_placements_are_judged_by_the_current_labels();
}

#[test]
#[should_panic(expected = "the current disks")]
fn a_verdict_with_old_disks_is_detected() {
    mutant::set(Some(ControlMutant::VerdictOldDisks));
    replaced_and_removed_disks_do_not_count();
}

#[test]
fn a_failure_counts_before_the_reporting_replica_has_noticed_it() {
    let mut observation = cluster(1);
    observation.connected.remove(&NodeId(4));
    let weakened = verdict(&observation);
    assert_eq!(
        (weakened.state, counts(weakened.tolerance)),
        (State::Working, Some([0; 3]))
    );
    observation.disconnect(&[NodeId(3), NodeId(4)].into());
    assert_eq!(verdict(&observation).keyspaces[1].state, State::Stopped);
}

#[test]
fn a_keyspace_has_stopped_once_no_replica_accepts_clients() {
    let mut observation = cluster(1);
    observation.draining = [NodeId(3), NodeId(4)].into();
    assert_eq!(verdict(&observation).state, State::Working);
    observation.disconnect(&[NodeId(5)].into());
    assert_eq!(
        verdict(&observation).summary,
        "1 of 2 keyspaces has stopped: all running replicas are drained"
    );
}

#[test]
fn a_keyspace_has_stopped_once_no_replica_has_its_client_ca() {
    let mut observation = cluster(1);
    let id = observation.logs[1].row.as_ref().expect("a keyspace").id;
    for (node, expected) in [(3, None), (4, None), (5, Some(Reason::ClientCaMissing))] {
        observation
            .tls
            .reports
            .entry(NodeId(node))
            .or_default()
            .closed_logs
            .insert(id);
        let found = verdict(&observation);
        assert_eq!(found.keyspaces[1].reason, expected);
        assert_eq!(found.keyspaces[1].closed_on.len() as u64, node - 2);
        assert!(found.keyspaces[0].closed_on.is_empty());
    }
    assert_eq!(verdict(&observation).state, State::Stopped);
}

#[test]
fn the_loss_of_a_node_that_all_paths_need_is_not_survivable() {
    let mut observation = cluster(1);
    let healthy = verdict(&observation);
    observation.failed_links = find_failed(&reports(6, &[[4, 5]]));
    let cut = verdict(&observation);
    assert_eq!(
        (cut.state, counts(cut.tolerance)),
        (State::Working, Some([0; 3])),
        "the working links"
    );
    assert_eq!(cut.keyspaces[0], healthy.keyspaces[0], "default has other forwarders");
    assert_eq!(cut.failed_links[0].to_string(), "n4 - n5 for 60 s, detour through n1");

    observation.assumed_down = [NodeId(4)].into();
    assert_eq!(verdict(&observation).state, State::Working);
    observation.assumed_down = [NodeId(3)].into();
    for leader in [3, 4] {
        first_report(&mut observation).leader = Some(NodeId(leader));
        let stopped = verdict(&observation);
        assert_eq!(
            stopped.summary,
            "1 of 2 keyspaces has stopped: n3 is down, links between the remaining nodes are down"
        );
        assert_eq!(stopped.keyspaces[1].can_elect, Some(false));
    }
}

#[test]
#[should_panic(expected = "the working links")]
fn a_verdict_without_links_is_detected() {
    mutant::set(Some(ControlMutant::FailedLinksIgnored));
    the_loss_of_a_node_that_all_paths_need_is_not_survivable();
}

#[test]
fn a_zone_counts_before_it_is_recorded() {
    let mut observation = cluster(1);
    let report = ZoneReport {
        zone: "z3".to_owned(),
        reason: String::new(),
    };
    observation.zone_reports = [3, 4].map(|node| (NodeId(node), report.clone())).into();
    let verdict = verdict(&observation);
    assert_eq!(counts(verdict.tolerance), Some([1, 0, 0]), "the advertised zone");
    assert_eq!(verdict.keyspaces[1].goal, Some(Compliance::Unmet));
    let [mismatch] = verdict.zone_mismatches.as_slice() else {
        panic!("only n4 has moved: {verdict:?}");
    };
    assert_eq!(
        [&mismatch.name, &mismatch.recorded, &mismatch.advertised],
        ["n4", "z4", "z3"]
    );
}

#[test]
#[should_panic(expected = "the advertised zone")]
fn a_verdict_without_advertised_zones_is_detected() {
    mutant::set(Some(ControlMutant::AdvertisedZoneIgnored));
    a_zone_counts_before_it_is_recorded();
}
