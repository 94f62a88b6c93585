//! Records the requests and responses for one key, until the key is closed (no longer used) and its history is checked.
//!
//! A key is used for only a few hundred operations. This keeps the linearizability search short, and memory bounded in
//! a long run.

use std::collections::HashMap;

use bytes::Bytes;
use test_common::linearizable::list::{self, Elements, List};
use test_common::linearizable::register::{self, Register, RegisterState, VersionedValue};
use test_common::linearizable::{CallId, History, Linearizability, Model, check};
use test_common::random::Random;

use super::once;
use super::order::RevisionOrder;
use super::violation::Violation;
use crate::wire::{KvRequest, StoredEntry, WriteCondition};

/// The number of operations after which a key is closed.
const MAX_OPERATIONS: u32 = 200;
/// The number of appends after which a key is closed. It is lower, because each append writes the whole list.
const MAX_APPENDS: usize = 60;
/// The number of writes with an unknown outcome after which a key is closed. Each may take effect at any later time,
/// which makes the search long.
const MAX_UNKNOWN_WRITES: u32 = 5;
/// The step limit of the linearizability search, per key.
const MAX_SEARCH_STEPS: u64 = 3_000_000;

const LINEARIZABLE: &str = "linearizable";

/// The data type that a key holds.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum KeyKind {
    Register,
    List,
}

/// The effect of an operation on its key.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum KeyOp {
    Read,
    /// A serializable read, from one node that may lag.
    StaleRead,
    Write(u64),
    WriteIf(u64, WriteCondition),
    Append(u64),
    Delete,
}

impl KeyOp {
    pub(super) fn is_write(&self) -> bool {
        !matches!(self, KeyOp::Read | KeyOp::StaleRead)
    }

    fn value(&self) -> Option<u64> {
        match self {
            KeyOp::Write(value) | KeyOp::WriteIf(value, _) | KeyOp::Append(value) => Some(*value),
            KeyOp::Read | KeyOp::StaleRead | KeyOp::Delete => None,
        }
    }
}

/// The part of a response that concerns one key.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum KeyResult {
    Found(Option<StoredEntry>),
    Written,
    NotWritten,
    Deleted(bool),
}

enum ModelHistory {
    Register(History<Register>),
    List(History<List>, HashMap<u64, once::AppendOutcome>),
}

/// A key in use, with its history.
pub(crate) struct TrackedKey {
    pub(super) name: String,
    track: ModelHistory,
    order: RevisionOrder,
    begun: u32,
    unknown: u32,
    /// The number of operations in progress.
    pub(super) open: u32,
    /// The last value that was read. Conditional writes compare against it.
    seen: Option<StoredEntry>,
}

/// An operation on a key that is in progress.
pub(super) struct PendingOp {
    pub(super) op_kind: KeyOp,
    /// The operation's entry in the linearizability history. Serializable reads have none, and are checked only by
    /// revision.
    call: Option<CallId>,
}

/// The result of checking a key.
pub(crate) struct KeyCheckResult {
    pub(crate) violations: Vec<Violation>,
    /// Whether the search reached its step limit without a result.
    pub(crate) undecided: bool,
    pub(crate) last: FinalKeyState,
}

/// The final state of a key.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct FinalKeyState {
    pub(crate) entry: Option<StoredEntry>,
    /// The values of the writes with an unknown outcome, which may still take effect.
    pub(crate) open: Vec<u64>,
    /// Whether a deletion may still take effect.
    pub(crate) perhaps_deleted: bool,
}

impl TrackedKey {
    pub(super) fn new(name: String, kind: KeyKind) -> TrackedKey {
        TrackedKey {
            name,
            track: match kind {
                KeyKind::Register => ModelHistory::Register(History::default()),
                KeyKind::List => ModelHistory::List(History::default(), HashMap::new()),
            },
            order: RevisionOrder::default(),
            begun: 0,
            unknown: 0,
            open: 0,
            seen: None,
        }
    }

    pub(super) fn kind(&self) -> KeyKind {
        match self.track {
            ModelHistory::Register(_) => KeyKind::Register,
            ModelHistory::List(..) => KeyKind::List,
        }
    }

    pub(super) fn is_full(&self) -> bool {
        let appends = match &self.track {
            ModelHistory::Register(_) => 0,
            ModelHistory::List(_, appends) => appends.len(),
        };
        self.begun >= MAX_OPERATIONS || self.unknown >= MAX_UNKNOWN_WRITES || appends >= MAX_APPENDS
    }

