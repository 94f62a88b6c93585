//! Configuration changes together with crashes, witnesses, new disks and full disks.
//!
//! Each test plays commands of the `stage` crate. With the feature `mutants`, it plays them again without the rule under
//! test, and they must then fail.

use paxos::effect::Input;
use paxos::mutant::Mutant;
use paxos::wire::{Envelope, Message};
use paxos::{Ballot, ReplicaRole, Slot, Time, Value, message};
use quorum::{Epoch, Incarnation, NodeId};
use stage::Cluster;

use crate::scenario::{check, play, recovers, split, status};

#[test]
fn a_configuration_ahead_of_the_recorded_prefix_needs_its_own_promises() {
    check("3 majority alpha 1", Mutant::DistantConfigurationIgnored, |cluster| {
        play(
            cluster,
            "change 1 majority of 1 2? 3? forced; deliver 1->2; crash 2; restart 2",
        );
        split(cluster, &[1], &[3]);
        play(cluster, "deliver 2->1; deliver 1->2 Commit; crash 2");
        split(cluster, &[1], &[2]);
        assert!(play(cluster, "propose 1 first; deliver; restart 2").contains("first is done"));
        let restarted = status(cluster, 2);
        assert_eq!(
            (restarted.configurations.newest().epoch(), restarted.chosen),
            (Epoch(2), Slot(1))
        );
        play(cluster, "silence 3 2s; campaign 2; propose 2 second; deliver");
        let has_proposed = cluster.node(3).disk.log.contains_key(&Slot(3));
        play(cluster, "heal *->*");
        !has_proposed && recovers(cluster, 2)
    });
}

#[test]
fn no_witness_learns_a_change_before_its_leader() {
    check("5 majority alpha 1", Mutant::ChangeWitnessed, |cluster| {
        play(cluster, "relays 1 5 150ms; run 200ms 1 1000; load 5 3");
        play(
            cluster,
            "change 1 majority of 5 forced; deliver 1->*; drop *->1; drop 3->4; deliver",
        );
        split(cluster, &[1, 2, 3, 4], &[5]);
        play(cluster, "campaign 5; propose 5 write; deliver; read 1; deliver");
        play(cluster, "heal *->*");
        recovers(cluster, 5)
    });
}

#[test]
fn a_new_disk_does_not_repeat_a_ballot_that_only_the_old_disk_knew() {
    check("3 majority alpha 2", Mutant::IncarnationsShareBallots, |cluster| {
        play(cluster, "hand-over 1 3; pre-vote; deliver 1->3; drop 3->*");
        let old = status(cluster, 3).promised;
        play(
            cluster,
            "crash 3; run 3s 1 1000; change 1 majority of 1 2 3/2; deliver; join 3/2; run 3s 1 1000",
        );
        play(cluster, "hand-over 1 3; deliver");
        let new = status(cluster, 3).promised;
        assert_eq!((old.leader, new.leader), (NodeId(3), NodeId(3)));
        assert!(play(cluster, "change 3 majority of 1/10000001 2 3/2").contains("refused"));
        new != old
    });
}

/// Node 2 is elected during a change to `next`. Node 1 then promises, and reports slots as chosen that only it knows of.
fn promise_late(cluster: &mut Cluster, next: &str) {
    play(
        cluster,
        &format!("change 1 {next} forced; deliver 1->*; deliver *->1; deliver 1->* Prepare; deliver *->1"),
    );
    play(
        cluster,
        "propose 1 hidden; deliver 1->* Accept; deliver *->1; drop 1->*; silence 1 3 4 5 2s; tick 1 1ms; drop 1->*",
    );
    play(
        cluster,
        "campaign 2; deliver 2->* Canvass; deliver *->2; deliver 2->* Prepare; deliver 3->2; deliver 4->2",
    );
    assert_eq!(cluster.node(2).role(), Some(ReplicaRole::Leading));
    play(cluster, "deliver 2->1 Prepare; deliver 1->2 Promise; crash 1");
}

#[test]
fn a_leader_does_not_wait_for_slots_that_only_a_dead_node_knew() {
    check("5 majority alpha 2", Mutant::LatePromiseAwaited, |cluster| {
        promise_late(cluster, "counts 4/2 of 1 2 3 4 5");
        recovers(cluster, 2)
    });
}

