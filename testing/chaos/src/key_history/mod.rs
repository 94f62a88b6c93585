//! The history of the key-value clients, and its checks.
//!
//! One lock protects the history, so all operations share one clock and one real-time order. Each response is compared
//! immediately with the newest revision that any client had seen when the request was sent; an older revision is stale.
//! When a key is closed, it is checked by revision order ([`order`]), by a black-box search
//! ([`test_common::linearizable`]) and for exactly-once appends ([`once`]). At the end, the store is compared with the
//! final state of each key.

mod key;
mod once;
mod order;
mod tally;
#[cfg(test)]
mod tests;
mod violation;

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use anyhow::Context;
use parking_lot::Mutex;
use serde_json::json;
use test_common::random::Random;

use crate::wire::{KvOutcome, KvRequest, KvResponse, ResponseBody, StoredEntry};
use key::{FinalKeyState, KeyKind, KeyOp, KeyResult, PendingOp, TrackedKey};
pub(crate) use tally::OperationStats;
pub(crate) use violation::Violation;

/// The number of register keys in use at a time.
const ACTIVE_REGISTERS: u64 = 6;
const ACTIVE_LISTS: u64 = 3;
/// The number of acknowledged revisions to remember. It is far more than can be written during one operation.
const MAX_TRACKED_REVISIONS: usize = 100_000;
/// The maximum number of violations to keep. The first one matters most.
const MAX_VIOLATIONS: usize = 50;

/// The maximum number of characters printed of a request or a response.
const MAX_PRINTED_CHARS: usize = 120;

const REAL_TIME: &str = "answers are not older than what was seen before";
const UNIQUE_REVISIONS: &str = "a revision has one write";
const DURABILITY: &str = "what was acknowledged stays";

/// The recorded operations of all key-value clients, and the violations of a round.
pub(crate) struct KeyHistory {
    start: Instant,
    inner: Mutex<HistoryState>,
}

struct HistoryState {
    next_value: u64,
    next_key: u64,
    /// The keys by number: those in use, and those that await their last read and check.
    keys: BTreeMap<u64, TrackedKey>,
    active: Vec<u64>,
    closing: VecDeque<u64>,
    retired: BTreeMap<String, FinalKeyState>,
    /// The highest revision in any response so far. `floor_by` describes that response.
    floor: i64,
    floor_by: Arc<str>,
    /// The key and value that each revision wrote.
    revisions: BTreeMap<i64, (String, u64)>,
    /// For each node, when the last write that it acknowledged was sent.
    last_writes: BTreeMap<u64, u64>,
    /// Whether new operations have stopped, so that only the open keys are finished and checked.
    finishing: bool,
    measuring: bool,
    last_done: Instant,
    tally: OperationStats,
    violations: Vec<Violation>,
    file: Option<BufWriter<File>>,
}

/// An operation in progress.
pub(crate) struct OpenOperation {
    pub(crate) request: KvRequest,
    pub(crate) client: u64,
    pub(crate) node: u64,
    called: u64,
    floor: i64,
    floor_by: Arc<str>,
    parts: Vec<(u64, PendingOp)>,
    /// Whether this is the last read of a key.
    last: bool,
}

/// A randomly chosen request that has not been sent yet, with its effect on each key. `last` is true for the final read
/// of a key.
struct PlannedOperation {
    request: KvRequest,
    key_ops: Vec<(u64, KeyOp)>,
    last: bool,
}

/// What a client should do next.
pub(crate) enum KvClientAction {
    Do(OpenOperation),
    Wait,
    Finished,
}

/// A key whose last read has completed.
pub(crate) struct ClosedKey {
    key: TrackedKey,
    entry: Option<StoredEntry>,
}

/// A closed key's name, and the result of its check.
pub(crate) struct CheckedKey {
    name: String,
    result: key::KeyCheckResult,
}

impl ClosedKey {
    /// Checks the key's history. This is CPU-intensive.
    pub(crate) fn check(self) -> CheckedKey {
        CheckedKey {
            name: self.key.name.clone(),
            result: self.key.check(self.entry),
        }
    }
}

impl KeyHistory {
    /// Creates an empty history that also logs its operations to a file.
    pub(crate) fn open(path: &Path) -> anyhow::Result<KeyHistory> {
        let file = File::create(path).with_context(|| format!("cannot write {}", path.display()))?;
        let history = KeyHistory::empty();
        history.inner.lock().file = Some(BufWriter::new(file));
        Ok(history)
    }

