//! B16: a restored cluster that has the name of the lost one accepts no other machine's old certificate.
//!
//! The backup lacks the removals since it was taken. So every node that is not a member counts as removed at the time
//! of the restore (U12), until it has a record of its own.

use quorum::NodeId;
use storage::ClusterIdentity;
use storage::machine::{AccessRecords, NodeRevocation};

use super::removal::BACKDATING_SECONDS;
use crate::mutant::{ControlMutant, mutated};

/// Returns the record that applies to each node without one of its own.
#[must_use]
pub fn implied_record(identity: Option<ClusterIdentity>) -> Option<NodeRevocation> {
    let replaced_at = identity?.restore?.replaced_at?;
    (!mutated(ControlMutant::OldMachineAdmitted)).then_some(NodeRevocation {
        revoked_at: replaced_at - BACKDATING_SECONDS,
        issued_before: NodeRevocation::NO_CERTIFICATES,
    })
}

/// Returns the records, with the implied one for each of the `nodes` that has none.
#[must_use]
pub fn with_implied_records(
    records: &AccessRecords,
    identity: Option<ClusterIdentity>,
    nodes: impl IntoIterator<Item = NodeId>,
) -> AccessRecords {
    let mut records = records.clone();
    if let Some(implied) = implied_record(identity) {
        for node in nodes {
            records.revoked_nodes.entry(node).or_insert(implied);
        }
    }
    records
}

#[cfg(test)]
mod tests {
    use storage::ClusterRestore;

    use super::super::check_rejoin;
    use super::*;
    use crate::mutant;
    use crate::test_clusters::cluster;

    fn check_admissions() {
        let members = cluster("majority", "us eu ap");
        for (replaced_at, node, issued_at, expected) in [
            (Some(10_000), 3, 100, true),
            (Some(10_000), 4, 10_000 - BACKDATING_SECONDS, true),
            (None, 4, 100, true),
            (Some(10_000), 4, 100, false),
        ] {
            let identity = ClusterIdentity::new(2, Some(ClusterRestore { source: 1, replaced_at }));
            let records = with_implied_records(&AccessRecords::default(), Some(identity), [NodeId(node)]);
            let is_admitted = check_rejoin(&records, members.members(), NodeId(node), issued_at).is_ok();
            assert_eq!(is_admitted, expected, "node {node} with a certificate of {issued_at}");
        }
    }

    #[test]
    fn only_members_and_newer_certificates_are_admitted_after_a_restore() {
        check_admissions();
    }

    #[test]
    #[should_panic(expected = "node 4 with a certificate of 100")]
    fn an_admitted_machine_of_the_lost_cluster_is_detected() {
        mutant::set(Some(ControlMutant::OldMachineAdmitted));
        check_admissions();
    }
}
