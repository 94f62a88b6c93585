//! Selects the keyspaces of `synod snapshot save --all-keyspaces`.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use client::admin_http::{get, split_keyspace};
use serde::de::DeserializeOwned;
use settings::keyspace::check_name;
use status::{KeyspaceStatus, NodeStatus};

/// Returns the keyspaces other than `default` that any of the `nodes` knows, except those that are deleted.
pub(super) fn list_keyspaces(nodes: &[String], timeout: Duration) -> Result<Vec<KeyspaceStatus>> {
    let lists: Vec<Vec<KeyspaceStatus>> =
        fetch_from_each(nodes, "/v1/keyspaces", timeout).context("cannot list the keyspaces")?;
    // Each name becomes a directory name, so it must be valid. `default` is not.
    let is_wanted = |keyspace: &KeyspaceStatus| keyspace.deleted.is_none() && check_name(&keyspace.name).is_ok();
    let wanted = lists.into_iter().flatten().filter(is_wanted);
    let by_name = BTreeMap::from_iter(wanted.map(|keyspace| (keyspace.name.clone(), keyspace)));
    Ok(by_name.into_values().collect())
}

/// Fails unless a member is in `region`. A misspelt region would leave out every placed keyspace.
pub(super) fn check_region(region: &str, nodes: &[String], timeout: Duration) -> Result<()> {
    let statuses: Vec<NodeStatus> = fetch_from_each(nodes, "/v1/status", timeout).context("cannot list the regions")?;
    let mut members = statuses.iter().flat_map(|status| &status.members);
    ensure!(
        members.any(|member| member.region == region),
        "no member is in the region {region:?}: `synod member list` shows the regions"
    );
    Ok(())
}

/// Returns the responses of the nodes that respond, and fails if none does.
fn fetch_from_each<T: DeserializeOwned>(nodes: &[String], path: &str, timeout: Duration) -> Result<Vec<T>> {
    let fetch =
        |node: &str| -> Result<T> { serde_json::from_str(&get(node, path, timeout)?).with_context(|| node.to_owned()) };
    let (mut responses, mut reasons) = (Vec::new(), Vec::new());
    for node in nodes {
        match fetch(split_keyspace(node).0) {
            Ok(response) => responses.push(response),
            Err(reason) => reasons.push(format!("{reason:#}")),
        }
    }
    if responses.is_empty() {
        bail!(reasons.join("; "));
    }
    Ok(responses)
}
