//! Systems of clauses: their meaning, their text, and the errors of invalid ones.

use proptest::prelude::*;
use quorum::minimal::minimal_quorums;
use quorum::resilience::FailureDomain;
use quorum::validity::{Intersection, intersection};
use quorum::{
    Area, Clause, Configuration, ConfigurationError, Count, NodeId, NodeSet, Phase, Proposal, QuorumSystem, SystemSpec,
};

use crate::common::{self, configuration, members, try_spec};

const REGIONS: [&str; 4] = ["x", "y", "the far \"east\"", "of"];

fn count() -> impl Strategy<Value = Count> {
    prop_oneof![
        4 => (0..4_u32).prop_map(Count::AtLeast),
        1 => Just(Count::Majority),
        1 => Just(Count::All)
    ]
}

fn clause(n: u64) -> impl Strategy<Value = Clause> {
    let area = prop::sample::select(REGIONS.to_vec()).prop_flat_map(|name| {
        let zone = prop_oneof![4 => Just(None), 1 => Just(Some(name.to_owned()))];
        zone.prop_map(move |zone| Area {
            name: name.to_owned(),
            zone,
        })
    });
    let leaf = prop_oneof![
        3 => (1..=n).prop_map(|node| Clause::Node(NodeId(node))),
        1 => (count(), area).prop_map(|(count, area)| Clause::Within { count, area }),
    ];
    leaf.prop_recursive(3, 16, 4, |inner| {
        let weight = prop_oneof![4 => Just(1_u32), 1 => 2..4_u32];
        (count(), proptest::collection::vec((weight, inner), 1..5)).prop_map(|(count, of)| Clause::Of { count, of })
    })
}

fn system(n: u64) -> impl Strategy<Value = SystemSpec> {
    let list = || proptest::collection::vec((1..4_u32, clause(n)), 1..5);
    prop_oneof![
        3 => clause(n).prop_map(|phase2| SystemSpec::Rules { phase1: None, phase2 }),
        2 => (clause(n), clause(n)).prop_map(|(one, phase2)| SystemSpec::Rules { phase1: Some(one), phase2 }),
        1 => (proptest::option::of(count()), count(), list())
            .prop_map(|(phase1, phase2, of)| SystemSpec::Weighted { phase1, phase2, of }),
    ]
}

fn regions_and_system() -> impl Strategy<Value = (Vec<&'static str>, SystemSpec)> {
    let region = prop::sample::select(REGIONS.to_vec());
    proptest::collection::vec(region, 1..=7).prop_flat_map(|regions| {
        let n = regions.len() as u64;
        (Just(regions), system(n))
    })
}

/// A naive evaluation of a clause; `None` if it is invalid.
fn holds(regions: &[&str], clause: &Clause, bits: u64) -> Option<bool> {
    match clause {
        Clause::Node(node) => Some(bits >> (node.0 - 1) & 1 == 1),
        Clause::Within { count, area } => {
            let voters: Vec<(u32, bool)> = (0..)
                .zip(regions)
                .filter(|(_, region)| **region == area.name)
                .map(|(index, _)| (1, bits >> index & 1 == 1))
                .collect();
            enough(*count, &voters)
        }
        Clause::Of { count, of } => enough(*count, &each(regions, of, bits)?),
    }
}

fn each(regions: &[&str], of: &[(u32, Clause)], bits: u64) -> Option<Vec<(u32, bool)>> {
    of.iter()
        .map(|(weight, clause)| Some((*weight, holds(regions, clause, bits)?)))
        .collect()
}

fn enough(count: Count, of: &[(u32, bool)]) -> Option<bool> {
    let total: u32 = of.iter().map(|(weight, _)| weight).sum();
    let wanted = match count {
        Count::AtLeast(count) => count,
        Count::Majority => total / 2 + 1,
        Count::All => total,
    };
    let reached: u32 = of.iter().filter(|(_, holds)| *holds).map(|(weight, _)| weight).sum();
    (1..=total).contains(&wanted).then_some(reached >= wanted)
}

