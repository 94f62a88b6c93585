//! # Transport: opaque frames between named peers
//!
//! The transport moves bytes between peers. It authenticates them with mutual TLS, and keeps one QUIC connection to
//! each of them open; it does not interpret the bytes. The protocol tolerates lost, repeated and late frames, so the
//! transport may drop frames that it cannot send.
//!
//! ## Shape
//!
//! Every node **dials every peer** and sends only over the connections it dialled; what it receives arrives over
//! connections its peers dialled. So a pair of nodes has two connections, one for each direction, and simultaneous
//! dials cause no conflict. Over each connection run three long-lived unidirectional streams, one per [`Class`], with
//! separate priorities and flow-control windows, so a snapshot never delays a heartbeat.
//!
//! ```text
//!  send(to, class, frame) ──▶ queue (bounded) ──▶ writer task ──▶ QUIC stream ═══▶ reader task ──▶ mpsc (bounded) ──▶ driver
//!        any thread            drop when full       drains, batches                  decodes         back-pressure
//! ```
//!
//! - [`Transport::send`] never blocks and works from any thread. A frame for a peer that is not connected, or whose
//!   queue is full, is dropped and counted. After any loss [`Transport::breaks`] changes, and the protocol repeats the
//!   messages that are still needed. Frames that were not lost arrive in order.
//! - The receiving side never drops: when the driver lags, readers stop reading, the stream's window closes, and the
//!   *sender's* queue fills. So only the sender drops frames.
//! - A connection is up only when the acceptor has said *welcome* over it, so a peer that refuses this node never
//!   counts as connected, not even until its refusal arrives.
//! - On paths that lose packets without congestion, the sender adds parity in datagrams, and the receiver restores
//!   lost packets before QUIC has sent them again (`parity`).
//! - Frames to far peers are compressed if that saves bytes ([`packing`]).
//!
//! ## Access control
//!
//! A certificate carries its node's [`Identity`] as a SPIFFE URI and as a DNS name ([`identity`]). The dialler verifies
//! the name of the intended node; the acceptor reads the identity in the dialler's certificate. A foreign authority,
//! another cluster or a name other than the one expected is refused, counted in `synod_peer_rejections_total{reason}` and
//! logged without flooding ([`refusal`]).
//!
//! A node of this cluster that is not among the peers is a **guest**: one of the two may have been down while the
//! members changed. It gets answers at its source address, as long as it stays connected. A node without any data may make a
//! [`call()`].
//!
//! ## What is not here
//!
//! No acknowledgement, no retransmission of frames, no ordering between classes, no discovery, no
//! session resumption or 0-RTT (a resumed session would skip the certificate checks), and no global state: several
//! transports with their own registries can run in one process.

mod acceptor;
mod backoff;
mod call;
mod congestion;
mod error;
pub mod frames;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzz;
mod handle;
pub mod identity;
mod link;
mod metrics;
pub mod packing;
mod parity;
pub mod pem;
mod queue;
mod quic;
pub mod refusal;
mod settings;
pub mod tls;
pub mod wire;
mod writer;

use std::future::Future;

use bytes::Bytes;
use quorum::NodeId;
use tokio::sync::mpsc;

pub use call::{Call, call};
pub use error::TransportError;
pub use handle::Transport;
pub use identity::Identity;
pub use settings::{Congestion, PeerAddress, QueueLimits, TransportSettings};
pub use tls::{Credentials, Expiry};

/// How urgent a frame is. Each class has its own queue and its own stream, so classes never wait for each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Class {
    /// Heartbeats, promises, rejections: small, and a delay can cause an election.
    Control,
    /// Accept and accepted: the commands themselves.
    Replication,
    /// Catch-up and snapshots: large, and not urgent.
    Bulk,
}

impl Class {
    /// All classes, most urgent first.
    pub const ALL: [Class; 3] = [Class::Control, Class::Replication, Class::Bulk];

    /// The class's name in metrics and logs.
    pub const fn name(self) -> &'static str {
        match self {
            Class::Control => "control",
            Class::Replication => "replication",
            Class::Bulk => "bulk",
        }
    }

    /// The class's place in [`Class::ALL`].
    const fn index(self) -> usize {
        match self {
            Class::Control => 0,
            Class::Replication => 1,
            Class::Bulk => 2,
        }
    }

    /// The class's QUIC stream priority: a higher one is sent first.
    const fn priority(self) -> i32 {
        match self {
            Class::Control => 2,
            Class::Replication => 1,
            Class::Bulk => 0,
        }
    }
}

/// Frames that arrived together, in the order their sender sent them.
///
/// A batch has the frames that one read of the stream has completed, so that a busy driver is woken once per read and
/// not per frame. Frames are slices of the read buffer: keeping one keeps up to 128 KiB of its neighbours alive.
#[derive(Clone, Debug)]
pub struct Inbound {
    /// The sender, from its certificate.
    pub from: NodeId,
    /// The class of the stream they came over.
    pub class: Class,
    /// The frames, oldest first; never empty.
    pub frames: Vec<Bytes>,
}

/// Receives the frames of peers.
pub trait Recipient: Clone + Send + Sync + 'static {
    /// Passes frames on when there is room for them. False: the receiver has ended.
    fn take(&self, inbound: Inbound) -> impl Future<Output = bool> + Send;
}

/// The channel's items may be another type that is made from frames.
impl<E: From<Inbound> + Send + 'static> Recipient for mpsc::Sender<E> {
    async fn take(&self, inbound: Inbound) -> bool {
        self.send(inbound.into()).await.is_ok()
    }
}
