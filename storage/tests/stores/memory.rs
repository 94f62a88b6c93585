//! Several stores within one memory budget.

use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Receiver;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use paxos::{Record, Slot};
use prometheus::Registry;
use storage::machine::Range;
use storage::machine::watch::{EventFilter, WatchLimits, WatchPayload, WatchSpec};
use storage::memory::{MemoryBudget, MemoryUsage};
use storage::{Store, StoreSettings};

use crate::common::directory::entry_of;
use crate::common::{JournalEvent, await_write, hooks, identity, write};
use crate::faulty_disk::FaultyDisk;

const MIB: u64 = 1 << 20;
const BUDGET_BYTES: u64 = 12 * MIB;
const TIMEOUT: Duration = Duration::from_secs(120);

/// The slots that hold about 2 MiB, which is too little for a store to flush by itself.
const SLOTS: RangeInclusive<u64> = 1..=1000;

fn key(slot: u64) -> String {
    format!("key {slot:06}")
}

fn value(slot: u64) -> Vec<u8> {
    slot.to_be_bytes().repeat(256)
}

struct BudgetedStore {
    store: Store,
    events: Receiver<JournalEvent>,
}

impl BudgetedStore {
    fn create(dir: &Path, budget: &MemoryBudget) -> BudgetedStore {
        Store::create(dir, &identity()).expect("an empty directory");
        let ((hooks, events), mut settings) = (hooks(), StoreSettings::default());
        // The values must fill the write buffers and caches, which the value log bypasses.
        settings.journal.large_value_bytes = usize::MAX;
        let store = Store::start_with_budget(dir, &identity(), settings, hooks, &Registry::new(), Some(budget));
        let store = store.expect("a fresh store");
        BudgetedStore { store, events }
    }

    /// Writes one key for each slot to the journal, with one sync.
    fn log(&self, slots: RangeInclusive<u64>) {
        let last = *slots.end();
        let learned = |slot| Record::Learned {
            slot: Slot(slot),
            value: entry_of(slot, key(slot), value(slot)).value,
        };
        let records = slots.map(learned).chain([Record::Chosen(Slot(last))]).collect();
        let journal = &self.store.journal;
        journal.append(vec![write(last, records)]).expect("a short queue");
        await_write(&self.events, last);
    }

    fn apply(&mut self, slots: RangeInclusive<u64>) {
        let entries: Vec<_> = slots.map(|slot| entry_of(slot, key(slot), value(slot))).collect();
        let applied = self.store.machine.apply_entries(&entries, |_| false, |_, _| {});
        applied.expect("a healthy disk");
    }

    fn assert_readable(&self, slots: RangeInclusive<u64>) {
        let reader = self.store.machine.reader();
        for slot in slots {
            let range = Range {
                key: key(slot).into(),
                ..Range::default()
            };
            let (reply, _) = reader.range(&range).expect("a healthy disk");
            assert_eq!(reply.kvs[0].value, value(slot));
        }
    }
}

