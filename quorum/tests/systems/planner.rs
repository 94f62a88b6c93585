//! Checks the planner's load and capacity against reference values, and its recommendations against every simple quorum
//! system.

use quorum::latency::commit_cost;
use quorum::planner::{
    ChoiceReason, ClientShare, FailureCounts, NodeCapacity, OutageReport, Plan, PlanRequest, capacity, evaluate,
    outage, plan, worst_commit,
};
use quorum::resilience::FailureDomain;
use quorum::succession::Leadership;
use quorum::{
    Configuration, GridLayout, GridQuorum, NodeId, NodeSet, Phase, QuorumSystem, RuleSystem, SystemSpec, ZoneCount,
};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

use crate::common::{self, configuration, expression, members};

#[test]
fn load_is_the_published_one_for_every_mix_of_phases() {
    let file: Value = serde_json::from_str(include_str!("../data/quorum_systems.json")).expect("the file is JSON");
    let mut seen = 0;
    for system in file["systems"].as_array().expect("systems") {
        let rule = |key: &str| expression(system[key].as_str().expect("a text"));
        let nodes = system["nodes"].as_array().expect("nodes");
        let number = |node: &Value, key: &str| node[key].as_f64().expect("a capacity");
        let each: Vec<NodeCapacity> = nodes
            .iter()
            .map(|node| NodeCapacity {
                phase1: number(node, "read_capacity"),
                phase2: number(node, "write_capacity"),
            })
            .collect();
        let universe = NodeSet::first(nodes.len() as u8);
        let checked = RuleSystem::new(universe, rule("reads_expr"), rule("writes_expr")).expect("well-formed");
        for (reads, expected) in system["load"].as_object().expect("loads") {
            let load = 1.0 / capacity(&checked, &each, reads.parse().expect("a part")).expect("small");
            let expected = expected["load"].as_f64().expect("a load");
            let name = &system["name"];
            assert!(
                (load - expected).abs() <= 1e-6 * expected,
                "{name}, {reads} reads: {load}, not {expected}"
            );
            seen += 1;
        }
    }
    assert!(seen >= 38 * 2, "{seen}");
}

#[test]
fn load_needs_no_list_of_quorums() {
    let one = vec![
        NodeCapacity {
            phase1: 1.0,
            phase2: 1.0
        };
        64
    ];
    for (n, spec, expected) in [
        (36, "grid 6x6 columns/rows", 6.0),
        // A quorum has one node of each row. There are 6^6 such quorums, and the load spreads evenly over them.
        (36, "grid 6x6 rows/each-row", 6.0),
        // 2.5e14 quorums.
        (51, "majority", 51.0 / 26.0),
        (64, "zones 5x5/4x4", 4.0),
    ] {
        let system = configuration(
            &(0..n)
                .map(|i| ["a", "b", "c", "d", "e", "f", "g", "h"][i * 8 / n])
                .collect::<Vec<_>>(),
            spec,
        );
        let found = capacity(&system, &one, 0.0).expect("no quorum repeats a member");
        assert!((found - expected).abs() < 1e-6, "{spec}: {found}, not {expected}");
    }
}

/// Parses a bundled CSV table into the round-trip time between each pair of regions, in microseconds.
fn table(csv: &str) -> BTreeMap<(&str, &str), u64> {
    let line = |line| {
        let [from, to, ms] = str::split(line, ',').collect::<Vec<_>>()[..] else {
            panic!("three columns: {line}")
        };
        (
            (from, to),
            (ms.parse::<f64>().expect("milliseconds") * 1000.0).round() as u64,
        )
    };
    csv.lines().skip(1).map(line).collect()
}

const AWS: [&str; 3] = ["us-east-1", "eu-west-1", "ap-northeast-1"];
const GCP: [&str; 3] = ["us-east4", "europe-west2", "asia-northeast1"];

fn losses(nodes: u32, regions: u32) -> FailureCounts {
    FailureCounts {
        nodes,
        zones: 0,
        regions,
    }
}

fn request(provider: &str, sizes: [usize; 3], electing: FailureCounts, committing: FailureCounts) -> PlanRequest {
    let regions = if provider == "aws" { AWS } else { GCP };
    request_among(regions, sizes, electing, committing)
}

