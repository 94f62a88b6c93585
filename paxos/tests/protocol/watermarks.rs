//! A disk that is restored from an old copy while a new member joins (A13).

use paxos::Slot;
use paxos::mutant::Mutant;
use stage::Cluster;

use crate::scenario::{check, play, recovers, split, status};

/// Copies the disk of node 2, and then admits a new disk for node 3, which does not start yet.
const ADMIT: &str =
    "copy 2; crash 3; load 1 3; run 1s 1 1000; change 1 majority of 1 2 3/2; quietly deliver; run 2s 1 1000";

fn is_confirmed(cluster: &mut Cluster, node: u64) -> bool {
    let replica = cluster.node(node).replica.as_ref();
    replica.is_some_and(|replica| replica.status().trusted)
}

/// Lets `node` catch up from the leader, node 1, without receiving a heartbeat.
fn catch_up_without_heartbeats(cluster: &mut Cluster, node: u64) {
    for _ in 0..3 {
        play(cluster, &format!("tick {node} 100ms; deliver"));
    }
    assert!(status(cluster, node).chosen > Slot::ZERO);
}

#[test]
fn a_new_member_that_has_the_log_detects_a_stale_disk() {
    for restarts in [false, true] {
        check("3 majority alpha 2", Mutant::FetchedWithoutWatermarks, |cluster| {
            play(cluster, ADMIT);
            play(cluster, "join 3/2; propose 1 acknowledged; deliver");
            catch_up_without_heartbeats(cluster, 3);
            if restarts {
                play(cluster, "crash 3; restart 3");
            }
            play(cluster, "crash 1; crash 2; put-back 2; restart 2; tick 3 5s; deliver");
            cluster.node(2).replica.is_none()
        });
    }
}

#[test]
fn an_empty_member_does_not_confirm_a_disk_from_before_its_admission() {
    check("3 majority alpha 2", Mutant::EmptyMemberConfirms, |cluster| {
        play(cluster, ADMIT);
        play(cluster, "crash 2; put-back 2; restart 2; propose 1 next; deliver");
        catch_up_without_heartbeats(cluster, 2);
        split(cluster, &[1], &[2, 3]);
        play(cluster, "crash 2; restart 2; join 3/2; run 10s 2 1000");
        !is_confirmed(cluster, 2)
    });
}

#[test]
fn an_empty_member_and_an_intact_disk_elect_a_leader() {
    let cluster = &mut Cluster::new("3 majority alpha 2".parse().expect("a valid setup"));
    play(cluster, "quietly elect 1");
    play(cluster, ADMIT);
    play(cluster, "crash 1; crash 2; restart 2; join 3/2");
    assert!(recovers(cluster, 2));
}

#[test]
fn a_sole_voter_that_has_answered_a_new_member_is_not_taken_for_stale() {
    let cluster = &mut Cluster::new("1 majority alpha 2".parse().expect("a valid setup"));
    play(
        cluster,
        "quietly elect 1; change 1 majority of 1 2? forced; deliver; load 1 3",
    );
    play(
        cluster,
        "join 2; propose 1 last; deliver 1->2; flush 1; crash 1; restart 1",
    );
    for _ in 0..60 {
        play(cluster, "tick 2 100ms; deliver");
    }
    assert!(status(cluster, 2).chosen > Slot::ZERO);
    assert!(is_confirmed(cluster, 1));
}
