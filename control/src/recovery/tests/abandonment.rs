//! Tests of the records that a node ignores (R14).

use paxos::DiskWatermark;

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
        // The node is behind.
        (1, &[(3, 1), (4, 1)], true),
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
fn the_sealed_disks_show_that_a_repeated_recovery_was_abandoned() {
    // The survivors were admitted in epoch 3, and further attempts have raised the recovery's epoch.
    let mut repeated = recovered();
    repeated.logs.get_mut(&DEFAULT).unwrap().epoch = 8;
    for (disk, _) in repeated.sealed_watermarks.values_mut().flatten() {
        disk.incarnation = Incarnation(3);
    }
    let mut of_release_0_6 = repeated.clone();
    of_release_0_6.sealed_watermarks.clear();

    for (epoch, disks, applies) in [
        (5, &[(1, 3), (2, 3), (3, 1)][..], true),
        (5, &[(1, 4), (2, 3), (3, 1)], true),
        // The node is behind, and knows earlier disks of the survivors, or none.
        (2, &[(1, 1), (2, 2), (3, 1)], true),
        (2, &[(3, 1)], true),
        (5, &[(1, 4), (2, 5), (3, 1)], false),
        (5, &[(1, 4), (3, 1)], false),
        (5, &[(3, 1)], false),
        // An administrator has chosen the incarnations.
        (5, &[(1, 9), (2, 9), (3, 1)], false),
    ] {
        let cluster = cluster(epoch, disks);
        let accepts = |record| recipient(&cluster, 3, false).accepts(record, NodeId(1));
        assert_eq!(accepts(&repeated), applies, "{disks:?} in epoch {epoch}");
        assert!(accepts(&of_release_0_6), "{disks:?} in epoch {epoch}");
    }
}

#[test]
fn an_administrators_incarnations_alone_show_no_replacement() {
    let mut record = recovered();
    record.sealed_watermarks.clear();
    let cluster = cluster(2, &[(1, 9), (2, 9), (3, 1), (4, 1)]);
    assert!(recipient(&cluster, 3, false).accepts(&record, NodeId(1)));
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

/// Returns the watermark of a node's first disk, with the promised round and the chosen prefix.
fn watermark(node: u64, round: u64, chosen: u64) -> (MemberId, DiskWatermark) {
    let disk = MemberId {
        node: NodeId(node),
        incarnation: Incarnation(1),
    };
    let (promised, chosen) = (Ballot { round, ..Ballot::ZERO }, Slot(chosen));
    (disk, DiskWatermark { promised, chosen })
}

#[test]
fn a_survivor_is_outdated_if_its_disk_is_remembered_beyond_the_seal() {
    let (mut replaced, later) = watermark(1, 0, 11);
    replaced.incarnation = Incarnation(2);
    for (remembered, outdated) in [
        (vec![], &[][..]),
        // The survivors have sealed at slot 10.
        (vec![watermark(1, 0, 10), watermark(2, 0, 9), watermark(4, 5, 50)], &[]),
        (vec![(replaced, later)], &[]),
        (vec![watermark(1, 0, 11), watermark(2, 0, 10)], &[1]),
        (vec![watermark(1, 0, 11), watermark(2, 1, 9)], &[1, 2]),
    ] {
        let found = recovered().find_outdated_survivors(None, &remembered);
        assert_eq!(found, nodes(outdated), "{remembered:?}");
    }
}

#[test]
fn a_recovery_ran_on_copies_if_all_original_disks_have_stayed() {
    let all = &[(1, 1), (2, 1), (3, 1), (4, 1)][..];
    for (epoch, disks, outdated, responders, expected) in [
        (1, all, &[1, 2][..], &[][..], true),
        (1, all, &[1], &[2], true),
        (2, &[(1, 1), (3, 1), (4, 1)], &[1], &[], true),
        (2, &[(1, 1), (2, 2), (3, 1), (4, 1)], &[1], &[], true),
        // A real recovery, even if one survivor has an older disk, or this node does not know the other yet.
        (1, all, &[], &[4], false),
        (1, all, &[1], &[4], false),
        (1, &[(1, 1), (3, 1), (4, 1)], &[1], &[4], false),
        // Responses alone need quorums.
        (1, all, &[], &[1, 2], false),
    ] {
        let cluster = cluster(epoch, disks);
        let result = recipient(&cluster, 3, false).ran_on_copies(&recovered(), &nodes(outdated), &nodes(responders));
        assert_eq!(
            result, expected,
            "{disks:?}: {outdated:?} are outdated, {responders:?} respond"
        );
    }
}

#[test]
#[should_panic(expected = "left: false")]
fn a_fence_from_a_copy_of_a_disk_is_detected() {
    mutant::set(Some(ControlMutant::CopiedDiskFences));
    a_recovery_ran_on_copies_if_all_original_disks_have_stayed();
}

#[test]
fn watermarks_are_compared_with_the_first_missed_recovery() {
    let first = recovered();
    let mut survivors = Survivors::new(SMALL_PHASE_2);
    survivors.order.attempt = 5;
    for node in [1, 2] {
        survivors.report(node).record = Some(first.clone());
        survivors.replica(node, DEFAULT).watermarks = vec![watermark(node, 0, 30)];
    }
    let second = survivors.recover().unwrap().record.unwrap();

    let remembered = [watermark(1, 0, 20), watermark(2, 0, 40)];
    let outdated = [None, Some(&first), Some(&second)].map(|own| second.find_outdated_survivors(own, &remembered));
    assert_eq!(outdated, [nodes(&[1, 2]), nodes(&[2]), nodes(&[])]);
    assert_eq!(second.redacted().sealed_watermarks, second.sealed_watermarks);
}

#[test]
fn a_record_has_no_watermarks_if_default_keeps_running() {
    let mut survivors = Survivors::new("majority")
        .with_log(DEFAULT, "majority", &[1, 2, 3])
        .with_log(1, "majority", &[1, 2, 3, 4]);
    let record = survivors.recover().unwrap().record.unwrap();
    assert!(record.logs[&1].is_sealed && !record.logs[&DEFAULT].is_sealed);

    // The JSON is then that of release 0.6.
    assert!(!serde_json::to_string(&record).unwrap().contains("watermarks"));
    assert_round_trip(&record);
    assert_eq!(record.find_outdated_survivors(None, &[watermark(1, 9, 99)]), nodes(&[]));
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
