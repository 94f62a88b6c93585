//! Explanations of modelled writes, whose true times and faults are known.

use std::collections::BTreeSet;

use quorum::NodeId;

use super::model::{MS, Model};
use super::*;

fn disk(node: &str) -> Cause {
    Cause::Disk { node: node.into() }
}

fn paused(node: &str) -> Cause {
    Cause::Paused { node: node.into() }
}

fn ends(a: &str, b: &str) -> [String; 2] {
    [a.into(), b.into()]
}

/// Returns the model with each way in which a write travels, and with exact and skewed clocks. The leader n1 needs the
/// vote of n2, or else that of the distant n3 or n4.
fn variants() -> Vec<Model> {
    let mut variants = Vec::new();
    for (origin, is_witness) in [(1, false), (5, false), (5, true)] {
        for (has_relay, is_skewed) in [(false, false), (true, false), (false, true), (true, true)] {
            let mut model = Model::new("a b c c a", origin);
            (model.is_witness, model.is_skewed) = (is_witness, is_skewed);
            model.relays.extend(has_relay.then_some((3, 4)));
            variants.push(model);
        }
    }
    variants
}

#[track_caller]
fn assert_consecutive(stages: &[Stage], start: u64, duration: u64) {
    let end = stages.iter().fold(start, |offset, stage| {
        assert_eq!(stage.offset_us, offset, "{stages:#?}");
        offset + stage.duration_us
    });
    assert_eq!(end, start + duration, "{stages:#?}");
}

/// Explains the model's write, and checks that the stages add up.
#[track_caller]
fn explained(model: &Model) -> Explanation {
    let explanation = model.explain();
    assert_consecutive(&explanation.stages, 0, explanation.took_us);
    for voter in &explanation.voters {
        assert_consecutive(&voter.stages, voter.offset_us, voter.duration_us.unwrap_or(0));
    }
    explanation
}

#[track_caller]
fn assert_named(cause: &Cause, inject: impl Fn(&mut Model)) {
    for mut model in variants() {
        inject(&mut model);
        let explanation = explained(&model);
        assert_eq!(explanation.cause.as_ref(), Some(cause), "{model:?}\n{explanation:#?}");
    }
}

#[test]
fn a_healthy_write_has_stages_but_no_cause() {
    for model in variants() {
        let explanation = explained(&model);
        assert_eq!(explanation.cause, None, "{model:?}");
        assert!(
            explanation.took_us.abs_diff(explanation.expected_us) < 6 * MS,
            "{explanation:#?}"
        );
        let expected = explanation.voters.iter().filter(|voter| voter.is_expected);
        assert_eq!(Vec::from_iter(expected.map(|voter| &voter.node)), ["n1", "n2", "n5"]);
    }
}

#[test]
fn the_late_voter_is_named_instead_of_the_last_one() {
    assert_named(&disk("n2"), |model| _ = model.syncs.insert(2, 300 * MS));

    let mut model = Model::new("a b c", 1);
    model.syncs.insert(2, 300 * MS);
    let explanation = explained(&model);
    let [_, late, last] = &explanation.voters[..] else {
        panic!("three voters")
    };
    assert!(late.is_expected && !late.completed_quorum && !last.is_expected && last.completed_quorum);
    let stages = Vec::from_iter(
        late.stages
            .iter()
            .map(|stage| (stage.kind.name(), stage.duration_us / MS)),
    );
    assert_eq!(stages, [("network", 20), ("fsync", 300), ("network", 20)]);
    assert_eq!((explanation.expected_us, explanation.cause_us), (40 * MS, 121 * MS));
}

#[test]
fn the_leaders_disk_is_named() {
    assert_named(&disk("n1"), |model| _ = model.syncs.insert(1, 300 * MS));
}

#[test]
fn a_slow_link_is_named_although_its_measured_round_trip_has_adapted() {
    let between = ends("n1", "n2");
    assert_named(&Cause::LinkDelay { between }, |model| {
        _ = model.delays.insert((1, 2), 70 * MS)
    });
}

#[test]
fn a_retransmission_is_named_only_if_the_link_has_lost_packets() {
    let between = ends("n1", "n2");
    assert_named(&Cause::PacketLoss { between }, |model| {
        model.retransmissions.insert((1, 2), 70 * MS);
        model.lossy.insert((1, 2));
    });
    assert_named(&Cause::Unknown, |model| {
        _ = model.retransmissions.insert((1, 2), 70 * MS)
    });
}

#[test]
fn a_pause_is_told_from_a_slow_link_and_from_a_slow_disk() {
    assert_named(&paused("n2"), |model| model.pause = Some((2, 5 * MS, 800 * MS)));
    assert_named(&paused("n1"), |model| model.pause = Some((1, 50, 800 * MS)));
    assert_named(&paused("n2"), |model| {
        model.syncs.insert(2, 10 * MS);
        model.pause = Some((2, 25 * MS, 800 * MS));
    });
}

