//! The link to one peer: dials it, sends frames while connected, and reconnects.

mod address_check;
mod direct;
mod extra_detours;
mod handshake;
mod heavy_loss;
mod liveness;
mod replacement;
mod rerouting;

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU16, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use futures_util::{FutureExt, future::OptionFuture};
use parking_lot::{Mutex, MutexGuard, RwLock};
use quinn::{Connection, ConnectionError, Endpoint, SendStream};
use quorum::NodeId;
use tokio::{
    sync::{Notify, oneshot, watch},
    task::JoinSet,
    time::timeout,
};
use tracing::{info, warn};

use super::{
    LinkState, QueueLimits, TrafficClass,
    congestion::RecentRoundTrips,
    detour::{choice::HoldDown, residency::Residency},
    dialer::{DialFailure, Route},
    frames::Frame,
    handle::SharedState,
    host_probe::{HostMonitor, HostRecord},
    metrics::{DropReason, GaugeUpdater, PeerMetrics},
    port_probe::PortProbe,
    queue::{FrameQueue, PushOutcome},
    quic::{CLOSE_REPLACED, CLOSE_SHUTDOWN, PacketOrdering},
    rejection::PeerRejection,
    validity::NodeCertificate,
    wire::StreamKind,
    writer::write,
};
use direct::DirectDialer;
pub(crate) use liveness::{MAX_ACK_DELAY, ack_marker};

/// The maximum to which the dial timeout grows after repeated failures.
const MAX_DIAL_TIMEOUT: Duration = Duration::from_secs(6);
/// How often the connection's gauges are updated.
const GAUGE_INTERVAL: Duration = Duration::from_secs(1);
/// How long a shutdown waits for queued frames to be sent.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
/// The limits of the queue of [`TrafficClass::Detour`].
const DETOUR_QUEUE: QueueLimits = QueueLimits {
    frames: 4 << 10,
    bytes: 4 << 20,
};

/// The addresses, queues and outbound connection of one peer.
#[derive(Debug)]
pub(super) struct PeerLink {
    pub(super) node: NodeId,
    pub(super) metrics: PeerMetrics,
    pub(super) host: HostRecord,
    /// The peer's configured address. A guest has no configured address, and is dialled at the source address of its
    /// inbound connection.
    configured: Mutex<Option<String>>,
    pub(super) queues: [FrameQueue; TrafficClass::STREAMS.len()],
    /// Held by the task that drains each queue, because a queue wakes only one task.
    pub(super) writer_locks: [tokio::sync::Mutex<()>; TrafficClass::STREAMS.len()],
    connected: AtomicBool,
    heavy_loss: AtomicBool,
    outbound: Mutex<Option<OutboundConnection>>,
    /// The wire version of the latest connection, or 0 if there has been none.
    last_version: AtomicU16,
    /// Why the last dial of the direct path, or the last test of the configured address, has failed.
    dial_failure: Mutex<Option<DialFailure>>,
    /// Whether the peer has rejected this node's certificate as revoked since it last accepted a connection.
    reports_revocation: AtomicBool,
    /// Counts possible message losses between the two nodes.
    loss_count: Arc<AtomicU64>,
    /// Interrupts the backoff before the next dial.
    retry: Notify,
    /// Notified when the peer is removed.
    removed: Notify,
    /// The link's state, and when the direct path last came up or went down.
    status: watch::Sender<(LinkState, Instant)>,
    /// Notified after each change of that state.
    changed: Arc<Notify>,
    reconnections: watch::Sender<()>,
    pub(super) residency: Arc<Residency>,
    /// Delays the change from a working forwarder to a nearer one.
    forwarder_hold_down: Mutex<HoldDown>,
    /// The open extra detours, by forwarder.
    extra_detours: RwLock<BTreeMap<NodeId, Arc<PeerLink>>>,
    /// Whether this is an extra detour of another link.
    is_extra_detour: bool,
}

/// An outbound connection that the peer has accepted.
#[derive(Clone, Debug)]
struct OutboundConnection {
    connection: Connection,
    /// The endpoint that has dialled: the peer port, another source port, or the endpoint of detours.
    endpoint: Endpoint,
    /// `None` if the connection is direct.
    forwarder: Option<NodeId>,
    /// The packet ordering for which the connection was set up.
    order: PacketOrdering,
    /// The random number that identifies the peer's current process.
    incarnation: u64,
    /// The negotiated wire version.
    version: u16,
    recent_round_trips: RecentRoundTrips,
    /// The certificates that the two nodes presented in the handshake.
    own_certificate: NodeCertificate,
    peer_certificate: NodeCertificate,
}

impl OutboundConnection {
    fn route(&self) -> Route {
        Route {
            endpoint: self.endpoint.clone(),
            address: self.connection.remote_address(),
        }
    }

