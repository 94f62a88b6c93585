//! Keeps a restore from silently returning what a copy of the cluster has written.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use archive::{ArchiveReader, History};
use status::{BackupStatus, NodeStatus, Role};

use super::live::{LiveCluster, is_same_archive};
use super::node_backup::hex;
use super::source::SourceArgs;

/// How long the status of the nodes may lag behind their uploads.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// What the running cluster says about a revision in a history.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Origin {
    /// No node that archives to this history has responded.
    Unknown,
    /// The nodes do not know the end of the archive.
    Unconfirmed,
    /// The leader has archived all its changes, and they end before the revision.
    Foreign,
    /// The cluster has archived the revision.
    Own,
}

/// Fails if `revision` in `history` may be from a copy of the cluster. Only warns if `--cluster` has the history's ID.
pub(super) fn check(
    source: &SourceArgs,
    live: &LiveCluster<'_>,
    reader: &ArchiveReader,
    history: &History,
    revision: i64,
) -> Result<()> {
    let id = history.id();
    let doubt = match fetch_origin(live, history, revision) {
        Origin::Own => return Ok(()),
        Origin::Foreign => format!("the running cluster has not uploaded revision {revision} to {id}"),
        _ if reader.block_on(history.is_forked())? => {
            format!("two clusters have used {id}, and one of them continues under another ID")
        }
        Origin::Unconfirmed => {
            eprintln!(
                "warning: the running cluster has not confirmed that it has uploaded revision {revision} to {id}"
            );
            return Ok(());
        }
        Origin::Unknown => return Ok(()),
    };
    let text = format!("{doubt}, so this state may be that of a cluster with copied or rolled-back disks");
    ensure!(
        source.has_cluster_id(id),
        "{text}. See `synod backup list`; --cluster {} uses it anyway",
        hex(id.cluster_id)
    );
    eprintln!("warning: {text}");
    Ok(())
}

fn fetch_origin(live: &LiveCluster<'_>, history: &History, revision: i64) -> Origin {
    if live.default.is_err() {
        return Origin::Unknown;
    }
    let deadline = Instant::now() + STATUS_TIMEOUT;
    loop {
        let replicas = live.fetch_replicas(&history.id().keyspace);
        let nodes = replicas.iter().flat_map(|replicas| &replicas.nodes);
        let origins = nodes.map(|(_, status)| find_origin(status, history, revision));
        match origins.max().unwrap_or(Origin::Unknown) {
            Origin::Unconfirmed | Origin::Foreign if Instant::now() < deadline => std::thread::sleep(POLL_INTERVAL),
            origin => return origin,
        }
    }
}

/// Returns a node's backup status if the node archives to `history`.
pub(super) fn find_backup<'s>(status: &'s NodeStatus, history: &History) -> Option<&'s BackupStatus> {
    let id = history.id();
    status.backup.as_ref().filter(|backup| {
        status.cluster_id == id.id
            && backup.history == Some(hex(id.cluster_id))
            && is_same_archive(&backup.url, history.bucket().url())
    })
}

fn find_origin(status: &NodeStatus, history: &History, revision: i64) -> Origin {
    match find_backup(status, history) {
        None => Origin::Unknown,
        Some(backup) if backup.archived_revision >= revision => Origin::Own,
        Some(backup) if status.role == Role::Leader && backup.archived_revision == status.revision => Origin::Foreign,
        Some(_) => Origin::Unconfirmed,
    }
}

#[cfg(test)]
mod tests {
    use archive::{Bucket, BucketOptions, HistoryId};

    use super::*;

    #[test]
    fn a_revision_is_foreign_only_if_the_leader_has_archived_everything_without_it() {
        let url = "file:///archive";
        let bucket = Bucket::open(&url.parse().unwrap(), &BucketOptions::default()).unwrap();
        let id = HistoryId {
            cluster: "shop".to_owned(),
            cluster_id: 1,
            keyspace: "orders".to_owned(),
            id: 0,
        };
        let history = History::new(bucket, id);
        for (role, id, revision, archived_revision, expected) in [
            (Role::Follower, 1, 5, 5, Origin::Own),
            (Role::Leader, 1, 4, 4, Origin::Foreign),
            (Role::Leader, 1, 5, 4, Origin::Unconfirmed),
            (Role::Follower, 1, 4, 4, Origin::Unconfirmed),
            (Role::Leader, 2, 5, 5, Origin::Unknown),
        ] {
            let backup = Some(BackupStatus {
                url: url.to_owned(),
                history: Some(hex(id)),
                archived_revision,
                ..BackupStatus::default()
            });
            let status = NodeStatus {
                role,
                revision,
                backup,
                ..NodeStatus::default()
            };
            assert_eq!(find_origin(&status, &history, 5), expected);
        }
    }
}