    /// Draws the next operation on this key. `value` is a number that has not been written before.
    pub(super) fn draw(&self, value: u64, random: &mut Random) -> (KeyOp, KvRequest) {
        let key = self.name.clone();
        let values = vec![value];
        match (&self.track, random.below(100)) {
            (ModelHistory::List(..), 0..50) => {
                let (list, is) = match &self.seen {
                    Some(entry) => (entry.values.clone(), WriteCondition::Modified(entry.modified)),
                    None => (Vec::new(), WriteCondition::Version(0)),
                };
                let values = [list, values].concat();
                (KeyOp::Append(value), KvRequest::PutIf { key, is, values })
            }
            (ModelHistory::Register(_), 0..30) => (KeyOp::Write(value), KvRequest::Put { key, values }),
            (ModelHistory::Register(_), 30..50) => {
                let is = match &self.seen {
                    Some(entry) if random.chance(500) => WriteCondition::Value(entry.values[0]),
                    Some(entry) => WriteCondition::Version(entry.version),
                    None => WriteCondition::Version(0),
                };
                (KeyOp::WriteIf(value, is), KvRequest::PutIf { key, is, values })
            }
            (ModelHistory::Register(_), 50..55) => (KeyOp::Delete, KvRequest::Delete(key)),
            (_, 90..) => (KeyOp::StaleRead, KvRequest::Get { key, stale: true }),
            _ => (KeyOp::Read, KvRequest::Get { key, stale: false }),
        }
    }

    /// Records that a client sends a request.
    pub(super) fn begin(&mut self, client: u64, op_kind: KeyOp, at: u64) -> PendingOp {
        self.begun += 1;
        self.open += 1;
        if let Some(value) = op_kind.value() {
            self.order.requested(value);
        }
        let key = Bytes::from(self.name.clone());
        let call = match &mut self.track {
            _ if op_kind == KeyOp::StaleRead => None,
            ModelHistory::Register(history) => {
                let op = match op_kind {
                    KeyOp::Write(value) => register::Op::Put(value),
                    KeyOp::WriteIf(value, WriteCondition::Value(is)) => {
                        register::Op::CompareAndPut(register::Compare::Value(is), value)
                    }
                    KeyOp::WriteIf(value, WriteCondition::Version(is)) => {
                        register::Op::CompareAndPut(register::Compare::Version(is.unsigned_abs()), value)
                    }
                    KeyOp::Delete => register::Op::Delete,
                    _ => register::Op::Get,
                };
                Some(history.call(client, key, op, at))
            }
            ModelHistory::List(history, appends) => {
                let op = match op_kind {
                    KeyOp::Append(element) => {
                        appends.insert(element, once::AppendOutcome::Unknown);
                        list::Op::Append(element)
                    }
                    _ => list::Op::Read,
                };
                Some(history.call(client, key, op, at))
            }
        };
        PendingOp { op_kind, call }
    }

    /// Records the response to a request.
    pub(super) fn done(&mut self, pending: &PendingOp, seen: &KeyResult, revision: i64, at: u64) {
        self.open -= 1;
        match (&pending.op_kind, seen) {
            (KeyOp::Read | KeyOp::StaleRead, KeyResult::Found(found)) => {
                self.order.read(revision, found.as_ref());
                if pending.op_kind == KeyOp::Read {
                    self.seen.clone_from(found);
                }
            }
            (KeyOp::Delete, KeyResult::Deleted(true)) => self.order.deleted(revision),
            (_, KeyResult::NotWritten) => {
                if let Some(value) = pending.op_kind.value() {
                    self.order.refused(value);
                }
            }
            (_, KeyResult::Written) => {
                if let Some(value) = pending.op_kind.value() {
                    self.order.written(value, revision);
                }
            }
            _ => {}
        }
        let Some(call) = pending.call else { return };
        match &mut self.track {
            ModelHistory::Register(history) => history.answer(call, reply_of_register(&pending.op_kind, seen), at),
            ModelHistory::List(history, appends) => match (&pending.op_kind, seen) {
                (KeyOp::Append(element), KeyResult::Written) => {
                    appends.insert(*element, once::AppendOutcome::Done);
                    history.answer(call, list::Reply::Done, at);
                }
                (KeyOp::Append(element), _) => {
                    // The comparison failed: the list had changed.
                    appends.insert(*element, once::AppendOutcome::Refused);
                    history.refuse(call);
                }
                (_, KeyResult::Found(found)) => {
                    let elements = found.as_ref().map(|entry| entry.values.clone()).unwrap_or_default();
                    history.answer(call, list::Reply::Found(Elements(elements)), at);
                }
                (op_kind, seen) => unreachable!("{op_kind:?} was answered with {seen:?}"),
            },
        }
    }