/// Builds a request with `sizes[i]` nodes in `regions[i]`, using the round trips from a bundled table.
fn request_among(
    regions: [&str; 3],
    sizes: [usize; 3],
    electing: FailureCounts,
    committing: FailureCounts,
) -> PlanRequest {
    let table = if regions == GCP {
        table(include_str!("../data/rtt_gcp.csv"))
    } else {
        table(include_str!("../data/rtt_aws.csv"))
    };
    let places: Vec<&str> = regions
        .iter()
        .zip(sizes)
        .flat_map(|(region, size)| vec![*region; size])
        .collect();
    PlanRequest {
        members: members(&places),
        regions: regions.map(String::from).to_vec(),
        round_trips: regions
            .iter()
            .map(|from| regions.iter().map(|to| table[&(*from, *to)]).collect())
            .collect(),
        clients: vec![],
        reads: 0,
        leases: false,
        everywhere: None,
        electing,
        committing,
        commit_within: None,
        reluctance: BTreeMap::new(),
    }
}

#[test]
fn a_commit_waits_for_a_follower_even_at_a_round_trip_of_zero() {
    let two_sites = PlanRequest {
        members: members(&["dc1", "dc1", "dc2", "dc2"]),
        regions: vec!["dc1".into(), "dc2".into()],
        round_trips: vec![vec![0, 2000], vec![2000, 0]],
        ..request("aws", [1, 1, 1], losses(0, 0), losses(0, 0))
    };
    let explain = |system: &str| {
        let choices = evaluate(&two_sites, &system.parse().expect("a system")).expect("valid");
        let in_dc1 = choices.into_iter().find(|choice| choice.region == "dc1");
        in_dc1.expect("a choice for each region").why
    };
    let follower = &two_sites.members[1].name;
    assert_eq!(explain("counts 3/2"), format!("a commit waits for {follower}, 0.0 ms"));
    assert_eq!(explain("counts 4/1"), "a commit waits for the leader only");
}

/// Computes the latencies by which systems are compared, naively and independently of the planner. Lower is better.
fn columns(request: &PlanRequest, system: &Configuration, leader: u8) -> Vec<u64> {
    let region = |member: u8| {
        let name = &system.members()[usize::from(member)].region;
        request.regions.iter().position(|known| known == name).expect("known")
    };
    let cost = |phase, from: u8, lost: NodeSet| {
        let trip = |to: u8| {
            if lost.contains(to) {
                u64::MAX
            } else {
                request.round_trips[region(from)][region(to)]
            }
        };
        let trips: Vec<u64> = system.universe().iter().map(trip).collect();
        commit_cost(system, phase, from, &trips).unwrap_or(u64::MAX)
    };
    let none = NodeSet::EMPTY;
    let commit = cost(Phase::Two, leader, none);
    let without = |lost: NodeSet| {
        let left = system.universe().minus(lost);
        match (lost.contains(leader), system.is_phase1_quorum(left)) {
            (false, _) => cost(Phase::Two, leader, lost),
            (true, false) => u64::MAX,
            // The leader's neighbours come first. Without one, any node may win.
            (true, true) => {
                let neighbours: NodeSet = left.iter().filter(|next| region(*next) == region(leader)).collect();
                let successors = if neighbours.is_empty() { left } else { neighbours };
                let commits = successors.iter().map(|next| cost(Phase::Two, next, lost));
                commits.max().unwrap_or(u64::MAX)
            }
        }
    };
    let worst = |domain| {
        system
            .units(domain)
            .iter()
            .map(|unit| without(unit.members))
            .max()
            .expect("a unit")
    };
    let phase1 = cost(Phase::One, leader, none);
    let mut columns = vec![
        commit,
        phase1.max(commit) + phase1,
        worst(FailureDomain::Node),
        worst(FailureDomain::Region),
    ];
    columns.extend((0..request.regions.len()).map(|from| request.round_trips[from][region(leader)] + commit));
    columns
}

