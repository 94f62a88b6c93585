//! # Transport: opaque frames between named peers
//!
//! The transport moves bytes between peers. It authenticates them with mutual TLS, and keeps one QUIC connection to
//! each of them open; it does not interpret the bytes. The protocol tolerates lost, repeated and late frames, so the
//! transport may drop frames that it cannot send.
//!
//! ## Connections
//!
//! Every node **dials every peer** and sends only over the connections that it dialled. It receives over the
//! connections that its peers dialled. A pair of nodes thus has two connections, one per direction, and simultaneous
//! dials cause no conflict. Each connection carries a long-lived unidirectional stream per [`TrafficClass`]. They
//! have separate priorities and flow-control windows, so a snapshot never delays a heartbeat.
//!
//! ```text
//!  send(to, class, frame) ──▶ queue (bounded) ──▶ writer task ──▶ QUIC stream ═══▶ reader task ──▶ mpsc (bounded) ──▶ driver
//!        any thread            drop when full       drains, batches                  decodes         back-pressure
//! ```
//!
//! - [`Transport::send`] never blocks and works from any thread. A frame for a peer that is not connected, or whose
//!   queue is full, is dropped and counted. After any loss, [`Transport::loss_count`] changes, and the protocol resends
//!   the messages that are still needed. Frames that were not lost arrive in order.
//! - The receiver reports frames that are arriving slowly ([`Transport::watch_backlogs`]).
//! - Only the sender drops frames. When the receiver's driver lags, its readers stop reading, the stream's window
//!   closes, and the *sender's* queue fills.
//! - A connection is up only after the accepting node has sent a *welcome* over it, so a peer that rejects this node
//!   never counts as connected, even briefly.
//! - On paths that lose packets without congestion, the sender adds parity datagrams, from which the receiver recovers
//!   lost packets before QUIC retransmits them (`parity`).
//! - Frames to distant peers are compressed if that saves bytes ([`packing`]).
//! - Links and calls connect in the same way, and report why they cannot ([`Transport::dial_failure`]).
//! - Probes detect that a peer's process has exited (`port_probe`), or that its machine has failed (`host_probe`). A
//!   [`FailureWatch`] receives both.
//! - While the direct path to a peer is down, the connection takes a detour through one other member (`detour`). The
//!   direct path is still dialled, also from other source ports. Every node knows all [links](Transport::links).
//!
//! ## Access control
//!
//! A certificate carries its node's [`Identity`] as a SPIFFE URI and as a DNS name ([`identity`]). The dialling node
//! verifies the name of the node that it intends to reach, and the accepting node reads the identity from the dialling
//! node's certificate. A connection with an untrusted CA, another cluster or an unexpected name is rejected, counted in
//! `synod_peer_rejections_total{reason}`, and logged with a rate limit ([`rejection`]).
//!
//! A connection is closed when the certificate of its other end is no longer accepted ([`validity`]). After either node
//! has renewed its certificate, the dialling node opens a new connection before it closes the old one, so sending never
//! pauses. The last frames of the old connection may then arrive after the first ones of the new connection.
//!
//! A **guest** is a node of this cluster that connects to this node, but is not among its configured peers. This
//! happens when one of the two nodes was down during a membership change. Frames for a guest are sent to its source
//! address for as long as it stays connected. A node without any data cannot connect as a peer, but can make a
//! [call](Transport::call).
//!
//! ## Non-goals
//!
//! The transport does not acknowledge or retransmit frames, order them across classes, or discover peers. It does not
//! use session resumption or 0-RTT, because a resumed session would skip the certificate checks. It has no global
//! state, so several transports with their own registries can run in one process.

mod acceptor;
mod backlog;
mod backoff;
mod call;
mod congestion;
mod detour;
mod dialer;
mod error;
mod failure_watch;
pub mod frames;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzz;
mod generation;
mod handle;
mod host_probe;
pub mod identity;
mod link;
mod metrics;
pub mod packing;
mod parity;
mod ping;
mod port_probe;
pub mod proof;
mod queue;
mod quic;
pub mod rejection;
mod settings;
pub mod tls;
pub mod trust;
pub mod validity;
pub mod wire;
mod writer;

