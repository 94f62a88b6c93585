//! gRPC connections to nodes and to etcd.

use tonic::transport::{Channel, Endpoint};

/// Parses a URL such as [`Member::endpoint`](crate::Member::endpoint).
pub fn endpoint(url: &str) -> Endpoint {
    Endpoint::from_shared(url.to_owned()).unwrap_or_else(|error| panic!("{url}: {error}"))
}

/// Like [`endpoint`], but selects a keyspace through the host name in its requests.
pub fn keyspace_endpoint(url: &str, keyspace: &str) -> Endpoint {
    endpoint(url).origin(format!("http://{keyspace}.synod.example").parse().expect("a host name"))
}

/// Returns the URL of a port on loopback.
pub fn local_url(port: u16) -> String {
    format!("http://127.0.0.1:{port}")
}

/// Returns a channel that connects at its first request, so the server need not listen yet.
pub fn channel(url: &str) -> Channel {
    endpoint(url).connect_lazy()
}

/// Returns a [`channel`] to a port on loopback.
pub fn local_channel(port: u16) -> Channel {
    channel(&local_url(port))
}

/// Connects to a server that must already listen.
pub async fn connect(url: &str) -> Channel {
    let connected = endpoint(url).connect().await;
    connected.unwrap_or_else(|error| panic!("{url}: {error:?}"))
}
