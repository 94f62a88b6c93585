//! Survival goals: an administrator says which failure a log must survive, and the quorum system follows from that.
//!
//! [`SurvivalGoal::derive`] computes a weighted system from the goal, the members and the nodes that are lost. Two
//! conditions always hold. No member loses its vote. And the goal holds for the full membership (G1): without any one
//! zone or region, both phases have a quorum. So no write is acknowledged within one such domain, and the goal holds as
//! soon as the lost nodes return. Among these systems, the search prefers the nearest commit, then the most further
//! losses survived, then the present system.
//!
//! A [`GoalController`] runs on the leader. It tracks which nodes are lost, and decides when to propose a change. The
//! change is an ordinary reconfiguration, so consistency does not depend on this module.
//!
//! [`find_improvement`] uses the same search to advise administrators who have set a system by hand.

mod controller;
mod error;
mod improvement;
mod search;
mod tracker;
mod weights;

pub use controller::{ChangeReason, GoalChange, GoalController};
pub use error::GoalError;
pub use improvement::{Improvement, find_improvement};
pub use tracker::{AdaptTimings, Presence};

use crate::latency::RoundTrips;
use crate::resilience::FailureDomain;
use crate::{Configuration, Epoch, Member, NodeId, NodeSet, Phase, Proposal, QuorumSystem, SystemSpec};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;
use search::Search;
use serde::{Deserialize, Serialize};
use weights::{LOST_WEIGHT, WeightedSystem};

/// With fewer zones or regions, the survivors of two different losses would have no node in common.
const MIN_DOMAINS: usize = 3;

/// The failure that a log must survive.
#[derive(Copy, Clone, Eq, PartialEq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Survive {
    /// The loss of any one zone. Writes may commit within the home region.
    Zone,
    /// The loss of any one region. Every write waits for a second region.
    Region,
}

impl Survive {
    /// Returns the failure domain.
    #[must_use]
    pub fn domain(self) -> FailureDomain {
        match self {
            Survive::Zone => FailureDomain::Zone,
            Survive::Region => FailureDomain::Region,
        }
    }
}

impl fmt::Display for Survive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.domain().fmt(f)
    }
}

impl FromStr for Survive {
    type Err = GoalError;

    fn from_str(text: &str) -> Result<Survive, GoalError> {
        match text {
            "zone" => Ok(Survive::Zone),
            "region" => Ok(Survive::Region),
            _ => Err(GoalError::UnknownDomain { text: text.to_string() }),
        }
    }
}

/// What an administrator requires of a log's quorum system.
#[derive(Clone, Eq, PartialEq, Debug, Serialize, Deserialize)]
pub struct SurvivalGoal {
    /// The failure to survive.
    pub survive: Survive,
    /// The region whose commits should be fastest. Without one, only the survived losses count.
    pub home: Option<String>,
    /// Whether the leader changes the weights while nodes are lost, so that the next loss is survived too.
    pub adapt: bool,
}

impl SurvivalGoal {
    /// Checks that these members can meet the goal.
    ///
    /// # Errors
    /// [`GoalError`] with the reason and the next step.
    pub fn check(&self, members: &[Member]) -> Result<(), GoalError> {
        self.checked_members(members).map(drop)
    }

    /// Returns the best system for these members while the nodes in `lost` are down. That is `present`, unless another
    /// is strictly better or `present` does not fit the members.
    ///
    /// Round trips only select the region that is nearest to the home, and may be unknown. `present` also stays if it
    /// is the best system for a region that is not noticeably farther, so jitter does not change the result.
    ///
    /// # Errors
    /// [`GoalError`] if the members cannot meet the goal, or if too few of them remain.
    pub fn derive(
        &self,
        members: &[Member],
        lost: &[NodeId],
        present: Option<&SystemSpec>,
        round_trips: &RoundTrips,
    ) -> Result<SystemSpec, GoalError> {
        let members = self.checked_members(members)?;
        let is_lost = |index: &u8| lost.contains(&members.members()[usize::from(*index)].node);
        let lost: NodeSet = members.universe().iter().filter(is_lost).collect();
        let search = Search::new(self.survive.domain(), self.home.as_deref(), &members, round_trips);
        let system = match present {
            Some(present) if search.is_best(present, lost) => present.clone(),
            _ => {
                let too_many = || GoalError::TooManyLost {
                    lost: names(&members, lost),
                };
                search.best(lost).ok_or_else(too_many)?.to_spec(&members)
            }
        };
        // The search only adds up weights. The general analysis, which shares no code with it, must agree (G1).
        let proven = Configuration::new(Proposal {
            system: system.clone(),
            ..members.proposal().clone()
        });
        match proven {
            Ok(configuration) if self.is_met_by(&configuration) => Ok(system),
            _ => Err(GoalError::Unproven { system }),
        }
    }

