//! The reasons why a restore is refused or fails.

use std::path::{Path, PathBuf};

use paxos::Slot;
use thiserror::Error;

use super::Target;
use crate::{BucketError, FormatError, Point, Window};

/// A keyspace cannot be restored from the archive.
#[derive(Debug, Error)]
pub enum RestoreError {
    /// The bucket cannot be read.
    #[error(transparent)]
    Bucket(#[from] BucketError),
    /// An object is missing.
    #[error("{url} is missing")]
    MissingObject {
        /// The object.
        url: String,
    },
    /// The store does not return an object, for example because it is in cold storage.
    #[error("{cause}")]
    UnreadableObject {
        /// The object.
        url: String,
        /// The store's response.
        cause: BucketError,
    },
    /// An object is damaged, truncated or foreign.
    #[error("{url} cannot be used: {cause}")]
    InvalidObject {
        /// The object.
        url: String,
        /// What is wrong with it.
        cause: FormatError,
    },
    /// The private key of an object is missing.
    #[error("cannot decrypt {url}: {cause}")]
    Decrypt {
        /// The object.
        url: String,
        /// Which key is needed.
        cause: backup::encryption::DecryptError,
    },
    /// The history has no base.
    #[error("its archive has no base snapshot yet; `synod status` shows whether the upload is failing")]
    NoBase,
    /// The target is before the first window.
    #[error(
        "{target} is before the archive, which begins with {}. If the backup URL has changed, add --previous-url",
        describe(*.start)
    )]
    BeforeStart {
        /// The target.
        target: Target,
        /// The oldest base.
        start: Point,
    },
    /// The target is after the last window.
    #[error(
        "{target} is after the archive, which ends with {}. Later changes, if there are any, are not archived yet; \
         --latest restores the end of the archive",
        describe(*.end)
    )]
    AfterEnd {
        /// The target.
        target: Target,
        /// The newest point.
        end: Point,
        /// The last archived slot. Those after `end` have no time.
        last_slot: Slot,
    },
    /// Entries before the target are missing.
    #[error(
        "{target} needs a segment with slot {}, which the archive lacks. Before this gap, you can restore up to {}{}",
        .before.last_slot.next(),
        describe(.before.to),
        .after.map(|after| format!("; after it, from {}", describe(after))).unwrap_or_default()
    )]
    Gap {
        /// The target.
        target: Target,
        /// The window before the gap.
        before: Window,
        /// The base after the gap.
        after: Option<Point>,
    },
    /// The archive has no times for the changes around the target.
    #[error(
        "the archive does not know when the changes between {} and {} were made, because a node restarted or lagged \
         before it uploaded them, or its clock jumped. Choose a time outside this period, or use --revision",
        describe(*.before),
        describe(*.after)
    )]
    Undated {
        /// The last point before the target.
        before: Point,
        /// The next point.
        after: Point,
    },
    /// The times around the target are from a clock that others contradicted.
    #[error(
        "the times around {} are unreliable, because the uploading node's clock differed from the store's or the other \
         members'. Use --revision",
        describe(*.point)
    )]
    ClockSkew {
        /// The last point before the target, according to that clock.
        point: Point,
    },
    /// The times in the archive run backwards around the target.
    #[error(
        "the time is ambiguous, because a node's clock was wrong: the archive has {}, and then {}. Use --revision",
        describe(*.earlier),
        describe(*.later)
    )]
    AmbiguousTime {
        /// A point.
        earlier: Point,
        /// A later point with an earlier time.
        later: Point,
    },
    /// The keyspace never had the target revision, because it was imported with a later one.
    #[error(
        "revision {wanted} is older than the data that was imported into this keyspace. Restore revision {imported}, \
         and read from it with `etcdctl get --rev {wanted}`"
    )]
    BeforeImport {
        /// The target revision.
        wanted: i64,
        /// The revision after the import.
        imported: i64,
    },
    /// The keyspace never had the target revision, and the next state cannot be read at that revision.
    #[error(
        "the keyspace never had revision {wanted}, because a recovery, a rollback or an import skipped it. The next \
         state has revision {reached}: use --revision {reached}"
    )]
    SkippedRevision {
        /// The target revision.
        wanted: i64,
        /// The first revision after it.
        reached: i64,
    },
    /// The keyspace had only a part of its data at the target.
    #[error("a restore or migration into this keyspace was unfinished at that point, so it had no usable state")]
    Importing,
    /// The replayed state differs from the state of the node that uploaded a mark.
    #[error(
        "the replay of {url} differs at slot {slot} from the state that the cluster had: the base or a segment belongs \
         to another history, or the uploading replica had diverged. For the latter, see --skip-digest-check in \
         docs/outages/diverged-replicas.md"
    )]
    Diverged {
        /// The segment with the mark.
        url: String,
        /// The slot of the mark.
        slot: Slot,
    },
    /// The objects at the previous URL do not lead to the archive's first base.
    #[error(
        "the archive at --previous-url has another history, because the cluster's disks were copied or rolled back. \
         To restore from that history, pass it with --url"
    )]
    UnrelatedPrevious,
    /// An entry cannot be applied.
    #[error("{url} has a command that only a newer build can apply, in slot {slot}: use the cluster's build")]
    NewerCommand {
        /// The segment.
        url: String,
        /// The slot of the entry.
        slot: Slot,
    },
    /// A local file or the temporary state cannot be used.
    #[error("{}: {cause}", path.display())]
    Local {
        /// The file or directory.
        path: PathBuf,
        /// The error of the file system or the storage layer.
        cause: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The backup file cannot be written.
    #[error(transparent)]
    File(#[from] backup::BackupFileError),
    /// A thread cannot be started.
    #[error("cannot start a thread: {0}")]
    Runtime(std::io::Error),
}

impl RestoreError {
    /// Returns the URL of the missing, unreadable or invalid object, if the error is about one.
    #[must_use]
    pub fn unusable_object(&self) -> Option<&str> {
        match self {
            RestoreError::MissingObject { url }
            | RestoreError::UnreadableObject { url, .. }
            | RestoreError::InvalidObject { url, .. } => Some(url),
            _ => None,
        }
    }

    /// Like [`RestoreError::unusable_object`], but includes an object whose download has stalled.
    pub(super) fn avoidable_object(&self) -> Option<&str> {
        match self {
            RestoreError::Bucket(error) => error.stalled_url(),
            _ => self.unusable_object(),
        }
    }

    /// Returns a function that adds `path` to a local error.
    pub(super) fn local<E: std::error::Error + Send + Sync + 'static>(path: &Path) -> impl Fn(E) -> RestoreError {
        move |cause| RestoreError::Local {
            path: path.to_owned(),
            cause: Box::new(cause),
        }
    }
}

fn describe(point: Point) -> String {
    format!("revision {} at {}", point.revision, point.time)
}