/// Returns the latency of a write from a region: the earliest time at which either the leader's reply or the votes of a
/// phase 2 quorum have reached the region's first node.
fn write_latency(request: &PlanRequest, system: &Configuration, leader: u8, from: usize, commit: u64) -> u64 {
    let region = |member: u8| {
        let name = &system.members()[usize::from(member)].region;
        request.regions.iter().position(|known| known == name).expect("known")
    };
    let reply = request.round_trips[from][region(leader)] + commit;
    let Some(origin) = system
        .universe()
        .iter()
        .find(|member| region(*member) == from && from != region(leader))
    else {
        return reply;
    };
    let trip = |a: u8, b: u8| {
        if a == b {
            0
        } else {
            request.round_trips[region(a)][region(b)]
        }
    };
    let arrival = |voter: u8| (trip(origin, leader) + trip(leader, voter) + trip(voter, origin)) / 2;
    let has_quorum = |time: &u64| {
        system.is_phase2_quorum(
            system
                .universe()
                .iter()
                .filter(|voter| arrival(*voter) <= *time)
                .collect(),
        )
    };
    system
        .universe()
        .iter()
        .map(arrival)
        .filter(has_quorum)
        .fold(reply, u64::min)
}

/// Returns the criteria that do not depend on the leader; lower is better.
fn fragility(system: &Configuration) -> Vec<u64> {
    let each = Phase::BOTH
        .into_iter()
        .flat_map(|phase| FailureDomain::ALL.map(|domain| (phase, domain)));
    let survives = |(phase, domain)| system.tolerance(phase, domain).expect("small").survives;
    let all = system.universe();
    let areas = [FailureDomain::Zone, FailureDomain::Region]
        .map(|domain| system.units(domain))
        .concat();
    let is_counted = |lost: &NodeSet| lost.len() <= 2 || areas.iter().any(|area| area.members == *lost);
    let is_fatal =
        |lost: &NodeSet| !system.is_phase1_quorum(all.minus(*lost)) || !system.is_phase2_quorum(all.minus(*lost));
    let fatal = (1..=all.bits())
        .map(NodeSet::from_bits)
        .filter(is_counted)
        .filter(is_fatal)
        .count();
    each.map(|each| 64 - u64::from(survives(each)))
        .chain([fatal as u64])
        .collect()
}

const LINES: [GridQuorum; 4] = [
    GridQuorum::Row,
    GridQuorum::Column,
    GridQuorum::EachRow,
    GridQuorum::EachColumn,
];

/// Returns every safe system of counts, zones or grids over these members. Explicit grids that differ only in the order
/// of the nodes within a region are included once.
fn plain_systems(request: &PlanRequest) -> Vec<Configuration> {
    let n = request.members.len() as u32;
    let mut specs = vec![SystemSpec::Majority];
    for (phase1, phase2) in (1..=n).flat_map(|one| (1..=n).map(move |two| (one, two))) {
        specs.push(SystemSpec::Counts { phase1, phase2 });
    }
    let zones: Vec<ZoneCount> = (1..=3)
        .flat_map(|zones| (1..=3).map(move |members| ZoneCount { zones, members }))
        .collect();
    for phase1 in &zones {
        specs.extend(zones.iter().map(|phase2| SystemSpec::Zones {
            phase1: *phase1,
            phase2: *phase2,
        }));
    }
    for (phase1, phase2) in LINES.iter().flat_map(|one| LINES.iter().map(move |two| (*one, *two))) {
        for rows in (1..=n).filter(|rows| n.is_multiple_of(*rows)) {
            let layout = GridLayout::Size {
                rows,
                columns: n / rows,
            };
            specs.push(SystemSpec::GridOf { layout, phase1, phase2 });
        }
        specs.push(SystemSpec::GridOf {
            layout: GridLayout::Regions,
            phase1,
            phase2,
        });
        if n < 9 {
            let layouts = layouts(request);
            specs.extend(
                layouts
                    .into_iter()
                    .map(|cells| SystemSpec::Grid { cells, phase1, phase2 }),
            );
        }
    }
    let proposal = |system| quorum::Proposal {
        epoch: quorum::Epoch(1),
        alpha: 16,
        system,
        members: request.members.clone(),
    };
    specs
        .into_iter()
        .filter_map(|spec| Configuration::new(proposal(spec)).ok())
        .collect()
}

