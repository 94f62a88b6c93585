//! Fetches the settings in which the members differ.

use std::cmp::Reverse;
use std::time::Duration;

use client::admin_http::{get, split_keyspace};
use client::survey::cluster_status::ClusterStatus;
use status::settings_comparison::{PATH, SettingsComparison};

/// Returns the comparison of the node that reaches the most members, or `None` if no node offers one.
pub(super) fn fetch(live: &ClusterStatus, timeout: Duration) -> Option<SettingsComparison> {
    let mut nodes = Vec::from_iter(&live.nodes);
    nodes.sort_by_key(|(_, status)| Reverse((status.is_current(), status.connected_nodes().len())));
    nodes.into_iter().find_map(|(endpoint, _)| {
        let text = get(split_keyspace(endpoint).0, PATH, timeout).ok()?;
        serde_json::from_str(&text).ok()
    })
}