    /// Returns the state of a link on which this connection works.
    fn state(&self) -> LinkState {
        self.forwarder.map_or(LinkState::Direct, LinkState::Detour)
    }
}

/// The present state of the connection to a peer.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct PathMeasurement {
    /// The shortest of the latest round trips. It follows a slower path, but not single delays.
    pub round_trip: Duration,
    /// The packets that the connection has sent.
    pub sent_packets: u64,
    /// The packets that it has lost.
    pub lost_packets: u64,
}

impl PeerLink {
    /// Creates the link to a peer at `configured`, or to a guest if there is no address.
    pub(super) fn new(node: NodeId, configured: Option<&str>, shared: &SharedState) -> Self {
        let settings = &shared.settings;
        Self {
            node,
            metrics: shared.metrics.peer(node),
            host: HostRecord::default(),
            configured: Mutex::new(configured.map(str::to_owned)),
            queues: [settings.control, settings.replication, settings.bulk, DETOUR_QUEUE].map(FrameQueue::new),
            writer_locks: Default::default(),
            connected: AtomicBool::new(false),
            heavy_loss: AtomicBool::new(false),
            outbound: Mutex::new(None),
            last_version: AtomicU16::new(0),
            dial_failure: Mutex::new(None),
            reports_revocation: AtomicBool::new(false),
            loss_count: Arc::default(),
            retry: Notify::new(),
            removed: Notify::new(),
            status: watch::Sender::new((LinkState::Down, Instant::now())),
            changed: shared.detours.link_changed.clone(),
            reconnections: shared.reconnections.clone(),
            residency: shared.detours.residency.clone(),
            forwarder_hold_down: Mutex::default(),
            extra_detours: RwLock::default(),
            is_extra_detour: false,
        }
    }

    /// Queues a frame, or drops and counts it.
    pub(super) fn send(&self, class: TrafficClass, frame: Frame, max_frame: usize) -> bool {
        let drop = if frame.length() > max_frame {
            DropReason::TooLong
        } else {
            let extra = self.find_extra_detour(frame.scope);
            match extra.as_deref().unwrap_or(self).queues[class.index()].push(frame) {
                PushOutcome::Queued => return true,
                PushOutcome::Full => DropReason::Full,
                PushOutcome::Closed => DropReason::Disconnected,
            }
        };
        self.metrics.dropped(class, drop, 1);
        false
    }

    /// Queues a frame of [`TrafficClass::Detour`]. A closed queue is not counted as a drop, because link reports are
    /// offered to every peer, even to one that is down.
    pub(super) fn send_detour_frame(&self, frame: Frame) -> bool {
        let outcome = self.queues[TrafficClass::Detour.index()].push(frame);
        if outcome == PushOutcome::Full {
            self.metrics.dropped(TrafficClass::Detour, DropReason::Full, 1);
        }
        outcome == PushOutcome::Queued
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

    /// Records the possible loss from a change of connection, and wakes the senders, so that they resend at once.
    pub(super) fn record_reconnection(&self) {
        self.record_loss();
        self.reconnections.send_replace(());
    }

    /// Returns the link's state, and when the direct path last came up or went down.
    pub(super) fn status(&self) -> (LinkState, Instant) {
        *self.status.borrow()
    }

    pub(super) fn state(&self) -> LinkState {
        self.status().0
    }

    fn set_state(&self, state: LinkState) {
        let (before, since) = self.status();
        if before != state {
            self.metrics.direct.set((state == LinkState::Direct).into());
            self.metrics.detour.set(state.forwarder().is_some().into());
            let since = if [before, state].contains(&LinkState::Direct) {
                Instant::now()
            } else {
                since
            };
            self.status.send_replace((state, since));
            self.changed.notify_one();
        }
    }

    /// Returns the forwarder of the outbound connection, even if that connection is silent.
    pub(super) fn forwarder(&self) -> Option<NodeId> {
        self.outbound.lock().as_ref()?.forwarder
    }

    /// Returns the peer's address if the outbound connection is direct, even if that connection is silent.
    pub(super) fn direct_address(&self) -> Option<SocketAddr> {
        let outbound = self.outbound.lock();
        let direct = outbound.as_ref().filter(|outbound| outbound.forwarder.is_none())?;
        Some(direct.connection.remote_address())
    }

    /// Returns once the link uses a detour.
    pub(super) async fn wait_for_detour(&self) {
        let mut status = self.status.subscribe();
        let _ = status.wait_for(|(state, _)| state.forwarder().is_some()).await;
    }

    /// Returns the route of the outbound connection.
    pub(super) fn route(&self) -> Option<Route> {
        self.outbound.lock().as_ref().map(OutboundConnection::route)
    }

    pub(super) fn configured_address(&self) -> Option<String> {
        self.configured.lock().clone()
    }

    pub(super) fn is_connected(&self) -> bool {
        self.connected.load(Ordering::Acquire)
    }

    pub(super) fn round_trip(&self) -> Option<Duration> {
        let outbound = self.outbound.lock();
        let outbound = outbound.as_ref()?;
        Some(outbound.recent_round_trips.limit(outbound.connection.rtt()))
    }

    pub(super) fn measure_path(&self) -> Option<PathMeasurement> {
        let outbound = self.outbound.lock();
        let outbound = outbound.as_ref()?;
        let path = outbound.connection.stats().path;
        Some(PathMeasurement {
            round_trip: outbound.recent_round_trips.shortest().min(path.rtt),
            sent_packets: path.sent_packets,
            lost_packets: path.lost_packets,
        })
    }

    pub(super) fn outbound_connection(&self) -> Option<Connection> {
        Some(self.outbound.lock().as_ref()?.connection.clone())
    }

    pub(super) fn min_round_trip(&self) -> Option<Duration> {
        Some(self.outbound.lock().as_ref()?.connection.stats().path.min_rtt)
    }

    pub(super) fn wire_version(&self) -> Option<u16> {
        self.outbound.lock().as_ref().map(|outbound| outbound.version)
    }

    pub(super) fn last_wire_version(&self) -> Option<u16> {
        Some(self.last_version.load(Ordering::Relaxed)).filter(|version| *version > 0)
    }

    pub(super) fn dial_failure(&self) -> MutexGuard<'_, Option<DialFailure>> {
        self.dial_failure.lock()
    }

