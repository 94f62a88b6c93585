//! Monitors all nodes during the faults: no process may exit by itself, and nodes that have applied the same slots must
//! have the same state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorum::NodeId;
use status::NodeStatus;
use tokio::sync::watch;

use crate::cluster::Cluster;
use crate::key_history::{KeyHistory, Violation};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The number of most recent slots whose digests are remembered.
const MAX_TRACKED_SLOTS: usize = 10_000;

const NO_UNEXPECTED_EXIT: &str = "no node fails by itself";
pub(crate) const EQUAL_STATES: &str = "nodes with the same applied slots have the same state";

/// For each slot, the digest of the state after that slot, and the node that first reported the digest.
#[derive(Default)]
pub(crate) struct StateDigests(BTreeMap<u64, (String, NodeId)>);

impl StateDigests {
    /// Records a node's digest, and checks it against the reports of other nodes.
    fn add(&mut self, status: &NodeStatus) -> Result<(), Violation> {
        if status.digest.is_empty() || !status.recovered {
            return Ok(());
        }
        let own = (status.digest.clone(), status.node);
        let (digest, node) = self.0.entry(status.digest_slot).or_insert(own);
        if *digest != status.digest {
            let text = format!(
                "after slot {} the digest is {digest} at node {node}, and {} at node {}",
                status.digest_slot, status.digest, status.node
            );
            return Err(Violation::new(EQUAL_STATES, text));
        }
        if self.0.len() > MAX_TRACKED_SLOTS {
            self.0.pop_first();
        }
        Ok(())
    }
}

/// Runs until the round is over.
pub(crate) async fn run(cluster: Arc<Cluster>, history: Arc<KeyHistory>, mut over: watch::Receiver<bool>) {
    let mut digests = StateDigests::default();
    while !*over.borrow() {
        for status in cluster.client_statuses().await {
            if let Err(violation) = digests.add(&status) {
                history.report_violation(violation);
            }
        }
        for node in cluster.plan.nodes() {
            let exit_report = cluster.process(node).exit_report();
            if let Some(text) = exit_report {
                history.report_violation(Violation::new(NO_UNEXPECTED_EXIT, text));
            }
        }
        // An error means that the round has ended.
        let _ = tokio::time::timeout(POLL_INTERVAL, over.wait_for(|over| *over)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_states_after_one_slot_are_found() {
        let mut digests = StateDigests::default();
        let mut says = |node, digest_slot, digest: &str| {
            digests.add(&NodeStatus {
                node: NodeId(node),
                digest_slot,
                digest: digest.to_owned(),
                recovered: true,
                ..NodeStatus::default()
            })
        };
        assert_eq!(says(1, 10, "a"), Ok(()));
        assert_eq!(says(2, 10, "a"), Ok(()));
        assert_eq!(says(2, 11, "b"), Ok(()));
        let violation = says(3, 11, "c").expect_err("another state");
        assert!(
            violation.text.contains("after slot 11 the digest is b at node 2"),
            "{violation}"
        );
    }
}
