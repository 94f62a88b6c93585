//! The QUIC configuration. It is tuned for one UDP socket, long-distance links with high bandwidth, and a few large
//! streams.

use std::{
    io,
    net::{SocketAddr, UdpSocket},
    sync::Arc,
    time::Duration,
};

use quinn::{
    AckFrequencyConfig, AsyncUdpSocket, ClientConfig, Endpoint, EndpointConfig, IdleTimeout, MtuDiscoveryConfig,
    ServerConfig, TokioRuntime, VarInt,
    congestion::{Controller, ControllerFactory, CubicConfig},
    crypto::rustls::{QuicClientConfig, QuicServerConfig},
};
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use tracing::info;

use super::{
    CongestionControl, Credentials, TransportError, TransportSettings,
    congestion::{ACK_THRESHOLD, RateControllerFactory, has_reordering},
    dialer::path_probe::ProbeAwareIdGenerator,
};

/// The initial congestion window. With Cubic's default of 14 kB, a path with a round trip of 200 ms takes seven seconds
/// to reach its full rate.
const INITIAL_WINDOW: u64 = 256 << 10;
const INITIAL_CUBIC_WINDOW: u64 = 2 << 20;
/// The size of the send and receive buffers for parity datagrams. When a buffer is full, its oldest datagrams are
/// dropped.
const PARITY_BUFFER: usize = 1 << 20;
/// The size of the kernel's socket buffers. With the default of 208 KiB, bursts lose thousands of packets per second.
const SOCKET_BUFFER: usize = 4 << 20;
/// The upper bound of MTU discovery, for networks with jumbo frames. It must stay below 6500. With segmentation
/// offload, ten segments are sent at once, and sends fail silently if their total size exceeds 64 KiB.
const MTU_UPPER_BOUND: u16 = 6000;
/// The round trip that is assumed before the first measurement. It determines how soon a lost first datagram is
/// retransmitted. With this value, a peer that starts up during a dial is reached within a second.
const INITIAL_RTT: Duration = Duration::from_millis(100);

/// A packet counts as lost once a packet with a number this much higher has arrived. If it arrived later still, the
/// receiver would drop it as a possible duplicate anyway. QUIC's default of three would mistake any jitter for loss.
const PACKET_THRESHOLD: u32 = 129;

/// Whether a path reorders packets. Until [`PACKET_THRESHOLD`] is reached, a packet is declared lost after a time
/// threshold, as in TCP's RACK (RFC 8985). That threshold cannot be changed on an open connection, so a link reconnects
/// with a longer one when it detects reordering.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PacketOrdering {
    InOrder,
    Reordered,
}

impl PacketOrdering {
    /// Returns the ordering that a connection's congestion controller has observed.
    pub(super) fn observed_by(control: Box<dyn Controller>) -> PacketOrdering {
        if has_reordering(control) {
            PacketOrdering::Reordered
        } else {
            PacketOrdering::InOrder
        }
    }

    /// Returns the number of round trips after which an overtaken packet counts as lost. A higher value delays the
    /// retransmission of packets that are really lost.
    fn time_threshold(self) -> f32 {
        match self {
            PacketOrdering::InOrder => 9.0 / 8.0,
            PacketOrdering::Reordered => 2.0,
        }
    }
}

/// The close code for a node that is shutting down. Close codes let the other side report why a connection was closed.
pub(super) const CLOSE_SHUTDOWN: VarInt = VarInt::from_u32(0);
/// The peer was rejected, and the reason text says why.
pub(super) const CLOSE_REFUSED: VarInt = VarInt::from_u32(1);
/// The peer sent invalid bytes.
pub(super) const CLOSE_MALFORMED: VarInt = VarInt::from_u32(2);
/// The peer has dialled again, so this connection is obsolete.
pub(super) const CLOSE_REPLACED: VarInt = VarInt::from_u32(3);

