//! The child process: the only node of a cluster, built from the real parts of a node. It reports each action as a line
//! on its standard output, and never exits by itself.

use std::collections::HashMap;
use std::fmt::Write as _;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use paxos::effect::{Input, Output};
use paxos::wire::Message;
use paxos::{
    Ballot, ClusterId, Entry, MemberId, Options, Record, Replica, ReplicaRole, RequestId, Slot, Time, Value, message,
};
use prometheus::Registry;
use quorum::{Configuration, Epoch, Incarnation, Member, NodeId, Proposal, Role};
use storage::journal::{Identity, JournalSettings, WriterHooks};
use storage::machine::{Command, Put, Range, Reader, StateMachine};
use storage::snapshot::{
    RocksSink, RocksSinkOptions, SnapshotError, SnapshotOrigin, SnapshotSource, SnapshotStager, installed,
};
use storage::step::{self, CrashPoint};
use storage::tables::{RocksTables, StateSettings, Tables as _};
use storage::{DirectoryStatus, Store, StoreSettings};

/// The child's data directory; without this variable the child does nothing.
pub(crate) const DIRECTORY_VAR: &str = "SYNOD_TEST_CRASH_FOLDER";
/// The variable with the child's boot number, which is unique within a test run.
pub(crate) const BOOT_VAR: &str = "SYNOD_TEST_CRASH_BOOT";
/// The crash point at which the child aborts, and its occurrence, for example `Commit 17`.
pub(crate) const CRASH_POINT_VAR: &str = "SYNOD_TEST_CRASH_STEP";

/// If set, the child stages a snapshot of its own state, which the next start installs.
pub(crate) const STAGE_VAR: &str = "SYNOD_TEST_CRASH_STAGE";

/// The number of slots applied before a snapshot is staged.
const SLOTS_BEFORE_STAGING: u64 = 200;
/// How many keys there are.
const KEYS: u64 = 200;
/// Some values are padded to this size, at which they go to the value log.
const LARGE_VALUE_BYTES: usize = 48;
/// The size from which a value gets a value row when it leaves the value log.
const VALUE_ROW_BYTES: usize = 1024;
/// The maximum number of puts in flight.
const MAX_IN_FLIGHT: usize = 64;
const ME: MemberId = MemberId {
    node: NodeId(1),
    incarnation: Incarnation(1),
};

fn identity() -> Identity {
    Identity {
        cluster: "crash".to_owned(),
        cluster_id: ClusterId(0xc4a5),
        node: ME.node,
        incarnation: ME.incarnation,
    }
}

fn genesis() -> Configuration {
    Configuration::new(Proposal {
        epoch: Epoch(1),
        alpha: 1024,
        system: "majority".parse().expect("a quorum system"),
        members: vec![Member {
            node: ME.node,
            incarnation: ME.incarnation,
            name: "n1".to_owned(),
            region: "r1".to_owned(),
            zone: "z1".to_owned(),
            address: "127.0.0.1:7001".to_owned(),
            client_url: String::new(),
            role: Role::Voter,
        }],
    })
    .expect("a valid configuration")
}

/// Returns the replica's options.
fn options(boot: u64) -> Options {
    Options {
        heartbeat_interval: Duration::from_millis(20),
        election_timeout: Duration::from_millis(10),
        max_batch_bytes: VALUE_ROW_BYTES + 48,
        keep_slots: 100,
        trim_step: 64,
        ..Options::new(ClusterId(0xc4a5), ME, boot, genesis())
    }
}

fn settings() -> StoreSettings {
    StoreSettings {
        journal: JournalSettings {
            memtable_bytes: 1 << 20,
            large_value_bytes: LARGE_VALUE_BYTES,
            value_file_bytes: 8 << 10,
            ..JournalSettings::default()
        },
        state: StateSettings {
            memtable_bytes: 1 << 20,
            ..StateSettings::default()
        },
        ..StoreSettings::default()
    }
}

/// Prints lines with a single write to the pipe, so that a kill cannot split a line.
fn print_lines(lines: &str) {
    let mut out = std::io::stdout().lock();
    // The parent may be gone.
    let _ = out.write_all(lines.as_bytes()).and_then(|()| out.flush());
}

static ABORT_AT: OnceLock<(CrashPoint, AtomicI64)> = OnceLock::new();

