//! Whether a change lets the loss of one node, zone or region lose acknowledged writes.

use quorum::resilience::FailureDomain;
use quorum::{ChangeObstacle, Configuration};
use storage::machine::Keyspace;

/// R7: returns the risk of a change from `present` to `target` that the keyspace's leader would not accept.
#[must_use]
pub(crate) fn unaccepted_risk(
    row: &Keyspace,
    present: &Configuration,
    target: &Configuration,
    cluster: &Configuration,
) -> Option<FailureDomain> {
    let waivers = row.waivers(cluster);
    let is_accepted = |domain| waivers.one_disk || (domain != FailureDomain::Node && waivers.one_zone);
    target
        .obstacles(present)
        .into_iter()
        .find_map(|obstacle| match obstacle {
            ChangeObstacle::Risk { domain, .. } if !is_accepted(domain) => Some(domain),
            _ => None,
        })
}

/// Returns a warning if, after the change, losing one region could lose acknowledged writes. Returns `None` if there is
/// no such risk or if it existed before. Also returns `None` if losing a node or a zone would be enough, because the
/// nodes reject such a change themselves (R7).
#[must_use]
pub(crate) fn new_region_risk(before: &Configuration, after: &Configuration) -> Option<String> {
    let had_risk = !before.hazards_of(FailureDomain::Region).is_empty() || !before.hazards().is_empty();
    if had_risk || !after.hazards().is_empty() {
        return None;
    }

    let hazards: Vec<String> = after
        .hazards_of(FailureDomain::Region)
        .iter()
        .map(ToString::to_string)
        .collect();
    if hazards.is_empty() {
        return None;
    }
    Some(format!(
        "{}. So one region could lose acknowledged writes",
        hazards.join("; ")
    ))
}
