//! Tests of the records that a node ignores (R14, R22).

use super::*;
use crate::mutant::{self, ControlMutant};

/// Nodes 1 and 2 have recovered `default` in epoch 2, without nodes 3 and 4.
pub(super) fn recovered() -> RecoveryRecord {
    let record = Survivors::new(SMALL_PHASE_2).recover().unwrap().record.unwrap();
    RecoveryRecord {
        phase: Finished,
        ..record
    }
}

/// Returns a configuration with these voters, each a node and its incarnation.
pub(super) fn cluster(epoch: u64, disks: &[(u64, u64)]) -> Configuration {
    let numbers = Vec::from_iter(disks.iter().map(|(node, _)| *node));
    let mut proposal = configuration("majority", &numbers).proposal().clone();
    proposal.epoch = Epoch(epoch);
    for (member, (_, incarnation)) in proposal.members.iter_mut().zip(disks) {
        member.incarnation = Incarnation(*incarnation);
    }
    Configuration::new(proposal).unwrap()
}

pub(super) fn recipient(cluster: &Configuration, node: u64, is_empty: bool) -> RecordRecipient<'_> {
    RecordRecipient {
        disk: MemberId::of(cluster.member(NodeId(node)).unwrap()),
        is_empty,
        cluster,
        record: None,
    }
}

impl RecordRecipient<'_> {
    /// Returns whether the record applies if this node has dialled `sender` at its recorded address, if it has one.
    fn accepts_from(&self, peer: &RecoveryRecord, sender: u64) -> bool {
        let node = NodeId(sender);
        let address = self.cluster.member(node).map(|member| member.address.as_str());
        self.accepts(peer, RecordSource { node, address })
    }
}

#[test]
fn only_a_member_at_its_recorded_address_confirms_a_recovery() {
    let cluster = cluster(1, &[(1, 1), (2, 1), (3, 1), (4, 1), (5, 1)]);
    let recorded = |node| Some(cluster.member(NodeId(node)).unwrap().address.as_str());
    // The recovery has not sealed `default`, so nothing else keeps an empty disk from joining it.
    let mut record = recovered();
    record.logs.get_mut(&DEFAULT).unwrap().is_sealed = false;

    for (sender, address, applies) in [
        (1, recorded(1), true),
        // A lost node that has rejoined.
        (4, recorded(4), true),
        (1, Some("copy.example:7400"), false),
        (1, None, false),
        // A node that has joined the recovered side.
        (7, Some("new.example:7400"), false),
        (7, recorded(1), false),
    ] {
        let node = NodeId(sender);
        let source = RecordSource { node, address };
        for recipient in [recipient(&cluster, 3, false), recipient(&cluster, 5, true)] {
            assert_eq!(recipient.accepts(&record, source), applies, "{source:?}");
        }

        // A survivor learns the end of its own recovery on any route.
        let survivor = RecordRecipient {
            record: Some(&record),
            ..recipient(&cluster, 2, false)
        };
        assert!(survivor.accepts(&record, source), "{source:?}");
    }
}

#[test]
fn a_recovery_applies_until_the_sender_or_all_survivors_are_removed_or_replaced() {
    for (epoch, disks, confirming) in [
        (1, &[(1, 1), (2, 1), (3, 1), (4, 1)][..], &[1, 2, 4][..]),
        // The lost side has changed only its quorum system, or one survivor.
        (5, &[(1, 1), (2, 1), (3, 1), (4, 1)], &[1, 2, 4]),
        (2, &[(1, 2), (2, 1), (3, 1), (4, 1)], &[2, 4]),
        (2, &[(2, 1), (3, 1), (4, 1)], &[2, 4]),
        // The node is behind.
        (1, &[(3, 1), (4, 1)], &[4]),
        (3, &[(1, 2), (2, 3), (3, 1), (4, 1)], &[]),
        (3, &[(1, 3), (3, 1), (4, 1)], &[]),
        (2, &[(3, 1), (4, 1)], &[]),
    ] {
        let cluster = cluster(epoch, disks);
        for (sender, is_empty) in [(1, false), (2, false), (4, false), (4, true)] {
            let accepts = recipient(&cluster, 3, is_empty).accepts_from(&recovered(), sender);
            let applies = confirming.contains(&sender);
            assert_eq!(accepts, applies, "{disks:?} in epoch {epoch}, from node {sender}");
        }
    }
}

#[test]
#[should_panic(expected = "left: true")]
fn an_abandoned_recovery_that_applies_is_detected() {
    mutant::set(Some(ControlMutant::AbandonedRecoveryApplies));
    a_recovery_applies_until_the_sender_or_all_survivors_are_removed_or_replaced();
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
        let cluster = cluster(epoch, &[disks, &[(4, 1)]].concat());
        let accepts = |record| recipient(&cluster, 3, false).accepts_from(record, 4);
        assert_eq!(accepts(&repeated), applies, "{disks:?} in epoch {epoch}");
        assert!(accepts(&of_release_0_6), "{disks:?} in epoch {epoch}");
    }
}

#[test]
fn an_administrators_incarnations_alone_show_no_replacement() {
    let mut record = recovered();
    record.sealed_watermarks.clear();
    let cluster = cluster(2, &[(1, 9), (2, 9), (3, 1), (4, 1)]);
    assert!(recipient(&cluster, 3, false).accepts_from(&record, 1));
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
        .accepts_from(peer, 4)
    };

    let with_survivor = cluster(9, &[(1, 1), (3, 1), (4, 1)]);
    assert!(accepts(&with_survivor, None, &second));
    assert!(!accepts(&with_survivor, Some(&first), &second));

    // This one has not changed `default`, so its epoch is that of the first, which node 7 has joined.
    let mut unsealed = second.clone();
    unsealed.logs.get_mut(&DEFAULT).unwrap().is_sealed = false;
    let continued = cluster(9, &[(3, 4), (4, 4), (7, 5)]);
    assert!(accepts(&continued, Some(&first), &unsealed));
    assert!(accepts(&continued, Some(&first), &first));
}

#[test]
fn an_empty_disk_joins_only_the_side_that_has_admitted_it() {
    let accepts = |cluster: Configuration, sender| recipient(&cluster, 5, true).accepts_from(&recovered(), sender);
    assert!(!accepts(cluster(2, &[(1, 1), (2, 1), (3, 1), (4, 1), (5, 2)]), 1));

    // The recovered side has replaced all its disks since.
    let renewed = [(3, 3), (5, 8), (6, 5)];
    assert!(accepts(cluster(8, &renewed), 6));
    assert!(!accepts(cluster(8, &renewed), 7));
}
