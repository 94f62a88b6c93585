//! An administrator's decisions.

use super::*;

fn dispute(states: &[u64]) -> Log {
    let mut log = Log::new(states);
    assert_eq!(log.run(), vec![Disputed; states.len()]);
    log
}

fn trust(log: &mut Log, index: usize) {
    assert_eq!(log.replicas[index].comparator.trust(), Ok(()));
}

#[test]
fn a_decision_needs_no_peer_outlasts_a_restart_and_ends_with_the_mismatch() {
    let mut log = dispute(&[0, 1]);
    log.replicas[1].is_down = true;
    trust(&mut log, 0);
    log.restart(0);
    assert_eq!(log.run()[0], Majority);
    let status = log.replicas[0].comparator.status();
    assert!(status.trusted_slot > status.mismatch_slot, "{status:?}");
    log.replicas[1].is_down = false;
    assert_eq!(log.run(), [Consistent, Repairing]);
    assert_eq!(log.replicas[1].comparator.trust(), Err(TrustError::Repairing));
    log.copy(0, 1);
    assert_eq!(log.run(), [Consistent; 2]);
    log.replicas[0].rows = 2;
    log.append(true);
    assert_eq!(log.run(), [Disputed; 2]);
}

#[test]
fn a_decision_does_not_apply_to_the_next_state() {
    assert_kills(ControlMutant::TrustOutlivesState, || {
        let mut log = dispute(&[0, 1]);
        trust(&mut log, 0);
        log.copy(0, 1);
        log.step(1);
        log.replicas[1].comparator.standing() == Consistent
    });
}

#[test]
fn opposite_decisions_repair_nothing_until_one_is_repeated() {
    let mut log = dispute(&[0, 1]);
    [0, 1, 1].into_iter().for_each(|index| trust(&mut log, index));
    assert_eq!(log.run(), [Disputed; 2]);
    trust(&mut log, 0);
    assert_eq!(log.run(), [Consistent, Repairing]);
}

#[test]
fn a_state_is_kept_while_the_trusted_replica_is_down_and_can_be_trusted_instead() {
    let mut log = dispute(&[0, 1]);
    trust(&mut log, 1);
    log.step(0);
    log.replicas[1].is_down = true;
    assert_eq!(log.run()[0], Outvoted);
    trust(&mut log, 0);
    log.replicas[1].is_down = false;
    assert_eq!(log.run(), [Consistent, Repairing]);
}

#[test]
fn equal_replicas_share_a_decision_and_the_others_are_repaired_in_turn() {
    let mut log = dispute(&[0, 0, 1, 1]);
    trust(&mut log, 0);
    assert_eq!(log.run(), [Majority, Majority, Repairing, Outvoted]);
    log.copy(1, 2);
    assert_eq!(log.run(), [Consistent, Consistent, Consistent, Repairing]);
}

#[test]
fn a_majority_prevails_over_a_decision() {
    let mut log = Log::new(&[0, 1, 0]);
    (log.replicas[1].repairs, log.replicas[2].is_down) = (1, true);
    log.run();
    trust(&mut log, 1);
    log.replicas[2].is_down = false;
    log.append(true);
    assert_eq!(log.run(), [Majority, Outvoted, Majority]);
    assert_eq!(log.replicas[1].comparator.trust(), Err(TrustError::Outvoted));
}

#[test]
fn a_state_is_kept_until_a_right_replica_has_the_slots_that_its_journal_lacks() {
    for states in [&[1, 0][..], &[1, 0, 0]] {
        let mut log = Log::new(states);
        log.replicas[0].trimmed = 100;
        log.run();
        trust(&mut log, 1);
        assert_eq!(log.run()[0], Outvoted);
        (0..100).for_each(|_| log.append(false));
        assert_eq!(log.run()[0], Repairing);
    }
}
