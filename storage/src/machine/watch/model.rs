//! A reference model for watches, which keeps the whole history in a list. This module also simulates a store, a hub
//! and clients, and checks them against the model.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use paxos::{Batch, Command as Logged, CommandId, Entry, Value};
use quorum::NodeId;

use super::*;
use crate::machine::span::KeySpan;
use crate::machine::{
    Command, Compact, CompactionFilter, DeleteRange, GarbageCollector, GcLimits, KeyValue, Op, Put, StateMachine, Txn,
};
use crate::tables::{LOCAL_PREFIX, MemoryTables, ScanStep, TableBatch, Tables};

/// Limits that are small enough to be reached often.
pub(super) const LIMITS: WatchLimits = WatchLimits {
    stream_watches: 3,
    watches: 5,
    mailbox_bytes: 1200,
    portion_bytes: 600,
    recent_bytes: 1200,
    pass_bytes: 1500,
    passes: 2,
};

#[derive(Clone, Debug)]
pub(super) enum WatchTestAction {
    Put(u8),
    Delete(u8, u8),
    /// Puts two keys and deletes a third in one revision.
    Txn(u8),
    Compact(i64),
    CollectGarbage,
    /// A client begins a watch. The fields are the client, the first key, the range end, how many revisions in the past
    /// the watch starts, and option bits.
    Watch(usize, u8, u8, i64, u8),
    Cancel(usize, i64),
    RequestProgress(usize),
    PeriodicProgress(usize),
    ProcessChanges,
    CatchUp,
    /// Runs one step of a history scan, and returns the scan to the hub.
    Scan(usize),
    Read(usize),
    /// The change feed drops its queued changes.
    DropChanges,
    /// Spills the deletions of a batch above this size.
    SpillDeletions(usize),
    /// The node restarts with its own state or a peer's snapshot, and clients reconnect.
    Restart(bool),
    /// The node installs a peer's snapshot, and clients stay connected.
    InstallSnapshot,
    /// The memory budget changes the share of the watches.
    LimitMemory(u64),
}

pub(super) struct ModelEvent {
    pub(super) kv: KeyValue,
    pub(super) deleted: bool,
    pub(super) previous: Option<KeyValue>,
}

pub(super) struct ModelWatch {
    pub(super) request: WatchSpec,
    /// The watch has received all events before this revision.
    pub(super) next: i64,
}

pub(super) struct TestClient {
    pub(super) stream: u64,
    pub(super) mailbox: Arc<Mailbox>,
    pub(super) requested: Vec<WatchSpec>,
    pub(super) watches: BTreeMap<i64, ModelWatch>,
    pub(super) revision: i64,
}

pub(super) struct WatchSimulation {
    pub(super) machine: StateMachine<MemoryTables>,
    pub(super) collector: GarbageCollector<MemoryTables>,
    pub(super) hub: WatchHub<MemoryTables>,
    #[expect(clippy::vec_box, reason = "as the hub gives them")]
    pub(super) scans: Vec<Box<HistoryScan<MemoryTables>>>,
    pub(super) state: BTreeMap<Bytes, KeyValue>,
    pub(super) history: Vec<ModelEvent>,
    pub(super) clients: Vec<TestClient>,
}

pub(super) fn key(number: u8) -> Bytes {
    vec![b'a' + number].into()
}

pub(super) fn put(number: u8, value: u64) -> Put {
    Put {
        key: key(number),
        value: format!("{value}").into(),
        ..Put::default()
    }
}

pub(super) fn delete(from: u8, end: u8) -> DeleteRange {
    DeleteRange {
        key: key(from),
        range_end: key(end),
        prev_kv: false,
    }
}

/// Copies a state machine's tables: all rows, or only those that a peer's snapshot would have.
pub(super) fn copy(machine: &StateMachine<MemoryTables>, as_peer: bool) -> MemoryTables {
    let tables = MemoryTables::new();
    let mut batch = tables.batch(0);
    let mut leftovers = CompactionFilter::new(machine.progress().compacted);
    let mut row = |key: &[u8], value: &[u8]| {
        if !as_peer || (key.first() != Some(&LOCAL_PREFIX) && !leftovers.drops(key, value)) {
            batch.put(key, value);
        }
        ScanStep::Next
    };
    machine
        .tables()
        .scan(&[], None, &mut row)
        .expect("memory does not fail");
    tables.write(batch).expect("memory does not fail");
    tables
}