/// Returns every way to arrange the members' regions in a grid of two by three or three by two. With five members, one
/// cell is a hole.
fn layouts(request: &PlanRequest) -> Vec<Vec<Vec<Option<NodeId>>>> {
    let mut orders = BTreeSet::from([vec![]]);
    for _ in 0..6 {
        let longer = |order: &Vec<usize>| {
            let region = |next: usize| request.regions.get(next).map_or("", String::as_str);
            let there = |next: usize| {
                request
                    .members
                    .iter()
                    .filter(|member| member.region == region(next))
                    .count()
                    + usize::from(next == 3)
            };
            let free = (0..4).filter(|next| order.iter().filter(|known| *known == next).count() < there(*next));
            free.map(|next| order.iter().copied().chain([next]).collect())
                .collect::<Vec<Vec<usize>>>()
        };
        orders = orders.iter().flat_map(longer).collect();
    }
    let holes = 6 - request.members.len();
    orders.retain(|order| order.iter().filter(|region| **region == 3).count() == holes);
    let fill = |order: &Vec<usize>| {
        let mut left = request.members.clone();
        let mut next = |region: &usize| {
            let name = request.regions.get(*region)?;
            let at = left.iter().position(|member| member.region == *name)?;
            Some(left.remove(at).node)
        };
        order.iter().map(&mut next).collect::<Vec<_>>()
    };
    let cells = orders.iter().map(fill);
    cells
        .flat_map(|cells| [2, 3].map(|width| cells.chunks(width).map(<[_]>::to_vec).collect()))
        .collect()
}

/// The recommendation, and all its compared values.
struct Recommendation {
    system: Configuration,
    columns: Vec<u64>,
}

fn recommended(request: &PlanRequest) -> Recommendation {
    let plan = plan(request).unwrap_or_else(|reason| panic!("{reason}"));
    let best = &plan.choices[0];
    let proposal = quorum::Proposal {
        epoch: quorum::Epoch(1),
        alpha: 16,
        system: best.system.clone(),
        members: request.members.clone(),
    };
    let system = Configuration::new(proposal).expect("what is recommended is safe");
    let seat = system.index_of(best.leader, quorum::Incarnation(1)).expect("a member");
    let mut columns = columns(request, &system, seat);
    let after = [best.commit_without_node, best.commit_without_region].map(|cost| cost.unwrap_or(u64::MAX));
    assert_eq!(columns[..4], [best.commit, best.election, after[0], after[1]]);
    for wait in &best.clients {
        let from = request
            .regions
            .iter()
            .position(|region| *region == wait.region)
            .expect("known");
        assert_eq!(wait.write, write_latency(request, &system, seat, from, best.commit));
    }
    columns.extend(fragility(&system));
    Recommendation { system, columns }
}

fn load(system: &Configuration) -> f64 {
    let one = NodeCapacity {
        phase1: 1.0,
        phase2: 1.0,
    };
    1.0 / capacity(system, &[one; 9], 0.0).expect("small")
}

#[test]
fn no_plain_system_beats_what_is_recommended() {
    let (node, region) = (losses(1, 0), losses(1, 1));
    for (provider, sizes) in ["aws", "gcp"]
        .iter()
        .flat_map(|table| [[2, 2, 1], [2, 2, 2], [3, 3, 3]].map(|sizes| (table, sizes)))
    {
        let requests = [(node, node), (region, region), (region, node)];
        let requests = requests.map(|(electing, committing)| request(provider, sizes, electing, committing));
        let best = requests.each_ref().map(recommended);
        for other in plain_systems(&requests[0]) {
            let fragility = fragility(&other);
            for leader in other.universe() {
                let mut theirs = columns(&requests[0], &other, leader);
                theirs.extend(&fragility);
                for ours in &best {
                    if theirs.iter().zip(&ours.columns).any(|(theirs, ours)| theirs > ours) {
                        continue;
                    }
                    let (theirs_bears, ours_bears) = (load(&other), load(&ours.system));
                    let equal = theirs == ours.columns && theirs_bears > ours_bears - 1e-6;
                    assert!(
                        equal || theirs_bears > ours_bears + 1e-6,
                        "{} led by #{leader} beats {}: {theirs:?} against {:?}",
                        other.spec(),
                        ours.system.spec(),
                        ours.columns
                    );
                }
            }
        }
    }
}