    pub(super) fn reports_revocation(&self) -> bool {
        self.reports_revocation.load(Ordering::Relaxed)
    }

    /// Changes the configured address. `None` turns the peer into a guest.
    pub(super) fn set_address(&self, address: Option<&str>) {
        let mut configured = self.configured.lock();
        if configured.as_deref() != address {
            *configured = address.map(str::to_owned);
            self.retry.notify_one();
        }
    }

    /// Returns whether the peer is a guest.
    pub(super) fn is_guest(&self) -> bool {
        self.configured.lock().is_none()
    }

    /// Stops the link's task.
    pub(super) fn remove(&self) {
        self.removed.notify_one();
    }

    /// Handles an inbound connection from the peer's process `incarnation`. The peer is evidently up, so it is dialled
    /// without waiting for the backoff. An outbound connection to an earlier process of the peer is closed, because
    /// QUIC would notice that it is dead only after the idle timeout.
    pub(super) fn peer_is_alive(&self, incarnation: u64, is_direct: bool) {
        self.host.record_incarnation(incarnation);
        match &*self.outbound.lock() {
            Some(outbound) if outbound.incarnation != incarnation => {
                outbound.connection.close(CLOSE_REPLACED, b"the peer has restarted");
            }
            Some(outbound) if outbound.forwarder.is_none() || !is_direct => return,
            _ => {}
        }
        self.retry.notify_one();
    }

    /// Keeps a connection to the peer until the transport stops or the peer is removed.
    pub(super) async fn run(self: Arc<Self>, shared: Arc<SharedState>) {
        tokio::select! {
            () = self.stay_connected(&shared) => {}
            () = self.keep_extra_detours(&shared) => {}
            () = HostMonitor::new(&self, &shared).run() => {}
            () = self.removed.notified() => {
                if let Some(outbound) = self.outbound.lock().take() {
                    outbound.connection.close(CLOSE_SHUTDOWN, b"no longer a peer");
                }
                self.disconnect();
            }
        }
    }

    async fn stay_connected(self: &Arc<Self>, shared: &Arc<SharedState>) {
        let mut stopping = shared.stopping.subscribe();
        let mut dialer = DirectDialer::new(self, shared);
        loop {
            let mut next = tokio::select! {
                biased;
                _ = stopping.wait_for(|stopping| *stopping) => return,
                direct = dialer.connect() => Some(direct),
                detour = self.find_detour(shared, None) => Some(detour),
            };
            while let Some(outbound) = next {
                let since = Instant::now();
                next = self.run_connection(shared, &outbound, &mut dialer).await;
                if outbound.forwarder.is_none() {
                    dialer.on_connection_end(&outbound, since.elapsed());
                }
            }
        }
    }

    /// Makes `outbound` the link's connection.
    fn publish(&self, outbound: &OutboundConnection) {
        self.last_version.store(outbound.version, Ordering::Relaxed);
        *self.outbound.lock() = Some(outbound.clone());
        self.connected.store(true, Ordering::Release);
        self.set_state(outbound.state());
        self.record_reconnection();
        self.metrics.up.set(1);
        let (peer, round_trip) = (self.node.0, outbound.connection.rtt());
        match outbound.forwarder {
            Some(NodeId(forwarder)) => warn!(peer, forwarder, ?round_trip, "no direct path to peer, using a detour"),
            None => info!(peer, address = %outbound.connection.remote_address(), ?round_trip, "connected to peer"),
        }
    }

