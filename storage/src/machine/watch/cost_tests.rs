//! Tests of the rows that watches read, and of the memory that they use.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll, Waker};

use paxos::{Batch, Command as Logged, CommandId, Entry, Value};
use quorum::NodeId;

use super::*;
use crate::machine::{Command, Compact, DeleteRange, Op, Put, StateMachine, Txn};
use crate::memory::MemoryAccount;
use crate::tables::{MemorySnapshot, MemoryTables, ScanStep, Tables, TablesError};

const SHARE_BYTES: u64 = 1 << 20;
const LARGE_BYTES: usize = 1000;

/// Tables that count reads, and record the highest memory use of the watches at any read.
#[derive(Default)]
struct CountingTables {
    inner: MemoryTables,
    lookups: AtomicU64,
    scanned: AtomicU64,
    scanned_bytes: AtomicU64,
    account: std::sync::OnceLock<Arc<MemoryAccount>>,
    peak_bytes: AtomicU64,
}

impl CountingTables {
    fn record_lookup(&self) {
        self.lookups.fetch_add(1, Relaxed);
        self.record_peak();
    }

    fn record_peak(&self) {
        self.peak_bytes
            .fetch_max(self.account.get().map_or(0, |account| account.used()), Relaxed);
    }
}

impl Tables for CountingTables {
    type Batch = <MemoryTables as Tables>::Batch;
    type Frozen<'t> = MemorySnapshot;

    fn batch(&self, bytes: usize) -> Self::Batch {
        self.inner.batch(bytes)
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, TablesError> {
        self.record_lookup();
        self.inner.get(key)
    }

    fn first_in_group(&self, from: &[u8], visit: &mut dyn FnMut(&[u8], &[u8])) -> Result<(), TablesError> {
        self.record_lookup();
        self.inner.first_in_group(from, visit)
    }

    fn scan(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ScanStep,
    ) -> Result<(), TablesError> {
        self.inner.scan(from, to, &mut |key, row| {
            self.scanned.fetch_add(1, Relaxed);
            self.scanned_bytes.fetch_add(row.len() as u64, Relaxed);
            self.record_peak();
            visit(key, row)
        })
    }

    fn large_bytes(&self) -> usize {
        LARGE_BYTES
    }

    fn freeze(&self) -> MemorySnapshot {
        self.inner.freeze()
    }

    fn write(&self, batch: Self::Batch) -> Result<(), TablesError> {
        self.inner.write(batch)
    }

    fn flush(&self) -> Result<(), TablesError> {
        self.inner.flush()
    }

    fn size(&self) -> u64 {
        self.inner.size()
    }

    fn rows(&self) -> u64 {
        self.inner.rows()
    }
}

type Client = (u64, Arc<Mailbox>);

struct Fixture {
    machine: StateMachine<CountingTables>,
    hub: WatchHub<CountingTables>,
}

fn key(number: u64) -> bytes::Bytes {
    format!("{number:05}").into()
}

impl Fixture {
    fn new() -> Fixture {
        let machine = StateMachine::open(CountingTables::default(), 1 << 20).unwrap();
        let hub = machine.hub(WatchLimits::default());
        machine
            .tables()
            .account
            .get_or_init(|| hub.memory.account.clone())
            .set_limit(SHARE_BYTES);
        Fixture { machine, hub }
    }

    fn apply(&mut self, command: &Command) {
        let slot = self.machine.progress().applied.next();
        let id = CommandId {
            origin: NodeId(1),
            boot: 1,
            sequence: slot.0,
        };
        let payload = command.encode();
        let value = Value::Commands(Batch::pack(&[Logged { id, payload }]));
        self.machine
            .apply_entries(&[Entry { slot, value }], |_| false, |_, _| {})
            .unwrap();
    }

    fn put(&mut self, keys: Range<u64>, bytes: usize) {
        for key in keys.map(key) {
            let value = vec![7; bytes].into();
            self.apply(&Command::Put(Put {
                key,
                value,
                ..Put::default()
            }));
        }
    }

    fn delete(&mut self, keys: Range<u64>) {
        self.apply(&Command::DeleteRange(DeleteRange {
            key: key(keys.start),
            range_end: key(keys.end),
            prev_kv: false,
        }));
    }

    fn revision(&self) -> i64 {
        self.machine.progress().revision.0
    }

