//! What the running cluster says about its archives. All commands also work without one.

use std::collections::BTreeMap;

use anyhow::Result;
use backup::{BucketUrl, HistoryId};
use client::survey::admin::{get, split_keyspace};
use client::survey::cluster_status::Endpoints;
use client::survey::placement::{CLUSTER_BACKUP, NO_BACKUP};
use settings::keyspace::DEFAULT;
use status::{KeyspaceStatus, PlacementStatus};
use storage::machine::PlacementBackup;

use super::node_backup::NodeBackup;
use crate::keyspace::PlacementChoice;

/// The running cluster, as far as it has responded.
pub(super) struct LiveCluster<'n> {
    pub(super) nodes: &'n Endpoints,
    /// The backup status of `default`, or the reason why no node responded.
    pub(super) default: Result<NodeBackup>,
    /// The keyspaces that have a placement.
    pub(super) placements: BTreeMap<String, PlacementStatus>,
}

impl<'n> LiveCluster<'n> {
    pub(super) fn fetch(nodes: &'n Endpoints) -> LiveCluster<'n> {
        let default = NodeBackup::fetch(nodes, DEFAULT).map(|(status, _)| status);
        let keyspaces = default.as_ref().map(|_| fetch_keyspaces(nodes)).unwrap_or_default();
        let placed = keyspaces
            .into_iter()
            .filter_map(|keyspace| Some((keyspace.name, keyspace.placement?)));
        LiveCluster {
            nodes,
            default,
            placements: placed.collect(),
        }
    }

    /// Returns the nodes' `backup.url`.
    pub(super) fn cluster_url(&self) -> Option<&str> {
        self.default.as_ref().ok()?.url.as_deref()
    }

    /// Returns the keyspace's own URL, if it has one.
    pub(super) fn own_url(&self, name: &str) -> Option<String> {
        match backup_choice(self.placements.get(name)?) {
            PlacementBackup::Url(url) => Some(url),
            PlacementBackup::Cluster | PlacementBackup::None => None,
        }
    }

    /// Returns the placement of the keyspace with the name in `id`, if it is restricted or archived elsewhere.
    pub(super) fn placement(&self, id: &HistoryId) -> Option<PlacementChoice> {
        let placement = self.placements.get(&id.keyspace)?;
        let choice = PlacementChoice {
            regions: Some(placement.regions.clone()),
            backup: Some(backup_choice(placement)),
        };
        choice.to_request().map(|_| choice)
    }

    /// Returns the backup status of the keyspace that `id` belongs to, if this cluster serves it.
    pub(super) fn status(&self, id: &HistoryId) -> Option<NodeBackup> {
        if !self.owns(id) && !self.placements.contains_key(&id.keyspace) {
            return None;
        }
        let (status, log) = NodeBackup::fetch(self.nodes, &id.keyspace).ok()?;
        (log == id.id).then_some(status)
    }

    /// If the history `id` at `url` is no longer extended because of a placement, says what happens instead.
    pub(super) fn successor(&self, url: &BucketUrl, id: &HistoryId) -> Option<String> {
        let current = match backup_choice(self.placements.get(&id.keyspace)?) {
            PlacementBackup::Cluster => self.cluster_url().map(str::to_owned),
            PlacementBackup::None => None,
            PlacementBackup::Url(own) => Some(own),
        };
        let is_current = current.as_deref().is_some_and(|current| is_same_archive(current, url));
        if is_current || (!self.owns(id) && self.status(id).is_none()) {
            return None;
        }
        Some(current.map_or("is no longer archived".to_owned(), |url| {
            format!("is now archived to {url}")
        }))
    }

    fn owns(&self, id: &HistoryId) -> bool {
        self.default.as_ref().is_ok_and(|default| default.owns(id))
    }
}

fn fetch_keyspaces(nodes: &Endpoints) -> Vec<KeyspaceStatus> {
    let listed = nodes.endpoints.iter().find_map(|endpoint| {
        let text = get(split_keyspace(endpoint).0, "/v1/keyspaces", nodes.timeout).ok()?;
        serde_json::from_str(&text).ok()
    });
    listed.unwrap_or_else(|| {
        eprintln!("warning: no node lists the keyspaces, so backup URLs of their own are not known");
        Vec::new()
    })
}

/// Returns where a placement says that its keyspace is archived.
pub(super) fn backup_choice(placement: &PlacementStatus) -> PlacementBackup {
    match placement.backup.as_str() {
        CLUSTER_BACKUP => PlacementBackup::Cluster,
        NO_BACKUP => PlacementBackup::None,
        url => PlacementBackup::Url(url.to_owned()),
    }
}

/// Returns whether `text` is a spelling of `url`.
pub(super) fn is_same_archive(text: &str, url: &BucketUrl) -> bool {
    text.parse::<BucketUrl>()
        .is_ok_and(|parsed| parsed.location() == url.location())
}