#[test]
fn client_latency_matches_the_reference_values() {
    let file: Value = serde_json::from_str(include_str!("../data/planner.json")).expect("the file is JSON");
    let aws = table(include_str!("../data/rtt_aws.csv"));
    let gcp = table(include_str!("../data/rtt_gcp.csv"));
    let micros = |value: &Value| (value.as_f64().expect("milliseconds") * 1000.0).round() as u64;
    for scenario in file["scenarios"].as_array().expect("scenarios") {
        let table = if scenario["provider"] == "aws" { &aws } else { &gcp };
        let nodes = scenario["nodes"].as_array().expect("nodes");
        let places: Vec<&str> = nodes
            .iter()
            .map(|node| node["region"].as_str().expect("a region"))
            .collect();
        let regions: BTreeSet<&str> = places.iter().copied().collect();
        let request = PlanRequest {
            members: members(&places),
            regions: regions.iter().map(|region| (*region).to_owned()).collect(),
            round_trips: regions
                .iter()
                .map(|from| regions.iter().map(|to| table[&(*from, *to)]).collect())
                .collect(),
            ..request("aws", [1, 1, 1], losses(0, 0), losses(0, 0))
        };
        // Write each phase as an explicit list of the quorums in the reference file.
        let rule = |key: &str| {
            let quorum = |quorum: &Value| {
                let nodes = quorum.as_array().expect("a quorum").iter();
                let nodes: Vec<String> = nodes
                    .map(|index| (index.as_u64().expect("an index") + 1).to_string())
                    .collect();
                format!("all of ({})", nodes.join(", "))
            };
            scenario[key]
                .as_array()
                .expect("quorums")
                .iter()
                .map(quorum)
                .collect::<Vec<_>>()
        };
        let (phase1, phase2) = (rule("min_phase1"), rule("min_phase2"));
        if phase1.len() + phase2.len() > 60 {
            continue;
        }
        let system = format!("{} / {}", phase1.join(" or "), phase2.join(" or "));
        // The reference values are for a write that waits for the leader's reply, as every write does under leases.
        let request = PlanRequest {
            leases: true,
            ..request
        };
        let choices = evaluate(&request, &system.parse().expect("a system")).expect("safe");
        for leader in scenario["leaders"].as_array().expect("leaders") {
            let choice = choices
                .iter()
                .find(|choice| choice.region == leader["region"].as_str().expect("a region"));
            let choice = choice.expect("every region has a leader");
            assert_eq!(choice.commit, micros(&leader["commit_ms"]));
            for wait in &choice.clients {
                assert_eq!(wait.read + choice.commit, wait.write);
                assert_eq!(
                    wait.write,
                    micros(&leader["client_write_ms"][&wait.region]),
                    "{}: {}",
                    scenario["name"],
                    wait.region
                );
            }
            let mean = choice.clients.iter().map(|wait| wait.write).sum::<u64>() / choice.clients.len() as u64;
            assert!(mean.abs_diff(micros(&leader["mean_client_write_ms"])) <= 1);
        }
    }
}

/// Evaluates an outage of the nodes in `gone`. Nodes 1 and 2 are in us-east-1, 3 and 4 in eu-west-1, and 5 in
/// ap-northeast-1; node 1 leads.
fn without(system: &str, gone: &[u64]) -> OutageReport {
    let request = request("aws", [2, 2, 1], losses(0, 0), losses(0, 0));
    let gone: Vec<NodeId> = gone.iter().copied().map(NodeId).collect();
    let leadership = request.leadership_under(NodeId(1));
    outage(&request, &system.parse().expect("a system"), &leadership, &gone).expect("safe")
}

