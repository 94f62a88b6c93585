//! The link to one peer: it dials, sends frames while the connection exists, and dials again.

use std::{
    io,
    net::SocketAddr,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicU16, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use quinn::{Connection, ConnectionError, SendStream};
use quorum::NodeId;
use tokio::{net::lookup_host, sync::Notify, task::JoinSet, time::timeout};
use tracing::{debug, info, warn};

use super::{
    Class, Identity,
    backoff::Backoff,
    frames::Frame,
    handle::Shared,
    identity::server_name,
    metrics::{Drop, PeerMetrics},
    queue::{Push, Queue},
    quic::{self, CLOSE_REFUSED, CLOSE_REPLACED, CLOSE_SHUTDOWN, Order},
    refusal::Rejection,
    wire::{HELLO_LEN, Hello, Kind, PACKS_SINCE, WireError},
    writer::write,
};

/// After a connection of at least this duration, the next dial starts with the shortest pause again.
const SETTLED: Duration = Duration::from_secs(2);
/// Timeout of a dial, from the first datagram until the peer accepts: four of the longest round trips on Earth.
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout of a dial to a peer that has not answered several times.
const DIAL_TIMEOUT_MAX: Duration = Duration::from_secs(6);
/// Timeout of a name's lookup if another address is known; after each failed dial it is longer by this.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval of updates of the connection's gauges.
const GAUGE_INTERVAL: Duration = Duration::from_secs(1);
/// Time for frames that were queued before a shutdown.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// One peer: its addresses, queues and connection.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) node: NodeId,
    pub(super) metrics: PeerMetrics,
    /// Its configured address. A guest has none, and is dialled at its source address.
    told: Mutex<Option<String>>,
    pub(super) queues: [Queue; 3],
    connected: AtomicBool,
    dialled: Mutex<Option<Dialled>>,
    /// The wire version of the last connection; 0: there was none.
    spoke: AtomicU16,
    /// The number of possible losses of messages between the two nodes.
    breaks: AtomicU64,
    /// Ends the pause before the next dial.
    retry: Notify,
    /// The peer was removed.
    removed: Notify,
}

/// A connection that the peer has accepted.
#[derive(Clone, Debug)]
struct Dialled {
    connection: Connection,
    /// The incarnation of the peer.
    incarnation: u64,
    /// The wire version.
    version: u16,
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
    Silent,
    #[error("{0}")]
    Lost(ConnectionError),
    #[error("{0}")]
    Rejected(Rejection),
    #[error("its answer to the handshake is invalid: {0}")]
    Garbage(WireError),
}

impl From<ConnectionError> for DialError {
    fn from(error: ConnectionError) -> Self {
        match (Rejection::from_connection(&error), &error) {
            (Some(rejection), _) => Self::Rejected(rejection),
            (None, ConnectionError::TimedOut) => Self::Silent,
            (None, _) => Self::Lost(error),
        }
    }
}

impl Link {
    /// A peer with the configured address `told`; without one, a guest.
    pub(super) fn new(node: NodeId, told: Option<&str>, shared: &Shared) -> Self {
        let settings = &shared.settings;
        Self {
            node,
            metrics: shared.metrics.peer(node),
            told: Mutex::new(told.map(str::to_owned)),
            queues: [settings.control, settings.replication, settings.bulk].map(Queue::new),
            connected: AtomicBool::new(false),
            dialled: Mutex::new(None),
            spoke: AtomicU16::new(0),
            breaks: AtomicU64::new(0),
            retry: Notify::new(),
            removed: Notify::new(),
        }
    }

    /// Queues a frame, or drops and counts it.
    pub(super) fn send(&self, class: Class, frame: Frame, max_frame: usize) -> bool {
        let drop = if frame.length() > max_frame {
            Drop::TooLong
        } else {
            match self.queues[class.index()].push(frame) {
                Push::Queued => return true,
                Push::Full => Drop::Full,
                Push::Closed => Drop::Disconnected,
            }
        };
        self.metrics.dropped(class, drop, 1);
        false
    }

    /// The number of possible losses of messages between the two nodes. A loss is counted only when messages can get through again.
    pub(super) fn breaks(&self) -> u64 {
        self.breaks.load(Ordering::Acquire)
    }

    /// Counts a loss: one of the two connections is new, or a full queue is empty again.
    pub(super) fn note_break(&self) {
        self.breaks.fetch_add(1, Ordering::AcqRel);
    }

