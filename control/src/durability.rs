//! Predicts whether the core would reject a keyspace's step because no waiver covers it (R7).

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