pub(super) fn start(
    tables: MemoryTables,
) -> (
    StateMachine<MemoryTables>,
    GarbageCollector<MemoryTables>,
    WatchHub<MemoryTables>,
) {
    let machine = StateMachine::open(tables, 1 << 20).expect("memory does not fail");
    let collector = machine.garbage_collector().expect("memory does not fail");
    let hub = machine.hub(LIMITS);
    (machine, collector, hub)
}

impl WatchSimulation {
    pub(super) fn new() -> WatchSimulation {
        let (machine, collector, mut hub) = start(MemoryTables::new());
        let clients = (0..2).map(|_| TestClient::open(&mut hub)).collect();
        WatchSimulation {
            machine,
            collector,
            hub,
            scans: Vec::new(),
            state: BTreeMap::new(),
            history: Vec::new(),
            clients,
        }
    }

    pub(super) fn apply(&mut self, command: &Command) {
        let slot = self.machine.progress().applied.next();
        let id = CommandId {
            origin: NodeId(1),
            boot: 1,
            sequence: slot.0,
        };
        let payload = command.encode();
        let value = Value::Commands(Batch::pack(&[Logged { id, payload }]));
        let done = self
            .machine
            .apply_entries(&[Entry { slot, value }], |_| false, |_, _| {});
        done.expect("memory does not fail");
    }

    pub(super) fn change(&mut self, deletes: &[(u8, u8)], puts: &[Put]) {
        let revision = self.machine.progress().revision.0 + 1;
        for (from, end) in deletes {
            for key in (*from..*end).map(key) {
                if let Some(previous) = self.state.remove(&key) {
                    let kv = KeyValue {
                        key,
                        mod_revision: revision,
                        ..KeyValue::default()
                    };
                    self.history.push(ModelEvent {
                        kv,
                        deleted: true,
                        previous: Some(previous),
                    });
                }
            }
        }
        for put in puts {
            let previous = self.state.get(&put.key).cloned();
            let kv = KeyValue {
                key: put.key.clone(),
                value: put.value.clone(),
                create_revision: previous.as_ref().map_or(revision, |kv| kv.create_revision),
                version: previous.as_ref().map_or(1, |kv| kv.version + 1),
                mod_revision: revision,
                lease: 0,
            };
            self.state.insert(put.key.clone(), kv.clone());
            self.history.push(ModelEvent {
                kv,
                deleted: false,
                previous,
            });
        }
    }

    pub(super) fn step(&mut self, step: WatchTestAction) {
        let slot = self.machine.progress().applied.0;
        let now = self.machine.progress().revision.0;
        match step {
            WatchTestAction::Put(number) => {
                let put = put(number, slot);
                self.change(&[], std::slice::from_ref(&put));
                self.apply(&Command::Put(put));
            }
            WatchTestAction::Delete(from, end) => {
                self.change(&[(from, end)], &[]);
                self.apply(&Command::DeleteRange(delete(from, end)));
            }
            WatchTestAction::Txn(number) => {
                let puts = [put(number + 2, slot), put(number + 1, slot)];
                self.change(&[(number, number + 1)], &puts);
                let mut success = vec![Op::DeleteRange(delete(number, number + 1))];
                success.extend(puts.map(Op::Put));
                self.apply(&Command::Txn(Txn {
                    success,
                    ..Txn::default()
                }));
            }
            WatchTestAction::Compact(back) => self.apply(&Command::Compact(Compact { revision: now - back })),
            WatchTestAction::CollectGarbage => {
                let stride = GcLimits {
                    rows: 5,
                    bytes: 1 << 20,
                };
                self.collector.step(stride).expect("memory does not fail");
            }
            WatchTestAction::Watch(client, from, end, back, what) => {
                let request = WatchSpec {
                    key: key(from),
                    range_end: if end == 0 { Bytes::new() } else { key(end) },
                    start: if back < 0 { 0 } else { (now + 2 - back).max(1) },
                    watch: 0,
                    wants: EventFilter {
                        puts: what & 1 == 0,
                        deletions: what & 2 == 0,
                        previous: what & 4 == 0,
                    },
                    progress: true,
                    fragment: false,
                };
                self.clients[client].watch(&mut self.hub, request);
            }
            WatchTestAction::Cancel(client, watch) => self.hub.cancel(self.clients[client].stream, watch),
            WatchTestAction::RequestProgress(client) => self.hub.request_progress(self.clients[client].stream),
            WatchTestAction::PeriodicProgress(client) => self.hub.send_periodic_progress(self.clients[client].stream),
            WatchTestAction::ProcessChanges => self.process_changes(),
            WatchTestAction::LimitMemory(bytes) => self.hub.memory.account.set_limit(bytes),
            WatchTestAction::CatchUp => _ = self.hub.catch_up().expect("memory does not fail"),
            WatchTestAction::Scan(which) => {
                self.scans.extend(self.hub.next_scan());
                if !self.scans.is_empty() {
                    let mut pass = self.scans.swap_remove(which % self.scans.len());
                    pass.step(3).expect("memory does not fail");
                    self.hub.return_scan(pass);
                }
            }
            WatchTestAction::Read(client) => _ = self.read(client),
            WatchTestAction::SpillDeletions(bytes) => self.machine.spill_deletions_above(bytes),
            WatchTestAction::DropChanges => {
                if self.hub.listening {
                    self.hub.shared.feed.take();
                    self.hub.shared.feed.push(0, now, None, false);
                }
            }
            WatchTestAction::Restart(as_peer) => {
                self.scans.clear();
                (self.machine, self.collector, self.hub) = start(copy(&self.machine, as_peer));
                for client in &mut self.clients {
                    client.reconnect(&mut self.hub);
                }
            }
            WatchTestAction::InstallSnapshot => {
                self.scans.clear();
                let (machine, collector, mut hub) = start(copy(&self.machine, true));
                hub.attach(std::mem::replace(&mut self.hub, machine.hub(LIMITS)).detach());
                (self.machine, self.collector, self.hub) = (machine, collector, hub);
            }
        }
    }

