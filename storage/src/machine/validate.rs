//! Checks of a request before it is proposed or served, without the store.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;

use super::command::{Command, DeleteRange, Op, Put, Range, SortOrder, SortTarget, Txn};
use super::error::KvError;
use super::span::KeySpan;

/// The limits of requests.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct RequestLimits {
    /// The maximum number of comparisons in a transaction, and of operations in each branch. A nested transaction may
    /// use only the part of this limit that its parent has left unused.
    pub max_txn_ops: usize,
    /// Approximate maximum size of keys and values.
    pub max_request_bytes: usize,
}

impl Default for RequestLimits {
    fn default() -> RequestLimits {
        RequestLimits {
            max_txn_ops: 128,
            max_request_bytes: 3 << 19,
        }
    }
}

/// Checks a command before it is proposed, in etcd's order.
///
/// # Errors
/// Returns the first [`KvError`] found.
pub fn validate(command: &Command, limits: RequestLimits) -> Result<(), KvError> {
    match command {
        Command::Put(put) => check_put(put)?,
        Command::DeleteRange(delete) => check_delete(delete)?,
        Command::Txn(txn) => validate_txn(txn, limits)?,
        // Revisions can be checked only when the command is applied.
        Command::Compact(_) => {}
        // The same holds for leases.
        Command::LeaseGrant(_) | Command::LeaseRevoke(_) | Command::LeaseExpire(_) | Command::LeaseTerm(_) => {}
        // The same holds for users and roles. A guarded command was validated before it was wrapped.
        Command::Auth(_) | Command::Guarded(_) => {}
        Command::Alarm(_) | Command::Keyspace(_) | Command::Copy(_) | Command::Leave(_) => {}
    }
    if command.size() > limits.max_request_bytes {
        Err(KvError::TooLarge)
    } else {
        Ok(())
    }
}

/// Checks a read before it is served.
///
/// # Errors
/// Returns [`KvError::EmptyKey`].
pub fn validate_range(range: &Range) -> Result<(), KvError> {
    non_empty(&range.key)
}

/// Checks a transaction, except its size, before it is proposed or, if it only reads, served.
///
/// # Errors
/// Returns the first [`KvError`] found.
pub fn validate_txn(txn: &Txn, limits: RequestLimits) -> Result<(), KvError> {
    check_txn(txn, limits.max_txn_ops)?;
    WrittenKeys::of(&txn.success)?;
    WrittenKeys::of(&txn.failure)?;
    Ok(())
}

/// Returns whether these operations could change a key twice, which no valid request does.
pub(super) fn has_duplicate_key(ops: &[Op]) -> bool {
    WrittenKeys::of(ops).is_err()
}

impl TryFrom<i32> for SortOrder {
    type Error = KvError;

    fn try_from(number: i32) -> Result<SortOrder, KvError> {
        Ok(match number {
            0 => SortOrder::None,
            1 => SortOrder::Ascend,
            2 => SortOrder::Descend,
            _ => return Err(KvError::InvalidSortOption),
        })
    }
}

impl TryFrom<i32> for SortTarget {
    type Error = KvError;

    fn try_from(number: i32) -> Result<SortTarget, KvError> {
        Ok(match number {
            0 => SortTarget::Key,
            1 => SortTarget::Version,
            2 => SortTarget::Create,
            3 => SortTarget::Mod,
            4 => SortTarget::Value,
            _ => return Err(KvError::InvalidSortOption),
        })
    }
}

fn non_empty(key: &Bytes) -> Result<(), KvError> {
    if key.is_empty() { Err(KvError::EmptyKey) } else { Ok(()) }
}

fn check_put(put: &Put) -> Result<(), KvError> {
    non_empty(&put.key)?;
    if put.ignore_value && !put.value.is_empty() {
        return Err(KvError::ValueProvided);
    }
    if put.ignore_lease && put.lease != 0 {
        return Err(KvError::LeaseProvided);
    }
    Ok(())
}

fn check_delete(delete: &DeleteRange) -> Result<(), KvError> {
    non_empty(&delete.key)
}