/// Binds the socket and creates the endpoint, for accepting and for dialling.
pub(super) fn endpoint(settings: &TransportSettings) -> Result<Endpoint, TransportError> {
    let server = server_config(settings, &settings.credentials)?;
    let socket = bind(settings.listen).map_err(|source| TransportError::Listen {
        address: settings.listen,
        source,
    })?;
    report_small_buffers(&socket);
    Endpoint::new(endpoint_config(), Some(server), socket, Arc::new(TokioRuntime)).map_err(|source| {
        TransportError::Listen {
            address: settings.listen,
            source,
        }
    })
}

/// Creates an endpoint that accepts no connections, on a free port at the IP address of `local`.
pub(super) fn dial_only_endpoint(mut local: SocketAddr) -> io::Result<Endpoint> {
    local.set_port(0);
    Endpoint::new(endpoint_config(), None, bind(local)?, Arc::new(TokioRuntime))
}

/// Creates the endpoint that accepts and dials detours.
pub(super) fn detour_endpoint(
    settings: &TransportSettings,
    socket: Arc<dyn AsyncUdpSocket>,
) -> Result<Endpoint, TransportError> {
    let server = without_migration(server_config(settings, &settings.credentials)?);
    let endpoint = Endpoint::new_with_abstract_socket(endpoint_config(), Some(server), socket, Arc::new(TokioRuntime));
    endpoint.map_err(|source| TransportError::Listen {
        address: settings.listen,
        source,
    })
}

/// Adapts the configuration to detours, which must keep their forwarder.
pub(super) fn without_migration(mut config: ServerConfig) -> ServerConfig {
    config.migration(false);
    config
}

fn endpoint_config() -> EndpointConfig {
    let mut config = EndpointConfig::default();
    config
        .max_udp_payload_size(MTU_UPPER_BOUND)
        .expect("the bound is a valid UDP payload size")
        .cid_generator(|| Box::<ProbeAwareIdGenerator>::default())
        // Several peers may probe at once.
        .min_reset_interval(Duration::from_millis(1));
    config
}

/// The TLS parts of the configurations for dialling. [`with_transport_config`] adds the rest.
#[derive(Clone, Debug)]
pub(super) struct ClientConfigs {
    pub(super) link: ClientConfig,
    pub(super) extra_detour: ClientConfig,
    pub(super) call: ClientConfig,
}

pub(super) fn client_configs(credentials: &Credentials) -> Result<ClientConfigs, TransportError> {
    let config = |crypto: QuicClientConfig| ClientConfig::new(Arc::new(crypto));
    Ok(ClientConfigs {
        link: config(credentials.client(super::tls::ALPN)?),
        extra_detour: config(credentials.client(super::tls::EXTRA_DETOUR_ALPN)?),
        call: config(credentials.client(super::call::ALPN)?),
    })
}

/// Returns whether the connection has negotiated this ALPN protocol.
pub(super) fn has_protocol(connection: &quinn::Connection, protocol: &[u8]) -> bool {
    let data = connection.handshake_data();
    let data = data.and_then(|data| data.downcast::<quinn::crypto::rustls::HandshakeData>().ok());
    data.is_some_and(|data| data.protocol.as_deref() == Some(protocol))
}

/// Adds the transport settings for a path with this packet ordering to `config`.
pub(super) fn with_transport_config(
    mut config: ClientConfig,
    settings: &TransportSettings,
    congestion: CongestionControl,
    order: PacketOrdering,
) -> ClientConfig {
    let mut transport = transport_config(settings.idle_timeout, settings.stream_window, congestion, order);
    // Only the dialling side sends keep-alives. If both sides did, a path that is cut in one direction would look alive
    // to the side that still receives the other side's pings.
    transport.keep_alive_interval(Some(settings.keep_alive));
    config.transport_config(Arc::new(transport));
    config
}

