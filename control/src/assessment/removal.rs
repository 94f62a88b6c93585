//! Decides when a running node may be removed or replaced, and when a removed node can be shut down.

use std::collections::BTreeSet;

use quorum::{Configuration, Epoch, NodeId};

use super::following::Transition;
use super::{MissingQuorum, Problem, Subject};
use crate::mutant::{ControlMutant, mutated};

impl Subject<'_> {
    /// M14: checks that the keyspace has released each running node in `nodes`, or is settled. `pending` has the steps
    /// towards the present members of the cluster.
    pub(super) fn find_unsettled(&self, pending: &Transition<'_>, nodes: &BTreeSet<NodeId>) -> Option<Problem> {
        if self.is_settled(pending) || mutated(ControlMutant::UnsettledRemoval) {
            return None;
        }

        let is_involved = |node: NodeId| {
            let mut configurations = self.log.configurations.iter().chain(pending.steps());
            configurations.any(|known| known.member(node).is_some())
        };
        // M14 never delays the repair of a node that is down, because the keyspace may be waiting for that node.
        let mut running = nodes.iter().copied().filter(|node| self.runs(*node));
        let node = running.find(|node| is_involved(*node) && !self.has_released(*node))?;
        if self.log.voting.is_none() {
            return Some(Problem::Unconfirmed);
        }
        Some(Problem::Unsettled(self.cluster.member(node)?.name.clone()))
    }

    /// M14: checks that the keyspace has both quorums without these running nodes, and without the nodes that have left
    /// the cluster. Those nodes neither vote nor forward.
    pub(super) fn find_indispensable(&self, nodes: &BTreeSet<NodeId>) -> Option<Problem> {
        if self.log.voting.is_none() || !nodes.iter().any(|node| self.runs(*node) && self.has_voter(*node)) {
            return None;
        }

        let mut remaining = &self.voting() - nodes;
        remaining.retain(|node| self.cluster.member(*node).is_some());
        if let Some(missing) = MissingQuorum::of(&self.voters(&remaining)) {
            return Some(Problem::Unavailable(missing));
        }
        if mutated(ControlMutant::SparingIgnoresLinks) {
            return None;
        }

        let absent = nodes | &(&self.voting() - &remaining);
        self.find_unreachable_quorum(&absent)
    }

    /// Returns whether the leader has confirmed a single configuration that the catalogue lists, and plans no other.
    fn is_settled(&self, pending: &Transition<'_>) -> bool {
        let listed = self.log.row.as_ref().and_then(|row| row.newest());
        self.log.voting.is_some()
            && self.log.configurations.len() == 1
            && listed.is_some_and(|listed| listed.epoch() == self.present.epoch())
            && (pending.steps().is_empty() || self.log.is_sealed)
    }

    /// Returns whether the node is a learner of the cluster, and the leader has confirmed that it has no vote here.
    fn has_released(&self, node: NodeId) -> bool {
        let is_learner = self.cluster.member(node).is_some_and(|member| !member.role.votes());
        is_learner && self.log.voting.is_some() && !self.has_voter(node)
    }
}

/// M15: returns whether the change to `epoch` has taken effect in a log with these unretired configurations. Until
/// then, an election may need the nodes that it removes.
#[must_use]
pub fn is_complete<'a>(epoch: Epoch, unretired: impl IntoIterator<Item = &'a Configuration>) -> bool {
    let oldest = unretired.into_iter().map(Configuration::epoch).min();
    oldest.is_some_and(|oldest| oldest >= epoch)
}

/// A node's replica of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalReplica {
    /// The name of the keyspace.
    pub log: String,
    /// R6: whether the log has reported that no configuration needs this replica.
    pub is_retired: bool,
}

/// M1: returns the logs that still need a node, which can be shut down only if there are none. `replicas` are those
/// that run or are starting on the node, including that of `default`.
///
/// Only the logs themselves can tell, because a removed node gets no more updates of the catalogue.
#[must_use]
pub fn logs_needing_node(replicas: impl IntoIterator<Item = LocalReplica>) -> Vec<String> {
    let needed = replicas.into_iter().filter(|replica| !replica.is_retired);
    needed.map(|replica| replica.log).collect()
}
