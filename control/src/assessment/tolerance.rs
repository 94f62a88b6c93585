//! M17: turns the fatal failures that a change adds into risks and warnings.
//!
//! The core rejects only the changes that first let a disk or a zone lose acknowledged writes (R7). Other
//! configurations with a new fatal failure are safe, but seldom intended.

use quorum::resilience::{FailureDomain, FailureUnit};
use quorum::{ChangeObstacle, Configuration, NodeId, Phase, QuorumSystem};

use super::Risk;
use crate::fatal_failures::{Effect, fatal_units, new_data_loss, new_fatal_units};
use crate::mutant::{ControlMutant, mutated};

/// A risk that a change adds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddedRisk {
    /// The description of the risk.
    pub description: String,
    /// The name under which it is accepted.
    pub risk: Risk,
    /// Whether the log's leader rejects the change without a waiver (R7).
    pub is_checked_by_leader: bool,
}

/// Returns the risks of a change that the administrator must accept. `down` lists the nodes that are unreachable or do
/// not vote.
#[must_use]
pub fn added_risks(before: &Configuration, after: &Configuration, down: &[NodeId]) -> Vec<AddedRisk> {
    // With two sites, storing every write in both means needing both. Whoever asks for that has decided on it.
    let is_price_of_durability = |domain, effect| {
        let has = |configuration, effect| !fatal_units(configuration, domain, effect).is_empty();
        has(before, effect) && has(before, Effect::LosesWrites) && !has(after, Effect::LosesWrites)
    };
    compare([before, after], down, |domain, effect| {
        !is_price_of_durability(domain, effect)
    })
}

/// Returns the risks that prevent a change for which no administrator has asked.
pub(super) fn risks_of_automatic_change(
    before: &Configuration,
    after: &Configuration,
    down: &[NodeId],
) -> Vec<AddedRisk> {
    compare([before, after], down, |_, _| true)
}

fn compare(
    change: [&Configuration; 2],
    down: &[NodeId],
    is_compared: impl Fn(FailureDomain, Effect) -> bool,
) -> Vec<AddedRisk> {
    let [before, after] = change;
    // Two voters are the only way from one to three.
    let adds_second_voter = before.universe().len() == 1 && after.universe().len() == 2;
    let outage = if adds_second_voter {
        None
    } else {
        outage_risk(change, &failed_and_removed(after, down), is_compared)
    };
    data_loss_risk(change).into_iter().chain(outage).collect()
}

/// Returns the risks of a new keyspace that the administrator must accept. It has no earlier configuration, so it
/// inherits each kind of risk that the `cluster` has, in whichever node, zone or region.
#[must_use]
pub fn risks_of_new_keyspace(cluster: &Configuration, keyspace: &Configuration, down: &[NodeId]) -> Vec<AddedRisk> {
    let change = [cluster, keyspace];
    let is_new_kind = |domain, effect| fatal_units(cluster, domain, effect).is_empty();
    let data_loss = FailureDomain::ALL.into_iter().find_map(|domain| {
        let units = fatal_units(keyspace, domain, Effect::LosesWrites);
        let is_new = !units.is_empty() && is_new_kind(domain, Effect::LosesWrites);
        is_new.then(|| describe_data_loss(change, domain, &units))
    });
    let outage = outage_risk(change, &failed_and_removed(keyspace, down), is_new_kind);
    data_loss.into_iter().chain(outage).collect()
}

/// Returns all risks that `after` has and `before` has not while all their voters are up, except those in `named`.
pub(super) fn remaining_risks(before: &Configuration, after: &Configuration, named: &[AddedRisk]) -> Vec<AddedRisk> {
    if mutated(ControlMutant::RemainingRiskUnnamed) {
        return Vec::new();
    }

    let change = [before, after];
    let mut outage = outage_risk(change, &[], |_, _| true);
    outage.take_if(|outage| named.iter().any(|known| known.risk == outage.risk));
    if let Some(outage) = &mut outage {
        // The comparison is false for a log that has the risk now because a node is down.
        outage.description = outage.description.trim_end_matches(COMPARISON).to_owned();
    }

    let data_loss = data_loss_risk(change).filter(|risk| !named.contains(risk));
    data_loss.into_iter().chain(outage).collect()
}

/// The end of the description of an outage.
const COMPARISON: &str = "; now it would not";

/// Removing a failed member does not reduce the present availability.
fn failed_and_removed(after: &Configuration, down: &[NodeId]) -> Vec<NodeId> {
    let down = down.iter().copied();
    down.filter(|node| after.member(*node).is_none()).collect()
}

fn data_loss_risk(change: [&Configuration; 2]) -> Option<AddedRisk> {
    let (domain, units) = new_data_loss(change)?;
    Some(describe_data_loss(change, domain, &units))
}

fn describe_data_loss([before, after]: [&Configuration; 2], domain: FailureDomain, units: &[FailureUnit]) -> AddedRisk {
    let mut hazards = after.hazards_of(domain);
    hazards.retain(|hazard| units.contains(&hazard.unit));
    let hazards = Vec::from_iter(hazards.iter().map(ToString::to_string)).join("; ");
    let unit = match domain {
        FailureDomain::Node => "disk".to_owned(),
        FailureDomain::Zone | FailureDomain::Region => domain.to_string(),
    };

    let mut obstacles = after.obstacles(before).into_iter();
    AddedRisk {
        description: format!("{hazards}. So one {unit} could lose acknowledged writes"),
        risk: Risk::data_loss(domain),
        is_checked_by_leader: obstacles.any(|obstacle| matches!(obstacle, ChangeObstacle::Risk { .. })),
    }
}