#[test]
fn the_slow_link_to_a_relay_is_named() {
    let mut model = Model::new("a b b c c", 1);
    model.relays.insert(2, 3);
    model.delays.insert((1, 3), 60 * MS);
    let explanation = explained(&model);
    let between = ends("n1", "n3");
    assert_eq!(explanation.cause, Some(Cause::LinkDelay { between }));
    let hops = explanation.voters[1]
        .stages
        .iter()
        .filter_map(|stage| stage.to.as_deref());
    assert_eq!(Vec::from_iter(hops), ["n3", "n2", "n1"]);
}

#[test]
fn the_link_of_a_forwarded_write_is_named() {
    for is_witness in [false, true] {
        let mut model = Model::new("a b c", 3);
        (model.is_witness, model.is_skewed) = (is_witness, true);
        model.delays.insert((3, 1), 150 * MS);
        let (explanation, between) = (explained(&model), ends("n1", "n3"));
        assert_eq!(explanation.cause, Some(Cause::LinkDelay { between }));
        assert_eq!(explanation.expected_us, if is_witness { 160 * MS } else { 200 * MS });
    }
}

#[test]
fn a_silent_node_is_never_blamed() {
    for silent in [&[2][..], &[1, 2, 3, 4]] {
        assert_named(&Cause::Unknown, |model| {
            model.syncs.insert(2, 300 * MS);
            model.silent = BTreeSet::from_iter(silent.iter().copied().filter(|node| *node != model.origin));
        });
    }
}

#[test]
fn a_sync_that_has_not_ended_is_named() {
    assert_named(&disk("n2"), |model| _ = model.syncs.insert(2, 60_000 * MS));
}

#[test]
fn a_large_value_or_the_load_of_others_does_not_accuse_a_disk() {
    let mut model = Model::new("a a a", 1);
    model.syncs.extend([(1, 50 * MS), (2, 50 * MS), (3, 60 * MS)]);
    model.recent_bytes = 1 << 20;
    assert!(matches!(explained(&model).cause, Some(Cause::Queueing { .. })));
    model.bytes = 1 << 20;
    assert_eq!(explained(&model).cause, Some(Cause::LargeValue));
}

#[test]
fn busy_cpus_do_not_accuse_a_disk_or_a_link() {
    let mut model = Model::new("a a a", 1);
    model.syncs.extend([(2, 40 * MS), (3, 50 * MS)]);
    model.retransmissions.extend([((1, 2), 60 * MS), ((1, 3), 60 * MS)]);
    model.task_delay = 10 * MS;
    assert!(matches!(explained(&model).cause, Some(Cause::Queueing { .. })));
}

#[test]
fn a_witness_that_waits_for_earlier_slots_names_what_delays_the_leader() {
    let mut model = Model::new("a b c", 3);
    (model.is_witness, model.commit_wait) = (true, 150 * MS);
    assert_eq!(explained(&model).cause, Some(Cause::Queueing { node: "n3".into() }));
    model.lossy.insert((1, 3));
    let between = ends("n1", "n3");
    assert_eq!(explained(&model).cause, Some(Cause::PacketLoss { between }));
    model.syncs.insert(2, 300 * MS);
    assert_eq!(explained(&model).cause, Some(disk("n2")));
}

#[test]
fn a_write_in_one_region_may_take_many_round_trips() {
    let mut model = Model::new("a a a", 2);
    model.syncs.extend([(1, 20 * MS), (2, 20 * MS), (3, 20 * MS)]);
    let explanation = explained(&model);
    assert_eq!((explanation.expected_us, explanation.cause), (400, None));
}

#[test]
fn a_leader_is_distant_only_after_a_nearer_one() {
    let (mut baseline, second) = (LatencyBaseline::default(), 1000 * MS);
    let mut model = Model::new("a b c", 3);
    assert_eq!(explained(&model).cause, None);

    baseline.record_leader(0, NodeId(2), 10 * MS);
    (1..10).for_each(|now| baseline.record_leader(now * second, NodeId(3), 100 * MS));
    (10..20).for_each(|now| baseline.record_leader(now * second, NodeId(1), 200 * MS));
    model.earlier_latency = baseline.earlier_latency(20 * second, NodeId(1));
    let explanation = explained(&model);
    assert_eq!(explanation.cause, Some(Cause::DistantLeader { node: "n1".into() }));
    assert_eq!((explanation.expected_us, explanation.cause_us), (100 * MS, 100 * MS));
    assert!(baseline.slow_limit(20 * second, NodeId(1), 200 * MS, 0) < explanation.took_us);
    assert!(baseline.slow_limit(1000 * second, NodeId(1), 200 * MS, 0) > explanation.took_us);

    model.syncs.insert(2, 70 * MS);
    assert_eq!(explained(&model).cause, explanation.cause);
    model.syncs.insert(2, 300 * MS);
    assert_eq!(explained(&model).cause, Some(disk("n2")));
}

