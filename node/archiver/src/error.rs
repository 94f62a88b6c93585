//! The reasons why archiving fails. Their texts appear in the status.

use std::time::Duration;

use archive::{BucketError, UrlError};
use engine::requests::RequestError;
use paxos::Slot;
use storage::journal::LoadError;
use storage::tables::TablesError;

/// An attempt to archive has failed. The archiver tries again later.
#[derive(Debug, thiserror::Error)]
pub(super) enum ArchiverError {
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error("cannot write to {0}")]
    NotWritable(BucketError),
    #[error("{0} lacks the leader's newest base snapshot: give all nodes the same store, or the same shared directory")]
    OtherStore(String),
    #[error("the keyspace's backup URL is invalid: {0}")]
    Url(#[from] UrlError),
    #[error("the keyspace's placement names another destination, or a recovery has replaced the history")]
    Superseded,
    #[error(
        "the leader is outside the keyspace's regions, so it does not write to the keyspace's backup URL: `synod \
         keyspace list` shows what the move waits for"
    )]
    LeaderOutsidePlacement,
    #[error("cannot read the journal: {0}")]
    Journal(#[from] LoadError),
    #[error("cannot read the state: {0}")]
    State(#[from] TablesError),
    #[error("the log is not available: {0}")]
    Request(#[from] RequestError),
    #[error("cannot start a thread: {0}")]
    Thread(std::io::Error),
    #[error("the keyspace is stopping, or its state is being replaced")]
    Interrupted,
    #[error(
        "the archive has another history at slot {0}: the disks of this cluster were copied or rolled back, or a copy \
         of them writes to this URL. This cluster continues under a new ID"
    )]
    Diverged(Slot),
    #[error(
        "a cluster with another backup.url wrote this archive, or its writer cannot be determined: archiving continues \
         after {} s, unless that cluster is still running",
        .0.as_secs()
    )]
    TakingOver(Duration),
    #[error("the uploading node's state differs from another replica's: see docs/outages/diverged-replicas.md")]
    SuspectState,
    #[error("another node has extended the archive")]
    Behind,
    #[error("objects are missing from the archive, so it needs a new base: check what deletes or damages them")]
    ObjectsMissing,
    #[error(
        "the newest state needs an object that cannot be read, so the archive needs a new base: check the bucket's \
         lifecycle rules and encryption keys"
    )]
    Unreadable,
    #[error("the leader does not archive to this URL: give all nodes the same version and the same backup.url")]
    LeaderDoesNotArchive,
    #[error(
        "the archive is encrypted, but the uploading node has no backup.recipients: give all nodes the same keys, or the \
         value \"none\" to continue without encryption"
    )]
    RecipientsMissing,
    #[error(
        "this node's backup.recipients differ from the last leader's, so it does not upload: give all nodes the same keys"
    )]
    OtherRecipients,
    #[error("timed out reading the journal: check the disk, and the file system of each file:// backup URL")]
    ThreadsBlocked,
}