/// Aborts the process at the selected crash point, without unwinding or flushing, like a kill.
fn abort_at_crash_point(step: CrashPoint) {
    if let Some((deadly, occasions)) = ABORT_AT.get()
        && *deadly == step
        && occasions.fetch_sub(1, Ordering::Relaxed) <= 1
    {
        std::process::abort();
    }
}

/// Prints the reason, and exits.
fn exit_with_error(what: &str) -> ! {
    print_lines(&format!("\nended {what}\n"));
    std::process::exit(3)
}

pub(crate) fn run_if_requested() {
    let Some(directory) = std::env::var_os(DIRECTORY_VAR) else {
        return;
    };
    let boot = std::env::var(BOOT_VAR).expect("a boot").parse().expect("a number");
    if let Ok(text) = std::env::var(CRASH_POINT_VAR) {
        let (name, occasion) = text.split_once(' ').expect("a step and its occasion");
        let found = CrashPoint::ALL.into_iter().find(|step| format!("{step:?}") == name);
        let occasion = AtomicI64::new(occasion.parse().expect("a number"));
        let _ = ABORT_AT.set((found.expect("a step"), occasion));
        step::set_observer(abort_at_crash_point);
    }
    SingleNode::open(&PathBuf::from(directory), boot).run();
}

type Votes = Arc<Mutex<HashMap<(Ballot, Slot), u64>>>;

