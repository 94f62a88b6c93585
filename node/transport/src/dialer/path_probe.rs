//! Finds out why an address does not answer a handshake, whose packets have 1200 bytes.
//!
//! QUIC answers two kinds of packets without a connection, both with fewer bytes than it has received:
//!
//! | probe | content | answer |
//! |---|---|---|
//! | small | a short header with [`PROBE_ID`] | a stateless reset |
//! | large | a long header with an unsupported version, padded to 1200 bytes | a version negotiation |

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use quinn::udp::UdpSocketState;
use quinn_proto::{ConnectionId, ConnectionIdGenerator, HashedConnectionIdGenerator, InvalidCid};
use socket2::SockRef;
use tokio::time::sleep;

use crate::port_probe;

/// The number of probes of each size, and the interval between them.
const ROUNDS: u32 = 6;
const ROUND_INTERVAL: Duration = Duration::from_millis(150);
/// How long a probe of a path takes at most.
pub(super) const DURATION: Duration = ROUND_INTERVAL.saturating_mul(ROUNDS);
/// Fewer answers to small probes could be luck on a lossy path.
const MIN_SMALL_ANSWERS: u32 = 3;

/// The connection ID of small probes.
const PROBE_ID: &[u8; 8] = b"synodmtu";
const SMALL_BYTES: usize = 48;
const LARGE_BYTES: usize = 1200;
/// The first byte of a short header, and the bit that marks a long one.
const SHORT_HEADER: u8 = 0x40;
const LONG_HEADER_BIT: u8 = 0x80;
/// A version that is reserved for causing a version negotiation (RFC 9000, section 15).
const RESERVED_VERSION: u32 = 0x1a2a_3a4a;

/// Why a handshake has timed out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PathFault {
    /// Nothing is received from the address.
    #[error("no UDP answer")]
    NoAnswer,
    /// The host responds with the ICMP error "port unreachable".
    #[error("the UDP port is closed")]
    PortClosed,
    /// Only small probes are answered.
    #[error("small UDP packets arrive, but large ones are dropped")]
    LargePacketsDropped,
    /// Large probes are answered. Their answers are small, so the path back may still drop large packets.
    #[error("the UDP port answers, but the handshake does not finish")]
    NoHandshake,
}

/// Probes the path from the IP address of `local` to `peer`.
pub(super) async fn run(local: SocketAddr, peer: SocketAddr) -> PathFault {
    probe(local, peer).await.unwrap_or(PathFault::NoAnswer)
}

async fn probe(local: SocketAddr, peer: SocketAddr) -> io::Result<PathFault> {
    let socket = port_probe::connect(local.ip(), peer)?;
    // This forbids fragmentation, as on QUIC's own socket.
    UdpSocketState::new((&socket).into())?;
    let (mut small_answers, mut is_refused) = (0, false);
    let mut check = |error: io::Error| is_refused |= error.kind() == ErrorKind::ConnectionRefused;
    for _ in 0..ROUNDS {
        for packet in [small_probe(), large_probe()] {
            // A packet above the local MTU fails here, and counts as dropped.
            let _ = SockRef::from(&socket).send(&packet).map_err(&mut check);
        }
        sleep(ROUND_INTERVAL).await;
        let mut answer = [0; SMALL_BYTES];
        // Each round has two probes, and an ICMP error may precede their answers.
        for _ in 0..3 {
            match socket.try_recv(&mut answer) {
                Ok(_) if answer[0] & LONG_HEADER_BIT != 0 => return Ok(PathFault::NoHandshake),
                Ok(_) => small_answers += 1,
                Err(error) => check(error),
            }
        }
    }
    Ok(match small_answers {
        MIN_SMALL_ANSWERS.. => PathFault::LargePacketsDropped,
        0 if is_refused => PathFault::PortClosed,
        0 => PathFault::NoAnswer,
        _ => PathFault::NoHandshake,
    })
}

fn small_probe() -> Vec<u8> {
    let mut packet = [&[SHORT_HEADER][..], PROBE_ID].concat();
    packet.resize(SMALL_BYTES, 0);
    packet
}

/// Returns a long header with two empty connection IDs.
fn large_probe() -> Vec<u8> {
    let mut packet = [&[SHORT_HEADER | LONG_HEADER_BIT][..], &RESERVED_VERSION.to_be_bytes()].concat();
    packet.resize(LARGE_BYTES, 0);
    packet
}

/// QUIC's default generator of connection IDs, except that packets for [`PROBE_ID`] are answered.
#[derive(Default)]
pub(crate) struct ProbeAwareIdGenerator(HashedConnectionIdGenerator);

impl ConnectionIdGenerator for ProbeAwareIdGenerator {
    fn generate_cid(&mut self) -> ConnectionId {
        self.0.generate_cid()
    }

    fn validate(&self, id: &ConnectionId) -> Result<(), InvalidCid> {
        if id[..] == PROBE_ID[..] {
            Ok(())
        } else {
            self.0.validate(id)
        }
    }

    fn cid_len(&self) -> usize {
        self.0.cid_len()
    }

    fn cid_lifetime(&self) -> Option<Duration> {
        self.0.cid_lifetime()
    }
}
