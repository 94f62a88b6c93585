//! Tests of the confirmation of a recovery, and of the proof that any member carries (R23, R24).

use super::abandonment::{cluster, recipient, recovered};
use super::*;

/// A node that has joined the recovered side.
const NEW_MEMBER: NodeId = NodeId(7);

fn original() -> Configuration {
    cluster(1, &[(1, 1), (2, 1), (3, 1), (4, 1)])
}

fn with_address(cluster: &Configuration, node: usize, address: &str) -> Configuration {
    let mut proposal = cluster.proposal().clone();
    proposal.members[node - 1].address = address.to_owned();
    Configuration::new(proposal).unwrap()
}

/// Returns the record after all survivors have responded with it at their addresses in `cluster`.
fn confirmed(record: RecoveryRecord, cluster: &Configuration) -> RecoveryRecord {
    let mut participant = Participant::new(Some(record.clone()));
    for survivor in record.list_unconfirmed(cluster) {
        participant.confirm(record.id(), survivor, Some(&record));
    }
    participant.record().unwrap().clone()
}

/// Returns the record of another recovery, on node 7 alone.
fn followed(mut record: RecoveryRecord) -> RecoveryRecord {
    record.earlier_survivors.insert(record.id(), record.survivors.clone());
    record.generation.push(5);
    record.survivors = nodes(&[7]);
    record
}

/// Returns the recovery whose proof holds while no survivor runs.
fn proved_to(recipient: RecordRecipient, peer: &RecoveryRecord, sender: NodeId) -> Option<u64> {
    let proof = recipient.find_proof(peer, sender, &RefutedRecoveries::default())?;
    let responses = proof
        .survivors
        .iter()
        .map(|survivor| (survivor.node, SurvivorResponse::Absent));
    (proof.judge(&responses.collect()) == ProofVerdict::Holds).then_some(proof.recovery)
}

#[test]
fn only_a_response_with_the_finished_recovery_confirms_it() {
    let (cluster, rival) = (original(), record(&[9], Finished, &[1]));
    assert!(!confirmed(record(&[5], Installing, &[1, 2]), &cluster).is_confirmed());

    for (response, confirms) in [(None, false), (Some(rival), false), (Some(recovered()), true)] {
        let mut participant = Participant::new(Some(recovered()));
        participant.confirm(ATTEMPT, &cluster.members()[0], response.as_ref());
        let record = participant.record().unwrap();
        assert_eq!(record.is_confirmed(), confirms, "{response:?}");
        assert_eq!(record.list_unconfirmed(&cluster).len(), if confirms { 1 } else { 2 });
        assert_round_trip(record);
    }
}

#[test]
fn a_survivor_that_keeps_moving_does_not_grow_the_record() {
    let moved = confirmed(
        confirmed(recovered(), &original()),
        &with_address(&original(), 1, "b:1"),
    );
    assert_eq!(confirmed(moved.clone(), &with_address(&original(), 1, "c:1")), moved);
}

#[test]
fn confirmations_spread_to_peers_and_outlast_the_next_recovery() {
    let (cluster, peer) = (original(), confirmed(recovered(), &original()));
    let mut participant = Participant::new(Some(recovered()));
    participant.on_peer_record(&peer, MemberId::of(&cluster.members()[0]), false);
    assert_eq!(participant.record(), Some(&peer));

    // The coordinator knows no confirmation, as one of release 0.8.
    participant.seal(5, BTreeSet::new());
    participant.fence(followed(recovered())).unwrap();
    let (next, lost) = (participant.record().unwrap(), recipient(&cluster, 3, false));
    assert!(!next.is_confirmed());
    assert_eq!(proved_to(lost, &next.redacted(), NEW_MEMBER), Some(ATTEMPT));

    let survivor = RecordRecipient {
        record: Some(&peer),
        ..recipient(&cluster, 1, false)
    };
    assert_eq!(proved_to(survivor, next, NEW_MEMBER), None);
}

#[test]
fn a_proof_needs_an_address_that_the_recipient_knows() {
    let one_moved = with_address(&original(), 1, "copy-1:7400");
    let both_moved = with_address(&one_moved, 2, "copy-2:7400");
    for (record, expected) in [
        (recovered(), None),
        (confirmed(recovered(), &both_moved), None),
        (confirmed(recovered(), &one_moved), Some(ATTEMPT)),
    ] {
        let proved = proved_to(recipient(&original(), 3, false), &record, NEW_MEMBER);
        assert_eq!(proved, expected, "{:?}", record.confirmations);
    }
}

#[test]
fn a_proof_reaches_no_original_no_new_disk_and_no_side_that_has_abandoned_the_recovery() {
    let record = confirmed(recovered(), &original());
    for (epoch, disks, node, is_empty, is_proved) in [
        (1, &[(1, 1), (2, 1), (3, 1)][..], 3, false, true),
        (1, &[(1, 1), (2, 1), (3, 1)], 3, true, true),
        // The lost side has changed its configuration, which says nothing about a member that it has never had.
        (5, &[(1, 1), (2, 1), (3, 1)], 3, false, true),
        (2, &[(1, 2), (2, 1), (3, 1)], 3, false, true),
        (3, &[(1, 2), (2, 3), (3, 1)], 3, false, false),
        (3, &[(3, 1)], 3, false, false),
        (1, &[(1, 1), (2, 1), (3, 1)], 2, false, false),
        (1, &[(1, 1), (2, 1), (5, 1)], 5, true, false),
    ] {
        let proved = proved_to(recipient(&cluster(epoch, disks), node, is_empty), &record, NEW_MEMBER);
        assert_eq!(proved.is_some(), is_proved, "node {node} of {disks:?} in epoch {epoch}");
    }
}

#[test]
fn a_survivor_at_another_address_proves_the_recovery_only_if_it_has_moved() {
    let (cluster, record) = (original(), confirmed(recovered(), &original()));
    let moved = confirmed(record.clone(), &with_address(&cluster, 1, "elsewhere:7400"));
    let lost = recipient(&cluster, 3, false);
    assert_eq!(proved_to(lost, &record, NodeId(1)), None);
    assert_eq!(proved_to(lost, &moved, NodeId(1)), Some(ATTEMPT));
    assert_eq!(proved_to(lost, &moved, NodeId(2)), None);
}

#[test]
fn one_survivor_without_the_recovery_refutes_the_proof_for_good() {
    use SurvivorResponse::{Absent, Generation, Unclear};

    let (cluster, record) = (original(), confirmed(recovered(), &original()));
    let (lost, mut refuted) = (recipient(&cluster, 3, false), RefutedRecoveries::default());
    let proof = lost.find_proof(&record, NEW_MEMBER, &refuted).unwrap();
    for (first, second, verdict) in [
        (Absent, Absent, ProofVerdict::Holds),
        (Absent, Generation(vec![ATTEMPT, 5]), ProofVerdict::Holds),
        (Unclear, Absent, ProofVerdict::Pending),
        (Unclear, Generation(vec![]), ProofVerdict::Refuted),
        (Generation(vec![9]), Generation(vec![ATTEMPT]), ProofVerdict::Refuted),
    ] {
        let responses = BTreeMap::from([(NodeId(1), first), (NodeId(2), second)]);
        assert_eq!(proof.judge(&responses), verdict, "{responses:?}");
    }
    assert_eq!(proof.judge(&BTreeMap::new()), ProofVerdict::Pending);

    refuted.insert(proof.recovery);
    assert_eq!(lost.find_proof(&record, NEW_MEMBER, &refuted), None);
    assert_eq!(lost.find_proof(&followed(record), NEW_MEMBER, &refuted), None);
}
