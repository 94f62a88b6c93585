//! # Maintenance permits: a node gets permission before it stops (rules V1 to V6)
//!
//! ```text
//! POST /v1/maintenance ─▶ read the permits ─▶ poll each log's voters ─▶ check quorums ─▶ propose in default
//!                               ▲                                                              │
//!                               └────────────── the permits changed meanwhile (V4) ◀───────────┘
//! ```
//!
//! Any node can handle a request for any node. The `storage` crate implements the list of permits and the quorum check;
//! this module does the network queries and the timing.
//!
//! * `cluster_logs`: polls the leaders
//! * `expiry`: ends permits, and publishes them to the logs
//! * [`routes`]: the HTTP routes under `/v1/maintenance`

mod cluster_logs;
mod expiry;
pub mod routes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use engine::metrics::MaintenanceMetrics;
use engine::peer_versions::{self, VersionError};
use paxos::Slot;
use quorum::NodeId;
use storage::machine::{Command, MaintenancePermits, PermitChange, PermitKind, Reply};
use tokio::sync::watch;
use tracing::{info, warn};
use transport::wire::MAINTENANCE_SINCE;

use crate::cluster_logs::{ClusterLogs, LEADER_TIMEOUT};
pub(crate) use cluster_logs::MissingQuorumError;

/// How often a request is retried when other requests change the list of permits concurrently.
const MAX_ATTEMPTS: usize = 5;

/// Grants and ends the cluster's maintenance permits on this node.
pub(crate) struct MaintenanceManager {
    logs: ClusterLogs,
    /// The log position at which this process started (V5). It is the slot of the process's first linearizable read, or
    /// the end of the chosen prefix when the process began to fetch a snapshot.
    start_slot: OnceLock<Slot>,
    times: Mutex<PermitTimers>,
    /// Publishes the nodes in maintenance to every log of this node (V6).
    in_maintenance: watch::Sender<BTreeSet<NodeId>>,
    metrics: MaintenanceMetrics,
}

#[derive(Default)]
struct PermitTimers {
    /// For each permit, the slot in which it was granted and when this process learned of it.
    learned: BTreeMap<NodeId, (u64, Instant)>,
    /// The nodes whose requests this node keeps rejecting, with the times of the first and the last rejection.
    refused: BTreeMap<NodeId, (Instant, Instant)>,
    /// The last log that was reported to be keeping this node's permit active, because this node does not vote in it
    /// yet.
    awaited_log: Option<String>,
}

/// The reason why a maintenance request is rejected.
#[derive(Debug)]
enum PermitError {
    /// The request is invalid.
    Invalid(String),
    /// No member has that name.
    UnknownNode(String),
    /// A member's build may not be able to read the list of permits.
    Unsupported(VersionError),
    /// The same request may succeed later.
    Unavailable(String),
}

/// The next step in handling a request for a permit.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum GrantStep {
    /// End the node's permit for an earlier stop, and start over.
    EndUsedPermit(PermitChange),
    /// Grant the permit if every log keeps its quorums without the node.
    CheckQuorums,
    /// Grant the permit without a check.
    Grant,
}

impl GrantStep {
    /// Decides the next step. `own_start` is the start slot of this process if the request is for this node, and `None`
    /// otherwise.
    fn next(leaves: &MaintenancePermits, node: NodeId, kind: PermitKind, own_start: Option<Slot>) -> GrantStep {
        match own_start.and_then(|start| leaves.end_after_restart(node, start)) {
            Some(end) => GrantStep::EndUsedPermit(end),
            None if leaves.needs_check(node, kind) => GrantStep::CheckQuorums,
            None => GrantStep::Grant,
        }
    }
}

impl MaintenanceManager {
    pub(crate) fn new(
        logs: ClusterLogs,
        in_maintenance: watch::Sender<BTreeSet<NodeId>>,
        metrics: MaintenanceMetrics,
    ) -> MaintenanceManager {
        MaintenanceManager {
            logs,
            start_slot: OnceLock::new(),
            times: Mutex::default(),
            in_maintenance,
            metrics,
        }
    }

    /// Grants or renews a permit for `node`.
    async fn grant(&self, node: NodeId, seconds: u64, kind: PermitKind) -> Result<(), PermitError> {
        if self.cached_permits().is_none_or(|leaves| leaves.version == 0) {
            peer_versions::check(&self.logs.default.status(), MAINTENANCE_SINCE, "maintenance permits")
                .map_err(PermitError::Unsupported)?;
        }
        let granted = self.check_and_grant(node, seconds, kind).await;
        self.record_outcome(node, granted.is_ok());
        granted
    }