/// Returns whether `bits` hold a quorum of each phase.
fn meaning(regions: &[&str], spec: &SystemSpec, bits: u64) -> Option<[bool; 2]> {
    let all = (1 << regions.len()) - 1;
    let (phase1, phase2): (Option<Option<bool>>, _) = match spec {
        SystemSpec::Rules { phase1, phase2 } => (
            phase1.as_ref().map(|clause| holds(regions, clause, bits)),
            holds(regions, phase2, bits),
        ),
        SystemSpec::Weighted { phase1, phase2, of } => {
            let each = each(regions, of, bits)?;
            (phase1.map(|count| enough(count, &each)), enough(*phase2, &each))
        }
        _ => unreachable!("a system of clauses"),
    };
    let phase1 = match phase1 {
        Some(phase1) => phase1?,
        None => {
            let [_, rest] = meaning(regions, &phase2_twice(spec), all & !bits)?;
            !rest
        }
    };
    Some([phase1, phase2?])
}

/// Returns the same system with phase 2 for both phases, to test phase 2 alone.
fn phase2_twice(spec: &SystemSpec) -> SystemSpec {
    match spec.clone() {
        SystemSpec::Rules { phase2, .. } => SystemSpec::Rules {
            phase1: Some(phase2.clone()),
            phase2,
        },
        SystemSpec::Weighted { phase2, of, .. } => SystemSpec::Weighted {
            phase1: Some(phase2),
            phase2,
            of,
        },
        other => other,
    }
}

fn config() -> ProptestConfig {
    ProptestConfig {
        cases: 512,
        failure_persistence: None,
        rng_seed: prop::test_runner::RngSeed::Fixed(18),
        ..ProptestConfig::default()
    }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn clauses_agree_with_a_naive_evaluation((regions, spec) in regions_and_system()) {
        let n = regions.len();
        let sets = 0..1_u64 << n;
        let meant: Option<Vec<[bool; 2]>> = sets.clone().map(|bits| meaning(&regions, &spec, bits)).collect();
        match (try_spec(&regions, spec.clone()), meant) {
            (Ok(configuration), Some(meant)) => {
                for (bits, meant) in sets.zip(meant) {
                    let is = Phase::BOTH.map(|phase| configuration.is_quorum(phase, NodeSet::from_bits(bits)));
                    prop_assert_eq!(is, meant, "{} for {:#b}", spec, bits);
                }
                let binary = postcard::to_vec(&configuration).expect("a configuration can be written");
                prop_assert_eq!(&postcard::from_bytes::<Configuration>(&binary).expect("and read"), &configuration);
                let toml = toml::to_string(&configuration).expect("a configuration can be written");
                prop_assert_eq!(toml::from_str::<Configuration>(&toml).expect("and read"), configuration);
            }
            (Ok(_), None) => panic!("{spec} over {regions:?} makes no sense"),
            (Err(faults), meant) => match faults.as_slice() {
                [ConfigurationError::Clause { .. }] => prop_assert!(meant.is_none(), "{}: {}", spec, faults),
                [ConfigurationError::Idle { .. }] => {}
                [ConfigurationError::Disjoint { phase1, phase2 }] => {
                    let meant = meant.expect("it makes sense");
                    let bits = |who: &[quorum::MemberRef]| who.iter().fold(0_usize, |set, member| set | 1 << member.position);
                    prop_assert!(meant[bits(phase1)][0] && meant[bits(phase2)][1] && bits(phase1) & bits(phase2) == 0);
                }
                _ => panic!("{spec} over {regions:?}: {faults}"),
            },
        }
    }

    #[test]
    fn clauses_round_trip((_, spec) in regions_and_system()) {
        let text = spec.to_string();
        prop_assert_eq!(text.parse::<SystemSpec>(), Ok(spec.clone()), "{}", text);
        let binary = postcard::to_vec(&spec).expect("a text");
        prop_assert_eq!(postcard::from_bytes::<SystemSpec>(&binary).expect("reads back"), spec);
    }
}

