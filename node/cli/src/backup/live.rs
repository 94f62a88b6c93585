//! What the running cluster says about its archives. All commands also work without one.

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Result, anyhow};
use archive::{BucketUrl, HistoryId, RunningCluster};
use client::admin::AdminClient;
use client::admin_http::{in_keyspace, split_keyspace};
use client::survey::cluster_status::{ClusterStatus, Endpoints};
use settings::keyspace::DEFAULT;
use status::{KeyspaceStatus, PlacementStatus};
use storage::machine::{KeyspaceTombstone, PlacementBackup};

use super::node_backup::NodeBackup;
use crate::keyspace::PlacementChoice;
use crate::keyspace_client::list_keyspaces;
use crate::restore::{backup_choice, fetch_tombstone};

/// The running cluster, as far as it has responded.
pub(super) struct LiveCluster<'n> {
    pub(super) nodes: &'n Endpoints,
    /// The backup status of `default`, or the reason why no node responded.
    pub(super) default: Result<NodeBackup>,
    /// The keyspaces that have a placement.
    pub(super) placements: BTreeMap<String, PlacementStatus>,
    /// All keyspaces, or the reason why no node lists them.
    keyspaces: Result<Vec<KeyspaceStatus>>,
    /// When the keyspaces were listed.
    pub(super) fetched_at: Instant,
}

impl<'n> LiveCluster<'n> {
    pub(super) fn fetch(nodes: &'n Endpoints) -> LiveCluster<'n> {
        let default = NodeBackup::fetch(nodes, DEFAULT).map(|(status, _)| status);
        let keyspaces = match &default {
            Ok(_) => fetch_keyspaces(nodes),
            Err(reason) => Err(anyhow!("{reason:#}")),
        };
        let all = keyspaces.iter().flatten();
        let placed = all.filter_map(|keyspace| Some((keyspace.name.clone(), keyspace.placement.clone()?)));
        LiveCluster {
            nodes,
            default,
            placements: placed.collect(),
            keyspaces,
            fetched_at: Instant::now(),
        }
    }

    /// Returns the keyspaces that are not deleted.
    pub(super) fn served(&self) -> Result<impl Iterator<Item = &KeyspaceStatus>> {
        match &self.keyspaces {
            Ok(all) => Ok(all.iter().filter(|keyspace| keyspace.deleted.is_none())),
            Err(reason) => Err(anyhow!("no node lists the keyspaces and their backup URLs: {reason:#}")),
        }
    }

    /// Returns whether a keyspace has the log `id`, even a deleted one.
    pub(super) fn has_log(&self, id: u64) -> bool {
        self.keyspaces.iter().flatten().any(|keyspace| keyspace.id == Some(id))
    }

    /// Returns whether the cluster has listed its keyspaces, and none has this name.
    pub(super) fn lacks(&self, name: &str) -> bool {
        let all = self.keyspaces.as_ref();
        all.is_ok_and(|all| all.iter().all(|keyspace| keyspace.name != name))
    }

    /// Returns whether a replica of the keyspace with the log `id` is open.
    pub(super) fn serves_log(&self, id: u64) -> bool {
        let mut all = self.keyspaces.iter().flatten();
        all.any(|keyspace| keyspace.id == Some(id) && keyspace.unserved.is_none())
    }

    /// Returns what the cluster remembers of deleted keyspaces with this name. Without a working cluster, which a
    /// restore to a file does not need, the tombstone is empty.
    pub(super) fn tombstone(&self, name: &str) -> KeyspaceTombstone {
        if self.default.is_err() {
            return KeyspaceTombstone::default();
        }
        fetch_tombstone(self.nodes, name).unwrap_or_else(|error| {
            eprintln!("warning: cannot check whether {name} was deleted after its last upload: {error:#}");
            KeyspaceTombstone::default()
        })
    }

    /// Returns the statuses of a keyspace's replicas on the given nodes or, if these have none, on other members.
    pub(super) fn fetch_replicas(&self, name: &str) -> Result<ClusterStatus> {
        let mut nodes = self.nodes.clone();
        for endpoint in &mut nodes.endpoints {
            *endpoint = in_keyspace(split_keyspace(endpoint).0, name)?;
        }
        Ok(ClusterStatus::fetch(&nodes)?)
    }

    /// Returns the URL to which a keyspace is archived now, if there is one.
    pub(super) fn current_url(&self, name: &str) -> Option<String> {
        match self.placements.get(name).map(backup_choice) {
            None | Some(PlacementBackup::Cluster) => self.cluster_url().map(str::to_owned),
            Some(PlacementBackup::None) => None,
            Some(PlacementBackup::Url(own)) => Some(own),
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
        (log == id.id && (status.history.is_none() || status.owns(id))).then_some(status)
    }

    /// If the history `id` at `url` is no longer extended because of a placement, says what happens instead.
    pub(super) fn successor(&self, url: &BucketUrl, id: &HistoryId) -> Option<String> {
        self.placements.get(&id.keyspace)?;
        let current = self.current_url(&id.keyspace);
        let is_current = current.as_deref().is_some_and(|current| is_same_archive(current, url));
        if is_current || (!self.owns(id) && self.status(id).is_none()) {
            return None;
        }
        Some(describe_successor(current))
    }

    /// Returns the ID under which the cluster archives. H15: a lost side cannot connect to the survivors of a recovery,
    /// so a node that reaches all its members is on a side that was kept.
    pub(super) fn running(&self) -> Option<RunningCluster> {
        let default = self.default.as_ref().ok()?;
        Some(RunningCluster {
            cluster_id: u64::from_str_radix(default.history.as_ref()?, 16).ok()?,
            is_confirmed: default.reaches_all_members,
        })
    }

    /// Returns whether `id` is a history of this cluster.
    pub(super) fn owns(&self, id: &HistoryId) -> bool {
        self.default.as_ref().is_ok_and(|default| default.owns(id))
    }
}

/// Says where a keyspace is archived after a placement has ended its earlier history.
pub(super) fn describe_successor(url: Option<String>) -> String {
    url.map_or("is no longer archived".to_owned(), |url| {
        format!("is now archived to {url}")
    })
}

fn fetch_keyspaces(nodes: &Endpoints) -> Result<Vec<KeyspaceStatus>> {
    list_keyspaces(&mut AdminClient::anonymous(nodes))
}

/// Returns whether `text` is a spelling of `url`.
pub(super) fn is_same_archive(text: &str, url: &BucketUrl) -> bool {
    text.parse::<BucketUrl>()
        .is_ok_and(|parsed| parsed.location() == url.location())
}
