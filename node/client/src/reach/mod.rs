//! How this program's own commands reach a node: over plain TCP or TLS, at both of its ports.
//!
//! * [`Endpoint`]: the address, in all common forms
//! * [`Trust`]: the authority, certificate and key of etcdctl's flags and variables
//! * [`Login`]: the user and the password from the same sources
//! * [`mod@channel`]: gRPC, at the port for clients
//! * [`dial`], [`connect`]: a connection for other protocols, async and blocking
//! * [`ForeignServer`]: a server with other certificates than the nodes, such as an etcd
//!
//! TLS is used for endpoints with `https://`, and for those without a scheme if an authority or a certificate is given. A node on
//! the command's own machine is reached without any of these ([`connect_here`]).

mod channel;
mod endpoint;
mod error;
mod foreign;
pub mod login;
mod p521;
mod trust;
mod verifier;

use std::io;
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use rustls::{ClientConfig, ClientConnection, StreamOwned};
use rustls_pki_types::ServerName;
use tokio_rustls::TlsConnector;

pub use channel::{Caller, channel, innermost};
pub use endpoint::Endpoint;
pub use error::ConnectError;
pub use foreign::{ForeignEndpoint, ForeignServer};
pub use login::Login;
pub use trust::{ClientCertificate, Trust};

/// The error for a client without TLS at a port with TLS.
pub const PLAIN: &str =
    "this port speaks TLS only: name the endpoint https://HOST:PORT and the authority of its certificate (--cacert)";

/// The protocols that a TLS handshake offers for gRPC.
const HTTP2: &[&[u8]] = &[b"h2"];

/// A connection that is read and written.
pub trait Socket: io::Read + io::Write {}
impl<S: io::Read + io::Write> Socket for S {}

/// A connection that is read and written without blocking.
pub trait AsyncStream: tokio::io::AsyncRead + tokio::io::AsyncWrite + Send + Unpin {}
impl<S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Send + Unpin> AsyncStream for S {}

/// Connects; `timeout` also applies to each later read.
///
/// # Errors
/// A sentence without the endpoint: the reason why there is no answer, or no TLS.
pub fn connect(endpoint: &Endpoint, timeout: Duration) -> Result<Box<dyn Socket>, String> {
    open(endpoint, timeout, trust::given().towards(endpoint, &[])?)
}

/// Connects over TLS to a node on this machine and accepts any certificate, because there is no network between.
/// `shown` is the client certificate for ports that require one.
///
/// # Errors
/// As [`connect`].
pub fn connect_here(
    endpoint: &Endpoint,
    timeout: Duration,
    shown: Option<&ClientCertificate>,
) -> Result<Box<dyn Socket>, String> {
    open(endpoint, timeout, Some(trust::of_this_machine(shown)?))
}

fn open(endpoint: &Endpoint, timeout: Duration, tls: Option<Arc<ClientConfig>>) -> Result<Box<dyn Socket>, String> {
    let told = |error: &io::Error| explain(error, timeout);
    let addresses = (endpoint.host.as_str(), endpoint.port).to_socket_addrs();
    let addresses = addresses.map_err(|error| format!("the name has no address: {error}"))?;
    let mut reason = "the name has no address".to_owned();
    for address in addresses {
        let stream = match TcpStream::connect_timeout(&address, timeout) {
            Ok(stream) => stream,
            Err(error) => {
                reason = told(&error);
                continue;
            }
        };
        stream.set_read_timeout(Some(timeout)).map_err(|error| told(&error))?;
        stream.set_write_timeout(Some(timeout)).map_err(|error| told(&error))?;
        let Some(config) = &tls else {
            return Ok(Box::new(stream));
        };
        let mut client = ClientConnection::new(config.clone(), name(endpoint)?).map_err(|error| error.to_string())?;
        let mut stream = stream;
        while client.is_handshaking() {
            client.complete_io(&mut stream).map_err(|error| told(&error))?;
        }
        return Ok(Box::new(StreamOwned::new(client, stream)));
    }
    Err(reason)
}

/// Connects for HTTP/2.
///
/// # Errors
/// As [`connect`].
pub async fn dial(endpoint: &Endpoint, timeout: Duration) -> Result<Box<dyn AsyncStream>, String> {
    let dialled = dial_with(trust::given(), endpoint, HTTP2, timeout).await;
    dialled.map_err(|error| error.to_string())
}

async fn dial_with(
    trust: &Trust,
    endpoint: &Endpoint,
    protocols: &[&[u8]],
    timeout: Duration,
) -> Result<Box<dyn AsyncStream>, ConnectError> {
    let connecting = async {
        let stream = tokio::net::TcpStream::connect((endpoint.host.as_str(), endpoint.port)).await?;
        stream.set_nodelay(true).map(|()| stream)
    };
    secure(trust, endpoint, protocols, timeout, connecting).await
}

/// Waits for a connection, and adds TLS if the endpoint uses it.
async fn secure(
    trust: &Trust,
    endpoint: &Endpoint,
    protocols: &[&[u8]],
    timeout: Duration,
    connecting: impl Future<Output = io::Result<impl AsyncStream + 'static>>,
) -> Result<Box<dyn AsyncStream>, ConnectError> {
    let failed = |error: io::Error| ConnectError::of(&error, timeout);
    let dialling = async {
        let stream = connecting.await.map_err(failed)?;
        let config = trust.towards(endpoint, protocols);
        let Some(config) = config.map_err(ConnectError::Configuration)? else {
            return Ok(Box::new(stream) as Box<dyn AsyncStream>);
        };
        let name = name(endpoint).map_err(ConnectError::Configuration)?;
        let stream = TlsConnector::from(config).connect(name, stream).await;
        Ok(Box::new(stream.map_err(failed)?) as Box<dyn AsyncStream>)
    };
    let dialled = tokio::time::timeout(timeout, dialling).await;
    dialled.unwrap_or(Err(ConnectError::Timeout(timeout)))
}

fn name(endpoint: &Endpoint) -> Result<ServerName<'static>, String> {
    ServerName::try_from(endpoint.host.clone()).map_err(|_| "the host's name cannot stand in a certificate".to_owned())
}

/// A clearer text for an error.
pub fn explain(error: &io::Error, timeout: Duration) -> String {
    ConnectError::of(error, timeout).to_string()
}
