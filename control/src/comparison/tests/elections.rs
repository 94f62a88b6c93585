//! Votes that a new leader proposes again. The right digest is 0.

use super::*;

/// The number of slots that a new leader proposes at once.
const WINDOW: u64 = 4;

impl Log {
    /// Elects the first replica, whose own promise reports a vote with the digest `vote`, if any. The `voters` choose
    /// that value. The other replicas have applied the right one before.
    fn elect(&mut self, vote: Option<u64>, voters: usize) {
        let (slot, window_end) = (self.slot + 1, self.slot + WINDOW);
        for (index, replica) in self.replicas.iter_mut().enumerate().take(voters) {
            let last_vote = vote.filter(|_| index == 0).map(|_| slot);
            replica.comparator.on_promise(last_vote, window_end);
            replica.digest = replica.digest.max(vote.unwrap_or_default());
        }
        (0..WINDOW).for_each(|_| self.append(false));
    }
}

#[test]
fn a_corrupted_vote_that_is_chosen_again_outvotes_nobody() {
    assert_kills(ControlMutant::ReproposedVoteOutvotes, || {
        let mut log = Log::new(&[0; 3]);
        log.run();
        log.elect(Some(1), 2);
        (0..3).for_each(|index| log.restart(index));
        log.run() == [Disputed; 3]
    });
}

#[test]
fn a_replica_in_the_minority_serves_no_clients_although_it_is_not_outvoted() {
    assert_kills(ControlMutant::MinorityServes, || {
        let mut log = Log::new(&[0; 3]);
        log.run();
        log.elect(Some(1), 2);
        log.run();
        let statuses = Vec::from_iter(log.replicas.iter().map(|replica| replica.comparator.status()));
        statuses.iter().all(|status| status.standing == Disputed)
            && statuses.iter().filter(|status| status.in_minority).count() == 1
    });
}

#[test]
fn a_corrupted_vote_outvotes_nobody_while_the_only_node_that_knows_of_it_is_down() {
    assert_kills(ControlMutant::ReproposedVoteOutvotes, || {
        let mut log = Log::new(&[0; 5]);
        log.run();
        log.elect(Some(1), 4);
        log.replicas[0].is_down = true;
        log.run()[1..] == [Disputed; 4]
    });
}

#[test]
fn an_election_without_votes_does_not_prevent_a_repair() {
    let mut log = Log::new(&[0; 3]);
    log.replicas[2].digest = 1;
    log.elect(None, 3);
    assert_eq!(log.run()[2], Repairing);
}

#[test]
fn an_error_after_an_election_is_repaired_even_with_a_node_down() {
    for has_compared in [true, false] {
        let mut log = Log::new(&[0; 5]);
        log.replicas[4].is_down = true;
        log.elect(Some(0), 4);
        if has_compared {
            log.run();
        }
        log.replicas[2].digest = 1;
        (0..20).for_each(|_| log.append(false));
        assert_eq!(log.run()[2], Repairing, "has compared: {has_compared}");
    }
}

#[test]
fn an_election_after_the_decision_does_not_reopen_it() {
    let mut log = Log::new(&[0; 3]);
    (log.replicas[2].digest, log.replicas[2].repairs) = (1, 1);
    log.append(false);
    log.step(2);
    log.elect(Some(0), 2);
    assert_eq!(log.run(), [Majority, Majority, Outvoted]);
}
