//! The archiver's interface to a replica of a log and to the node's clocks, which the seeded test simulates.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use control::recovery::Participant;
use engine::current_state::StateHandle;
use engine::requests::RequestHandle;
use engine::steady_clock::ClockReading;
use paxos::{Slot, Value};
use quorum::NodeId;
use status::{NodeStatus, Role};
use storage::journal::{Journal, LoadError};
use storage::machine::Keyspaces;
use tokio::sync::{mpsc, watch};

use super::base_snapshot::{self, ReaderMessage};
use super::clock_check::ClockSample;
use super::error::ArchiverError;
use super::peer_client::{BoxFuture, PeerClient};
use super::source::LogSource;
use crate::relay::messages::{RelayRequest, RelayResponse};

/// The bytes that are read from the journal at a time.
const PAGE_BYTES: usize = 256 << 10;
/// The timeout of a query to the leader.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// One node's replica of a log.
pub(super) trait Replica: Send + Sync {
    fn clocks(&self) -> ClockReading;

    /// Reads the wall clocks of the other members that respond.
    fn read_member_clocks(&self) -> BoxFuture<'_, Vec<ClockSample>>;

    /// Returns the other members that can answer [`Replica::call_relay`].
    fn relay_peers(&self) -> Vec<NodeId>;

    /// Calls an archiver on another member. Returns `None` if there is no response.
    fn call_relay(&self, node: NodeId, request: RelayRequest) -> BoxFuture<'_, Option<RelayResponse>>;

    fn status(&self) -> Arc<NodeStatus>;

    fn applied(&self) -> Slot;

    /// Returns the catalogue, or `None` while no complete state is open.
    fn keyspaces(&self) -> Option<Arc<Keyspaces>>;

    /// Returns the IDs of the cluster's recoveries that may have lost writes, oldest first.
    fn lossy_recoveries(&self) -> Vec<u64>;

    /// Returns whether the cluster's last recovery has found that the log with this ID has lost nothing.
    fn is_spared(&self, log: u64) -> bool;

    /// Reads some applied slots from `from` on, but none after `to`. Blocks.
    fn load(&self, from: Slot, to: Slot) -> Result<Vec<Value>, ArchiverError>;

    /// Starts to encode the state as a base. That ends when the receiver is dropped.
    fn read_state(&self, source: &LogSource) -> Result<mpsc::Receiver<ReaderMessage>, ArchiverError>;

    fn wait_for_recovery(&self) -> BoxFuture<'_, ()>;

    /// Waits until this node does not lead.
    fn wait_for_step_down(&self) -> BoxFuture<'_, ()>;

    /// Waits until this node has applied every slot that any node had applied before the call.
    fn catch_up(&self) -> BoxFuture<'_, Result<(), ArchiverError>>;

    fn propose(&self, command: Bytes) -> BoxFuture<'_, Result<(), ArchiverError>>;

    fn query_leader(&self, query: Bytes) -> BoxFuture<'_, Option<Bytes>>;
}

/// The replica in a running node.
pub(super) struct NodeReplica {
    pub(super) requests: RequestHandle,
    pub(super) state: Arc<StateHandle>,
    /// A weak reference, so that a slow archiver does not keep a stopped log open.
    pub(super) journal: Weak<Journal>,
    pub(super) peers: Arc<dyn PeerClient>,
    pub(super) recovery: watch::Receiver<Participant>,
    pub(super) timeout: Duration,
}

impl Replica for NodeReplica {
    fn clocks(&self) -> ClockReading {
        ClockReading::now()
    }

    // The archive must not stop for silent members, so their clocks are left out. The next check asks them again.
    fn read_member_clocks(&self) -> BoxFuture<'_, Vec<ClockSample>> {
        self.peers.read_clocks(&self.status())
    }

    fn relay_peers(&self) -> Vec<NodeId> {
        self.peers.relay_peers(&self.status())
    }

    fn call_relay(&self, node: NodeId, request: RelayRequest) -> BoxFuture<'_, Option<RelayResponse>> {
        self.peers.call_relay(&self.status(), node, request)
    }

    fn status(&self) -> Arc<NodeStatus> {
        self.requests.status()
    }

    fn applied(&self) -> Slot {
        self.state.applied()
    }

    fn keyspaces(&self) -> Option<Arc<Keyspaces>> {
        self.state.keyspaces()
    }

    fn lossy_recoveries(&self) -> Vec<u64> {
        let participant = self.recovery.borrow();
        participant
            .record()
            .map_or_else(Vec::new, |record| record.lossy.clone())
    }

    fn is_spared(&self, log: u64) -> bool {
        let participant = self.recovery.borrow();
        let found = participant.record().and_then(|record| record.logs.get(&log));
        found.is_some_and(|log| log.verdict.risk().is_none())
    }

    fn load(&self, from: Slot, to: Slot) -> Result<Vec<Value>, ArchiverError> {
        let journal = self.journal.upgrade().ok_or(ArchiverError::Interrupted)?;
        // The journal trims with a delay. Until then, the slots that an installed snapshot covers may still have values
        // that were never chosen (C3).
        if from.0 <= self.requests.status().trimmed {
            return Err(LoadError::Missing { slot: from }.into());
        }
        Ok(journal.load(from, to, PAGE_BYTES)?)
    }

    fn read_state(&self, source: &LogSource) -> Result<mpsc::Receiver<ReaderMessage>, ArchiverError> {
        base_snapshot::start_reader(source.clone(), self.state.clone())
    }

    fn wait_for_recovery(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.requests.wait_for_status(|status| status.recovered))
    }

    fn wait_for_step_down(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.requests.wait_for_status(|status| status.role != Role::Leader))
    }

    fn catch_up(&self) -> BoxFuture<'_, Result<(), ArchiverError>> {
        Box::pin(async {
            self.requests.read_barrier(self.timeout).await?;
            if self.state.is_unavailable() {
                return Err(ArchiverError::Interrupted);
            }
            Ok(())
        })
    }

    fn propose(&self, command: Bytes) -> BoxFuture<'_, Result<(), ArchiverError>> {
        Box::pin(async {
            self.requests.propose(command, self.timeout).await?;
            Ok(())
        })
    }

    fn query_leader(&self, query: Bytes) -> BoxFuture<'_, Option<Bytes>> {
        Box::pin(async { self.requests.query_leader(query, QUERY_TIMEOUT).await.ok() })
    }
}