#[test]
fn the_least_reluctant_nodes_succeed_a_leader_even_if_others_would_be_faster() {
    let request = request("aws", [2, 2, 1], losses(0, 0), losses(0, 0));
    let candidates = |system: &str, home: &str, settings: [u32; 5], gone: &[u64]| {
        let settings = (1..).map(NodeId).zip(settings).collect();
        let leadership = Leadership::new(Some(NodeId(1)), home, &request.members, &settings);
        let gone: Vec<NodeId> = gone.iter().copied().map(NodeId).collect();
        let report = outage(&request, &system.parse().expect("a system"), &leadership, &gone).expect("safe");
        assert_eq!(report.leader, report.candidates.first().map(|first| first.node));
        Vec::from_iter(report.candidates.iter().map(|it| (it.node.0, it.commit / 1000)))
    };
    assert_eq!(candidates("counts 4/2", "", [0, 2, 6, 6, 6], &[1]), [(2, 70)]);
    assert_eq!(candidates("counts 4/2", "us-east-1", [9, 9, 0, 0, 0], &[1]), [(2, 70)]);
    assert_eq!(candidates("counts 4/2", "eu-west-1", [0; 5], &[1]), [(3, 0), (4, 0)]);
    assert_eq!(candidates("counts 4/2", "us-east-1", [0; 5], &[2]), [(1, 70)]);
    // Equally reluctant nodes campaign in the order of their distance from the lost leader.
    let all = candidates("counts 4/2", "", [0; 5], &[1]);
    assert_eq!(all, [(2, 70), (3, 0), (4, 0), (5, 152)]);
    let nodes = |candidates: Vec<(u64, u64)>| Vec::from_iter(candidates.into_iter().map(|it| it.0));
    assert_eq!(
        nodes(candidates("majority", "us-east-1", [0, 0, 1, 1, 0], &[1, 2])),
        [5]
    );
}

#[test]
fn the_latency_of_a_plan_after_a_failure_is_that_of_the_slowest_possible_successor() {
    for (sizes, settings) in [
        ([2, 2, 1], [0; 5]),
        ([1, 3, 1], [0, 2, 1, 1, 3]),
        ([1, 2, 2], [5, 3, 3, 3, 0]),
    ] {
        let request = PlanRequest {
            reluctance: (1..).map(NodeId).zip(settings).collect(),
            ..request("aws", sizes, losses(1, 0), losses(1, 0))
        };
        let mut choices = plan(&request).expect("possible").choices;
        choices.extend(evaluate(&request, &"counts 4/2".parse().expect("a system")).expect("safe"));
        for choice in choices {
            let leadership = request.leadership_under(choice.leader);
            let worst = [FailureDomain::Node, FailureDomain::Region]
                .map(|domain| worst_commit(&request, &choice.system, &leadership, domain).expect("safe"));
            assert_eq!(
                [choice.commit_without_node, choice.commit_without_region],
                worst,
                "{choice:?}"
            );
        }
    }
}

#[test]
fn an_outage_reports_which_operations_still_work() {
    let ever = |outage: &OutageReport| (outage.writes, outage.elections, outage.leader.map(|node| node.0));
    let every_day = without("majority", &[]);
    assert_eq!(ever(&every_day), (true, true, Some(1)));
    assert_eq!((every_day.commit, every_day.election), (Some(70_508), Some(141_016)));
    assert_eq!(every_day.quorum, [1, 2, 3].map(NodeId));
    // A far node's writes and reads need only one round trip.
    let millis = every_day
        .clients
        .iter()
        .map(|wait| (wait.write / 1000, wait.read / 1000));
    assert_eq!(millis.collect::<Vec<_>>(), [(70, 70), (70, 70), (152, 152)]);
    assert_eq!(
        every_day.electing,
        Some(FailureCounts {
            zones: 1,
            ..losses(2, 1)
        })
    );
    // Without the leader's region, the next leader is across the ocean, and no further loss is survivable.
    let region = without("majority", &[1, 2]);
    assert_eq!(ever(&region), (true, true, Some(3)));
    assert_eq!(region.quorum, [3, 4, 5].map(NodeId));
    assert_eq!(
        region.clients.iter().map(|wait| &*wait.region).collect::<Vec<_>>(),
        ["eu-west-1", "ap-northeast-1"]
    );
    assert_eq!(region.committing, Some(losses(0, 0)));
    // Commits need two nodes and elections need four. After the loss of a region, writes work only as long as the
    // leader survives.
    assert_eq!(ever(&without("counts 4/2", &[3, 4])), (true, false, Some(1)));
    assert_eq!(ever(&without("counts 4/2", &[1, 2])), (false, false, None));
    let alone = without("counts 4/2", &[2, 3, 4, 5]);
    assert_eq!((ever(&alone), alone.committing), ((false, false, Some(1)), None));
    assert_eq!(
        without("counts 4/2", &[]).hazards.len(),
        2,
        "two zones hold two nodes each"
    );
    // Without failures, the result equals that of `evaluate`.
    let request = request("aws", [2, 2, 1], losses(0, 0), losses(0, 0));
    for system in [
        "majority",
        "counts 4/2",
        "counts 2/4",
        "2 of (any@us-east-1, any@eu-west-1, any@ap-northeast-1)",
    ] {
        let (told, choices) = (
            without(system, &[]),
            evaluate(&request, &system.parse().expect("a system")).expect("safe"),
        );
        let choice = choices
            .iter()
            .find(|choice| choice.region == "us-east-1")
            .expect("it may lead there");
        assert_eq!(
            (told.commit, told.election),
            (Some(choice.commit), Some(choice.election)),
            "{system}"
        );
        assert_eq!(
            (told.clients, told.electing),
            (choice.clients.clone(), Some(choice.electing)),
            "{system}"
        );
    }
}

