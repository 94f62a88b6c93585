use quorum::{NodeSet, Phase, QuorumSystem};
use storage::machine::PlacementRule;

use super::*;
use crate::mutant::{self, ControlMutant};
use crate::test_clusters::cluster;

const SIX: &str = "us eu ap us eu ap";

fn keyspace(present: &Configuration) -> Keyspace {
    let mut row = Keyspace::new("orders".to_owned(), 1, String::new(), present.clone());
    row.record_disks(present, present);
    row
}

/// Returns the configuration that a keyspace reaches in a cluster with these members.
fn follow(present: &Configuration, places: &str) -> Result<Configuration, MemberFitError> {
    SystemChooser::default().follow(&keyspace(present), present, &cluster("majority", places))
}

/// Returns the systems of a keyspace while the cluster loses its last node, again and again.
fn shrink_to_three(system: &str, places: &str) -> Vec<String> {
    let words: Vec<&str> = places.split(' ').collect();
    let mut present = cluster(system, places);
    let mut systems = Vec::new();
    for voters in (3..words.len()).rev() {
        present = follow(&present, &words[..voters].join(" ")).expect("a system");
        systems.push(present.spec().to_string());
    }
    systems
}

/// Returns how many arbitrary voters may fail, by trying all sets.
fn count_survived(configuration: &Configuration) -> usize {
    let voters = configuration.universe();
    let subsets = (0..1_u32 << voters.len()).map(|bits| voters.iter().filter(|at| bits >> at & 1 == 1).collect());
    let is_fatal = |lost: &NodeSet| {
        let left = voters.minus(*lost);
        !Phase::BOTH.iter().all(|phase| configuration.is_quorum(*phase, left))
    };
    subsets
        .filter(is_fatal)
        .map(|lost| lost.len())
        .min()
        .expect("all are fatal")
        - 1
}

#[test]
fn a_shrinking_keyspace_keeps_its_commit_size_until_majorities_survive_more() {
    let shrink = || shrink_to_three("counts 4/3", SIX);
    assert_eq!(shrink(), ["counts 3/3", "counts 2/3", "majority"]);
    assert_eq!(
        shrink_to_three("counts 5/2", SIX),
        ["counts 4/2", "counts 3/2", "counts 2/2"]
    );

    mutant::set(Some(ControlMutant::FragileSizesKept));
    let mutated = shrink();
    mutant::set(None);
    assert_eq!(mutated, ["counts 3/3", "counts 2/3", "counts 1/3"]);
}

#[test]
fn quorum_sizes_are_replaced_exactly_if_they_would_survive_less_than_before_and_than_majorities() {
    let places = |voters: usize| ["a", "b", "c", "d", "e", "f", "g"][..voters].join(" ");
    for before in 2..=7 {
        let sizes = (1..=before).flat_map(|phase1| (before + 1 - phase1..=before).map(move |phase2| (phase1, phase2)));
        for (phase1, phase2) in sizes {
            let present = cluster(&format!("counts {phase1}/{phase2}"), &places(before));
            for after in 1..=7 {
                let majority = cluster("majority", &places(after));
                let target = follow(&present, &places(after));
                let Ok(kept) = keyspace(&present).target_configuration(&present, &majority) else {
                    assert!(target.is_err(), "{} on {after}", present.spec());
                    continue;
                };

                let is_fragile = count_survived(&kept) < count_survived(&present).min(count_survived(&majority));
                let expected = if is_fragile { majority.spec() } else { kept.spec() };
                let target = target.expect("a system");
                assert_eq!(target.spec(), expected, "{} from {before} to {after}", present.spec());
            }
        }
    }
}

#[test]
fn majorities_do_not_replace_the_system_that_a_placement_asks_for() {
    let present = cluster("counts 4/3", "us us us eu eu eu");
    let mut row = keyspace(&present);
    row.set_placement(PlacementRule {
        regions: ["us".to_owned()].into(),
        system: Some("counts 1/3".to_owned()),
        ..PlacementRule::default()
    });
    let target = SystemChooser::default().follow(&row, &present, &present);
    assert_eq!(target.expect("a system").spec().to_string(), "counts 1/3");
}

#[test]
fn majorities_let_one_zone_commit_only_if_that_is_accepted() {
    let present = cluster("counts 2/3", "us:a us:a eu ap");
    for (system_of_default, expected) in [("majority", "majority"), ("counts 1/3", "counts 1/3")] {
        let default = cluster(system_of_default, "us:a us:a eu");
        let target = SystemChooser::default().follow(&keyspace(&present), &present, &default);
        assert_eq!(target.expect("a system").spec().to_string(), expected);
    }
}

#[test]
fn majorities_do_not_let_one_region_commit_alone() {
    let present = cluster("counts 3/4", "us us us eu eu eu");
    let target = follow(&present, "us us us eu eu").expect("a system");
    assert_eq!(target.spec().to_string(), "counts 2/4");
}

#[test]
fn a_keyspace_keeps_the_rows_of_its_grid_in_their_regions_through_exchanges() {
    let present = cluster("grid 3x2 columns/rows", "us us eu eu ap ap ap? us? eu?");
    let first = follow(&present, "- us eu eu ap ap ap? us eu?").expect("a system");
    assert_eq!(first.spec().to_string(), "grid [8 2 | 3 4 | 5 6] columns/rows");

    let second = follow(&first, "- us - eu - ap ap us eu").expect("a system");
    assert_eq!(second.spec().to_string(), "grid [8 2 | 9 4 | 7 6] columns/rows");
}

#[test]
fn a_new_voter_waits_as_a_learner_until_a_cell_of_the_grid_is_free() {
    let present = cluster("grid 2x2 columns/rows", "us us eu eu us?");
    assert!(follow(&present, "us us eu eu us").expect("a system").is_same(&present));

    let exchanged = follow(&present, "- us eu eu us").expect("a system");
    assert_eq!(exchanged.spec().to_string(), "grid [5 2 | 3 4] columns/rows");
    assert!(follow(&present, "- us eu eu us?").is_err());
}

#[test]
fn named_voters_inherit_places_in_a_rule_unless_the_log_has_a_goal() {
    let present = cluster("2 of (1, 2, 3)", "us eu ap us?");
    let members = cluster("majority", "- eu ap us").members().to_vec();
    let mut chooser = SystemChooser::default();
    let inherited: SystemSpec = "2 of (4, 2, 3)".parse().expect("a system");
    let next = chooser.with_named_members(&present, members.clone());
    assert_eq!(*next.expect("a system").spec(), inherited);

    chooser.goal = Some(ChooserGoal {
        survive: Survive::Region,
        adapt: false,
        lost: Vec::new(),
    });
    let next = chooser.with_named_members(&present, members.clone());
    assert_eq!(next, chooser.with_members(&present, members));
    assert_ne!(*next.expect("a system").spec(), inherited);
}
