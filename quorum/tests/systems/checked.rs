//! Implementations of `QuorumSystem` from outside the crate, and the expressions that they become.

use std::borrow::Cow;
use std::sync::atomic::{AtomicBool, Ordering};

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use quorum::{
    CheckError, CheckedSystem, Configuration, Coverage, NodeId, NodeSet, Phase, QuorumSystem, Rule, RuleError,
};

/// A system whose `is_quorum` follows its rules, except for one set in phase 2.
#[derive(Debug)]
struct Custom {
    universe: NodeSet,
    rules: [Rule; 2],
    inverted: Option<NodeSet>,
}

impl Custom {
    fn new(phase1: Rule, phase2: Rule) -> Custom {
        Custom {
            universe: phase1.leaves() | phase2.leaves(),
            rules: [phase1, phase2],
            inverted: None,
        }
    }

    fn with_dual(phase2: Rule) -> Custom {
        Custom::new(phase2.dual(), phase2)
    }

    fn check(&self) -> Result<CheckedSystem, CheckError> {
        CheckedSystem::new(self, &Vec::from_iter((1..=64).map(NodeId)))
    }
}

impl QuorumSystem for Custom {
    fn universe(&self) -> NodeSet {
        self.universe
    }

    fn is_quorum(&self, phase: Phase, acks: NodeSet) -> bool {
        self.rule(phase).is_satisfied(acks) != (phase == Phase::Two && self.inverted == Some(acks))
    }

    fn rule(&self, phase: Phase) -> Cow<'_, Rule> {
        Cow::Borrowed(&self.rules[usize::from(phase == Phase::Two)])
    }
}

fn any(count: u32, of: u8) -> Rule {
    Rule::at_least(count, (0..of).map(Rule::Node))
}

/// Returns the node numbers that `Custom::check` gives these members.
fn numbers(members: NodeSet) -> Vec<NodeId> {
    Vec::from_iter(members.iter().map(|member| NodeId(u64::from(member) + 1)))
}

/// A crumbling wall of Peleg and Wool: a quorum is one full row, and one member of each row below it.
fn wall(widths: &[u8]) -> Rule {
    let row = |row: usize| {
        let first: u8 = widths[..row].iter().sum();
        (first..first + widths[row]).map(Rule::Node)
    };
    let below = |full: usize| (full + 1..widths.len()).map(|lower| Rule::any(row(lower)));
    Rule::any((0..widths.len()).map(|full| Rule::all([Rule::all(row(full))].into_iter().chain(below(full)))))
}

/// Returns the configuration that a node decodes from the log, for this expression and these voters.
fn decoded(system: &CheckedSystem, nodes: impl Iterator<Item = NodeId>) -> Configuration {
    let mut text = format!("system = \"{system}\"\n");
    for node in nodes {
        text += &format!("[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"r\"\naddress = \"h:{node}\"\n");
    }
    let configuration: Configuration = toml::from_str(&text).expect("a valid configuration");
    postcard::from_bytes(&postcard::to_vec(&configuration).expect("encodes")).expect("decodes")
}

fn rules() -> impl Strategy<Value = Rule> {
    (0..6_u8).prop_map(Rule::Node).prop_recursive(3, 20, 4, |child| {
        (prop::collection::vec((1..4_u32, child), 1..5), 0..100_u32).prop_map(|(of, k)| Rule::Threshold {
            k: 1 + k % of.iter().map(|(weight, _)| weight).sum::<u32>(),
            of,
        })
    })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_node_runs_the_same_quorums_or_there_is_a_counterexample(
        phase1 in prop::option::of(rules()),
        phase2 in rules(),
        nodes in Just([2, 3, 5, 8, 13, 21].map(NodeId)).prop_shuffle(),
    ) {
        let system = Custom::new(phase1.unwrap_or_else(|| phase2.dual()), phase2);
        let node = |member: u8| nodes[usize::from(member)];
        let subsets = (0..64).map(|bits| NodeSet::from_bits(bits) & system.universe);

        match CheckedSystem::new(&system as &dyn QuorumSystem, &nodes) {
            Ok(checked) => {
                let running = decoded(&checked, system.universe.iter().map(node));
                prop_assert_eq!(running.spec(), checked.spec());
                let is_dual = |set| system.is_phase1_quorum(set) != system.is_phase2_quorum(system.universe.minus(set));
                let is_derived = subsets.clone().all(is_dual) && system.rules[1].leaves() == system.universe;
                prop_assert_eq!(!checked.to_string().contains('/'), is_derived, "{}", checked);
                let index = |member| running.members().iter().position(|it| it.node == node(member));
                for set in subsets {
                    let acks = NodeSet::from_iter(set.iter().map(|member| index(member).expect("a voter") as u8));
                    for phase in Phase::BOTH {
                        prop_assert_eq!(running.is_quorum(phase, acks), system.is_quorum(phase, set));
                    }
                    prop_assert!(!system.is_phase1_quorum(set) || !system.is_phase2_quorum(system.universe.minus(set)));
                }
            }
            Err(CheckError::Disjoint { phase1, phase2 }) => {
                let members = |set: Vec<NodeId>| NodeSet::from_iter((0..6).filter(|it| set.contains(&node(*it))));
                let (phase1, phase2) = (members(phase1), members(phase2));
                prop_assert!(system.is_phase1_quorum(phase1) && system.is_phase2_quorum(phase2));
                prop_assert!(phase1.is_disjoint(phase2));
            }
            Err(error) => prop_assert!(false, "{error}"),
        }
    }
}

