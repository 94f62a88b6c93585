//! The settings of a transport.

use std::{net::SocketAddr, time::Duration};

use control::host_silence::ProbeTiming;
use quorum::NodeId;

use super::{
    Credentials, Identity, InvalidSettingError, TransportError,
    frames::MAX_FRAME,
    wire::{self, VersionRange},
};

/// A peer's address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerAddress {
    /// The peer's number in the cluster.
    pub node: NodeId,
    /// `host:port`. A DNS name is resolved at every attempt to connect, so a pod may move.
    pub address: String,
}

/// Congestion control for connections to peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CongestionControl {
    /// Adjusts the window to the path's measured delivery rate, and ignores isolated losses.
    Rate,
    /// Reduces the window after each loss, like most TCP connections.
    Cubic,
}

/// Whether a node uses and forwards detours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DetourMode {
    /// The node takes no part in any detour.
    Off,
    /// A keyspace's frames pass only the keyspace's own members.
    On,
    /// All frames from this node may pass any member, even outside a keyspace's placement.
    Anywhere,
}

/// A window that is enough for 1 Gbit/s at a round trip of 250 ms.
pub(super) const DEFAULT_STREAM_WINDOW: u32 = 32 << 20;

/// The limits of a send queue. The queue is full when either limit is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueLimits {
    /// At most this many frames.
    pub frames: usize,
    /// At most this many bytes of payload.
    pub bytes: usize,
}

/// The checked settings of a transport.
#[derive(Clone, Debug)]
pub struct TransportSettings {
    /// The UDP address to listen on and to dial from. Port 0 picks a free one.
    pub listen: SocketAddr,
    /// This node's identity; must match its certificate.
    pub identity: Identity,
    /// A random number that identifies this process. After a restart, peers see the new number and dial this node again
    /// immediately.
    pub incarnation: u64,
    /// The cluster id on the wire. Nodes reject peers with a different id, even if the cluster name and the CA match.
    pub cluster_id: u64,
    /// The certificate, key and CA certificates.
    pub credentials: Credentials,
    /// The other nodes. An entry for this node itself is ignored.
    pub peers: Vec<PeerAddress>,
    /// The limits of a peer's control queue.
    pub control: QueueLimits,
    /// The limits of a peer's replication queue.
    pub replication: QueueLimits,
    /// The limits of a peer's bulk queue.
    pub bulk: QueueLimits,
    /// The flow-control window of a stream, which limits the bytes that QUIC buffers at both ends.
    pub stream_window: u32,
    /// Whether only [calls](super::Transport::call) are accepted, so that other nodes do not mistake this process for a
    /// running member.
    pub calls_only: bool,
    /// The longest frame, in bytes of payload, that is sent or accepted.
    pub max_frame: usize,
    /// Congestion control for connections to peers.
    pub congestion: CongestionControl,
    /// Whether this node uses and forwards detours.
    pub detours: DetourMode,
    /// The timing of the probes of watched peers' hosts, or `None` to send none.
    pub host_probes: Option<ProbeTiming>,
    /// A connection is closed if nothing arrives on it for this long.
    pub idle_timeout: Duration,
    /// The interval at which the dialling side sends keep-alives. It should be well below a third of `idle_timeout`.
    pub keep_alive: Duration,
    /// The minimum backoff before dialling again. The backoff doubles with every failure.
    pub backoff_min: Duration,
    /// The maximum backoff before dialling again.
    pub backoff_max: Duration,
    /// The supported wire versions: those of this build, except in tests.
    pub wire_versions: VersionRange,
}

impl TransportSettings {
    /// Returns settings with the default limits. Per peer, the control queue holds 4 Ki frames or 8 MiB, the
    /// replication queue 64 Ki frames or 64 MiB, and the bulk queue 4 Ki frames or 64 MiB. Frames have up to 16 MiB,
    /// the idle timeout is 5 s, and the backoff is 50 ms to 2 s.
    pub fn new(
        listen: SocketAddr,
        identity: Identity,
        incarnation: u64,
        cluster_id: u64,
        credentials: Credentials,
        peers: Vec<PeerAddress>,
    ) -> Self {
        Self {
            listen,
            identity,
            incarnation,
            cluster_id,
            credentials,
            peers,
            control: QueueLimits {
                frames: 4 << 10,
                bytes: 8 << 20,
            },
            replication: QueueLimits {
                frames: 64 << 10,
                bytes: 64 << 20,
            },
            bulk: QueueLimits {
                frames: 4 << 10,
                bytes: 64 << 20,
            },
            stream_window: DEFAULT_STREAM_WINDOW,
            calls_only: false,
            max_frame: MAX_FRAME,
            congestion: CongestionControl::Rate,
            detours: DetourMode::On,
            host_probes: None,
            idle_timeout: Duration::from_secs(5),
            keep_alive: Duration::from_secs(1),
            backoff_min: Duration::from_millis(50),
            backoff_max: Duration::from_secs(2),
            wire_versions: wire::VERSIONS,
        }
    }

    /// Lowers the size of each send queue and each stream window to at most `bytes`.
    pub fn limit_buffers(&mut self, bytes: usize) {
        for queue in [&mut self.control, &mut self.replication, &mut self.bulk] {
            queue.bytes = queue.bytes.min(bytes);
        }
        self.stream_window = self.stream_window.min(u32::try_from(bytes).unwrap_or(u32::MAX));
    }

    /// Checks that the certificate is this node's, matches its key, and would be accepted by peers with the same CAs.
    pub fn check_credentials(&self) -> Result<(), TransportError> {
        self.check_identity(&self.credentials)?;
        self.credentials.server()?;
        self.credentials.verify_chain()
    }

    /// Checks that these credentials contain this node's identity.
    pub(super) fn check_identity(&self, credentials: &Credentials) -> Result<(), TransportError> {
        let found = credentials.identity()?;
        // Like the peers, ignore the region, which an administrator may have changed since the certificate was issued.
        if (&found.cluster, found.node) == (&self.identity.cluster, self.identity.node) {
            return Ok(());
        }
        Err(TransportError::NotOurCertificate {
            found: found.to_string(),
            expected: self.identity.to_string(),
        })
    }

    /// Validates the settings, and returns the first error.
    pub(super) fn check(&self) -> Result<(), TransportError> {
        let invalid = |error| Err(TransportError::Settings(error));
        if self.max_frame == 0 || self.max_frame > MAX_FRAME {
            return invalid(InvalidSettingError::MaxFrame(self.max_frame));
        }
        if self.keep_alive.is_zero() || self.keep_alive * 3 > self.idle_timeout {
            return invalid(InvalidSettingError::KeepAlive(self.keep_alive, self.idle_timeout));
        }
        if self.idle_timeout > Duration::from_secs(600) {
            return invalid(InvalidSettingError::IdleTimeout(self.idle_timeout));
        }
        if self.backoff_min.is_zero() || self.backoff_min > self.backoff_max {
            return invalid(InvalidSettingError::Backoff(self.backoff_min, self.backoff_max));
        }
        for (name, limits) in [
            ("control", self.control),
            ("replication", self.replication),
            ("bulk", self.bulk),
        ] {
            if limits.frames == 0 || limits.bytes == 0 {
                return invalid(InvalidSettingError::QueueLimits(name));
            }
        }
        let mut seen = std::collections::BTreeSet::new();
        for peer in &self.peers {
            if !seen.insert(peer.node) {
                return invalid(InvalidSettingError::DuplicatePeer(peer.node));
            }
        }
        Ok(())
    }
}
