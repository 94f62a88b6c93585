//! The listening side: accepts peers, reads their streams, and delivers their frames.

use std::{
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};

use base::audit::{Actor, Event, Outcome};
use bytes::{Buf, Bytes};
use parking_lot::Mutex;
use quinn::{Connection, ConnectionError, Endpoint, ReadError, ReadExactError, RecvStream};
use quorum::NodeId;
use tokio::{
    sync::{Semaphore, mpsc},
    task::JoinSet,
    time::timeout,
};
use tracing::{debug, info, warn};

use super::{
    FrameSink, InboundFrames, TrafficClass,
    backlog::{BacklogTimer, REPORT_INTERVAL, StreamBacklog},
    call,
    detour::{
        forwarding,
        socket::{DetourAddress, forwarder_of},
    },
    frames::FrameDecoder,
    handle::SharedState,
    host_probe::ProbeListener,
    parity::RecoveringStream,
    quic::{CLOSE_MALFORMED, CLOSE_REFUSED, CLOSE_REPLACED, CLOSE_SHUTDOWN, has_protocol},
    rejection::PeerRejection,
    tls::EXTRA_DETOUR_ALPN,
    validity::NodeCertificate,
    wire::{HELLO_LEN, StreamHello, StreamKind, WireError},
};

/// The maximum number of concurrent handshakes. Further handshakes wait, and are refused beyond QUIC's own limit.
const MAX_HANDSHAKES: usize = 64;
/// The maximum number of parity datagrams that are queued for one stream's reader. Further datagrams are dropped.
const MAX_QUEUED_PARITY: usize = 1024;
/// How long a peer may still deliver frames over a connection that it has replaced.
const REPLACED_TIMEOUT: Duration = Duration::from_secs(3);

/// The channel receivers for parity datagrams, one per class. When the stream of a class opens, its reader takes the
/// receiver.
type ParityReceivers = Arc<Mutex<[Option<mpsc::Receiver<Bytes>>; TrafficClass::STREAMS.len()]>>;

/// Accepts connections until the endpoint closes.
pub(super) async fn accept(shared: Arc<SharedState>, endpoint: Endpoint, inbound: impl FrameSink) {
    let handshakes = Arc::new(Semaphore::new(MAX_HANDSHAKES));
    // The node does not know its peers until it has read its disk. Incoming connections wait until then.
    if shared.peers_known.subscribe().wait_for(|known| *known).await.is_err() {
        return;
    }
    loop {
        let Ok(permit) = handshakes.clone().acquire_owned().await else {
            return;
        };
        let Some(incoming) = endpoint.accept().await else {
            return;
        };
        // Once half of the handshake permits are in use, require address validation, so that spoofed addresses cannot
        // exhaust the permits.
        if handshakes.available_permits() < MAX_HANDSHAKES / 2 && incoming.may_retry() {
            let _ = incoming.retry();
            continue;
        }
        let (shared, inbound) = (shared.clone(), inbound.clone());
        tokio::spawn(async move {
            let admitted = admit(&shared, incoming).await;
            drop(permit);
            if let Some((certificate, connection)) = admitted {
                let peer = certificate.identity.node;
                tokio::spawn(monitor_certificate(shared.clone(), connection.clone(), certificate));
                serve(shared, peer, connection, inbound).await;
            }
        });
    }
}

/// Completes the handshake, and accepts or rejects the peer.
async fn admit(shared: &Arc<SharedState>, incoming: quinn::Incoming) -> Option<(NodeCertificate, Connection)> {
    let address = incoming.remote_address();
    let connecting = incoming.accept();
    // A late packet of an abandoned dial looks like a new connection that cannot be decrypted. It is no rejection.
    if let Err(ConnectionError::TransportError(error)) = &connecting
        && error.code == quinn::TransportErrorCode::PROTOCOL_VIOLATION
    {
        debug!(%address, %error, "ignored an invalid first packet");
        return None;
    }
    let connection = match async { connecting?.await }.await {
        Ok(connection) => connection,
        Err(error) => {
            match PeerRejection::from_connection(&error) {
                Some(rejection) => reject(shared, None, &rejection, &address),
                None => debug!(%address, %error, "peer handshake failed"),
            }
            return None;
        }
    };
    if *shared.stopping.borrow() {
        // The node is shutting down and has already cleared its peer list, so every connecting node would appear to be
        // unknown.
        connection.close(CLOSE_SHUTDOWN, b"shutting down");
        return None;
    }
    let certificate = match verify_peer(shared, &connection) {
        Ok(certificate) => certificate,
        Err(rejection) => {
            if matches!(rejection, PeerRejection::Revoked(_)) && call::is_call(&connection) {
                call::serve_fence_notice(shared, &connection).await;
            }
            reject(shared, Some(&connection), &rejection, &address);
            return None;
        }
    };
    if call::is_call(&connection) {
        tokio::spawn(call::serve(shared.clone(), connection, certificate));
        return None;
    }
    shared.addresses.record_inbound(certificate.identity.node, &connection);
    if shared.settings.calls_only {
        connection.close(CLOSE_SHUTDOWN, b"not started yet");
        return None;
    }
    match send_welcome(shared, &connection).await {
        Ok(()) => Some((certificate, connection)),
        Err(error) => {
            debug!(peer = certificate.identity.node.0, %address, %error, "peer disconnected during handshake");
            None
        }
    }
}

