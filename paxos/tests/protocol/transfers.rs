//! Voluntary leadership transfers under faults that heartbeats do not reveal (E11 to E13, E15, E16).

use paxos::effect::Input;
use paxos::mutant::Mutant;
use paxos::{PREFERRED_SUCCESSOR, ReplicaRole};
use stage::Cluster;

use crate::scenario::{check, play, recovers, split, status};

fn leads(cluster: &mut Cluster, node: u64) -> bool {
    status(cluster, node).standing == ReplicaRole::Leading
}

/// Requests a transfer to node 2. Returns whether node 1 commits during the attempt, and keeps its ballot.
fn keeps_leading(cluster: &mut Cluster) -> bool {
    let ballot = status(cluster, 1).leader;
    play(cluster, "hand-over 1 2; deliver; propose 1 x; deliver").contains("x is done")
        && recovers(cluster, 1)
        && status(cluster, 1).leader == ballot
}

#[test]
fn a_member_with_a_full_disk_does_not_count() {
    check("5 counts 4/2", Mutant::TransferWithoutPreVote, |cluster| {
        play(cluster, "crash 5; space 4 none");
        keeps_leading(cluster)
    });
}

#[test]
fn an_idle_disk_that_hangs_does_not_count() {
    for faults in ["crash 5; hold-writes 4", "hold-writes 2"] {
        check("5 counts 4/2", Mutant::PreVoteSkipsDisk, |cluster| {
            play(cluster, faults);
            keeps_leading(cluster)
        });
    }
}

#[test]
fn a_successor_must_reach_a_phase_2_quorum() {
    check("5 counts 2/4", Mutant::SuccessorCannotCommit, |cluster| {
        split(cluster, &[2], &[4, 5]);
        keeps_leading(cluster)
    });
}

#[test]
fn a_successor_that_reaches_only_the_leader_is_passed_over() {
    check("5 majority", Mutant::TransferWithoutPreVote, |cluster| {
        split(cluster, &[2], &[3, 4, 5]);
        play(cluster, "hand-over 1; run 1200ms 1 1000; hand-over 1; deliver")
            .contains("has transferred leadership to 3")
    });
}

#[test]
fn a_pre_vote_waits_for_a_slow_leader_whose_vote_is_needed() {
    check("5 counts 4/2", Mutant::PreVoteSkipsDisk, |cluster| {
        play(cluster, "crash 5; hold-writes 1; hand-over 1 2; run 1500ms 1 1000");
        leads(cluster, 1) && play(cluster, "persist 1; deliver").contains("has transferred leadership to 2")
    });
}

#[test]
fn a_stalled_leader_stays_until_the_others_can_elect() {
    check("5 counts 4/2", Mutant::TransferWithoutPreVote, |cluster| {
        play(cluster, "space 5 none; hold-writes 1; propose 1 x");
        let has_stayed = recovers(cluster, 2);
        play(cluster, "space 5 ample");
        has_stayed && recovers(cluster, 2) && !leads(cluster, 1)
    });
}

#[test]
fn the_backoff_outlasts_the_term_that_a_failed_transfer_has_ended() {
    check("3 majority", Mutant::BackoffEndsWithTerm, |cluster| {
        play(
            cluster,
            "hand-back 20s; elect 2; run 1s 1 1000; hand-over 2 1; pre-vote",
        );
        play(
            cluster,
            "deliver 2->1; deliver 1->*; crash 1; deliver; elect 2; restart 1",
        );
        assert!(leads(cluster, 2));
        let has_waited = recovers(cluster, 2) && leads(cluster, 2);
        has_waited && recovers(cluster, 2) && leads(cluster, 1)
    });
}

#[test]
fn the_preferred_successor_is_less_reluctant_than_the_leader() {
    check("3 majority", Mutant::ReluctantSuccessorPreferred, |cluster| {
        play(cluster, "hand-back 100s; elect 3");
        for leader in [3, 1] {
            play(
                cluster,
                &format!("run 1s 1 1000; hand-over {leader} {}; deliver", PREFERRED_SUCCESSOR.0),
            );
        }
        leads(cluster, 1)
    });
}

#[test]
fn a_failed_transfer_starts_no_campaign_later() {
    check("5 counts 4/2", Mutant::TakeoverRequestKept, |cluster| {
        play(cluster, "hand-over 1 2; pre-vote; space 2 none; deliver; run 3s 1 1000");
        play(cluster, "crash 4; crash 5; space 2 ample; deliver");
        recovers(cluster, 1)
    });
}

#[test]
fn a_request_that_arrives_after_a_pause_starts_no_campaign() {
    check("3 majority", Mutant::TakeoverRequestKept, |cluster| {
        play(cluster, "hand-over 1 2; pre-vote; silence 2 3s; deliver");
        leads(cluster, 1)
    });
}

#[test]
fn failback_waits_until_the_successor_has_applied_its_backlog() {
    check("3 majority alpha 4", Mutant::BackloggedSuccessor, |cluster| {
        play(cluster, "hand-back 5s; elect 2; sleep 1; load 2 30");
        let ballot = status(cluster, 2).leader;
        let has_waited = recovers(cluster, 3) && status(cluster, 2).leader == ballot;
        play(cluster, "wake 1");
        has_waited && recovers(cluster, 3) && leads(cluster, 1)
    });
}

#[test]
fn a_node_with_a_backlog_lets_others_campaign_first() {
    check("3 majority alpha 4", Mutant::BackloggedSuccessor, |cluster| {
        play(cluster, "sleep 2; load 1 30; crash 1; run 1900ms 2 1000");
        leads(cluster, 3)
    });
}

#[test]
fn a_leader_whose_state_machine_stalls_gives_way_once_a_successor_is_fit() {
    check("3 majority alpha 4", Mutant::BackloggedLeaderStays, |cluster| {
        let ballot = status(cluster, 1).leader;
        play(cluster, "sleep 1; sleep 2; sleep 3; load 1 30; run 10s 1 1000");
        assert_eq!(status(cluster, 1).leader, ballot);
        play(cluster, "wake 3");
        recovers(cluster, 3)
    });
}

#[test]
fn a_paused_leader_gives_way() {
    check("3 majority", Mutant::BackloggedLeaderStays, |cluster| {
        cluster
            .node(1)
            .replica
            .as_mut()
            .expect("the node runs")
            .handle_input(paxos::Time::ZERO, Input::PauseValues(true));
        recovers(cluster, 2)
    });
}
