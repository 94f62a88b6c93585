//! What the archives should contain, according to the running cluster or to an archived catalogue.

use std::time::Duration;

use anyhow::bail;
use archive::{ArchiveReader, BucketUrl, History, HistoryId, Import, Timeline};
use client::survey::cluster_status::ClusterStatus;
use status::{KeyspaceStatus, NodeStatus};
use storage::machine::{Keyspace, PlacementBackup};
use thiserror::Error;

use super::live::{LiveCluster, is_same_archive};

/// How long a command waits in all for keyspaces that have just been created, imported or given a new URL.
const FIRST_UPLOAD_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Why a keyspace cannot be restored to its latest state.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(super) enum CoverageError {
    #[error("IS NOT ARCHIVED: `synod keyspace place` with --backup-url gives it a URL")]
    NotArchived,
    #[error("has nothing to restore until its migration or restore has finished")]
    Importing,
    #[error("CANNOT BE CHECKED: {0}")]
    Unreachable(String),
    #[error("HAS NOTHING TO RESTORE at {0}; `synod status` shows whether uploads are failing")]
    Missing(String),
    #[error("LACKS ITS NEWEST OBJECTS: it can be restored up to slot {found}, but slot {uploaded} was uploaded")]
    Truncated { found: u64, uploaded: u64 },
    #[error("LACKS THE WRITES after revision {found}, because archiving fails: {cause}")]
    Stalled { found: i64, cause: String },
}

impl CoverageError {
    /// Returns whether an administrator has chosen this state.
    pub(super) fn is_intended(&self) -> bool {
        matches!(self, CoverageError::NotArchived | CoverageError::Importing)
    }
}

/// The history to which a keyspace is archived now.
pub(super) struct ExpectedHistory {
    pub(super) url: String,
    pub(super) id: HistoryId,
    /// The keyspace's status, from before the archive is listed. An archived catalogue has none.
    pub(super) status: Option<NodeStatus>,
}

impl ExpectedHistory {
    /// Asks the replicas of a keyspace for its history, and also returns those that responded.
    pub(super) fn fetch(
        live: &LiveCluster<'_>,
        keyspace: &KeyspaceStatus,
    ) -> Result<(ExpectedHistory, ClusterStatus), CoverageError> {
        let url = live.current_url(&keyspace.name).ok_or(CoverageError::NotArchived)?;
        if keyspace.restoring {
            return Err(CoverageError::Importing);
        }
        let replicas = loop {
            let replicas = live.fetch_replicas(&keyspace.name);
            let replicas = replicas.map_err(|error| CoverageError::Unreachable(format!("{error:#}")))?;
            let backup = replicas
                .most_current()
                .backup
                .as_ref()
                .filter(|backup| backup.url == url);
            let has_result = backup.is_some_and(|backup| {
                (backup.window_start.is_some() && backup.history.is_some()) || backup.error.is_some()
            });
            if has_result || live.fetched_at.elapsed() >= FIRST_UPLOAD_TIMEOUT {
                break replicas;
            }
            std::thread::sleep(POLL_INTERVAL);
        };
        let cluster_id = replicas.nodes.iter().find_map(|(_, status)| archive_id(status));
        let status = replicas.most_current().clone();
        let id = HistoryId {
            cluster: status.cluster.clone(),
            cluster_id: cluster_id.ok_or_else(|| CoverageError::Missing(url.clone()))?,
            keyspace: keyspace.name.clone(),
            id: status.cluster_id,
        };
        let status = Some(status);
        Ok((ExpectedHistory { url, id, status }, replicas))
    }

    /// Returns the history of an entry in the catalogue of `default`, which is archived at `url`.
    pub(super) fn from_catalogue(
        entry: &Keyspace,
        default: &HistoryId,
        url: &BucketUrl,
    ) -> Result<ExpectedHistory, CoverageError> {
        let url = match entry.placement.as_ref().map(|placed| &placed.rule.backup) {
            None | Some(PlacementBackup::Cluster) => url.to_string(),
            Some(PlacementBackup::Url(own)) => own.clone(),
            Some(PlacementBackup::None) => return Err(CoverageError::NotArchived),
        };
        let id = HistoryId {
            keyspace: entry.name.clone(),
            id: entry.id,
            ..default.clone()
        };
        Ok(ExpectedHistory { url, id, status: None })
    }

    /// Returns whether this is the history `id` at `url`.
    pub(super) fn is(&self, url: &BucketUrl, id: &HistoryId) -> bool {
        self.id == *id && is_same_archive(&self.url, url)
    }

