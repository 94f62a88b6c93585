//! I14, quorum intersection: every phase-1 quorum intersects every phase-2 quorum (Howard et al., *Flexible Paxos*).
//!
//! The `quorum` crate proves this when it builds a configuration. This checker verifies it independently by enumerating
//! all sets.

use quorum::NodeSet;

use crate::verification::checker::{CheckResult, ensure};
use crate::verification::ledger::QuorumTable;

/// Checks the quorums at the start of a run.
pub(crate) fn check(quorums: &QuorumTable, nodes: usize) -> CheckResult {
    let sets = || (0..1u64 << nodes).map(NodeSet::from_bits);
    for one in sets().filter(|set| quorums.is_phase1(*set)) {
        // Take the largest disjoint set. If that is not a quorum, no smaller set is.
        let rest = NodeSet::first(nodes as u8).minus(one);
        ensure!(
            !quorums.is_phase2(rest),
            QuorumIntersection,
            "the phase-1 quorum {one:?} does not intersect the phase-2 quorum {rest:?}"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disjoint_quorums_are_detected() {
        let counts = |one, two| QuorumTable::tabulate(5, move |set| set.len() >= one, move |set| set.len() >= two);
        assert!(check(&counts(4, 2), 5).is_ok());
        assert!(check(&counts(3, 3), 5).is_ok());
        assert!(check(&counts(3, 2), 5).is_err());
    }
}
