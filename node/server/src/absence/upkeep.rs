//! The time of leaves, their ends (V5), and the news of them for logs and metrics.

use std::collections::BTreeSet;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use paxos::Slot;
use quorum::NodeId;
use status::Role;
use storage::machine::{Hearing, Leave, Leaves};
use tokio::time::sleep;
use tracing::info;

use super::{Absence, Refused, Sightings};

/// How often the list is looked at.
const ROUND: Duration = Duration::from_millis(250);

/// A node that has not been refused for this long waits no more.
const GIVEN_UP: Duration = Duration::from_secs(60);

impl Absence {
    /// Ends with the runtime.
    pub(crate) async fn keep(self: Arc<Self>) {
        let news = async {
            loop {
                self.note_start_before_snapshot();
                self.publish();
                sleep(ROUND).await;
            }
        };
        let ends = async {
            loop {
                // What fails is tried again in the next round.
                let _ = self.end_what_is_over().await;
                sleep(ROUND).await;
            }
        };
        tokio::join!(news, ends);
    }

    /// A first read waits for the whole snapshot. A leave that is granted meanwhile is for a stop that is yet to come, and must outlast it.
    fn note_start_before_snapshot(&self) {
        let status = self.logs.default.status();
        if status.catching_up.is_some() && status.is_led() {
            self.begun.get_or_init(|| Slot(status.known_chosen));
        }
    }

    async fn end_what_is_over(&self) -> Result<(), Refused> {
        if self.begun.get().is_none() {
            return self.current().await.map(drop);
        }
        let leaves = self.known().unwrap_or_default();
        let status = self.logs.default.status();
        for (node, leave) in leaves.nodes.iter().filter(|_| status.role == Role::Leader) {
            if status.member(node.0).is_none() {
                self.end(leaves.end(*node), "the node is no member any more").await?;
            } else if self.left(*node, leave).is_zero() {
                self.end(leaves.end(*node), "its time is over").await?;
            }
        }
        let back = self.used_leave(&leaves);
        if back.is_none() {
            return Ok(());
        }
        let hearings = self.logs.hear_all().await;
        match self.logs.first_without_own_vote(&hearings) {
            None => self.end(back, "the node is back").await?,
            Some(Hearing { log, .. }) => {
                if self.times().awaited_log.replace(log.clone()).as_ref() != Some(log) {
                    info!(
                        keyspace = log,
                        "the leave of this node goes on until it votes in every keyspace"
                    );
                }
            }
        }
        Ok(())
    }

    /// The remaining time of a leave, counted from when this process learned of it.
    pub(super) fn left(&self, node: NodeId, leave: &Leave) -> Duration {
        let mut times = self.times();
        let learned = times.learned.entry(node).or_insert((0, Instant::now()));
        if learned.0 < leave.granted {
            *learned = (leave.granted, Instant::now());
        }
        Duration::from_secs(leave.seconds).saturating_sub(learned.1.elapsed())
    }

    /// Notes the answer to a request for leave.
    pub(super) fn note_answer(&self, node: NodeId, is_granted: bool) {
        let (refused, now) = (&mut self.times().refused, Instant::now());
        if is_granted {
            refused.remove(&node);
        } else {
            refused.entry(node).or_insert((now, now)).1 = now;
        }
    }

    /// Starts the clocks of new leaves, and tells logs and metrics of the list.
    pub(super) fn publish(&self) {
        let Some(leaves) = self.known() else { return };
        for (node, leave) in &leaves.nodes {
            self.left(*node, leave);
        }
        let nodes: BTreeSet<NodeId> = leaves.nodes.keys().copied().collect();
        self.on_leave
            .send_if_modified(|told| std::mem::replace(told, nodes.clone()) != nodes);
        self.metrics.update(&leaves, self.longest_wait(&leaves));
    }

    /// Forgets the nodes that neither have leave nor wait for it.
    fn longest_wait(&self, leaves: &Leaves) -> Duration {
        let mut times = self.times();
        times.learned.retain(|node, _| leaves.nodes.contains_key(node));
        times.refused.retain(|_, (_, last)| last.elapsed() < GIVEN_UP);
        let waits = times.refused.values().map(|(first, last)| *last - *first);
        waits.max().unwrap_or_default()
    }

    fn times(&self) -> MutexGuard<'_, Sightings> {
        self.times.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