/// Returns the configuration for accepting connections.
pub(super) fn server_config(
    settings: &TransportSettings,
    credentials: &Credentials,
) -> Result<ServerConfig, TransportError> {
    let crypto: QuicServerConfig = credentials.server()?;
    let mut config = ServerConfig::with_crypto(Arc::new(crypto));
    config.transport_config(Arc::new(transport_config(
        settings.idle_timeout,
        settings.stream_window,
        settings.congestion,
        PacketOrdering::InOrder,
    )));
    // Limit the pending handshakes, which any host that can reach the port can start.
    config.max_incoming(256);
    Ok(config)
}

fn transport_config(
    idle_timeout: Duration,
    stream_window: u32,
    congestion: CongestionControl,
    order: PacketOrdering,
) -> quinn::TransportConfig {
    let idle = IdleTimeout::try_from(idle_timeout).expect("settings bound the idle timeout to ten minutes");
    let control: Arc<dyn ControllerFactory + Send + Sync> = match congestion {
        CongestionControl::Rate => Arc::new(RateControllerFactory {
            initial_window: INITIAL_WINDOW,
        }),
        CongestionControl::Cubic => {
            let mut cubic = CubicConfig::default();
            cubic.initial_window(INITIAL_CUBIC_WINDOW);
            Arc::new(cubic)
        }
    };
    let mut mtu = MtuDiscoveryConfig::default();
    mtu.upper_bound(MTU_UPPER_BOUND);
    let mut acks = AckFrequencyConfig::default();
    acks.ack_eliciting_threshold(VarInt::from_u32(ACK_THRESHOLD));
    // Only a threshold of 1 makes the peer acknowledge a late packet immediately. Otherwise the acknowledgement could
    // be delayed until the packet counts as lost.
    acks.reordering_threshold(VarInt::from_u32(1));

    // All four streams fit with full windows, so a class with a full window never blocks the others.
    let connection_window = stream_window.saturating_mul(4).saturating_add(1 << 20);
    let mut config = quinn::TransportConfig::default();
    config
        .max_idle_timeout(Some(idle))
        .initial_rtt(INITIAL_RTT)
        .time_threshold(order.time_threshold())
        .packet_threshold(PACKET_THRESHOLD)
        .max_concurrent_bidi_streams(VarInt::from_u32(0))
        // The dialling side opens one stream for each class, and the accepting side one for the welcome message.
        .max_concurrent_uni_streams(VarInt::from_u32(4))
        .stream_receive_window(VarInt::from_u32(stream_window))
        .receive_window(VarInt::from_u32(connection_window))
        .send_window(u64::from(connection_window))
        .datagram_receive_buffer_size(Some(PARITY_BUFFER))
        .datagram_send_buffer_size(PARITY_BUFFER)
        .mtu_discovery_config(Some(mtu))
        .ack_frequency_config(Some(acks))
        .congestion_controller_factory(control);
    config
}

fn bind(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = Socket::new(Domain::for_address(address), Type::DGRAM, Some(Protocol::UDP))?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    // The kernel may cap the size without an error. That is acceptable, because a smaller buffer only reduces
    // throughput.
    socket.set_recv_buffer_size(SOCKET_BUFFER)?;
    socket.set_send_buffer_size(SOCKET_BUFFER)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    Ok(socket.into())
}

fn report_small_buffers(socket: &UdpSocket) {
    let socket = SockRef::from(socket);
    let (Ok(receive), Ok(send)) = (socket.recv_buffer_size(), socket.send_buffer_size()) else {
        return;
    };
    // Linux returns twice the usable size, because it includes its own overhead.
    let (receive, send) = (receive / 2, send / 2);
    if receive.min(send) < SOCKET_BUFFER {
        info!(
            receive,
            send,
            wanted = SOCKET_BUFFER,
            "peer socket buffers are smaller than requested; raise net.core.rmem_max and wmem_max"
        );
    }
}

#[cfg(test)]
mod tests;
