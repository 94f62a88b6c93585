//! Checks the spelling of the regions that a keyspace command names.

use client::survey::cluster_status::ClusterStatus;

use crate::configuration::region_names;
use crate::keyspace_client::KeyspaceClient;

/// Warns if two regions differ only in case, among the `named` ones and those of the cluster's members.
pub(super) fn warn_of_similar<'a>(nodes: &KeyspaceClient<'_>, named: impl IntoIterator<Item = &'a String>) {
    let named: Vec<&str> = named.into_iter().map(String::as_str).collect();
    if named.is_empty() {
        return;
    }
    // If no node responds, the command itself reports that.
    let Ok(live) = ClusterStatus::fetch(&nodes.admin) else {
        return;
    };
    let known = live.newest().members().iter().map(|member| member.region.as_str());
    for warning in region_names::warnings(known.chain(named)) {
        eprintln!("warning: {warning}");
    }
}