    pub(super) fn is_connected(&self) -> bool {
        self.connected.load(Ordering::Acquire)
    }

    pub(super) fn round_trip(&self) -> Option<Duration> {
        self.dialled().as_ref().map(|dialled| dialled.connection.rtt())
    }

    pub(super) fn wire_version(&self) -> Option<u16> {
        self.dialled().as_ref().map(|dialled| dialled.version)
    }

    pub(super) fn last_wire_version(&self) -> Option<u16> {
        Some(self.spoke.load(Ordering::Relaxed)).filter(|version| *version > 0)
    }

    /// Changes the configured address; without one the peer is a guest.
    pub(super) fn set_address(&self, address: Option<&str>) {
        let mut told = self.told.lock().unwrap_or_else(PoisonError::into_inner);
        if told.as_deref() != address {
            *told = address.map(str::to_owned);
            self.retry.notify_one();
        }
    }

    /// Whether the peer is a guest.
    pub(super) fn is_guest(&self) -> bool {
        self.told.lock().unwrap_or_else(PoisonError::into_inner).is_none()
    }

    /// Ends the link's task.
    pub(super) fn remove(&self) {
        self.removed.notify_one();
    }

    /// The peer has just dialled with this incarnation. So it is up, and a connection to an earlier incarnation is
    /// dead, which QUIC would detect only after its idle timeout.
    pub(super) fn peer_is_alive(&self, incarnation: u64) {
        match &*self.dialled() {
            Some(dialled) if dialled.incarnation == incarnation => return,
            Some(dialled) => dialled.connection.close(CLOSE_REPLACED, b"the peer has restarted"),
            None => {}
        }
        self.retry.notify_one();
    }

    /// Keeps a connection to the peer until the transport stops or the peer is removed.
    pub(super) async fn run(self: Arc<Self>, shared: Arc<Shared>) {
        tokio::select! {
            () = self.stay_connected(&shared) => {}
            () = self.removed.notified() => {
                if let Some(dialled) = self.dialled().take() {
                    dialled.connection.close(CLOSE_SHUTDOWN, b"no longer a peer");
                }
                self.disconnect();
            }
        }
    }

    async fn stay_connected(self: &Arc<Self>, shared: &Arc<Shared>) {
        let mut stopping = shared.stopping.subscribe();
        let mut backoff = Backoff::new(shared.settings.backoff_min, shared.settings.backoff_max);
        // Failed dials since the last good connection.
        let mut vain = 0;
        // The address at which the peer accepted the last dial.
        let mut reached = None;
        // What the last connection has seen of the path.
        let mut order = Order::Kept;
        loop {
            let result = tokio::select! {
                result = self.dial(shared, reached, order, vain, backoff.failures) => result,
                _ = stopping.wait_for(|stopping| *stopping) => return,
            };
            vain += 1;
            match result {
                Ok(dialled) => {
                    let since = Instant::now();
                    reached = Some(dialled.connection.remote_address());
                    let connection = dialled.connection.clone();
                    self.carry(shared, dialled, order).await;
                    order = Order::seen_by(connection.congestion_state());
                    if since.elapsed() >= SETTLED {
                        backoff.reset();
                        vain = 0;
                    }
                }
                Err(error) => self.report(shared, &error),
            }
            tokio::select! {
                () = tokio::time::sleep(backoff.next()) => {}
                // If the peer dials this node, it can be dialled at once.
                () = self.retry.notified() => {}
                _ = stopping.wait_for(|stopping| *stopping) => return,
            }
        }
    }

    /// One of the peer's addresses: the configured one first, then its source address, because it may have moved while this
    /// node was down. Both sides use one socket for all connections, so the source address works even through a NAT. While the
    /// configured one does not resolve, the address at which the peer accepted the last dial takes its place.
    async fn address(&self, shared: &Shared, reached: Option<SocketAddr>, vain: u32) -> Result<SocketAddr, DialError> {
        let local = shared.local_address;
        let told = self.told.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let seen = shared.accepted().get(&self.node).map(Connection::remote_address);
        let mut found: Vec<SocketAddr> = Vec::new();
        if let Some(told) = told {
            let is_known = reached.or(seen).is_some();
            let limit = if is_known {
                LOOKUP_TIMEOUT * (vain + 1)
            } else {
                Duration::MAX
            };
            match timeout(limit, lookup_host(&told)).await {
                Ok(Ok(addresses)) => found.extend(addresses),
                Ok(Err(error)) if !is_known => return Err(DialError::Resolve(error)),
                // A peer that is connected shows where it is now.
                _ => found.extend(reached.filter(|_| seen.is_none())),
            }
        }
        found.extend(seen);
        found.retain(|address| address.is_ipv4() || local.is_ipv6());
        found
            .get(vain as usize % found.len().max(1))
            .copied()
            .ok_or(DialError::NoAddress(local))
    }

