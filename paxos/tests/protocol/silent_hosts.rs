//! Failover after the report that the leader's host is silent (E17). Node 1 leads, and every scenario begins directly
//! after one of its heartbeats. Times are in milliseconds on the nodes' simulated clocks.

use paxos::ReplicaRole;
use paxos::mutant::Mutant;
use stage::Cluster;

use crate::scenario::{check, play, status};

/// The time after the last heartbeat at which the probes of a nearby host have failed.
const PROBES_FAIL: u64 = 170;

fn start(setup: &str, commands: &str) -> Cluster {
    let mut cluster = Cluster::new(setup.parse().expect("a valid setup"));
    play(&mut cluster, commands);
    play(&mut cluster, "run 1s 1 1000");
    cluster
}

fn three_nodes() -> Cluster {
    start("3 majority", "quietly elect 1")
}

/// Lets time pass at all nodes, and delivers every message at once.
fn pass(cluster: &mut Cluster, millis: u64) {
    play(cluster, &format!("run {millis}ms 1 1000"));
}

/// Runs until a node other than 1 leads. Returns that node, and the time that it took.
fn await_successor(cluster: &mut Cluster) -> (u64, u64) {
    for millis in (10..10_000).step_by(10) {
        cluster.play("run 10ms 1 1000").expect("a valid command");
        let leads = |(name, node): &(&u64, &stage::Node)| **name != 1 && node.role() == Some(ReplicaRole::Leading);
        if let Some((name, _)) = cluster.nodes.iter().find(leads) {
            return (*name, millis);
        }
    }
    panic!("no successor is elected");
}

/// Crashes the leader, and plays each command at its time. Returns the successor, and when it leads.
fn fail_over(cluster: &mut Cluster, schedule: &[(u64, &str)]) -> (u64, u64) {
    play(cluster, "crash 1");
    let mut now = 0;
    for (at, commands) in schedule {
        pass(cluster, at - now);
        play(cluster, commands);
        now = *at;
    }
    let (successor, millis) = await_successor(cluster);
    (successor, now + millis)
}

fn follows_node_1(cluster: &mut Cluster, node: u64) -> bool {
    let status = status(cluster, node);
    status.leader == Some(status.promised) && status.promised.leader.0 == 1
}

#[test]
fn the_successor_campaigns_after_a_quarter_of_the_election_timeout() {
    check("3 majority", Mutant::SilentHostHurried, |cluster| {
        fail_over(cluster, &[(PROBES_FAIL, "host-silent 2 1; host-silent 3 1")]) == (2, 250)
    });
    assert_eq!(fail_over(&mut three_nodes(), &[]), (2, 1100));
}

#[test]
fn a_hint_about_a_follower_has_no_effect() {
    let schedule = [(PROBES_FAIL, "host-silent 2 3")];
    assert_eq!(fail_over(&mut three_nodes(), &schedule), (2, 1100));
}

#[test]
fn a_raised_election_timeout_waits_in_proportion() {
    let mut cluster = start("3 majority timeout 4000", "quietly elect 1");
    assert_eq!(fail_over(&mut cluster, &[(PROBES_FAIL, "host-silent 2 1")]), (2, 1000));
}

/// Node 2 is in the leader's region. Nodes 3 and 4 are 70 ms away, and their probes take that much longer.
fn three_regions() -> Cluster {
    let paths = "measure 2 1 2ms; measure 3 1 70ms; measure 4 1 70ms; measure 5 1 200ms";
    start("5 majority", &format!("{paths}; quietly elect 1"))
}

#[test]
fn the_neighbour_wins_even_if_distant_nodes_have_the_hint_first() {
    let distant = "host-silent 3 1; host-silent 4 1; host-silent 5 1";
    let schedule = [(100, distant), (PROBES_FAIL, "host-silent 2 1")];
    assert_eq!(fail_over(&mut three_regions(), &schedule), (2, 250));
}