    /// Returns whether, with all members up, the loss of any one zone or region leaves a quorum of both phases and a
    /// possible leader, and cannot lose an acknowledged write.
    #[must_use]
    pub fn is_met_by(&self, configuration: &Configuration) -> bool {
        let domain = self.survive.domain();
        let survives = |phase| {
            matches!(
                configuration.slack(phase, domain, configuration.universe()),
                Ok(Some(1..))
            )
        };
        Phase::BOTH.into_iter().all(survives) && configuration.hazards_of(domain).is_empty()
    }

    /// Returns the nodes that were lost when this configuration's system was derived. The result is empty if the system
    /// is the best one for all members, or if it was not derived from this goal.
    ///
    /// An adapted system gives the lost nodes, and only those, the lowest weight. So a new leader learns from the
    /// configuration what its predecessor knew.
    #[must_use]
    pub fn adapted_for(&self, configuration: &Configuration, round_trips: &RoundTrips) -> Vec<NodeId> {
        let spec = configuration.spec();
        let Some(system) = WeightedSystem::from_spec(spec, configuration).filter(|_| self.adapt) else {
            return Vec::new();
        };
        let is_light = |index: &u8| system.weight(NodeSet::single(*index)) == LOST_WEIGHT;
        let light: NodeSet = configuration.universe().iter().filter(is_light).collect();
        let search = Search::new(self.survive.domain(), self.home.as_deref(), configuration, round_trips);
        if search.is_best(spec, NodeSet::EMPTY) || !search.is_best(spec, light) {
            return Vec::new();
        }
        let node = |index: u8| configuration.members()[usize::from(index)].node;
        light.iter().map(node).collect()
    }

    /// Validates the members against the goal, and returns them as a configuration whose system has no meaning.
    fn checked_members(&self, members: &[Member]) -> Result<Configuration, GoalError> {
        let members = Configuration::new(Proposal {
            epoch: Epoch(1),
            alpha: 1,
            system: SystemSpec::Majority,
            members: members.to_vec(),
        })
        .map_err(GoalError::InvalidMembers)?;
        let (survive, leaders) = (self.survive, members.leaders());
        let regions = members.units(FailureDomain::Region);
        if let Some(home) = &self.home {
            let possible = regions.iter().filter(|region| !region.members.is_disjoint(leaders));
            let possible: Vec<String> = possible.map(|region| region.name.clone()).collect();
            if !possible.contains(home) {
                return Err(GoalError::NoLeaderAtHome {
                    home: home.clone(),
                    regions: possible,
                });
            }
        }
        if survive == Survive::Zone {
            // The only voter of a region needs no label, because it shares its zone with no other voter.
            let shared = regions.iter().filter(|region| region.members.len() > 1);
            let has_no_zone = |index: &u8| {
                let member = &members.members()[usize::from(*index)];
                member.zone == member.region
            };
            let unlabelled: NodeSet = shared.flat_map(|region| region.members).filter(has_no_zone).collect();
            if !unlabelled.is_empty() {
                return Err(GoalError::MissingZones {
                    members: names(&members, unlabelled),
                });
            }
        }
        let domains = members.units(survive.domain());
        if domains.len() < MIN_DOMAINS {
            let found = domains.into_iter().map(|domain| domain.name).collect();
            return Err(GoalError::TooFewDomains { survive, found });
        }
        match domains.into_iter().find(|domain| leaders.is_subset(domain.members)) {
            Some(only) => Err(GoalError::LeadersInOneDomain {
                survive,
                name: only.name,
            }),
            None => Ok(members),
        }
    }
}

fn names(members: &Configuration, set: NodeSet) -> Vec<String> {
    let name = |index: u8| members.members()[usize::from(index)].name.clone();
    set.iter().map(name).collect()
}
