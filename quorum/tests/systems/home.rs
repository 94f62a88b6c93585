//! The planner's choice for a keyspace is stable under measurement noise, and is the cluster's own system unless
//! another is noticeably faster.

use quorum::goal::find_improvement;
use quorum::latency::{RoundTrips, commit_cost};
use quorum::planner::{plan_durable_for_home, plan_for_home};
use quorum::resilience::FailureDomain;
use quorum::{Configuration, Phase};

use crate::common::{configuration, try_spec};

/// Returns simulated measurements. The regions lie on a line in alphabetical order, with a round trip of `apart`
/// microseconds between neighbours. Each measurement has up to 3 ms of noise added.
fn measured(cluster: &Configuration, apart: u64, mut seed: u64) -> RoundTrips {
    let mut trips = RoundTrips::default();
    for from in cluster.members() {
        for to in cluster.members().iter().filter(|to| to.node != from.node) {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let letters = from.region.as_bytes()[0].abs_diff(to.region.as_bytes()[0]);
            trips.record(from, to, u64::from(letters) * apart + (seed >> 33) % 3_000);
        }
    }
    trips
}

/// Returns the choice for home region `a`, and asserts that noise does not change it.
fn chosen(regions: &[&str], system: &str, apart: u64) -> Configuration {
    let cluster = configuration(regions, system);
    let choice = |seed| plan_durable_for_home(&cluster, "a", &measured(&cluster, apart, seed)).expect("there is one");
    let first = choice(0);
    for seed in 1..5 {
        assert_eq!(choice(seed), first, "{regions:?}, {apart} apart, seed {seed}");
    }
    try_spec(regions, first).expect("safe")
}

fn fastest(regions: &[&str], system: &str, apart: u64) -> Configuration {
    let cluster = configuration(regions, system);
    let system = plan_for_home(&cluster, "a", &measured(&cluster, apart, 0));
    try_spec(regions, system.expect("there is one")).expect("safe")
}

fn survives(configuration: &Configuration, domain: FailureDomain) -> u32 {
    let [one, two] = Phase::BOTH.map(|phase| configuration.tolerance(phase, domain).expect("few").survives);
    one.min(two)
}

#[test]
fn the_system_of_the_cluster_stays_unless_another_is_noticeably_faster() {
    for (regions, apart) in [
        (&["a", "a", "b", "b", "c"][..], 0),
        (&["a", "a", "b", "b", "c"], 70_000),
        (&["a", "b", "b", "c", "c"], 70_000),
        (&["a", "a", "b", "b"], 0),
        (&["a", "b", "c", "d", "e"], 0),
        (&["a", "a", "a"], 0),
        (&["a"], 0),
        (&["a", "b"], 70_000),
        (&["a", "a", "b", "b"], 70_000),
        (&["a", "a", "b"], 70_000),
        (&["a", "a", "a", "b"], 70_000),
    ] {
        let system = chosen(regions, "majority", apart).spec().to_string();
        assert_eq!(system, "majority", "{regions:?}, {apart} apart");
    }
}

#[test]
fn a_faster_system_still_survives_the_usual_losses() {
    // A majority would wait for the second nearest region.
    let five = chosen(&["a", "b", "c", "d", "e"], "majority", 40_000);
    assert_eq!(commit_cost(&five, Phase::Two, 0, &[0, 40, 80, 120, 160]), Some(40));
    assert!(survives(&five, FailureDomain::Region) >= 1, "{five:?}");
    let two = fastest(&["a", "a", "b", "b"], "majority", 40_000);
    assert_eq!(commit_cost(&two, Phase::Two, 0, &[0, 1, 40, 40]), Some(1));
    assert!(survives(&two, FailureDomain::Node) >= 1, "{two:?}");
}

#[test]
fn a_risk_of_the_cluster_is_not_passed_on() {
    let safe = chosen(&["a", "a", "b", "b", "c"], "counts 4/2", 70_000);
    assert!(survives(&safe, FailureDomain::Region) >= 1, "{safe:?}");
}

#[test]
fn counts_of_the_cluster_become_weights_that_survive_more() {
    let weighted = fastest(&["a", "a", "b", "b", "b"], "counts 4/2", 70_000);
    assert_eq!(weighted.spec().to_string(), "weighted 4/4 of (1=2, 2=2, 3, 4, 5)");
}

#[test]
fn an_improvement_is_no_slower_and_survives_strictly_more() {
    let five = ["a", "a", "b", "b", "c"];
    let nine = ["a", "a", "a", "b", "b", "b", "c", "c", "c"];
    let weighted = "weighted 4/4 of (1=2, 2=2, 3, 4, 5)";
    for (regions, system, expected) in [
        (&five[..], "counts 4/2", Some((weighted, "c, d"))),
        (&five, "counts 2/4", Some(("majority", "a, b"))),
        (&five, weighted, None),
        (&five, "majority", None),
        (&five, "counts 5/1", None),
        (&["a", "b", "c"], "majority", None),
        // Each of these survives a loss that weights or majorities do not.
        (&nine, "zones 2x2/2x2", None),
        (&nine, "grid regions each-row/rows", None),
    ] {
        let present = configuration(regions, system);
        let found = find_improvement(&present, "a", &measured(&present, 70_000, 0));
        let found = found.map(|found| (found.configuration.spec().to_string(), found.example.join(", ")));
        let found = found.as_ref().map(|(system, example)| (&**system, &**example));
        assert_eq!(found, expected, "{system}");
    }
}

#[test]
fn a_round_trip_that_is_not_known_is_named() {
    let cluster = configuration(&["a", "b", "c"], "majority");
    let refused = plan_durable_for_home(&cluster, "a", &RoundTrips::default()).expect_err("nothing is measured");
    assert_eq!(refused.to_string(), "the round trip between a and b is not known");
}

#[test]
fn with_two_sites_neither_commits_alone() {
    for (regions, system) in [
        (&["a", "a", "b", "b"][..], "counts 3/2"),
        (&["a", "a", "b", "b"], "weighted 4/3 of (1=2, 2=2, 3, 4)"),
        (&["a", "a", "a", "b", "b"], "majority"),
        (&["a", "a", "b", "b", "b"], "majority"),
        (&["a", "a", "a", "b", "b", "b"], "majority"),
    ] {
        for apart in [0, 70_000] {
            let safe = chosen(regions, system, apart);
            assert!(safe.hazards_of(FailureDomain::Region).is_empty(), "{safe:?}");
            assert!(survives(&safe, FailureDomain::Node) >= 1, "{safe:?}");
        }
    }
}
