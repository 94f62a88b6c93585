//! The errors of a recovery's executors.

use std::io;

use admin_api::recovery::FencedWritesError;
use control::recovery::{RecoveryError, SupersededError};
use control::system_chooser::MemberFitError;
use engine::requests::RequestError;
use quorum::NodeId;

use crate::calls::CallError;
use crate::directory::LookupError;

/// The reason why a command or a call has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExecutionError {
    #[error(transparent)]
    Refused(#[from] RecoveryError),
    #[error("no member has the region, name or number \"{0}\": see `synod member list`")]
    NoSuchNode(String),
    #[error("{0} was removed from the cluster, but still runs and votes in a keyspace. Stop it before a recovery")]
    RemovedVoterRuns(String),
    #[error("{0} was not lost in the last recovery, so it need not rejoin")]
    NotLost(String),
    #[error("the last recovery has not finished: repeat `synod recover --lost` first")]
    Unfinished,
    #[error("this node is starting")]
    Starting,
    #[error("this node is executing another `synod recover`")]
    Busy,
    #[error("cannot reach {name}: {cause}")]
    Unreachable { name: String, cause: Box<CallError> },
    #[error("{name}: {reason}")]
    Peer { name: String, reason: String },
    #[error("nothing was changed: {0}. Every node that is not in --lost must respond")]
    NotStarted(Box<ExecutionError>),
    #[error("the recovery was interrupted: {0}. Repeat the command. If that node stays down, add it to --lost")]
    Interrupted(Box<ExecutionError>),
    #[error("a node has not confirmed its new identity: {0}. Repeat the command")]
    NotReadmitted(Box<ExecutionError>),
    #[error("a survivor has not passed on a node's new identity: {0}. Run the command at that survivor (--endpoints)")]
    NotForwarded(Box<ExecutionError>),
    #[error("a node has not stored --keep-quorums: {0}. Repeat the command")]
    NotKept(Box<ExecutionError>),
    #[error(
        "{0} trusts only the member that fenced it and the survivors of that recovery, and none of them runs in the \
         cluster. Rejoin one of those first. Otherwise stop {0}, move its data directory away, run `synod member \
         replace {0}`, and repeat the command"
    )]
    NoTrustedSurvivor(String),
    #[error(
        "the quorum system that was chosen after the recovery does not fit the earlier voters: {0}. Choose one that \
         does, with `synod quorum apply`"
    )]
    NoPlace(MemberFitError),
    #[error("nothing was deleted: {0}. Each named node must run this version, and have been readmitted by --rejoin")]
    NotDeleted(Box<ExecutionError>),
    #[error(transparent)]
    HasLostWrites(#[from] FencedWritesError),
    #[error(
        "split brain: {0} was recovered separately. Choose one side, take snapshots of the other, and replace its disks"
    )]
    SplitBrain(String),
    #[error("a node has sent an unexpected response")]
    UnexpectedResponse,
    #[error(transparent)]
    Task(tokio::task::JoinError),
    #[error("this node was removed from the cluster. Pass a member with --endpoints")]
    Removed,
    #[error("node {0} is not a member, or a recovery has excluded it")]
    CallerExcluded(NodeId),
    #[error(transparent)]
    Superseded(#[from] SupersededError),
    #[error(
        "cannot use the replica of {keyspace} ({cause}). Repair it, move its directory away, or stop the node and add it to --lost"
    )]
    Replica {
        keyspace: String,
        cause: Box<dyn std::error::Error + Send + Sync>,
    },
    #[error("the replica of {0} is still starting or stopping")]
    ReplicaBusy(String),
    #[error("cannot access the data directory: {0}")]
    Io(#[from] io::Error),
    #[error(transparent)]
    Lookup(#[from] LookupError),
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Members(#[from] MemberFitError),
    #[error("{0}")]
    ChangeRefused(String),
    #[error("its configuration is changing")]
    Changing,
}