#[test]
fn a_difference_on_any_one_set_is_found() {
    let rule = Rule::at_least(2, [1, 3, 4, 63].map(Rule::Node));
    for bits in 0..16 {
        let members = NodeSet::from_iter(NodeSet::from_bits(bits).iter().map(|at| [1, 3, 4, 63][usize::from(at)]));
        let mut system = Custom::with_dual(rule.clone());
        system.inverted = Some(members);
        let expected = CheckError::Mismatch {
            phase: Phase::Two,
            nodes: numbers(members),
            is_quorum: members.len() < 2,
        };
        assert_eq!(system.check(), Err(expected));
    }
}

#[test]
fn the_comparison_is_exhaustive_up_to_twenty_members() {
    let coverage = |members| Custom::with_dual(any(2, members)).check().map(|it| it.coverage());
    assert_eq!(coverage(20), Ok(Coverage::Exhaustive));
    assert_eq!(coverage(21), Ok(Coverage::Sampled));
    assert_eq!(coverage(64), Ok(Coverage::Sampled));
}

#[test]
fn the_sample_finds_a_missing_row_and_an_additional_quorum() {
    let row = |row: u8| Rule::all((0..8).map(|column| Rule::Node(8 * row + column)));
    let one_row = (Rule::any((0..8).map(row)), row(5).leaves());
    let one_node = (any(2, 64), NodeSet::single(40));
    for (rule, members) in [one_row, one_node] {
        let mut system = Custom::with_dual(rule);
        system.inverted = Some(members);
        let error = system.check().expect_err("they differ");
        assert!(matches!(error, CheckError::Mismatch { nodes, .. } if nodes == numbers(members)));
    }
}

#[test]
fn the_largest_expressions_are_decoded_and_larger_ones_rejected() {
    let wide = |terms: usize| Rule::at_least(2, (1..terms).map(|at| Rule::Node(at as u8 % 2)));
    let deep = |levels: usize| {
        (2..levels).fold(any(1, 2), |rule, _| {
            Rule::at_least(2, [rule, Rule::Node(0), Rule::Node(1)])
        })
    };
    for largest in [wide(1024), deep(16)] {
        let checked = Custom::with_dual(largest).check().expect("within the limits");
        assert_eq!(decoded(&checked, (1..=2).map(NodeId)).spec(), checked.spec());
    }
    for rule in [wide(1025), wide(5000), deep(17), deep(40)] {
        assert_eq!(Custom::with_dual(rule).check(), Err(CheckError::TooLarge));
    }
    // Both phases count, if both are written.
    let both = Custom::new(any(3, 3), wide(1021));
    assert_eq!(both.check(), Err(CheckError::TooLarge));
}

