//! The background task that ends expired and used maintenance permits (V5), and publishes the active permits to the
//! logs and the metrics.

use std::collections::BTreeSet;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use paxos::Slot;
use quorum::NodeId;
use status::Role;
use storage::machine::{LogAvailability, MaintenancePermit, MaintenancePermits};
use tokio::time::sleep;
use tracing::info;

use super::{MaintenanceManager, PermitError, PermitTimers};

/// How often the permits are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A node no longer counts as waiting for a permit after this long without a rejected request.
const WAITER_TIMEOUT: Duration = Duration::from_secs(60);

impl MaintenanceManager {
    /// Runs until the runtime shuts down.
    pub(crate) async fn run(self: Arc<Self>) {
        let news = async {
            loop {
                self.note_start_before_snapshot();
                self.publish();
                sleep(POLL_INTERVAL).await;
            }
        };
        let ends = async {
            loop {
                // A failed step is retried in the next iteration.
                let _ = self.end_finished_permits().await;
                sleep(POLL_INTERVAL).await;
            }
        };
        tokio::join!(news, ends);
    }

    /// Records the start slot early if this process begins by fetching a snapshot. Normally the first linearizable read
    /// sets the start slot, but that read would wait for the whole transfer. A permit granted during the transfer would
    /// then appear to predate this process, and be ended as already used.
    fn note_start_before_snapshot(&self) {
        let status = self.logs.default.status();
        if status.catching_up.is_some() && status.has_healthy_leader() {
            self.start_slot.get_or_init(|| Slot(status.known_chosen));
        }
    }

    async fn end_finished_permits(&self) -> Result<(), PermitError> {
        if self.start_slot.get().is_none() {
            return self.read_permits().await.map(drop);
        }
        let leaves = self.cached_permits().unwrap_or_default();
        let status = self.logs.default.status();
        for (node, leave) in leaves.nodes.iter().filter(|_| status.role == Role::Leader) {
            if status.member(node.0).is_none() {
                self.end(leaves.end(*node), "the node is no longer a member").await?;
            } else if self.remaining(*node, leave).is_zero() {
                self.end(leaves.end(*node), "the permit expired").await?;
            }
        }
        let back = self.end_used_permit(&leaves);
        if back.is_none() {
            return Ok(());
        }
        let hearings = self.logs.poll_all().await;
        match self.logs.first_without_own_vote(&hearings) {
            None => self.end(back, "the node is back").await?,
            Some(LogAvailability { log, .. }) => {
                if self.times().awaited_log.replace(log.clone()).as_ref() != Some(log) {
                    info!(
                        keyspace = log,
                        "maintenance permit stays active until this node votes in every keyspace"
                    );
                }
            }
        }
        Ok(())
    }

    /// Returns the remaining time of a permit, counted from when this process learned of it.
    pub(super) fn remaining(&self, node: NodeId, leave: &MaintenancePermit) -> Duration {
        let mut times = self.times();
        let learned = times.learned.entry(node).or_insert((0, Instant::now()));
        if learned.0 < leave.granted {
            *learned = (leave.granted, Instant::now());
        }
        Duration::from_secs(leave.seconds).saturating_sub(learned.1.elapsed())
    }

    /// Records whether a request for a permit was granted, for the wait metric.
    pub(super) fn record_outcome(&self, node: NodeId, is_granted: bool) {
        let (refused, now) = (&mut self.times().refused, Instant::now());
        if is_granted {
            refused.remove(&node);
        } else {
            refused.entry(node).or_insert((now, now)).1 = now;
        }
    }

    /// Starts the timers of new permits, and publishes the permits to the logs and the metrics.
    pub(super) fn publish(&self) {
        let Some(leaves) = self.cached_permits() else { return };
        for (node, leave) in &leaves.nodes {
            self.remaining(*node, leave);
        }
        let nodes: BTreeSet<NodeId> = leaves.nodes.keys().copied().collect();
        self.in_maintenance
            .send_if_modified(|told| std::mem::replace(told, nodes.clone()) != nodes);
        self.metrics.update(&leaves, self.longest_wait(&leaves));
    }

    /// Returns the longest current wait for a permit. Also forgets the nodes that neither have a permit nor wait for
    /// one.
    fn longest_wait(&self, leaves: &MaintenancePermits) -> Duration {
        let mut times = self.times();
        times.learned.retain(|node, _| leaves.nodes.contains_key(node));
        times.refused.retain(|_, (_, last)| last.elapsed() < WAITER_TIMEOUT);
        let waits = times.refused.values().map(|(first, last)| *last - *first);
        waits.max().unwrap_or_default()
    }

    fn times(&self) -> MutexGuard<'_, PermitTimers> {
        self.times.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
