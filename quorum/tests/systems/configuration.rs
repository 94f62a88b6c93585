//! Configurations in files and texts, and their properties.

use quorum::resilience::FailureDomain;
use quorum::validity::{Intersection, ProofMethod, intersection};
use quorum::{
    Configuration, ConfigurationError, Epoch, GridLayout, GridQuorum, Incarnation, NodeId, NodeSet, Phase, Proposal,
    QuorumSystem, Role, SystemSpec, ZoneCount,
};

use crate::common::{configuration, members, proposal, set};

const FILE: &str = r#"
system = "counts 4/2"

[[member]]
name = "b"
node = 2
region = "us-east-1"
address = "10.0.0.2:7400"

[[member]]
name = "a"
node = 1
region = "us-east-1"
zone = "us-east-1a"
address = "10.0.0.1:7400"
client_url = "http://10.0.0.1:2379"

[[member]]
name = "c"
node = 3
region = "eu-west-1"
address = "[2001:db8::3]:7400"

[[member]]
name = "d"
node = 4
incarnation = 2
region = "eu-west-1"
address = "d.example:7400"

[[member]]
name = "e"
node = 5
region = "ap-south-1"
address = "10.0.0.5:7400"

[[member]]
name = "l"
node = 6
region = "ap-south-1"
address = "10.0.0.6:7400"
role = "learner"
"#;

#[test]
fn a_file_with_defaults_is_a_configuration() {
    let proposal: Proposal = toml::from_str(FILE).expect("the file can be read");
    assert_eq!((proposal.epoch, proposal.alpha), (Epoch(1), 256));
    let configuration = Configuration::new(proposal).expect("the file is valid");
    let names: Vec<&str> = configuration
        .members()
        .iter()
        .map(|member| member.name.as_str())
        .collect();
    assert_eq!(names, ["a", "b", "c", "d", "e", "l"], "sorted by node number");
    assert_eq!(configuration.members()[0].zone, "us-east-1a");
    assert_eq!(
        configuration.members()[1].zone,
        "us-east-1",
        "the zone is the region unless given"
    );
    assert_eq!(configuration.universe(), NodeSet::first(5));
    assert!(configuration.is_voter(4) && !configuration.is_voter(5) && !configuration.is_voter(64));
    assert_eq!(configuration.index_of(NodeId(4), Incarnation(2)), Some(3));
    assert_eq!(
        configuration.index_of(NodeId(4), Incarnation(1)),
        None,
        "an earlier incarnation is not a member"
    );
    assert_eq!(
        configuration.index_of(NodeId(6), Incarnation(1)),
        Some(5),
        "learners are members"
    );
    assert_eq!(configuration.index_of(NodeId(7), Incarnation(1)), None);
    assert!(
        configuration
            .member(NodeId(4))
            .is_some_and(|member| member.incarnation == Incarnation(2))
    );
    assert!(
        !configuration.is_phase2_quorum(NodeSet::single(0) | NodeSet::single(5)),
        "a learner is not counted"
    );
    assert!(configuration.is_phase2_quorum(NodeSet::single(0) | NodeSet::single(4)));
}