#[test]
fn operators_and_lists_are_equivalent() {
    for (text, written) in [
        ("1 and 2 or 3", "any of (all of (1, 2), 3)"),
        ("(1 or 2) and (3)", "all of (any of (1, 2), 3)"),
        ("  1@x/all@\"x\" ", "any@x / all@x"),
        ("majority of (1=2, any@x:a)", "majority of (1=2, any@x:a)"),
        ("weighted 3/2 of (1=2, 2, 3)", "weighted 3/2 of (1=2, 2, 3)"),
        ("weighted majority of (1=2, 2, 3)", "weighted majority of (1=2, 2, 3)"),
    ] {
        let spec: SystemSpec = text.parse().unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(spec.to_string(), written);
    }
}

#[test]
fn the_phase_that_is_left_out_is_the_loosest_that_is_safe() {
    let regions = ["us", "us", "eu", "eu", "ap"];
    let system = configuration(&regions, "2 of (any@us, any@eu, any@ap)");
    // Any two whole regions intersect every set with one node in each of two regions.
    let smallest = minimal_quorums(&system.rule(Phase::One), 100).expect("few");
    let words = common::words(smallest);
    assert_eq!(words, ["abcd", "abe", "cde"]);
    assert_eq!(
        configuration(&["r"; 5], "weighted 2 of (1, 2, 3, 4, 5)").smallest_quorum(Phase::One),
        Ok(4)
    );
}

/// Returns the error for a configuration file with this system and members `a` to `e` in `us`, `us`, `eu`, `eu`, `ap`,
/// where `e` is a learner.
fn error_message(system: &str) -> String {
    let mut text = format!("system = {}\n", toml::Value::from(system));
    for (node, region) in (1..).zip(["us", "us", "eu", "eu", "ap"]) {
        let name = char::from(b'a' + node - 1);
        let role = if node == 5 { "learner" } else { "voter" };
        text += &format!(
            "[[member]]\nnode = {node}\nname = \"{name}\"\nregion = \"{region}\"\nzone = \"z{}\"\naddress = \"h:{node}\"\nrole = \"{role}\"\n",
            node % 2
        );
    }
    match toml::from_str::<Proposal>(&text) {
        Err(error) => error.message().to_owned(),
        Ok(proposal) => Configuration::new(proposal).expect_err(system).to_string(),
    }
}

#[test]
fn an_error_marks_its_position() {
    for (system, reason, marked) in [
        ("2 of (any@us, any@mars)", "there are voters in us, eu", "any@mars"),
        ("2 of (a, b, f)", "no member has the name \"f\"", "f"),
        ("a and 9", "node 9 is not a member", "9"),
        ("2 of (a, e, c)", "e is a learner", "e"),
        ("a or 3@eu", "needs 3 voters in eu, which has only 2", "3@eu"),
        (
            "a or any@z1",
            "z1 is a zone in us and in eu: add the region, as in \"us:z1\"",
            "any@z1",
        ),
        (
            "a and 3 of (b, c)",
            "3 cannot be reached: the weights add up to only 2",
            "3 of (b, c)",
        ),
        ("0 of (a, b)", "the count must be at least 1", "0 of (a, b)"),
        ("2 of (a, b c)", "expected \",\"", "c"),
        ("2 of (a=0, b)", "a weight must be a positive number", "0"),
        ("2 of (a, b", "expected \",\"", ""),
        ("a b", "expected \"and\", \"or\", or \"/\"", "b"),
        ("a / b / c", "a system has at most two rules", "/"),
        ("2 or", "expected a node", ""),
        ("us@2", "expected a count before \"@\"", "us"),
        ("any@", "expected a region or a zone after \"@\"", ""),
        ("any@\"us", "the closing quote is missing", "\""),
        ("weighted a=2", "expected the required weight", "a"),
        ("weighted 5 of (a, b, c, d)", "5 cannot be reached", "5 of (a, b, c, d)"),
    ] {
        let message = error_message(system);
        assert!(message.contains(reason), "{system}: {message}");
        let lines: Vec<&str> = message.lines().collect();
        let [.., shown, marks] = lines[..] else {
            panic!("{message}")
        };
        assert_eq!(shown, format!("    {system}"), "{message}");
        let from = marks.find('^').expect("a mark");
        let place = shown.get(from..marks.len().min(shown.len())).unwrap_or("");
        assert_eq!(place, marked, "{message}");
    }
    assert_eq!(
        error_message("any of (a, b)"),
        "the rules leave out c and d: name each voter, or its region, in a rule, or make it a learner"
    );
    assert!(
        error_message("all@us / all@eu").starts_with("the rules leave out")
            || error_message("all@us / all@eu").contains("disjoint")
    );
    let long = format!("any of ({}, mars)", vec!["a"; 300].join(", "));
    let message = error_message(&long);
    assert!(message.lines().all(|line| line.chars().count() < 120), "{message}");
    assert!(message.contains(", a, a, mars)"), "{message}");
}

