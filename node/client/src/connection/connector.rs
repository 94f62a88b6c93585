//! Opens connections to one server: a node, or a member of an etcd cluster that is being migrated.

use std::error::Error;
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::Pin;
use std::str::FromStr;
use std::task::{Context, Poll};
use std::time::Duration;

use http::{Request, Uri, header};
use hyper_util::rt::TokioIo;
use rustls_pki_types::ServerName;
use tokio::net::UnixStream;
use tokio_rustls::TlsConnector;
use tonic::codegen::Service;
use tonic::transport::Channel;

use super::http1::{self, HttpError};
use super::{
    ALPN_HTTP2, AsyncStream, ConnectError, Endpoint, EndpointError, TlsConfigError, TlsOptions, tcp, tls_options,
};

/// The HTTP/2 flow-control window of one stream, in bytes.
const STREAM_WINDOW_BYTES: u32 = 8 << 20;

/// The interval and timeout of HTTP/2 keep-alive pings. etcd rejects intervals below 5 s.
const PING_INTERVAL: Duration = Duration::from_secs(10);

/// The maximum number of bytes to read from an HTTP response body.
const MAX_RESPONSE_BYTES: usize = 64 << 10;

/// An endpoint in etcdctl's syntax: an [`Endpoint`], or a Unix socket as `unix://PATH` or `unixs://PATH`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerAddress {
    /// For a Unix socket, the host is the name that the server certificate must contain.
    endpoint: Endpoint,
    socket: Option<PathBuf>,
}

impl FromStr for ServerAddress {
    type Err = ConnectError;

    fn from_str(text: &str) -> Result<ServerAddress, ConnectError> {
        let Some((scheme @ ("unix" | "unixs"), path)) = text.trim().split_once(':') else {
            let endpoint = text.parse()?;
            return Ok(ServerAddress { endpoint, socket: None });
        };
        let path = path.strip_prefix("//").unwrap_or(path);
        let host = path.rsplit('/').next().and_then(|file| file.split(':').next());
        let host = host.filter(|host| !host.is_empty());
        let host = host.ok_or_else(|| EndpointError::MissingSocketPath(text.to_owned()))?;
        let endpoint = Endpoint {
            encrypted: (scheme == "unixs").then_some(true),
            host: host.to_owned(),
            port: 0,
        };
        let socket = Some(path.into());
        Ok(ServerAddress { endpoint, socket })
    }
}

impl fmt::Display for ServerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.socket {
            Some(_) => f.write_str("localhost"),
            None => self.endpoint.fmt(f),
        }
    }
}

/// Opens connections to one server, with a given CA certificate and client certificate.
#[derive(Clone)]
pub struct Connector {
    address: ServerAddress,
    trust: TlsOptions,
    timeout: Duration,
}

impl Connector {
    /// Validates the endpoint and the files of `trust`, without connecting. `timeout` applies to each step of a
    /// connection attempt after the DNS lookup, which has its own.
    pub fn new(endpoint: &str, trust: &TlsOptions, timeout: Duration) -> Result<Connector, ConnectError> {
        let address: ServerAddress = endpoint.parse()?;
        trust.config_for(&address.endpoint, &[])?;
        let trust = trust.clone();
        Ok(Connector {
            address,
            trust,
            timeout,
        })
    }

    /// Creates a connector to a node, with the TLS options of this process.
    pub(crate) fn for_node(endpoint: &Endpoint, timeout: Duration) -> Connector {
        Connector {
            address: ServerAddress {
                endpoint: endpoint.clone(),
                socket: None,
            },
            trust: tls_options::process_options().clone(),
            timeout,
        }
    }

    /// Replaces the TLS options.
    pub(crate) fn with_tls(self, trust: TlsOptions) -> Connector {
        Connector { trust, ..self }
    }

    pub(super) fn channel_builder(&self) -> Result<tonic::transport::Endpoint, EndpointError> {
        let uri = format!("http://{}", self.address);
        Channel::from_shared(uri).map_err(|_| EndpointError::InvalidHost(self.address.to_string()))
    }

