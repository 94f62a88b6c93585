//! Detects that a peer's process has exited, long before its connection times out.
//!
//! A host responds to a datagram for a closed UDP port with an ICMP "port unreachable". The kernel reports that only to
//! connected sockets, and QUIC's socket is not connected. So each outbound connection has a second socket, which sends
//! a *probe* of one byte to the same address. QUIC drops a probe silently, because it is too short to be a packet.
//!
//! | a probe is sent | to | reason |
//! |---|---|---|
//! | every [`PROBE_INTERVAL`] | peers that a [`FailureWatch`](crate::FailureWatch) selects | a follower may have nothing to send to its leader |
//! | before a write | any peer that has stopped responding to writes | Linux sends a burst of only six ICMP errors to each host, which QUIC's packets would use up |
//!
//! A closed port is only a hint. A [failed machine](crate::host_probe), a frozen process and a network that filters
//! ICMP cause none, and a firewall or a forged packet may cause a false one.

use std::{
    io::{self, ErrorKind},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::{Duration, Instant},
};

use futures_util::FutureExt;
use parking_lot::Mutex;
use quorum::NodeId;
use socket2::SockRef;
use tokio::{io::Interest, net::UdpSocket, sync::Notify, time::sleep};
use tracing::debug;

use super::dialer::canonical;
use super::failure_watch::{FailureHint, FailureWatchers};
use super::metrics::PeerMetrics;

/// How often a watched peer is probed.
const PROBE_INTERVAL: Duration = Duration::from_millis(50);
/// The minimum time between two reports about one connection. It limits the effect of false hints.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// The number of writes without a response after which the next is preceded by a probe. The count then starts
/// again, because relayed proposals and their votes never get a response on the same link.
const UNANSWERED_WRITES: u32 = 2;
/// How long a response may take in addition to the round trip.
const RESPONSE_MARGIN: Duration = Duration::from_millis(2);
/// After this long without a response, writes are no longer preceded by probes.
const MAX_PROBED_SILENCE: Duration = Duration::from_secs(1);

/// Probes the address of one outbound connection.
#[derive(Debug)]
pub(super) struct PortProbe {
    socket: UdpSocket,
    /// Notified when a send has returned the refusal of an earlier probe.
    refused: Notify,
    unanswered: Mutex<UnansweredWrites>,
}

impl PortProbe {
    /// Opens a socket to `peer` from the IP address of `local`. Without it, only timeouts detect the peer's failure.
    pub(super) fn open(local: SocketAddr, peer: SocketAddr) -> Option<PortProbe> {
        let socket = connect(local.ip(), peer).inspect_err(|error| debug!(%peer, %error, "cannot probe peer port"));
        Some(PortProbe {
            socket: socket.ok()?,
            refused: Notify::new(),
            unanswered: Mutex::default(),
        })
    }

    /// Sends a probe if the peer has stopped responding. `received` is the number of bytes received from it so far.
    pub(super) fn before_write(&self, received: u64, round_trip: impl FnOnce() -> Duration) {
        let mut unanswered = self.unanswered.lock();
        let is_silent = unanswered.record_write(Instant::now(), received, round_trip);
        drop(unanswered);
        if is_silent {
            self.send();
        }
    }

    /// Probes `peer` while a watch selects it, and reports refusals. Never returns.
    pub(super) async fn run(&self, peer: NodeId, watchers: &FailureWatchers, metrics: &PeerMetrics) {
        loop {
            let probe_periodically = async {
                loop {
                    watchers.wait_until_selected(peer).await;
                    self.send();
                    sleep(PROBE_INTERVAL).await;
                }
            };
            tokio::select! {
                () = probe_periodically => {}
                () = self.refused.notified() => {}
                () = self.wait_for_refusal() => {}
            }
            watchers.report(FailureHint::PortClosed(peer), metrics);
            sleep(REPORT_INTERVAL).await;
            // Discard the refusals that have arrived meanwhile.
            let _ = (self.socket.take_error(), self.refused.notified().now_or_never());
        }
    }

    fn send(&self) {
        let sent = SockRef::from(&self.socket).send(&[0]);
        if sent.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused) {
            self.refused.notify_one();
        }
    }

    async fn wait_for_refusal(&self) {
        let take_refusal = || match self.socket.take_error() {
            Ok(Some(error)) if error.kind() == ErrorKind::ConnectionRefused => Ok(()),
            _ => Err(io::Error::from(ErrorKind::WouldBlock)),
        };
        if self.socket.async_io(Interest::ERROR, take_refusal).await.is_err() {
            // The next send still returns the refusal.
            std::future::pending::<()>().await;
        }
    }
}

/// Opens a socket on a free port that is connected to `peer`, so that it receives ICMP errors.
pub(super) fn connect(local: IpAddr, peer: SocketAddr) -> io::Result<UdpSocket> {
    let (local, peer) = socket_addresses(local, peer);
    let socket = std::net::UdpSocket::bind(local)?;
    socket.connect(peer)?;
    socket.set_nonblocking(true)?;
    UdpSocket::from_std(socket)
}

/// Returns the two addresses for a socket on a free port of `local` that connects to `peer`, in the same IP version.
pub(super) fn socket_addresses(local: IpAddr, peer: SocketAddr) -> (SocketAddr, SocketAddr) {
    let peer = canonical(peer);
    let local = match (local.to_canonical(), peer) {
        (IpAddr::V6(_), SocketAddr::V4(_)) => Ipv4Addr::UNSPECIFIED.into(),
        (IpAddr::V4(_), SocketAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
        (local, _) => local,
    };
    ((local, 0).into(), peer)
}

/// Tracks the writes to a peer since anything was last received from it.
#[derive(Debug, Default)]
struct UnansweredWrites {
    /// The number of bytes that had been received at the last write.
    received: u64,
    /// The time of the first unanswered write.
    since: Option<Instant>,
    writes: u32,
}

impl UnansweredWrites {
    /// Records a write, and returns whether a probe should precede it.
    fn record_write(&mut self, now: Instant, received: u64, round_trip: impl FnOnce() -> Duration) -> bool {
        if received != self.received {
            *self = UnansweredWrites {
                received,
                ..UnansweredWrites::default()
            };
        }
        let silence = now.saturating_duration_since(*self.since.get_or_insert(now));
        self.writes = self.writes.saturating_add(1);
        let is_due =
            self.writes > UNANSWERED_WRITES && silence < MAX_PROBED_SILENCE && silence > round_trip() + RESPONSE_MARGIN;
        if is_due {
            self.writes = 0;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_writes_to_a_peer_whose_responses_are_overdue_are_preceded_by_a_probe() {
        let (mut unanswered, begun, millis) = (UnansweredWrites::default(), Instant::now(), Duration::from_millis);
        for (at, received, expected) in [
            (0, 1, false),
            (20, 1, false),
            (40, 1, true),
            (41, 2, false),
            (42, 2, false),
            // The response is not due yet.
            (50, 2, false),
            (60, 2, true),
            (61, 2, false),
            (62, 2, false),
            (63, 2, true),
            (64, 2, false),
            (65, 2, false),
            (1100, 2, false),
        ] {
            let probes = unanswered.record_write(begun + millis(at), received, || millis(10));
            assert_eq!(probes, expected, "at {at} ms");
        }
    }
}
