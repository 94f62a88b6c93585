//! Whether removed initial members could bootstrap a second cluster.
//!
//! With `--bootstrap`, an initial member with an empty disk starts once it forms both quorums of the initial
//! configuration with those that have no record of it. It knows only the initial members, and the cluster no longer
//! connects to a removed node. So once the removed ones form these quorums, only the flag's deadline, or a present
//! member among their seeds, stops them. Without the flag they wait (A15).

use std::slice;

use quorum::{Configuration, Member, Voters};

/// Returns the initial members that have left `after`, if they form both quorums of `genesis`, and if the change from
/// `before` removes one of them. Otherwise the result is empty.
#[must_use]
pub fn find_removed_quorum<'a>(
    genesis: &'a Configuration,
    before: &Configuration,
    after: &Configuration,
) -> Vec<&'a Member> {
    let removed = Vec::from_iter(genesis.members().iter().filter(|initial| has_left(initial, after)));

    let removes_one = removed.iter().any(|initial| !has_left(initial, before));
    let is_removed = |node| removed.iter().any(|initial| initial.node == node);
    let voters = Voters::new(slice::from_ref(genesis), is_removed);
    if removes_one && voters.missing_quorum().is_none() {
        removed
    } else {
        Vec::new()
    }
}

/// Returns whether the cluster no longer connects to the machine of an initial member. Its node number may have passed
/// to another disk at another address.
fn has_left(initial: &Member, configuration: &Configuration) -> bool {
    let present = configuration.member(initial.node);
    present.is_none_or(|present| present.incarnation != initial.incarnation && present.address != initial.address)
}

#[cfg(test)]
mod tests {
    use quorum::{Epoch, Proposal, SystemSpec};

    use super::*;
    use crate::permits::testing::member;

    #[test]
    fn an_initial_member_has_left_if_another_machine_has_its_number() {
        let initial = Proposal {
            epoch: Epoch(1),
            alpha: 16,
            system: SystemSpec::Majority,
            members: [1, 2, 3].map(|node| member(node, 'a')).into(),
        };
        let genesis = Configuration::new(initial.clone()).expect("safe");
        for (has_new_disk, has_new_address, expected) in [(true, true, 2), (true, false, 0), (false, true, 0)] {
            let mut proposal = initial.clone();
            proposal.members[0].incarnation.0 += u64::from(has_new_disk);
            if has_new_address {
                "other:1".clone_into(&mut proposal.members[0].address);
            }
            let reused = Configuration::new(proposal.clone()).expect("safe");
            proposal.members.remove(1);
            let after = Configuration::new(proposal).expect("safe");

            assert_eq!(find_removed_quorum(&genesis, &reused, &after).len(), expected);
            assert!(find_removed_quorum(&genesis, &after, &after).is_empty());
        }
    }
}