#[test]
fn among_equally_fast_systems_the_one_that_survives_the_most_losses_is_recommended() {
    let for_clients_at_home = |sizes| {
        let mut request = request("aws", sizes, losses(1, 0), losses(1, 0));
        request.clients = vec![ClientShare {
            region: "us-east-1".to_owned(),
            share: 1,
        }];
        recommended(&request).system
    };
    let five = for_clients_at_home([2, 2, 1]);
    assert_eq!(five.spec().to_string(), "weighted 4/4 of (1=2, 2=2, 3, 4, 5)");
    for system in [five, for_clients_at_home([2, 2, 2]), for_clients_at_home([3, 3, 3])] {
        assert!(system.is_phase2_quorum(common::set("ab")), "{}", system.spec());
        for far in &system.units(FailureDomain::Region)[1..] {
            let left = system.universe().minus(far.members);
            assert!(system.is_phase1_quorum(left), "{} without {}", system.spec(), far.name);
        }
    }
}

#[test]
fn an_impossible_request_is_explained() {
    let mut hurried = request("aws", [2, 2, 1], losses(1, 1), losses(1, 1));
    hurried.commit_within = Some(10_000);
    let said = |request: &PlanRequest| plan(request).expect_err("impossible").to_string();
    assert_eq!(
        said(&hurried),
        "to survive the loss of 1 region while electing, commits must leave the region: 70.5 ms at least, with the leader in eu-west-1; \
         the limit is 10.0 ms"
    );
    // Each requirement alone allows fast commits: tolerating the loss of a region with the leader in us-east-1, and
    // tolerating the loss of two nodes with the leader in ap-northeast-1. Together they do not.
    let mut torn = request("aws", [1, 1, 3], losses(2, 1), losses(0, 0));
    torn.round_trips = vec![
        vec![300, 10_000, 70_000],
        vec![10_000, 300, 80_000],
        vec![70_000, 80_000, 300],
    ];
    torn.commit_within = Some(20_000);
    assert!(
        said(&torn).starts_with(
            "the fastest commit with the requested fault tolerance takes 70.0 ms, with the leader in us-east-1"
        ),
        "{}",
        said(&torn)
    );
    let two = request("aws", [2, 2, 0], losses(0, 1), losses(0, 1));
    assert!(
        said(&two).contains("takes 3 regions with voters, and there are 2"),
        "{}",
        said(&two)
    );
    let mixed = request("aws", [3, 1, 1], losses(0, 1), losses(2, 0));
    assert!(
        said(&mixed).contains("would have no node in common"),
        "{}",
        said(&mixed)
    );
    let mut nowhere = request("aws", [2, 2, 1], losses(1, 0), losses(1, 0));
    nowhere.clients = vec![ClientShare {
        region: "mars".to_owned(),
        share: 1,
    }];
    assert_eq!(said(&nowhere), "there are no round trips for region mars");
}

