//! Whether a keyspace's data is only in the regions of its placement.

use quorum::{Member, NodeId};
use storage::machine::Keyspace;

use super::observation::relabeled;
use super::{Compliance, FencedReport, FencedReports};

/// The state of a placement under the nodes' current labels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Residency {
    /// Whether the move has finished, and every member is still inside the regions.
    pub is_met: bool,
    /// The cluster's members that are due to erase a copy.
    pub unerased: Vec<NodeId>,
    /// Those of them whose copy is fenced data, which only an administrator deletes.
    pub fenced: Vec<NodeId>,
    /// Whether only the members inside the regions have a copy. It is unknown once a node has left the cluster with one.
    pub erased: Compliance,
}

impl Residency {
    /// Judges a keyspace's placement, if it has one. `cluster` has the members of `default`.
    #[must_use]
    pub fn of(row: &Keyspace, cluster: &[Member], reports: &FencedReports) -> Option<Residency> {
        let placement = row.placement.as_deref()?;
        let newest = row.newest()?;

        let is_inside = |member: &Member| row.allows(&relabeled(member, cluster).region);
        let current = |node: NodeId| cluster.iter().find(|member| member.node == node);
        let is_outside = |node: &NodeId| current(*node).is_some_and(|member| !is_inside(member));

        let outside: Vec<NodeId> = row.copies().filter(is_outside).collect();
        let mut unerased = row.unerased();
        unerased.retain(|node| current(*node).is_some());
        // During a move, the log still needs the copies outside.
        if placement.met {
            unerased.extend(&outside);
        }

        let mut fenced = Vec::new();
        let mut is_uncertain = false;
        for (node, report) in reports
            .iter()
            .filter(|(node, _)| current(**node).is_none() || is_outside(node))
        {
            match report {
                // A keyspace that was restored under the same name has the same data.
                FencedReport::Received(data) if data.keyspaces.contains(&row.name) && is_outside(node) => {
                    fenced.push(*node)
                }
                FencedReport::Received(data) => {
                    is_uncertain |= data.keyspaces.contains(&row.name) || data.has_unknown_keyspaces
                }
                FencedReport::Expected(names) => {
                    is_uncertain |= names.contains(&row.name) || row.erasure(*node, None).is_some()
                }
            }
        }

        unerased.extend(&fenced);
        unerased.sort_unstable();
        unerased.dedup();

        let erased = if !unerased.is_empty() || !outside.is_empty() {
            Compliance::Unmet
        } else if is_uncertain || row.copies().any(|node| current(node).is_none()) {
            Compliance::Unknown
        } else {
            Compliance::Met
        };

        Some(Residency {
            is_met: placement.met && newest.members().iter().all(is_inside),
            unerased,
            fenced,
            erased,
        })
    }
}
