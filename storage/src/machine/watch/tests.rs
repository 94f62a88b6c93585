//! Tests of watches against a reference model.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

use super::model::{TestClient, WatchSimulation, WatchTestAction};
use super::mutant::{self, StorageMutant};
use super::*;

fn steps() -> impl Strategy<Value = Vec<WatchTestAction>> {
    let client = 0..2usize;
    let one = prop_oneof![
        12 => (0..5u8).prop_map(WatchTestAction::Put),
        3 => (0..5u8, 0..6u8).prop_map(|(from, end)| WatchTestAction::Delete(from, end)),
        3 => (0..3u8).prop_map(WatchTestAction::Txn),
        3 => (0..5i64).prop_map(WatchTestAction::Compact),
        4 => Just(WatchTestAction::CollectGarbage),
        5 => (client.clone(), 0..5u8, 0..6u8, -1..14i64, 0..8u8).prop_map(|(c, f, e, b, w)| WatchTestAction::Watch(c, f, e, b, w)),
        1 => (client.clone(), 0..3i64).prop_map(|(client, watch)| WatchTestAction::Cancel(client, watch)),
        2 => client.clone().prop_map(WatchTestAction::RequestProgress),
        1 => client.clone().prop_map(WatchTestAction::PeriodicProgress),
        8 => Just(WatchTestAction::ProcessChanges),
        6 => Just(WatchTestAction::CatchUp),
        6 => (0..2usize).prop_map(WatchTestAction::Scan),
        8 => client.prop_map(WatchTestAction::Read),
        1 => Just(WatchTestAction::DropChanges),
        1 => (4..1000usize).prop_map(WatchTestAction::SpillDeletions),
        1 => any::<bool>().prop_map(WatchTestAction::Restart),
        1 => Just(WatchTestAction::InstallSnapshot),
        2 => prop_oneof![0..1500u64, 1500..30_000u64, Just(u64::MAX)].prop_map(WatchTestAction::LimitMemory),
    ];
    prop::collection::vec(one, 1..120)
}

/// Runs a random sequence of actions, and checks the result.
fn run_scenario(steps: Vec<WatchTestAction>) {
    let mut world = WatchSimulation::new();
    for step in steps {
        world.step(step);
    }
    world.run_until_idle();
    for client in 0..world.clients.len() {
        world.step(WatchTestAction::RequestProgress(client));
    }
    world.run_until_idle();
    let now = world.machine.progress().revision.0;
    for client in &world.clients {
        assert!(client.requested.is_empty());
        for seen in client.watches.values() {
            let missed = seen.expected(&world.history).count();
            assert_eq!(
                missed, 0,
                "{:?} has missed something from {} on",
                seen.request, seen.next
            );
        }
        let present = client.watches.values().all(|seen| seen.request.start <= now + 1);
        assert!(client.watches.is_empty() || !present || client.revision == now);
    }
    assert_eq!(world.hub.counts().behind, 0);
    world.hub.close_streams(CloseReason::Stopping);
    world.step(WatchTestAction::ProcessChanges);
    assert_eq!(world.hub.memory.account.used(), 0, "memory is in use without watches");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, ..ProptestConfig::default() })]

    /// Each watch always receives every event once and in order, or the error that its revision is compacted.
    #[test]
    fn watches_match_the_reference_model(steps in steps()) {
        run_scenario(steps);
    }
}

/// Two watches of the same keys are at different revisions, so each needs its own history scan.
#[test]
fn scans_for_the_same_keys_do_not_block_each_other() {
    use WatchTestAction::{CollectGarbage, Delete, Put, RequestProgress, Scan, Txn, Watch};
    let scenario = [
        Txn(0),
        Txn(0),
        Watch(0, 1, 4, 3, 4),
        Delete(0, 3),
        Scan(0),
        Put(0),
        Txn(0),
        Watch(0, 3, 5, 2, 0),
        Txn(0),
        Put(0),
        Put(0),
        Watch(0, 1, 4, 4, 4),
        CollectGarbage,
        RequestProgress(0),
        CollectGarbage,
        Scan(0),
        Scan(0),
        Put(0),
        Put(0),
        Scan(0),
        Scan(0),
        CollectGarbage,
        Scan(0),
        Txn(0),
        CollectGarbage,
    ];
    run_scenario(scenario.into());
}

/// Returns actions in which a compaction and its garbage collection remove versions while a history scan is still
/// running. The random tests rarely reach this case.
fn overtaken() -> Vec<WatchTestAction> {
    let puts = || (0..4).map(WatchTestAction::Put);
    let watch = WatchTestAction::Watch(0, 0, 5, 20, 4);
    let begun = puts().chain(puts()).chain([
        watch,
        WatchTestAction::ProcessChanges,
        WatchTestAction::CatchUp,
        WatchTestAction::Scan(0),
    ]);
    let swept = (0..6).map(|_| WatchTestAction::CollectGarbage);
    begun
        .chain(puts())
        .chain([WatchTestAction::Compact(0), WatchTestAction::ProcessChanges])
        .chain(swept)
        .collect()
}

