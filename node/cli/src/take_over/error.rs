//! Why a call to the old etcd failed, and what to do about it.

use std::fmt;
use std::time::{Duration, Instant};

use client::reach::{ConnectError, innermost};
use thiserror::Error;
use tonic::{Code, Status};

use crate::copy::{PAUSE, Trouble};

/// Why a call to one member failed.
#[derive(Debug, Error)]
pub(super) enum CallError {
    #[error("nothing listens there")]
    Refused,
    #[error("no answer within {0:?}")]
    Timeout(Duration),
    /// The host has no address or no route.
    #[error("{0}")]
    Unreachable(String),
    /// The TLS handshake failed.
    #[error("{0}")]
    Tls(ConnectError),
    /// The server accepted the connection, and ended it.
    #[error("{0}")]
    Disconnected(String),
    #[error("{0}")]
    WrongPassword(String),
    #[error("{0}")]
    NotRoot(String),
    #[error("this member is a learner")]
    Learner,
    /// The server lacks the call.
    #[error("{0}")]
    Unsupported(String),
    /// Any other error of the server.
    #[error("{0}")]
    Server(String),
}

impl From<Status> for CallError {
    /// etcd's errors share few codes, so its own clients tell them by their texts, too.
    fn from(status: Status) -> CallError {
        if let Some(cause) = std::error::Error::source(&status) {
            return match ConnectError::find(cause).cloned() {
                Some(ConnectError::Refused) => CallError::Refused,
                Some(ConnectError::Timeout(timeout)) => CallError::Timeout(timeout),
                Some(ConnectError::Network(reason)) => CallError::Unreachable(reason),
                Some(ConnectError::Closed) => CallError::Disconnected("the connection was closed".to_owned()),
                Some(error) => CallError::Tls(error),
                None => CallError::Disconnected(innermost(cause)),
            };
        }
        let (code, text) = (status.code(), status.message().to_owned());
        if text.starts_with("etcdserver: authentication failed") {
            CallError::WrongPassword(text)
        } else if code == Code::PermissionDenied || text.contains("user name") {
            CallError::NotRoot(text)
        } else if text.ends_with("not supported for learner") {
            CallError::Learner
        } else if code == Code::Unimplemented || text.contains("not supported") || text.contains("not implemented") {
            CallError::Unsupported(text)
        } else {
            CallError::Server(text)
        }
    }
}

impl CallError {
    /// Whether only an administrator can end it.
    fn is_permanent(&self) -> bool {
        use CallError::{Learner, NotRoot, Unsupported, WrongPassword};
        matches!(self, WrongPassword(_) | NotRoot(_) | Learner | Unsupported(_))
    }

    /// The next step, with a rank: the answer of a member says more than the silence of another.
    fn advice(&self) -> (u8, &'static str) {
        match self {
            CallError::WrongPassword(_) => (0, "Check --user and its password"),
            CallError::NotRoot(_) => (
                1,
                "The old etcd has users, and the command needs one with the role root: give --user, or a certificate with such a name",
            ),
            CallError::Unsupported(_) => (
                2,
                "This server lacks alarms, leases or users, as kine does, so it cannot be fenced. Stop its clients, and copy its keys with `etcdctl make-mirror`",
            ),
            CallError::Learner => (3, "Give the address of a voting member"),
            CallError::Server(_) => (4, "Check the old etcd with `etcdctl endpoint health --cluster`"),
            CallError::Disconnected(_) => (
                5,
                "The old etcd may want TLS (https://), or a client's certificate (--cert, --key)",
            ),
            CallError::Timeout(_) => (
                6,
                "Check the address, and that the old etcd has a quorum (`etcdctl endpoint health`). If it is only slow, raise --timeout",
            ),
            CallError::Refused | CallError::Unreachable(_) | CallError::Tls(_) => (
                7,
                "Give the addresses and flags with which `etcdctl endpoint status` reaches the old etcd",
            ),
        }
    }
}

/// No member has answered a call: the URL of each, with its error.
#[derive(Debug, Default, Error)]
pub(super) struct EtcdError(pub(super) Vec<(String, CallError)>);

impl fmt::Display for EtcdError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reasons: Vec<String> = self.0.iter().map(|(url, error)| format!("{url}: {error}")).collect();
        f.write_str(&reasons.join("; "))
    }
}

impl From<EtcdError> for Trouble {
    fn from(error: EtcdError) -> Trouble {
        Trouble::Passing(error.to_string())
    }
}

impl EtcdError {
    fn errors(&self) -> impl Iterator<Item = &CallError> {
        self.0.iter().map(|(_, error)| error)
    }

    /// Whether there is no sign of a server at any address.
    pub(super) fn is_down(&self) -> bool {
        use CallError::{Refused, Timeout, Unreachable};
        self.errors()
            .all(|error| matches!(error, Refused | Timeout(_) | Unreachable(_)))
    }

    /// Whether repeating the call is useless.
    pub(super) fn is_permanent(&self) -> bool {
        self.errors().any(CallError::is_permanent)
    }

    /// The text, with the next step.
    pub(super) fn with_advice(&self) -> String {
        let advice = self.errors().map(CallError::advice).min();
        format!("{self}. {}", advice.map_or("", |(_, advice)| advice))
    }
}

/// Repeats a call while its error may pass, but begins no attempt after the deadline except the first.
pub(super) fn retry<A>(deadline: Instant, mut call: impl FnMut() -> Result<A, EtcdError>) -> Result<A, EtcdError> {
    loop {
        match call() {
            Err(error) if !error.is_permanent() && Instant::now() < deadline => std::thread::sleep(PAUSE),
            result => return result,
        }
    }
}
