//! The transport's public handle, and the state that its tasks share.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc, time::Duration};

use control::host_silence::HostProbeState;
use parking_lot::{Mutex, MutexGuard, RwLock};
use prometheus::Registry;
use quinn::{Connection, Endpoint};
use quorum::NodeId;
use tokio::{
    sync::{broadcast, mpsc, watch},
    task::JoinHandle,
    time::timeout,
};
use tracing::{info, warn};

use super::{
    Credentials, CredentialsError, FrameSink, IncomingCall, LinkState, PeerAddress, TrafficClass, TransportError,
    TransportSettings, acceptor,
    backlog::StreamBacklog,
    detour::{Detours, forwarding, socket::DetourAddress},
    dialer::{AddressBook, DialError, DialFailure},
    failure_watch::{FailureWatch, FailureWatchers},
    frames::Frame,
    generation::Generation,
    host_probe::{HostMonitor, ProbePort, SharedSuspension},
    link::{PathMeasurement, PeerLink},
    metrics::TransportMetrics,
    quic,
    rejection::{LogRateLimiter, PeerRejection},
    tls::CertificateExpiry,
    validity::{CertificateChecker, NodeCertificate, RevokedNodes},
    wire::{StreamHello, StreamKind},
};

/// Timeout of [`Transport::shutdown`] for flushing links and closing connections.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// A watcher that falls behind by more reports of backlogs misses the oldest ones.
const MAX_BACKLOG_REPORTS: usize = 64;

/// A bound transport. Clones share one socket and one set of connections; it lives until [`Transport::shutdown`].
#[derive(Clone, Debug)]
pub struct Transport {
    pub(super) shared: Arc<SharedState>,
}

/// The state that the handle and all tasks share.
#[derive(Debug)]
pub(super) struct SharedState {
    pub(super) settings: TransportSettings,
    /// The configuration for dialling, and the certificate in it; replaced when the certificate is renewed.
    client: RwLock<(quic::ClientConfigs, NodeCertificate)>,
    pub(super) certificates: CertificateChecker,
    pub(super) generation: Generation,
    pub(super) addresses: AddressBook,
    pub(super) local_address: SocketAddr,
    pub(super) metrics: TransportMetrics,
    pub(super) log_limiter: LogRateLimiter,
    pub(super) failure_watchers: FailureWatchers,
    pub(super) host_suspension: SharedSuspension,
    pub(super) probe_port: ProbePort,
    pub(super) detours: Detours,
    /// Changes whenever a connection to or from a peer is opened or replaced.
    pub(super) reconnections: watch::Sender<()>,
    pub(super) backlogs: broadcast::Sender<StreamBacklog>,
    pub(super) stopping: watch::Sender<bool>,
    /// Whether the set of peers is known. Until then, peers cannot be distinguished from other nodes.
    pub(super) peers_known: watch::Sender<bool>,
    /// The channel for incoming calls, once this node accepts them.
    pub(super) calls: watch::Sender<Option<mpsc::Sender<IncomingCall>>>,
    /// The QUIC endpoint. It is set to `None` at shutdown, because the socket closes only when the last reference to
    /// the endpoint is dropped.
    endpoint: Mutex<Option<Endpoint>>,
    /// The link to each peer. Write-locked only when peers change, and read-locked briefly for every frame.
    links: RwLock<BTreeMap<NodeId, RunningLink>>,
    /// The latest inbound connection from each peer.
    accepted: Mutex<BTreeMap<NodeId, Connection>>,
}

#[derive(Debug)]
struct RunningLink {
    link: Arc<PeerLink>,
    task: JoinHandle<()>,
}