/// Returns the scenarios that the random tests rarely reach.
fn rare_scenarios() -> [Vec<WatchTestAction>; 5] {
    use WatchTestAction::{
        CatchUp, CollectGarbage, Compact, Delete, InstallSnapshot, LimitMemory, ProcessChanges, Put, Scan, Watch,
    };
    let compact = [Compact(0), CollectGarbage, CollectGarbage, CollectGarbage];
    let deferred = [
        Put(0),
        Put(1),
        LimitMemory(0),
        Delete(0, 2),
        Watch(0, 0, 5, 2, 0),
        CatchUp,
        Scan(0),
        Scan(0),
    ];
    [
        overtaken(),
        // A previous version is compacted before the hub has seen the event.
        [&[Put(0), Watch(0, 0, 5, -1, 0), Put(0)][..], &compact].concat(),
        // A watch begins at a deletion in the compacted revision.
        [&[Put(0), Delete(0, 1)][..], &compact, &[Watch(0, 0, 0, 2, 0), Put(0)]].concat(),
        vec![
            Put(0),
            Delete(0, 1),
            Compact(0),
            InstallSnapshot,
            Watch(0, 0, 0, 2, 0),
            Put(0),
        ],
        // A deferred revision is compacted before its client reads it.
        [&deferred[..], &[Put(2), ProcessChanges], &compact].concat(),
    ]
}

/// Checks that the random tests kill every watch mutant.
#[test]
fn watch_mutants_are_killed() {
    const MAX_SCENARIOS: usize = 20_000;
    rare_scenarios().into_iter().for_each(run_scenario);
    for &broken in StorageMutant::ALL
        .iter()
        .filter(|mutant| mutant.rule().starts_with('W'))
    {
        let expected = match broken {
            StorageMutant::RefusedForgotten | StorageMutant::DroppedUntold | StorageMutant::ProgressHasty => {
                "events are missing between"
            }
            StorageMutant::SweepHasty => "wrong previous version",
            _ => "wrong events",
        };
        let notices = |steps| {
            mutant::set(Some(broken));
            let failure = mutant::panic_message(|| run_scenario(steps));
            mutant::set(None);
            failure.is_some_and(|message| message.contains(expected))
        };
        let mut runner = TestRunner::deterministic();
        let mut scenario = || {
            steps()
                .new_tree(&mut runner)
                .expect("the strategy yields a value")
                .current()
        };
        let noticed = rare_scenarios().into_iter().any(notices) || (0..MAX_SCENARIOS).any(|_| notices(scenario()));
        assert!(noticed, "no scenario fails with {expected:?} under {broken:?}");
    }
}

fn request(key: &str, range_end: &str, wants: EventFilter) -> WatchSpec {
    WatchSpec {
        key: Bytes::copy_from_slice(key.as_bytes()),
        range_end: Bytes::copy_from_slice(range_end.as_bytes()),
        start: 0,
        watch: 0,
        wants,
        progress: false,
        fragment: false,
    }
}

fn payloads(client: &TestClient) -> Vec<WatchPayload> {
    let mut context = Context::from_waker(Waker::noop());
    std::iter::from_fn(|| match client.mailbox.poll(&mut context) {
        Poll::Ready(Ok(delivery)) => Some(delivery.letter.told),
        _ => None,
    })
    .collect()
}

#[test]
fn there_is_one_copy_of_an_event_for_all_its_watches() {
    let mut world = WatchSimulation::new();
    for client in &mut world.clients {
        client.watch(&mut world.hub, request("a", "c", EventFilter::CHANGES));
    }
    world.step(WatchTestAction::Put(0));
    world.step(WatchTestAction::ProcessChanges);
    let events = |payloads| match payloads {
        WatchPayload::Events { events, .. } => Some(events),
        _ => None,
    };
    let lists: Vec<_> = world.clients.iter().flat_map(payloads).filter_map(events).collect();
    let [first, second] = &lists[..] else {
        panic!("{lists:?}")
    };
    assert!(Arc::ptr_eq(first, second));
}

#[test]
fn a_client_that_never_reads_uses_only_its_mailbox() {
    let mut world = WatchSimulation::new();
    world.clients[0].watch(&mut world.hub, request("a", "z", EventFilter::CHANGES));
    for round in 0..300 {
        world.step(WatchTestAction::Put(round as u8 % 5));
        world.step(WatchTestAction::ProcessChanges);
        world.step(WatchTestAction::CatchUp);
    }
    assert_eq!(world.hub.counts().behind, 1);
    assert!(world.hub.counts().events < 5, "{:?}", world.hub.counts());
    world.run_until_idle();
    assert_eq!((world.hub.counts().behind, world.hub.counts().events), (0, 300));
}

#[test]
fn nothing_is_collected_without_watches() {
    let mut world = WatchSimulation::new();
    let stream = world.clients[0].stream;
    world.clients[0].watch(&mut world.hub, request("a", "", EventFilter::CHANGES));
    world.hub.cancel(stream, 0);
    assert!(world.machine.shared.feed.collect().is_some());
    world.step(WatchTestAction::ProcessChanges);
    assert!(world.machine.shared.feed.collect().is_none());
}

#[test]
fn a_compaction_after_a_large_change_cancels_only_the_watches_that_missed_events() {
    use WatchTestAction::{CollectGarbage, Compact, Delete, DropChanges, Put, SpillDeletions, Txn, Watch};
    // The transaction also writes the second watch's key, in the revision of its deletion.
    for large_change in [
        [SpillDeletions(4), Delete(0, 1)],
        [SpillDeletions(4), Txn(0)],
        [Delete(0, 1), DropChanges],
    ] {
        let mut world = WatchSimulation::new();
        let watches = [
            Put(0),
            Watch(0, 0, 0, -1, 4),
            Watch(1, 1, 0, -1, 4),
            Watch(1, 3, 4, -1, 4),
        ];
        let compaction = [Put(4), Compact(0), CollectGarbage];
        for step in watches.into_iter().chain(large_change).chain(compaction) {
            world.step(step);
        }
        world.run_until_idle();
        assert_eq!((world.hub.counts().compacted, world.clients[1].watches.len()), (1, 2));
    }
}