    /// Distributes new changes. Live watches must get the previous versions even if the store was compacted meanwhile.
    fn process_changes(&mut self) {
        let queued = |client: &TestClient| client.mailbox.events_with_previous();
        let before: Vec<_> = self.clients.iter().map(|client| queued(client).len()).collect();
        self.hub.process_changes().expect("memory does not fail");
        for (client, before) in self.clients.iter().zip(before) {
            for event in &queued(client)[before..] {
                assert_eq!(
                    event.previous().is_none(),
                    event.kv.version == 1,
                    "wrong previous version of {event:?}"
                );
            }
        }
    }

    /// Reads one message, if there is one, and checks it.
    pub(super) fn read(&mut self, client: usize) -> bool {
        let client = &mut self.clients[client];
        let Poll::Ready(delivery) = client.mailbox.poll_item(&mut Context::from_waker(Waker::noop())) else {
            return false;
        };
        let (item, room) = delivery.expect("it was not closed");
        let letter = match item {
            MailboxItem::Message(message) => message,
            MailboxItem::Deferred(deferred) => match deferred.read_all() {
                Ok(message) => message,
                Err(error) => {
                    let is_compacted = client.watches[&deferred.watch].next <= self.machine.progress().compacted;
                    assert!(
                        error == DeferredReadError::Closed || (error == DeferredReadError::Compacted && is_compacted)
                    );
                    self.hub.close(client.stream);
                    client.reconnect(&mut self.hub);
                    return true;
                }
            },
        };
        if room {
            self.hub.on_mailbox_space(client.stream);
        }
        client.check(&letter, &self.history, self.machine.progress().compacted);
        true
    }

    /// Runs all pending work without new changes.
    pub(super) fn run_until_idle(&mut self) {
        for pass in std::mem::take(&mut self.scans) {
            self.hub.return_scan(pass);
        }
        for _ in 0..2000 {
            self.process_changes();
            let mut busy = self.hub.catch_up().expect("memory does not fail");
            while let Some(mut pass) = self.hub.next_scan() {
                pass.step(1000).expect("memory does not fail");
                self.hub.return_scan(pass);
                busy = true;
            }
            for client in 0..self.clients.len() {
                busy |= self.read(client);
            }
            if !busy {
                return;
            }
        }
        panic!("the hub never becomes idle");
    }
}

impl TestClient {
    pub(super) fn open(hub: &mut WatchHub<MemoryTables>) -> TestClient {
        let (stream, mailbox) = hub.open(false);
        TestClient {
            stream,
            mailbox,
            requested: Vec::new(),
            watches: BTreeMap::new(),
            revision: 0,
        }
    }

    /// Resumes all watches on a new stream.
    fn reconnect(&mut self, hub: &mut WatchHub<MemoryTables>) {
        let old = std::mem::replace(self, TestClient::open(hub));
        for seen in old.watches.into_values() {
            let start = seen.next;
            self.watch(hub, WatchSpec { start, ..seen.request });
        }
    }

