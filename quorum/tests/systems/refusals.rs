//! Invalid configurations, and the errors that an administrator gets.

use quorum::{
    Configuration, ConfigurationError, Epoch, ErrorLocation, Incarnation, NodeId, NodeSet, Proposal, QuorumSystem,
    Role, Rule, RuleError, RuleSystem, SystemSpec,
};

use crate::common::{configuration, proposal};

fn error_message(proposal: Proposal) -> String {
    Configuration::new(proposal)
        .expect_err("the proposal is not valid")
        .to_string()
}

#[test]
fn disjoint_quorums_are_named_with_their_regions() {
    let regions = ["us-east-1", "us-east-1", "eu-west-1", "ap"];
    assert_eq!(
        error_message(proposal(&regions, "counts 2/2")),
        "phase 1 quorum {a (us-east-1), b (us-east-1)} and phase 2 quorum {c (eu-west-1), d (ap)} are disjoint: a leader \
         elected by the first can miss a value chosen by the second"
    );
    // With six nodes in two rows, a column has 2 nodes and a row has 3. Every column intersects every row, but
    // arbitrary sets of 2 and 3 nodes can be disjoint.
    configuration(&["r"; 6], "grid 2x3 columns/rows");
    assert!(error_message(proposal(&["r"; 6], "counts 2/3")).contains("are disjoint"));
    assert!(
        error_message(proposal(&["r"; 6], "grid 2x3 rows/rows"))
            .starts_with("phase 1 quorum {a (r), b (r), c (r)} and")
    );
}

#[test]
fn all_errors_are_reported_with_their_locations() {
    let mut wrong = proposal(&["x", "x", "y"], "majority");
    wrong.epoch = Epoch(0);
    wrong.alpha = 0;
    wrong.system = SystemSpec::Counts { phase1: 0, phase2: 4 };
    wrong.members[0].name = "12".into();
    wrong.members[1].incarnation = Incarnation(0);
    wrong.members[1].region = String::new();
    wrong.members[2].address = "10.0.0.3".into();
    let faults = Configuration::new(wrong).expect_err("nothing about it is right");
    let lines: Vec<String> = faults.to_string().lines().map(str::to_string).collect();
    assert_eq!(
        lines,
        [
            "the epoch is 0, epochs count from 1",
            "alpha is 0, it must be from 1 to 65536",
            "\"12\" is not a name for a member: use letters, digits, \"-\", \"_\" and \".\", start with a letter or digit, \
             and do not use digits only",
            "b: incarnation is 0, it must be 1 or more",
            "b: region is empty",
            "c: the address \"10.0.0.3\" is not of the form host:port",
            "a phase 1 quorum of 0 voters: the empty set must not be a quorum",
            "a phase 2 quorum needs 4 voters, but there are only 3",
        ]
    );
    let places: Vec<ErrorLocation> = faults.iter().map(|fault| fault.locations()[0]).collect();
    let member = |position, key| ErrorLocation::Member { position, key };
    assert_eq!(
        places,
        [
            ErrorLocation::Key("epoch"),
            ErrorLocation::Key("alpha"),
            member(0, "name"),
            member(1, "incarnation"),
            member(1, "region"),
            member(2, "address"),
            ErrorLocation::Key("system"),
            ErrorLocation::Key("system"),
        ]
    );
}

#[test]
fn members_share_no_number_name_or_address() {
    // The grid is not validated, because two members have node ID 1, which makes its cells ambiguous.
    let mut wrong = proposal(&["x", "y", "z"], "grid [1 2 3] rows/columns");
    wrong.members[2].node = NodeId(1);
    wrong.members[1].name = "c".into();
    wrong.members[1].address = wrong.members[0].address.clone();
    assert_eq!(
        error_message(wrong),
        "2 members have the node 1: a and c\n2 members have the name c: c and c\n2 members have the address \
         10.0.0.1:7400: a and c"
    );
}

