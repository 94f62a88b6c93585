//! Connections to a node's client port or admin port, over plain TCP or TLS.
//!
//! * [`Endpoint`]: a node's address
//! * [`TlsOptions`]: the CA certificate, client certificate and key, from etcdctl's flags and environment variables
//! * [`LoginOptions`]: the user name and password, from the same sources
//! * [`Connector`]: opens connections to one server, which is a node or an etcd member
//! * [`mod@channel`]: gRPC channels to the client port
//! * [`http1`]: HTTP/1.1 requests over an open connection
//!
//! An endpoint uses TLS if it begins with `https://`, or if it has no scheme and a CA or client certificate is given.

mod channel;
mod connector;
mod endpoint;
mod error;
pub mod http1;
pub mod login;
mod p521;
mod tcp;
mod tls_options;
mod verifier;

use std::time::Duration;

pub use channel::{AuthenticatedChannel, channel, root_cause};
pub use connector::{Connector, ServerAddress};
pub use endpoint::Endpoint;
pub use error::{ChannelError, ConnectError, EndpointError, TlsConfigError};
pub use login::LoginOptions;
pub use tcp::set_lookup_timeout;
pub use tls_options::{ClientCertificate, TlsOptions};

/// The ALPN protocols that a TLS handshake offers for gRPC.
const ALPN_HTTP2: &[&[u8]] = &[b"h2"];

/// An open connection, with or without TLS.
pub trait AsyncStream: tokio::io::AsyncRead + tokio::io::AsyncWrite + Send + Unpin {}
impl<S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Send + Unpin> AsyncStream for S {}

/// Opens a connection for HTTP/2, with the TLS options of this process.
pub async fn dial(endpoint: &Endpoint, timeout: Duration) -> Result<Box<dyn AsyncStream>, ConnectError> {
    Connector::for_node(endpoint, timeout).dial(ALPN_HTTP2).await
}
