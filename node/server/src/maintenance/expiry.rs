//! The background task that ends expired and used maintenance permits (V5), and publishes the active permits to the
//! logs and the metrics.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use control::permits::{EndReason, ReturnDecision, decide_return, may_hold};
use paxos::Slot;
use quorum::NodeId;
use status::Role;
use storage::machine::MaintenancePermit;
use tokio::time::sleep;
use tracing::info;

use super::{MaintenanceManager, PermitError};

/// How often the permits are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A node no longer counts as waiting for a permit after this long without a rejected request.
const WAITER_TIMEOUT: Duration = Duration::from_secs(60);

impl MaintenanceManager {
    /// Runs until the runtime shuts down.
    pub(crate) async fn run(self: Arc<Self>) {
        let publishing = async {
            loop {
                self.note_start_before_snapshot();
                self.publish();
                sleep(POLL_INTERVAL).await;
            }
        };
        let ending = async {
            let mut reported = None;
            loop {
                // A failed step is retried in the next iteration.
                let _ = self.end_finished_permits(&mut reported).await;
                sleep(POLL_INTERVAL).await;
            }
        };
        tokio::join!(publishing, ending);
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

    /// `reported` is the keyspace that was last logged as keeping this node's permit active.
    async fn end_finished_permits(&self, reported: &mut Option<String>) -> Result<(), PermitError> {
        let Some(start_slot) = self.start_slot.get().copied() else {
            return self.read_permits().await.map(drop);
        };
        let (permits, status) = (self.cached_permits()?, self.logs.default.status());
        if status.role == Role::Leader {
            let expired = self
                .timers
                .lock()
                .expired(self.clock.now(), &permits, |node| status.member(node).is_some());
            for (change, reason) in expired {
                self.end(change, reason).await?;
            }
        }
        // A poll wakes every keyspace, so it is made only for a permit that could end.
        if permits.end_after_restart(self.logs.me, start_slot).is_none() {
            return Ok(());
        }
        let view = self.logs.view_of(|row| may_hold(row, self.logs.me)).await?;
        match decide_return(&view, self.logs.me, start_slot) {
            Some(ReturnDecision::End(change)) => self.end(change, EndReason::Returned).await?,
            Some(ReturnDecision::Wait(keyspace)) if reported.as_ref() != Some(&keyspace) => {
                info!(
                    keyspace,
                    "maintenance permit stays active until this node votes in every keyspace"
                );
                *reported = Some(keyspace);
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns the remaining time of a permit, counted from when this process learned of it.
    pub(crate) fn remaining(&self, node: NodeId, permit: &MaintenancePermit) -> Duration {
        self.timers.lock().remaining(self.clock.now(), node, permit)
    }

    /// Records whether a request for a permit was granted, for the wait metric.
    pub(super) fn record_outcome(&self, node: NodeId, is_granted: bool) {
        let (mut rejections, now) = (self.rejections.lock(), self.clock.now());
        if is_granted {
            rejections.remove(&node);
        } else {
            rejections.entry(node).or_insert((now, now)).1 = now;
        }
    }

    /// Starts the timers of new permits, and publishes the permits to the logs and the metrics.
    pub(super) fn publish(&self) {
        // The lock is held throughout, so that a concurrent call cannot publish an older list afterwards.
        let mut timers = self.timers.lock();
        let Ok(permits) = self.cached_permits() else { return };
        timers.observe(self.clock.now(), &permits);
        let nodes: BTreeSet<NodeId> = permits.nodes.keys().copied().collect();
        self.in_maintenance
            .send_if_modified(|published| std::mem::replace(published, nodes.clone()) != nodes);
        self.metrics.update(&permits, self.longest_wait());
    }

    /// Returns the longest current wait for a permit, and forgets the nodes that no longer wait.
    fn longest_wait(&self) -> Duration {
        let (mut rejections, now) = (self.rejections.lock(), self.clock.now());
        rejections.retain(|_, (_, last)| now.since(*last) < WAITER_TIMEOUT);
        let waits = rejections.values().map(|(first, last)| last.since(*first));
        waits.max().unwrap_or_default()
    }
}