    /// Marks the link as down for as long as `outbound` is silent. Never returns.
    async fn monitor(&self, outbound: &OutboundConnection) {
        loop {
            liveness::wait_for_silence(outbound).await;
            self.set_state(LinkState::Down);
            liveness::wait_for_ack(&outbound.connection).await;
            self.set_state(outbound.state());
        }
    }

    /// Sends queued frames until the connection closes. If a direct connection was set up for in-order delivery and
    /// reordering is detected, closes it so that it is reopened with different settings. After a renewal or a change of
    /// path, returns the connection that replaces this one.
    async fn run_connection(
        self: &Arc<Self>,
        shared: &SharedState,
        outbound: &OutboundConnection,
        dialer: &mut DirectDialer<'_>,
    ) -> Option<OutboundConnection> {
        let connection = outbound.connection.clone();
        let (address, is_direct) = (connection.remote_address(), outbound.forwarder.is_none());
        let streams = match self.open_streams(shared, &connection).await {
            Ok(streams) => streams,
            Err(error) => {
                connection.close(CLOSE_SHUTDOWN, b"no stream");
                self.disconnect();
                self.report_disconnect(shared, &error);
                return None;
            }
        };
        let probe = is_direct.then(|| PortProbe::open(shared.local_address, address));
        let probe = probe.flatten().map(Arc::new);
        let (mut writers, in_use) = self.start_writers(outbound, streams, probe.as_ref());
        self.publish(outbound);

        let stopping = if is_direct {
            &shared.detours.closed
        } else {
            &shared.stopping
        };
        let mut stopping = stopping.subscribe();
        let expects_order = is_direct && outbound.order == PacketOrdering::InOrder;
        let mut gauges = GaugeUpdater::default();
        let mut tick = tokio::time::interval(GAUGE_INTERVAL);
        let probing = probe
            .as_ref()
            .map(|probe| probe.run(self.node, &shared.failure_watchers, &self.metrics));
        let mut probing = pin!(OptionFuture::from(probing).fuse());
        let mut ended = pin!(self.wait_for_replacement(shared, outbound, dialer));
        let mut monitor = pin!(self.monitor(outbound));
        let mut address_check = pin!(self.check_configured_address(shared, outbound));
        let end = loop {
            tokio::select! {
                () = &mut address_check, if is_direct => {}
                _ = &mut probing => {}
                () = &mut monitor => {}
                ended = &mut ended => match ended {
                    Ok(next) => {
                        drop(in_use);
                        if self.state() == LinkState::Down || (is_direct && next.forwarder.is_some()) {
                            // Its writers may be blocked, and would delay those of the next connection.
                            connection.close(CLOSE_REPLACED, b"the path has failed");
                        }
                        tokio::spawn(self.clone().close_replaced(connection, writers));
                        return Some(next);
                    }
                    Err(error) => break Some(error),
                },
                _ = tick.tick() => {
                    gauges.update(&connection, &self.metrics);
                    if expects_order && PacketOrdering::observed_by(connection.congestion_state()) == PacketOrdering::Reordered {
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

    /// Opens the queues, and starts a writer for each stream. A writer finishes when its sender is dropped.
    fn start_writers(
        self: &Arc<Self>,
        outbound: &OutboundConnection,
        streams: Vec<SendStream>,
        probe: Option<&Arc<PortProbe>>,
    ) -> (JoinSet<()>, Vec<oneshot::Sender<()>>) {
        let (mut writers, mut in_use) = (JoinSet::new(), Vec::new());
        for (class, stream) in TrafficClass::STREAMS.into_iter().zip(streams) {
            self.queues[class.index()].open();
            let (sender, replaced) = oneshot::channel();
            in_use.push(sender);
            writers.spawn(write(
                self.clone(),
                class,
                stream,
                outbound.connection.clone(),
                probe.cloned(),
                replaced,
            ));
        }
        (writers, in_use)
    }

    async fn open_streams(
        &self,
        shared: &SharedState,
        connection: &Connection,
    ) -> Result<Vec<SendStream>, ConnectionError> {
        let mut streams = Vec::with_capacity(TrafficClass::STREAMS.len());
        for class in TrafficClass::STREAMS {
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
        *self.outbound.lock() = None;
        self.metrics.up.set(0);
        self.metrics.rtt.set(0.0);
        self.set_state(LinkState::Down);
        self.queues[TrafficClass::Detour.index()].close();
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
}
