//! Opens TCP connections with the resolver of the nodes, and tries all addresses of a name as they do.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::task::JoinSet;
use transport::{ATTEMPT_DELAY, Resolver};

use super::{ConnectError, Endpoint};

/// Shared by the whole process, so that a command with many requests waits for a slow name server only once.
#[cfg(not(test))]
static RESOLVER: Resolver = Resolver::system();
#[cfg(test)]
static RESOLVER: Resolver = Resolver::new(tests::query);

/// Returns the addresses of `endpoint`. The lookup has its own timeout.
pub(super) async fn resolve(endpoint: &Endpoint) -> Result<Vec<SocketAddr>, ConnectError> {
    let addresses = RESOLVER.resolve(&endpoint.to_string()).await;
    addresses.map_err(|error| ConnectError::Network(error.to_string()))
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
            () = tokio::time::sleep(ATTEMPT_DELAY), if addresses.len() > 0 => {}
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

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;
    use crate::connection::channel;
    use crate::survey::admin::{AdminCredentials, get, post};

    /// Longer than any test may run.
    const NO_TIMEOUT: Duration = Duration::from_secs(3600);

    /// Resolves `ports-A-B` to these ports of the loopback address.
    pub(super) fn query(name: &str) -> io::Result<Vec<SocketAddr>> {
        static HAS_ANSWERED: AtomicBool = AtomicBool::new(false);
        let loopback = |port: &str| SocketAddr::from(([127, 0, 0, 1], port.parse().unwrap()));
        match name.split_once(':').unwrap() {
            ("slow", _) => {
                std::thread::sleep(Duration::from_millis(200));
                Err(io::Error::other("a late answer"))
            }
            ("answers-once", port) => {
                if HAS_ANSWERED.swap(true, Ordering::Relaxed) {
                    std::thread::sleep(NO_TIMEOUT);
                }
                Ok(vec![loopback(port)])
            }
            (host, _) => match host.strip_prefix("ports-") {
                Some(ports) => Ok(ports.split('-').map(loopback).collect()),
                None => name.to_socket_addrs().map(Vec::from_iter),
            },
        }
    }

    fn bind() -> (TcpSocket, SocketAddr) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = socket.local_addr().unwrap();
        (socket, address)
    }

    #[tokio::test]
    async fn the_timeout_of_a_command_does_not_limit_the_lookup() {
        let timeout = Duration::from_millis(1);
        let admin = get("slow:1", "/", timeout).unwrap_err().to_string();
        let grpc = channel("slow:2", timeout).await.err().unwrap().to_string();
        for error in [admin, grpc] {
            assert!(error.ends_with("the name does not resolve (a late answer)"), "{error}");
        }
    }

    #[tokio::test]
    async fn later_requests_use_the_known_addresses_while_the_lookup_hangs() {
        let endpoint = "answers-once:7480".parse().unwrap();
        let first = resolve(&endpoint).await.unwrap();
        assert_eq!(resolve(&endpoint).await.unwrap(), first);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn addresses_that_refuse_or_drop_connections_are_skipped() {
        let ((_closed, refusing), (socket, dropping)) = (bind(), bind());
        // Linux drops connection requests while the accept queue is full.
        let _full = socket.listen(0).unwrap();
        let _queued = TcpStream::connect(dropping).await.unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let working = listener.local_addr().unwrap();
        let name = format!("ports-{}-{}-{}:1", refusing.port(), dropping.port(), working.port());

        let server = tokio::spawn(async move {
            let (mut stream, mut head) = (listener.accept().await.unwrap().0, Vec::new());
            while !head.ends_with(b"\r\n\r\n") {
                head.push(stream.read_u8().await.unwrap());
            }
            stream.write_all(b"HTTP/1.0 200 OK\r\n\r\n").await.unwrap();
            (listener, String::from_utf8(head).unwrap())
        });
        let response = post(&name, "/", "", &AdminCredentials::default(), NO_TIMEOUT);
        assert_eq!(response.unwrap().0, 200);
        let (_listener, head) = server.await.unwrap();
        assert!(head.contains(&format!("host: {working}\r\n")), "{head}");

        assert!(channel(&name, NO_TIMEOUT).await.is_ok());

        let failing = format!("ports-{}-{}:1", refusing.port(), dropping.port());
        let error = connect(&failing.parse().unwrap(), Duration::from_millis(10)).await;
        assert!(matches!(error, Err(ConnectError::Timeout(_))), "{error:?}");
    }
}
