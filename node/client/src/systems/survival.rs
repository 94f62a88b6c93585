//! Counts the losses that a configuration survives.

use std::fmt;

use quorum::resilience::FailureDomain;
use quorum::{Configuration, NodeSet, QuorumSystem};
use serde::Serialize;

/// How many losses of one kind leave a quorum of both phases and a possible leader. Displayed as `9 of 10`.
#[derive(Serialize)]
pub struct SurvivedLosses {
    pub(super) survived: usize,
    total: usize,
}

impl SurvivedLosses {
    /// Counts the losses of one node, zone or region.
    #[must_use]
    pub fn of_domain(configuration: &Configuration, domain: FailureDomain) -> SurvivedLosses {
        let units = configuration.units(domain);
        SurvivedLosses::count(configuration, &Vec::from_iter(units.iter().map(|unit| unit.members)))
    }

    /// Counts the losses of two voters.
    #[must_use]
    pub fn of_pairs(configuration: &Configuration) -> SurvivedLosses {
        let voters = configuration.universe();
        let mut pairs = Vec::new();
        for one in voters {
            for other in voters.iter().filter(|other| *other > one) {
                pairs.push(NodeSet::single(one) | NodeSet::single(other));
            }
        }
        SurvivedLosses::count(configuration, &pairs)
    }

    fn count(configuration: &Configuration, losses: &[NodeSet]) -> SurvivedLosses {
        let is_survived = |lost: &&NodeSet| {
            let left = configuration.universe().minus(**lost);
            let has_quorums = configuration.is_phase1_quorum(left) && configuration.is_phase2_quorum(left);
            has_quorums && !left.is_disjoint(configuration.leaders())
        };
        SurvivedLosses {
            survived: losses.iter().filter(is_survived).count(),
            total: losses.len(),
        }
    }
}

impl fmt::Display for SurvivedLosses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.survived, self.total)
    }
}