/// Rebalances the budget and flushes states as a node does, until `is_done` accepts the usage.
fn rebalance_until(budget: &MemoryBudget, stores: &[BudgetedStore], is_done: impl Fn(MemoryUsage) -> bool) {
    let begun = Instant::now();
    while !is_done(budget.rebalance()) {
        assert!(begun.elapsed() < TIMEOUT, "{:?}", budget.usage());
        let flushers = stores.iter().map(|one| one.store.machine.flusher());
        for flusher in flushers.filter(|flusher| flusher.is_over_budget()) {
            flusher.flush().expect("a healthy disk");
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn idle_stores_give_up_their_memory_and_keep_their_data() {
    let (dir, budget) = (tempfile::tempdir().expect("a directory"), MemoryBudget::new(1 << 30));
    let mut stores = ["a", "b", "c"].map(|name| BudgetedStore::create(&dir.path().join(name), &budget));
    for store in &mut stores {
        store.log(SLOTS);
        store.apply(SLOTS);
        store.assert_readable(SLOTS);
    }
    let ample = budget.rebalance();
    assert!(
        ample.write_buffers > 11 * MIB && ample.key_caches > 6 * MIB,
        "{ample:?}"
    );

    budget.resize(BUDGET_BYTES);
    rebalance_until(&budget, &stores, |usage| usage.write_buffers <= BUDGET_BYTES / 3);
    stores.iter().for_each(|store| store.assert_readable(SLOTS));
    let short = budget.rebalance();
    assert!(short.key_caches <= BUDGET_BYTES / 4, "{short:?}");
    assert!(short.block_cache > MIB && short.total() <= BUDGET_BYTES, "{short:?}");

    budget.resize(2 * MIB);
    assert!(budget.rebalance().block_cache <= MIB, "{:?}", budget.usage());
    stores.iter().for_each(|store| store.assert_readable(1..=10));
    drop(stores);
    assert_eq!(budget.rebalance().total(), 0);
}

#[test]
fn a_state_that_is_reopened_stays_within_the_budget() {
    let (dir, budget) = (tempfile::tempdir().expect("a directory"), MemoryBudget::new(1 << 30));
    let mut one = BudgetedStore::create(dir.path(), &budget);
    drop(one.store.machine);
    let reopened = Store::open_state(dir.path(), &identity(), StoreSettings::default(), &one.store.journal);
    one.store.machine = reopened.expect("an intact state").0;
    one.apply(SLOTS);
    let usage = budget.rebalance();
    assert!(usage.write_buffers > MIB && usage.key_caches > 0, "{usage:?}");
}

#[test]
fn a_journal_whose_flush_is_stuck_blocks_no_write() {
    let Some(mut disk) = FaultyDisk::mount(env!("CARGO"), None) else {
        return;
    };
    let (dir, budget) = (tempfile::tempdir().expect("a directory"), MemoryBudget::new(3 * MIB));
    let stuck = BudgetedStore::create(&disk.directory().join("stuck"), &budget);
    let mut healthy = [BudgetedStore::create(dir.path(), &budget)];
    // The delay is longer than the test's timeout, and ends when the disk is healed.
    disk.order("delay write journal/0*.sst 240000");
    stuck.log(1..=2000);
    let stuck_bytes = budget.rebalance().write_buffers;
    assert!(stuck_bytes > 3 * MIB, "{:?}", budget.usage());
    for round in 0..3 {
        let slots = round * 1000 + 1..=(round + 1) * 1000;
        healthy[0].log(slots.clone());
        healthy[0].apply(slots);
        stuck.log(2001 + round..=2001 + round);
        rebalance_until(&budget, &healthy, |usage| usage.write_buffers < stuck_bytes + MIB);
    }
    assert!(budget.usage().write_buffers > 3 * MIB, "the flush is still stuck");
    disk.order("heal");
    rebalance_until(&budget, &healthy, |usage| usage.write_buffers < 2 * MIB);
}

#[test]
fn a_watch_gets_the_events_that_the_budget_dropped_from_memory() {
    let (dir, budget) = (tempfile::tempdir().expect("a directory"), MemoryBudget::new(1 << 30));
    let mut one = BudgetedStore::create(dir.path(), &budget);
    let mut hub = one.store.machine.hub(WatchLimits::default());
    let woken = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&woken);
    hub.set_waker(move || flag.store(true, Ordering::Relaxed));
    let watch = |key: &'static str, start| WatchSpec {
        key: key.into(),
        range_end: "z".into(),
        start,
        watch: 0,
        wants: EventFilter {
            puts: true,
            deletions: true,
            previous: false,
        },
        progress: false,
        fragment: false,
    };
    let (stream, mailbox) = hub.open(false);
    // The events of watched keys are kept, even if the watch starts later.
    hub.watch(stream, watch("key", 1 << 40));
    one.apply(SLOTS);
    hub.process_changes().expect("a healthy disk");
    assert!(budget.rebalance().watch_history > 2 * MIB);

    woken.store(false, Ordering::Relaxed);
    budget.resize(4 * MIB);
    budget.rebalance();
    assert!(woken.load(Ordering::Relaxed), "an idle hub is woken");
    hub.process_changes().expect("a healthy disk");
    assert!(budget.rebalance().watch_history <= MIB / 2);

    hub.watch(stream, watch("key", 1));
    let (mut keys, begun) = (Vec::new(), Instant::now());
    while keys.len() < SLOTS.count() {
        assert!(begun.elapsed() < TIMEOUT, "{} events", keys.len());
        hub.catch_up().expect("a healthy disk");
        while let Some(mut scan) = hub.next_scan() {
            scan.step(1000).expect("a healthy disk");
            hub.return_scan(scan);
        }
        if let Poll::Ready(delivery) = mailbox.poll(&mut Context::from_waker(Waker::noop()))
            && let WatchPayload::Events { events, .. } = delivery.expect("an open stream").letter.told
        {
            keys.extend(events.list.iter().map(|event| event.kv.key.clone()));
        }
        hub.on_mailbox_space(stream);
    }
    assert_eq!(keys, SLOTS.map(key).collect::<Vec<_>>());
}
