//! Why a peer cannot be connected to.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fmt, io};

use quinn::{ConnectError, ConnectionError};

use super::PathFault;
use crate::rejection::PeerRejection;
use crate::wire::WireError;

/// Why a dial, or one of its attempts, has failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum DialError {
    /// The lookup of the configured name has failed for this reason.
    #[error("the name does not resolve ({0})")]
    Unresolved(Arc<str>),
    /// The peer has only IPv6 addresses, and the peer port is bound to an IPv4 address.
    #[error("it has only IPv6 addresses, and the dialling node listens on IPv4")]
    OnlyIpv6,
    /// The peer is a guest without a direct connection.
    #[error("its address is unknown")]
    NoAddress,
    /// The handshake could not be started.
    #[error("the address cannot be dialled ({0})")]
    Connect(#[from] ConnectError),
    /// No socket could be opened for another source port.
    #[error("no socket can be opened ({0})")]
    Socket(Arc<io::Error>),
    /// The handshake has timed out.
    #[error(transparent)]
    Unanswered(PathFault),
    /// The connection was closed during the handshake.
    #[error(transparent)]
    Lost(ConnectionError),
    /// One of the two nodes has rejected the other.
    #[error(transparent)]
    Rejected(PeerRejection),
    /// The peer's welcome is invalid.
    #[error("its handshake response is invalid: {0}")]
    Malformed(WireError),
}

impl From<ConnectionError> for DialError {
    fn from(error: ConnectionError) -> Self {
        match (PeerRejection::from_connection(&error), &error) {
            (Some(rejection), _) => Self::Rejected(rejection),
            (None, ConnectionError::TimedOut) => Self::Unanswered(PathFault::NoAnswer),
            (None, _) => Self::Lost(error),
        }
    }
}

impl DialError {
    /// Returns the value of `reason` in `members[].connection_error` of the status.
    pub const fn reason(&self) -> &'static str {
        match self {
            Self::Unresolved(_) => "unresolved",
            Self::OnlyIpv6 => "only_ipv6",
            Self::Unanswered(PathFault::NoAnswer) => "no_answer",
            Self::Unanswered(PathFault::PortClosed) => "port_closed",
            Self::Unanswered(PathFault::LargePacketsDropped) => "large_packets_dropped",
            Self::Unanswered(PathFault::NoHandshake) => "no_handshake",
            Self::Rejected(rejection) => rejection.cause(),
            Self::NoAddress | Self::Connect(_) | Self::Socket(_) | Self::Lost(_) | Self::Malformed(_) => "other",
        }
    }

    /// Returns whether the handshake has timed out.
    pub(super) fn is_unanswered(&self) -> bool {
        matches!(self, Self::Unanswered(_))
    }

    /// Returns whether the peer has answered, rather than nobody or another node.
    pub(super) fn is_from_peer(&self) -> bool {
        match self {
            Self::Rejected(rejection) => !matches!(rejection, PeerRejection::WrongIdentity(_)),
            other => matches!(other, Self::Lost(_) | Self::Malformed(_)),
        }
    }
}

/// A failed dial.
#[derive(Clone, Debug)]
pub struct DialFailure {
    /// The configured address, followed by the one that was dialled if that is another one.
    pub address: String,
    /// The cause.
    pub error: DialError,
    /// Whether an address did not answer, and the peer answered at no other one.
    pub(crate) has_timed_out: bool,
    /// When the first and the last of the consecutive dials with this cause have failed.
    pub(crate) failed_at: [Instant; 2],
}

impl DialFailure {
    pub(crate) fn new(configured: Option<&str>, dialled: Option<SocketAddr>, error: DialError) -> DialFailure {
        let address = match (configured, dialled) {
            (Some(configured), Some(dialled)) if configured.parse() != Ok(dialled) => {
                format!("{configured} ({dialled})")
            }
            (Some(configured), _) => configured.to_owned(),
            (None, dialled) => dialled.map_or_else(|| "-".to_owned(), |dialled| dialled.to_string()),
        };
        DialFailure {
            address,
            has_timed_out: error.is_unanswered(),
            failed_at: [Instant::now(); 2],
            error,
        }
    }

    /// Continues the `previous` failure of the same link, if it had the same cause.
    pub(crate) fn following(mut self, previous: Option<DialFailure>) -> DialFailure {
        if let Some(previous) = previous.filter(|previous| previous.error.reason() == self.error.reason()) {
            self.failed_at[0] = previous.failed_at[0];
        }
        self
    }

    /// Returns for how long dials have failed with this cause. It grows only with each new failure.
    #[must_use]
    pub fn duration(&self) -> Duration {
        self.failed_at[1].saturating_duration_since(self.failed_at[0])
    }
}

impl fmt::Display for DialFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.address, self.error)
    }
}

impl std::error::Error for DialFailure {}