#[test]
fn a_limit_for_commits_moves_the_leader_away_from_its_clients() {
    let regions = ["us-east-1", "eu-west-1", "eu-west-2"];
    let mut request = request_among(regions, [2, 2, 2], losses(1, 1), losses(1, 1));
    request.clients = vec![ClientShare {
        region: "us-east-1".to_owned(),
        share: 1,
    }];
    let near = plan(&request).expect("possible");
    assert_eq!(
        (&*near.choices[0].region, near.choices[0].commit),
        ("us-east-1", 70_508)
    );
    request.commit_within = Some(20_000);
    let quick = plan(&request).expect("possible");
    assert_eq!(
        (&*quick.choices[0].region, quick.choices[0].commit),
        ("eu-west-1", 10_476)
    );
    assert!(quick.choices.iter().all(|choice| choice.commit <= 20_000));
}

#[test]
fn nine_regions_of_two_nodes_each_have_a_plan() {
    let regions = ["a", "b", "c", "d", "e", "f", "g", "h", "i"];
    let places: Vec<&str> = regions.into_iter().flat_map(|region| [region; 2]).collect();
    let request = PlanRequest {
        members: members(&places),
        regions: regions.map(String::from).to_vec(),
        round_trips: (0..9_u64)
            .map(|from| (0..9).map(|to| 1_000 + 10_000 * from.abs_diff(to)).collect())
            .collect(),
        ..request("aws", [1, 1, 1], losses(1, 1), losses(1, 1))
    };
    let plan = plan(&request).expect("possible");
    // Combining all weights with all counts would give 3.5 million systems.
    assert!(plan.examined < 20_000, "{}", plan.examined);
}

#[test]
fn a_plan_is_plain_data_and_the_same_every_time() {
    let mut request = request("aws", [2, 2, 2], losses(1, 1), losses(1, 0));
    request.clients = vec![
        ClientShare {
            region: "eu-west-1".to_owned(),
            share: 3,
        },
        ClientShare {
            region: "us-east-1".to_owned(),
            share: 1,
        },
    ];
    request.reads = 90;
    request.leases = true;
    let first = plan(&request).expect("possible");
    assert_eq!(first.choices[0].region, "eu-west-1", "that is where most clients are");
    assert!(
        first
            .choices
            .iter()
            .any(|choice| matches!(&choice.reason, ChoiceReason::Led { region } if region == "us-east-1"))
    );
    let text = serde_json::to_string(&request).expect("plain data");
    let again: PlanRequest = serde_json::from_str(&text).expect("reads back");
    let second = plan(&again).expect("possible");
    assert_eq!(first, second);
    let text = serde_json::to_string(&first).expect("plain data");
    assert_eq!(serde_json::from_str::<Plan>(&text).expect("reads back"), first);
}

#[test]
fn failure_counts_round_trip_through_text() {
    for (text, losses, written) in [
        ("region", self::losses(0, 1), "1 region"),
        ("2 nodes", self::losses(2, 0), "2 nodes"),
        ("1region,2 nodes", self::losses(2, 1), "1 region and 2 nodes"),
        ("nothing", self::losses(0, 0), "nothing"),
    ] {
        assert_eq!(text.parse(), Ok(losses));
        assert_eq!(losses.to_string(), written);
        assert_eq!(written.parse(), Ok(losses));
    }
    for wrong in ["", "2", "planet", "65 nodes", "-1 nodes", "99999999999 nodes"] {
        assert!(wrong.parse::<FailureCounts>().is_err(), "{wrong}");
    }
}

/// Prints the timings for a large grid. Run it with
/// `cargo test --release -p quorum --test systems planner:: -- --ignored --nocapture`.
#[test]
#[ignore = "only prints timings"]
fn how_long_a_wide_grid_takes() {
    let proposal = common::proposal(&["r"; 36], "grid 6x6 columns/rows");
    let mut took = Vec::new();
    for _ in 0..101 {
        let begun = std::time::Instant::now();
        let configuration = Configuration::new(proposal.clone()).expect("safe");
        took.push(begun.elapsed());
        assert_eq!(configuration.universe().len(), 36);
    }
    took.sort();
    let system = Configuration::new(proposal).expect("safe");
    let one = [NodeCapacity {
        phase1: 1.0,
        phase2: 1.0,
    }; 36];
    let begun = std::time::Instant::now();
    let capacity = capacity(&system, &one, 0.0).expect("no quorum repeats a member");
    println!(
        "6x6: checked in {:?} (median of 101), its load, 1/{capacity:.0}, found in {:?}",
        took[50],
        begun.elapsed()
    );
}
