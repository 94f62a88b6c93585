//! Sends configuration changes to nodes, to make or to assess them.

use admin_api::reconfigure::{ChangeRequest, ChangeResponse};
use anyhow::{Result, bail};
use base::shell::quote;
use client::admin::{AdminClient, AdminError, FailureKind, calls};
use client::admin_http::{AdminCredentials, split_keyspace};
use client::survey::cluster_status::{ClusterStatus, Endpoints};
use control::assessment::AssessmentReport;
use quorum::Configuration;
use status::NodeStatus;

/// Returns the endpoints of the keyspace `default` on the same nodes.
pub(crate) fn default_endpoints(nodes: &Endpoints) -> Endpoints {
    let endpoints = nodes
        .endpoints
        .iter()
        .map(|endpoint| split_keyspace(endpoint).0.to_owned());
    Endpoints {
        endpoints: endpoints.collect(),
        ..nodes.clone()
    }
}

/// Fails if none of the `targets` has a replica of the keyspace whose status is `live`.
pub(super) fn check_has_replica(live: &ClusterStatus, targets: &Endpoints) -> Result<()> {
    if targets.endpoints.iter().all(|target| live.outside.contains(target)) {
        bail!(
            "only a node with a replica of the keyspace can change it, and none of the endpoints has one. Pass such a \
             node with --endpoints, for example {}",
            quote(split_keyspace(&live.nodes[0].0).0)
        );
    }
    Ok(())
}

/// Fails if a node runs a release before 0.8.0, which accepts some risks that a request does not list.
pub(crate) fn check_releases(live: &ClusterStatus) -> Result<()> {
    for (endpoint, NodeStatus { version, .. }) in &live.nodes {
        if is_unsupported(version) {
            bail!("{endpoint} runs {version}: use the command of that release, or see docs/upgrading.md");
        }
    }
    Ok(())
}

/// Returns whether a node of this version cannot run beside this build.
pub(crate) fn is_unsupported(version: &str) -> bool {
    let numbers = Vec::from_iter(version.split('.').map_while(|number| number.parse::<u32>().ok()));
    matches!(numbers[..], [0, ..8, ..])
}

/// Returns the `targets` that have responded, beginning with the leader. Those with a full disk come last, because they
/// neither assess nor forward a change.
pub(super) fn ranked_targets<'l>(live: &'l ClusterStatus, targets: &Endpoints) -> Vec<&'l (String, NodeStatus)> {
    let leader = live.leader().map(|status| status.node);
    let mut nodes = Vec::from_iter(&live.nodes);
    nodes.retain(|(endpoint, _)| targets.endpoints.contains(endpoint));
    nodes.sort_by_key(|(_, status)| (Some(status.node) != leader, !status.disk.enough));
    nodes
}

/// Requests a change.
pub(super) fn send(node: &mut AdminClient, request: &ChangeRequest) -> Result<ChangeResponse> {
    let error = match node.send(&calls::reconfigure(request)) {
        Ok(response) => return Ok(response),
        Err(error) => error,
    };
    // A node that lacks a field of the request would reject every repetition.
    let again = error.is_transient() && !error.has(FailureKind::Unsupported);
    let reason = error.reason();
    if error.has(FailureKind::Unknown) {
        Ok(ChangeResponse::Unknown { reason })
    } else if again || error.has(FailureKind::Rejected) {
        Ok(ChangeResponse::Refused { reason, again })
    } else {
        Err(error.into())
    }
}

/// Asks `targets` in turn to assess a change. If none does, prints a warning and returns `None`. A node still assesses
/// the change itself before it makes it.
pub(crate) fn fetch_assessment(
    live: &ClusterStatus,
    targets: &Endpoints,
    credentials: &AdminCredentials,
    next: &Configuration,
    end_goal: bool,
) -> Result<Option<AssessmentReport>> {
    let client = AdminClient::new(targets, credentials);
    let call = calls::reconfigure(&ChangeRequest {
        configuration: next.proposal().clone(),
        accept: Vec::new(),
        end_goal,
        strict: Default::default(),
        dry_run: true,
    });
    let mut cause = "none of the endpoints responds with a replica".to_owned();
    let mut denial = None;
    for (endpoint, status) in ranked_targets(live, targets) {
        if status.leader.is_none() {
            cause = format!("{endpoint} knows no leader");
            continue;
        }
        cause = match client.at([endpoint]).send(&call) {
            Ok(ChangeResponse::Assessed(report)) => return Ok(Some(report)),
            Ok(other) => format!("unexpected response from {endpoint}: {other:?}"),
            Err(AdminError::Rejected(reason)) => bail!("epoch {} is rejected: {reason}", next.epoch()),
            Err(error) if error.has(FailureKind::Denied) => denial.insert(error).reason(),
            Err(error) => error.reason(),
        };
    }
    // Credentials that permit no assessment permit no change either.
    if let Some(error) = denial {
        return Err(error.into());
    }
    eprintln!("warning: the effect on other keyspaces is not shown, because no node has assessed the change: {cause}");
    Ok(None)
}

#[cfg(test)]
mod tests {
    #[test]
    fn releases_before_0_8_are_unsupported() {
        let versions = ["0.7.0", "0.7.1-rc1", "0.8.0", "0.10.0", "1.0.0"];
        assert_eq!(versions.map(super::is_unsupported), [true, true, false, false, false]);
    }
}
