//! The list of keyspaces, as this node sees them.

use control::controller::members;
use control::verdict::{Compliance, FencedReports, Residency};
use quorum::{Configuration, Member, NodeId};
use settings::keyspace::DEFAULT;
use status::{KeyspaceStatus, PlacementStatus, SystemChooser};
use storage::machine::{Keyspace, PlacementBackup};

use super::{KeyspaceAdmin, KeyspaceError};

impl KeyspaceAdmin {
    /// Returns the statuses of all keyspaces, starting with `default`.
    pub(crate) async fn list(&self) -> Result<Vec<KeyspaceStatus>, KeyspaceError> {
        let known = self.wait_for_catalogue().await?;
        let elsewhere = known
            .catalogue
            .values()
            .filter(|row| row.deleted.is_none() && self.is_remote(row));
        let mut reported = self.remote_statuses(&elsewhere.collect::<Vec<_>>()).await;
        let status = self.default.requests.status();
        let newest = status.newest().map(|newest| &newest.configuration);
        let default = KeyspaceStatus {
            name: DEFAULT.to_owned(),
            epoch: newest.map_or(0, |newest| newest.epoch.0),
            members: names(newest.map_or(&[][..], |newest| &newest.members)),
            auth_enabled: Some(self.default.state.auth().enabled),
            ..KeyspaceStatus::of(&status)
        };
        let cluster = newest.filter(|_| !known.catalogue.is_empty());
        let cluster = cluster.and_then(|newest| Configuration::new(newest.clone()).ok());
        let rows = known.catalogue.values().map(|row| {
            let local = self.show(row, cluster.as_ref());
            match reported.remove(&row.number) {
                Some(reported) => merge(local, reported),
                None => local,
            }
        });
        Ok(std::iter::once(default).chain(rows).collect())
    }

    /// Returns the statuses of those of these keyspaces that this node serves.
    pub(crate) fn served_statuses(&self, names: &[String]) -> Vec<KeyspaceStatus> {
        let statuses = self.local_statuses(names).into_iter();
        statuses.filter(|status| status.unserved.is_none()).collect()
    }

    /// Returns what this node itself knows of the keyspaces with these names.
    pub(crate) fn local_statuses(&self, names: &[String]) -> Vec<KeyspaceStatus> {
        let (known, cluster) = (
            self.cached_catalogue().unwrap_or_default(),
            self.default.requests.status().active_configurations().pop(),
        );
        let rows = names.iter().filter_map(|name| known.catalogue.get(name));
        rows.map(|row| self.show(row, cluster.as_ref())).collect()
    }

    /// Returns the status of a keyspace. `cluster` is the configuration of `default`.
    pub(super) fn show(&self, row: &Keyspace, cluster: Option<&Configuration>) -> KeyspaceStatus {
        let newest = row.newest();
        let status = self.log_of(row).map(|log| log.status());
        let remote = self.is_remote(row);
        let silence = if remote && row.deleted.is_none() {
            ". None of its replicas responds"
        } else {
            ""
        };
        let here = match &status {
            Ok(status) => KeyspaceStatus::of(status),
            Err(reason) => KeyspaceStatus {
                home: row.home.clone(),
                quorum_system: newest.iter().map(|newest| newest.spec().to_string()).collect(),
                unserved: Some(format!("{reason}{silence}")),
                ..KeyspaceStatus::default()
            },
        };
        let open = self.catalogue.directory.open(&row.name);
        // The local list also covers a keyspace that is not served, or whose requirement is not replicated yet.
        let is_listed = self
            .catalogue
            .serving_check
            .as_ref()
            .is_some_and(|check| check.cas.is_listed(&row.name));
        let mut shown = KeyspaceStatus {
            name: row.name.clone(),
            number: row.number,
            deleted: row.deleted,
            epoch: newest.as_ref().map_or(0, |newest| newest.epoch().0),
            members: names(newest.as_ref().map_or(&[][..], Configuration::members)),
            remote,
            id: Some(row.id),
            auth_enabled: open.as_ref().ok().map(|open| open.admin_state.state.auth().enabled),
            own_client_ca: here.own_client_ca || is_listed,
            client_ca_missing: open.is_ok_and(|open| open.clients.lacks_client_ca()),
            placement: placement_status(row, cluster, &self.default.fenced_reports()),
            ..here
        };
        if let (Some(newest), Some(cluster), None) = (&newest, cluster, row.deleted) {
            let chooser = SystemChooser {
                excluded_disks: self.default.requests.status().excluded_disks.clone(),
                ..status.map(|status| status.system_chooser()).unwrap_or_default()
            };
            add_pending_changes(&mut shown, row, newest, cluster, &chooser);
        }
        shown
    }
}