impl Transport {
    /// Binds the socket and dials every peer. Must be called within a tokio runtime. Inbound connections wait until the
    /// peers are known, either from the settings or from the first [`Transport::set_peers`].
    ///
    /// Frames from peers are delivered to `inbound`, whose capacity provides back-pressure.
    pub async fn bind(
        settings: TransportSettings,
        inbound: impl FrameSink,
        registry: &Registry,
    ) -> Result<Self, TransportError> {
        settings.check()?;
        settings.check_identity(&settings.credentials)?;
        let endpoint = quic::endpoint(&settings)?;
        let client = (
            quic::client_configs(&settings.credentials)?,
            settings.credentials.certificate()?,
        );
        let local_address = endpoint.local_addr().map_err(|source| TransportError::Listen {
            address: settings.listen,
            source,
        })?;
        let metrics = TransportMetrics::register(registry)?;
        metrics.expiry(settings.credentials.expiry()?);
        let peers = settings.peers.clone();
        let (detours, packets) = Detours::new(&settings)?;
        let shared = Arc::new(SharedState {
            settings,
            endpoint: Mutex::new(Some(endpoint.clone())),
            client: RwLock::new(client),
            certificates: CertificateChecker::default(),
            generation: Generation::default(),
            addresses: AddressBook::default(),
            local_address,
            metrics,
            log_limiter: LogRateLimiter::default(),
            failure_watchers: FailureWatchers::default(),
            host_suspension: SharedSuspension::default(),
            probe_port: ProbePort::default(),
            detours,
            reconnections: watch::Sender::default(),
            backlogs: broadcast::Sender::new(MAX_BACKLOG_REPORTS),
            stopping: watch::Sender::new(false),
            peers_known: watch::Sender::new(false),
            calls: watch::Sender::new(None),
            links: RwLock::default(),
            accepted: Mutex::default(),
        });
        let transport = Self { shared };
        if !peers.is_empty() {
            transport.set_peers(&peers);
        }
        tokio::spawn(forwarding::run(transport.shared.clone(), packets));
        if let Some(detours) = transport.shared.detours.endpoint() {
            tokio::spawn(acceptor::accept(transport.shared.clone(), detours, inbound.clone()));
        }
        tokio::spawn(acceptor::accept(transport.shared.clone(), endpoint, inbound));
        Ok(transport)
    }

    /// Returns the address that the transport listens on, including the assigned port.
    pub fn local_address(&self) -> SocketAddr {
        self.shared.local_address
    }

    /// Replaces the set of peers. New peers are dialled, and a changed address is used from the next connection
    /// attempt. A removed peer is kept as a guest for as long as it stays connected. Must be called within the runtime.
    pub fn set_peers(&self, peers: &[PeerAddress]) {
        let mut links = self.shared.links.write();
        let accepted = self.shared.accepted();
        let own = self.shared.settings.identity.node;
        for peer in peers.iter().filter(|peer| peer.node != own) {
            let address = Some(&*peer.address);
            let begin = || RunningLink::start(PeerLink::new(peer.node, address, &self.shared), &self.shared);
            links.entry(peer.node).or_insert_with(begin).link.set_address(address);
        }
        links.retain(|node, running| {
            if peers.iter().any(|peer| peer.node == *node) {
                return true;
            }
            running.link.set_address(None);
            let stays = accepted.contains_key(node);
            if !stays {
                running.stop(&self.shared);
            }
            stays
        });
        drop(accepted);
        drop(links);
        self.shared.detours.link_changed.notify_one();
        self.shared.peers_known.send_replace(true);
    }

    /// Queues a frame for sending. Never blocks, and works from any thread, inside the runtime or not.
    ///
    /// Returns false if the frame was dropped: `to` is not a peer or not connected, its queue is full, or the frame is
    /// too long. Even if the result is true, the frame is lost if the connection closes before it is sent.
    pub fn send(&self, to: NodeId, class: TrafficClass, frame: impl Into<Frame>) -> bool {
        let frame = frame.into();
        let links = self.shared.links.read();
        links
            .get(&to)
            .is_some_and(|running| running.link.send(class, frame, self.shared.settings.max_frame))
    }