/// Checks the keys and the number of operations. Each level of nesting uses up at least one operation of `budget`, so
/// the budget also limits the depth of this recursion.
fn check_txn(txn: &Txn, budget: usize) -> Result<(), KvError> {
    let used = txn.compare.len().max(txn.success.len()).max(txn.failure.len());
    let Some(left) = budget.checked_sub(used) else {
        return Err(KvError::TooManyOps);
    };
    for compare in &txn.compare {
        non_empty(&compare.key)?;
    }
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            Op::Range(range) => validate_range(range)?,
            Op::Put(put) => check_put(put)?,
            Op::DeleteRange(delete) => check_delete(delete)?,
            Op::Txn(txn) => check_txn(txn, left)?,
        }
    }
    Ok(())
}

/// The keys that one list of operations may write.
#[derive(Default)]
struct WrittenKeys<'a> {
    puts: BTreeSet<&'a [u8]>,
    /// The first key and the end of each deleted span. No span contains another, so a span that begins later also ends
    /// later.
    deletes: BTreeMap<&'a [u8], SpanEnd<'a>>,
}

/// The end of a span. Later ends compare as greater.
#[derive(Copy, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum SpanEnd<'a> {
    /// The span ends before this key, or directly after it if the flag is `true`.
    At(&'a [u8], bool),
    /// The span is unbounded.
    Never,
}

