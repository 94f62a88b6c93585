//! L13, X7: a write that its client has given up does not take effect later.

use paxos::mutant::Mutant;
use paxos::{ReplicaRole, Slot};

use crate::scenario::{check, play, recovers, split, status};

const HEAL_AND_FAIL_BACK: &str =
    "heal 1->2; heal 2->1; heal 1->3; heal 3->1; run 2s 1 1000; hand-over 2 1; deliver; read 1; deliver";

/// Returns whether a transcript shows that a node applies the command `old`.
fn applies_old(transcript: &str) -> bool {
    transcript
        .lines()
        .any(|line| line.contains("appl") && line.contains("old"))
}

#[test]
fn a_write_that_an_election_missed_does_not_return_at_the_failback() {
    for mutant in [Mutant::OldWindowOpen, Mutant::OldWindowShort] {
        check("3 majority alpha 4", mutant, |cluster| {
            split(cluster, &[1], &[2, 3]);
            play(cluster, "propose 1 a; propose 1 b; propose 1 c; propose 1 old; crash 1");
            play(cluster, "elect 2; read 2; deliver; restart 1");
            !applies_old(&play(cluster, HEAL_AND_FAIL_BACK)) && recovers(cluster, 1)
        });
    }
}

#[test]
fn a_change_that_an_election_missed_does_not_return_either() {
    check("3 majority alpha 4", Mutant::OldWindowOpen, |cluster| {
        split(cluster, &[1], &[2, 3]);
        play(
            cluster,
            "change 1 majority of 1 2 forced; crash 1; elect 2; read 2; deliver; restart 1",
        );
        play(cluster, HEAL_AND_FAIL_BACK);
        recovers(cluster, 1) && status(cluster, 1).configurations.newest().members().len() == 3
    });
}

#[test]
fn a_deposed_leader_that_learns_the_new_no_ops_proposes_no_command() {
    check("3 majority alpha 2", Mutant::WindowFollowsLearned, |cluster| {
        play(cluster, "flush 1; crash 1; restart 1");
        for (candidate, peer) in [(2, 3), (3, 1)] {
            play(cluster, &format!("silence {peer} 2s; campaign {candidate}"));
            for (request, response) in [("Canvass", "CanvassReply"), ("Prepare", "Promise")] {
                play(
                    cluster,
                    &format!("deliver {candidate}->{peer} {request}; deliver {peer}->{candidate} {response}"),
                );
            }
        }
        play(
            cluster,
            "deliver 3->1 Accept; deliver 1->3 Accepted; deliver 3->1 Commit",
        );
        // The response to a duplicate tells node 2 that more slots are chosen, but does not depose it.
        play(cluster, "repeat 2->3 Canvass; deliver 3->2 CanvassReply; tick 2 300ms");
        play(cluster, "deliver 2->* Fetch; deliver *->2 Chosen");
        let deposed = status(cluster, 2);
        assert_eq!((deposed.standing, deposed.chosen), (ReplicaRole::Leading, Slot(4)));
        let transcript = play(cluster, "propose 2 old");
        !transcript
            .lines()
            .any(|line| line.contains("Accept") && line.contains("old"))
    });
}

#[test]
fn a_leader_drops_a_command_that_its_withdrawal_has_overtaken() {
    check("3 majority", Mutant::WithdrawalIgnored, |cluster| {
        !applies_old(&play(
            cluster,
            "propose 2 old; cancel 2; deliver 2->1 Withdraw; deliver",
        ))
    });
}
