//! The parts that all logs of a node share.

use std::collections::BTreeSet;
use std::sync::Arc;

use archiver::ArchiverRuntime;
use base::clock::Clock;
use engine::comparison::HashResources;
use engine::driver::{NodePeers, UnmeasuredBytes};
use engine::peer_versions::PeerVersions;
use engine::slow_writes::SlowWrites;
use quorum::NodeId;
use storage::memory::MemoryBudget;
use tokio::sync::{Semaphore, watch};
use transport::Transport;

use super::{BackgroundPools, DefaultLog, FrameRouter};
use crate::recovery_state::RecoveryState;

/// The parts that exist once per node and are shared by all its logs. Cheap to clone.
#[derive(Clone)]
pub struct NodeParts {
    /// The node's clock.
    pub clock: Clock,
    /// The memory that the caches and write buffers of all logs share.
    pub memory: MemoryBudget,
    /// The disk space that the logs are about to take from the reserve.
    pub unmeasured_bytes: UnmeasuredBytes,
    /// The connections to peers.
    pub transport: Transport,
    /// The peers of all logs.
    pub peers: NodePeers,
    /// The explanations of the slow writes of all logs.
    pub slow_writes: SlowWrites,
    /// The wire versions of the peers.
    pub peer_versions: PeerVersions,
    /// Routes frames from peers to their logs.
    pub frame_router: FrameRouter,
    /// Runs the periodic background work of all logs.
    pub pools: BackgroundPools,
    /// What the hashes of all logs share.
    pub hashes: HashResources,
    /// Runs the continuous backup of each log.
    pub archivers: Arc<ArchiverRuntime>,
    /// Seals logs during a recovery from a lost quorum.
    pub(crate) recovery: Arc<RecoveryState>,
    /// Whether the node is being drained.
    pub draining: watch::Receiver<bool>,
    /// The nodes in maintenance.
    pub in_maintenance: watch::Receiver<BTreeSet<NodeId>>,
    /// Limits how many logs change their quorum system for a survival goal at the same time.
    pub goal_changes: Arc<Semaphore>,
    /// This node's replica of `default`; `None` for that log itself.
    pub default: Option<DefaultLog>,
    /// Becomes true when clients must disconnect.
    pub shut: watch::Receiver<bool>,
    /// Becomes true when the node is about to stop.
    pub stopping: watch::Receiver<bool>,
}
