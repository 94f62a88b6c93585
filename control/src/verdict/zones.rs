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

impl ZoneReport {
    /// The reason while nothing prevents the change, although other changes may come first. Peers compare this text.
    pub const PENDING: &str = "the change of the member entry is not committed yet";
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
    /// Whether it is the member's first zone, and only waits for other changes. Nobody needs to act then.
    #[serde(default)]
    pub pending: bool,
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
            // An entry without a zone has its region in that place.
            pending: member.zone == member.region && report.reason == ZoneReport::PENDING,
        })
    }
}

impl fmt::Display for ZoneMismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.pending {
            let ZoneMismatch { name, advertised, .. } = self;
            return write!(
                f,
                "{name} is waiting to record its zone, {advertised}. No action is needed."
            );
        }
        write!(
            f,
            "{} runs in {}, but is recorded in {}. If the node has moved, move it back. Otherwise it records its zone once this is resolved: {}",
            self.name, self.advertised, self.recorded, self.reason
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::permits::testing::member;

    #[test]
    fn only_a_first_zone_that_nothing_prevents_needs_no_action() {
        for (recorded, reason, is_pending) in [
            ("eu", ZoneReport::PENDING, true),
            ("eu", "the quorum system depends on the recorded zones", false),
            ("eu-a", ZoneReport::PENDING, false),
        ] {
            let entry = Member {
                region: "eu".to_owned(),
                zone: recorded.to_owned(),
                ..member(1, 'a')
            };
            let report = ZoneReport {
                zone: "eu-b".to_owned(),
                reason: reason.to_owned(),
            };

            let mismatch = ZoneMismatch::of(&entry, &report).expect("another zone");
            assert_eq!(mismatch.pending, is_pending, "{mismatch}");
            assert_eq!(mismatch.to_string().contains("move it back"), !is_pending);
        }
    }
}
