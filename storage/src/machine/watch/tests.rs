//! Tests of watches against a reference model.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

use super::mutant::{self, StorageMutant};
use super::naive::{Client, Do, World};
use super::*;

fn steps() -> impl Strategy<Value = Vec<Do>> {
    let client = 0..2usize;
    let one = prop_oneof![
        12 => (0..5u8).prop_map(Do::Put),
        3 => (0..5u8, 0..6u8).prop_map(|(from, end)| Do::Delete(from, end)),
        3 => (0..3u8).prop_map(Do::Txn),
        3 => (0..5i64).prop_map(Do::Compact),
        4 => Just(Do::Sweep),
        5 => (client.clone(), 0..5u8, 0..6u8, -1..14i64, 0..8u8).prop_map(|(c, f, e, b, w)| Do::Watch(c, f, e, b, w)),
        1 => (client.clone(), 0..3i64).prop_map(|(client, watch)| Do::Cancel(client, watch)),
        2 => client.clone().prop_map(Do::Ask),
        1 => client.clone().prop_map(Do::Remind),
        8 => Just(Do::Hear),
        6 => Just(Do::CatchUp),
        6 => (0..2usize).prop_map(Do::Pass),
        8 => client.prop_map(Do::Read),
        1 => Just(Do::Lose),
        1 => any::<bool>().prop_map(Do::Restart),
        1 => Just(Do::Replace),
    ];
    prop::collection::vec(one, 1..120)
}

/// Runs a random sequence of actions, and checks the result.
fn play(steps: Vec<Do>) {
    let mut world = World::new();
    for step in steps {
        world.step(step);
    }
    world.settle();
    for client in 0..world.clients.len() {
        world.step(Do::Ask(client));
    }
    world.settle();
    let now = world.machine.progress().revision.0;
    for client in &world.clients {
        assert!(client.asked.is_empty());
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
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, ..ProptestConfig::default() })]

    /// Each watch always receives every event once and in order, or the error that its revision is compacted.
    #[test]
    fn watches_tell_what_a_naive_watcher_sees(steps in steps()) {
        play(steps);
    }
}

/// Two watches of the same keys are at different revisions, so each needs its own history scan.
#[test]
fn passes_for_the_same_keys_do_not_hold_each_other_up() {
    use Do::{Ask, Delete, Pass, Put, Sweep, Txn, Watch};
    let story = [
        Txn(0),
        Txn(0),
        Watch(0, 1, 4, 3, 4),
        Delete(0, 3),
        Pass(0),
        Put(0),
        Txn(0),
        Watch(0, 3, 5, 2, 0),
        Txn(0),
        Put(0),
        Put(0),
        Watch(0, 1, 4, 4, 4),
        Sweep,
        Ask(0),
        Sweep,
        Pass(0),
        Pass(0),
        Put(0),
        Put(0),
        Pass(0),
        Pass(0),
        Sweep,
        Pass(0),
        Txn(0),
        Sweep,
    ];
    play(story.into());
}

/// Returns actions in which a compaction and its garbage collection overtake a history scan. The random tests rarely
/// reach this case.
fn overtaken() -> Vec<Do> {
    let puts = || (0..4).map(Do::Put);
    let watch = Do::Watch(0, 0, 5, 20, 4);
    let begun = puts().chain(puts()).chain([watch, Do::Hear, Do::CatchUp, Do::Pass(0)]);
    let swept = (0..6).map(|_| Do::Sweep);
    begun
        .chain(puts())
        .chain([Do::Compact(0), Do::Hear])
        .chain(swept)
        .collect()
}

/// Checks that the random tests kill every watch mutant.
#[test]
fn a_hub_that_breaks_a_rule_is_noticed() {
    const STORIES: usize = 20_000;
    play(overtaken());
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
            let failure = mutant::panic_message(|| play(steps));
            mutant::set(None);
            failure.is_some_and(|message| message.contains(expected))
        };
        let mut runner = TestRunner::deterministic();
        let mut story = || {
            steps()
                .new_tree(&mut runner)
                .expect("the strategy yields a value")
                .current()
        };
        let noticed = notices(overtaken()) || (0..STORIES).any(|_| notices(story()));
        assert!(noticed, "no scenario fails with {expected:?} under {broken:?}");
    }
}

fn request(key: &str, range_end: &str, wants: Wants) -> Request {
    Request {
        key: Bytes::copy_from_slice(key.as_bytes()),
        range_end: Bytes::copy_from_slice(range_end.as_bytes()),
        start: 0,
        watch: 0,
        wants,
        progress: false,
        fragment: false,
    }
}

fn told(client: &Client) -> Vec<Told> {
    let mut context = Context::from_waker(Waker::noop());
    std::iter::from_fn(|| match client.mailbox.poll(&mut context) {
        Poll::Ready(Ok(delivery)) => Some(delivery.letter.told),
        _ => None,
    })
    .collect()
}

#[test]
fn there_is_one_copy_of_an_event_for_all_its_watches() {
    let mut world = World::new();
    for client in &mut world.clients {
        client.watch(&mut world.hub, request("a", "c", Wants::CHANGES));
    }
    world.step(Do::Put(0));
    world.step(Do::Hear);
    let events = |told| match told {
        Told::Events { events, .. } => Some(events),
        _ => None,
    };
    let lists: Vec<_> = world.clients.iter().flat_map(told).filter_map(events).collect();
    let [first, second] = &lists[..] else {
        panic!("{lists:?}")
    };
    assert!(Arc::ptr_eq(first, second));
}

#[test]
fn a_client_that_never_reads_costs_a_mailbox() {
    let mut world = World::new();
    world.clients[0].watch(&mut world.hub, request("a", "z", Wants::CHANGES));
    for round in 0..300 {
        world.step(Do::Put(round as u8 % 5));
        world.step(Do::Hear);
        world.step(Do::CatchUp);
    }
    assert_eq!(world.hub.counts().behind, 1);
    assert!(world.hub.counts().events < 5, "{:?}", world.hub.counts());
    world.settle();
    assert_eq!((world.hub.counts().behind, world.hub.counts().events), (0, 300));
}

#[test]
fn nothing_is_collected_without_watches() {
    let mut world = World::new();
    let stream = world.clients[0].stream;
    world.clients[0].watch(&mut world.hub, request("a", "", Wants::CHANGES));
    world.hub.cancel(stream, 0);
    for _ in 0..20 {
        assert!(world.machine.shared.feed.collect().is_some(), "a client may come back");
        world.step(Do::Put(1));
        world.step(Do::Hear);
        if !world.hub.listening {
            break;
        }
    }
    assert!(world.machine.shared.feed.collect().is_none());
}