use std::future::Future;

use bytes::Bytes;
use quorum::NodeId;
use tokio::sync::mpsc;

pub use backlog::StreamBacklog;
pub use call::{CallPath, IncomingCall, PeerCallError};
pub use detour::links::{Link, LinkState};
pub use dialer::{ATTEMPT_DELAY, DialError, DialFailure, PathFault, Resolver};
pub use error::{CredentialsError, InvalidSettingError, TransportError};
pub use failure_watch::{FailureHint, FailureWatch, WatchedPeer};
pub use handle::Transport;
pub use identity::{Identity, IdentityError};
pub use link::PathMeasurement;
pub use settings::{CongestionControl, DetourMode, PeerAddress, QueueLimits, TransportSettings};
pub use tls::{CertificateExpiry, Credentials};
pub use validity::{NodeCertificate, RevokedNodes};

/// The priority class of a frame. Each class has its own queue and its own stream, so classes never block each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TrafficClass {
    /// Heartbeats, promises and rejections. These messages are small but urgent, because a delay can cause an election.
    Control,
    /// Accept and accepted messages, which carry the commands.
    Replication,
    /// Catch-up and snapshots: large, and not urgent.
    Bulk,
    /// The transport's own frames: the packets of detours, and reports about links. They never reach the [`FrameSink`].
    Detour,
}

impl TrafficClass {
    /// The classes for the transport's users, most urgent first.
    pub const ALL: [TrafficClass; 3] = [TrafficClass::Control, TrafficClass::Replication, TrafficClass::Bulk];
    /// The classes of a connection's streams.
    const STREAMS: [TrafficClass; 4] = [Self::Control, Self::Replication, Self::Bulk, Self::Detour];

    /// Returns the class's name in metrics and logs.
    pub const fn name(self) -> &'static str {
        match self {
            TrafficClass::Control => "control",
            TrafficClass::Replication => "replication",
            TrafficClass::Bulk => "bulk",
            TrafficClass::Detour => "detour",
        }
    }

    /// Returns the class's index in [`TrafficClass::STREAMS`].
    const fn index(self) -> usize {
        match self {
            TrafficClass::Control => 0,
            TrafficClass::Replication => 1,
            TrafficClass::Bulk => 2,
            TrafficClass::Detour => 3,
        }
    }

    /// Returns the class's QUIC stream priority. Higher values are sent first.
    const fn priority(self) -> i32 {
        match self {
            TrafficClass::Control => 2,
            // Forwarded packets yield to this node's votes. They contain other nodes' heartbeats, so they take turns with
            // replication, which could otherwise starve them.
            TrafficClass::Replication | TrafficClass::Detour => 1,
            TrafficClass::Bulk => 0,
        }
    }
}

/// A batch of received frames, in the order in which they were sent.
///
/// A batch contains all frames that became complete with one read from the stream, so that a busy driver wakes once per
/// read instead of once per frame. Frames are slices of the read buffer, so keeping one frame keeps up to 128 KiB
/// allocated.
#[derive(Debug)]
pub struct InboundFrames {
    /// The sender, from its certificate.
    pub from: NodeId,
    /// The class of the stream that carried the frames.
    pub class: TrafficClass,
    /// The frames, oldest first; never empty.
    pub frames: Vec<Bytes>,
    /// A sink may attach the batch's share of its queue, which is released with the batch.
    pub permit: Option<tokio::sync::OwnedSemaphorePermit>,
}

/// Receives the frames of peers.
pub trait FrameSink: Clone + Send + Sync + 'static {
    /// Delivers frames, waiting for capacity if necessary. Returns false if the receiver has shut down.
    fn deliver(&self, inbound: InboundFrames) -> impl Future<Output = bool> + Send;
}

/// A channel can serve as a sink if its message type can be converted from a batch of frames.
impl<E: From<InboundFrames> + Send + 'static> FrameSink for mpsc::Sender<E> {
    async fn deliver(&self, inbound: InboundFrames) -> bool {
        self.send(inbound.into()).await.is_ok()
    }
}