#[test]
fn a_distant_node_does_not_wait_twice_for_its_distance() {
    // Half the round trip and its position add 45 ms to the silence of 250 ms.
    let schedule = [(0, "crash 2"), (PROBES_FAIL + 70, "host-silent 3 1; host-silent 4 1")];
    assert_eq!(fail_over(&mut three_regions(), &schedule), (3, 300));

    // The probes of node 5 outlast that silence, so only its position is added.
    let schedule = [(PROBES_FAIL + 200, "host-silent 5 1")];
    assert_eq!(fail_over(&mut three_regions(), &schedule), (5, 400));
}

#[test]
fn the_probes_of_a_distant_node_count_towards_the_wait_for_its_reluctance() {
    // One step of 50 ms is less than the probes' round trip, so only the position of node 3 adds 10 ms.
    let mut cluster = three_regions();
    play(&mut cluster, "hand-back 60s 3; quietly elect 1; run 1s 1 1000");
    play(&mut cluster, "measure 3 1 70ms; crash 1; crash 2");
    pass(&mut cluster, PROBES_FAIL + 70);
    play(&mut cluster, "host-silent 3 1");
    for expected in [ReplicaRole::Follower, ReplicaRole::Canvassing] {
        assert_eq!(status(&mut cluster, 3).standing, expected);
        pass(&mut cluster, 10);
    }
}

fn reported_leader(cluster: &mut Cluster, node: u64) -> Option<u64> {
    let replica = cluster.node(node).replica.as_mut().expect("the node runs");
    replica.take_reported_leader().map(|leader| leader.0)
}

fn is_falsely_reported(cluster: &mut Cluster, node: u64) -> bool {
    reported_leader(cluster, node) == Some(node)
}

#[test]
fn a_follower_learns_of_a_report_once_it_has_led_to_an_election() {
    let mut cluster = three_nodes();
    play(&mut cluster, "cut 1->*; host-silent 2 1");
    pass(&mut cluster, 200);
    assert_eq!(status(&mut cluster, 2).standing, ReplicaRole::Canvassing);
    assert_eq!(reported_leader(&mut cluster, 3), None);
    pass(&mut cluster, 100);
    assert_eq!([3, 3].map(|node| reported_leader(&mut cluster, node)), [Some(1), None]);
}

#[test]
fn a_refuted_report_is_not_blamed_for_a_later_transfer() {
    let mut cluster = three_nodes();
    play(&mut cluster, "host-silent 2 1; tick 2 170ms; deliver");
    pass(&mut cluster, 1200);
    assert!(is_falsely_reported(&mut cluster, 1));
    play(&mut cluster, "hand-over 1 2; deliver; run 100ms 1 1000");
    assert_eq!(status(&mut cluster, 2).standing, ReplicaRole::Leading);
    assert_eq!([1, 2, 3].map(|node| reported_leader(&mut cluster, node)), [None; 3]);
}

#[test]
fn an_election_after_the_timeout_reports_no_leader() {
    let mut cluster = three_nodes();
    play(&mut cluster, "cut 1->*; cut *->1");
    await_successor(&mut cluster);
    play(&mut cluster, "heal 1->*; heal *->1");
    pass(&mut cluster, 500);
    assert_eq!(status(&mut cluster, 1).standing, ReplicaRole::Follower);
    assert_eq!([1, 2, 3].map(|node| reported_leader(&mut cluster, node)), [None; 3]);
}

#[test]
fn a_leader_learns_once_that_a_follower_has_reported_it() {
    let mut cluster = three_nodes();
    play(&mut cluster, "campaign 2; deliver");
    assert!(!is_falsely_reported(&mut cluster, 1), "a pre-vote without a hint");
    pass(&mut cluster, 1000);
    play(&mut cluster, "host-silent 2 1; tick 2 170ms; deliver");
    let reported = [1, 3, 1].map(|node| reported_leader(&mut cluster, node));
    assert_eq!(reported, [Some(1), None, None]);
}