    /// Watches with previous versions, from `back` revisions in the past.
    fn watch(&mut self, keys: Range<u64>, back: i64) -> Client {
        let client = self.hub.open(false);
        let spec = WatchSpec {
            key: key(keys.start),
            range_end: key(keys.end),
            start: self.revision() + 1 - back,
            watch: 0,
            wants: EventFilter {
                previous: true,
                ..EventFilter::CHANGES
            },
            progress: false,
            fragment: false,
        };
        self.hub.watch(client.0, spec);
        client
    }

    /// Runs the hub until it waits for clients.
    fn run(&mut self) {
        self.hub.process_changes().unwrap();
        loop {
            while self.hub.catch_up().unwrap() {}
            let Some(mut scan) = self.hub.next_scan() else { return };
            scan.step(1000).unwrap();
            self.hub.return_scan(scan);
        }
    }

    fn take(&mut self, client: &Client) -> Option<MailboxItem> {
        self.run();
        let Poll::Ready(Ok((item, room))) = client.1.poll_item(&mut Context::from_waker(Waker::noop())) else {
            return None;
        };
        if room {
            self.hub.on_mailbox_space(client.0);
        }
        Some(item)
    }

    /// Checks that a client gets one event with a previous version for each key. Returns the lookups and scanned rows.
    fn expect_events(&mut self, client: &Client, mut keys: impl Iterator<Item = u64>) -> (u64, u64) {
        self.take_reads();
        let mut check = |event: &Arc<WatchEvent>| assert_eq!(event.previous().unwrap().key, key(keys.next().unwrap()));
        while let Some(item) = self.take(client) {
            match item {
                MailboxItem::Message(message) => {
                    if let WatchPayload::Events { events, .. } = message.told {
                        events.list.iter().for_each(&mut check);
                    }
                }
                MailboxItem::Deferred(deferred) => {
                    let mut next = Some(deferred.start());
                    while let Some(part) = next.map(|at| deferred.read(&at).unwrap()) {
                        part.events.iter().for_each(&mut check);
                        next = part.next;
                    }
                }
            }
        }
        assert_eq!(keys.next(), None, "an event is missing");
        self.take_reads()
    }

    fn take_reads(&self) -> (u64, u64) {
        let tables = self.machine.tables();
        (tables.lookups.swap(0, Relaxed), tables.scanned.swap(0, Relaxed))
    }

