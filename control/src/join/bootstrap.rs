//! Whether removed initial members could bootstrap a second cluster.
//!
//! An initial member with an empty disk bootstraps once it forms both quorums of the initial configuration with those
//! that have no record of it. It knows only the initial members, and the cluster no longer connects to a removed node.
//! So once the removed ones form these quorums, only the deadline of `--bootstrap` stops them.

use std::slice;

use quorum::{Configuration, Member, NodeId, Voters};

/// Returns the initial members that `after` lacks, if they form both quorums of `genesis`, and if the change from
/// `before` removes one of them. Otherwise the result is empty.
#[must_use]
pub fn find_removed_quorum<'a>(
    genesis: &'a Configuration,
    before: &Configuration,
    after: &Configuration,
) -> Vec<&'a Member> {
    let is_removed = |node: NodeId| after.member(node).is_none();
    let removed = Vec::from_iter(genesis.members().iter().filter(|member| is_removed(member.node)));

    let removes_one = removed.iter().any(|member| before.member(member.node).is_some());
    let voters = Voters::new(slice::from_ref(genesis), is_removed);
    if removes_one && voters.missing_quorum().is_none() {
        removed
    } else {
        Vec::new()
    }
}
