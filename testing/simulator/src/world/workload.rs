//! The clients' requests: random commands and reads of the key-value store, over so few keys that they conflict.

use std::rc::Rc;

use bytes::{BufMut, Bytes, BytesMut};
use storage::machine::{
    Command, Compact, Compare, CompareResult, CompareTarget, DeleteRange, Op, Put, Range, RangeReply, Revision,
    SortOrder, SortTarget, Txn, TxnReply,
};
use test_common::random::Random;

/// The ID of a client operation, unique within a run. 0 means no operation.
#[derive(Copy, Clone, Eq, PartialEq, Ord, PartialOrd, Debug, Default)]
pub(crate) struct OpId(pub(crate) u64);

impl OpId {
    /// Returns the ID of the put that wrote this value.
    pub(crate) fn of(value: &[u8]) -> OpId {
        OpId(value.first_chunk::<8>().copied().map_or(0, u64::from_le_bytes))
    }
}

/// The kinds of operations that a run uses.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub(crate) enum WorkloadKind {
    /// Single-key puts, gets, deletes and compare-and-puts, so that histories can be checked key by key.
    SingleKey,
    /// All operations, including ranges, multi-key transactions and reads of old revisions.
    Wide,
    /// Only puts and gets.
    Puts,
}

/// The distribution of operations.
#[derive(Clone, Debug)]
pub(crate) struct OperationMix {
    pub(crate) kind: WorkloadKind,
    /// The number of keys.
    pub(crate) keys: u64,
    /// The share of transactions among writes, per mille.
    pub(crate) txns: u32,
    /// The share of deletions among writes, per mille.
    pub(crate) deletes: u32,
    /// The share of range reads, old-revision reads and transactions among reads, per mille.
    pub(crate) wide: u32,
    /// The maximum size of a value in bytes.
    pub(crate) largest: u64,
    /// The share of writes whose value is too large for a slot, per mille.
    pub(crate) oversized: u32,
}

/// A read-only request.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Query {
    Range(Range),
    Txn(Txn),
}

/// The result of a read with its revision, or the error's text.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum QueryResult {
    Range(Result<(RangeReply, Revision), String>),
    Txn(Result<(TxnReply, Revision), String>),
}

/// A client's request.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Request {
    /// A command in the state machine's encoding.
    Command(Bytes),
    Query(Rc<Query>),
}

/// Returns the key with this number.
pub(crate) fn key(number: u64) -> Bytes {
    format!("k{number:02}").into()
}

/// Returns a value of `len` bytes that starts with the operation's ID, so that no two writes have the same value.
fn value(op: OpId, len: u64) -> Bytes {
    let len = len.max(8) as usize;
    let mut bytes = BytesMut::with_capacity(len);
    bytes.put_u64_le(op.0);
    bytes.resize(len, op.0 as u8);
    bytes.freeze()
}

impl OperationMix {
    /// Returns whether every operation uses a single key.
    pub(crate) fn is_single_key(&self) -> bool {
        self.kind != WorkloadKind::Wide
    }

    /// Draws a write. `too_large` is a value size that does not fit into a slot.
    pub(crate) fn write(&self, random: &mut Random, op: OpId, too_large: u64) -> Request {
        let len = if random.chance(self.oversized) {
            too_large
        } else {
            self.len(op)
        };
        let plain = self.kind == WorkloadKind::Puts;
        let command = if let Some(compact) = self.compact(op) {
            Command::Compact(compact)
        } else if !plain && random.chance(self.txns) {
            match self.kind {
                WorkloadKind::SingleKey => Command::Txn(self.compare_and_put(random, op, len)),
                _ => Command::Txn(self.txn(random, op, len)),
            }
        } else if !plain && random.chance(self.deletes) {
            Command::DeleteRange(self.delete(random))
        } else {
            Command::Put(self.put(random, op, len))
        };
        Request::Command(command.encode())
    }

    /// Occasionally returns a compaction, whose revision may be too old or too new. Compactions occur only in workloads
    /// that read old revisions.
    fn compact(&self, op: OpId) -> Option<Compact> {
        let due = self.kind == WorkloadKind::Wide && op.0 % 23 == 22;
        due.then(|| Compact {
            revision: (op.0 / 2).wrapping_sub(op.0 % 5 * 10).cast_signed(),
        })
    }

    /// Draws a read.
    pub(crate) fn read(&self, random: &mut Random) -> Request {
        let query = if self.kind != WorkloadKind::Wide || !random.chance(self.wide) {
            Query::Range(self.get(random))
        } else if random.chance(300) {
            let success = vec![Op::Range(self.get(random)), Op::Range(self.range(random))];
            let failure = vec![Op::Range(self.range(random))];
            Query::Txn(Txn {
                compare: vec![self.compare(random)],
                success,
                failure,
            })
        } else {
            Query::Range(self.range(random))
        };
        Request::Query(Rc::new(query))
    }

    /// Returns the length of an operation's value. The length depends only on the operation's ID, so a later
    /// transaction can reconstruct the value for a comparison.
    fn len(&self, op: OpId) -> u64 {
        8 + (op.0.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32) % (self.largest - 7)
    }

    fn key(&self, random: &mut Random) -> Bytes {
        key(random.below(self.keys))
    }