    /// Returns a counter that increases whenever messages between this node and the peer may have been lost, because a
    /// connection closed or a queue was full. If a message that is sent after an increase is lost, the counter
    /// increases again.
    pub fn loss_count(&self, peer: NodeId) -> u64 {
        self.shared.link(peer).map_or(0, |link| link.loss_count())
    }

    /// Returns a watch that changes after a new connection has increased a [`Transport::loss_count`].
    pub fn watch_reconnections(&self) -> watch::Receiver<()> {
        self.shared.reconnections.subscribe()
    }

    /// Returns the reports of inbound frames that are arriving slowly. They repeat for as long as bytes arrive.
    pub fn watch_backlogs(&self) -> broadcast::Receiver<StreamBacklog> {
        self.shared.backlogs.subscribe()
    }

    /// Returns a new watch for hints that a peer has failed.
    pub fn watch_failures(&self) -> FailureWatch {
        self.shared.failure_watchers.subscribe()
    }

    /// Returns whether the silence of a peer's host would be reported. The state is pending if no watch selects the
    /// peer, or no probe has given a result.
    pub fn host_probe_state(&self, peer: NodeId) -> HostProbeState {
        let link = self.shared.link(peer);
        let state = link.and_then(|link| HostMonitor::new(&link, &self.shared).state());
        state.unwrap_or(HostProbeState::Pending)
    }

    /// Suspends the reports of silent hosts if `leader` was falsely reported as failed. That is certain if it is this
    /// node. Otherwise it shows when the same process of `leader` is heard again shortly.
    pub fn on_reported_leader(&self, leader: NodeId) {
        if leader != self.shared.settings.identity.node {
            if let Some(link) = self.shared.link(leader) {
                link.host.record_replaced();
            }
        } else if let Some(timing) = &self.shared.settings.host_probes
            && let Some(duration) = self.shared.host_suspension.on_short_outage(timing)
        {
            warn!(
                ?duration,
                "this leader was reported as failed or deposed, suspending failover by host probes"
            );
        }
    }

    /// Returns the smoothed round trip to a peer, or `None` if it is not connected. A pause of either process raises it
    /// only until three later packets have been acknowledged in the usual time.
    pub fn round_trip(&self, to: NodeId) -> Option<Duration> {
        self.shared.link(to)?.round_trip()
    }

    /// Returns the shortest round trip of the connection to a peer, or `None` if it is not connected. Unlike the smoothed
    /// round trip, it does not grow when either node is slow.
    pub fn min_round_trip(&self, to: NodeId) -> Option<Duration> {
        self.shared.link(to)?.min_round_trip()
    }

    /// Measures the connection to a peer, or returns `None` if it is not connected.
    pub fn measure_path(&self, to: NodeId) -> Option<PathMeasurement> {
        self.shared.link(to)?.measure_path()
    }

    /// Returns the wire version of the connection to a peer, or `None` if it is not connected.
    pub fn wire_version(&self, to: NodeId) -> Option<u16> {
        self.shared.link(to)?.wire_version()
    }

    /// Returns the wire version of the latest connection to a peer, or `None` if there has been none.
    pub fn last_wire_version(&self, to: NodeId) -> Option<u16> {
        self.shared.link(to)?.last_wire_version()
    }

    /// Returns why the last attempt to connect to a peer was rejected, by either side.
    pub fn rejection(&self, to: NodeId) -> Option<PeerRejection> {
        match self.dial_failure(to)?.error {
            DialError::Rejected(rejection) if self.link_state(to) != LinkState::Direct => Some(rejection),
            _ => None,
        }
    }

    /// Returns why the last dial of a peer's configured address has failed. The link may work at another address.
    pub fn dial_failure(&self, to: NodeId) -> Option<DialFailure> {
        self.shared.link(to)?.dial_failure().clone()
    }