    fn empty() -> KeyHistory {
        let start = Instant::now();
        let mut inner = HistoryState {
            next_value: 1,
            next_key: 1,
            keys: BTreeMap::new(),
            active: Vec::new(),
            closing: VecDeque::new(),
            retired: BTreeMap::new(),
            floor: 0,
            floor_by: "no answer yet".into(),
            revisions: BTreeMap::new(),
            last_writes: BTreeMap::new(),
            finishing: false,
            measuring: false,
            last_done: start,
            tally: OperationStats::default(),
            violations: Vec::new(),
            file: None,
        };
        for number in 0..ACTIVE_REGISTERS + ACTIVE_LISTS {
            inner.open_key(if number < ACTIVE_REGISTERS {
                KeyKind::Register
            } else {
                KeyKind::List
            });
        }
        KeyHistory {
            start,
            inner: Mutex::new(inner),
        }
    }

    /// Returns the microseconds since the history began.
    pub(crate) fn now(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    /// Draws a client's next request to this node, and records its start.
    pub(crate) fn begin(&self, client: u64, node: u64, random: &mut Random) -> KvClientAction {
        let mut inner = self.inner.lock();
        let Some(PlannedOperation { request, key_ops, last }) = inner.draw(random) else {
            return if inner.keys.is_empty() {
                KvClientAction::Finished
            } else {
                KvClientAction::Wait
            };
        };
        let called = self.now();
        let (floor, floor_by) = (inner.floor, inner.floor_by.clone());
        let parts = key_ops.into_iter().map(|(id, deed)| {
            let key = inner.keys.get_mut(&id).expect("a key in use");
            (id, key.begin(client, deed, called))
        });
        KvClientAction::Do(OpenOperation {
            request,
            client,
            node,
            called,
            floor,
            floor_by,
            parts: parts.collect(),
            last,
        })
    }

    /// Records the outcome of an operation. If it was a key's last read, returns the key, which the caller checks
    /// outside the lock.
    pub(crate) fn end(&self, job: &OpenOperation, outcome: &KvOutcome) -> Option<ClosedKey> {
        let mut inner = self.inner.lock();
        let at = self.now();
        inner.log_operation(job, outcome, at);
        inner.count(job, outcome);
        match outcome {
            KvOutcome::Done(told) => inner.done(job, told, at),
            KvOutcome::Refused(_) | KvOutcome::Unknown(_) => {
                for (id, pending) in &job.parts {
                    let key = inner.keys.get_mut(id).expect("a key with an open operation");
                    match outcome {
                        KvOutcome::Refused(_) => key.refused(pending),
                        _ => key.unknown(pending),
                    }
                }
            }
        }
        let closed = inner.retire(job, outcome);
        for (id, _) in &job.parts {
            inner.close_if_full(*id);
        }
        closed
    }

    /// Records the result of a key's check.
    pub(crate) fn record_result(&self, verdict: CheckedKey) {
        let mut inner = self.inner.lock();
        inner.tally.keys += 1;
        inner.tally.undecided += u64::from(verdict.result.undecided);
        inner.retired.insert(verdict.name, verdict.result.last);
        for violation in verdict.result.violations {
            inner.report_violation(violation);
        }
    }

    pub(crate) fn report_violation(&self, violation: Violation) {
        self.inner.lock().report_violation(violation);
    }

    /// Writes an event other than an operation to the history file.
    pub(crate) fn note(&self, what: &str) {
        let at = self.now();
        let mut inner = self.inner.lock();
        inner.line(&json!({ "at_us": at, "event": what }));
        if let Some(file) = &mut inner.file {
            // A round without clients would take minutes to fill the buffer.
            let _ = file.flush();
        }
    }

    /// Starts or stops measuring outages, which are periods in which no client gets a response.
    pub(crate) fn measure(&self, on: bool) {
        let mut inner = self.inner.lock();
        inner.end_outage();
        inner.measuring = on;
        inner.last_done = Instant::now();
    }

    /// Stops issuing new operations, and closes all keys.
    pub(crate) fn finish(&self) {
        let mut inner = self.inner.lock();
        inner.finishing = true;
        for id in std::mem::take(&mut inner.active) {
            if inner.keys[&id].open == 0 {
                inner.closing.push_back(id);
            }
        }
    }

    /// Returns the number of successful operations so far.
    pub(crate) fn done(&self) -> u64 {
        self.inner.lock().tally.done()
    }

    /// Returns the acknowledged writes by revision: the key, and the number written, or 0 for a deletion.
    pub(crate) fn acknowledged(&self) -> BTreeMap<i64, (String, u64)> {
        self.inner.lock().revisions.clone()
    }

    /// Returns whether the last write that a node acknowledged was sent after this time.
    pub(crate) fn has_written_since(&self, node: u64, time: u64) -> bool {
        self.inner
            .lock()
            .last_writes
            .get(&node)
            .is_some_and(|sent| *sent > time)
    }

    /// Removes and returns the first violation.
    pub(crate) fn take_violation(&self) -> Option<Violation> {
        let violations = &mut self.inner.lock().violations;
        (!violations.is_empty()).then(|| violations.remove(0))
    }

    pub(crate) fn has_violation(&self) -> bool {
        !self.inner.lock().violations.is_empty()
    }

    /// Compares the whole store with the final state of each key.
    pub(crate) fn compare(&self, content: &[(String, StoredEntry)]) {
        let mut inner = self.inner.lock();
        let found: BTreeMap<&str, &StoredEntry> = content.iter().map(|(key, entry)| (&key[..], entry)).collect();
        let mut wrong = Vec::new();
        for (key, last) in &inner.retired {
            let entry = found.get(&key[..]).copied();
            if !last.allows(entry) {
                let text = format!("{key} was left as {:?} and is {entry:?} at the end", last.entry);
                wrong.push(Violation::new(DURABILITY, text));
            }
        }
        for key in found.keys().filter(|key| !inner.retired.contains_key(**key)) {
            wrong.push(Violation::new(
                DURABILITY,
                format!("there is a key {key}, which no client wrote"),
            ));
        }
        wrong
            .into_iter()
            .for_each(|violation| inner.report_violation(violation));
    }

    /// Flushes the history file, and returns the counters and violations.
    pub(crate) fn close(&self) -> (OperationStats, Vec<Violation>) {
        let mut inner = self.inner.lock();
        if let Some(file) = &mut inner.file {
            // If the disk is full, the file is simply truncated.
            let _ = file.flush();
        }
        (inner.tally.clone(), inner.violations.clone())
    }
}

impl HistoryState {
    fn open_key(&mut self, kind: KeyKind) {
        let id = self.next_key;
        self.next_key += 1;
        let name = match kind {
            KeyKind::Register => format!("r/{id}"),
            KeyKind::List => format!("l/{id}"),
        };
        self.keys.insert(id, TrackedKey::new(name, kind));
        self.active.push(id);
    }

