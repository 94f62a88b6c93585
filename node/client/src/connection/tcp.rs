//! Opens TCP connections with the resolver of the nodes, and tries all addresses of a name as they do.

use std::net::SocketAddr;
use std::sync::OnceLock;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::task::JoinSet;
use transport::{ATTEMPT_DELAY, DialError, Resolver};

use super::{ConnectError, Endpoint};

/// Shared by the whole process, so that a command with many requests waits for a slow name server only once.
#[cfg(not(test))]
static RESOLVER: Resolver = Resolver::system();
#[cfg(test)]
static RESOLVER: Resolver = Resolver::new(tests::query);

static LOOKUP_TIMEOUT: OnceLock<Duration> = OnceLock::new();

/// Longer than the resolver waits for a slow lookup before it returns the known addresses.
const MIN_LOOKUP_TIMEOUT: Duration = Duration::from_millis(250);

/// Limits how long each connection of this process waits for DNS. Only the first call has an effect.
///
/// Without it, the resolver's own timeout applies. That outlasts a name server that is down, which the default timeouts
/// of commands do not.
pub fn set_lookup_timeout(timeout: Duration) {
    let _ = LOOKUP_TIMEOUT.set(timeout);
}

/// Returns the addresses of `endpoint`. The lookup has [its own timeout](set_lookup_timeout).
pub(super) async fn resolve(endpoint: &Endpoint) -> Result<Vec<SocketAddr>, ConnectError> {
    resolve_within(endpoint, LOOKUP_TIMEOUT.get().copied().unwrap_or(Duration::MAX)).await
}

async fn resolve_within(endpoint: &Endpoint, timeout: Duration) -> Result<Vec<SocketAddr>, ConnectError> {
    let timeout = timeout.max(MIN_LOOKUP_TIMEOUT);
    let timed_out = |_| {
        Err(DialError::Unresolved(
            format!("no DNS response within {timeout:?}").into(),
        ))
    };
    let addresses = tokio::time::timeout(timeout, RESOLVER.resolve(&endpoint.to_string())).await;
    (addresses.unwrap_or_else(timed_out)).map_err(|error| ConnectError::Network(error.to_string()))
}

/// Connects to the first address of `endpoint` that accepts, and also returns it. `timeout` applies to each address.
pub(super) async fn connect(endpoint: &Endpoint, timeout: Duration) -> Result<(TcpStream, SocketAddr), ConnectError> {
    let mut addresses = resolve(endpoint).await?.into_iter();
    let (mut attempts, mut errors) = (JoinSet::new(), Vec::new());
    loop {
        if let Some(address) = addresses.next() {
            attempts.spawn(attempt(address, timeout));
        }
        tokio::select! {
            finished = attempts.join_next() => match finished {
                Some(Ok(Ok(connected))) => return Ok(connected),
                Some(Ok(Err(error))) => errors.push(error),
                Some(Err(error)) => errors.push(ConnectError::Network(error.to_string())),
                None => break,
            },
            () = tokio::time::sleep(ATTEMPT_DELAY), if !addresses.as_slice().is_empty() => {}
        }
    }

    // A refusal suggests that the node has stopped, which is unknown while another address does not respond.
    let error = errors.into_iter().min_by_key(|error| match error {
        ConnectError::Timeout(_) => 0,
        ConnectError::Refused => 1,
        _ => 2,
    });
    Err(error.expect("a resolved name has an address"))
}

async fn attempt(address: SocketAddr, timeout: Duration) -> Result<(TcpStream, SocketAddr), ConnectError> {
    let connecting = async {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true).map(|()| (stream, address))
    };
    ConnectError::within(timeout, connecting).await
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::net::ToSocketAddrs;
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    /// Resolves `ports-A-B` to these ports of the loopback address. `slow` fails after a delay, `silent` hangs, and
    /// `answers-once` hangs in its second lookup.
    pub(super) fn query(name: &str) -> io::Result<Vec<SocketAddr>> {
        static HAS_ANSWERED: AtomicBool = AtomicBool::new(false);
        let loopback = |port: &str| SocketAddr::from(([127, 0, 0, 1], port.parse().unwrap()));
        match name.split_once(':').unwrap() {
            ("slow", _) => {
                std::thread::sleep(Duration::from_millis(200));
                Err(io::Error::other("a late answer"))
            }
            ("silent", _) => loop {
                std::thread::park();
            },
            ("answers-once", port) => {
                if HAS_ANSWERED.swap(true, Ordering::Relaxed) {
                    std::thread::sleep(Duration::MAX);
                }
                Ok(vec![loopback(port)])
            }
            (host, _) => match host.strip_prefix("ports-") {
                Some(ports) => Ok(ports.split('-').map(loopback).collect()),
                None => name.to_socket_addrs().map(Vec::from_iter),
            },
        }
    }

    #[tokio::test]
    async fn later_requests_use_the_known_addresses_while_the_lookup_hangs() {
        let endpoint = "answers-once:7480".parse().unwrap();
        let first = resolve(&endpoint).await.unwrap();
        assert_eq!(resolve(&endpoint).await.unwrap(), first);
        assert_eq!(resolve_within(&endpoint, Duration::ZERO).await.unwrap(), first);
    }

    #[tokio::test]
    async fn a_lookup_without_a_response_ends_at_the_timeout() {
        let error = resolve_within(&"silent:7480".parse().unwrap(), Duration::from_millis(300)).await;
        let expected = "the name does not resolve (no DNS response within 300ms)";
        assert_eq!(error.unwrap_err().to_string(), expected);
    }
}
