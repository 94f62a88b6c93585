//! Errors of requests to the old etcd, and the advice that goes with them.

use std::fmt;
use std::time::{Duration, Instant};

use client::admin::RETRY_DELAY;
use client::admin::import::CopyError;
use client::connection::{ConnectError, root_cause};
use thiserror::Error;
use tonic::{Code, Status};

/// An error of a request to one etcd member.
#[derive(Debug, Error)]
pub(super) enum MemberError {
    #[error("connection refused")]
    ConnectionRefused,
    #[error("no response within {0:?}")]
    Timeout(Duration),
    /// The host has no address or no route.
    #[error("{0}")]
    Unreachable(String),
    /// The TLS handshake failed.
    #[error("{0}")]
    Tls(ConnectError),
    /// The server accepted the connection and then closed it.
    #[error("{0}")]
    Disconnected(String),
    #[error("{0}")]
    WrongPassword(String),
    #[error("{0}")]
    NotRoot(String),
    #[error("this member is a learner")]
    Learner,
    /// The server does not implement the request.
    #[error("{0}")]
    Unsupported(String),
    /// Any other error from the server.
    #[error("{0}")]
    Server(String),
}

impl From<Status> for MemberError {
    /// Classifies a gRPC status. etcd's errors share few codes, so they must be told apart by their texts, as etcd's
    /// own clients do.
    fn from(status: Status) -> MemberError {
        if let Some(cause) = std::error::Error::source(&status) {
            return match ConnectError::find(cause).cloned() {
                Some(ConnectError::Refused) => MemberError::ConnectionRefused,
                Some(ConnectError::Timeout(timeout)) => MemberError::Timeout(timeout),
                Some(ConnectError::Network(reason)) => MemberError::Unreachable(reason),
                Some(ConnectError::Closed) => MemberError::Disconnected("the connection was closed".to_owned()),
                Some(error) => MemberError::Tls(error),
                None => MemberError::Disconnected(root_cause(cause)),
            };
        }
        let (code, text) = (status.code(), status.message().to_owned());
        if text.starts_with("etcdserver: authentication failed") {
            MemberError::WrongPassword(text)
        } else if code == Code::PermissionDenied || text.contains("user name") {
            MemberError::NotRoot(text)
        } else if text.ends_with("not supported for learner") {
            MemberError::Learner
        } else if code == Code::Unimplemented || text.contains("not supported") || text.contains("not implemented") {
            MemberError::Unsupported(text)
        } else {
            MemberError::Server(text)
        }
    }
}

impl MemberError {
    /// Returns whether the error persists until an administrator acts.
    fn is_permanent(&self) -> bool {
        use MemberError::{Learner, NotRoot, Unsupported, WrongPassword};
        matches!(self, WrongPassword(_) | NotRoot(_) | Learner | Unsupported(_))
    }

    /// Returns a suggested fix and its rank. If members fail differently, the suggestion with the lowest rank is shown,
    /// because an error response from one member is more informative than a timeout at another.
    fn advice(&self) -> (u8, &'static str) {
        match self {
            MemberError::WrongPassword(_) => (0, "Check --user and its password"),
            MemberError::NotRoot(_) => (
                1,
                "The old etcd has authentication enabled, and the command needs a user with the role root: give --user, or a certificate for such a user",
            ),
            MemberError::Unsupported(_) => (
                2,
                "This server lacks alarms, leases or users, as kine does, so it cannot be blocked. Stop its clients, and copy its keys with `etcdctl make-mirror`",
            ),
            MemberError::Learner => (3, "Give the address of a voting member"),
            MemberError::Server(_) => (4, "Check the old etcd with `etcdctl endpoint health --cluster`"),
            MemberError::Disconnected(_) => (
                5,
                "The old etcd may require TLS (https://), or a client certificate (--cert, --key)",
            ),
            MemberError::Timeout(_) => (
                6,
                "Check the address, and that the old etcd has a quorum (`etcdctl endpoint health`). If it is only slow, raise --timeout",
            ),
            MemberError::ConnectionRefused | MemberError::Unreachable(_) | MemberError::Tls(_) => (
                7,
                "Give the addresses and flags with which `etcdctl endpoint status` reaches the old etcd",
            ),
        }
    }
}

/// A request failed at every member. Holds each member's URL and error.
#[derive(Debug, Default, Error)]
pub(super) struct EtcdError(pub(super) Vec<(String, MemberError)>);

impl fmt::Display for EtcdError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reasons: Vec<String> = self.0.iter().map(|(url, error)| format!("{url}: {error}")).collect();
        f.write_str(&reasons.join("; "))
    }
}

impl From<EtcdError> for CopyError {
    fn from(error: EtcdError) -> CopyError {
        CopyError::Transient(error.to_string())
    }
}

impl EtcdError {
    fn errors(&self) -> impl Iterator<Item = &MemberError> {
        self.0.iter().map(|(_, error)| error)
    }

    /// Returns whether no server was reached at any address.
    pub(super) fn is_down(&self) -> bool {
        use MemberError::{ConnectionRefused, Timeout, Unreachable};
        self.errors()
            .all(|error| matches!(error, ConnectionRefused | Timeout(_) | Unreachable(_)))
    }

    /// Returns whether retrying is pointless.
    pub(super) fn is_permanent(&self) -> bool {
        self.errors().any(MemberError::is_permanent)
    }

    /// Formats the error, followed by a suggested fix.
    pub(super) fn with_advice(&self) -> String {
        let advice = self.errors().map(MemberError::advice).min();
        format!("{self}. {}", advice.map_or("", |(_, advice)| advice))
    }
}

/// Retries `call` after transient errors until `deadline`. The first attempt is always made.
pub(super) fn retry<A>(deadline: Instant, mut call: impl FnMut() -> Result<A, EtcdError>) -> Result<A, EtcdError> {
    loop {
        match call() {
            Err(error) if !error.is_permanent() && Instant::now() < deadline => std::thread::sleep(RETRY_DELAY),
            result => return result,
        }
    }
}