#[test]
fn a_leader_asks_again_if_a_member_forgets_the_prefix_that_it_reported() {
    check("3 majority alpha 1", Mutant::PromiseNotRenewed, |cluster| {
        play(
            cluster,
            "change 1 counts 3/1 of 1 2 3 forced; deliver 1->*; deliver *->1; drop 1->3",
        );
        // A promise that repeats an earlier one has no record, so the prefix that it reports may not be durable.
        let promise = message::Promise {
            ballot: status(cluster, 1).promised,
            from: Slot(3),
            to: None,
            votes: Vec::new(),
            chosen: Slot(3),
            trimmed: Slot::ZERO,
        };
        inject(cluster, 3, 1, Message::Promise(promise));
        recovers(cluster, 1)
    });
}

fn inject(cluster: &mut Cluster, from: u64, to: u64, message: Message) {
    let envelope = Envelope {
        cluster: paxos::ClusterId(1),
        from: cluster.node(from).id,
        to: cluster.node(to).id,
        epoch: Epoch(1),
        message,
    };
    cluster.deliver(envelope);
}

#[test]
fn a_candidate_that_learns_of_its_demotion_lets_another_node_lead() {
    check("3 majority alpha 1", Mutant::DemotedCandidateStays, |cluster| {
        play(
            cluster,
            "cut 1->3; change 1 majority of 1 2 3-; run 200ms 1 1000; crash 1; silence 2 1s",
        );
        play(cluster, "campaign 3; deliver 3->2; deliver 2->3; drop 3->2 Prepare");
        play(cluster, "tick 3 100ms; deliver 3->2 Fetch; deliver 2->3; drop 3->2");
        recovers(cluster, 2)
    });
}

#[test]
fn a_change_needs_a_node_that_can_lead_now() {
    for fault in ["crash 3", "space 3 none"] {
        check("3 majority alpha 2", Mutant::LeaderlessChangeAccepted, |cluster| {
            play(
                cluster,
                &format!("{fault}; run 2s 1 1000; change 1 majority of 1- 2- 3; deliver"),
            );
            recovers(cluster, 2)
        });
    }
}

#[test]
fn a_full_disk_trims_up_to_a_change_that_it_cannot_record() {
    check("3 majority alpha 4 log 1", Mutant::TrimAwaitsSpace, |cluster| {
        play(
            cluster,
            "load 1 20; run 1s 1 1000; change 1 majority of 1 2 3-; propose 1 a; propose 1 b; deliver 1->*; space 2 none",
        );
        play(cluster, "run 1s 1 1000; flush 2");
        status(cluster, 2).trimmed == Slot(24)
    });
}

#[test]
fn staleness_may_exceed_the_uptime() {
    check("3 majority alpha 2", Mutant::StalenessCapped, |cluster| {
        play(
            cluster,
            "change 1 majority of 1 2 3 4/2?; run 1s 1 1000; crash 2; crash 3; run 20s 1 1000",
        );
        play(cluster, "join 4/2; run 3s 1 1000");
        status(cluster, 4).stale.expect("a bound").as_secs() >= 23
    });
}

#[test]
fn staleness_allows_for_a_slow_clock() {
    check("3 majority", Mutant::StalenessWithoutDrift, |cluster| {
        // The default drift bound is one part in a thousand.
        play(cluster, "tick 2 9990s");
        status(cluster, 2).stale.expect("a bound").as_secs() >= 10_000
    });
}

#[test]
fn a_disk_that_is_being_replaced_serves_the_slots_that_only_it_knows() {
    check("3 counts 3/1 alpha 2", Mutant::ReplacedSourceSkipped, |cluster| {
        play(
            cluster,
            "hold-writes 1; change 1 majority of 1/2 2 3 forced; deliver 1->*; deliver 2->1; deliver 1->*",
        );
        play(cluster, "persist 1; drop *->*; crash 1; restart 1");
        recovers(cluster, 2)
    });
}

#[test]
fn a_joining_node_is_not_removed_by_an_earlier_configuration() {
    check("3 majority alpha 1", Mutant::JoiningNodeRetired, |cluster| {
        play(
            cluster,
            "change 1 majority of 1 2 3-; run 1s 1 1000; change 1 majority of 1 2 3- 4/3?; deliver; join 4/3",
        );
        // The log begins with the first leader's no-op, and then has the first change.
        let values = vec![Value::Noop, cluster.node(2).disk.log[&Slot(2)].value().clone()];
        inject(
            cluster,
            2,
            4,
            Message::Chosen(message::Chosen {
                from: Slot(1),
                values,
                chosen: Slot(2),
            }),
        );
        inject(cluster, 2, 4, Message::Retired(message::Retired { epoch: Epoch(2) }));
        status(cluster, 4).may_stop.is_none()
    });
}

