//! The choice of the peer that supplies missing slots or a snapshot (C3).

use paxos::effect::Input;
use paxos::message::Trimmed;
use paxos::mutant::Mutant;
use paxos::wire::{Envelope, Message};
use paxos::{Slot, WakeReason};
use quorum::Epoch;
use stage::{Cluster, watermark_confirmation};

use crate::scenario::{check, play, recovers};

#[test]
fn peers_that_have_failed_are_asked_again_in_turn() {
    check("5 counts 4/2 alpha 2 log 4", Mutant::SnapshotSourcePinned, |cluster| {
        play(cluster, "crash 5; load 1 12; quietly flush 1 2 3 4");
        // Node 4 never responds, and the nearest peer never has a state.
        play(
            cluster,
            "crash 4; crash 3; lose-state 3; restart 3; space 3 none; restart 5",
        );
        play(
            cluster,
            "measure 5 3 1ms; measure 5 1 10ms; measure 5 2 20ms; measure 5 4 30ms",
        );
        for _ in 0..20 {
            play(cluster, "spoil 5; run 500ms 1 1000");
        }
        recovers(cluster, 5)
    });
}

/// Checks that node 1 waits to catch up, and retries at most once per election timeout.
fn assert_backs_off(cluster: &mut Cluster) {
    let replica = cluster.node(1).replica.as_mut().expect("the node runs");
    let mut wakes = Vec::new();
    for _ in 0..200 {
        let (at, reason) = replica.deadline();
        wakes.extend((reason == WakeReason::CatchUp).then_some(at));
        replica.handle_input(at, Input::Tick);
        while replica.poll_output().is_some() {}
    }
    assert!(!wakes.is_empty());
    assert!(
        wakes.is_sorted_by(|one, next| next.since(*one).as_secs() >= 1),
        "{wakes:?}"
    );
}

#[test]
fn a_node_without_peers_does_not_spin_while_it_lacks_slots() {
    let mut cluster = Cluster::new("1 majority".parse().expect("a valid setup"));
    cluster.deliver(Envelope {
        epoch: Epoch(2),
        message: Message::Trimmed(Trimmed { trimmed: Slot(1) }),
        ..watermark_confirmation(1)
    });
    assert_backs_off(&mut cluster);
}

#[test]
fn a_node_without_peers_does_not_spin_while_it_lacks_its_state() {
    let mut cluster = Cluster::new("1 majority alpha 2 log 4".parse().expect("a valid setup"));
    play(
        &mut cluster,
        "elect 1; load 1 12; flush 1; crash 1; lose-state 1; restart 1",
    );
    assert_backs_off(&mut cluster);
}