    async fn dial(
        &self,
        shared: &Shared,
        reached: Option<SocketAddr>,
        order: Order,
        vain: u32,
        failures: u32,
    ) -> Result<Dialled, DialError> {
        let address = self.address(shared, reached, vain).await?;
        let name = server_name(&shared.settings.identity.cluster, self.node);
        let endpoint = shared.endpoint().ok_or(quinn::ConnectError::EndpointStopping)?;
        let config = quic::for_path(shared.client(), &shared.settings, order);
        let connecting = endpoint.connect_with(config, address, &name)?;
        drop(endpoint);
        let limit = (DIAL_TIMEOUT + failures * (DIAL_TIMEOUT / 4)).min(DIAL_TIMEOUT_MAX);
        timeout(limit, async {
            let connection = connecting.await?;
            let result = self.await_welcome(shared, &connection).await;
            if let Err(DialError::Rejected(rejection)) = &result {
                connection.close(CLOSE_REFUSED, rejection.to_string().as_bytes());
            }
            let (hello, version) = result?;
            Ok(Dialled {
                connection,
                incarnation: hello.incarnation,
                version,
            })
        })
        .await
        .unwrap_or(Err(DialError::Silent))
    }

    /// Checks the peer's identity, and waits until it accepts the connection.
    async fn await_welcome(&self, shared: &Shared, connection: &Connection) -> Result<(Hello, u16), DialError> {
        let wrong = |text: String| DialError::Rejected(Rejection::WrongIdentity(text));
        let identity =
            peer_identity(connection).map_err(|text| DialError::Rejected(Rejection::BadCertificate(text)))?;
        if identity.cluster != shared.settings.identity.cluster || identity.node != self.node {
            return Err(wrong(format!("its certificate belongs to {identity}")));
        }
        let mut stream = connection.accept_uni().await?;
        let mut bytes = [0; HELLO_LEN];
        if let Err(error) = stream.read_exact(&mut bytes).await {
            return Err(match error {
                quinn::ReadExactError::FinishedEarly(read) => DialError::Garbage(WireError::Truncated(read)),
                quinn::ReadExactError::ReadError(quinn::ReadError::ConnectionLost(error)) => error.into(),
                quinn::ReadExactError::ReadError(_) => DialError::Garbage(WireError::Truncated(0)),
            });
        }
        let (hello, version) = match Hello::decode(&bytes, shared.settings.speaks) {
            Ok(read) => read,
            Err(error @ WireError::Version { .. }) => {
                return Err(DialError::Rejected(Rejection::WireVersion(error.to_string())));
            }
            Err(error) => return Err(DialError::Garbage(error)),
        };
        if hello.kind != Kind::Welcome {
            return Err(DialError::Garbage(WireError::Kind(bytes[6])));
        }
        if hello.from != self.node {
            return Err(wrong(format!("it calls itself node {}", hello.from.0)));
        }
        shared.check_cluster(hello.cluster_id).map_err(DialError::Rejected)?;
        Ok((hello, version))
    }

