//! Tests of the records that a node ignores (R14).

use super::*;
use crate::mutant::{self, ControlMutant};

/// Nodes 1 and 2 have recovered `default` in epoch 2, without nodes 3 and 4.
fn recovered() -> RecoveryRecord {
    let record = Survivors::new(SMALL_PHASE_2).recover().unwrap().record.unwrap();
    RecoveryRecord {
        phase: Finished,
        ..record
    }
}

/// Returns a configuration with these voters, each a node and its incarnation.
fn cluster(epoch: u64, disks: &[(u64, u64)]) -> Configuration {
    let numbers = Vec::from_iter(disks.iter().map(|(node, _)| *node));
    let mut proposal = configuration("majority", &numbers).proposal().clone();
    proposal.epoch = Epoch(epoch);
    for (member, (_, incarnation)) in proposal.members.iter_mut().zip(disks) {
        member.incarnation = Incarnation(*incarnation);
    }
    Configuration::new(proposal).unwrap()
}

fn recipient(cluster: &Configuration, node: u64, is_empty: bool) -> RecordRecipient<'_> {
    RecordRecipient {
        disk: MemberId::of(cluster.member(NodeId(node)).unwrap()),
        is_empty,
        cluster,
        record: None,
    }
}

#[test]
fn a_recovery_applies_until_all_its_survivors_are_removed_or_replaced() {
    for (epoch, disks, applies) in [
        (1, &[(1, 1), (2, 1), (3, 1), (4, 1)][..], true),
        // The lost side has changed only its quorum system, or one survivor.
        (5, &[(1, 1), (2, 1), (3, 1), (4, 1)], true),
        (2, &[(1, 2), (2, 1), (3, 1), (4, 1)], true),
        (2, &[(2, 1), (3, 1), (4, 1)], true),
        // The node is behind, or an administrator has chosen the incarnations.
        (1, &[(3, 1), (4, 1)], true),
        (2, &[(1, 9), (2, 9), (3, 1), (4, 1)], true),
        (3, &[(1, 2), (2, 3), (3, 1), (4, 1)], false),
        (3, &[(1, 3), (3, 1), (4, 1)], false),
        (2, &[(3, 1), (4, 1)], false),
    ] {
        let cluster = cluster(epoch, disks);
        for (sender, is_empty) in [(1, false), (7, false), (7, true)] {
            let accepts = recipient(&cluster, 3, is_empty).accepts(&recovered(), NodeId(sender));
            assert_eq!(accepts, applies, "{disks:?} in epoch {epoch}, from node {sender}");
        }
    }
}

#[test]
#[should_panic(expected = "left: true")]
fn an_abandoned_recovery_that_applies_is_detected() {
    mutant::set(Some(ControlMutant::AbandonedRecoveryApplies));
    a_recovery_applies_until_all_its_survivors_are_removed_or_replaced();
}

#[test]
fn a_quorum_with_all_surviving_members_refutes_a_recovery() {
    let all = &[(1, 1), (2, 1), (3, 1), (4, 1)][..];
    for (disks, responders, is_refuted) in [
        // The recovery ran on copies of the disks.
        (all, &[1, 2][..], true),
        (all, &[1, 4], false),
        // The survivors were removed, or this node is behind.
        (&[(3, 1), (4, 1)], &[4], true),
        (&[(3, 1), (4, 1)], &[], false),
    ] {
        let cluster = cluster(1, disks);
        let result = recipient(&cluster, 3, false).is_refuted_by(&recovered(), &nodes(responders));
        assert_eq!(result, is_refuted, "{disks:?}, of which {responders:?} respond");
    }
}

#[test]
#[should_panic(expected = "left: false")]
fn a_refuted_recovery_that_applies_is_detected() {
    mutant::set(Some(ControlMutant::AbandonedRecoveryApplies));
    a_quorum_with_all_surviving_members_refutes_a_recovery();
}

#[test]
fn only_the_missed_recoveries_count() {
    let first = recovered();
    let mut second = first.clone();
    second.generation.push(5);
    second.earlier_survivors.insert(ATTEMPT, first.survivors.clone());
    second.survivors = nodes(&[7]);
    let accepts = |cluster, record, peer| {
        RecordRecipient {
            record,
            ..recipient(cluster, 3, false)
        }
        .accepts(peer, NodeId(7))
    };

    let with_survivor = cluster(9, &[(1, 1), (3, 1)]);
    assert!(accepts(&with_survivor, None, &second));
    assert!(!accepts(&with_survivor, Some(&first), &second));

    // This one has not changed `default`, so its epoch is that of the first, which node 7 has joined.
    let mut unsealed = second.clone();
    unsealed.logs.get_mut(&DEFAULT).unwrap().is_sealed = false;
    let continued = cluster(9, &[(3, 4), (7, 5)]);
    assert!(accepts(&continued, Some(&first), &unsealed));
    assert!(accepts(&continued, Some(&first), &first));
}

#[test]
fn an_empty_disk_joins_only_the_side_that_has_admitted_it() {
    let accepts = |cluster: Configuration, sender| recipient(&cluster, 5, true).accepts(&recovered(), NodeId(sender));
    assert!(!accepts(cluster(2, &[(1, 1), (2, 1), (3, 1), (4, 1), (5, 2)]), 1));

    // The recovered side has replaced all its disks since.
    let renewed = [(3, 3), (5, 8), (6, 5)];
    assert!(accepts(cluster(8, &renewed), 6));
    assert!(!accepts(cluster(8, &renewed), 7));
}

#[test]
fn a_fenced_node_trusts_a_sender_that_has_joined_after_the_recovery() {
    let cluster = cluster(1, &[(1, 1), (2, 1), (3, 1)]);
    let trusted = |sender| recovered().received_from(NodeId(sender), &cluster).survivors;
    assert_eq!(
        [1, 4, 7].map(trusted),
        [nodes(&[1, 2]), nodes(&[1, 2]), nodes(&[1, 2, 7])]
    );
}
