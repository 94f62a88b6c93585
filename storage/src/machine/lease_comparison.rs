//! U15: evaluates "no key of this range has this lease" from the keys of the lease, without reading the range.
//!
//! A [`LeaseCondition`](super::auth::LeaseCondition) makes that comparison for nearly the whole store. The result must
//! equal that of a scan, which is how every other comparison is evaluated.

use bytes::Bytes;

use super::apply::StateMachine;
use super::command::{Compare, CompareResult, CompareTarget};
use super::span::KeySpan;
use crate::tables::{RowFinder, Tables, TablesError};

impl Compare {
    /// Returns the lease, if the comparison holds exactly when no key of its range is attached to that lease.
    pub(super) fn excluded_lease(&self) -> Option<i64> {
        match (self.result, &self.target) {
            (CompareResult::NotEqual, &CompareTarget::Lease(id)) if id != 0 && !self.range_end.is_empty() => Some(id),
            _ => None,
        }
    }
}

impl<T: Tables> StateMachine<T> {
    /// Returns whether a key in the range of `compare` is attached to the lease.
    pub(super) fn has_attached_key(
        &mut self,
        id: i64,
        compare: &Compare,
        finder: &mut RowFinder<'_>,
    ) -> Result<bool, TablesError> {
        let span = KeySpan::new(&compare.key, &compare.range_end);
        let end = matches!(span, KeySpan::Between(..)).then_some(&compare.range_end[..]);
        let mut from = compare.key.clone();
        while span.contains(&from)
            && let Some(key) = self.leases.first_candidate(id, &from, end, self.tables())?
        {
            if self.head(&key, finder)?.is_some_and(|head| head.lease == id) {
                return Ok(true);
            }
            from = Bytes::from([&key[..], &[0]].concat());
        }
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

    use paxos::{Batch, Command as Logged, CommandId, Entry, Value};
    use quorum::NodeId;

    use super::*;
    use crate::machine::mutant::{StorageMutant, assert_killed};
    use crate::machine::reply::{CommandResult, Reply};
    use crate::machine::{Command, DeleteRange, LeaseGrant, LeaseRevoke, Op, OpResult, Put, Range, Txn};
    use crate::tables::MemoryTables;

    const KEYS: [&str; 6] = ["\0", "a", "a\0", "b", "c", "d"];

    /// Draws a command, and the lease that it names. A transaction also reads the range that it compares.
    fn draw(seed: usize) -> (Command, i64) {
        let [key, range_end, id, kind, ..] = BuildHasherDefault::<DefaultHasher>::new().hash_one(seed).to_le_bytes();
        let [key, range_end] = [key, range_end].map(|index| Bytes::from(KEYS[usize::from(index) % KEYS.len()]));
        let id = [1, 2, -1][usize::from(id) % 3];
        let command = match kind % 12 {
            0 | 1 => Command::LeaseGrant(LeaseGrant { id, ttl: 9 }),
            2 => Command::LeaseRevoke(LeaseRevoke { id }),
            3 => Command::DeleteRange(DeleteRange {
                key,
                range_end,
                prev_kv: false,
            }),
            kind @ 4..8 => Command::Put(Put {
                key,
                lease: if kind == 4 { 0 } else { id },
                ..Put::default()
            }),
            _ => {
                let read = vec![Op::Range(Range {
                    key: key.clone(),
                    range_end: range_end.clone(),
                    ..Range::default()
                })];
                let compare = Compare {
                    result: CompareResult::NotEqual,
                    target: CompareTarget::Lease(id),
                    key,
                    range_end,
                };
                Command::Txn(Txn {
                    compare: vec![compare],
                    success: read.clone(),
                    failure: read,
                })
            }
        };
        (command, id)
    }

    /// Applies several commands per entry, so that some attachments are in the tables and some are pending.
    fn compare_with_scans() {
        let mut machine = StateMachine::open(MemoryTables::new(), 0).unwrap();
        let mut leases = Vec::new();
        for _ in 0..500 {
            let commands = (0..8).map(|_| {
                let (command, lease) = draw(leases.len());
                leases.push(lease);
                let (origin, boot, sequence) = (NodeId(1), 1, leases.len() as u64);
                let id = CommandId { origin, boot, sequence };
                let payload = command.encode();
                Logged { id, payload }
            });
            let value = Value::Commands(Batch::pack(&commands.collect::<Vec<_>>()));
            let slot = machine.progress().applied.next();
            let check = |id: CommandId, applied: CommandResult| {
                if let Ok(Reply::Txn(reply)) = applied.result
                    && let OpResult::Range(found) = &reply.responses[0].result
                {
                    let lease = leases[id.sequence as usize - 1];
                    let expected = found.kvs.iter().all(|found| found.lease != lease);
                    assert_eq!(reply.succeeded, expected, "a scan differs for lease {lease}: {found:?}");
                }
            };
            machine
                .apply_entries(&[Entry { slot, value }], |_| true, check)
                .unwrap();
        }
    }

    #[test]
    fn the_keys_of_a_lease_give_the_same_result_as_a_scan() {
        assert_killed(&[(StorageMutant::AttachmentMissed, compare_with_scans, "a scan differs")]);
    }
}
