//! Fuzzes quorum expressions, from parsing to a validated configuration.

use quorum::planner::FailureCounts;
use quorum::{Configuration, Epoch, Incarnation, Member, NodeId, NodeSet, Proposal, QuorumSystem, Role, SystemSpec};

/// The name, region and zone of each voter. The names match those in the seed corpus.
const VOTERS: [(&str, &str, &str); 6] = [
    ("a", "us", "a"),
    ("b", "us", "b"),
    ("c", "eu", "a"),
    ("d", "eu", "b"),
    ("e", "ap", "a"),
    ("f", "ap", "a"),
];

/// Runs one input.
///
/// # Panics
/// If an accepted expression does not round-trip through its text form, or has two quorums that do not intersect.
pub fn run(input: &[u8]) {
    let Ok(text) = str::from_utf8(input) else { return };
    if let Ok(counts) = text.parse::<FailureCounts>() {
        assert_eq!(counts.to_string().parse(), Ok(counts));
    }
    let _ = text.parse::<SystemSpec>();
    let members = members();
    let Ok(system) = SystemSpec::read(text, &members) else {
        return;
    };
    let written = system.to_string();
    let proposal = Proposal {
        epoch: Epoch(1),
        alpha: 256,
        system,
        members,
    };
    match Configuration::new(proposal) {
        Ok(configuration) => {
            // The text form must round-trip, because it is sent to peers and stored on disk.
            assert_eq!(written.parse().as_ref(), Ok(configuration.spec()), "{written}");
            check_intersection(&configuration);
        }
        Err(errors) => assert!(!errors.to_string().is_empty()),
    }
}

/// Checks for every set of voters that, if it is a phase 1 quorum, its complement is not a phase 2 quorum.
fn check_intersection(configuration: &Configuration) {
    for bits in 0..1_u32 << VOTERS.len() {
        let side = |bit| -> NodeSet {
            (0..VOTERS.len() as u8)
                .filter(|index| bits >> index & 1 == bit)
                .collect()
        };
        let are_disjoint = configuration.is_phase1_quorum(side(1)) && configuration.is_phase2_quorum(side(0));
        assert!(
            !are_disjoint,
            "{} accepts {bits:06b} and its complement",
            configuration.spec()
        );
    }
}

fn members() -> Vec<Member> {
    let member = |(node, (name, region, zone)): (u64, (&str, &str, &str))| Member {
        node: NodeId(node),
        incarnation: Incarnation(1),
        name: name.to_owned(),
        region: region.to_owned(),
        zone: zone.to_owned(),
        address: format!("127.0.0.1:{node}"),
        client_url: String::new(),
        role: Role::Voter,
    };
    (1..).zip(VOTERS).map(member).collect()
}

/// Returns the seed corpus: the string literals in the tests of `quorum` that contain a keyword of the grammar.
#[must_use]
pub fn seeds() -> Vec<Vec<u8>> {
    let words = ["majority", "counts ", "zones ", "grid ", " of (", "@", " region"];
    let files = super::test_files("quorum/tests/systems");
    let lines = files.iter().flat_map(|file| file.lines());
    let literals = lines.flat_map(|line| line.split('"').skip(1).step_by(2));
    let expressions = literals.filter(|text| words.iter().any(|word| text.contains(word)));
    expressions.map(Vec::from).collect()
}