/// Reads the peer's certificate, and checks that it is not revoked and belongs to another node of this cluster.
fn verify_peer(shared: &SharedState, connection: &Connection) -> Result<NodeCertificate, PeerRejection> {
    let certificate = shared.certificates.check(connection)?;
    let identity = &certificate.identity;
    let own = &shared.settings.identity;
    if identity.cluster != own.cluster {
        return Err(PeerRejection::WrongCluster(format!(
            "it is {identity} and this is {own}"
        )));
    }
    // The forwarder has checked the membership of the node that it names, and of no other.
    if let Some(detour) = DetourAddress::decode(connection.remote_address())
        && detour.peer != identity.node
    {
        return Err(PeerRejection::WrongIdentity(format!(
            "node {} presents the certificate of {identity}",
            detour.peer.0
        )));
    }
    // A node calls itself to test a new peer address.
    if identity.node == own.node && !call::is_call(connection) {
        return Err(PeerRejection::WrongIdentity(format!(
            "it presents the certificate of {identity}, which is this node"
        )));
    }
    Ok(certificate)
}

/// Closes a connection when the peer's certificate is no longer accepted.
async fn monitor_certificate(shared: Arc<SharedState>, connection: Connection, certificate: NodeCertificate) {
    tokio::select! {
        _ = connection.closed() => {}
        rejection = shared.certificates.close_when_invalid(&connection, &certificate) => {
            reject(&shared, None, &rejection, &connection.remote_address());
        }
    }
}

async fn send_welcome(shared: &SharedState, connection: &Connection) -> Result<(), ConnectionError> {
    let mut stream = connection.open_uni().await?;
    let closed = || connection.close_reason().unwrap_or(ConnectionError::LocallyClosed);
    stream
        .write_all(&shared.hello(StreamKind::Welcome).encode())
        .await
        .map_err(|_| closed())?;
    stream.finish().map_err(|_| closed())
}

fn reject(
    shared: &SharedState,
    connection: Option<&Connection>,
    rejection: &PeerRejection,
    address: &std::net::SocketAddr,
) {
    if let Some(connection) = connection {
        connection.close(CLOSE_REFUSED, rejection.to_string().as_bytes());
    }
    let address = shared.source_address(*address);
    shared.metrics.rejected(rejection);
    if let PeerRejection::Revoked(node) = rejection
        && shared
            .log_limiter
            .admit(&format!("revoked {node}"), Instant::now())
            .is_some()
    {
        let actor = Actor::new(format!("node:{node}"), Some(address));
        Event::new("peer.connect", &actor)
            .reason(rejection)
            .record(Outcome::Denied);
    }
    let reason = rejection.reason();
    match shared.log_limiter.admit(&format!("refused {reason}"), Instant::now()) {
        Some(suppressed) => warn!(%address, reason, suppressed, error = %rejection, "peer connection rejected"),
        None => debug!(%address, reason, error = %rejection, "peer connection rejected"),
    }
}