/// Returns the risk of the smallest domain in which the loss of another unit would stop the log. That risk covers the
/// larger domains. Only the effects that `is_compared` selects count.
fn outage_risk(
    change: [&Configuration; 2],
    failed: &[NodeId],
    is_compared: impl Fn(FailureDomain, Effect) -> bool,
) -> Option<AddedRisk> {
    let [_, after] = change;
    FailureDomain::ALL.into_iter().find_map(|domain| {
        let mut stopped = Vec::new();
        let mut fatal = Vec::new();
        for (phase, operations) in [(Phase::One, "elections"), (Phase::Two, "writes")] {
            let effect = Effect::Stops(phase);
            let units = new_fatal_units(change, failed, domain, effect);
            if !units.is_empty() && is_compared(domain, effect) {
                stopped.push(operations);
                fatal.extend(units);
            }
        }
        if stopped.is_empty() {
            return None;
        }

        let all = after.units(domain);
        let names = all.iter().filter(|unit| fatal.contains(unit));
        let names = Vec::from_iter(names.map(|unit| unit.name.as_str()));
        let which = if names.len() == all.len() {
            String::new()
        } else {
            format!(" ({})", names.join(" or "))
        };

        let stopped = stopped.join(" and ");
        Some(AddedRisk {
            description: format!("the loss of one {domain}{which} would stop {stopped}{COMPARISON}"),
            risk: Risk::outage(domain),
            is_checked_by_leader: false,
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a configuration with one node per entry of `regions`, each in its own zone.
    fn cluster(epoch: u64, system: &str, regions: &[&str]) -> Configuration {
        let mut text = format!("epoch = {epoch}\nsystem = \"{system}\"\n");
        for (node, region) in (1..).zip(regions) {
            text += &format!(
                "[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"{region}\"\nzone = \"z{node}\"\naddress = \"h:{node}\"\n"
            );
        }
        Configuration::new(toml::from_str(&text).expect("a proposal")).expect("safe")
    }

    const FIVE: [&str; 5] = ["us", "us", "eu", "eu", "ap"];

    fn names(before: &Configuration, after: &Configuration, down: &[u64]) -> Vec<&'static str> {
        let down: Vec<NodeId> = down.iter().copied().map(NodeId).collect();
        let added_risks = added_risks(before, after, &down);
        added_risks.iter().map(|added| added.risk.name()).collect()
    }

    #[test]
    fn a_commit_quorum_within_one_region_is_a_risk_despite_distinct_zones() {
        let (before, after) = (cluster(1, "majority", &FIVE), cluster(2, "counts 4/2", &FIVE));
        let found = added_risks(&before, &after, &[]);
        assert_eq!(found[0].risk.name(), "one-region");
        assert!(
            found[0]
                .description
                .starts_with("phase 2 quorum {n1, n2} lies within one region: losing us"),
            "{found:?}"
        );
        // An election needs four nodes, and two of the regions have two nodes each.
        assert_eq!(names(&before, &after, &[]), ["one-region", "one-region-stops"]);
        for accepted in [Risk::OneRegion, Risk::OneZone, Risk::OneDisk] {
            assert!(
                found.iter().all(|added| added.risk.is_accepted(&[accepted])),
                "{accepted:?}"
            );
        }
        let stops = [Risk::OneNodeStops, Risk::Behind];
        assert!(!found[0].risk.is_accepted(&stops) && found[1].risk.is_accepted(&stops));
        // A risk that the cluster already has counts as accepted.
        assert_eq!(names(&after, &cluster(3, "counts 4/2", &FIVE), &[]), Vec::<&str>::new());
    }

    #[test]
    fn an_outage_after_one_node_failure_is_a_risk() {
        let before = cluster(1, "majority", &FIVE);
        let found = added_risks(&before, &cluster(2, "counts 1/5", &FIVE), &[]);
        assert_eq!(found.len(), 1, "{found:?}");
        assert_eq!(
            found[0].description,
            "the loss of one node would stop writes; now it would not"
        );
        // With three of six nodes in one region, the other three are not a majority.
        let six = cluster(2, "majority", &["us", "us", "eu", "eu", "ap", "us"]);
        let found = added_risks(&before, &six, &[]);
        assert_eq!(
            found[0].description,
            "the loss of one region (us) would stop elections and writes; now it would not"
        );
        assert_eq!(found[0].risk.name(), "one-region-stops");
        let even = cluster(2, "majority", &["us", "us", "eu", "eu", "ap", "ap"]);
        assert_eq!(names(&before, &even, &[]), Vec::<&str>::new());
    }

    #[test]
    fn a_new_keyspace_inherits_the_kinds_of_risks_that_the_cluster_has() {
        let two_regions = cluster(1, "majority", &["us", "us", "us", "eu", "eu"]);
        let in_eu = cluster(
            2,
            "weighted 5/5 of (1, 2, 3, 4=3, 5=3)",
            &["us", "us", "us", "eu", "eu"],
        );
        assert_eq!(risks_of_new_keyspace(&two_regions, &in_eu, &[]), []);
        assert_eq!(names(&two_regions, &in_eu, &[]), ["one-region", "one-region-stops"]);

        let (three_regions, fast) = (cluster(1, "majority", &FIVE), cluster(2, "counts 4/2", &FIVE));
        assert_eq!(
            risks_of_new_keyspace(&three_regions, &fast, &[]),
            added_risks(&three_regions, &fast, &[])
        );
    }

    #[test]
    fn a_failed_member_may_be_removed_without_accepting_a_risk() {
        let (three, two) = (
            cluster(1, "majority", &["us", "eu", "ap"]),
            cluster(2, "majority", &["us", "eu"]),
        );
        assert_eq!(names(&three, &two, &[3]), Vec::<&str>::new());
        assert_eq!(names(&three, &two, &[]), ["one-node-stops"]);
    }
}