/// Combines what this node knows of a keyspace with the status that a replica has reported. The report may be older than
/// this node's catalogue, but its description of a pending change takes the keyspace's goal into account.
fn merge(local: KeyspaceStatus, reported: KeyspaceStatus) -> KeyspaceStatus {
    let is_reported = local.following.is_some() && reported.following.is_some();
    let pending = if is_reported { &reported } else { &local };
    let (following, blocked, awaited) = (pending.following.clone(), pending.blocked, pending.awaited.clone());
    KeyspaceStatus {
        remote: true,
        deleted: local.deleted,
        epoch: local.epoch,
        members: local.members,
        placement: local.placement,
        leaving: local.leaving,
        following,
        blocked,
        awaited,
        ..reported
    }
}

fn names(members: &[Member]) -> Vec<String> {
    members.iter().map(|member| member.name.clone()).collect()
}

/// Returns the status of a keyspace's placement. It omits the replicas of nodes that were removed from the cluster.
fn placement_status(
    row: &Keyspace,
    cluster: Option<&Configuration>,
    fenced: &FencedReports,
) -> Option<PlacementStatus> {
    let placed = row.placement.as_deref()?;
    let residency = match cluster {
        Some(cluster) => Residency::of(row, cluster.members(), fenced)?,
        // A node that is starting knows neither labels nor names, so it cannot confirm the placement.
        None => Residency {
            is_met: false,
            unerased: row.unerased(),
            fenced: Vec::new(),
            erased: Compliance::Unknown,
        },
    };
    let name = |node: &NodeId| {
        let member = cluster.and_then(|cluster| cluster.member(*node));
        member.map_or_else(|| format!("node {node}"), |member| member.name.clone())
    };
    Some(PlacementStatus {
        regions: placed.rule.regions.iter().cloned().collect(),
        version: placed.version,
        met: residency.is_met,
        backup: match &placed.rule.backup {
            PlacementBackup::Cluster => "cluster".to_owned(),
            PlacementBackup::None => "none".to_owned(),
            PlacementBackup::Url(url) => url.clone(),
        },
        unerased: residency.unerased.iter().map(name).collect(),
        fenced: residency.fenced.iter().map(name).collect(),
    })
}

/// Adds the pending changes that will align the keyspace's members with those of the cluster.
fn add_pending_changes(
    shown: &mut KeyspaceStatus,
    row: &Keyspace,
    newest: &Configuration,
    cluster: &Configuration,
    chooser: &SystemChooser,
) {
    let leaving = newest.members().iter();
    let leaving = leaving.filter(|member| cluster.member(member.node).is_none());
    shown.leaving = leaving.map(|member| member.name.clone()).collect();
    let target = match members::target(row, newest, cluster, chooser) {
        Ok(target) if target.is_same(newest) => return,
        Ok(target) => target,
        Err(blocker) => {
            shown.blocked = true;
            shown.following = Some(blocker.describe(&shown.name));
            return;
        }
    };
    shown.awaited = members::awaited(newest, &target);
    let changes = target.member_changes(newest).into_iter().map(|(member, fates)| {
        let fates: Vec<String> = fates.iter().map(ToString::to_string).collect();
        format!("{} {}", member.name, fates.join(" and "))
    });
    shown.following = Some(changes.collect::<Vec<_>>().join(", "));
}
