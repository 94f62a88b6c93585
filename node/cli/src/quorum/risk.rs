//! The risks that a change adds, and how the administrator accepts them.
//!
//! The nodes reject changes after which losing one disk or one zone could lose acknowledged writes (R7). This module
//! also checks whether losing one region could lose acknowledged writes, and whether the failure of a single node, zone
//! or region would newly stop the cluster. Only the CLI makes these extra checks, because such configurations are safe
//! but seldom intended.

use clap::ValueEnum;
use client::survey::region::new_region_risk;
use quorum::resilience::FailureDomain;
use quorum::{ChangeObstacle, Configuration, NodeId, NodeSet, Phase, QuorumSystem};
use server::http::reconfigure::ChangeRisk;

/// A value of `--accept-risk`.
#[derive(Copy, Clone, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum RiskKind {
    /// Too few new members have caught up, so commits may wait until they have
    Behind,
    /// The loss of one disk can lose acknowledged writes
    OneDisk,
    /// The loss of one zone can lose acknowledged writes
    OneZone,
    /// The loss of one region can lose acknowledged writes
    OneRegion,
    /// The failure of one node can stop writes or elections
    OneNodeStops,
    /// The failure of one zone can stop writes or elections
    OneZoneStops,
    /// The failure of one region can stop writes or elections
    OneRegionStops,
}

impl RiskKind {
    /// Returns the accepted risks to include in the reconfiguration request. Risks that only the CLI checks are
    /// omitted.
    pub(crate) fn to_request(accepted: &[RiskKind]) -> Vec<ChangeRisk> {
        let risks = accepted.iter().filter_map(|accepted| match accepted {
            RiskKind::Behind => Some(ChangeRisk::Behind),
            RiskKind::OneDisk => Some(ChangeRisk::OneDisk),
            RiskKind::OneZone => Some(ChangeRisk::OneZone),
            _ => None,
        });
        risks.collect()
    }

    /// Returns the name that is used on the command line.
    pub(crate) fn name(self) -> String {
        let value = self.to_possible_value();
        value.map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    fn data_loss(domain: FailureDomain) -> RiskKind {
        match domain {
            FailureDomain::Node => RiskKind::OneDisk,
            FailureDomain::Zone => RiskKind::OneZone,
            FailureDomain::Region => RiskKind::OneRegion,
        }
    }

    fn outage(domain: FailureDomain) -> RiskKind {
        match domain {
            FailureDomain::Node => RiskKind::OneNodeStops,
            FailureDomain::Zone => RiskKind::OneZoneStops,
            FailureDomain::Region => RiskKind::OneRegionStops,
        }
    }

    /// Returns the failure domain of the risk, and whether the risk is data loss.
    fn scope(self) -> Option<(FailureDomain, bool)> {
        Some(match self {
            RiskKind::Behind => return None,
            RiskKind::OneDisk => (FailureDomain::Node, true),
            RiskKind::OneZone => (FailureDomain::Zone, true),
            RiskKind::OneRegion => (FailureDomain::Region, true),
            RiskKind::OneNodeStops => (FailureDomain::Node, false),
            RiskKind::OneZoneStops => (FailureDomain::Zone, false),
            RiskKind::OneRegionStops => (FailureDomain::Region, false),
        })
    }

    /// Returns whether accepting this risk implies accepting `other`. For example, an administrator who accepts that
    /// losing one disk can lose data also accepts that losing one zone can, and that losing one node can cause an
    /// outage.
    fn covers(self, other: RiskKind) -> bool {
        match (self.scope(), other.scope()) {
            (Some((mine, data_loss)), Some((theirs, lost))) => mine <= theirs && (data_loss || !lost),
            _ => self == other,
        }
    }
}

/// A change was rejected because it adds these risks, which the administrator has not accepted.
///
/// The Kubernetes operator of version 0.2.0 looks for "To accept it:" in the message, so that phrase must not change.
#[derive(Debug, thiserror::Error)]
#[error("rejected because of the risks shown above. To accept it: --accept-risk {}", self.names().join(" --accept-risk "))]
pub(crate) struct UnacceptedRisksError(pub(crate) Vec<RiskKind>);

impl UnacceptedRisksError {
    /// Returns the values for `--accept-risk` that would let the change pass.
    pub(crate) fn names(&self) -> Vec<String> {
        self.0.iter().map(|risk| risk.name()).collect()
    }
}

/// A risk that a change adds, and that the administrator must accept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AddedRisk {
    /// The description of the risk.
    pub(crate) description: String,
    /// The `--accept-risk` value that accepts it.
    pub(crate) kind: RiskKind,
}