/// Node 2 reports node 1, which learns of the new ballot from node 3 after this time without responses.
fn depose_before_the_pre_vote_arrives(silence: u64) -> Cluster {
    let mut cluster = three_nodes();
    play(&mut cluster, "host-silent 2 1; tick 3 250ms; tick 2 170ms; tick 2 80ms");
    for _ in 0..3 {
        play(&mut cluster, "deliver 2->3; deliver 3->2");
    }
    assert_eq!(status(&mut cluster, 3).promised.leader.0, 2);
    play(&mut cluster, &format!("tick 1 {silence}ms; deliver 1->3; deliver 3->1"));
    assert_eq!(status(&mut cluster, 1).standing, ReplicaRole::Follower);
    cluster
}

#[test]
fn a_leader_that_is_deposed_without_an_outage_waits_for_the_report() {
    let mut cluster = depose_before_the_pre_vote_arrives(100);
    assert!(!is_falsely_reported(&mut cluster, 1));
    play(&mut cluster, "deliver 2->1");
    assert!(is_falsely_reported(&mut cluster, 1));
}

#[test]
fn a_leader_that_is_deposed_after_a_short_outage_needs_no_report() {
    assert!(is_falsely_reported(&mut depose_before_the_pre_vote_arrives(250), 1));
}

#[test]
fn late_responses_neither_hide_a_short_outage_nor_shorten_a_long_one() {
    for (outage, is_short) in [(300, true), (1200, false)] {
        let mut cluster = three_nodes();
        play(&mut cluster, "tick 1 100ms; deliver 1->2; deliver 1->3");
        play(&mut cluster, "host-silent 2 1; tick 3 250ms; tick 2 170ms; tick 2 80ms");
        for _ in 0..3 {
            play(&mut cluster, "deliver 2->3; deliver 3->2");
        }
        for _ in 0..outage / 100 {
            play(&mut cluster, "tick 1 100ms");
        }
        play(&mut cluster, "deliver 1->3; deliver 3->1");
        assert_eq!(status(&mut cluster, 1).standing, ReplicaRole::Follower);
        assert_eq!(is_falsely_reported(&mut cluster, 1), is_short, "{outage} ms");
    }
}

#[test]
fn a_leader_that_has_transferred_is_not_affected_by_reports_of_its_successor() {
    let mut cluster = three_nodes();
    play(&mut cluster, "hand-over 1 2; deliver; run 100ms 1 1000");
    assert_eq!(status(&mut cluster, 2).standing, ReplicaRole::Leading);
    let transcript = play(&mut cluster, "crash 2; host-silent 3 2; tick 3 250ms; deliver");
    assert!(transcript.contains("3 starts a pre-vote"));
    assert!(!is_falsely_reported(&mut cluster, 1));
}

#[test]
fn a_successor_is_not_affected_by_late_reports_of_its_predecessor() {
    let mut cluster = three_regions();
    let schedule = [(0, "cut *->5; cut 5->*"), (PROBES_FAIL, "host-silent 2 1")];
    assert_eq!(fail_over(&mut cluster, &schedule), (2, 250));
    let transcript = play(&mut cluster, "heal 5->*; host-silent 5 1; tick 5 100ms; deliver");
    assert!(transcript.contains("5 starts a pre-vote"));
    assert!(!is_falsely_reported(&mut cluster, 2));
}

#[test]
fn false_hints_at_all_nodes_have_no_effect_while_heartbeats_arrive() {
    let mut cluster = three_nodes();
    for round in 0..50 {
        play(&mut cluster, "host-silent 2 1; host-silent 3 1");
        pass(&mut cluster, 70);
        for node in [2, 3] {
            assert_eq!(status(&mut cluster, node).standing, ReplicaRole::Follower);
            assert!(follows_node_1(&mut cluster, node));
        }
        if round % 10 == 9 {
            assert!(serves_at_once(&mut cluster, &format!("x{round}")));
        }
    }
}

/// Returns whether a write and a read through node 2 complete without any timer of that node.
fn serves_at_once(cluster: &mut Cluster, value: &str) -> bool {
    let write = play(cluster, &format!("propose 2 {value}; deliver"));
    let read = play(cluster, "read 2; deliver");
    write.contains(&format!("{value} is done")) && read.contains("read at")
}