    /// Checks that a listing of this history has everything that the nodes report as archived.
    pub(super) fn check(&self, timeline: &Timeline) -> Result<(), CoverageError> {
        // With a status, the import has finished, so the archive must have its end.
        if timeline.import == Import::Unfinished && self.status.is_none() {
            return Err(CoverageError::Importing);
        }
        let window = timeline.windows().pop();
        let window = window.ok_or_else(|| CoverageError::Missing(self.url.clone()))?;
        let Some(status) = &self.status else { return Ok(()) };
        let Some(backup) = status.backup.as_ref().filter(|backup| backup.url == self.url) else {
            return Ok(());
        };
        if window.last_slot.0 < backup.archived_slot {
            let (found, uploaded) = (window.last_slot.0, backup.archived_slot);
            return Err(CoverageError::Truncated { found, uploaded });
        }
        match (backup.error.clone(), window.to.revision) {
            (Some(cause), found) if found < status.revision => Err(CoverageError::Stalled { found, cause }),
            _ => Ok(()),
        }
    }
}

/// Before the end of `history` is restored, compares it with what the running cluster has archived under that name.
/// Failing uploads only cause a warning, because the end of the archive is then the best state that there is.
pub(super) fn check_latest(live: &LiveCluster<'_>, reader: &ArchiveReader, history: &History) -> anyhow::Result<()> {
    let (name, url) = (&history.id().keyspace, reader.bucket().url());
    let warn = |error: String| eprintln!("warning: cannot check that this is the latest archive of {name}: {error}");
    let keyspace = match live.served() {
        Ok(mut all) => all.find(|one| one.name == *name),
        // A restore to a file needs no cluster.
        Err(_) if live.default.is_err() => None,
        Err(error) => {
            warn(format!("{error:#}"));
            None
        }
    };
    let fetched = keyspace.map(|keyspace| ExpectedHistory::fetch(live, keyspace));
    let expected = fetched.and_then(|fetched| fetched.map_err(|error| warn(error.to_string())).ok());
    let Some((expected, _)) = expected.filter(|(expected, _)| is_same_archive(&expected.url, url)) else {
        return Ok(());
    };
    if expected.id != *history.id() {
        eprintln!(
            "warning: {} is not the archive of the running keyspace {name}",
            history.id()
        );
        return Ok(());
    }
    match expected.check(&reader.block_on(history.recent_timeline())?) {
        Err(error @ CoverageError::Truncated { found, .. }) => {
            bail!("{name} {error}; --slot {found} restores that state")
        }
        Err(error @ CoverageError::Stalled { .. }) => eprintln!("warning: {name} {error}"),
        _ => {}
    }
    Ok(())
}

fn archive_id(status: &NodeStatus) -> Option<u64> {
    u64::from_str_radix(status.backup.as_ref()?.history.as_ref()?, 16).ok()
}

#[cfg(test)]
mod tests {
    use archive::{Point, StoredObject, Timestamp};
    use paxos::Slot;
    use status::BackupStatus;

    use super::*;

    const URL: &str = "file:///archive";

    /// Checks an archive that ends with slot 10 and revision 5 against a node with this status.
    fn check(url: &str, archived_slot: u64, revision: i64, error: Option<&str>) -> Result<(), CoverageError> {
        let backup = Some(BackupStatus {
            url: url.to_owned(),
            archived_slot,
            error: error.map(str::to_owned),
            ..BackupStatus::default()
        });
        let expected = ExpectedHistory {
            url: URL.to_owned(),
            id: HistoryId {
                cluster: "shop".to_owned(),
                cluster_id: 1,
                keyspace: "orders".to_owned(),
                id: 2,
            },
            status: Some(NodeStatus {
                revision,
                backup,
                ..NodeStatus::default()
            }),
        };
        assert_eq!(
            expected.check(&Timeline::default()),
            Err(CoverageError::Missing(URL.to_owned()))
        );
        let name = Point {
            slot: Slot(10),
            revision: 5,
            time: Timestamp(0),
        };
        expected.check(&Timeline::new(vec![StoredObject { name, bytes: 1 }], Vec::new()))
    }

    #[test]
    fn an_archive_must_have_what_the_nodes_have_uploaded_to_it() {
        assert_eq!(check(URL, 10, 5, None), Ok(()));
        assert_eq!(
            check(URL, 11, 5, None),
            Err(CoverageError::Truncated {
                found: 10,
                uploaded: 11
            })
        );
        assert_eq!(check("file:///earlier", 11, 5, None), Ok(()));
    }

    #[test]
    fn unarchived_writes_are_an_error_only_while_uploads_fail() {
        assert_eq!(check(URL, 10, 6, None), Ok(()));
        assert_eq!(check(URL, 10, 5, Some("denied")), Ok(()));
        let cause = "denied".to_owned();
        assert_eq!(
            check(URL, 10, 6, Some("denied")),
            Err(CoverageError::Stalled { found: 5, cause })
        );
    }
}
