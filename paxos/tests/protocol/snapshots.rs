//! The choice of the peer that supplies a snapshot (C3).

use paxos::mutant::Mutant;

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