#[test]
fn a_node_keeps_its_leader_during_the_pre_vote() {
    check("3 majority", Mutant::SilentLeaderForgotten, |cluster| {
        play(cluster, "host-silent 2 1; tick 2 170ms; deliver");
        status(cluster, 2).standing == ReplicaRole::Canvassing
            && follows_node_1(cluster, 2)
            && serves_at_once(cluster, "x")
    });
}

#[test]
fn one_node_that_loses_the_leader_neither_deposes_nor_forgets_it() {
    check("3 majority", Mutant::SilentLeaderForgotten, |cluster| {
        play(cluster, "cut 1->2; host-silent 2 1");
        (0..100).all(|_| {
            pass(cluster, 10);
            (1..=3).all(|node| follows_node_1(cluster, node))
        })
    });
}

#[test]
fn a_leader_that_is_heard_just_before_the_campaign_stays() {
    check("3 majority", Mutant::SilentHostHurried, |cluster| {
        play(cluster, "cut 1->*; host-silent 2 1; host-silent 3 1");
        pass(cluster, 240);
        play(cluster, "heal 1->*; propose 1 x; deliver");
        pass(cluster, 2000);
        (1..=3).all(|node| follows_node_1(cluster, node))
    });
}

#[test]
fn a_refuted_hint_does_not_shorten_a_later_timeout() {
    check("3 majority", Mutant::SilentHostHintKept, |cluster| {
        play(cluster, "host-silent 2 1");
        pass(cluster, 100);
        fail_over(cluster, &[]) == (2, 1100)
    });
}

#[test]
fn a_false_hint_does_not_suppress_later_ones() {
    for (hint, expected) in [("port-closed 2 1", 200), ("host-silent 2 1", 250)] {
        let scenario = |cluster: &mut Cluster| {
            play(cluster, "host-silent 2 1");
            pass(cluster, 500);
            fail_over(cluster, &[(PROBES_FAIL, hint)]) == (2, expected)
        };
        assert!(scenario(&mut three_nodes()), "{hint}");
        if hint.starts_with("port-closed") {
            check("3 majority", Mutant::SilentHostMutesPorts, scenario);
        }
    }
}

#[test]
fn a_closed_port_replaces_a_silent_host() {
    let schedule = [
        (10, "host-silent 2 1"),
        (20, "port-closed 2 1"),
        (30, "host-silent 2 1"),
    ];
    assert_eq!(fail_over(&mut three_nodes(), &schedule), (2, 200));
}

#[test]
fn an_ignored_closed_port_does_not_cancel_a_silent_host() {
    let mut cluster = three_nodes();
    play(&mut cluster, "port-closed 2 1");
    pass(&mut cluster, 500);
    let schedule = [(100, "host-silent 2 1"), (110, "port-closed 2 1")];
    assert_eq!(fail_over(&mut cluster, &schedule), (2, 250));
}

#[test]
fn a_hint_never_delays_the_election() {
    // The survivors cannot reach each other until shortly before the election timeout.
    let elected_at = |hint: (u64, &str)| {
        let schedule = [(0, "cut 2->3; cut 3->2"), hint, (1090, "heal 2->3; heal 3->2")];
        fail_over(&mut three_nodes(), &schedule).1
    };
    let without_hint = elected_at((0, "deliver"));
    for at in (0..1090).step_by(50) {
        assert!(elected_at((at, "host-silent 2 1")) <= without_hint, "a hint at {at}");
    }
}

#[test]
fn a_node_that_has_yielded_in_vain_still_acts_on_a_closed_port() {
    let schedule = [
        (
            PROBES_FAIL,
            "host-silent 2 1; host-silent 3 1; tick 2 0ms; deliver 2->3; drop 3->2; cut *->2; cut 3->*",
        ),
        (700, "heal *->2; heal 3->*; port-closed 3 1"),
    ];
    // Its distance and its position add 35 ms.
    assert_eq!(fail_over(&mut three_nodes(), &schedule), (3, 740));
}

#[test]
fn the_election_waits_for_leases_to_expire() {
    let mut cluster = start("3 majority", "lease 600ms 0; quietly elect 1");
    let (successor, millis) = fail_over(&mut cluster, &[(PROBES_FAIL, "host-silent 2 1; host-silent 3 1")]);
    assert_eq!(successor, 2);
    assert!((600..=620).contains(&millis), "{millis}");
}

