//! Lets a keyspace follow a recovery that its own quorum system does not fit.
//!
//! A recovery demotes the lost nodes in `default`, and leaves a keyspace that still commits alone. If no weights exist
//! for the survivors, that keyspace keeps the lost voters until it gets another system. A new system that still counts
//! those voters would wait for them forever, so the same change demotes them.

use client::survey::cluster_status::{ClusterStatus, Endpoints};
use control::recovery::follow_demotions;
use quorum::Member;

use crate::change::request::default_endpoints;

/// Returns the members of a blocked keyspace with its lost voters as learners, if it has any.
pub(super) fn find_members(keyspace: &ClusterStatus, nodes: &Endpoints) -> Option<Vec<Member>> {
    keyspace
        .leader()?
        .blocker
        .as_ref()
        .filter(|blocker| blocker.needs_administrator())?;
    let default = ClusterStatus::fetch(&default_endpoints(nodes)).ok()?;
    let recovery = default.most_current().recovery.as_ref()?;
    follow_demotions(keyspace.newest().members(), default.newest().members(), &recovery.lost)
}
