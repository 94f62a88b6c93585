//! Finds a node that has left the cluster but is still in a log, so that its removal can be resumed.

use anyhow::{Result, bail, ensure};
use base::text::trimmed;
use client::admin::AdminClient;
use client::admin_http::{in_keyspace, keyspace_of};
use client::survey::cluster_status::{ClusterStatus, Endpoints};
use quorum::Member;
use settings::keyspace::DEFAULT;
use status::KeyspaceStatus;

use super::editor::find_member;

/// Returns the removed node with this name or number, if any log has an unretired configuration with it.
///
/// Fails if a keyspace may have the node, and none of its replicas responds.
pub(super) fn find(live: &ClusterStatus, nodes: &Endpoints, name: &str) -> Result<Option<Member>> {
    let removed_in = |log: &ClusterStatus| {
        let configurations = log.most_current().configurations.iter().rev();
        let mut found = configurations.filter_map(|known| find_member(&known.configuration.members, name));
        found
            .find(|member| live.newest().member(member.node).is_none())
            .cloned()
    };
    let found = removed_in(live);
    if found.is_some() || keyspace_of(&live.nodes[0].0).is_some() {
        return Ok(found);
    }
    let nodes = live.known_endpoints(nodes);
    for keyspace in changing_keyspaces(live, &nodes)? {
        let endpoints = nodes.endpoints.iter().map(|node| in_keyspace(node, &keyspace.name));
        let replicas = Endpoints {
            endpoints: endpoints.collect::<Result<_, _>>()?,
            ..nodes.clone()
        };
        match ClusterStatus::fetch(&replicas).map(|log| removed_in(&log)) {
            Ok(None) => {}
            Ok(found) => return Ok(found),
            Err(_) if keyspace.leaving.iter().any(|leaving| leaving == trimmed(name)) => bail!(
                "{name} has left the cluster, but is still a member of the keyspace {}. Do not switch it off or \
                 wipe it until `synod keyspace list` shows no more changes",
                keyspace.name
            ),
            Err(error) => bail!(
                "{name} is not a member of the cluster, but the keyspace {} may still need it: {error}",
                keyspace.name
            ),
        }
    }
    Ok(None)
}

/// Returns the keyspaces that may have members which the cluster has not.
fn changing_keyspaces(live: &ClusterStatus, nodes: &Endpoints) -> Result<Vec<KeyspaceStatus>> {
    let current = live.most_current().node;
    let endpoint = live.nodes.iter().find(|(_, status)| status.node == current);
    let (endpoint, _) = endpoint.unwrap_or(&live.nodes[0]);
    ensure!(
        live.newest().member(current).is_some(),
        "{endpoint} has left the cluster, and cannot tell whether a removal has finished. Pass a member with \
         --endpoints"
    );
    let mut keyspaces = AdminClient::anonymous(nodes).list_keyspaces_at(endpoint)?;
    keyspaces.retain(may_have_former_members);
    Ok(keyspaces)
}

fn may_have_former_members(keyspace: &KeyspaceStatus) -> bool {
    let may_be_retiring = match &keyspace.unretired_epochs[..] {
        // No replica responds. Only the first epoch has no predecessor.
        [] => keyspace.epoch != 1,
        epochs => epochs.iter().any(|epoch| *epoch != keyspace.epoch),
    };
    keyspace.name != DEFAULT && keyspace.deleted.is_none() && (may_be_retiring || !keyspace.leaving.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_keyspace_without_reported_epochs_is_checked_unless_it_never_changed() {
        for (epoch, unretired_epochs, expected) in [
            (5, vec![5], false),
            (5, vec![4, 5], true),
            (5, vec![], true),
            (1, vec![], false),
        ] {
            let keyspace = KeyspaceStatus {
                name: "orders".to_owned(),
                epoch,
                unretired_epochs,
                ..KeyspaceStatus::default()
            };
            assert_eq!(may_have_former_members(&keyspace), expected, "{keyspace:?}");
        }
    }
}
