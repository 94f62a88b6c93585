//! Converts internal errors to etcd's gRPC errors.
//!
//! clientv3 and similar libraries recognise errors by their text, so each text is exactly etcd's wherever etcd has one.
//! Clients retry reads on UNAVAILABLE. For writes, the text matters: "request timed out" means that the write may have
//! been applied, while "no leader" and "too many requests" mean that it was not.

use std::error::Error;
use std::fmt::Display;
use std::sync::Arc;

use engine::requests::{RequestError, TransferError};
use paxos::{RejectionReason, TransferRejection, UnknownOutcome};
use resources::limits::THREAD_LIMIT_ADVICE;
use status::NodeStatus;
use storage::machine::{KvError, Revision};
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

use crate::store::StateReadError;

/// The error text that makes etcd's Go client retry a request at its next endpoint. It is the only server error after
/// which that client also retries writes.
pub(crate) const RETRY_NEXT_ENDPOINT: &str = "there is no connection available";

/// The trailer of a [`redirect`], which has its cause.
pub(crate) const REASON_TRAILER: &str = "synod-reason";

/// The text of [`state_unavailable`].
pub(crate) const STATE_UNAVAILABLE: &str = "synod: this member has no state to read yet: it is replaying its journal, \
                                            or fetching a snapshot from another member";

/// The code for a write that was applied, but has no response. Some clients repeat a write after UNAVAILABLE, INTERNAL,
/// UNKNOWN, ABORTED or RESOURCE_EXHAUSTED, and others take OUT_OF_RANGE for a compacted revision.
pub(crate) const APPLIED_WITHOUT_RESPONSE: Code = Code::FailedPrecondition;

/// Returns the error that sends a call to the client's next endpoint. The call must have had no effect, or only one
/// that its repetition takes over.
pub(crate) fn redirect(cause: impl Display) -> Status {
    let cause = cause.to_string();
    let trailer = cause.parse().unwrap_or_else(|_| MetadataValue::from_static("synod"));

    let mut status = Status::unavailable(cause);
    status.metadata_mut().insert(REASON_TRAILER, trailer);
    status
}

/// Prepares the error of a gRPC call that etcd's Go client retries only after [`RETRY_NEXT_ENDPOINT`]. A [`redirect`]
/// gets that text, and any other error is unchanged.
pub(crate) fn into_write_status(error: Status) -> Status {
    if !is_redirect(&error) {
        return error;
    }
    Status::with_metadata(Code::Unavailable, RETRY_NEXT_ENDPOINT, error.metadata().clone())
}

pub(crate) fn is_redirect(error: &Status) -> bool {
    error.metadata().contains_key(REASON_TRAILER)
}

/// Turns a [`redirect`] into an ordinary error, for a call that has already had an effect.
pub(crate) fn without_redirect(mut error: Status) -> Status {
    error.metadata_mut().remove(REASON_TRAILER);
    error
}

/// X5: returns the error for a write that was applied, but whose response cannot be built or sent.
pub(crate) fn applied_without_response(revision: Revision, cause: &str) -> Status {
    Status::new(
        APPLIED_WITHOUT_RESPONSE,
        format!("synod: the request was applied at revision {revision}, but its response is unavailable: {cause}"),
    )
}

/// Converts an error of the state machine or of request validation.
#[must_use]
pub fn from_kv_error(error: KvError) -> Status {
    let code = match error {
        KvError::EmptyKey
        | KvError::KeyNotFound
        | KvError::ValueProvided
        | KvError::LeaseProvided
        | KvError::TooManyOps
        | KvError::DuplicateKey
        | KvError::InvalidSortOption
        | KvError::TooLarge => Code::InvalidArgument,
        KvError::LeaseNotFound => Code::NotFound,
        KvError::LeaseExists => Code::FailedPrecondition,
        KvError::Compacted | KvError::FutureRevision | KvError::LeaseTtlTooLarge => Code::OutOfRange,
        KvError::EmptyUser | KvError::EmptyRole | KvError::InvalidAuth | KvError::AuthMoved => Code::InvalidArgument,
        KvError::NoRootUser
        | KvError::NoRootRole
        | KvError::UserExists
        | KvError::UserNotFound
        | KvError::RoleExists
        | KvError::RoleNotFound
        | KvError::RoleNotGranted
        | KvError::PermissionNotGranted => Code::FailedPrecondition,
        KvError::KeyspaceExists | KvError::KeyspaceNotFound | KvError::KeyspaceDeleted | KvError::KeyspaceAhead => {
            Code::FailedPrecondition
        }
        KvError::NotEmpty | KvError::OtherCopy | KvError::CopyIncomplete => Code::FailedPrecondition,
        KvError::NoSpace => Code::ResourceExhausted,
        KvError::Corrupt => Code::DataLoss,
        KvError::TooLate | KvError::Restoring => Code::Unavailable,
        KvError::Malformed => Code::Internal,
    };
    let mut status = Status::new(code, error.to_string());
    status.set_source(Arc::new(error));
    status
}

