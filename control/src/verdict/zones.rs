//! The nodes that run in another zone than their member entries say.

use std::fmt;

use quorum::Member;
use serde::{Deserialize, Serialize};

/// A zone that a node advertises but has not recorded. Nodes of different releases exchange it as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ZoneReport {
    /// The zone in which the node runs.
    pub zone: String,
    /// Why it is not recorded.
    pub reason: String,
}

/// A member whose entry has an outdated zone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ZoneMismatch {
    /// The member's name.
    pub name: String,
    /// The zone in its entry.
    pub recorded: String,
    /// The zone in which it runs, and by which the verdict judges.
    pub advertised: String,
    /// Why that zone is not recorded.
    pub reason: String,
}

impl ZoneMismatch {
    /// Returns `None` if the zone has been recorded since the report.
    pub(super) fn of(member: &Member, report: &ZoneReport) -> Option<ZoneMismatch> {
        if member.zone == report.zone {
            return None;
        }
        Some(ZoneMismatch {
            name: member.name.clone(),
            recorded: member.zone.clone(),
            advertised: report.zone.clone(),
            reason: report.reason.clone(),
        })
    }
}

impl fmt::Display for ZoneMismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} runs in {}, but is recorded in {}. If the node has moved, move it back. Otherwise it records its zone once this is resolved: {}",
            self.name, self.advertised, self.recorded, self.reason
        )
    }
}