#[test]
fn a_grid_in_a_file_names_members_as_text_or_as_a_table() {
    let file = |system: &str| FILE.replacen("system = \"counts 4/2\"", system, 1);
    let expected = SystemSpec::Grid {
        cells: vec![
            vec![Some(NodeId(1)), Some(NodeId(2)), Some(NodeId(3))],
            vec![Some(NodeId(4)), Some(NodeId(5)), None],
        ],
        phase1: GridQuorum::Column,
        phase2: GridQuorum::Row,
    };
    for system in [
        r#"system = "grid [a b c | d 5 -] columns/rows""#,
        r#"system = { grid = { rows = [["a", "b", "c"], ["d", 5, ""]], phase1 = "column", phase2 = "row" } }"#,
    ] {
        let proposal: Proposal = toml::from_str(&file(system)).expect("the file can be read");
        assert_eq!(proposal.system, expected, "{system}");
        let configuration = Configuration::new(proposal).expect("the grid is valid");
        assert!(configuration.is_phase2_quorum(set("abc")), "the full row");
        assert!(
            !configuration.is_phase2_quorum(set("de")),
            "a row with a dead cell misses column 3, so it is no quorum"
        );
        assert!(configuration.is_phase1_quorum(set("ad")) && !configuration.is_phase1_quorum(set("c")));
        assert_eq!(configuration.spec().to_string(), "grid [1 2 3 | 4 5 -] columns/rows");
    }
    let unknown = toml::from_str::<Proposal>(&file(r#"system = "grid [a b x | d y -] columns/rows""#));
    let error = unknown.expect_err("x and y are no members").to_string();
    assert!(
        error.contains(r#"the grid names "x", "y", but no member has that name"#),
        "{error}"
    );
    for (system, expected) in [
        (
            "system = { counts = { phase1 = 4, phase2 = 2 } }",
            SystemSpec::Counts { phase1: 4, phase2: 2 },
        ),
        (
            "system = { zones = { phase1 = { zones = 2, members = 1 }, phase2 = { zones = 3, members = 1 } } }",
            SystemSpec::Zones {
                phase1: ZoneCount { zones: 2, members: 1 },
                phase2: ZoneCount { zones: 3, members: 1 },
            },
        ),
    ] {
        let proposal: Proposal = toml::from_str(&file(system)).expect("the file can be read");
        assert_eq!(proposal.system, expected);
    }
    for mistake in [
        "alhpa = 3",
        "system = \"counts 4\"",
        "system = { counts = { phase1 = 4, phase3 = 1 } }",
        "system = 3",
    ] {
        assert!(toml::from_str::<Proposal>(&file(mistake)).is_err(), "{mistake}");
    }
}

#[test]
fn systems_are_written_as_they_are_read() {
    let counts = SystemSpec::Counts { phase1: 4, phase2: 2 };
    let size = GridLayout::Size { rows: 3, columns: 2 };
    for (text, spec) in [
        ("majority", SystemSpec::Majority),
        ("counts 4/2", counts.clone()),
        (
            "zones 2x1/2x2",
            SystemSpec::Zones {
                phase1: ZoneCount { zones: 2, members: 1 },
                phase2: ZoneCount { zones: 2, members: 2 },
            },
        ),
        (
            "grid 3x2 columns/rows",
            SystemSpec::GridOf {
                layout: size,
                phase1: GridQuorum::Column,
                phase2: GridQuorum::Row,
            },
        ),
        (
            "grid regions each-row/rows",
            SystemSpec::GridOf {
                layout: GridLayout::Regions,
                phase1: GridQuorum::EachRow,
                phase2: GridQuorum::Row,
            },
        ),
        (
            "grid [1 - | 2 3] each-column/columns",
            SystemSpec::Grid {
                cells: vec![vec![Some(NodeId(1)), None], vec![Some(NodeId(2)), Some(NodeId(3))]],
                phase1: GridQuorum::EachColumn,
                phase2: GridQuorum::Column,
            },
        ),
    ] {
        assert_eq!(text.parse(), Ok(spec.clone()), "{text}");
        assert_eq!(spec.to_string(), text);
    }
    assert_eq!("  counts   4 / 2 ".parse(), Ok(counts));
    for (text, reason) in [
        ("", "is not a quorum system"),
        ("most", "\"most\" is not a quorum system"),
        ("majority of 3", "expected a list in brackets"),
        ("counts 4", "\"4\" is not of the form \"phase 1/phase 2\""),
        ("counts -1/2", "\"-1\" is not a number from 1"),
        ("counts +1/2", "\"+1\" is not a number from 1"),
        ("counts 4294967296/2", "is not a number from 1 to 4294967295"),
        ("zones 2/1", "\"2\" is not of the form \"2x3\""),
        ("grid 3x3", "does not say which lines are quorums"),
        ("grid 3x3 diagonals/rows", "\"diagonals\" is not a kind of grid quorum"),
        ("grid [1 2 | 3 4 rows/columns", "no closing"),
        (
            "grid [a b] rows/columns",
            "the grid names \"a\", \"b\", but no member has that name",
        ),
        (
            "grid [+1 2] rows/columns",
            "the grid names \"+1\", but no member has that name",
        ),
    ] {
        let error = text.parse::<SystemSpec>().expect_err(text).to_string();
        assert!(error.contains(reason), "{text}: {error}");
    }
}

#[test]
fn large_systems_are_proven_by_their_shape() {
    let eight_regions: Vec<String> = (0..64).map(|index| format!("r{}", index / 8)).collect();
    let regions: Vec<&str> = eight_regions.iter().map(String::as_str).collect();
    for spec in [
        "majority",
        "counts 60/5",
        "grid 8x8 columns/rows",
        "grid regions each-row/rows",
        "grid 8x8 each-column/columns",
        "zones 5x5/4x4",
        "zones 8x1/1x8",
    ] {
        let configuration = configuration(&regions, spec);
        let universe = configuration.universe();
        let answer = intersection(
            universe,
            &configuration.rule(Phase::One),
            &configuration.rule(Phase::Two),
        );
        assert_eq!(answer, Intersection::Always(ProofMethod::Structure), "{spec}");
        for phase in Phase::BOTH {
            for domain in FailureDomain::ALL {
                configuration
                    .tolerance(phase, domain)
                    .unwrap_or_else(|error| panic!("{spec}: {phase}, {domain}: {error}"));
            }
        }
    }
    for (spec, total) in [
        ("counts 32/32", 64),
        ("zones 4x5/4x5", 40),
        ("zones 5x5/4x3", 37),
        ("zones 8x1/8x7", 64),
    ] {
        let faults = Configuration::new(proposal(&regions, spec)).expect_err(spec);
        let [ConfigurationError::Disjoint { phase1, phase2 }] = faults.as_slice() else {
            panic!("{spec}: {faults}")
        };
        assert!(phase1.iter().all(|member| !phase2.contains(member)), "{spec}");
        assert!(
            phase1.len() + phase2.len() <= total,
            "{spec}: {} and {}",
            phase1.len(),
            phase2.len()
        );
    }
}

#[test]
fn zones_of_one_name_in_two_regions_are_two_zones() {
    let mut two = proposal(&["x", "x", "y", "y"], "zones 1x2/2x1");
    for member in &mut two.members {
        member.zone = "1".into();
    }
    let configuration = Configuration::new(two).expect("two zones");
    let names: Vec<String> = configuration
        .units(FailureDomain::Zone)
        .into_iter()
        .map(|unit| unit.name)
        .collect();
    assert_eq!(names, ["x/1", "y/1"]);
}

#[test]
fn data_on_one_disk_or_in_one_zone_is_a_hazard() {
    let describe = |regions: &[&str], spec: &str| {
        configuration(regions, spec)
            .hazards()
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join("\n")
    };
    assert_eq!(describe(&["x", "y", "z"], "majority"), "");
    assert_eq!(
        describe(&["x", "x", "y"], "majority"),
        "phase 2 quorum {a, b} lies within one zone: losing x can lose acknowledged data"
    );
    assert_eq!(
        describe(&["x", "y"], "counts 2/1"),
        "phase 2 quorum {a} lies within one node: losing a can lose acknowledged data\nphase 2 quorum {b} lies within one \
         node: losing b can lose acknowledged data"
    );
    assert_eq!(describe(&["x", "x", "y", "y"], "zones 1x2/2x1"), "");
}

#[test]
fn data_in_one_region_of_several_is_a_hazard_although_zones_differ() {
    let describe = |regions: &[&str]| {
        let mut apart = proposal(regions, "majority");
        for member in &mut apart.members {
            member.zone.clone_from(&member.name);
        }
        let configuration = Configuration::new(apart).expect("safe");
        assert_eq!(configuration.hazards(), []);
        let hazards = configuration.hazards_with_regions();
        hazards.iter().map(ToString::to_string).collect::<String>()
    };
    assert_eq!(describe(&["x", "y", "z"]), "");
    assert_eq!(
        describe(&["x", "x", "y"]),
        "phase 2 quorum {a, b} lies within one region: losing x can lose acknowledged data"
    );
    assert_eq!(describe(&["x", "x", "x"]), "", "no quorum system could help");
}

#[test]
fn fingerprints_tell_configurations_apart() {
    let base = proposal(&["x", "y", "z"], "majority");
    let fingerprint = |change: &dyn Fn(&mut Proposal)| {
        let mut changed = base.clone();
        change(&mut changed);
        Configuration::new(changed).expect("still valid").fingerprint()
    };
    let all = [
        fingerprint(&|_| {}),
        fingerprint(&|p| p.epoch = Epoch(2)),
        fingerprint(&|p| p.alpha = 17),
        fingerprint(&|p| p.system = SystemSpec::Counts { phase1: 2, phase2: 2 }),
        fingerprint(&|p| p.members[0].incarnation = Incarnation(2)),
        fingerprint(&|p| p.members[0].zone = "x2".into()),
        fingerprint(&|p| p.members[0].address = "10.0.0.9:7400".into()),
        fingerprint(&|p| p.members[2].role = Role::Learner),
        fingerprint(&|p| drop(p.members.pop())),
    ];
    for (index, one) in all.iter().enumerate() {
        assert!(!all[..index].contains(one), "{index}");
    }
    // Nodes of different versions compare this number: it must never change. The expected value was computed independently from the definition.
    assert_eq!(
        all[0], 7_049_726_152_551_326_751,
        "the fingerprint of the reference configuration"
    );
}

/// The expected values come from release b2ec926, whose nodes compare fingerprints with this build and read its
/// configurations.
#[test]
fn released_systems_keep_their_text_encoding_and_fingerprint() {
    let regions = ["us", "us", "eu", "eu", "ap", "ap"];
    for (spec, fingerprint, encoding) in [
        ("majority", 0x158f_274a_1f60_c6d6, 0x7530_337a_c1ff_2bea),
        ("counts 4/3", 0x3d43_7c05_18f8_a257, 0x7c62_c926_c565_b0df),
        ("zones 2x1/2x2", 0x82b0_313d_eb40_810e, 0xf4a6_94f4_442d_686f),
        ("grid 3x2 columns/rows", 0xe3cd_6f6d_87c7_6c53, 0x8625_27fd_0fa7_b99c),
        (
            "grid regions each-row/rows",
            0x93bc_0d0f_23f9_1d44,
            0xafe5_ec31_9d22_3922,
        ),
        ("grid zones rows/each-row", 0x4b16_5c8b_5a47_b844, 0x780b_15a1_f4b1_f150),
        (
            "grid [1 2 - | 3 4 5 | 6] each-row/rows",
            0x4d9f_f2c3_983b_ce65,
            0xdf20_a85e_e0ec_97c5,
        ),
    ] {
        let configuration = configuration(&regions, spec);
        assert_eq!(configuration.spec().to_string(), spec);
        assert!(configuration.spec().is_simple());
        assert_eq!(configuration.fingerprint(), fingerprint, "{spec}");
        let bytes = postcard::to_vec(&configuration).expect("a configuration can be written");
        let fnv = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        assert_eq!(bytes.iter().fold(0xcbf2_9ce4_8422_2325, fnv), encoding, "{spec}");
    }
}

#[test]
fn node_sets_are_bit_masks() {
    assert_eq!(NodeSet::first(64).len(), 64);
    assert_eq!(NodeSet::first(0), NodeSet::EMPTY);
    let mut set: NodeSet = [5, 1, 63, 1].into_iter().collect();
    assert_eq!(set.iter().collect::<Vec<_>>(), [1, 5, 63]);
    assert_eq!(set.iter().len(), 3);
    assert!(set.insert(2) && !set.insert(2) && set.remove(63) && !set.remove(63) && !set.remove(200));
    assert!(!set.contains(200));
    assert_eq!(format!("{set:?}"), "{1, 2, 5}");
    assert_eq!(NodeSet::first(6).minus(set) | set, NodeSet::first(6));
    assert!((NodeSet::first(6).minus(set) & set).is_empty());
}

#[test]
fn members_are_read_with_defaults() {
    let [member] = &members(&["r"])[..] else {
        panic!("one member")
    };
    let json = r#"{"node":1,"name":"a","region":"r","address":"10.0.0.1:7400"}"#;
    assert_eq!(
        &serde_json::from_str::<quorum::Member>(json).expect("defaults fill the rest"),
        member
    );
    assert!(
        serde_json::from_str::<quorum::Member>(r#"{"node":1,"name":"a","region":"r"}"#).is_err(),
        "no address"
    );
    let binary = postcard::to_vec(member).expect("a member can be written");
    assert_eq!(
        &postcard::from_bytes::<quorum::Member>(&binary).expect("and read"),
        member
    );
}