impl<'a> WrittenKeys<'a> {
    /// Collects what `ops` may write.
    ///
    /// Fails if one execution could put a key twice, or both put and delete it. Only one branch of a nested transaction
    /// runs, so its two branches may put the same key. Deletions may overlap.
    fn of(ops: &'a [Op]) -> Result<WrittenKeys<'a>, KvError> {
        let mut all = WrittenKeys::default();
        for op in ops {
            let writes = match op {
                Op::Range(_) => continue,
                Op::Put(put) => WrittenKeys {
                    puts: BTreeSet::from([&put.key[..]]),
                    deletes: BTreeMap::new(),
                },
                Op::DeleteRange(delete) => WrittenKeys {
                    puts: BTreeSet::new(),
                    deletes: deleted(delete).into_iter().collect(),
                },
                Op::Txn(txn) => WrittenKeys::of(&txn.success)?.or(WrittenKeys::of(&txn.failure)?),
            };
            all = all.and(writes)?;
        }
        Ok(all)
    }

    /// Merges the writes of two operations that both run. Fails if they conflict.
    fn and(self, other: WrittenKeys<'a>) -> Result<WrittenKeys<'a>, KvError> {
        let (most, rest) = self.by_size(other);
        let clash = rest.puts.iter().any(|key| most.puts.contains(key) || most.deletes(key))
            || rest.deletes.iter().any(|(from, end)| most.puts_between(from, *end));
        if clash {
            Err(KvError::DuplicateKey)
        } else {
            Ok(most.or(rest))
        }
    }

    /// Merges the writes of two alternative branches.
    fn or(self, other: WrittenKeys<'a>) -> WrittenKeys<'a> {
        let (mut most, rest) = self.by_size(other);
        most.puts.extend(rest.puts);
        for (from, end) in rest.deletes {
            most.delete(from, end);
        }
        most
    }

    /// Returns both sets, the larger one first. Merging the smaller into the larger keeps deep nesting cheap.
    fn by_size(self, other: WrittenKeys<'a>) -> (WrittenKeys<'a>, WrittenKeys<'a>) {
        let size = |writes: &WrittenKeys<'_>| writes.puts.len() + writes.deletes.len();
        if size(&self) < size(&other) {
            (other, self)
        } else {
            (self, other)
        }
    }

    fn delete(&mut self, from: &'a [u8], end: SpanEnd<'a>) {
        if self.deleted_up_to(from).is_some_and(|until| until >= end) {
            return;
        }
        while let Some((&inside, until)) = self
            .deletes
            .range::<[u8], _>((Bound::Included(from), Bound::Unbounded))
            .next()
            && *until <= end
        {
            self.deletes.remove(inside);
        }
        self.deletes.insert(from, end);
    }

    /// Returns the latest end of the spans that begin at `key` or before.
    fn deleted_up_to(&self, key: &[u8]) -> Option<SpanEnd<'a>> {
        let mut spans = self.deletes.range::<[u8], _>((Bound::Unbounded, Bound::Included(key)));
        spans.next_back().map(|(_, end)| *end)
    }

    fn deletes(&self, key: &[u8]) -> bool {
        self.deleted_up_to(key).is_some_and(|end| SpanEnd::At(key, true) <= end)
    }

    fn puts_between(&self, from: &[u8], end: SpanEnd<'_>) -> bool {
        let mut keys = self.puts.range::<[u8], _>((Bound::Included(from), Bound::Unbounded));
        keys.next().is_some_and(|key| SpanEnd::At(key, true) <= end)
    }
}

/// Returns the first key and the end of the deleted span, or `None` if it is empty.
fn deleted(delete: &DeleteRange) -> Option<(&[u8], SpanEnd<'_>)> {
    match KeySpan::new(&delete.key, &delete.range_end) {
        KeySpan::One(key) => Some((key, SpanEnd::At(key, true))),
        KeySpan::Between(from, end) => (from < end).then_some((from, SpanEnd::At(end, false))),
        KeySpan::From(from) => Some((from, SpanEnd::Never)),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn put(key: &str) -> Op {
        Op::Put(Put {
            key: key.to_owned().into(),
            ..Put::default()
        })
    }

    fn delete(key: &str, range_end: &str) -> Op {
        Op::DeleteRange(DeleteRange {
            key: key.to_owned().into(),
            range_end: range_end.to_owned().into(),
            prev_kv: false,
        })
    }

    fn nested(success: Vec<Op>, failure: Vec<Op>) -> Op {
        Op::Txn(Txn {
            compare: vec![],
            success,
            failure,
        })
    }

    fn validate_ops(success: Vec<Op>, failure: Vec<Op>) -> Result<(), KvError> {
        validate(
            &Command::Txn(Txn {
                compare: vec![],
                success,
                failure,
            }),
            RequestLimits::default(),
        )
    }

    #[test]
    fn a_key_is_written_once_per_path() {
        let duplicate = Err(KvError::DuplicateKey);
        assert_eq!(validate_ops(vec![put("a"), put("b")], vec![put("a")]), Ok(()));
        assert_eq!(validate_ops(vec![put("a"), put("a")], vec![]), duplicate);
        assert_eq!(validate_ops(vec![], vec![put("a"), put("a")]), duplicate);
        assert_eq!(validate_ops(vec![put("b"), delete("a", "c")], vec![]), duplicate);
        assert_eq!(validate_ops(vec![delete("a", "c"), put("b")], vec![]), duplicate);
        assert_eq!(validate_ops(vec![delete("a", "c"), put("c")], vec![]), Ok(()));
        assert_eq!(validate_ops(vec![delete("a", "\0"), put("zz")], vec![]), duplicate);
        assert_eq!(
            validate_ops(vec![delete("c", "a"), put("b")], vec![]),
            Ok(()),
            "an empty range deletes nothing"
        );
        assert_eq!(validate_ops(vec![delete("a", "c"), delete("b", "d")], vec![]), Ok(()));
        assert_eq!(
            validate_ops(vec![nested(vec![put("a")], vec![put("a")])], vec![]),
            Ok(())
        );
        assert_eq!(
            validate_ops(vec![nested(vec![put("a")], vec![put("b")]), put("b")], vec![]),
            duplicate
        );
        assert_eq!(
            validate_ops(vec![nested(vec![put("a")], vec![]), delete("a", "")], vec![]),
            duplicate
        );
        assert_eq!(
            validate_ops(vec![nested(vec![put("a")], vec![delete("a", "b")])], vec![]),
            Ok(())
        );
        assert_eq!(
            validate_ops(
                vec![nested(vec![put("a")], vec![]), nested(vec![], vec![delete("a", "")])],
                vec![]
            ),
            duplicate
        );
    }

    fn ops() -> impl Strategy<Value = Vec<Op>> {
        let key = || prop::sample::select(vec!["a", "b", "c", "d", "e"]);
        let end = prop::sample::select(vec!["", "\0", "b", "d", "f"]);
        let op = prop_oneof![
            key().prop_map(put),
            (key(), end).prop_map(|(from, end)| delete(from, end)),
        ];
        let op = op.prop_recursive(2, 8, 3, |op| {
            let ops = || prop::collection::vec(op.clone(), 0..3);
            (ops(), ops()).prop_map(|(success, failure)| nested(success, failure))
        });
        prop::collection::vec(op, 0..5)
    }

    /// Returns the puts and deletions of each path through these operations.
    fn paths(ops: &[Op]) -> Vec<Vec<&Op>> {
        let mut all: Vec<Vec<&Op>> = vec![vec![]];
        for op in ops {
            let next = match op {
                Op::Txn(txn) => [paths(&txn.success), paths(&txn.failure)].concat(),
                op => vec![vec![op]],
            };
            let mut longer = Vec::new();
            for path in &all {
                longer.extend(next.iter().map(|more| [&path[..], &more[..]].concat()));
            }
            all = longer;
        }
        all
    }

    fn clashes(one: &Op, other: &Op) -> bool {
        match (one, other) {
            (Op::Put(one), Op::Put(other)) => one.key == other.key,
            (Op::Put(put), Op::DeleteRange(delete)) | (Op::DeleteRange(delete), Op::Put(put)) => {
                KeySpan::new(&delete.key, &delete.range_end).contains(&put.key)
            }
            _ => false,
        }
    }

    proptest! {
        /// Compares the result with a check of every pair of operations on every path.
        #[test]
        fn a_transaction_is_refused_exactly_if_two_operations_clash(ops in ops()) {
            let clash = paths(&ops).iter().any(|path| {
                path.iter().enumerate().any(|(at, op)| path[..at].iter().any(|other| clashes(op, other)))
            });
            let expected = if clash { Err(KvError::DuplicateKey) } else { Ok(()) };
            prop_assert_eq!(validate_ops(ops, vec![]), expected);
        }
    }

    #[test]
    fn nested_transactions_share_one_budget() {
        let puts = |count: usize, tag: &str| (0..count).map(|n| put(&format!("{tag}{n}"))).collect::<Vec<_>>();
        assert_eq!(validate_ops(puts(128, "a"), puts(128, "a")), Ok(()));
        assert_eq!(validate_ops(puts(129, "a"), vec![]), Err(KvError::TooManyOps));
        assert_eq!(validate_ops(vec![nested(puts(127, "a"), vec![])], vec![]), Ok(()));
        assert_eq!(
            validate_ops(vec![nested(puts(128, "a"), vec![])], vec![]),
            Err(KvError::TooManyOps)
        );
        let mut deep = vec![];
        for _ in 0..129 {
            deep = vec![nested(deep, vec![])];
        }
        assert_eq!(validate_ops(deep, vec![]), Err(KvError::TooManyOps));
    }

    #[test]
    fn a_put_cannot_both_keep_and_set_a_field() {
        let check = |put| validate(&Command::Put(put), RequestLimits::default());
        let put = Put {
            key: "k".into(),
            ..Put::default()
        };
        assert_eq!(
            check(Put {
                key: Bytes::new(),
                ignore_value: true,
                value: "v".into(),
                ..Put::default()
            }),
            Err(KvError::EmptyKey)
        );
        assert_eq!(
            check(Put {
                ignore_value: true,
                value: "v".into(),
                ..put.clone()
            }),
            Err(KvError::ValueProvided)
        );
        assert_eq!(
            check(Put {
                ignore_lease: true,
                lease: 1,
                ..put.clone()
            }),
            Err(KvError::LeaseProvided)
        );
        assert_eq!(
            check(Put {
                value: vec![0; 3 << 19].into(),
                ..put.clone()
            }),
            Err(KvError::TooLarge)
        );
        assert_eq!(
            check(Put {
                value: vec![0; 3 << 18].into(),
                ..put
            }),
            Ok(())
        );
    }

    #[test]
    fn enums_have_the_numbers_of_the_wire() {
        assert_eq!(SortOrder::try_from(2), Ok(SortOrder::Descend));
        assert_eq!(SortTarget::try_from(4), Ok(SortTarget::Value));
        assert_eq!(SortOrder::try_from(3), Err(KvError::InvalidSortOption));
        assert_eq!(SortTarget::try_from(-1), Err(KvError::InvalidSortOption));
        assert_eq!(SortTarget::try_from(99), Err(KvError::InvalidSortOption));
    }
}