#[test]
fn oversized_texts_are_rejected() {
    for text in [
        "(".repeat(100_000),
        "2 of (".repeat(100_000),
        format!("{}1{}", "any of (".repeat(20), ")".repeat(20)),
        vec!["1"; 5_000].join(" or "),
        format!("any@{}", "x".repeat(100_000)) + "\"",
    ] {
        assert!(text.parse::<SystemSpec>().is_err(), "{}", &text[..20]);
    }
    // A short text can expand to too many terms once its regions are resolved to members.
    let all = vec!["any@r"; 900].join(" or ");
    let refused = try_spec(&["r"; 64], all.parse().expect("a system")).expect_err("too large");
    assert!(refused.to_string().contains("more than 4096 terms"), "{refused}");
}

/// Returns the text of Maekawa's grid, in which a quorum is a cross: one row together with one column. For a side of 3,
/// expanding the dual gives 5^9 combinations.
fn crosses(side: usize) -> String {
    let cell = |row: usize, column: usize| (row * side + column + 1).to_string();
    let cross = |at: usize| {
        let (row, column) = (at / side, at % side);
        let line = (0..side).map(|other| cell(row, other));
        let rest = (0..side).filter(|other| *other != row).map(|other| cell(other, column));
        format!("({})", line.chain(rest).collect::<Vec<_>>().join(" and "))
    };
    (0..side * side).map(cross).collect::<Vec<_>>().join(" or ")
}

#[test]
fn a_node_may_occur_many_times() {
    let spec = crosses(3);
    let grid = configuration(&["r"; 9], &spec);
    // A phase 1 quorum must intersect every cross, which takes three cells.
    assert_eq!(grid.smallest_quorum(Phase::One), Ok(3));
    assert_eq!(grid.smallest_quorum(Phase::Two), Ok(5));
    let crosses_meet = configuration(&["r"; 9], &format!("{spec} / {spec}"));
    assert_eq!(
        crosses_meet
            .tolerance(Phase::Two, FailureDomain::Node)
            .expect("answered")
            .survives,
        2
    );
    let (rule, universe) = (grid.rule(Phase::Two), grid.universe());
    let quorums = minimal_quorums(&rule.dual(), 1 << 20).expect("reduced on the way");
    let oracle = common::Oracle::of_rule(9, &rule.dual());
    assert_eq!(quorums.len(), oracle.minimal().len());
    assert!(matches!(intersection(universe, &rule, &rule), Intersection::Always(_)));
    let large = configuration(&["r"; 25], &crosses(5));
    assert_eq!(large.smallest_quorum(Phase::Two), Ok(9));
    assert_eq!(
        large
            .tolerance(Phase::Two, FailureDomain::Node)
            .expect("answered")
            .survives,
        4
    );
}

#[test]
fn members_are_counted_where_they_are() {
    let before = configuration(
        &["us", "us", "eu", "eu", "ap"],
        "2 of (majority@us, majority@eu, majority@ap)",
    );
    let mut after = before.proposal().clone();
    after.members = members(&["us", "us", "eu", "eu", "ap", "us"]);
    let after = Configuration::new(after).expect("still safe");
    assert!(after.is_phase2_quorum([0, 5, 4].into_iter().collect()));
    assert!(!after.is_phase2_quorum([0, 4].into_iter().collect()));
    let mut stranger = before.proposal().clone();
    stranger.members = members(&["us", "us", "eu", "eu", "ap", "sa"]);
    let refused = Configuration::new(stranger).expect_err("no voter is in sa").to_string();
    assert!(refused.starts_with("the rules leave out f"), "{refused}");
}