impl AddedRisk {
    /// Returns whether any of `accepted` covers this risk.
    pub(crate) fn is_accepted(&self, accepted: &[RiskKind]) -> bool {
        accepted.iter().any(|accepted| accepted.covers(self.kind))
    }
}

/// Returns the risks that the change adds. `down` lists the nodes that are unreachable or do not vote.
pub(crate) fn added_risks(before: &Configuration, after: &Configuration, down: &[NodeId]) -> Vec<AddedRisk> {
    let mut added_risks = Vec::new();
    for obstacle in after.obstacles(before) {
        if let ChangeObstacle::Risk { domain, .. } = &obstacle {
            added_risks.push(AddedRisk {
                description: obstacle.to_string(),
                kind: RiskKind::data_loss(*domain),
            });
        }
    }
    if let Some(description) = new_region_risk(before, after) {
        added_risks.push(AddedRisk {
            description,
            kind: RiskKind::OneRegion,
        });
    }
    added_risks.extend(outage_risk(before, after, down));
    added_risks
}

/// Finds the smallest failure domain (node, zone or region) whose loss would stop the cluster after the change but not
/// before it, and returns the corresponding risk.
fn outage_risk(before: &Configuration, after: &Configuration, down: &[NodeId]) -> Option<AddedRisk> {
    // Removing a failed member does not reduce the present availability.
    let leaves = |node: &NodeId| down.contains(node) && after.member(*node).is_none();
    let there = before
        .members()
        .iter()
        .zip(0_u8..)
        .filter(|(member, _)| !leaves(&member.node));
    let there: NodeSet = there.map(|(_, index)| index).collect();
    let stops = |domain: FailureDomain| {
        let phases = [(Phase::One, "elections"), (Phase::Two, "writes")].into_iter();
        let worse: Vec<&str> = phases
            .filter(|(phase, _)| {
                let now = before.slack(*phase, domain, there);
                let then = after.slack(*phase, domain, after.universe());
                matches!((now, then), (Ok(Some(1..)), Ok(Some(0) | None)))
            })
            .map(|(_, what)| what)
            .collect();
        (!worse.is_empty()).then(|| (domain, worse.join(" and ")))
    };
    let (domain, what) = FailureDomain::ALL.into_iter().find_map(stops)?;
    Some(AddedRisk {
        description: format!(
            "the loss of one {domain}{} would stop {what}; now it would not",
            critical_units(after, domain)
        ),
        kind: RiskKind::outage(domain),
    })
}

/// Lists the nodes, zones or regions (according to `domain`) whose loss alone would stop the cluster. Returns an empty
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

    fn names(before: &Configuration, after: &Configuration, down: &[u64]) -> Vec<String> {
        let down: Vec<NodeId> = down.iter().copied().map(NodeId).collect();
        let added_risks = added_risks(before, after, &down);
        added_risks.iter().map(|danger| danger.kind.name()).collect()
    }

    #[test]
    fn a_commit_quorum_within_one_region_is_a_risk_despite_distinct_zones() {
        let (before, after) = (cluster(1, "majority", &FIVE), cluster(2, "counts 4/2", &FIVE));
        let found = added_risks(&before, &after, &[]);
        assert_eq!(found[0].kind.name(), "one-region");
        assert!(
            found[0]
                .description
                .starts_with("phase 2 quorum {n1, n2} lies within one region: losing us"),
            "{found:?}"
        );
        // An election needs four nodes, and two of the regions have two nodes each.
        assert_eq!(names(&before, &after, &[]), ["one-region", "one-region-stops"]);
        for accepted in [RiskKind::OneRegion, RiskKind::OneZone, RiskKind::OneDisk] {
            assert!(
                found.iter().all(|danger| danger.is_accepted(&[accepted])),
                "{accepted:?}"
            );
        }
        let stops = [RiskKind::OneNodeStops, RiskKind::Behind];
        assert!(!found[0].is_accepted(&stops) && found[1].is_accepted(&stops));
        // A risk that the cluster already has counts as accepted.
        assert_eq!(
            names(&after, &cluster(3, "counts 4/2", &FIVE), &[]),
            Vec::<String>::new()
        );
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
        assert_eq!(found[0].kind.name(), "one-region-stops");
        let even = cluster(2, "majority", &["us", "us", "eu", "eu", "ap", "ap"]);
        assert_eq!(names(&before, &even, &[]), Vec::<String>::new());
    }

    #[test]
    fn a_failed_member_may_be_removed_without_accepting_a_risk() {
        let (three, two) = (
            cluster(1, "majority", &["us", "eu", "ap"]),
            cluster(2, "majority", &["us", "eu"]),
        );
        assert_eq!(names(&three, &two, &[3]), Vec::<String>::new());
        assert_eq!(names(&three, &two, &[]), ["one-node-stops"]);
    }
}
