//! Lets a keyspace follow a recovery that its own quorum system does not fit.
//!
//! A recovery demotes the lost nodes in `default`, and leaves a keyspace that still commits alone. If no weights exist
//! for the survivors, that keyspace keeps the lost voters until it gets another system. A new system that still counts
//! those voters would wait for them forever, so the same change demotes them.

use client::survey::cluster_status::{ClusterStatus, Endpoints};
use quorum::{Member, Role};

use super::change_client::default_endpoints;

/// Returns the members of a blocked keyspace with its lost voters as learners, if it has any.
pub(super) fn find_members(keyspace: &ClusterStatus, nodes: &Endpoints) -> Option<Vec<Member>> {
    keyspace
        .leader()?
        .blocker
        .as_ref()
        .filter(|blocker| blocker.needs_administrator())?;
    let default = ClusterStatus::fetch(&default_endpoints(nodes)).ok()?;
    let recovery = default.most_current().recovery.as_ref()?;
    demote(keyspace.newest().members(), default.newest().members(), &recovery.lost)
}

/// Demotes the voters that are `lost`, and have no vote in the `cluster`.
fn demote(members: &[Member], cluster: &[Member], lost: &[String]) -> Option<Vec<Member>> {
    let mut demoted = members.to_vec();
    for member in demoted.iter_mut().filter(|member| lost.contains(&member.name)) {
        if cluster
            .iter()
            .any(|known| known.node == member.node && !known.role.votes())
        {
            member.role = Role::Learner;
        }
    }
    (demoted != members).then_some(demoted)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::testing::cluster;

    #[test]
    fn only_lost_voters_that_the_cluster_has_demoted_become_learners() {
        let [keyspace, default, demoted] =
            ["a b c", "a? b? c", "a? b c"].map(|places| cluster("majority", places).members().to_vec());
        let lost = ["n1", "n3"].map(str::to_owned);
        assert_eq!(demote(&keyspace, &default, &lost).as_ref(), Some(&demoted));
        assert_eq!(demote(&demoted, &default, &lost), None);
        assert_eq!(demote(&keyspace, &default, &[]), None);
    }
}
