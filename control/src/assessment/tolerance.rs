//! Compares the fault tolerance of two configurations.
//!
//! The core rejects changes after which losing one disk or one zone could lose acknowledged writes (R7). This module
//! also checks whether losing one region could, and whether the failure of a single node, zone or region would newly
//! stop the log. Such configurations are safe, but seldom intended.

use quorum::resilience::FailureDomain;
use quorum::{ChangeObstacle, Configuration, NodeId, NodeSet, Phase, QuorumSystem};

use super::Risk;
use crate::durability::new_region_risk;

/// A risk that a change adds, and that the administrator must accept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddedRisk {
    /// The description of the risk.
    pub description: String,
    /// The name under which it is accepted.
    pub risk: Risk,
}

/// Returns the risks that the change adds. `down` lists the nodes that are unreachable or do not vote.
#[must_use]
pub fn added_risks(before: &Configuration, after: &Configuration, down: &[NodeId]) -> Vec<AddedRisk> {
    let mut added_risks = Vec::new();
    for obstacle in after.obstacles(before) {
        if let ChangeObstacle::Risk { domain, .. } = &obstacle {
            added_risks.push(AddedRisk {
                description: obstacle.to_string(),
                risk: Risk::data_loss(*domain),
            });
        }
    }

    if let Some(description) = new_region_risk(before, after) {
        added_risks.push(AddedRisk {
            description,
            risk: Risk::OneRegion,
        });
    }

    added_risks.extend(outage_risk(before, after, down));
    added_risks
}

/// Finds the smallest failure domain (node, zone or region) whose loss would stop the log after the change but not
/// before it, and returns the corresponding risk.
fn outage_risk(before: &Configuration, after: &Configuration, down: &[NodeId]) -> Option<AddedRisk> {
    // Removing a failed member does not reduce the present availability.
    let is_leaving = |node: &NodeId| down.contains(node) && after.member(*node).is_none();
    let indexed = before.members().iter().zip(0_u8..);
    let remaining: NodeSet = indexed
        .filter(|(member, _)| !is_leaving(&member.node))
        .map(|(_, index)| index)
        .collect();

    let stops = |domain: FailureDomain| {
        let mut stopped = Vec::new();
        for (phase, operations) in [(Phase::One, "elections"), (Phase::Two, "writes")] {
            let slack_before = before.slack(phase, domain, remaining);
            let slack_after = after.slack(phase, domain, after.universe());
            if matches!((slack_before, slack_after), (Ok(Some(1..)), Ok(Some(0) | None))) {
                stopped.push(operations);
            }
        }
        (!stopped.is_empty()).then(|| (domain, stopped.join(" and ")))
    };

    let (domain, what) = FailureDomain::ALL.into_iter().find_map(stops)?;
    Some(AddedRisk {
        description: format!(
            "the loss of one {domain}{} would stop {what}; now it would not",
            critical_units(after, domain)
        ),
        risk: Risk::outage(domain),
    })
}

/// Lists the nodes, zones or regions (according to `domain`) whose loss alone would stop the log. Returns an empty
/// string if they are unknown, or if the loss of any one would stop it.
fn critical_units(configuration: &Configuration, domain: FailureDomain) -> String {
    let units = configuration.units(domain);
    let tolerances = Phase::BOTH.map(|phase| configuration.tolerance(phase, domain));

    let mut fatal: Vec<usize> = Vec::new();
    for tolerance in tolerances.into_iter().flatten() {
        for set in tolerance.fatal.into_iter().flatten() {
            if let [unit] = set[..]
                && !fatal.contains(&unit)
            {
                fatal.push(unit);
            }
        }
    }

    fatal.sort_unstable();
    if fatal.is_empty() || fatal.len() == units.len() {
        return String::new();
    }

    let names: Vec<&str> = fatal.iter().map(|unit| units[*unit].name.as_str()).collect();
    format!(" ({})", names.join(" or "))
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
    fn a_failed_member_may_be_removed_without_accepting_a_risk() {
        let (three, two) = (
            cluster(1, "majority", &["us", "eu", "ap"]),
            cluster(2, "majority", &["us", "eu"]),
        );
        assert_eq!(names(&three, &two, &[3]), Vec::<&str>::new());
        assert_eq!(names(&three, &two, &[]), ["one-node-stops"]);
    }
}