    async fn check_and_grant(&self, node: NodeId, seconds: u64, kind: PermitKind) -> Result<(), PermitError> {
        for _ in 0..MAX_ATTEMPTS {
            let leaves = self.read_permits().await?;
            let own_start = self.start_slot.get().copied().filter(|_| node == self.logs.me);
            let step = GrantStep::next(&leaves, node, kind, own_start);
            if let GrantStep::EndUsedPermit(used) = step {
                // The earlier stop is over, so its permit must not exempt this request from the quorum check.
                self.end(Some(used), "the node has restarted and requests a new permit")
                    .await?;
                continue;
            }
            if step == GrantStep::CheckQuorums
                && let Err(reason) = self.logs.check_can_spare(&leaves, node).await
            {
                // V5: withdraw any earlier permit of this node. Otherwise two nodes whose permits cannot be used would
                // block each other.
                self.end(leaves.end(node), "its renewal was rejected").await?;
                let withdrawn = if leaves.nodes.contains_key(&node) {
                    "; its earlier maintenance permit is withdrawn"
                } else {
                    ""
                };
                return Err(PermitError::Unavailable(format!("{reason}{withdrawn}")));
            }
            if self.propose(leaves.grant(node, seconds, kind)).await? {
                match kind {
                    PermitKind::Forced => {
                        warn!(%node, seconds, "maintenance permit forced without a quorum check")
                    }
                    _ => info!(%node, seconds, ?kind, "maintenance permit granted"),
                }
                return Ok(());
            }
        }
        Err(PermitError::Unavailable(
            "other nodes are requesting permits at the same time".to_owned(),
        ))
    }

    /// Returns the command that ends this node's permit if the permit is used up, which means that the node has
    /// restarted since it was granted (V5).
    fn end_used_permit(&self, leaves: &MaintenancePermits) -> Option<PermitChange> {
        leaves.end_after_restart(self.logs.me, *self.start_slot.get()?)
    }

    async fn end(&self, end: Option<PermitChange>, reason: &str) -> Result<(), PermitError> {
        if let Some(end @ PermitChange::End { node, .. }) = end
            && self.propose(end).await?
        {
            info!(%node, reason, "maintenance permit ended");
        }
        Ok(())
    }

    /// Proposes a change to the permits, and returns whether it took effect.
    async fn propose(&self, change: PermitChange) -> Result<bool, PermitError> {
        let applied = self
            .logs
            .default
            .propose(Command::Leave(change).encode(), LEADER_TIMEOUT);
        let applied = applied.await.map_err(default_unavailable)?;
        // Publish at once: a node that got its permit transfers leadership next, and must know which other nodes are in
        // maintenance.
        self.publish();
        Ok(applied.result == Ok(Reply::Leave { changed: true }))
    }

    /// Returns this node's copy of the permits, which may be stale. Returns `None` while no complete state is open.
    fn cached_permits(&self) -> Option<Arc<MaintenancePermits>> {
        self.logs.state.permits()
    }

    /// Reads the permits linearizably, so that they include every acknowledged change.
    async fn read_permits(&self) -> Result<Arc<MaintenancePermits>, PermitError> {
        let slot = self.logs.default.read_barrier(LEADER_TIMEOUT).await;
        let slot = slot.map_err(default_unavailable)?;
        self.start_slot.get_or_init(|| slot);
        self.publish();
        self.cached_permits().ok_or_else(permits_unknown)
    }
}

fn permits_unknown() -> PermitError {
    PermitError::Unavailable("this node does not know the maintenance permits until it has caught up".to_owned())
}

fn default_unavailable(failure: engine::requests::RequestError) -> PermitError {
    PermitError::Unavailable(format!(
        "the keyspace default, which stores the maintenance permits, is unavailable ({failure})"
    ))
}

#[cfg(test)]
mod tests {
    use storage::machine::MaintenancePermit;

    use super::*;

    #[test]
    fn a_used_permit_is_checked_again_when_it_is_renewed() {
        let (node, granted, kind) = (NodeId(1), 5, PermitKind::Taken);
        let mut leaves = MaintenancePermits::default();
        leaves.nodes.insert(
            node,
            MaintenancePermit {
                granted,
                seconds: 60,
                kind,
            },
        );
        let renew = |leaves: &MaintenancePermits, start| GrantStep::next(leaves, node, kind, Some(Slot(start)));

        // This process got the permit and has not stopped yet.
        assert_eq!(renew(&leaves, granted - 1), GrantStep::Grant);

        // The node has restarted since it got the permit.
        let end = PermitChange::End { node, granted };
        assert_eq!(renew(&leaves, granted + 1), GrantStep::EndUsedPermit(end));
        leaves.nodes.clear();
        assert_eq!(renew(&leaves, granted + 1), GrantStep::CheckQuorums);
    }
}