/// Reads a peer's streams until its connection closes.
async fn serve(shared: Arc<SharedState>, peer: NodeId, connection: Connection, inbound: impl FrameSink) {
    // A peer also dials to test a path. Such a connection has no streams, and must not replace the one in use.
    let first = match connection.accept_uni().await {
        Ok(first) => first,
        Err(error) => return shared.check_close_reason(&error),
    };
    let forwarder = forwarder_of(&connection);
    if forwarder.is_some() && has_protocol(&connection, EXTRA_DETOUR_ALPN) {
        if let Some(link) = shared.link(peer) {
            link.record_reconnection();
        }
    } else if let Some(before) = shared.register_inbound(peer, &connection) {
        // After a renewal or a detour, the peer closes the old connection itself, once its last frames have arrived.
        let may_still_deliver =
            before.remote_address() == connection.remote_address() || forwarder_of(&before).is_some();
        tokio::spawn(async move {
            if may_still_deliver {
                let _ = timeout(REPLACED_TIMEOUT, before.closed()).await;
            }
            before.close(CLOSE_REPLACED, b"replaced by a newer connection");
        });
    }
    let address = shared.source_address(connection.remote_address());
    info!(peer = peer.0, %address, forwarder = forwarder.map(|node| node.0), "accepted a connection from peer");

    let mut readers = JoinSet::new();
    let (parity, waiting): (Vec<_>, Vec<_>) = TrafficClass::STREAMS
        .map(|_| mpsc::channel(MAX_QUEUED_PARITY))
        .into_iter()
        .unzip();
    let mut waiting = waiting.into_iter();
    let parities: ParityReceivers = Arc::new(Mutex::new(std::array::from_fn(|_| waiting.next())));
    let mut start_reader = |stream| {
        let reader = StreamReader {
            shared: shared.clone(),
            peer,
            connection: connection.clone(),
            is_direct: forwarder.is_none(),
        };
        readers.spawn(reader.run(stream, parities.clone(), inbound.clone()));
    };
    start_reader(first);
    let mut probe_listener = ProbeListener::new(&shared.probe_port, shared.local_address);
    let error = loop {
        let stream = tokio::select! {
            stream = connection.accept_uni() => stream,
            () = probe_listener.expire() => continue,
            datagram = connection.read_datagram() => match datagram {
                Ok(mut datagram) => {
                    probe_listener.on_datagram(&datagram, &connection);
                    if !datagram.is_empty() && let Some(parity) = parity.get(usize::from(datagram.get_u8())) {
                        let _ = parity.try_send(datagram);
                    }
                    continue;
                }
                Err(error) => break error,
            },
        };
        match stream {
            Ok(stream) => start_reader(stream),
            Err(error) => break error,
        }
    };
    // Close the parity channels. Each reader exits at the end of its stream.
    drop((parity, probe_listener));
    debug!(peer = peer.0, %error, "inbound peer connection closed");
    // Wait for the readers, so that frames that were received completely are still delivered.
    while readers.join_next().await.is_some() {}
    shared.remove_inbound(peer, &connection);
}

/// Reads one stream.
struct StreamReader {
    shared: Arc<SharedState>,
    peer: NodeId,
    connection: Connection,
    is_direct: bool,
}

/// Why reading from a stream stopped.
enum StreamEnd {
    Malformed(WireError),
    Rejected(PeerRejection),
    /// The connection was closed, or the receiver of the frames has shut down.
    Closed,
}

impl From<WireError> for StreamEnd {
    fn from(error: WireError) -> Self {
        match error {
            WireError::Version { .. } => StreamEnd::Rejected(PeerRejection::WireVersion(error.to_string())),
            other => StreamEnd::Malformed(other),
        }
    }
}

impl StreamReader {
    async fn run(self, mut stream: RecvStream, parities: ParityReceivers, inbound: impl FrameSink) {
        let end = match self.read_hello(&mut stream, &parities).await {
            Ok((cluster_id, class, parity)) => {
                let stream =
                    RecoveringStream::new(stream, parity, HELLO_LEN as u64, self.shared.settings.stream_window);
                self.read_frames(stream, cluster_id, class, &inbound).await
            }
            Err(end) => end,
        };
        match end {
            StreamEnd::Closed => {}
            StreamEnd::Rejected(rejection) => {
                reject(
                    &self.shared,
                    Some(&self.connection),
                    &rejection,
                    &self.connection.remote_address(),
                );
            }
            StreamEnd::Malformed(error) => {
                self.shared.metrics.decode_error(&error);
                let peer = self.peer.0;
                if let Some(suppressed) = self
                    .shared
                    .log_limiter
                    .admit(&format!("garbage {peer}"), Instant::now())
                {
                    warn!(peer, suppressed, %error, "peer sent invalid data, closing connection");
                }
                self.connection.close(CLOSE_MALFORMED, error.to_string().as_bytes());
            }
        }
    }