    /// Returns whether a peer has rejected this node's certificate as revoked, and has not accepted a connection since.
    pub fn is_revoked_at(&self, peer: NodeId) -> bool {
        self.shared.link(peer).is_some_and(|link| link.reports_revocation())
    }

    /// Returns whether there is a connection to this peer.
    pub fn is_connected(&self, to: NodeId) -> bool {
        self.shared.link(to).is_some_and(|link| link.is_connected())
    }

    /// Returns whether a peer is connected, and responds to a ping within `timeout`.
    pub async fn ping(&self, to: NodeId, timeout: Duration) -> bool {
        match self.shared.link(to).and_then(|link| link.outbound_connection()) {
            Some(connection) => crate::ping::ping(&connection, timeout).await,
            None => false,
        }
    }

    /// Uses these credentials for all new connections, and returns their expiry. If the certificate has changed, existing
    /// connections are replaced without a pause. Those whose peer has a certificate of a removed CA are closed.
    ///
    /// # Errors
    /// Fails without changing anything if the certificate belongs to another node, has expired, or does not match its
    /// key or its CA.
    pub fn renew(&self, credentials: Credentials) -> Result<CertificateExpiry, TransportError> {
        let settings = &self.shared.settings;
        settings.check_identity(&credentials)?;
        let expiry = credentials.expiry()?;
        let now = base::clock::unix_time().as_secs();
        if expiry.node.min(expiry.ca) <= i64::try_from(now).unwrap_or(i64::MAX) {
            return Err(TransportError::Tls(CredentialsError::Expired));
        }
        credentials.verify_chain()?;
        let verifier = credentials.verifier()?;
        let (client, server) = (
            (quic::client_configs(&credentials)?, credentials.certificate()?),
            quic::server_config(settings, &credentials)?,
        );
        *self.shared.client.write() = client;
        if let Some(endpoint) = self.shared.detours.endpoint() {
            endpoint.set_server_config(Some(quic::without_migration(server.clone())));
        }
        if let Some(endpoint) = self.shared.endpoint() {
            endpoint.set_server_config(Some(server));
        }
        self.shared.certificates.reloaded.send_replace(Some(verifier));
        self.shared.metrics.expiry(expiry);
        Ok(expiry)
    }

    /// Replaces the set of revoked certificates, and closes the connections that use one of them.
    pub fn set_revoked(&self, revoked: Arc<RevokedNodes>) {
        self.shared.certificates.revoked.send_replace(revoked);
    }

    /// Returns the certificate that a node uses, which may be this node. Returns `None` if it is not connected.
    pub fn certificate_of(&self, node: NodeId) -> Option<NodeCertificate> {
        if node == self.shared.settings.identity.node {
            return Some(self.shared.client().1);
        }
        self.shared.inbound_certificate(node)
    }

    /// Exports the expiry of another certificate as a metric. `at` is a Unix timestamp.
    pub fn record_certificate_expiry(&self, certificate: &str, at: i64) {
        self.shared.metrics.set_certificate_expiry(certificate, at);
    }

    /// Stops accepting frames, waits up to a second for queued frames to be sent, closes all connections, and releases
    /// the port.
    pub async fn shutdown(&self) {
        self.shared.stopping.send_replace(true);
        self.shared.detours.shutdown(&self.shared).await;
        let tasks: Vec<RunningLink> = {
            let mut links = self.shared.links.write();
            std::mem::take(&mut *links).into_values().collect()
        };
        for running in tasks {
            let abort = running.task.abort_handle();
            if timeout(SHUTDOWN_TIMEOUT, running.task).await.is_err() {
                abort.abort();
            }
        }
        let endpoint = self.shared.endpoint.lock().take();
        if let Some(endpoint) = endpoint {
            endpoint.close(quic::CLOSE_SHUTDOWN, b"shutting down");
            let _ = timeout(SHUTDOWN_TIMEOUT, endpoint.wait_idle()).await;
        }
    }
}