    /// Returns a gRPC channel that connects on demand. The status of a call that could not connect has the [`ConnectError`] in its
    /// source chain. Must be called within a tokio runtime.
    pub fn channel(&self) -> Result<Channel, ConnectError> {
        let builder = (self.channel_builder()?)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(4 * STREAM_WINDOW_BYTES)
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_INTERVAL);
        Ok(builder.connect_with_connector_lazy(self.clone()))
    }

    /// Sends a `GET` request, and returns the status code and the beginning of the body.
    ///
    /// # Errors
    /// A port that does not speak HTTP/1 is reported as [`ConnectError::Closed`].
    pub async fn get(&self, path: &str) -> Result<(u16, String), ConnectError> {
        let request = Request::get(path).header(header::HOST, self.address.to_string());
        let request = request.body(String::new());
        let request = request.map_err(|_| EndpointError::InvalidHost(self.address.to_string()))?;
        let response = http1::send(self.dial(&[]).await?, request, self.timeout).await;
        let mut response = response.map_err(|error| match error {
            HttpError::Connection(timeout @ ConnectError::Timeout(_)) => timeout,
            _ => ConnectError::Closed,
        })?;
        let mut body = Vec::new();
        // An incomplete body is enough for the caller, so read errors are ignored.
        while body.len() < MAX_RESPONSE_BYTES
            && let Ok(Some(chunk)) = response.chunk().await
        {
            body.extend_from_slice(&chunk);
        }
        body.truncate(MAX_RESPONSE_BYTES);
        Ok((response.status(), String::from_utf8_lossy(&body).into_owned()))
    }

    /// Waits for a lookup of the host name. Afterwards, a short timeout around a call is not used up by DNS.
    pub async fn wait_for_lookup(&self) {
        if self.address.socket.is_none() {
            // A connection attempt reports the error.
            let _ = tcp::resolve(&self.address.endpoint).await;
        }
    }

    /// Opens a connection. If it uses TLS, the handshake offers the ALPN `protocols`.
    pub async fn dial(&self, protocols: &[&[u8]]) -> Result<Box<dyn AsyncStream>, ConnectError> {
        Ok(self.dial_with_address(protocols).await?.0)
    }

    /// Like [`Connector::dial`], and also returns the address that has accepted, unless it is a Unix socket.
    pub(crate) async fn dial_with_address(
        &self,
        protocols: &[&[u8]],
    ) -> Result<(Box<dyn AsyncStream>, Option<SocketAddr>), ConnectError> {
        let config = self.trust.config_for(&self.address.endpoint, protocols)?;
        let (stream, address): (Box<dyn AsyncStream>, _) = if let Some(path) = &self.address.socket {
            let stream = ConnectError::within(self.timeout, UnixStream::connect(path)).await?;
            (Box::new(stream), None)
        } else {
            let (stream, address) = tcp::connect(&self.address.endpoint, self.timeout).await?;
            (Box::new(stream), Some(address))
        };
        let Some(config) = config else {
            return Ok((stream, address));
        };

        let name = ServerName::try_from(self.address.endpoint.host.clone());
        let name = name.map_err(|_| TlsConfigError::InvalidServerName)?;
        let handshake = TlsConnector::from(config).connect(name, stream);
        Ok((Box::new(ConnectError::within(self.timeout, handshake).await?), address))
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Box<dyn AsyncStream>>;
    type Error = Box<dyn Error + Send + Sync>;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let server = self.clone();
        Box::pin(async move { Ok(TokioIo::new(server.dial(ALPN_HTTP2).await?)) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_unix_sockets_like_etcdctl() {
        for (text, path, host, encrypted) in [
            ("unix:///run/etcd.sock", "/run/etcd.sock", "etcd.sock", None),
            ("unix://localhost:2379", "localhost:2379", "localhost", None),
            ("unixs:dir/etcd:1", "dir/etcd:1", "etcd", Some(true)),
        ] {
            let ServerAddress { endpoint, socket } = text.parse().expect(text);
            assert_eq!(socket, Some(path.into()));
            assert_eq!((endpoint.host.as_str(), endpoint.encrypted), (host, encrypted));
        }
        assert!("unix://".parse::<ServerAddress>().is_err());
    }
}