#[test]
fn limits_are_enforced() {
    let many = ["r"; 65];
    let mut wrong = proposal(&many, "majority");
    for (port, member) in (1..).zip(&mut wrong.members) {
        member.address = format!("h:{port}");
    }
    assert_eq!(error_message(wrong.clone()), "there are 65 members, the maximum is 64");
    wrong.members.pop();
    let largest = Configuration::new(wrong).expect("64 members are fine");
    assert!(largest.is_phase1_quorum(NodeSet::first(33)) && !largest.is_phase1_quorum(NodeSet::first(32)));
    let mut wrong = proposal(&["r"], "majority");
    wrong.alpha = 65_537;
    assert_eq!(
        error_message(wrong.clone()),
        "alpha is 65537, it must be from 1 to 65536"
    );
    wrong.alpha = 65_536;
    wrong.members[0].role = Role::Learner;
    assert_eq!(
        error_message(wrong.clone()),
        "no member is a voter: at least one must be able to lead and vote"
    );
    wrong.members.clear();
    assert_eq!(
        error_message(wrong),
        "no member is a voter: at least one must be able to lead and vote"
    );
    for (region, fault) in [
        ("r\u{1b}[2J", true),
        (&"r".repeat(256), true),
        (&"r".repeat(255), false),
    ] {
        let mut odd = proposal(&["r"], "majority");
        odd.members[0].region = region.into();
        let message = Configuration::new(odd).err().map(|faults| faults.to_string());
        let expected = "node 1: region has control characters or is longer than 255 bytes";
        assert_eq!(message.as_deref(), fault.then_some(expected), "{region}");
    }
    for address in ["h:0", "h:65536", "h", ":1", "a b:1", "h:+1"] {
        let mut wrong = proposal(&["r"], "majority");
        wrong.members[0].address = address.into();
        assert!(
            error_message(wrong).contains("is not of the form host:port"),
            "{address}"
        );
    }
}

#[test]
fn a_grid_must_hold_every_voter_once() {
    let regions = ["r"; 4];
    let wide = format!("grid [{}] columns/rows", "1 ".repeat(65));
    for (spec, reason) in [
        (
            "grid 2x3 columns/rows",
            "a grid of 2 rows and 3 columns does not hold 4 voters exactly",
        ),
        ("grid 65536x65536 columns/rows", "does not hold 4 voters exactly"),
        (
            "grid [1 2 | 3 9] columns/rows",
            "row 2, column 2 of the grid holds node 9, which is not a member",
        ),
        (
            "grid [1 2 | 3 9] columns/rows",
            "d is a voter but is in no cell of the grid",
        ),
        (
            "grid [1 2 | 3 4 | 1 2] columns/rows",
            "a is in more than one cell of the grid\nb is in more than one cell",
        ),
        ("grid [1 2 3 4 | - -] columns/rows", "row 2 of the grid has no member"),
        (
            "grid [1 2 - | 3 4 -] columns/rows",
            "column 3 of the grid has no member",
        ),
        ("grid [1 - 2 | 3 4 -] each-row/rows", "each of the rows has a dead cell"),
        ("grid [1 2 - | - 3 4] rows/columns", "each of the rows has a dead cell"),
        (&wide, "the grid has 1 rows and 65 columns, the maximum is 64 of each"),
        ("grid [] columns/rows", "row 1 of the grid has no member"),
        (
            "zones 2x1/1x1",
            "a phase 1 quorum needs 2 zones with 1 voters each, but only 1 zones have that many",
        ),
        ("zones 0x1/1x0", "a phase 1 quorum of 0 zones"),
        ("zones 0x1/1x0", "a phase 2 quorum of 0 voters in each zone"),
    ] {
        let message = error_message(proposal(&regions, spec));
        assert!(message.contains(reason), "{spec}: {message}");
    }
    let mut learner = proposal(&regions, "grid [1 2 | 3 4] columns/rows");
    learner.members[3].role = Role::Learner;
    let faults = Configuration::new(learner).expect_err("a learner is in the grid");
    assert!(matches!(faults.as_slice(), [ConfigurationError::GridLearner { member }] if member.position == 3));
}

#[test]
fn a_rule_that_is_not_well_formed_is_refused() {
    let universe = NodeSet::first(3);
    let node = Rule::Node(0);
    let deep = (0..40).fold(node.clone(), |rule, _| Rule::all([rule]));
    let wide = Rule::any((0..5000).map(|_| node.clone()));
    for (rule, fault) in [
        (Rule::Node(3), RuleError::Foreign(3)),
        (Rule::any([]), RuleError::OutOfReach { k: 1, total: 0 }),
        (Rule::all([]), RuleError::Zero),
        (Rule::at_least(0, [node.clone()]), RuleError::Zero),
        (
            Rule::at_least(3, [node.clone(), Rule::Node(1)]),
            RuleError::OutOfReach { k: 3, total: 2 },
        ),
        (
            Rule::Threshold {
                k: 1,
                of: vec![(0, node.clone())],
            },
            RuleError::Zero,
        ),
        (
            Rule::Threshold {
                k: 1,
                of: vec![(u32::MAX, node.clone())],
            },
            RuleError::TooHeavy(u64::from(u32::MAX)),
        ),
        (deep, RuleError::TooLarge),
        (wide, RuleError::TooLarge),
    ] {
        let answer = RuleSystem::new(universe, node.clone(), rule.clone());
        assert_eq!(answer.map(|_| ()).expect_err("malformed"), fault, "{rule}");
    }
}