/// Returns whether `status` was created from the error `reason` on this node.
pub(super) fn is_kv_error(status: &Status, reason: KvError) -> bool {
    let cause = status.source().and_then(|source| source.downcast_ref());
    cause == Some(&reason)
}

/// Converts the failure of a request that got no result from the cluster.
///
/// If the consensus core reports only a timeout, the node's status is used to choose a more specific message.
#[must_use]
pub fn from_failure(failure: RequestError, status: &NodeStatus) -> Status {
    let unavailable = |text: &str| Status::unavailable(text);
    match failure {
        RequestError::Refused(RejectionReason::NoLeader) => unavailable("etcdserver: no leader"),
        RequestError::Refused(RejectionReason::NoQuorum) => unavailable("etcdserver: no quorum"),
        RequestError::Refused(RejectionReason::NotLeader) => unavailable("etcdserver: leader changed"),
        RequestError::Refused(RejectionReason::Overloaded) => {
            Status::resource_exhausted("etcdserver: too many requests")
        }
        RequestError::Refused(RejectionReason::TooLarge) => from_kv_error(KvError::TooLarge),
        RequestError::Unknown(UnknownOutcome::LeaderChanged) => {
            unavailable("etcdserver: request timed out, possibly due to previous leader failure")
        }
        RequestError::Unknown(UnknownOutcome::TimedOut) => unavailable(match (status.leader, status.healthy) {
            (None, _) => "etcdserver: request timed out, possibly due to previous leader failure",
            (Some(_), false) => "etcdserver: request timed out, possibly due to connection lost",
            (Some(_), true) => "etcdserver: request timed out",
        }),
        RequestError::Refused(RejectionReason::Change(objection)) => Status::failed_precondition(objection.to_string()),
        RequestError::MemberNotReady(_) => Status::failed_precondition(format!("synod: {failure}")),
        RequestError::OutsidePlacement(_) => {
            Status::failed_precondition(format!("synod: {}", failure.with_advice(status)))
        }
        RequestError::Refused(RejectionReason::NoSpace) => {
            Status::resource_exhausted("etcdserver: mvcc: database space exceeded")
        }
        RequestError::ChangeInProgress | RequestError::PeerUnchecked(_) | RequestError::ChangeLockLost => {
            unavailable("etcdserver: unhealthy cluster")
        }
        RequestError::StateIncomplete => state_unavailable(),
        RequestError::Stopping => unavailable("etcdserver: server stopped"),
    }
}

/// Converts the failure of a read barrier. Unlike a write, a timed-out read cannot have taken effect, so the error
/// names the likely cause (such as "no leader") instead of the timeout.
#[must_use]
pub fn from_read_failure(failure: RequestError, status: &NodeStatus) -> Status {
    match failure {
        // Unlike the error for a write, this code makes clients retry at another endpoint.
        RequestError::Refused(RejectionReason::NoSpace) => Status::unavailable(
            "synod: this member cannot apply recent writes, because its disk is full (alarm NOSPACE): use another member",
        ),
        RequestError::Unknown(UnknownOutcome::LeaderChanged) => Status::unavailable("etcdserver: leader changed"),
        RequestError::Unknown(UnknownOutcome::TimedOut) if status.leader.is_none() => {
            Status::unavailable("etcdserver: no leader")
        }
        RequestError::Unknown(UnknownOutcome::TimedOut) if !status.healthy => {
            Status::unavailable("etcdserver: no quorum")
        }
        other => from_failure(other, status),
    }
}

/// Converts a rejected or failed leadership transfer.
pub(super) fn from_transfer_error(stayed: TransferError) -> Status {
    match stayed {
        TransferError::Refused(TransferRejection::NotLeader) => Status::failed_precondition("etcdserver: not leader"),
        TransferError::Refused(TransferRejection::NoSuchMember | TransferRejection::CannotLead) => {
            Status::failed_precondition("etcdserver: bad leader transferee")
        }
        TransferError::TimedOut => Status::unavailable("etcdserver: request timed out"),
        TransferError::NotSubmitted => Status::resource_exhausted("etcdserver: too many requests"),
        TransferError::Refused(reason) => Status::unavailable(format!("synod: leadership transfer failed: {reason}")),
    }
}

