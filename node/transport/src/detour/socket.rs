//! The socket under the QUIC endpoint of detours. It exchanges packets with two bounded channels.

use std::io::{self, IoSliceMut};
use std::net::{Ipv6Addr, SocketAddr, SocketAddrV6};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use parking_lot::Mutex;
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};
use quorum::NodeId;
use tokio::sync::mpsc;

/// The number of packets that wait in each direction. Further packets are dropped, as by a UDP socket.
const MAX_QUEUED_PACKETS: usize = 2048;
/// The IPv6 scope that marks the address of a detour. No network interface has this index.
const SCOPE: u32 = u32::MAX;

/// The other end of a detour. QUIC sees it as an IPv6 address that consists of the two node numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DetourAddress {
    pub(crate) forwarder: NodeId,
    pub(crate) peer: NodeId,
}

impl DetourAddress {
    /// Returns `None` for an address on the network.
    pub(crate) fn decode(address: SocketAddr) -> Option<DetourAddress> {
        let SocketAddr::V6(address) = address else { return None };
        let bits = address.ip().to_bits();
        (address.scope_id() == SCOPE).then_some(DetourAddress {
            forwarder: NodeId((bits >> 64) as u64),
            peer: NodeId(bits as u64),
        })
    }

    pub(crate) fn encode(self) -> SocketAddr {
        let bits = (u128::from(self.forwarder.0) << 64) | u128::from(self.peer.0);
        // QUIC refuses to dial port 0.
        SocketAddrV6::new(Ipv6Addr::from_bits(bits), 1, 0, SCOPE).into()
    }
}

/// Returns the forwarder of a connection, or `None` if the connection is direct.
pub(crate) fn forwarder_of(connection: &quinn::Connection) -> Option<NodeId> {
    DetourAddress::decode(connection.remote_address()).map(|address| address.forwarder)
}

/// An encrypted QUIC packet, with its source or destination.
pub(crate) type Packet = (DetourAddress, Bytes);

#[derive(Debug)]
pub(super) struct DetourSocket {
    received: Mutex<mpsc::Receiver<Packet>>,
    sent: mpsc::Sender<Packet>,
}

impl DetourSocket {
    /// Returns the socket, the channel from which it receives, and the channel to which it sends.
    pub(super) fn new() -> (DetourSocket, mpsc::Sender<Packet>, mpsc::Receiver<Packet>) {
        let (input, received) = mpsc::channel(MAX_QUEUED_PACKETS);
        let (sent, output) = mpsc::channel(MAX_QUEUED_PACKETS);
        let received = Mutex::new(received);
        (DetourSocket { received, sent }, input, output)
    }
}

impl AsyncUdpSocket for DetourSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(AlwaysWritable)
    }

    // QUIC holds the connection's lock during this call, so it must take none of the transport's locks.
    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        if let Some(address) = DetourAddress::decode(transmit.destination) {
            let _ = self.sent.try_send((address, Bytes::copy_from_slice(transmit.contents)));
        }
        Ok(())
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let mut received = self.received.lock();
        while let Poll::Ready(Some((address, packet))) = received.poll_recv(cx) {
            if let Some(buffer) = buffers[0].get_mut(..packet.len()) {
                buffer.copy_from_slice(&packet);
                meta[0] = RecvMeta {
                    addr: address.encode(),
                    len: packet.len(),
                    stride: packet.len(),
                    ..RecvMeta::default()
                };
                return Poll::Ready(Ok(1));
            }
        }
        Poll::Pending
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok((Ipv6Addr::UNSPECIFIED, 0).into())
    }

    // This enables MTU discovery. A stream carries packets of any size, and large ones cost less.
    fn may_fragment(&self) -> bool {
        false
    }
}

#[derive(Debug)]
struct AlwaysWritable;

impl UdpPoller for AlwaysWritable {
    fn poll_writable(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_address_of_a_detour_decodes() {
        let address = DetourAddress {
            forwarder: NodeId(u64::MAX),
            peer: NodeId(2),
        };
        assert_eq!(DetourAddress::decode(address.encode()), Some(address));
        for real in ["127.0.0.1:1", "[::3:0:0:0:2]:1", "[fe80::1%2]:1"] {
            assert_eq!(DetourAddress::decode(real.parse().expect("an address")), None);
        }
    }
}