#[test]
fn an_unfit_node_keeps_its_leader() {
    // The disk fills up before or after the report.
    for commands in ["space 2 none; host-silent 2 1", "host-silent 2 1; space 2 none"] {
        let scenario = |cluster: &mut Cluster| {
            play(cluster, &format!("cut 1->2; {commands}"));
            pass(cluster, 900);
            follows_node_1(cluster, 2)
        };
        assert!(scenario(&mut three_nodes()), "{commands}");
    }

    // The state machine is more than four windows behind.
    check("3 majority alpha 1", Mutant::UnfitNodeTakesHint, |cluster| {
        play(cluster, "sleep 2; load 1 8; cut 1->2; host-silent 2 1");
        (0..90).all(|_| {
            pass(cluster, 10);
            status(cluster, 2).standing == ReplicaRole::Follower && follows_node_1(cluster, 2)
        })
    });
}

#[test]
fn a_candidate_fetches_from_a_distant_responder_before_a_near_node_that_is_down() {
    check("5 majority", Mutant::LostLeaderAwaited, |cluster| {
        let paths = "measure 3 1 70ms; measure 3 2 70ms; measure 3 4 2ms; measure 3 5 200ms";
        play(
            cluster,
            &format!("{paths}; cut 1->3; cut 1->4; propose 1 x; deliver; run 100ms 1 1000"),
        );
        let (successor, millis) = fail_over(cluster, &[(0, "crash 2; host-silent 3 1")]);
        successor == 3 && millis <= 250
    });
}

#[test]
fn a_candidate_does_not_wait_for_slots_from_the_lost_leader() {
    for hint in ["host-silent 2 1", "port-closed 2 1"] {
        check("3 majority", Mutant::LostLeaderAwaited, |cluster| {
            // Node 2 learns from the pre-vote that it has missed a slot, and asks its nearest peer.
            play(
                cluster,
                "measure 2 1 2ms; measure 2 3 20ms; cut 1->2; propose 1 x; deliver",
            );
            pass(cluster, 100);
            let (successor, millis) = fail_over(cluster, &[(0, hint)]);
            successor == 2 && millis <= 250
        });
    }
}

#[test]
fn a_candidate_asks_a_peer_again_that_has_learned_the_missing_slot_since() {
    for hint in ["host-silent 2 1", "port-closed 2 1"] {
        let mut cluster = start("3 majority", "measure 2 1 20ms; measure 2 3 2ms; quietly elect 1");
        // Node 2 misses the `Accept`, and asks node 3 before the `Commit` arrives there.
        play(&mut cluster, "propose 1 x; drop 1->2; deliver 1->3; deliver 3->1");
        let transcript = play(&mut cluster, "deliver 1->2; tick 2 30ms; deliver 2->3; deliver 3->2");
        assert!(transcript.ends_with("2 sends Fetch slots 17 to 17 -> 1"));
        play(&mut cluster, "deliver 1->3");
        let (successor, millis) = fail_over(&mut cluster, &[(0, hint)]);
        assert!(successor == 2 && millis <= 250, "{hint}: {successor} after {millis} ms");
    }
}

#[test]
fn a_response_to_an_earlier_pre_vote_does_not_keep_a_candidate_waiting() {
    let mut cluster = start("3 majority", "measure 2 1 2ms; measure 2 3 20ms; quietly elect 1");
    // The leader denies a pre-vote that is due to a false hint, and is heard again.
    play(&mut cluster, "cut 1->2; propose 1 x; deliver; host-silent 2 1");
    pass(&mut cluster, 140);
    play(&mut cluster, "heal 1->2; tick 2 10ms; deliver 2->1; deliver 1->2");
    play(&mut cluster, "tick 1 100ms; deliver 1->*");
    assert_eq!(status(&mut cluster, 2).standing, ReplicaRole::Follower);
    let (successor, millis) = fail_over(&mut cluster, &[(0, "host-silent 2 1")]);
    assert!(successor == 2 && millis <= 250, "{successor} after {millis} ms");
}