    /// Records that a request definitely had no effect.
    pub(super) fn refused(&mut self, pending: &PendingOp) {
        self.open -= 1;
        if let Some(value) = pending.op_kind.value() {
            self.order.refused(value);
            if let ModelHistory::List(_, appends) = &mut self.track {
                appends.insert(value, once::AppendOutcome::Refused);
            }
        }
        match (&mut self.track, pending.call) {
            (ModelHistory::Register(history), Some(call)) => history.refuse(call),
            (ModelHistory::List(history, _), Some(call)) => history.refuse(call),
            (_, None) => {}
        }
    }

    /// Records that the outcome of a request is unknown.
    pub(super) fn unknown(&mut self, pending: &PendingOp) {
        self.open -= 1;
        self.unknown += u32::from(pending.op_kind.is_write());
        if pending.op_kind == KeyOp::Delete {
            self.order.perhaps_deleted();
        }
    }

    /// Checks the key's whole history. `entry` is the result of the last read.
    pub(crate) fn check(self, entry: Option<StoredEntry>) -> KeyCheckResult {
        let TrackedKey { name, track, order, .. } = self;
        let (mut violations, undecided) = match &track {
            ModelHistory::Register(history) => check_linearizable(history),
            ModelHistory::List(history, appends) => {
                let (mut violations, undecided) = check_linearizable(history);
                let list = entry.as_ref().map(|entry| &entry.values[..]).unwrap_or_default();
                violations.extend(once::check(&name, appends, list));
                (violations, undecided)
            }
        };
        let last = FinalKeyState {
            entry,
            open: order.open(),
            perhaps_deleted: order.is_perhaps_deleted(),
        };
        violations.extend(order.check(&name).err());
        KeyCheckResult {
            violations,
            undecided,
            last,
        }
    }
}

fn reply_of_register(op_kind: &KeyOp, seen: &KeyResult) -> register::Reply {
    match (op_kind, seen) {
        (_, KeyResult::Found(found)) => {
            let held = found.as_ref().map(|entry| VersionedValue {
                value: entry.values.first().copied().unwrap_or(0),
                version: entry.version.unsigned_abs(),
            });
            register::Reply::Got(RegisterState(held))
        }
        (_, KeyResult::Deleted(there)) => register::Reply::Deleted(*there),
        (KeyOp::WriteIf(..), seen) => register::Reply::Compared(*seen == KeyResult::Written),
        _ => register::Reply::Done,
    }
}

/// Checks linearizability without using revisions. Returns the violations, and whether the search was undecided.
fn check_linearizable<M: Model>(history: &History<M>) -> (Vec<Violation>, bool) {
    match check(history, MAX_SEARCH_STEPS).verdict {
        Linearizability::Linearizable => (Vec::new(), false),
        Linearizability::Undecided(_) => (Vec::new(), true),
        Linearizability::NotLinearizable(key, window) => {
            let key = String::from_utf8_lossy(&key).into_owned();
            let mut violation = Violation::new(LINEARIZABLE, format!("{key}: no order explains the clients' history"));
            violation.lines.push(format!("before: {}", window.before.join(", or ")));
            violation.lines.extend(window.lines);
            (vec![violation], false)
        }
    }
}

