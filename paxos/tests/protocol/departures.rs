//! The commands of a member that is being removed (X8).

use paxos::mutant::Mutant;
use stage::Cluster;

use crate::scenario::{check, play, status};

/// Removes node 3 while its command is delayed on the way to the leader. Returns whether the command succeeds.
fn delayed_command_succeeds(cluster: &mut Cluster) -> bool {
    play(cluster, "propose 3 last; delay 3->1 Forward");
    play(cluster, "change 1 majority of 1 2; deliver; run 500ms 1 1000");

    let transcript = play(cluster, "deliver 3->1 Forward; deliver");
    play(cluster, "run 300ms 1 1000");
    transcript.contains("last is done") && status(cluster, 3).may_stop.is_some()
}

#[test]
fn the_leader_waits_for_the_commands_of_a_departing_member() {
    check("3 majority alpha 2", Mutant::RetiredUndrained, delayed_command_succeeds);
}

#[test]
fn a_departing_member_reports_the_change_only_when_it_has_drained() {
    check(
        "3 majority alpha 2",
        Mutant::DrainReportedEarly,
        delayed_command_succeeds,
    );
}

#[test]
fn a_departing_member_rejects_new_commands() {
    let mut cluster = Cluster::new("3 majority alpha 2".parse().unwrap());
    play(&mut cluster, "quietly elect 1; run 1s 1 1000");
    play(&mut cluster, "change 1 majority of 1 2; deliver");
    assert!(status(&mut cluster, 3).may_stop.is_none());

    let transcript = play(&mut cluster, "propose 3 late");
    assert!(
        transcript.contains("refused") && !transcript.contains("Forward"),
        "{transcript}"
    );
}

#[test]
fn a_member_that_never_drains_is_removed_after_a_timeout() {
    let mut cluster = Cluster::new("3 majority alpha 2".parse().unwrap());
    play(&mut cluster, "quietly elect 1; run 1s 1 1000");
    play(&mut cluster, "propose 3 lost; delay 3->1 Forward");
    play(&mut cluster, "change 1 majority of 1 2; deliver");

    // Only the leader's clock runs, so that the node does not retransmit its command.
    let mut is_removed_after = |ticks: u32| {
        for _ in 0..ticks {
            play(&mut cluster, "tick 1 100ms; deliver");
        }
        status(&mut cluster, 3).may_stop.is_some()
    };
    assert!(!is_removed_after(15));
    assert!(is_removed_after(10));
}