    fn put(&self, random: &mut Random, op: OpId, len: u64) -> Put {
        Put {
            key: self.key(random),
            value: value(op, len),
            prev_kv: random.chance(200),
            ..Put::default()
        }
    }

    fn delete(&self, random: &mut Random) -> DeleteRange {
        let wide = self.kind == WorkloadKind::Wide && random.chance(200);
        let range = if wide { self.range(random) } else { self.get(random) };
        DeleteRange {
            key: range.key,
            range_end: range.range_end,
            prev_kv: random.chance(300),
        }
    }

    /// Draws a read of one key at the current revision.
    fn get(&self, random: &mut Random) -> Range {
        Range {
            key: self.key(random),
            ..Range::default()
        }
    }

    /// Draws a range read, sometimes at an old revision.
    fn range(&self, random: &mut Random) -> Range {
        let range_end = match random.below(3) {
            0 => Bytes::from_static(b"\0"),
            _ => self.key(random),
        };
        Range {
            key: self.key(random),
            range_end,
            limit: if random.chance(300) {
                random.between(1, 3) as i64
            } else {
                0
            },
            revision: if random.chance(200) {
                random.between(1, 300) as i64
            } else {
                0
            },
            count_only: random.chance(100),
            keys_only: random.chance(100),
            sort_order: *random.pick(&[SortOrder::None, SortOrder::Ascend, SortOrder::Descend]),
            sort_target: *random.pick(&[SortTarget::Key, SortTarget::Mod]),
            ..Range::default()
        }
    }

    fn compare(&self, random: &mut Random) -> Compare {
        let number = random.below(4) as i64;
        let target = match random.below(4) {
            0 => CompareTarget::Version(number),
            1 => CompareTarget::Create(number * 20),
            2 => CompareTarget::Mod(number * 50),
            _ => {
                let op = OpId(random.below(300));
                CompareTarget::Value(value(op, self.len(op)))
            }
        };
        Compare {
            result: *random.pick(&[
                CompareResult::Equal,
                CompareResult::Greater,
                CompareResult::Less,
                CompareResult::NotEqual,
            ]),
            target,
            key: self.key(random),
            range_end: Bytes::new(),
        }
    }

    /// Draws a transaction that puts a key if it has a certain version, or a recently written value.
    fn compare_and_put(&self, random: &mut Random, op: OpId, len: u64) -> Txn {
        let put = self.put(random, op, len);
        let target = if random.chance(500) {
            CompareTarget::Version(random.below(3) as i64)
        } else {
            let earlier = OpId(op.0.saturating_sub(random.between(1, 20)));
            CompareTarget::Value(value(earlier, self.len(earlier)))
        };
        Txn {
            compare: vec![Compare {
                result: CompareResult::Equal,
                target,
                key: put.key.clone(),
                range_end: Bytes::new(),
            }],
            success: vec![Op::Put(put)],
            failure: Vec::new(),
        }
    }

    /// Draws a transaction that compares one or two keys, and then either writes two keys, or deletes and reads.
    fn txn(&self, random: &mut Random, op: OpId, len: u64) -> Txn {
        let compare = (0..random.between(1, 2)).map(|_| self.compare(random)).collect();
        let first = self.put(random, op, len);
        let mut success = vec![Op::Range(self.get(random)), Op::Put(first.clone())];
        let second = self.put(random, op, 8);
        if second.key != first.key {
            success.push(Op::Put(second));
        }
        success.push(Op::Range(self.range(random)));
        let mut failure = vec![Op::DeleteRange(self.delete(random)), Op::Range(self.get(random))];
        if random.chance(200) {
            failure.push(Op::Txn(Txn {
                compare: vec![self.compare(random)],
                success: vec![Op::Range(self.get(random))],
                failure: Vec::new(),
            }));
        }
        Txn {
            compare,
            success,
            failure,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use storage::machine::LogCommand;

    use storage::machine::{RequestLimits, validate, validate_range, validate_txn};

    use super::*;
    use test_common::random::RandomStream;

    #[test]
    fn all_generated_requests_are_valid() {
        let mut random = Random::new(1, RandomStream::Workload);
        let mut seen = HashSet::new();
        for kind in [WorkloadKind::SingleKey, WorkloadKind::Wide, WorkloadKind::Puts] {
            let mix = OperationMix {
                kind,
                keys: 5,
                txns: 300,
                deletes: 300,
                wide: 500,
                largest: 100,
                oversized: 0,
            };
            for number in 1..2000 {
                let Request::Command(payload) = mix.write(&mut random, OpId(number), 0) else {
                    panic!("a write is a command");
                };
                let Ok(LogCommand::Store(command)) = LogCommand::decode(&payload) else {
                    panic!("a write is a command of the store");
                };
                assert_eq!(validate(&command, RequestLimits::default()), Ok(()), "{command:?}");
                seen.insert(std::mem::discriminant(&command));
                let Request::Query(query) = mix.read(&mut random) else {
                    panic!("a read is a query");
                };
                match &*query {
                    Query::Range(range) => assert_eq!(validate_range(range), Ok(())),
                    Query::Txn(txn) => {
                        assert_eq!(validate_txn(txn, RequestLimits::default()), Ok(()));
                        assert!(txn.is_read_only());
                    }
                }
            }
        }
        assert_eq!(seen.len(), 4, "puts, deletions, transactions and compactions");
    }
}