    async fn read_hello(
        &self,
        stream: &mut RecvStream,
        parities: &ParityReceivers,
    ) -> Result<(u64, TrafficClass, mpsc::Receiver<Bytes>), StreamEnd> {
        let mut bytes = [0; HELLO_LEN];
        match stream.read_exact(&mut bytes).await {
            Ok(()) => {}
            Err(ReadExactError::FinishedEarly(read)) => return Err(WireError::Truncated(read).into()),
            Err(ReadExactError::ReadError(_)) => return Err(StreamEnd::Closed),
        }
        let (hello, _) = StreamHello::decode(&bytes, self.shared.settings.wire_versions)?;
        let StreamKind::Frames(class) = hello.kind else {
            return Err(WireError::StreamKind(bytes[6]).into());
        };
        if hello.from != self.peer {
            let text = format!(
                "its certificate is for node {}, but it claims to be node {}",
                self.peer.0, hello.from.0
            );
            return Err(StreamEnd::Rejected(PeerRejection::WrongIdentity(text)));
        }
        self.shared
            .check_cluster(hello.cluster_id)
            .map_err(StreamEnd::Rejected)?;
        let parity = parities.lock()[class.index()].take();
        // The receiver is gone if the peer has already opened a stream of this class.
        let parity = parity.ok_or(WireError::StreamKind(bytes[6]))?;
        if let Some(link) = self.shared.link(self.peer) {
            link.peer_is_alive(hello.incarnation, self.is_direct);
        }
        Ok((hello.cluster_id, class, parity))
    }

    /// Records that a frame is still incomplete although bytes have arrived, and reports that if it is due.
    fn report_backlog(&self, class: TrafficClass, timer: &mut BacklogTimer) {
        if let Some(lasted) = timer.on_incomplete(Instant::now()) {
            let (from, log) = (self.peer, timer.log);
            // It is no error if nothing watches the reports.
            let _ = self.shared.backlogs.send(StreamBacklog {
                from,
                class,
                lasted,
                log,
            });
        }
    }

    /// Awaits a read within a frame. After a lost packet, the stream returns nothing although later packets arrive, so
    /// those count as well.
    async fn await_rest<T>(&self, read: impl Future<Output = T>, class: TrafficClass, timer: &mut BacklogTimer) -> T {
        let mut read = pin!(read);
        let mut received = None;
        loop {
            if let Ok(result) = timeout(REPORT_INTERVAL, &mut read).await {
                return result;
            }
            let now = self.connection.stats().frame_rx.stream;
            if received.replace(now).is_some_and(|before| before < now) {
                self.report_backlog(class, timer);
            }
        }
    }

    async fn read_frames(
        &self,
        mut stream: RecoveringStream,
        cluster_id: u64,
        class: TrafficClass,
        inbound: &impl FrameSink,
    ) -> StreamEnd {
        let Some(link) = self.shared.link(self.peer) else {
            return StreamEnd::Closed;
        };
        let mut decoder = FrameDecoder::new(self.shared.settings.max_frame);
        let mut backlog = BacklogTimer::default();
        loop {
            let read = stream.read(decoder.read_buffer());
            let result = if backlog.is_backlogged() {
                self.await_rest(read, class, &mut backlog).await
            } else {
                read.await
            };
            match result {
                Ok(0) => return decoder.finish().map_or_else(StreamEnd::from, |()| StreamEnd::Closed),
                Ok(bytes) => {
                    link.host.record_received();
                    link.metrics.received(class, bytes as u64);
                    link.metrics.restored.inc_by(stream.take_restored());
                }
                Err(error) => {
                    let reset = matches!(
                        error.get_ref().and_then(|inner| inner.downcast_ref::<ReadError>()),
                        Some(ReadError::Reset(_))
                    );
                    return if reset {
                        WireError::Truncated(0).into()
                    } else {
                        StreamEnd::Closed
                    };
                }
            }
            if !self.shared.is_stream_current(self.peer, cluster_id) {
                self.connection.close(CLOSE_REPLACED, b"opened before a recovery");
                return StreamEnd::Closed;
            }
            let mut frames = Vec::new();
            let error = loop {
                match decoder.next_frame() {
                    Ok(Some(frame)) if class == TrafficClass::Detour => {
                        forwarding::on_frame(&self.shared, self.peer, self.is_direct, frame);
                    }
                    Ok(Some(frame)) => frames.push(frame),
                    Ok(None) => break None,
                    Err(error) => break Some(error),
                }
            };
            if decoder.is_within_frame() {
                backlog.record_log(decoder.incomplete_payload(), &frames);
                self.report_backlog(class, &mut backlog);
            } else {
                backlog.on_drained();
            }
            let arrived = InboundFrames {
                from: self.peer,
                class,
                frames,
                permit: None,
            };
            if !arrived.frames.is_empty() && !inbound.deliver(arrived).await {
                self.connection.close(CLOSE_SHUTDOWN, b"shutting down");
                return StreamEnd::Closed;
            }
            if let Some(error) = error {
                return error.into();
            }
        }
    }
}