#[test]
fn a_near_substitute_does_not_make_the_usual_leader_distant_for_long() {
    let second = 1000 * MS;
    // The leader n1 is far. It is seen for `before` seconds, and then n2 leads for `absence` seconds.
    let is_distant = |before: u64, absence: u64, later: u64| {
        let mut baseline = LatencyBaseline::default();
        (0..before).for_each(|now| baseline.record_term(now * second, NodeId(1)));
        (before..before + absence).for_each(|now| baseline.record_leader(now * second, NodeId(2), MS));
        baseline.record_term((before + absence) * second, NodeId(1));
        let now = (before + absence + later) * second;
        baseline.earlier_latency(now, NodeId(1)).is_some()
    };
    assert!(!is_distant(3600, 300, 0));
    assert!(!is_distant(0, 6, 30), "this node has restarted meanwhile");
    assert!(is_distant(60, 3600, 800));
    assert!(!is_distant(60, 3600, 900));
}

#[test]
fn a_longer_round_trip_becomes_usual_only_after_an_hour() {
    let (mut round_trips, minute) = (UsualRoundTrips::default(), 60_000 * MS);
    let usual = [(0, 40), (1, 200), (59, 200), (61, 200)].map(|(now, measured)| {
        round_trips.record(now * minute, [(NodeId(2), NodeId(1), measured)]);
        round_trips.one_way(NodeId(1), NodeId(2))
    });
    assert_eq!(usual, [20, 20, 20, 100].map(Some));
}

fn slow_write(model: &Model) -> ExplainedWrite {
    ExplainedWrite {
        started_unix_us: 0,
        keyspace: "default".into(),
        method: "Put".into(),
        request_bytes: 1,
        explanation: model.explain(),
    }
}

#[test]
fn only_a_frequent_and_steady_fault_persists() {
    let mut model = Model::new("a b c", 1);
    model.syncs.insert(2, 300 * MS);
    let mut write = slow_write(&model);
    let mut persistent = |causes: &[Cause], seconds: u64, is_often_slow, later: u64| {
        let mut history = CauseHistory::default();
        for (second, cause) in (0..=seconds).zip(causes.iter().cycle()) {
            write.explanation.cause = Some(cause.clone());
            history.record(second * 1000 * MS, &write, is_often_slow);
        }
        let found = history.persistent((seconds + later) * 1000 * MS);
        Vec::from_iter(found.into_iter().map(|found| found.cause))
    };

    assert_eq!(persistent(&[disk("n2")], 30, true, 20), [disk("n2")]);
    assert_eq!(
        persistent(&[disk("n2"), Cause::Unknown, disk("n2")], 600, true, 0),
        [disk("n2")]
    );
    assert_eq!(persistent(&[disk("n2")], 29, true, 0), []);
    assert_eq!(persistent(&[disk("n2")], 600, true, 21), []);
    assert_eq!(persistent(&[disk("n2")], 600, false, 0), []);
    assert_eq!(persistent(&[disk("n1"), disk("n2"), paused("n3")], 600, true, 0), []);
    assert_eq!(persistent(&[Cause::Queueing { node: "n1".into() }], 600, true, 0), []);
}

#[test]
fn a_throttled_keyspace_hides_no_fault() {
    let mut model = Model::new("a b c", 1);
    model.syncs.insert(2, 300 * MS);
    let write = slow_write(&model);
    let mut throttled = ExplainedWrite {
        keyspace: "tenant".into(),
        ..write.clone()
    };
    throttled.explanation.cause = Some(Cause::Queueing { node: "n1".into() });
    let mut history = CauseHistory::default();
    for second in 0..=30 {
        for write in [&write, &throttled, &throttled] {
            history.record(second * 1000 * MS, write, true);
        }
    }
    assert_eq!(history.persistent(30_000 * MS)[0].cause, disk("n2"));
}

#[test]
fn slow_writes_are_frequent_by_their_share_of_the_time() {
    let mut baseline = LatencyBaseline::default();
    let is_often_slow = [(0, 50), (1, 500), (60, 50)].map(|(second, slow)| {
        baseline.record_durations(second * 1000 * MS, 1000, slow);
        baseline.is_often_slow()
    });
    assert_eq!(is_often_slow, [false, true, false]);
}
