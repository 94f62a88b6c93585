//! The link to one peer: dials it, sends frames while connected, and reconnects.

mod replacement;

use std::{
    io,
    net::SocketAddr,
    pin::pin,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicU16, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use futures_util::{FutureExt, future::OptionFuture};
use quinn::{Connection, ConnectionError, SendStream};
use quorum::NodeId;
use tokio::{
    net::lookup_host,
    sync::{Notify, oneshot},
    task::JoinSet,
    time::timeout,
};
use tracing::{debug, info, warn};

use super::{
    TrafficClass,
    backoff::Backoff,
    congestion::{RecentRoundTrips, recent_round_trips},
    frames::Frame,
    handle::SharedState,
    identity::server_name,
    metrics::{DropReason, GaugeUpdater, PeerMetrics},
    port_probe::PortProbe,
    queue::{FrameQueue, PushOutcome},
    quic::{self, CLOSE_REFUSED, CLOSE_REPLACED, CLOSE_SHUTDOWN, PacketOrdering},
    rejection::PeerRejection,
    validity::NodeCertificate,
    wire::{HELLO_LEN, PACKING_SINCE, StreamHello, StreamKind, WireError},
    writer::write,
};

/// The backoff is reset after a connection that lasted at least this long.
const STABLE_CONNECTION_TIME: Duration = Duration::from_secs(2);
/// The timeout of a dial, from the first datagram until the peer accepts the connection. It is four times the longest
/// round trip on Earth.
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum to which the dial timeout grows after repeated failures.
const MAX_DIAL_TIMEOUT: Duration = Duration::from_secs(6);
/// The timeout for name resolution if a fallback address is known. It grows by this amount after each failed dial.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);
/// How often the connection's gauges are updated.
const GAUGE_INTERVAL: Duration = Duration::from_secs(1);
/// How long a shutdown waits for queued frames to be sent.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The addresses, queues and outbound connection of one peer.
#[derive(Debug)]
pub(super) struct PeerLink {
    pub(super) node: NodeId,
    pub(super) metrics: PeerMetrics,
    /// The peer's configured address. A guest has no configured address, and is dialled at the source address of its
    /// inbound connection.
    configured: Mutex<Option<String>>,
    pub(super) queues: [FrameQueue; 3],
    /// Held by the task that drains each queue, because a queue wakes only one task.
    pub(super) writer_locks: [tokio::sync::Mutex<()>; 3],
    connected: AtomicBool,
    outbound: Mutex<Option<OutboundConnection>>,
    /// The wire version of the latest connection, or 0 if there has been none.
    last_version: AtomicU16,
    /// Why the last dial was rejected, if it was.
    rejection: Mutex<Option<PeerRejection>>,
    /// Counts possible message losses between the two nodes.
    loss_count: AtomicU64,
    /// Interrupts the backoff before the next dial.
    retry: Notify,
    /// Notified when the peer is removed.
    removed: Notify,
}

/// An outbound connection that the peer has accepted.
#[derive(Clone, Debug)]
struct OutboundConnection {
    connection: Connection,
    /// The random number that identifies the peer's current process.
    incarnation: u64,
    /// The negotiated wire version.
    version: u16,
    recent_round_trips: RecentRoundTrips,
    /// The certificates that the two nodes presented in the handshake.
    own_certificate: NodeCertificate,
    peer_certificate: NodeCertificate,
}

/// Why a dial failed.
#[derive(Debug, thiserror::Error)]
enum DialError {
    #[error("its address does not resolve: {0}")]
    Resolve(io::Error),
    #[error("its address resolves to no address that this node can reach from {0}")]
    NoAddress(SocketAddr),
    #[error("its address cannot be dialled: {0}")]
    Connect(#[from] quinn::ConnectError),
    #[error("it does not answer")]
    Timeout,
    #[error("{0}")]
    Lost(ConnectionError),
    #[error("{0}")]
    Rejected(PeerRejection),
    #[error("its handshake response is invalid: {0}")]
    Malformed(WireError),
}

impl From<ConnectionError> for DialError {
    fn from(error: ConnectionError) -> Self {
        match (PeerRejection::from_connection(&error), &error) {
            (Some(rejection), _) => Self::Rejected(rejection),
            (None, ConnectionError::TimedOut) => Self::Timeout,
            (None, _) => Self::Lost(error),
        }
    }
}

impl PeerLink {
    /// Creates the link to a peer at `configured`, or to a guest if there is no address.
    pub(super) fn new(node: NodeId, configured: Option<&str>, shared: &SharedState) -> Self {
        let settings = &shared.settings;
        Self {
            node,
            metrics: shared.metrics.peer(node),
            configured: Mutex::new(configured.map(str::to_owned)),
            queues: [settings.control, settings.replication, settings.bulk].map(FrameQueue::new),
            writer_locks: Default::default(),
            connected: AtomicBool::new(false),
            outbound: Mutex::new(None),
            last_version: AtomicU16::new(0),
            rejection: Mutex::new(None),
            loss_count: AtomicU64::new(0),
            retry: Notify::new(),
            removed: Notify::new(),
        }
    }

    /// Queues a frame, or drops and counts it.
    pub(super) fn send(&self, class: TrafficClass, frame: Frame, max_frame: usize) -> bool {
        let drop = if frame.length() > max_frame {
            DropReason::TooLong
        } else {
            match self.queues[class.index()].push(frame) {
                PushOutcome::Queued => return true,
                PushOutcome::Full => DropReason::Full,
                PushOutcome::Closed => DropReason::Disconnected,
            }
        };
        self.metrics.dropped(class, drop, 1);
        false
    }

    /// Returns the counter of possible message losses. The counter increases only when messages can be sent again, so
    /// that resending them is worthwhile.
    pub(super) fn loss_count(&self) -> u64 {
        self.loss_count.load(Ordering::Acquire)
    }

    /// Increments the counter of possible message losses. Called when a new inbound or outbound connection is
    /// established, and when a full queue has drained.
    pub(super) fn record_loss(&self) {
        self.loss_count.fetch_add(1, Ordering::AcqRel);
    }

    pub(super) fn is_connected(&self) -> bool {
        self.connected.load(Ordering::Acquire)
    }

    pub(super) fn round_trip(&self) -> Option<Duration> {
        let outbound = self.outbound();
        let outbound = outbound.as_ref()?;
        Some(outbound.recent_round_trips.limit(outbound.connection.rtt()))
    }

    pub(super) fn outbound_connection(&self) -> Option<Connection> {
        Some(self.outbound().as_ref()?.connection.clone())
    }

    pub(super) fn min_round_trip(&self) -> Option<Duration> {
        Some(self.outbound().as_ref()?.connection.stats().path.min_rtt)
    }

    pub(super) fn wire_version(&self) -> Option<u16> {
        self.outbound().as_ref().map(|outbound| outbound.version)
    }

    pub(super) fn last_wire_version(&self) -> Option<u16> {
        Some(self.last_version.load(Ordering::Relaxed)).filter(|version| *version > 0)
    }

    pub(super) fn rejection(&self) -> MutexGuard<'_, Option<PeerRejection>> {
        self.rejection.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the configured address. `None` turns the peer into a guest.
    pub(super) fn set_address(&self, address: Option<&str>) {
        let mut configured = self.configured.lock().unwrap_or_else(PoisonError::into_inner);
        if configured.as_deref() != address {
            *configured = address.map(str::to_owned);
            self.retry.notify_one();
        }
    }

    /// Returns whether the peer is a guest.
    pub(super) fn is_guest(&self) -> bool {
        self.configured.lock().unwrap_or_else(PoisonError::into_inner).is_none()
    }

    /// Stops the link's task.
    pub(super) fn remove(&self) {
        self.removed.notify_one();
    }

    /// Handles an inbound connection from the peer's process `incarnation`. The peer is evidently up, so it is dialled
    /// without waiting for the backoff. An outbound connection to an earlier process of the peer is closed, because
    /// QUIC would notice that it is dead only after the idle timeout.
    pub(super) fn peer_is_alive(&self, incarnation: u64) {
        match &*self.outbound() {
            Some(outbound) if outbound.incarnation == incarnation => return,
            Some(outbound) => outbound.connection.close(CLOSE_REPLACED, b"the peer has restarted"),
            None => {}
        }
        self.retry.notify_one();
    }

    /// Keeps a connection to the peer until the transport stops or the peer is removed.
    pub(super) async fn run(self: Arc<Self>, shared: Arc<SharedState>) {
        tokio::select! {
            () = self.stay_connected(&shared) => {}
            () = self.removed.notified() => {
                if let Some(outbound) = self.outbound().take() {
                    outbound.connection.close(CLOSE_SHUTDOWN, b"no longer a peer");
                }
                self.disconnect();
            }
        }
    }

    async fn stay_connected(self: &Arc<Self>, shared: &Arc<SharedState>) {
        let mut stopping = shared.stopping.subscribe();
        let mut backoff = Backoff::new(shared.settings.backoff_min, shared.settings.backoff_max);
        // The number of dials since the last stable connection.
        let mut attempts = 0;
        // The address at which the peer accepted the last dial.
        let mut reached = None;
        // Whether the last connection saw packet reordering.
        let mut order = PacketOrdering::InOrder;
        loop {
            let result = tokio::select! {
                result = self.dial(shared, reached, order, attempts, backoff.failures) => result,
                _ = stopping.wait_for(|stopping| *stopping) => return,
            };
            attempts += 1;
            *self.rejection() = match &result {
                Err(DialError::Rejected(rejection)) => Some(rejection.clone()),
                _ => None,
            };
            match result {
                Ok(outbound) => {
                    let since = Instant::now();
                    let mut next = Some(outbound);
                    while let Some(outbound) = next {
                        reached = Some(outbound.connection.remote_address());
                        next = self.run_connection(shared, &outbound, order).await;
                        if next.is_none() {
                            order = PacketOrdering::observed_by(outbound.connection.congestion_state());
                        }
                    }
                    if since.elapsed() >= STABLE_CONNECTION_TIME {
                        backoff.reset();
                        attempts = 0;
                    }
                }
                Err(error) => self.report_dial_error(shared, &error),
            }
            tokio::select! {
                () = tokio::time::sleep(backoff.next()) => {}
                // An inbound connection shows that the peer is up, so dial immediately.
                () = self.retry.notified() => {}
                _ = stopping.wait_for(|stopping| *stopping) => return,
            }
        }
    }

    /// Selects the address for the next dial. Successive attempts rotate through the configured addresses and the
    /// source address of the peer's inbound connection, because the peer may have moved while this node was down. Each
    /// node uses one socket for all connections, so the source address works even through a NAT. If the configured name
    /// does not resolve, the address of the last successful dial is used instead.
    async fn address(
        &self,
        shared: &SharedState,
        reached: Option<SocketAddr>,
        attempts: u32,
    ) -> Result<SocketAddr, DialError> {
        let local = shared.local_address;
        let configured = self.configured.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let seen = shared.accepted().get(&self.node).map(Connection::remote_address);
        let mut found: Vec<SocketAddr> = Vec::new();
        if let Some(configured) = configured {
            let is_known = reached.or(seen).is_some();
            let limit = if is_known {
                LOOKUP_TIMEOUT * (attempts + 1)
            } else {
                Duration::MAX
            };
            match timeout(limit, lookup_host(&configured)).await {
                Ok(Ok(addresses)) => found.extend(addresses),
                Ok(Err(error)) if !is_known => return Err(DialError::Resolve(error)),
                // The lookup failed. Fall back to the address of the last successful dial, unless the peer has an
                // inbound connection, whose source address is more current.
                _ => found.extend(reached.filter(|_| seen.is_none())),
            }
        }
        found.extend(seen);
        found.retain(|address| address.is_ipv4() || local.is_ipv6());
        found
            .get(attempts as usize % found.len().max(1))
            .copied()
            .ok_or(DialError::NoAddress(local))
    }

    async fn dial(
        &self,
        shared: &SharedState,
        reached: Option<SocketAddr>,
        order: PacketOrdering,
        attempts: u32,
        failures: u32,
    ) -> Result<OutboundConnection, DialError> {
        let address = self.address(shared, reached, attempts).await?;
        let limit = (DIAL_TIMEOUT + failures * (DIAL_TIMEOUT / 4)).min(MAX_DIAL_TIMEOUT);
        self.connect(shared, address, order, limit).await
    }

    async fn connect(
        &self,
        shared: &SharedState,
        address: SocketAddr,
        order: PacketOrdering,
        limit: Duration,
    ) -> Result<OutboundConnection, DialError> {
        let name = server_name(&shared.settings.identity.cluster, self.node);
        let endpoint = shared.endpoint().ok_or(quinn::ConnectError::EndpointStopping)?;
        let (config, own_certificate) = shared.client();
        let config = quic::with_transport_config(config, &shared.settings, order);
        let connecting = endpoint.connect_with(config, address, &name)?;
        drop(endpoint);
        timeout(limit, async {
            let connection = connecting.await?;
            let result = self.await_welcome(shared, &connection).await;
            if let Err(DialError::Rejected(rejection)) = &result {
                connection.close(CLOSE_REFUSED, rejection.to_string().as_bytes());
            }
            let (hello, version, peer_certificate) = result?;
            Ok(OutboundConnection {
                recent_round_trips: recent_round_trips(&connection),
                connection,
                incarnation: hello.incarnation,
                version,
                own_certificate,
                peer_certificate,
            })
        })
        .await
        .unwrap_or(Err(DialError::Timeout))
    }

    /// Checks the peer's identity, and waits until it accepts the connection.
    async fn await_welcome(
        &self,
        shared: &SharedState,
        connection: &Connection,
    ) -> Result<(StreamHello, u16, NodeCertificate), DialError> {
        let wrong = |text: String| DialError::Rejected(PeerRejection::WrongIdentity(text));
        let certificate = shared.certificates.check(connection).map_err(DialError::Rejected)?;
        let identity = &certificate.identity;
        if identity.cluster != shared.settings.identity.cluster || identity.node != self.node {
            return Err(wrong(format!("its certificate belongs to {identity}")));
        }
        let mut stream = connection.accept_uni().await?;
        let mut bytes = [0; HELLO_LEN];
        if let Err(error) = stream.read_exact(&mut bytes).await {
            return Err(match error {
                quinn::ReadExactError::FinishedEarly(read) => DialError::Malformed(WireError::Truncated(read)),
                quinn::ReadExactError::ReadError(quinn::ReadError::ConnectionLost(error)) => error.into(),
                quinn::ReadExactError::ReadError(_) => DialError::Malformed(WireError::Truncated(0)),
            });
        }
        let (hello, version) = match StreamHello::decode(&bytes, shared.settings.wire_versions) {
            Ok(read) => read,
            Err(error @ WireError::Version { .. }) => {
                return Err(DialError::Rejected(PeerRejection::WireVersion(error.to_string())));
            }
            Err(error) => return Err(DialError::Malformed(error)),
        };
        if hello.kind != StreamKind::Welcome {
            return Err(DialError::Malformed(WireError::StreamKind(bytes[6])));
        }
        if hello.from != self.node {
            return Err(wrong(format!("it claims to be node {}", hello.from.0)));
        }
        shared.check_cluster(hello.cluster_id).map_err(DialError::Rejected)?;
        Ok((hello, version, certificate))
    }

    /// Sends queued frames until the connection closes. If the connection was set up for in-order delivery (`order`)
    /// and reordering is detected, closes it so that it is reopened with different settings. After a renewal, returns
    /// the connection that replaces this one.
    async fn run_connection(
        self: &Arc<Self>,
        shared: &SharedState,
        outbound: &OutboundConnection,
        order: PacketOrdering,
    ) -> Option<OutboundConnection> {
        let connection = outbound.connection.clone();
        let address = connection.remote_address();
        let streams = match self.open_streams(shared, &connection).await {
            Ok(streams) => streams,
            Err(error) => {
                connection.close(CLOSE_SHUTDOWN, b"no stream");
                self.disconnect();
                self.report_disconnect(shared, &error);
                return None;
            }
        };
        let probe = PortProbe::open(shared.local_address, address).map(Arc::new);
        let (mut writers, mut in_use) = (JoinSet::new(), Vec::new());
        for (class, stream) in TrafficClass::ALL.into_iter().zip(streams) {
            self.queues[class.index()].open();
            let packs = outbound.version >= PACKING_SINCE;
            let (sender, replaced) = oneshot::channel();
            in_use.push(sender);
            writers.spawn(write(
                self.clone(),
                class,
                stream,
                connection.clone(),
                packs,
                probe.clone(),
                replaced,
            ));
        }
        self.last_version.store(outbound.version, Ordering::Relaxed);
        *self.outbound() = Some(outbound.clone());
        self.connected.store(true, Ordering::Release);
        self.record_loss();
        self.metrics.up.set(1);
        info!(peer = self.node.0, %address, round_trip = ?connection.rtt(), "connected to peer");

        let mut stopping = shared.stopping.subscribe();
        let mut gauges = GaugeUpdater::default();
        let mut tick = tokio::time::interval(GAUGE_INTERVAL);
        let probing = probe
            .as_ref()
            .map(|probe| probe.run(self.node, &shared.port_watchers, &self.metrics));
        let mut probing = pin!(OptionFuture::from(probing).fuse());
        let mut ended = pin!(self.wait_for_replacement(shared, outbound, order));
        let end = loop {
            tokio::select! {
                _ = &mut probing => {}
                ended = &mut ended => match ended {
                    Ok(next) => {
                        drop(in_use);
                        tokio::spawn(self.clone().close_replaced(connection, writers));
                        return Some(next);
                    }
                    Err(error) => break Some(error),
                },
                _ = tick.tick() => {
                    gauges.update(&connection, &self.metrics);
                    if order == PacketOrdering::InOrder && PacketOrdering::observed_by(connection.congestion_state()) == PacketOrdering::Reordered {
                        info!(peer = self.node.0, "packet reordering detected, reconnecting to peer with a longer loss timeout");
                        connection.close(CLOSE_REPLACED, b"packet reordering detected");
                        self.metrics.reconnects.inc();
                        self.disconnect();
                        return None;
                    }
                }
                _ = stopping.wait_for(|stopping| *stopping) => break None,
            }
        };
        if end.is_none() {
            self.queues.iter().for_each(FrameQueue::finish);
            // After the timeout the remaining frames are dropped, which the protocol tolerates.
            let _ = timeout(FLUSH_TIMEOUT, async { while writers.join_next().await.is_some() {} }).await;
            connection.close(CLOSE_SHUTDOWN, b"shutting down");
        }
        self.disconnect();
        if let Some(error) = end {
            self.report_disconnect(shared, &error);
        }
        None
    }

    async fn open_streams(
        &self,
        shared: &SharedState,
        connection: &Connection,
    ) -> Result<Vec<SendStream>, ConnectionError> {
        let mut streams = Vec::with_capacity(TrafficClass::ALL.len());
        for class in TrafficClass::ALL {
            let mut stream = connection.open_uni().await?;
            let hello = shared.hello(StreamKind::Frames(class));
            let closed = |connection: &Connection| connection.close_reason().unwrap_or(ConnectionError::LocallyClosed);
            stream.set_priority(class.priority()).map_err(|_| closed(connection))?;
            stream
                .write_all(&hello.encode())
                .await
                .map_err(|_| closed(connection))?;
            streams.push(stream);
        }
        Ok(streams)
    }

    /// Drops the connection and all queued frames.
    fn disconnect(&self) {
        self.connected.store(false, Ordering::Release);
        *self.outbound() = None;
        self.metrics.up.set(0);
        self.metrics.rtt.set(0.0);
        for class in TrafficClass::ALL {
            let dropped = self.queues[class.index()].close();
            self.metrics.dropped(class, DropReason::Disconnected, dropped as u64);
        }
    }

    fn report_disconnect(&self, shared: &SharedState, error: &ConnectionError) {
        self.metrics.reconnects.inc();
        if let Some(rejection) = PeerRejection::from_connection(error) {
            shared.metrics.rejected(&rejection);
        }
        if let Some(suppressed) = shared
            .log_limiter
            .admit(&format!("lost {}", self.node.0), Instant::now())
        {
            warn!(peer = self.node.0, %error, suppressed, "connection to peer lost, reconnecting");
        }
    }

    fn report_dial_error(&self, shared: &SharedState, error: &DialError) {
        let reason = match error {
            DialError::Rejected(rejection) => {
                shared.metrics.rejected(rejection);
                rejection.reason()
            }
            DialError::Malformed(error) => {
                shared.metrics.decode_error(error);
                error.reason()
            }
            _ => "unreachable",
        };
        match shared
            .log_limiter
            .admit(&format!("dial {} {reason}", self.node.0), Instant::now())
        {
            Some(suppressed) => warn!(
                peer = self.node.0,
                reason, suppressed, %error, "cannot connect to peer"
            ),
            None => debug!(peer = self.node.0, reason, %error, "cannot connect to peer"),
        }
    }

    fn outbound(&self) -> MutexGuard<'_, Option<OutboundConnection>> {
        self.outbound.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