    pub(super) fn watch(&mut self, hub: &mut WatchHub<MemoryTables>, request: WatchSpec) {
        self.requested.push(request.clone());
        hub.watch(self.stream, request);
    }

    pub(super) fn check(&mut self, letter: &WatchMessage, history: &[ModelEvent], compacted: i64) {
        assert!(
            letter.revision >= self.revision,
            "the revision of a stream never goes back"
        );
        self.revision = letter.revision;
        match &letter.told {
            WatchPayload::Created(id) => {
                let request = self.requested.remove(0);
                let next = if request.start == 0 {
                    letter.revision + 1
                } else {
                    request.start
                };
                assert!(self.watches.insert(*id, ModelWatch { request, next }).is_none());
            }
            WatchPayload::Refused(refusal) => {
                let request = self.requested.remove(0);
                let empty = !request.range_end.is_empty() && request.range_end <= request.key;
                assert_eq!(*refusal == WatchError::EmptyRange, empty, "{request:?}: {refusal:?}");
                assert!(empty || *refusal == WatchError::TooMany);
            }
            WatchPayload::Cancelled(id) => assert!(self.watches.remove(id).is_some()),
            WatchPayload::Compacted { watch, revision } => {
                let seen = self.watches.remove(watch).expect("the watch was created");
                assert!(seen.next < *revision && *revision <= compacted + 1);
            }
            WatchPayload::Events {
                watch,
                events,
                previous,
                ..
            } => {
                let seen = self.watches.get_mut(watch).expect("the watch was created");
                assert_eq!(*previous, seen.request.wants.previous);
                seen.check(events, history, compacted);
                assert!(letter.revision >= seen.next - 1);
            }
            WatchPayload::Progress(watch) => {
                for (id, seen) in &self.watches {
                    if watch.is_none_or(|watch| watch == *id) {
                        let missed = seen
                            .expected(history)
                            .any(|event| event.kv.mod_revision <= letter.revision);
                        assert!(
                            !missed,
                            "events are missing between {} and {}",
                            seen.next, letter.revision
                        );
                        assert!(
                            seen.request.start <= letter.revision + 1,
                            "a watch that starts in the future has no progress"
                        );
                    }
                }
            }
        }
    }
}

impl ModelWatch {
    pub(super) fn expected<'h>(&self, history: &'h [ModelEvent]) -> impl Iterator<Item = &'h ModelEvent> + use<'h> {
        let (request, next) = (self.request.clone(), self.next);
        history.iter().filter(move |event| {
            let wanted = if event.deleted {
                request.wants.deletions
            } else {
                request.wants.puts
            };
            let span = KeySpan::new(&request.key, &request.range_end);
            event.kv.mod_revision >= next && wanted && span.contains(&event.kv.key)
        })
    }

    /// Checks that the received events are the next ones, and are complete for each revision.
    pub(super) fn check(&mut self, events: &EventBatch, history: &[ModelEvent], compacted: i64) {
        let last = events.list.last().expect("a list of events is not empty").revision();
        let key = |kv: &KeyValue| (kv.mod_revision, kv.key.clone());
        let mut expected: Vec<_> = self
            .expected(history)
            .filter(|event| event.kv.mod_revision <= last)
            .collect();
        expected.sort_by_key(|event| key(&event.kv));
        let mut told: Vec<_> = events.list.iter().collect();
        assert!(
            told.is_sorted_by_key(|event| event.revision()),
            "in the order of revisions"
        );
        told.sort_by_key(|event| key(&event.kv));
        let numbers = |kvs: &mut dyn Iterator<Item = &KeyValue>| {
            kvs.map(|kv| (kv.mod_revision, kv.key.clone())).collect::<Vec<_>>()
        };
        assert_eq!(
            numbers(&mut told.iter().map(|event| &event.kv)),
            numbers(&mut expected.iter().map(|event| &event.kv)),
            "wrong events for {:?} from {} on",
            self.request,
            self.next
        );
        for (told, expected) in told.into_iter().zip(expected) {
            assert_eq!((&told.kv, told.deleted), (&expected.kv, expected.deleted));
            if self.request.wants.previous && (told.previous().is_some() || told.revision() > compacted) {
                assert_eq!(
                    told.previous(),
                    expected.previous.as_ref(),
                    "wrong previous version of {:?}",
                    told.kv
                );
            }
        }
        self.next = last + 1;
    }
}
