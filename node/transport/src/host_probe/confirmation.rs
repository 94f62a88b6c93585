//! Finds out whether the resets that answer probes come from the peer's own host.
//!
//! A NAT gateway or a load balancer that forwards only UDP resets a probe itself, and so does a firewall that rejects
//! it. They go on doing that after the host is lost. Their resets have the same address as the host's, and nearly the
//! same round trip. But only the host's resets stop when the peer listens on the port. So a follower asks it to listen
//! for a moment, and probes again.
//!
//! ```text
//! datagram = TAG | LISTEN | number u64     the peer returns it once it listens
//!          | TAG | STOP
//! ```
//!
//! A peer that does not know the tag ignores the datagram.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use quinn::Connection;
use socket2::{Domain, Socket, Type};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tracing::debug;

use super::connect::{Probe, ProbeResult};

/// The first byte of these datagrams. In a parity datagram, that byte is the index of a class.
const TAG: u8 = 0xfe;
const LISTEN: u8 = 0;
const STOP: u8 = 1;

/// How long a node listens after a request, unless it is told to stop.
const LISTEN_DURATION: Duration = Duration::from_secs(2);
/// How often the result of the probe is read.
const STEP: Duration = Duration::from_millis(5);
/// No connection is ever accepted, so the queue must hold all probes that arrive meanwhile.
const BACKLOG: i32 = 1024;

/// What has reset a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Responder {
    Host,
    /// Something between the two hosts.
    Gateway,
}

impl Responder {
    /// Probes the peer of a direct connection while it listens. Returns `None` if the test has no result. `number` must
    /// differ from that of earlier tests.
    pub(super) async fn identify(connection: &Connection, local: IpAddr, number: u64) -> Option<Responder> {
        let request = Bytes::from_iter([TAG, LISTEN].into_iter().chain(number.to_le_bytes()));
        // The peer listens until at least this time.
        let deadline = Instant::now() + LISTEN_DURATION;
        connection.send_datagram(request.clone()).ok()?;
        let test = async {
            while connection.read_datagram().await.ok()? != request {}
            let mut probe = Probe::send(local, connection.remote_address());
            loop {
                match probe.result() {
                    ProbeResult::Accepted => return Some(Responder::Host),
                    ProbeResult::Answered => return (Instant::now() < deadline).then_some(Responder::Gateway),
                    ProbeResult::NotSent => return None,
                    ProbeResult::Unanswered => sleep(STEP).await,
                }
            }
        };
        let responder = timeout_at(deadline, test).await;
        let _ = connection.send_datagram(Bytes::from_static(&[TAG, STOP]));
        responder.ok()?
    }
}

/// The TCP socket on the number of the peer port. It is open while the request of any peer lasts.
#[derive(Debug, Default)]
pub(crate) struct ProbePort(Mutex<Weak<Socket>>);

impl ProbePort {
    fn open(&self, address: SocketAddr) -> io::Result<Arc<Socket>> {
        let mut shared = self.0.lock();
        if let Some(socket) = shared.upgrade() {
            return Ok(socket);
        }
        let socket = Arc::new(Socket::new(Domain::for_address(address), Type::STREAM, None)?);
        if address.is_ipv6() {
            socket.set_only_v6(false)?;
        }
        socket.set_reuse_address(true)?;
        socket.bind(&address.into())?;
        socket.listen(BACKLOG)?;
        *shared = Arc::downgrade(&socket);
        Ok(socket)
    }
}

/// Serves the requests that arrive on one inbound connection.
pub(crate) struct ProbeListener<'a> {
    port: &'a ProbePort,
    address: SocketAddr,
    /// The socket, and when the current request ends.
    listening: Option<(Arc<Socket>, Instant)>,
}

impl<'a> ProbeListener<'a> {
    /// `address` is that of the peer port.
    pub(crate) fn new(port: &'a ProbePort, address: SocketAddr) -> ProbeListener<'a> {
        ProbeListener {
            port,
            address,
            listening: None,
        }
    }

    /// Ignores the datagrams of other features.
    pub(crate) fn on_datagram(&mut self, datagram: &Bytes, connection: &Connection) {
        match datagram[..] {
            [TAG, LISTEN, ..] => match self.port.open(self.address) {
                Ok(socket) => {
                    self.listening = Some((socket, Instant::now() + LISTEN_DURATION));
                    let _ = connection.send_datagram(datagram.clone());
                }
                Err(error) => debug!(%error, "cannot listen for a host probe"),
            },
            [TAG, STOP] => self.listening = None,
            _ => {}
        }
    }

    /// Returns when a request has expired. Safe to cancel.
    pub(crate) async fn expire(&mut self) {
        match &self.listening {
            Some((_, end)) => sleep_until(*end).await,
            None => std::future::pending().await,
        }
        self.listening = None;
    }
}