    /// Draws the next request, or returns `None` if there is nothing to do.
    fn draw(&mut self, random: &mut Random) -> Option<PlannedOperation> {
        if let Some(id) = self.closing.pop_front() {
            let key = self.keys[&id].name.clone();
            return Some(PlannedOperation {
                request: KvRequest::Get { key, stale: false },
                key_ops: vec![(id, KeyOp::Read)],
                last: true,
            });
        }
        if self.finishing {
            return None;
        }
        if random.chance(50) {
            let all = self.active.iter().map(|id| self.keys[id].name.clone());
            let key_ops = self.active.iter().map(|id| (*id, KeyOp::Read));
            return Some(PlannedOperation {
                request: KvRequest::GetAll(all.collect()),
                key_ops: key_ops.collect(),
                last: false,
            });
        }
        let id = *random.pick(&self.active);
        let value = self.next_value;
        self.next_value += 1;
        let (deed, request) = self.keys[&id].draw(value, random);
        Some(PlannedOperation {
            request,
            key_ops: vec![(id, deed)],
            last: false,
        })
    }

    fn done(&mut self, job: &OpenOperation, told: &KvResponse, at: u64) {
        let stale = job.parts.iter().all(|(_, pending)| pending.op_kind == KeyOp::StaleRead);
        let wrote = match (&told.body, &job.parts[0].1.op_kind) {
            (
                ResponseBody::Put | ResponseBody::Compared(true),
                KeyOp::Write(value) | KeyOp::WriteIf(value, _) | KeyOp::Append(value),
            ) => Some(*value),
            (ResponseBody::Deleted(true), _) => Some(0),
            _ => None,
        };
        let least = job.floor + i64::from(wrote.is_some());
        if told.revision < least && !stale {
            let text = format!(
                "a response has revision {}, although revision {} had been seen before its request was sent",
                told.revision, job.floor
            );
            let mut violation = Violation::new(REAL_TIME, text);
            violation.lines.push(job.floor_by.to_string());
            violation.lines.push(line(job, told, at));
            self.report_violation(violation);
        }
        if told.revision > self.floor {
            self.floor = told.revision;
            self.floor_by = line(job, told, at).into();
        }
        if let Some(value) = wrote {
            self.last_writes.insert(job.node, job.called);
            let name = self.keys[&job.parts[0].0].name.clone();
            let other = self.revisions.insert(told.revision, (name.clone(), value));
            if let Some(other) = other {
                let text = format!(
                    "revision {} wrote both {value} to {name} and {} to {}",
                    told.revision, other.1, other.0
                );
                self.report_violation(Violation::new(UNIQUE_REVISIONS, text));
            }
            if self.revisions.len() > MAX_TRACKED_REVISIONS {
                self.revisions.pop_first();
            }
        }
        for (part, (id, pending)) in job.parts.iter().enumerate() {
            let seen = match &told.body {
                ResponseBody::Found(found) => KeyResult::Found(found.get(part).cloned().flatten()),
                ResponseBody::Put | ResponseBody::Compared(true) => KeyResult::Written,
                ResponseBody::Compared(false) => KeyResult::NotWritten,
                ResponseBody::Deleted(there) => KeyResult::Deleted(*there),
            };
            let key = self.keys.get_mut(id).expect("a key with an open operation");
            key.done(pending, &seen, told.revision, at);
        }
    }