impl RunningLink {
    fn start(link: PeerLink, shared: &Arc<SharedState>) -> RunningLink {
        let link = Arc::new(link);
        let task = tokio::spawn(link.clone().run(shared.clone()));
        RunningLink { link, task }
    }

    fn stop(&self, shared: &SharedState) {
        self.link.remove();
        shared.metrics.remove_peer(self.link.node);
    }
}

impl SharedState {
    /// Stores a peer's new inbound connection, and returns the previous one. A node that is not a configured peer
    /// becomes a guest.
    pub(super) fn register_inbound(self: &Arc<Self>, node: NodeId, connection: &Connection) -> Option<Connection> {
        let mut links = self.links.write();
        let before = self.accepted().insert(node, connection.clone());
        links.entry(node).or_insert_with(|| {
            let address = connection.remote_address();
            info!(peer = node.0, %address, "node connected that is not a known peer");
            RunningLink::start(PeerLink::new(node, None, self), self)
        });
        if let Some(running) = links.get(&node) {
            running.link.record_reconnection();
        }
        before
    }

    /// Removes a peer's inbound connection. If the peer is a guest, also removes its link.
    pub(super) fn remove_inbound(&self, node: NodeId, connection: &Connection) {
        let mut links = self.links.write();
        let mut accepted = self.accepted();
        let newest = accepted.get(&node).map(Connection::stable_id);
        if newest != Some(connection.stable_id()) {
            return;
        }
        accepted.remove(&node);
        if let Some(running) = links.get(&node)
            && running.link.is_guest()
        {
            running.stop(self);
            links.remove(&node);
        }
    }

    /// Returns the QUIC endpoint, or `None` after shutdown.
    pub(super) fn endpoint(&self) -> Option<Endpoint> {
        self.endpoint.lock().clone()
    }

    /// Returns the current configuration for dialling, and the certificate in it.
    pub(super) fn client(&self) -> (quic::ClientConfigs, NodeCertificate) {
        self.client.read().clone()
    }

    /// Returns the certificate of a peer's latest inbound connection.
    pub(super) fn inbound_certificate(&self, node: NodeId) -> Option<NodeCertificate> {
        let connection = self.accepted().get(&node)?.clone();
        NodeCertificate::of_peer(&connection).ok()
    }

    /// Returns the link to a peer or guest.
    pub(super) fn link(&self, node: NodeId) -> Option<Arc<PeerLink>> {
        let links = self.links.read();
        links.get(&node).map(|running| running.link.clone())
    }

    /// Returns the link to a peer that is not a guest.
    pub(super) fn member(&self, node: NodeId) -> Option<Arc<PeerLink>> {
        self.link(node).filter(|link| !link.is_guest())
    }

    /// Returns the links to all peers that are not guests.
    pub(super) fn members(&self) -> Vec<Arc<PeerLink>> {
        let links = self.links.read();
        let links = links.values().map(|running| &running.link);
        links.filter(|link| !link.is_guest()).cloned().collect()
    }

    /// Returns the address on the network from which a connection's packets arrive. For a detour, it is the forwarder's.
    pub(super) fn source_address(&self, remote: SocketAddr) -> SocketAddr {
        let hop = DetourAddress::decode(remote).and_then(|detour| self.accepted().get(&detour.forwarder).cloned());
        hop.map_or(remote, |hop| hop.remote_address())
    }

    /// Locks and returns the inbound connections.
    pub(super) fn accepted(&self) -> MutexGuard<'_, BTreeMap<NodeId, Connection>> {
        self.accepted.lock()
    }

    /// Returns this node's hello for a stream of this kind.
    pub(super) fn hello(&self, kind: StreamKind) -> StreamHello {
        StreamHello {
            kind,
            cluster_id: self.hello_id(),
            from: self.settings.identity.node,
            incarnation: self.settings.incarnation,
            versions: self.settings.wire_versions,
        }
    }
}