    /// Sends queued frames over a connection that was dialled for this `order`, until it ends or that proves wrong.
    async fn carry(self: &Arc<Self>, shared: &Shared, dialled: Dialled, order: Order) {
        let connection = dialled.connection.clone();
        let address = connection.remote_address();
        let streams = match self.open_streams(shared, &connection).await {
            Ok(streams) => streams,
            Err(error) => {
                connection.close(CLOSE_SHUTDOWN, b"no stream");
                return self.lost(shared, &error);
            }
        };
        let mut writers = JoinSet::new();
        for (class, stream) in Class::ALL.into_iter().zip(streams) {
            self.queues[class.index()].open();
            let packs = dialled.version >= PACKS_SINCE;
            writers.spawn(write(self.clone(), class, stream, connection.clone(), packs));
        }
        self.spoke.store(dialled.version, Ordering::Relaxed);
        *self.dialled() = Some(dialled);
        self.connected.store(true, Ordering::Release);
        self.note_break();
        self.metrics.up.set(1);
        info!(peer = self.node.0, %address, round_trip = ?connection.rtt(), "connected to peer");

        let mut stopping = shared.stopping.subscribe();
        let mut gauges = Gauges::default();
        let mut tick = tokio::time::interval(GAUGE_INTERVAL);
        let end = loop {
            tokio::select! {
                error = connection.closed() => break Some(error),
                _ = tick.tick() => {
                    gauges.read(&connection, &self.metrics);
                    if order == Order::Kept && Order::seen_by(connection.congestion_state()) == Order::Mixed {
                        info!(peer = self.node.0, "packets to the peer overtake each other; dialling again to wait longer for them");
                        connection.close(CLOSE_REPLACED, b"packets overtake each other");
                        self.metrics.reconnects.inc();
                        return self.disconnect();
                    }
                }
                _ = stopping.wait_for(|stopping| *stopping) => break None,
            }
        };
        if end.is_none() {
            self.queues.iter().for_each(Queue::finish);
            // After the timeout the remaining frames are dropped, which the protocol tolerates.
            let _ = timeout(FLUSH_TIMEOUT, async { while writers.join_next().await.is_some() {} }).await;
            connection.close(CLOSE_SHUTDOWN, b"shutting down");
        }
        self.disconnect();
        if let Some(error) = end {
            self.lost(shared, &error);
        }
    }

    async fn open_streams(&self, shared: &Shared, connection: &Connection) -> Result<Vec<SendStream>, ConnectionError> {
        let mut streams = Vec::with_capacity(Class::ALL.len());
        for class in Class::ALL {
            let mut stream = connection.open_uni().await?;
            let hello = shared.hello(Kind::Frames(class));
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

    /// Drops the connection and its waiting frames.
    fn disconnect(&self) {
        self.connected.store(false, Ordering::Release);
        *self.dialled() = None;
        self.metrics.up.set(0);
        self.metrics.rtt.set(0.0);
        for class in Class::ALL {
            let dropped = self.queues[class.index()].close();
            self.metrics.dropped(class, Drop::Disconnected, dropped as u64);
        }
    }

    fn lost(&self, shared: &Shared, error: &ConnectionError) {
        self.metrics.reconnects.inc();
        if let Some(rejection) = Rejection::from_connection(error) {
            shared.metrics.rejected(&rejection);
        }
        if let Some(suppressed) = shared.repeats.admit(&format!("lost {}", self.node.0), Instant::now()) {
            warn!(peer = self.node.0, %error, suppressed, "the connection to the peer ended; dialling again");
        }
    }

    fn report(&self, shared: &Shared, error: &DialError) {
        let reason = match error {
            DialError::Rejected(rejection) => {
                shared.metrics.rejected(rejection);
                rejection.reason()
            }
            DialError::Garbage(error) => {
                shared.metrics.decode_error(error);
                error.reason()
            }
            _ => "unreachable",
        };
        match shared
            .repeats
            .admit(&format!("dial {} {reason}", self.node.0), Instant::now())
        {
            Some(suppressed) => warn!(
                peer = self.node.0,
                reason, suppressed, "cannot connect to the peer: {error}"
            ),
            None => debug!(peer = self.node.0, reason, "cannot connect to the peer: {error}"),
        }
    }

    fn dialled(&self) -> MutexGuard<'_, Option<Dialled>> {
        self.dialled.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The identity in the certificate of the node at the other end.
pub(super) fn peer_identity(connection: &Connection) -> Result<Identity, String> {
    let chain = connection
        .peer_identity()
        .and_then(|any| any.downcast::<Vec<rustls_pki_types::CertificateDer<'static>>>().ok())
        .ok_or("it has no certificate")?;
    let leaf = chain.first().ok_or("its certificate chain is empty")?;
    Identity::from_certificate(leaf)
}

/// Updates the metrics from QUIC's statistics.
#[derive(Debug, Default)]
struct Gauges {
    lost: u64,
}

impl Gauges {
    fn read(&mut self, connection: &Connection, metrics: &PeerMetrics) {
        let path = connection.stats().path;
        metrics.rtt.set(path.rtt.as_secs_f64());
        metrics.round_trips.observe(path.rtt.as_secs_f64());
        metrics.mtu.set(i64::from(path.current_mtu));
        metrics.lost.inc_by(path.lost_packets.saturating_sub(self.lost));
        self.lost = path.lost_packets;
    }
}
