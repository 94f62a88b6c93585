//! Selects the peers to probe, and delivers the probes' hints that a peer has failed.

use std::{collections::BTreeMap, time::Duration};

use quorum::NodeId;
use tokio::sync::{broadcast, watch};
use tracing::info;

use super::metrics::PeerMetrics;

/// The number of hints that a [`FailureWatch`] buffers. It loses the oldest ones beyond that.
const HINT_CAPACITY: usize = 64;

/// A sign that a peer has failed. It may be false.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureHint {
    /// The peer's UDP port is closed, so its process has probably exited.
    PortClosed(NodeId),
    /// The peer's host does not respond, so its machine or its network has probably failed.
    HostSilent(NodeId),
}

/// A peer to probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WatchedPeer {
    /// The peer.
    pub node: NodeId,
    /// The peer sends this node a frame at least this often.
    pub heartbeat_interval: Duration,
}

/// The number of watches with each selection.
type Selections = BTreeMap<WatchedPeer, usize>;

/// Returns the shortest heartbeat interval with which `peer` is selected.
fn heartbeat_interval(selections: &Selections, peer: NodeId) -> Option<Duration> {
    let first = selections.keys().find(|watched| watched.node == peer)?;
    Some(first.heartbeat_interval)
}

/// Connects the probes of all peers with all watches.
#[derive(Clone, Debug)]
pub(super) struct FailureWatchers {
    selections: watch::Sender<Selections>,
    hints: broadcast::Sender<FailureHint>,
}

impl Default for FailureWatchers {
    fn default() -> FailureWatchers {
        FailureWatchers {
            selections: watch::Sender::default(),
            hints: broadcast::Sender::new(HINT_CAPACITY),
        }
    }
}

impl FailureWatchers {
    /// Logs and counts a hint, and passes it to all watches.
    pub(super) fn report(&self, hint: FailureHint, metrics: &PeerMetrics) {
        match hint {
            FailureHint::PortClosed(NodeId(peer)) => {
                info!(peer, "peer port is closed, its process has probably exited");
                metrics.port_closed.inc();
            }
            FailureHint::HostSilent(NodeId(peer)) => {
                info!(peer, "peer host is silent, its machine or network has probably failed");
                metrics.host_silent.inc();
            }
        }
        // An error means that there is no watch.
        let _ = self.hints.send(hint);
    }

    pub(super) fn subscribe(&self) -> FailureWatch {
        FailureWatch {
            watchers: self.clone(),
            hints: self.hints.subscribe(),
            selected: None,
        }
    }

    pub(super) fn is_selected(&self, peer: NodeId) -> bool {
        heartbeat_interval(&self.selections.borrow(), peer).is_some()
    }

    /// Waits until a watch selects `peer`, and returns its shortest heartbeat interval.
    pub(super) async fn wait_until_selected(&self, peer: NodeId) -> Duration {
        self.wait_for(|selections| heartbeat_interval(selections, peer)).await
    }

    pub(super) async fn wait_until_deselected(&self, peer: NodeId) {
        self.wait_for(|selections| heartbeat_interval(selections, peer).is_none().then_some(()))
            .await;
    }

    async fn wait_for<T>(&self, find: impl Fn(&Selections) -> Option<T>) -> T {
        let mut selections = self.selections.subscribe();
        loop {
            if let Some(found) = find(&selections.borrow_and_update()) {
                return found;
            }
            // `self` holds the sender, so this cannot fail.
            let _ = selections.changed().await;
        }
    }
}

/// Receives hints that peers have failed.
#[derive(Debug)]
pub struct FailureWatch {
    watchers: FailureWatchers,
    hints: broadcast::Receiver<FailureHint>,
    selected: Option<WatchedPeer>,
}

impl FailureWatch {
    /// Selects the peer to probe. Watches that select the same peer share its probes.
    pub fn select(&mut self, peer: Option<WatchedPeer>) {
        let previous = std::mem::replace(&mut self.selected, peer);
        if previous == peer {
            return;
        }
        self.watchers.selections.send_modify(|counts| {
            if let Some(count) = previous.and_then(|previous| counts.get_mut(&previous)) {
                *count -= 1;
            }
            if let Some(peer) = peer {
                *counts.entry(peer).or_default() += 1;
            }
            counts.retain(|_, count| *count > 0);
        });
    }

    /// Waits for the next hint, which need not concern the selected peer. Safe to cancel.
    pub async fn next(&mut self) -> FailureHint {
        loop {
            // This watch holds a sender, so the only possible error is that old hints were lost.
            if let Ok(hint) = self.hints.recv().await {
                return hint;
            }
        }
    }
}

impl Drop for FailureWatch {
    fn drop(&mut self) {
        self.select(None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_is_probed_with_its_shortest_interval_until_the_last_watch_deselects_it() {
        let watchers = FailureWatchers::default();
        let interval = |node| heartbeat_interval(&watchers.selections.borrow(), NodeId(node)).map(|it| it.as_millis());
        let watched = |node, millis| WatchedPeer {
            node: NodeId(node),
            heartbeat_interval: Duration::from_millis(millis),
        };
        let (mut first, mut second) = (watchers.subscribe(), watchers.subscribe());
        first.select(Some(watched(2, 100)));
        second.select(Some(watched(2, 200)));
        assert_eq!([2, 3].map(interval), [Some(100), None]);
        first.select(Some(watched(3, 100)));
        assert_eq!([2, 3].map(interval), [Some(200), Some(100)]);
        drop(second);
        assert_eq!([2, 3].map(interval), [None, Some(100)]);
    }
}
