use super::*;
use crate::mutant;
use crate::test_clusters::cluster;

const STOPS: Effect = Effect::Stops(Phase::Two);

/// Returns the new fatal nodes, zones and regions of a change between majorities.
fn added(before: &str, after: &str, failed: &[u64], effect: Effect) -> String {
    let change = [&cluster("majority", before), &cluster("majority", after)];
    let failed = Vec::from_iter(failed.iter().copied().map(NodeId));
    let domains = FailureDomain::ALL.into_iter();
    let units = domains.flat_map(|domain| new_fatal_units(change, &failed, domain, effect));
    Vec::from_iter(units.map(|unit| unit.name)).join(" ")
}

#[test]
fn a_second_fatal_region_is_new() {
    let grow = || added("us us us eu eu", "us us us eu eu eu", &[], STOPS);
    assert_eq!(grow(), "eu");

    mutant::set(Some(ControlMutant::FatalFailuresCounted));
    let mutated = grow();
    mutant::set(None);
    assert_eq!(mutated, "");
}

#[test]
fn a_risk_that_moves_to_another_existing_region_is_new() {
    for effect in [STOPS, Effect::LosesWrites] {
        assert_eq!(added("us us eu", "- us eu eu", &[], effect), "eu");
    }
}

#[test]
fn one_region_grows_to_three_without_a_new_fatal_failure() {
    let places = ["us", "us", "us", "eu", "ap", "eu", "ap", "eu", "ap"];
    for voters in 2..places.len() {
        let [before, after] = [voters, voters + 1].map(|voters| places[..voters].join(" "));
        for effect in [STOPS, Effect::Stops(Phase::One), Effect::LosesWrites] {
            assert_eq!(added(&before, &after, &[], effect), "", "{after}");
        }
    }
}

#[test]
fn a_replacement_inherits_the_risk_of_one_predecessor() {
    assert_eq!(added("us eu", "us - ap", &[], STOPS), "");
    assert_eq!(added("us us us", "- - - eu eu eu eu eu", &[], Effect::LosesWrites), "");
    assert_eq!(added("us us us", "- - - eu eu ap ap", &[], STOPS), "ap");
    assert_eq!(added("us", "- us us", &[], STOPS), "n3 us/z3");
}

#[test]
fn a_label_is_a_risk_only_if_it_joins_nodes() {
    assert_eq!(added("us:a us:a", "us:a us:b", &[], STOPS), "");
    assert_eq!(added("us:a us:b us:c", "us:a us:a us:c", &[], STOPS), "us/a");
}

#[test]
fn a_failed_node_counts_as_lost_for_outages_but_keeps_its_copies() {
    assert_eq!(added("us us us", "us us", &[], STOPS), "n1 n2 us/z1 us/z2");
    assert_eq!(added("us us us", "us us", &[3], STOPS), "");
    assert_eq!(added("us us eu ap", "us us eu", &[4], Effect::LosesWrites), "us");
}