/// Returns a hash of a value, the same in all processes.
fn fingerprint(value: &Value) -> u64 {
    let text = format!("{value:?}");
    text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

/// Returns the journal's hooks. They feed the journal's events back to the replica as inputs, and print the promises
/// and votes for the parent.
fn hooks(votes: Votes, inputs: SyncSender<Input>) -> WriterHooks {
    let persisted = inputs.clone();
    WriterHooks {
        release: Box::new(move |envelopes| {
            let mut lines = String::new();
            let mut known = votes.lock().expect("no other thread panicked");
            for envelope in &envelopes {
                let _ = match envelope.message {
                    Message::Accepted(message::Accepted { ballot, slot }) => {
                        let hash = known.remove(&(ballot, slot)).expect("it was written");
                        writeln!(lines, "vote {} {slot} {hash}", ballot.round)
                    }
                    Message::Promise(message::Promise { ballot, .. }) => writeln!(lines, "promise {}", ballot.round),
                    _ => Ok(()),
                };
            }
            drop(known);
            print_lines(&lines);
            for envelope in envelopes {
                let _ = inputs.send(Input::Receive(envelope));
            }
        }),
        persisted: Box::new(move |write| drop(persisted.send(Input::Persisted(write)))),
        failed: Box::new(|error| exit_with_error(&error.to_string())),
    }
}

/// Runs the thread that applies chosen entries, like the applier of a real node.
fn apply(
    mut machine: StateMachine<RocksTables>,
    boot: u64,
    entries: &Receiver<Entry>,
    inputs: &SyncSender<Input>,
    in_flight: &AtomicUsize,
) {
    while let Ok(first) = entries.recv() {
        let mut batch = vec![first];
        batch.extend(entries.try_iter().take(63));
        let mut lines = String::new();
        let applied = machine.apply_entries(
            &batch,
            |id| id.boot == boot,
            |id, applied| {
                applied.result.as_ref().expect("a plain put");
                let _ = writeln!(lines, "ack {}", id.sequence);
                in_flight.fetch_sub(1, Ordering::Relaxed);
            },
        );
        if let Err(error) = applied {
            exit_with_error(&error.to_string());
        }
        let progress = machine.progress();
        let _ = writeln!(lines, "applied {} {}", progress.applied, progress.digest);
        print_lines(&lines);
        let _ = inputs.send(Input::Applied(progress.applied));
    }
}

/// Stages a snapshot of this node's own state, as if a peer had sent it. Sets `frozen` first, which stops further
/// flushes, so that the state on disk after a crash is older than the snapshot.
fn stage(reader: &Reader<RocksTables>, directory: &Path, found: Slot, frozen: &AtomicBool) {
    while reader.applied().0 < found.0 + SLOTS_BEFORE_STAGING {
        thread::sleep(Duration::from_millis(1));
    }
    frozen.store(true, Ordering::SeqCst);
    let staged = copy(reader, directory).unwrap_or_else(|error| exit_with_error(&error.to_string()));
    print_lines(&format!("staged {staged}\n"));
}

fn copy(reader: &Reader<RocksTables>, directory: &Path) -> Result<Slot, SnapshotError> {
    let cluster = ClusterId(0xc4a5);
    let origin = SnapshotOrigin {
        cluster: "crash".to_owned(),
        cluster_id: cluster,
        epoch: Epoch(1),
    };
    let mut source = SnapshotSource::new(reader.freeze(), origin, reader.rows(), 64 << 10)?;
    let options = RocksSinkOptions::new(settings().state);
    let sink = RocksSink::begin(directory, &identity(), &options)?;
    let mut staging = SnapshotStager::new(cluster, source.header().progress.applied, sink);
    let mut number = 0;
    while let Some(chunk) = source.chunk(number)? {
        staging.take(&chunk.payload)?;
        number += 1;
    }
    staging.finish().map(|(slot, _)| slot)
}

struct SingleNode {
    journal: storage::journal::Journal,
    replica: Replica,
    boot: u64,
    begun: Instant,
    inputs: Receiver<Input>,
    entries: SyncSender<Entry>,
    reader: Reader<RocksTables>,
    votes: Votes,
    /// The last slot that was recovered from the journal. The replay is complete once this slot has been applied.
    found: Slot,
    last_request: u64,
    /// The number of puts that have not been acknowledged yet.
    in_flight: Arc<AtomicUsize>,
}

impl SingleNode {
    fn open(directory: &Path, boot: u64) -> SingleNode {
        let directory = &directory.join("store");
        if Store::try_directory_status(directory) != Ok(DirectoryStatus::Something) {
            Store::create(directory, &identity()).unwrap_or_else(|error| exit_with_error(&error.to_string()));
        }
        let votes = Votes::default();
        let (sender, inputs) = sync_channel(1 << 16);
        let hooks = hooks(Arc::clone(&votes), sender.clone());
        let store = Store::start(directory, &identity(), settings(), hooks, &Registry::new());
        let store = store.unwrap_or_else(|error| exit_with_error(&format!("refused: {error}")));
        if directory.join("state.damaged").exists() {
            exit_with_error("refused: the state was set aside");
        }
        let recovered = store.recovered;
        let found = recovered.log.last().map_or(recovered.applied, |(slot, _)| *slot);
        let from_peer = installed(store.machine.tables()).unwrap_or_else(|error| exit_with_error(&error.to_string()));
        print_lines(&format!(
            "\nopen {} {} {}\ninstalled {from_peer}\n",
            recovered.promised.round, recovered.applied, found
        ));
        let (entries, to_apply) = sync_channel(1 << 16);
        let (reader, flusher) = (store.machine.reader(), store.machine.flusher());
        let (machine, applied) = (store.machine, sender.clone());
        let in_flight = Arc::new(AtomicUsize::new(0));
        let answered = Arc::clone(&in_flight);
        thread::spawn(move || apply(machine, boot, &to_apply, &applied, &answered));
        let frozen = Arc::new(AtomicBool::new(false));
        if std::env::var_os(STAGE_VAR).is_some() {
            let (reader, directory, frozen) = (reader.clone(), directory.clone(), Arc::clone(&frozen));
            thread::spawn(move || stage(&reader, &directory, found, &frozen));
        }
        let collector = reader.clone();
        thread::spawn(move || {
            while !frozen.load(Ordering::SeqCst) {
                thread::sleep(Duration::from_millis(25));
                let slot = flusher
                    .flush()
                    .unwrap_or_else(|error| exit_with_error(&error.to_string()));
                print_lines(&format!("flushed {slot}\n"));
                let _ = sender.send(Input::Flushed(slot));
                // Collect the value log files that the journal has trimmed, which contain mostly garbage.
                let collected = collector
                    .tables()
                    .collect()
                    .and_then(|_| collector.tables().migrate_layout());
                collected.unwrap_or_else(|error| exit_with_error(&error.to_string()));
            }
        });
        SingleNode {
            journal: store.journal,
            replica: Replica::new(options(boot), recovered, boot, Time(0)),
            boot,
            begun: Instant::now(),
            inputs,
            entries,
            reader,
            votes,
            found,
            last_request: 0,
            in_flight,
        }
    }

    fn now(&self) -> Time {
        Time(u64::try_from(self.begun.elapsed().as_nanos()).expect("it was not long ago"))
    }

    fn run(mut self) {
        let mut reported = false;
        loop {
            self.drain();
            let status = self.replica.status();
            if !reported && status.standing == ReplicaRole::Leading && status.applied >= self.found {
                self.print_content();
                reported = true;
            }
            if reported {
                self.put();
            }
            let now = self.now();
            let wait = self.replica.deadline().0.0.saturating_sub(now.0).min(5_000_000);
            match self.inputs.recv_timeout(Duration::from_nanos(wait)) {
                Ok(input) => self.replica.handle_input(self.now(), input),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => exit_with_error("a thread is gone"),
            }
            while let Ok(input) = self.inputs.try_recv() {
                self.replica.handle_input(self.now(), input);
            }
            if self.replica.deadline().0 <= self.now() {
                self.replica.handle_input(self.now(), Input::Tick);
            }
        }
    }

    /// Proposes new puts until the maximum number is in flight.
    fn put(&mut self) {
        let mut lines = String::new();
        let mut proposals = Vec::new();
        while self.in_flight.load(Ordering::Relaxed) < MAX_IN_FLIGHT {
            self.in_flight.fetch_add(1, Ordering::Relaxed);
            self.last_request += 1;
            let (request, key) = (self.last_request, (self.last_request * 7919 + self.boot) % KEYS);
            // Vary the sizes, so that some journal commits have only large values, some only small values, and some
            // both.
            let is_large = request % 256 < 128 && request % 4 == 0;
            let filled = match (is_large, request % 128) {
                (true, 0) => VALUE_ROW_BYTES,
                (true, _) => LARGE_VALUE_BYTES,
                (false, _) => 0,
            };
            let value = format!("{:.<filled$}", format!("{}.{request}", self.boot));
            let _ = writeln!(lines, "put {request} {key} {value}");
            let put = Put {
                key: format!("k{key}").into(),
                value: value.into(),
                ..Put::default()
            };
            proposals.push((RequestId(request), Command::Put(put).encode()));
        }
        print_lines(&lines);
        let now = self.now();
        let mut writes = Vec::new();
        for (id, payload) in proposals {
            let deadline = Time(now.0 + 60_000_000_000);
            self.replica.handle_input(now, Input::Propose { id, payload, deadline });
            // Taking the outputs closes the batch, so each command gets its own slot and there are many slots.
            writes.extend(self.handle_outputs());
        }
        self.submit(writes);
    }

    fn drain(&mut self) {
        let writes = self.handle_outputs();
        self.submit(writes);
    }

    /// Handles the replica's outputs, and returns its writes to the journal.
    fn handle_outputs(&mut self) -> Vec<paxos::effect::Write> {
        let mut writes = Vec::new();
        while let Some(output) = self.replica.poll_output() {
            match output {
                Output::Write(write) => {
                    let mut votes = self.votes.lock().expect("no other thread panicked");
                    for record in &write.records {
                        if let Record::Voted { slot, ballot, value } = record {
                            votes.insert((*ballot, *slot), fingerprint(value));
                        }
                    }
                    drop(votes);
                    writes.push(write);
                }
                Output::Apply(entry) => drop(self.entries.send(entry)),
                Output::Trim(slot) => self.journal.trim(slot),
                Output::Answer(id, outcome) => {
                    exit_with_error(&format!("request {} was answered with {outcome:?}", id.0))
                }
                _ => {}
            }
        }
        writes
    }

    fn submit(&self, writes: Vec<paxos::effect::Write>) {
        if !writes.is_empty() {
            // The error can be ignored, because a failed journal reports it through its `failed` hook.
            let _ = self.journal.append(writes);
        }
    }

    /// Prints the complete content of the store, after the replay.
    fn print_content(&self) {
        let range = Range {
            key: "k".into(),
            range_end: "l".into(),
            ..Range::default()
        };
        let (reply, _) = self
            .reader
            .range(&range)
            .unwrap_or_else(|error| exit_with_error(&error.to_string()));
        let mut lines = String::new();
        for kv in reply.kvs {
            let (key, value) = (
                String::from_utf8_lossy(&kv.key[1..]),
                String::from_utf8_lossy(&kv.value),
            );
            let _ = writeln!(lines, "kv {key} {value}");
        }
        lines.push_str("told\n");
        print_lines(&lines);
    }
}
