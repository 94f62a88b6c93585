//! Connections to a server that is not part of the cluster, such as an etcd that is being migrated.

use std::error::Error;
use std::fmt;
use std::path::PathBuf;
use std::pin::Pin;
use std::str::FromStr;
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tonic::codegen::Service;
use tonic::transport::Channel;

use super::{AsyncStream, ConnectError, Endpoint, HTTP2, Trust, dial_with, secure};

/// Bytes that the server may send on one stream before they are read.
const WINDOW: u32 = 8 << 20;

/// Interval and timeout of HTTP/2 keep-alive pings. etcd forbids less than 5 s.
const PING: Duration = Duration::from_secs(10);

/// Bytes that are read of an HTTP response.
const MAX_RESPONSE: u64 = 64 << 10;

/// An endpoint as etcdctl takes it: an [`Endpoint`], or a Unix socket as `unix://PATH` or `unixs://PATH`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForeignEndpoint {
    /// For a socket, its host is the name that the certificate must have.
    endpoint: Endpoint,
    socket: Option<PathBuf>,
}

impl FromStr for ForeignEndpoint {
    type Err = ConnectError;

    fn from_str(text: &str) -> Result<ForeignEndpoint, ConnectError> {
        let Some((scheme @ ("unix" | "unixs"), path)) = text.trim().split_once(':') else {
            let endpoint = text.parse().map_err(ConnectError::Configuration)?;
            return Ok(ForeignEndpoint { endpoint, socket: None });
        };
        let path = path.strip_prefix("//").unwrap_or(path);
        let host = path.rsplit('/').next().and_then(|file| file.split(':').next());
        let host = host.filter(|host| !host.is_empty());
        let host = host.ok_or_else(|| ConnectError::Configuration(format!("{text:?} names no socket")))?;
        let endpoint = Endpoint {
            encrypted: (scheme == "unixs").then_some(true),
            host: host.to_owned(),
            port: 0,
        };
        let socket = Some(path.into());
        Ok(ForeignEndpoint { endpoint, socket })
    }
}

impl fmt::Display for ForeignEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.socket {
            Some(_) => f.write_str("localhost"),
            None => self.endpoint.fmt(f),
        }
    }
}

/// A server with its own CA and client certificate.
#[derive(Clone)]
pub struct ForeignServer {
    address: ForeignEndpoint,
    trust: Trust,
    timeout: Duration,
}

impl ForeignServer {
    /// Checks the endpoint and the files of `trust`, and connects nowhere. `timeout` applies to each connection attempt.
    ///
    /// # Errors
    /// [`ConnectError::Configuration`].
    pub fn new(endpoint: &str, trust: &Trust, timeout: Duration) -> Result<ForeignServer, ConnectError> {
        let address: ForeignEndpoint = endpoint.parse()?;
        let checked = trust.towards(&address.endpoint, &[]);
        checked.map_err(ConnectError::Configuration)?;
        let trust = trust.clone();
        Ok(ForeignServer {
            address,
            trust,
            timeout,
        })
    }

    /// A gRPC channel that connects whenever a call finds no connection. The status of a failed call has the [`ConnectError`] among its
    /// causes. Must be called within the runtime.
    ///
    /// # Errors
    /// [`ConnectError::Configuration`].
    pub fn channel(&self) -> Result<Channel, ConnectError> {
        let builder = Channel::from_shared(format!("http://{}", self.address));
        let builder = builder.map_err(|error| ConnectError::Configuration(format!("{}: {error}", self.address)))?;
        let builder = builder
            .initial_stream_window_size(WINDOW)
            .initial_connection_window_size(4 * WINDOW)
            .http2_keep_alive_interval(PING)
            .keep_alive_timeout(PING);
        Ok(builder.connect_with_connector_lazy(self.clone()))
    }

    /// The status code of a `GET`, and the beginning of its body.
    ///
    /// # Errors
    /// [`ConnectError`]; [`ConnectError::Closed`] also if the port does not speak HTTP/1.
    pub async fn get(&self, path: &str) -> Result<(u16, String), ConnectError> {
        let mut stream = self.dial(&[]).await?;
        let mut response = Vec::new();
        let exchange = async {
            // A response in HTTP/1.0 has no chunks.
            let request = format!("GET {path} HTTP/1.0\r\nHost: {}\r\n\r\n", self.address);
            stream.write_all(request.as_bytes()).await?;
            (&mut stream).take(MAX_RESPONSE).read_to_end(&mut response).await
        };
        // Servers may close without a TLS alert, so whatever has arrived counts.
        let timed_out = tokio::time::timeout(self.timeout, exchange).await.is_err();
        let text = String::from_utf8_lossy(&response);
        let parsed = text.split_once("\r\n\r\n").and_then(|(head, body)| {
            let code = head.strip_prefix("HTTP/")?.split(' ').nth(1)?.parse().ok()?;
            Some((code, body.to_owned()))
        });
        parsed.ok_or(if timed_out {
            ConnectError::Timeout(self.timeout)
        } else {
            ConnectError::Closed
        })
    }

    async fn dial(&self, protocols: &[&[u8]]) -> Result<Box<dyn AsyncStream>, ConnectError> {
        let (endpoint, timeout) = (&self.address.endpoint, self.timeout);
        match &self.address.socket {
            Some(path) => secure(&self.trust, endpoint, protocols, timeout, UnixStream::connect(path)).await,
            None => dial_with(&self.trust, endpoint, protocols, timeout).await,
        }
    }
}

impl Service<Uri> for ForeignServer {
    type Response = TokioIo<Box<dyn AsyncStream>>;
    type Error = Box<dyn Error + Send + Sync>;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let server = self.clone();
        Box::pin(async move { Ok(TokioIo::new(server.dial(HTTP2).await?)) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sockets_are_named_as_for_etcdctl() {
        for (text, path, host, encrypted) in [
            ("unix:///run/etcd.sock", "/run/etcd.sock", "etcd.sock", None),
            ("unix://localhost:2379", "localhost:2379", "localhost", None),
            ("unixs:dir/etcd:1", "dir/etcd:1", "etcd", Some(true)),
        ] {
            let ForeignEndpoint { endpoint, socket } = text.parse().expect(text);
            assert_eq!(socket, Some(path.into()));
            assert_eq!((endpoint.host.as_str(), endpoint.encrypted), (host, encrypted));
        }
        assert!("unix://".parse::<ForeignEndpoint>().is_err());
    }
}