    fn assert_peak_below(&self, bytes: u64) {
        let peak = self.machine.tables().peak_bytes.load(Relaxed);
        assert!(peak < bytes, "{peak} bytes were in use");
    }
}

#[test]
fn replay_reads_rows_in_proportion_to_its_events() {
    let mut store = Fixture::new();
    store.put(0..2000, 500);
    store.put(0..2000, 500);
    // The last events, a few keys long ago, and many windows with and without the change index.
    for (keys, back, expected, is_indexed, rows_per_event) in [
        (0..2000, 10, 1990..2000, true, 4),
        (1000..1010, 2000, 1000..1010, true, 17),
        (0..2000, 2000, 0..2000, true, 4),
        (0..2000, 2000, 0..2000, false, 5),
    ] {
        if !is_indexed {
            store.machine.shared.changes.restart_after(store.revision());
        }
        let (client, events) = (store.watch(keys, back), expected.end - expected.start);
        let (lookups, scanned) = store.expect_events(&client, expected);
        let rows = lookups + scanned;
        assert!(rows <= rows_per_event * events, "{rows} rows for {events} events");
    }
}

#[test]
fn replay_scans_versions_that_are_close_and_looks_up_the_others() {
    // One revision deletes every key, or every hundredth.
    for (distance, max_lookups, max_scanned) in [(1, 10, 700), (100, 200, 1000)] {
        let mut store = Fixture::new();
        store.put(0..200 * distance, 500);
        let delete = |at| {
            Op::DeleteRange(DeleteRange {
                key: key(at * distance),
                ..DeleteRange::default()
            })
        };
        store.apply(&Command::Txn(Txn {
            success: (0..200).map(delete).collect(),
            ..Txn::default()
        }));
        let client = store.watch(0..200 * distance, 1);
        let (lookups, scanned) = store.expect_events(&client, (0..200).map(|at| at * distance));
        assert!(
            lookups <= max_lookups && scanned <= max_scanned,
            "{lookups} lookups, {scanned} rows"
        );
    }
}

#[test]
fn replay_of_updates_does_not_scan_large_values_or_distant_keys() {
    // A version and its predecessor are neighbours, which must not make distant keys look close.
    for (value_bytes, distance, max_scanned) in [(LARGE_BYTES, 1, 40), (10, 50, 150)] {
        let mut store = Fixture::new();
        store.put(0..60 * distance, value_bytes);
        let keys = (0..60).map(|at| at * distance);
        let update = |number| {
            Op::Put(Put {
                key: key(number),
                value: vec![8; value_bytes].into(),
                ..Put::default()
            })
        };
        store.apply(&Command::Txn(Txn {
            success: keys.clone().map(update).collect(),
            ..Txn::default()
        }));
        let client = store.watch(0..60 * distance, 1);
        let (lookups, scanned) = store.expect_events(&client, keys);
        assert!(
            lookups <= 120 && scanned <= max_scanned,
            "{lookups} lookups, {scanned} rows"
        );
    }
}

#[test]
fn replay_reads_ahead_no_more_than_a_window_if_the_values_grow() {
    let mut store = Fixture::new();
    store.put(0..200, 1);
    store.put(0..2, 1);
    store.put(2..200, 50_000);
    store.watch(0..200, 200);
    store.hub.process_changes().unwrap();
    while store.hub.catch_up().unwrap() {}
    store.hub.next_scan().unwrap().step(1000).unwrap();
    let bytes = store.machine.tables().scanned_bytes.load(Relaxed);
    assert!((50_000..100_000).contains(&bytes), "{bytes} bytes");
}

#[test]
fn a_previous_version_costs_one_lookup_or_none_if_it_is_recent() {
    let mut store = Fixture::new();
    store.put(0..20, 500);
    let client = store.watch(0..20, 0);
    for lookups in [20, 0] {
        store.put(0..20, 500);
        assert_eq!(store.expect_events(&client, 0..20), (lookups, 0));
    }
}

#[test]
fn only_watched_events_use_memory_and_their_previous_values_count() {
    let mut store = Fixture::new();
    let _other = store.watch(5..6, 0);
    store.put(0..1, 200_000);
    assert!(store.hub.memory.account.used() > 200_000, "the feed is counted");
    store.put(1..2, 100);
    store.run();
    assert_eq!(store.hub.memory.account.used(), 0);
    let client = store.watch(0..1, 0);
    store.delete(0..1);
    store.run();
    assert!(store.hub.memory.account.used() > 200_000);
    store.expect_events(&client, 0..1);
    assert_eq!(store.hub.memory.account.used(), 0);
}

#[test]
fn slow_clients_stay_within_the_budget_and_do_not_stop_others() {
    let mut store = Fixture::new();
    store.put(0..200, 50_000);
    let slow: Vec<_> = (0..50).map(|at| store.watch(4 * at..4 * at + 4, 0)).collect();
    let quick = store.watch(0..200, 0);
    for at in 0..200 {
        store.put(at..at + 1, 50_000);
        store.expect_events(&quick, at..at + 1);
    }
    for (at, client) in (0..).zip(&slow) {
        store.expect_events(client, 4 * at..4 * at + 4);
    }
    store.assert_peak_below(SHARE_BYTES * 3 / 2);
}

#[test]
fn a_revision_that_exceeds_the_budget_is_read_in_parts() {
    // In the second case, not even the list of the keys fits.
    for (keys, bytes) in [(200, 50_000), (6000, 100)] {
        let mut store = Fixture::new();
        store.put(0..keys, bytes);
        let client = store.watch(0..keys, 0);
        store.delete(0..keys);
        let (lookups, _) = store.expect_events(&client, 0..keys);
        assert!(lookups < 2 * keys, "{lookups} lookups");
        store.assert_peak_below(SHARE_BYTES * 5 / 4);
    }
}

#[test]
fn a_deferred_revision_is_complete_or_ends_the_stream() {
    let mut store = Fixture::new();
    store.put(0..40, 50_000);
    let clients = [(); 2].map(|()| store.watch(0..40, 0));
    store.delete(0..40);
    for client in &clients {
        store.take(client).expect("the watch is created");
    }
    let poll = |client: &Client| {
        client
            .1
            .poll(&mut Context::from_waker(Waker::noop()))
            .map_ok(|delivery| delivery.letter.told)
    };
    assert!(
        matches!(poll(&clients[0]), Poll::Ready(Ok(WatchPayload::Events { events, .. })) if events.list.len() == 40)
    );
    assert_eq!(store.hub.counts().events, 40);
    let revision = store.revision();
    store.apply(&Command::Compact(Compact { revision }));
    assert!(matches!(poll(&clients[1]), Poll::Ready(Err(_))));
}