#[test]
fn malformed_systems_are_rejected() {
    let system = Custom::with_dual(any(2, 3));
    let with_nodes = |nodes: &[u64]| CheckedSystem::new(&system, &Vec::from_iter(nodes.iter().copied().map(NodeId)));
    assert_eq!(with_nodes(&[1, 2]), Err(CheckError::MissingNode { member: 2 }));
    assert_eq!(with_nodes(&[0, 1, 2]), Err(CheckError::MissingNode { member: 0 }));
    assert_eq!(
        with_nodes(&[7, 1, 7]),
        Err(CheckError::DuplicateNode { node: NodeId(7) })
    );

    let with_universe = |size| {
        let mut system = Custom::with_dual(any(2, 3));
        system.universe = NodeSet::first(size);
        system.check()
    };
    let (phase, node) = (Phase::One, NodeId(3));
    assert_eq!(with_universe(2), Err(CheckError::ForeignNode { phase, node }));
    let nodes = vec![NodeId(4)];
    assert_eq!(with_universe(4), Err(CheckError::UnusedNodes { nodes }));

    let (phase, error) = (Phase::Two, RuleError::Zero);
    let accepts_nobody = Custom::new(any(3, 3), any(0, 3));
    assert_eq!(accepts_nobody.check(), Err(CheckError::InvalidRule { phase, error }));

    let error = RuleError::OutOfReach { k: 4, total: 3 };
    let unreachable = Custom::new(any(3, 3), any(4, 3));
    assert_eq!(unreachable.check(), Err(CheckError::InvalidRule { phase, error }));

    let (phase, node) = (Phase::One, NodeId(1));
    assert_eq!(with_universe(0), Err(CheckError::ForeignNode { phase, node }));
}

#[test]
fn a_universe_that_changes_does_not_hide_disjoint_quorums() {
    /// Reports only member 0 on the first call.
    #[derive(Debug)]
    struct Growing(Custom, AtomicBool);

    impl QuorumSystem for Growing {
        fn universe(&self) -> NodeSet {
            if self.1.swap(true, Ordering::Relaxed) {
                self.0.universe
            } else {
                NodeSet::single(0)
            }
        }

        fn is_quorum(&self, phase: Phase, acks: NodeSet) -> bool {
            self.0.is_quorum(phase, acks)
        }

        fn rule(&self, phase: Phase) -> Cow<'_, Rule> {
            self.0.rule(phase)
        }
    }

    let system = Growing(Custom::new(Rule::Node(0), Rule::Node(1)), AtomicBool::new(false));
    let (phase, node) = (Phase::Two, NodeId(2));
    assert_eq!(
        CheckedSystem::new(&system, &[1, 2].map(NodeId)),
        Err(CheckError::ForeignNode { phase, node })
    );
}

#[test]
fn a_system_that_exhausts_the_proof_is_rejected_and_the_suggested_dual_is_accepted() {
    // Safe, because a commit needs at least 20 of the 40 members. But the weight defeats the structural proof.
    let of = Vec::from_iter((0..40).map(|member| (1 + u32::from(member == 0), Rule::Node(member))));
    let weighted = Rule::Threshold { k: 21, of };

    let error = Custom::new(any(21, 40), weighted.clone())
        .check()
        .expect_err("unproven");
    assert_eq!(error, CheckError::Unproven { examined: 1 << 20 });
    assert!(error.to_string().contains("use the dual of phase 2"), "{error}");
    assert!(Custom::with_dual(weighted).check().is_ok());
}

#[test]
fn a_self_dual_wall_is_printed_once_and_without_wrappers() {
    let check = |widths: &[u8]| Custom::new(wall(widths), wall(widths)).check().expect("a safe system");
    assert_eq!(
        check(&[1, 2, 3]).to_string(),
        "any of (all of (1, any of (2, 3), any of (4, 5, 6)), all of (2, 3, any of (4, 5, 6)), all of (4, 5, 6))"
    );
    // With two members in the top row, some sets intersect every quorum without containing one.
    assert!(check(&[2, 2, 3]).to_string().contains('/'));

    let large = check(&[1, 2, 2, 3, 3, 3, 3, 4, 4, 4, 4, 4, 4, 4, 4]);
    assert!(!large.to_string().contains('/'), "{large}");
    assert_eq!(decoded(&large, (1..=49).map(NodeId)).spec(), large.spec());
}

#[test]
fn errors_name_the_sets_by_their_node_numbers() {
    let system = Custom::new(Rule::Node(0), Rule::all([1, 2].map(Rule::Node)));
    let disjoint = CheckedSystem::new(&system, &[30, 20, 10].map(NodeId));
    assert_eq!(
        disjoint.expect_err("unsafe").to_string(),
        "phase 1 quorum {30} and phase 2 quorum {10, 20} are disjoint"
    );
    let mut system = Custom::with_dual(any(2, 3));
    system.inverted = Some(NodeSet::first(2));
    assert_eq!(
        system.check().expect_err("they differ").to_string(),
        "in phase 2, the rule accepts the nodes {1, 2}, but is_quorum does not"
    );
}