/// Converts an error from reading this node's state.
pub(super) fn from_state_error(unread: StateReadError, status: &NodeStatus) -> Status {
    match unread {
        StateReadError::InvalidRevision(error) => from_kv_error(error),
        StateReadError::NoThread => {
            Status::unavailable(format!("synod: failed to start a thread. {THREAD_LIMIT_ADVICE}"))
        }
        StateReadError::Diverged => {
            Status::unavailable("synod: this member's state has diverged, so it serves no backup")
        }
        StateReadError::Stopping => from_failure(RequestError::Stopping, status),
    }
}

/// Returns the error for a node that has no key-value state to read, because it has lost its state or never had one,
/// and has not fetched a replacement yet.
pub(super) fn state_unavailable() -> Status {
    Status::unavailable(STATE_UNAVAILABLE)
}

/// Returns the error for an API call that this node does not serve.
pub(super) fn not_served(what: &str) -> Status {
    Status::unimplemented(format!("synod: {what} is not served yet"))
}

#[cfg(test)]
mod tests {
    use quorum::NodeId;

    use super::*;

    #[test]
    fn texts_and_codes_are_those_that_clients_know() {
        let healthy = NodeStatus {
            leader: Some(NodeId(1)),
            healthy: true,
            ..NodeStatus::default()
        };
        let no_quorum = NodeStatus {
            leader: Some(NodeId(1)),
            healthy: false,
            ..NodeStatus::default()
        };
        let no_leader = NodeStatus::default();
        let table = [
            (
                from_kv_error(KvError::EmptyKey),
                Code::InvalidArgument,
                "etcdserver: key is not provided",
            ),
            (
                from_kv_error(KvError::DuplicateKey),
                Code::InvalidArgument,
                "etcdserver: duplicate key given in txn request",
            ),
            (
                from_kv_error(KvError::TooLarge),
                Code::InvalidArgument,
                "etcdserver: request is too large",
            ),
            (
                from_kv_error(KvError::InvalidSortOption),
                Code::InvalidArgument,
                "etcdserver: invalid sort option",
            ),
            (
                from_kv_error(KvError::LeaseNotFound),
                Code::NotFound,
                "etcdserver: requested lease not found",
            ),
            (
                from_kv_error(KvError::LeaseExists),
                Code::FailedPrecondition,
                "etcdserver: lease already exists",
            ),
            (
                from_kv_error(KvError::LeaseTtlTooLarge),
                Code::OutOfRange,
                "etcdserver: too large lease TTL",
            ),
            (
                from_kv_error(KvError::Compacted),
                Code::OutOfRange,
                "etcdserver: mvcc: required revision has been compacted",
            ),
            (
                from_failure(RequestError::Refused(RejectionReason::NoLeader), &healthy),
                Code::Unavailable,
                "etcdserver: no leader",
            ),
            (
                from_failure(RequestError::Refused(RejectionReason::Overloaded), &healthy),
                Code::ResourceExhausted,
                "etcdserver: too many requests",
            ),
            (
                from_failure(RequestError::Unknown(UnknownOutcome::TimedOut), &healthy),
                Code::Unavailable,
                "etcdserver: request timed out",
            ),
            (
                from_failure(RequestError::Unknown(UnknownOutcome::TimedOut), &no_leader),
                Code::Unavailable,
                "etcdserver: request timed out, possibly due to previous leader failure",
            ),
            (
                from_failure(RequestError::Unknown(UnknownOutcome::TimedOut), &no_quorum),
                Code::Unavailable,
                "etcdserver: request timed out, possibly due to connection lost",
            ),
            (
                from_read_failure(RequestError::Unknown(UnknownOutcome::TimedOut), &no_leader),
                Code::Unavailable,
                "etcdserver: no leader",
            ),
            (
                from_read_failure(RequestError::Unknown(UnknownOutcome::TimedOut), &no_quorum),
                Code::Unavailable,
                "etcdserver: no quorum",
            ),
            (
                from_failure(RequestError::Refused(RejectionReason::NoSpace), &healthy),
                Code::ResourceExhausted,
                "etcdserver: mvcc: database space exceeded",
            ),
            (
                from_failure(RequestError::Stopping, &healthy),
                Code::Unavailable,
                "etcdserver: server stopped",
            ),
        ];
        for (status, code, text) in table {
            assert_eq!((status.code(), status.message()), (code, text));
        }
    }
}