impl FinalKeyState {
    /// Returns whether `found` is a possible current value of the key.
    pub(crate) fn allows(&self, found: Option<&StoredEntry>) -> bool {
        match (found, &self.entry) {
            (None, None) => true,
            (None, Some(_)) => self.perhaps_deleted,
            (Some(found), entry) => {
                entry.as_ref() == Some(found) || found.values.last().is_some_and(|last| self.open.contains(last))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(values: &[u64], version: i64, modified: i64) -> StoredEntry {
        StoredEntry {
            values: values.to_vec(),
            version,
            modified,
        }
    }

    /// Runs operations sequentially, each with its response, and checks the history.
    fn play(kind: KeyKind, deeds: &[(KeyOp, KeyResult, i64)]) -> KeyCheckResult {
        let mut key = TrackedKey::new("k".to_owned(), kind);
        let (mut at, mut last) = (0, None);
        for (op_kind, seen, revision) in deeds {
            let pending = key.begin(1, op_kind.clone(), at);
            key.done(&pending, seen, *revision, at + 5);
            at += 10;
            if let KeyResult::Found(found) = seen {
                last.clone_from(found);
            }
        }
        key.check(last)
    }

    fn properties(judged: &KeyCheckResult) -> Vec<&'static str> {
        judged.violations.iter().map(|violation| violation.property).collect()
    }

    #[test]
    fn valid_histories_pass() {
        let fine = [
            (KeyOp::Write(1), KeyResult::Written, 10),
            (KeyOp::WriteIf(2, WriteCondition::Version(1)), KeyResult::Written, 11),
            (KeyOp::WriteIf(3, WriteCondition::Version(1)), KeyResult::NotWritten, 11),
            (KeyOp::Read, KeyResult::Found(Some(entry(&[2], 2, 11))), 15),
            (KeyOp::Delete, KeyResult::Deleted(true), 16),
            (KeyOp::Read, KeyResult::Found(None), 16),
        ];
        assert_eq!(play(KeyKind::Register, &fine).violations, []);
        let fine = [
            (KeyOp::Append(1), KeyResult::Written, 10),
            (KeyOp::Append(2), KeyResult::NotWritten, 10),
            (KeyOp::Append(3), KeyResult::Written, 12),
            (KeyOp::Read, KeyResult::Found(Some(entry(&[1, 3], 2, 12))), 15),
        ];
        assert_eq!(play(KeyKind::List, &fine).violations, []);
    }

    #[test]
    fn a_lost_write_is_found_by_both() {
        let lost = [
            (KeyOp::Write(1), KeyResult::Written, 10),
            (KeyOp::Write(2), KeyResult::Written, 11),
            (KeyOp::Read, KeyResult::Found(Some(entry(&[1], 1, 10))), 12),
        ];
        let judged = play(KeyKind::Register, &lost);
        assert_eq!(properties(&judged), ["linearizable", "revisions agree with one order"]);
        let told = judged.violations[0].to_string();
        assert!(told.contains("client 1: get -> 1 (version 1)"), "{told}");
        // The linearizability check and the revision check both also detect a write that is missing completely.
        let deleted = [
            (KeyOp::Write(1), KeyResult::Written, 10),
            (KeyOp::Read, KeyResult::Found(None), 12),
        ];
        assert_eq!(properties(&play(KeyKind::Register, &deleted)).len(), 2);
    }

    #[test]
    fn a_write_that_took_effect_twice_is_found() {
        let twice = [
            (KeyOp::Write(1), KeyResult::Written, 10),
            (KeyOp::Read, KeyResult::Found(Some(entry(&[1], 2, 10))), 12),
        ];
        assert_eq!(properties(&play(KeyKind::Register, &twice)), ["linearizable"]);
    }

    #[test]
    fn a_doubled_append_and_a_lost_one_are_found() {
        let doubled = [
            (KeyOp::Append(1), KeyResult::Written, 10),
            (KeyOp::Read, KeyResult::Found(Some(entry(&[1, 1], 2, 11))), 12),
        ];
        let judged = play(KeyKind::List, &doubled);
        let found = properties(&judged);
        assert!(found.starts_with(&["linearizable", "appends happen once"]), "{found:?}");
        let lost = [
            (KeyOp::Append(1), KeyResult::Written, 10),
            (KeyOp::Append(2), KeyResult::Written, 11),
            (KeyOp::Read, KeyResult::Found(Some(entry(&[2], 2, 11))), 12),
        ];
        assert_eq!(
            properties(&play(KeyKind::List, &lost)),
            ["linearizable", "appends happen once"]
        );
    }

    #[test]
    fn a_stale_read_is_found_although_its_revision_fits() {
        let stale = [
            (KeyOp::Write(1), KeyResult::Written, 10),
            (KeyOp::Write(2), KeyResult::Written, 20),
            // This response would be correct from a node that has not reached revision 20. Only the real-time order
            // shows that it is stale.
            (KeyOp::Read, KeyResult::Found(Some(entry(&[1], 1, 10))), 15),
        ];
        assert_eq!(properties(&play(KeyKind::Register, &stale)), ["linearizable"]);
        let mut allowed = stale;
        allowed[2].0 = KeyOp::StaleRead;
        assert_eq!(play(KeyKind::Register, &allowed).violations, []);
    }

    #[test]
    fn only_unknown_writes_may_take_effect_later() {
        let mut key = TrackedKey::new("k".to_owned(), KeyKind::Register);
        let put = key.begin(1, KeyOp::Write(7), 1);
        key.unknown(&put);
        let last = key.check(Some(entry(&[1], 1, 10))).last;
        assert!(last.allows(Some(&entry(&[1], 1, 10))) && last.allows(Some(&entry(&[7], 2, 30))));
        assert!(
            !last.allows(None) && !last.allows(Some(&entry(&[8], 2, 30))) && !last.allows(Some(&entry(&[1], 2, 11)))
        );
    }
}
