//! Why a connection failed.

use std::io;
use std::time::Duration;

use thiserror::Error;

use super::trust;

/// Why there is no connection. The text does not name the endpoint.
#[derive(Clone, Debug, Error)]
pub enum ConnectError {
    /// The server was silent for this long.
    #[error("no answer within {0:?}")]
    Timeout(Duration),
    /// The port is closed.
    #[error(
        "nothing listens there: is the node up, and is this the right port (listen.clients, usually 2379, for clients; listen.http, usually 7480, for operators)?"
    )]
    Refused,
    /// The server accepted the connection and closed it.
    #[error(
        "the connection was closed without an answer: does the port want TLS (https://), or a client's certificate (--cert, --key)? The node's log says why"
    )]
    Closed,
    /// The TLS handshake failed.
    #[error("{}", trust::explain(.0))]
    Tls(rustls::Error),
    /// The endpoint or the files for TLS are invalid.
    #[error("{0}")]
    Configuration(String),
    /// Any other error of the network, such as a name without an address.
    #[error("{0}")]
    Network(String),
}

impl ConnectError {
    /// Classifies the error of an operation that had this timeout.
    pub(super) fn of(error: &io::Error, timeout: Duration) -> ConnectError {
        if let Some(tls) = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
            return ConnectError::Tls(tls.clone());
        }
        match error.kind() {
            io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => ConnectError::Timeout(timeout),
            io::ErrorKind::ConnectionRefused => ConnectError::Refused,
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => ConnectError::Closed,
            _ => ConnectError::Network(error.to_string()),
        }
    }

    /// Finds this error among the causes of a library's error.
    #[must_use]
    pub fn find<'e>(error: &'e (dyn std::error::Error + 'static)) -> Option<&'e ConnectError> {
        std::iter::successors(Some(error), |error| error.source()).find_map(|error| error.downcast_ref())
    }
}