#[test]
fn a_leader_that_receives_nothing_does_not_delay_elections_during_a_change() {
    check("3 majority alpha 2", Mutant::UnhealthyLeaderPrepares, |cluster| {
        play(
            cluster,
            "change 1 majority of 1? 2? 3 forced; deliver 1->*; deliver *->1; cut 2->1; cut 3->1",
        );
        recovers(cluster, 3)
    });
}

#[test]
fn a_leader_does_not_take_its_replacements_requests_for_its_own() {
    check("3 majority alpha 4", Mutant::OwnNodeForwards, |cluster| {
        play(
            cluster,
            "change 1 majority of 1/2 2 3; deliver 1->*; deliver *->1; drop *->*; propose 2 foreign",
        );
        let mut envelope = cluster
            .network
            .iter()
            .find(|envelope| envelope.from.node == NodeId(2))
            .expect("a request")
            .clone();
        (envelope.from.node, envelope.from.incarnation) = (NodeId(1), Incarnation(2));
        let Message::Forward(forward) = &mut envelope.message else {
            panic!("{envelope:?}")
        };
        forward.commands[0].id.origin = NodeId(1);
        cluster.deliver(envelope);
        status(cluster, 1).queued == 0
    });
}

#[test]
fn a_peer_that_repeats_one_fetch_does_not_retain_the_log() {
    check("3 majority log 4", Mutant::StalledReaderRetained, |cluster| {
        play(cluster, "cut 1->3; cut 2->3; load 1 20; flush 1 2");
        let request = message::AskSnapshot {
            least: Slot(1),
            snapshot: None,
            from: 0,
            count: 1,
        };
        inject(cluster, 3, 2, Message::AskSnapshot(request));
        play(cluster, "load 1 20; flush 1 2");
        for _ in 0..20 {
            inject(
                cluster,
                3,
                2,
                Message::Fetch(message::Fetch {
                    from: Slot(37),
                    to: Slot(56),
                }),
            );
            play(cluster, "run 2s 1 1000");
        }
        status(cluster, 2).trimmed > Slot(36)
    });
}

#[test]
fn a_nearly_full_disk_trims_the_slots_that_a_stopped_member_needs() {
    check("3 majority log 64", Mutant::RetentionLimitIgnored, |cluster| {
        play(cluster, "crash 3; load 1 100; flush 1 2");
        let within_limits = status(cluster, 2).trimmed;
        let replica = cluster.node(2).replica.as_mut().expect("the node runs");
        replica.handle_input(Time::ZERO, Input::LimitPeerRetention(Some(0)));
        status(cluster, 2).trimmed > within_limits
    });
}

/// After a change, the new voters may elect a leader below a ballot that they never promised.
#[test]
fn a_follower_uses_a_leader_whose_ballot_is_below_a_deposed_one() {
    check("3 majority", Mutant::LowerBallotDeposed, |cluster| {
        let refusal = message::ForwardRefused {
            ballot: Ballot {
                round: 7,
                leader: NodeId(3),
            },
            boot: 2001,
            reason: paxos::RejectionReason::NotLeader,
            sequences: Vec::new(),
        };
        inject(cluster, 3, 2, Message::ForwardRefused(refusal));
        recovers(cluster, 2)
    });
}

#[test]
fn a_leader_below_the_logged_lease_term_is_replaced_by_one_above_it() {
    check("3 majority", Mutant::LoggedTermIgnored, |cluster| {
        let term = Ballot {
            round: 7,
            leader: NodeId(9),
        };
        for node in 1..=3 {
            cluster
                .node(node)
                .replica
                .as_mut()
                .expect("the node runs")
                .handle_input(Time::ZERO, Input::LoggedTerm(term));
        }
        recovers(cluster, 2) && status(cluster, 2).leader > Some(term)
    });
}

#[test]
fn a_leader_reports_no_lease_until_a_recovered_change_is_chosen() {
    let cluster = &mut Cluster::new("3 majority alpha 1".parse().expect("a valid setup"));
    let holds_lease = |cluster: &mut Cluster| {
        let node = cluster.node(2);
        node.replica.as_ref().expect("the node runs").holds_lease(Time::ZERO)
    };
    play(
        cluster,
        "lease 500ms 1000; elect 1; run 1s 1 1000; change 1 majority of 1- 2 3; deliver 1->*; crash 1",
    );
    play(
        cluster,
        "silence 3 2s; campaign 2; deliver 2->3; deliver 3->2; deliver 2->3; deliver 3->2",
    );
    play(cluster, "deliver 2->3; deliver 3->2 HeartbeatAck");
    assert!(status(cluster, 2).lease.is_some() && !holds_lease(cluster));
    play(cluster, "deliver");
    assert!(holds_lease(cluster));
}
