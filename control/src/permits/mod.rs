//! Maintenance permits: when one is granted, renewed and ended (V1 to V5), and which keyspaces it stops (V8).
//!
//! | who | when | calls | and then |
//! |---|---|---|---|
//! | any node | for a request | [`PermitRequest::decide`] | executes the [`PermitDecision`] |
//! | the same node | after a grant | [`stopped_logs`] | reports the names with the permit |
//! | every node | periodically | [`PermitTimers::observe`] | |
//! | the leader of `default` | periodically | [`PermitTimers::expired`] | proposes the changes |
//! | a node that has restarted | while it has its old permit | [`decide_return`] | executes the [`ReturnDecision`] |

mod expiry;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use paxos::Slot;
use quorum::NodeId;
use storage::machine::{Keyspace, MaintenancePermits, PermitChange, PermitKind};

pub(crate) use expiry::awaited_log;
pub use expiry::{EndReason, PermitTimers, ReturnDecision, decide_return};

use crate::assessment::{Change, Refusal, Risk, assess};
use crate::links::FailedLink;
use crate::mutant::{ControlMutant, mutated};
use crate::view::{ClusterView, LogView};

/// A request to grant or renew a permit.
#[derive(Copy, Clone, Debug)]
pub struct PermitRequest {
    /// The node that is to stop.
    pub node: NodeId,
    /// The duration of the permit.
    pub seconds: u64,
    /// How binding the permit is to be.
    pub kind: PermitKind,
}

/// What the deciding node has observed of the node that is to stop, in addition to what the leaders report.
#[derive(Clone, Debug, Default)]
pub struct NodeObservations {
    /// The slot of `default` at which the node's process started. Only that process knows it.
    pub start_slot: Option<Slot>,
    /// The logs whose replicas have failed on the node. Only its own process knows them.
    pub failed_in: BTreeSet<String>,
    /// The logs in which the node is connected to the deciding node, and reports no reason for not voting.
    pub voting_in: BTreeSet<String>,
    /// For each log that commits on disk reserves (M11), the full members that vote. Leaders do not report them.
    pub on_reserve: BTreeMap<String, BTreeSet<NodeId>>,
}

/// What to do about a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PermitDecision {
    /// Propose this end of the permit for an earlier stop, and decide again. That permit must not exempt the request
    /// from the assessment.
    EndUsed(PermitChange),
    /// Propose this grant. If it has no effect, the permits have changed meanwhile (V4), so decide again.
    Grant(PermitChange),
    /// Reject the request.
    Refuse {
        /// The logs that need the node.
        refusal: Refusal,
        /// V5: the end of the node's provisional permit, to propose first. Otherwise two nodes whose permits cannot be
        /// used would block each other.
        withdrawal: Option<PermitChange>,
    },
}

impl PermitRequest {
    /// Decides the request. A refusal stays valid if the view lacks keyspaces, but a grant needs all that
    /// [may need](may_need) the node (V3).
    #[must_use]
    pub fn decide(&self, view: &ClusterView, observations: &NodeObservations) -> PermitDecision {
        if let Some(decision) = self.decide_without_poll(&view.permits, observations) {
            return decision;
        }

        let mut view = without_failed(view, observations);
        // A node that is down gets a permit more easily (V2), so one that was only slow to respond to its leader must
        // not be mistaken for it.
        for log in logs_mut(&mut view).filter(|log| observations.voting_in.contains(log.name())) {
            if let Some(voting) = &mut log.voting {
                voting.insert(self.node);
            }
        }

        // Neither must one that votes on its reserve. The others that do can stand in for it.
        for log in logs_mut(&mut view) {
            let full = observations
                .on_reserve
                .get(log.name())
                .filter(|full| full.contains(&self.node));
            if let (Some(voting), Some(full)) = (&mut log.voting, full) {
                voting.extend(full);
            }
        }

        // V2: if a log needs the node although all other voters run, a refusal would block upgrades forever.
        match assess(&view, &Change::Stop(self.node)).admit(&[Risk::OneNodeStops]) {
            Ok(()) => self.grant(&view.permits),
            Err(refusal) => PermitDecision::Refuse {
                refusal,
                withdrawal: view.permits.end(self.node),
            },
        }
    }

    /// Returns the result of [`PermitRequest::decide`] if it does not depend on any log's voters.
    #[must_use]
    pub fn decide_without_poll(
        &self,
        permits: &MaintenancePermits,
        observations: &NodeObservations,
    ) -> Option<PermitDecision> {
        if let Some(start_slot) = observations.start_slot
            && let Some(end) = permits.end_after_restart(self.node, start_slot)
        {
            return Some(PermitDecision::EndUsed(end));
        }

        if permits.needs_check(self.node, self.kind) {
            return None;
        }
        Some(self.grant(permits))
    }

    fn grant(&self, permits: &MaintenancePermits) -> PermitDecision {
        PermitDecision::Grant(permits.grant(self.node, self.seconds, self.kind))
    }
}

/// M2: returns whether the node may have a replica of the keyspace. Other keyspaces have no effect on its new disk,
/// so a caller need not wait for their leaders.
#[must_use]
pub fn may_hold(row: &Keyspace, node: NodeId) -> bool {
    row.copies().any(|holder| holder == node) || row.newest().is_some_and(|newest| newest.member(node).is_some())
}

/// M1: returns whether stopping the node may affect the keyspace, because it has a replica or may forward for it.
#[must_use]
pub fn may_need(row: &Keyspace, node: NodeId, links: &[FailedLink]) -> bool {
    let forwards =
        |link: &FailedLink| link.may_forward_all_logs(node) && link.nodes.iter().all(|end| may_hold(row, *end));
    may_hold(row, node) || links.iter().any(forwards)
}

/// V8: returns the logs in which the node is a voter, and which cannot commit or cannot elect a leader while it and all
/// nodes in maintenance are stopped. A log whose leader has not responded is among them.
#[must_use]
pub fn stopped_logs(view: &ClusterView, node: NodeId, observations: &NodeObservations) -> Vec<String> {
    // The node is assessed as the last one to stop. Then no finding is about a mere reserve, and none is missing
    // because the node happens to be down now.
    let mut view = without_failed(view, observations);
    let in_maintenance = std::mem::take(&mut view.permits.nodes);
    for voting in logs_mut(&mut view).filter_map(|log| log.voting.as_mut()) {
        voting.retain(|voter| !in_maintenance.contains_key(voter));
        voting.insert(node);
    }

    let findings = assess(&view, &Change::Stop(node)).findings;
    view.logs()
        .filter(|log| findings.iter().any(|finding| finding.log == log.name()))
        .filter(|log| log.row.is_none() || !mutated(ControlMutant::StoppedKeyspaceUnnamed))
        .map(|log| log.name().to_owned())
        .collect()
}

/// Removes the keyspaces that have failed on the node, because stopping the node cannot affect them.
fn without_failed(view: &ClusterView, observations: &NodeObservations) -> ClusterView {
    let mut view = view.clone();
    view.keyspaces
        .retain(|log| !observations.failed_in.contains(log.name()));
    view
}

fn logs_mut(view: &mut ClusterView) -> impl Iterator<Item = &mut LogView> {
    std::iter::once(&mut view.default).chain(&mut view.keyspaces)
}
