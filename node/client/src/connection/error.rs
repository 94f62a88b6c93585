//! The errors of connecting to a server.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use thiserror::Error;

use super::tls_options::describe_error;

/// A connection could not be established, or failed. The message does not name the endpoint.
#[derive(Clone, Debug, Error)]
pub enum ConnectError {
    /// The server did not respond within this time.
    #[error("no response within {0:?}")]
    Timeout(Duration),
    /// The port is closed.
    #[error(
        "connection refused: check that the node is running and that the port is correct (client port: listen.clients, usually \
         2379; admin port: listen.http, usually 7480)"
    )]
    Refused,
    /// The server accepted the connection and then closed it.
    #[error(
        "the connection was closed without a response: the port may require TLS (https://) or a client certificate (--cert, \
         --key). See the node's log for the reason"
    )]
    Closed,
    /// The TLS handshake failed.
    #[error("{}", describe_error(.0))]
    Tls(rustls::Error),
    /// The endpoint is invalid.
    #[error(transparent)]
    InvalidEndpoint(#[from] EndpointError),
    /// The TLS options, or the files that they name, are invalid.
    #[error(transparent)]
    TlsConfig(#[from] TlsConfigError),
    /// Any other network error, such as a host name that does not resolve.
    #[error("{0}")]
    Network(String),
}

impl ConnectError {
    /// Classifies the I/O error of an operation that ran with this timeout.
    pub(super) fn from_io(error: &io::Error, timeout: Duration) -> ConnectError {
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

    /// Runs `operation` with a timeout, and classifies its error.
    pub(super) async fn within<T>(
        timeout: Duration,
        operation: impl Future<Output = io::Result<T>>,
    ) -> Result<T, ConnectError> {
        match tokio::time::timeout(timeout, operation).await {
            Ok(result) => result.map_err(|error| ConnectError::from_io(&error, timeout)),
            Err(_) => Err(ConnectError::Timeout(timeout)),
        }
    }

    /// Returns the first `ConnectError` in the source chain of `error`.
    #[must_use]
    pub fn find<'e>(error: &'e (dyn std::error::Error + 'static)) -> Option<&'e ConnectError> {
        find_source(error)
    }
}

/// Returns the first error of type `E` in the source chain of `error`.
pub(super) fn find_source<'e, E: std::error::Error + 'static>(
    error: &'e (dyn std::error::Error + 'static),
) -> Option<&'e E> {
    std::iter::successors(Some(error), |error| error.source()).find_map(|error| error.downcast_ref())
}

const ENDPOINT_FORMS: &str = "an endpoint is HOST:PORT, http://HOST:PORT or https://HOST:PORT";

/// A string is not a valid endpoint. Each variant holds the string.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum EndpointError {
    /// The scheme is neither `http` nor `https`.
    #[error("{0:?} has a scheme other than http and https; {ENDPOINT_FORMS}")]
    UnsupportedScheme(String),
    /// The port is missing.
    #[error("{0:?} has no port; {ENDPOINT_FORMS}")]
    MissingPort(String),
    /// The port is not a number in the valid range.
    #[error("{0:?} has no number from 1 to 65535 after the last colon; {ENDPOINT_FORMS}")]
    InvalidPort(String),
    /// The host is missing or malformed.
    #[error("{0:?} has no valid host (write an IPv6 address in [brackets]); {ENDPOINT_FORMS}")]
    InvalidHost(String),
    /// A `unix:` or `unixs:` endpoint has no path.
    #[error("{0:?} has no socket path")]
    MissingSocketPath(String),
}

/// The TLS options, or the files that they name, are invalid.
#[derive(Clone, Debug, Error)]
pub enum TlsConfigError {
    /// A PEM file cannot be read or parsed.
    #[error("{}: {reason}", path.display())]
    InvalidFile {
        /// The file.
        path: PathBuf,
        /// The message of the operating system or the parser.
        reason: String,
    },
    /// Only one of the client certificate and its key is given.
    #[error("--cert and --key (ETCDCTL_CERT and ETCDCTL_KEY) must be given together")]
    IncompleteKeyPair,
    /// The private key does not match the client certificate.
    #[error("{} is not the key of {}", key.display(), certificate.display())]
    KeyMismatch {
        /// The key file.
        key: PathBuf,
        /// The certificate file.
        certificate: PathBuf,
    },
    /// No CA file is given, and the system has none.
    #[error("no CA certificate to verify the node's certificate: pass --cacert FILE or set ETCDCTL_CACERT")]
    MissingCaFile,
    /// The host is not valid as a TLS server name.
    #[error("the host is not a valid name for a TLS certificate")]
    InvalidServerName,
    /// rustls rejected the configuration.
    #[error(transparent)]
    Rustls(#[from] rustls::Error),
}

/// A gRPC channel could not be opened. The message names the endpoint.
#[derive(Debug, Error)]
pub enum ChannelError {
    /// The endpoint is invalid.
    #[error(transparent)]
    InvalidEndpoint(#[from] EndpointError),
    /// The connection failed.
    #[error("{endpoint}: {cause}")]
    Connect {
        /// The node's client port.
        endpoint: String,
        /// The reason for the failure.
        cause: ConnectError,
    },
    /// The login failed.
    #[error("{endpoint}: {user} cannot log in: {}", status.message())]
    Login {
        /// The node's client port.
        endpoint: String,
        /// The user name.
        user: String,
        /// The status of the `Authenticate` call.
        status: Box<tonic::Status>,
    },
}