    /// Removes and returns a key after its last read. If that read failed, queues it again.
    fn retire(&mut self, job: &OpenOperation, outcome: &KvOutcome) -> Option<ClosedKey> {
        if !job.last {
            return None;
        }
        let id = job.parts[0].0;
        let KvOutcome::Done(KvResponse {
            body: ResponseBody::Found(found),
            ..
        }) = outcome
        else {
            self.closing.push_back(id);
            return None;
        };
        let key = self.keys.remove(&id).expect("a key that was read");
        let entry = found.first().cloned().flatten();
        Some(ClosedKey { key, entry })
    }

    fn close_if_full(&mut self, id: u64) {
        let Some(key) = self.keys.get(&id) else { return };
        let (kind, open) = (key.kind(), key.open);
        if let Some(place) = self.active.iter().position(|active| *active == id) {
            if !key.is_full() {
                return;
            }
            self.active.remove(place);
            self.open_key(kind);
        }
        if open == 0 && !self.closing.contains(&id) {
            self.closing.push_back(id);
        }
    }

    fn count(&mut self, job: &OpenOperation, outcome: &KvOutcome) {
        let kind = match &job.request {
            KvRequest::Get { stale: true, .. } => "read at one node",
            KvRequest::Get { .. } => "read",
            KvRequest::GetAll(_) => "read of all keys",
            KvRequest::Put { .. } => "put",
            KvRequest::PutIf { .. } if matches!(job.parts[0].1.op_kind, KeyOp::Append(_)) => "append",
            KvRequest::PutIf { .. } => "put if",
            KvRequest::Delete(_) => "delete",
        };
        self.tally.count(kind, outcome);
        if matches!(outcome, KvOutcome::Done(_)) && !matches!(job.request, KvRequest::Get { stale: true, .. }) {
            self.end_outage();
        }
    }

    fn end_outage(&mut self) {
        if self.measuring {
            self.tally.longest_outage = self.tally.longest_outage.max(self.last_done.elapsed());
        }
        self.last_done = Instant::now();
    }

    fn report_violation(&mut self, violation: Violation) {
        self.line(&json!({ "violation": &violation }));
        if self.violations.len() < MAX_VIOLATIONS {
            self.violations.push(violation);
        }
    }

    fn log_operation(&mut self, job: &OpenOperation, outcome: &KvOutcome, at: u64) {
        if self.file.is_none() {
            return;
        }
        let (outcome, revision, told) = match outcome {
            KvOutcome::Done(told) => ("done", Some(told.revision), format!("{:?}", told.body)),
            KvOutcome::Refused(reason) => ("refused", None, reason.clone()),
            KvOutcome::Unknown(reason) => ("unknown", None, reason.clone()),
        };
        self.line(&json!({
            "called_us": job.called, "answered_us": at, "client": job.client, "node": job.node,
            "asked": format!("{:?}", job.request), "outcome": outcome, "revision": revision, "told": told,
        }));
    }

    fn line(&mut self, line: &serde_json::Value) {
        if let Some(file) = &mut self.file {
            // If the disk is full, the file is simply truncated.
            let _ = writeln!(file, "{line}");
        }
    }
}

/// Formats a completed operation as one line.
fn line(job: &OpenOperation, told: &KvResponse, at: u64) -> String {
    let (asked, response) = (format!("{:?}", job.request), format!("{:?}", told.body));
    let short = |text: &str| text.chars().take(MAX_PRINTED_CHARS).collect::<String>();
    format!(
        "{:>8} .. {at:<8} client {} at node {}: {} -> {} (revision {})",
        job.called,
        job.client,
        job.node,
        short(&asked),
        short(&response),
        told.revision
    )
}
