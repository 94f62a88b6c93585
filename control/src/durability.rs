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
    target
        .obstacles(present)
        .into_iter()
        .find_map(|obstacle| match obstacle {
            ChangeObstacle::Risk { domain, .. } if !is_waived(row, cluster, domain) => Some(domain),
            _ => None,
        })
}

/// Returns whether the keyspace's leader accepts that the loss of one unit of `domain` can lose acknowledged writes.
#[must_use]
pub(crate) fn is_waived(row: &Keyspace, cluster: &Configuration, domain: FailureDomain) -> bool {
    let waivers = row.waivers(cluster);
    waivers.one_disk || (domain != FailureDomain::Node && waivers.one_zone)
}
