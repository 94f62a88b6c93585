//! The calls that archivers make to other nodes. The crate `server` implements them.

use std::pin::Pin;

use quorum::NodeId;
use status::NodeStatus;

use crate::clock_check::ClockSample;
use crate::relay::messages::{RelayRequest, RelayResponse};

/// A future that a trait object can return.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Calls the other members of a log. `log` is the status of this node's replica.
pub trait PeerClient: Send + Sync {
    /// Reads the wall clocks of the members that respond.
    fn read_clocks(&self, log: &NodeStatus) -> BoxFuture<'_, Vec<ClockSample>>;

    /// Returns the members that can answer [`PeerClient::call_relay`].
    fn relay_peers(&self, log: &NodeStatus) -> Vec<NodeId>;

    /// Calls the archiver of a member. Returns `None` if there is no response.
    fn call_relay(&self, log: &NodeStatus, node: NodeId, request: RelayRequest)
    -> BoxFuture<'_, Option<RelayResponse>>;
}
