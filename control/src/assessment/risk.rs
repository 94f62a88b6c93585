//! The risks that an administrator may accept.

use std::fmt;

use paxos::RiskWaivers;
use quorum::resilience::FailureDomain;
use serde::{Deserialize, Serialize};

/// A risk that an administrator may accept by name.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Risk {
    /// Commits may wait until members have returned or caught up.
    Behind,
    /// The loss of one disk can lose acknowledged writes.
    OneDisk,
    /// The loss of one zone can lose acknowledged writes.
    OneZone,
    /// The loss of one region can lose acknowledged writes.
    OneRegion,
    /// The failure of one node can stop writes or elections.
    OneNodeStops,
    /// The failure of one zone can stop writes or elections.
    OneZoneStops,
    /// The failure of one region can stop writes or elections.
    OneRegionStops,
    /// A log loses its quorum, even if all remaining nodes run.
    NoQuorum,
    /// A keyspace cannot follow the members of the cluster.
    KeyspaceStuck,
}

impl Risk {
    /// All risks. None covers an earlier one.
    pub const ALL: [Risk; 9] = [
        Risk::Behind,
        Risk::OneDisk,
        Risk::OneZone,
        Risk::OneRegion,
        Risk::OneNodeStops,
        Risk::OneZoneStops,
        Risk::OneRegionStops,
        Risk::NoQuorum,
        Risk::KeyspaceStuck,
    ];

    /// Returns the name that is used on the command line and in JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Risk::Behind => "behind",
            Risk::OneDisk => "one-disk",
            Risk::OneZone => "one-zone",
            Risk::OneRegion => "one-region",
            Risk::OneNodeStops => "one-node-stops",
            Risk::OneZoneStops => "one-zone-stops",
            Risk::OneRegionStops => "one-region-stops",
            Risk::NoQuorum => "no-quorum",
            Risk::KeyspaceStuck => "keyspace-stuck",
        }
    }

    /// Returns whether one of the `accepted` risks covers this one.
    #[must_use]
    pub fn is_accepted(self, accepted: &[Risk]) -> bool {
        accepted.iter().any(|accepted| accepted.covers(self))
    }

    /// Returns the shortest list that covers all of `risks`.
    #[must_use]
    pub fn covering(risks: impl IntoIterator<Item = Risk>) -> Vec<Risk> {
        let mut risks = Vec::from_iter(risks);
        risks.sort_unstable();

        // No risk covers an earlier one, so a single pass in ascending order leaves no redundant entry.
        let mut covering = Vec::new();
        for risk in risks {
            if !risk.is_accepted(&covering) {
                covering.push(risk);
            }
        }
        covering
    }

    /// Converts the accepted risks into the core's waivers (R5, R7).
    #[must_use]
    pub fn waivers(accepted: &[Risk]) -> RiskWaivers {
        RiskWaivers {
            behind: Risk::Behind.is_accepted(accepted),
            one_disk: Risk::OneDisk.is_accepted(accepted),
            one_zone: Risk::OneZone.is_accepted(accepted),
        }
    }

    /// Returns whether the core has a waiver for this risk.
    #[must_use]
    pub fn has_waiver(self) -> bool {
        matches!(self, Risk::Behind | Risk::OneDisk | Risk::OneZone)
    }

    /// Returns whether the risk is that one more failure stops a log.
    #[must_use]
    pub fn is_outage(self) -> bool {
        FailureDomain::ALL.map(Risk::outage).contains(&self)
    }

    pub(super) fn data_loss(domain: FailureDomain) -> Risk {
        match domain {
            FailureDomain::Node => Risk::OneDisk,
            FailureDomain::Zone => Risk::OneZone,
            FailureDomain::Region => Risk::OneRegion,
        }
    }

    pub(super) fn outage(domain: FailureDomain) -> Risk {
        match domain {
            FailureDomain::Node => Risk::OneNodeStops,
            FailureDomain::Zone => Risk::OneZoneStops,
            FailureDomain::Region => Risk::OneRegionStops,
        }
    }

    /// Returns the failure domain of the risk, and whether the risk is data loss.
    fn scope(self) -> Option<(FailureDomain, bool)> {
        Some(match self {
            Risk::Behind | Risk::NoQuorum | Risk::KeyspaceStuck => return None,
            Risk::OneDisk => (FailureDomain::Node, true),
            Risk::OneZone => (FailureDomain::Zone, true),
            Risk::OneRegion => (FailureDomain::Region, true),
            Risk::OneNodeStops => (FailureDomain::Node, false),
            Risk::OneZoneStops => (FailureDomain::Zone, false),
            Risk::OneRegionStops => (FailureDomain::Region, false),
        })
    }

    /// Returns whether accepting this risk implies accepting `other`. For example, an administrator who accepts that
    /// losing one disk can lose data also accepts that losing one zone can, and that losing one node can cause an
    /// outage.
    fn covers(self, other: Risk) -> bool {
        match (self.scope(), other.scope()) {
            (Some((mine, data_loss)), Some((theirs, lost))) => mine <= theirs && (data_loss || !lost),
            _ => self == other || (self, other) == (Risk::NoQuorum, Risk::KeyspaceStuck),
        }
    }
}

impl fmt::Display for Risk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
