//! The parts that all logs of a node share.

use std::collections::BTreeSet;

use base::clock::Clock;
use engine::builds::Builds;
use engine::driver::Neighbours;
use quorum::NodeId;
use tokio::sync::watch;
use transport::Transport;

use super::Switch;

/// What a node has once, for all its logs. Cheap to clone.
#[derive(Clone)]
pub struct NodeParts {
    /// The node's clock.
    pub clock: Clock,
    /// Talks to peers.
    pub transport: Transport,
    /// Its peers.
    pub neighbours: Neighbours,
    /// Their builds.
    pub builds: Builds,
    /// Where the frames of peers come out.
    pub switch: Switch,
    /// Whether the node is drained.
    pub draining: watch::Receiver<bool>,
    /// The nodes on leave.
    pub on_leave: watch::Receiver<BTreeSet<NodeId>>,
    /// Turns true when clients are to go.
    pub shut: watch::Receiver<bool>,
    /// Turns true when the node is about to stop.
    pub stopping: watch::Receiver<bool>,
}
