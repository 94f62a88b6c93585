//! Why a survival goal cannot be met.

use super::{MIN_DOMAINS, Survive};
use crate::{ConfigurationErrors, SystemSpec};
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

/// Why a survival goal is invalid or cannot be met. The text includes the next step.
#[derive(Clone, Eq, PartialEq, Debug)]
#[non_exhaustive]
pub enum GoalError {
    /// The text is neither `zone` nor `region`.
    UnknownDomain {
        /// The text.
        text: String,
    },
    /// The voters are in fewer than three zones or regions.
    TooFewDomains {
        /// The failure to survive.
        survive: Survive,
        /// The zones or regions that have voters.
        found: Vec<String>,
    },
    /// Voters that share a region have no zone, so it is unknown whether they fail together.
    MissingZones {
        /// Their names.
        members: Vec<String>,
    },
    /// All members that may lead are in one zone or region.
    LeadersInOneDomain {
        /// The failure to survive.
        survive: Survive,
        /// The zone or region.
        name: String,
    },
    /// No member in the home region may lead.
    NoLeaderAtHome {
        /// The home region.
        home: String,
        /// The regions in which a member may lead.
        regions: Vec<String>,
    },
    /// The remaining nodes have no quorum in any system that meets the goal.
    TooManyLost {
        /// The names of the lost voters.
        lost: Vec<String>,
    },
    /// The members are not those of a valid configuration.
    InvalidMembers(ConfigurationErrors),
    /// The derived system failed the final proof, which is a bug.
    Unproven {
        /// The system.
        system: SystemSpec,
    },
}

impl fmt::Display for GoalError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            GoalError::UnknownDomain { text } => {
                write!(f, "\"{text}\" is not a survival goal: use \"zone\" or \"region\"")
            }
            GoalError::TooFewDomains { survive, found } => {
                write!(
                    f,
                    "surviving the loss of a {survive} needs voters in {MIN_DOMAINS} {survive}s, but they are only in {}: \
                     add a voter in another {survive}",
                    found.join(" and ")
                )?;
                match survive {
                    Survive::Region => f.write_str(", or choose to survive a zone"),
                    Survive::Zone => Ok(()),
                }
            }
            GoalError::MissingZones { members } => write!(
                f,
                "surviving the loss of a zone needs the zone of every voter that shares its region, but there is none for {}: \
                 give each a zone that is named differently from its region, or choose to survive a region",
                members.join(", ")
            ),
            GoalError::LeadersInOneDomain { survive, name } => write!(
                f,
                "every member that may lead is in {survive} {name}, so none could be elected after its loss: \
                 give a member in another {survive} the role voter"
            ),
            GoalError::NoLeaderAtHome { home, regions } => write!(
                f,
                "no member in {home} may lead: choose one of {} as the home, or add a voter in {home}",
                regions.join(", ")
            ),
            GoalError::TooManyLost { lost } => write!(
                f,
                "without {}, the other voters have no quorum in any system that meets the goal: bring lost nodes back first",
                lost.join(", ")
            ),
            GoalError::InvalidMembers(errors) => errors.fmt(f),
            GoalError::Unproven { system } => write!(
                f,
                "the derived system \"{system}\" could not be proven to meet the goal: report this bug, and set a system by hand"
            ),
        }
    }
}

impl core::error::Error for GoalError {}
