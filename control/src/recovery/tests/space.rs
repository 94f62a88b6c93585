//! The disk space that an attempt needs.

use super::*;

const MIB: u64 = 1 << 20;

/// Node 1 has `free` MiB, and lacks 10 MiB of entries. The reserve is 100 MiB, and the state has 50 MiB.
fn evaluate(free: u64, needs_snapshot: bool, first_role: Role) -> Result<Vec<NodeId>, u64> {
    let mut survivors = Survivors::new("majority");
    let genesis = rejoin::with_roles(&configuration("majority", &[1, 2, 3, 4]), &[1], first_role);
    for (node, free) in [(1, free), (2, 1000)] {
        survivors.replica(node, DEFAULT).configurations = Configurations::new(genesis.clone());
        survivors.report(node).space = Some(SurvivorSpace {
            free: free * MIB,
            voting_minimum: 50 * MIB,
            writing_minimum: 100 * MIB,
        });
    }
    let ahead = survivors.replica(2, DEFAULT);
    (ahead.applied, ahead.chosen, ahead.state_bytes) = (Slot(30), Slot(30), 50 * MIB);
    ahead.trimmed = Slot(if needs_snapshot { 20 } else { 0 });
    survivors.order.is_dry_run = true;
    let mut coordinator = Coordinator::new(survivors.order);
    while !matches!(coordinator.advance(&survivors.reports).unwrap(), Step::Done(_)) {}
    let check = coordinator.take_space_check().unwrap();
    let sizes = check.sources().into_iter().map(|source| (source, 10 * MIB)).collect();
    check.evaluate(&sizes).map_err(|error| match error {
        RecoveryError::NoSpace {
            node: NodeId(1),
            missing_mebibytes,
        } => missing_mebibytes,
        other => panic!("{other}"),
    })
}

#[test]
fn a_needed_voter_must_keep_half_of_its_reserve() {
    assert_eq!(evaluate(122, false, Role::Voter), Ok(vec![]));
    assert_eq!(evaluate(72, false, Role::Voter), Ok(vec![NodeId(1)]));
    assert_eq!(evaluate(60, false, Role::Voter), Err(12));
}

#[test]
fn a_snapshot_must_fit_above_the_reserve() {
    assert_eq!(evaluate(152, true, Role::Voter), Ok(vec![]));
    assert_eq!(evaluate(122, true, Role::Voter), Err(30));
}

#[test]
fn a_node_that_no_quorum_needs_must_only_store_the_entries() {
    assert_eq!(evaluate(22, false, Role::Learner), Ok(vec![NodeId(1)]));
    assert!(evaluate(20, false, Role::Learner).is_err());
}
