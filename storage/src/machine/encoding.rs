//! Decoding of a [`Command`] with bounded nesting, and without copies of its values.

use std::cell::{Cell, RefCell};

use bytes::Bytes;
use serde::{Deserialize, Deserializer};

use super::command::{Command, Put, Txn};
use super::log_command::{FIRST_FORMAT, Tag};
use super::tagged;

/// The maximum nesting depth of transactions in a decoded command. The validation before a command is proposed is
/// stricter, because each level of nesting counts against the limit on operations.
pub const MAX_DEPTH: usize = 256;

impl Command {
    /// Decodes a payload, or returns `None` if it is not exactly one command with the right format. The values of puts
    /// share the memory of `payload`.
    pub(super) fn decode_shared(payload: &Bytes) -> Option<Command> {
        if let Some(put) = Put::decode_fast(payload) {
            return Some(Command::Put(put));
        }
        PAYLOAD.set(payload.clone());
        let command = Command::decode_any(payload);
        PAYLOAD.take();
        command
    }

    fn decode_any(payload: &[u8]) -> Option<Command> {
        let (format, rest) = payload.split_first()?;
        tagged::decode(&[], rest).filter(|command: &Command| command.format() == *format)
    }
}

impl Put {
    /// A fast path that decodes the most common command: a small put without a lease. Returns `None` for any other
    /// payload, whether it is valid or not.
    fn decode_fast(payload: &Bytes) -> Option<Put> {
        let mut at = 2;
        let mut bytes = || {
            let mut len = 0;
            for shift in [0, 7, 14] {
                let byte = *payload.get(at)?;
                at += 1;
                len |= usize::from(byte & 0x7f) << shift;
                if byte & 0x80 == 0 {
                    if shift > 0 && byte == 0 {
                        return None;
                    }
                    let from = at;
                    at = from + len;
                    return (at <= payload.len()).then(|| payload.slice(from..at));
                }
            }
            None
        };
        if payload.get(..2)? != [FIRST_FORMAT, Tag::Put as u8] {
            return None;
        }
        let (key, value) = (bytes()?, bytes()?);
        let [0, flags @ ..] = &payload[at..] else { return None };
        let [prev_kv @ 0..=1, ignore_value @ 0..=1, ignore_lease @ 0..=1] = *flags else {
            return None;
        };
        Some(Put {
            key,
            value,
            lease: 0,
            prev_kv: prev_kv == 1,
            ignore_value: ignore_value == 1,
            ignore_lease: ignore_lease == 1,
        })
    }
}

thread_local! {
    static DEPTH: Cell<usize> = const { Cell::new(0) };
    /// The bytes that are being decoded.
    static PAYLOAD: RefCell<Bytes> = const { RefCell::new(Bytes::new()) };
}

/// Deserializes bytes as a slice of the payload instead of a copy, so that the state can locate a large value in the
/// journal.
pub(super) fn shared<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
    let bytes = <&[u8]>::deserialize(deserializer)?;
    Ok(
        PAYLOAD.with_borrow(|payload| match payload.as_ptr_range().contains(&bytes.as_ptr()) {
            true => payload.slice_ref(bytes),
            false => Bytes::copy_from_slice(bytes),
        }),
    )
}

/// Decodes a nested transaction, but refuses nesting that would exhaust the stack.
pub(super) fn nested<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Txn, D::Error> {
    struct DepthGuard;
    impl Drop for DepthGuard {
        fn drop(&mut self) {
            DEPTH.set(DEPTH.get() - 1);
        }
    }
    DEPTH.set(DEPTH.get() + 1);
    let _guard = DepthGuard;
    if DEPTH.get() > MAX_DEPTH {
        return Err(serde::de::Error::custom("transactions are nested too deeply"));
    }
    Txn::deserialize(deserializer)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::machine::{
        CommandDecodeError, Compact, Compare, CompareResult, CompareTarget, DeleteRange, FORMAT, GuardedCommand,
        KeyspaceChange, LeaseExpire, LeaseGrant, LeaseRevoke, LeaseTerm, LogCommand, Op, Range,
    };

    fn decode(payload: &[u8]) -> Result<LogCommand, CommandDecodeError> {
        LogCommand::decode(&Bytes::copy_from_slice(payload))
    }

    proptest! {
        /// The fast decoder gives the same results as the general one, and handles common puts.
        #[test]
        fn fast_and_general_decoders_agree(
            key: Vec<u8>,
            value in prop::collection::vec(any::<u8>(), 0..300),
            lease in prop::sample::select(vec![0i64, 0, 1, -7]),
            flags: (bool, bool, bool),
            damage: Option<(prop::sample::Index, u8)>,
        ) {
            let (prev_kv, ignore_value, ignore_lease) = flags;
            let put = Put { key: key.into(), value: value.into(), lease, prev_kv, ignore_value, ignore_lease };
            let mut payload = Command::Put(put).encode().to_vec();
            prop_assert_eq!(Put::decode_fast(&payload.clone().into()).is_some(), lease == 0);
            if let Some((at, byte)) = damage {
                let at = at.index(payload.len());
                payload[at] = byte;
            }
            prop_assert_eq!(Command::decode_shared(&payload.clone().into()), Command::decode_any(&payload));
        }
    }

    fn nest(depth: usize) -> Command {
        let mut txn = Txn::default();
        for _ in 0..depth {
            txn = Txn {
                success: vec![Op::Txn(txn)],
                ..Txn::default()
            };
        }
        Command::Txn(txn)
    }

    #[test]
    fn encoding_round_trips() {
        let txn = Txn {
            compare: vec![Compare {
                result: CompareResult::NotEqual,
                target: CompareTarget::Value("v".into()),
                key: "k".into(),
                range_end: "\0".into(),
            }],
            success: vec![
                Op::Put(Put {
                    key: "k".into(),
                    lease: -3,
                    ..Put::default()
                }),
                Op::Range(Range {
                    key: "a".into(),
                    limit: i64::MIN,
                    ..Range::default()
                }),
            ],
            failure: vec![Op::DeleteRange(DeleteRange {
                key: "x".into(),
                ..DeleteRange::default()
            })],
        };
        let compact = Command::Compact(Compact { revision: i64::MAX });
        let expire = Command::LeaseExpire(LeaseExpire {
            term: LeaseTerm { round: 4, leader: 2 },
            leases: vec![(i64::MIN, 7), (1, u64::MAX)],
        });
        for command in [
            Command::Txn(txn),
            nest(MAX_DEPTH),
            Command::Put(Put::default()),
            compact,
            expire,
            Command::LeaseGrant(LeaseGrant { id: -1, ttl: 5 }),
        ] {
            assert_eq!(LogCommand::decode(&command.encode()), Ok(LogCommand::Store(command)));
        }
    }

    #[test]
    fn malformed_commands_are_distinguished_from_newer_formats() {
        assert_eq!(decode(b""), Err(CommandDecodeError::Malformed));
        assert_eq!(decode(&[0, 0, 0]), Err(CommandDecodeError::Malformed));
        assert_eq!(decode(&[FIRST_FORMAT, 99]), Err(CommandDecodeError::Malformed));
        assert_eq!(decode(&[FORMAT + 1, 0]), Err(CommandDecodeError::Newer(FORMAT + 1)));
        // A build of format 1 stops at a compaction, so a compaction must not be written as format 1.
        let mut compact = Command::Compact(Compact { revision: 5 }).encode().to_vec();
        assert_eq!(compact, [2, 3, 10]);
        compact[0] = 1;
        assert_eq!(decode(&compact), Err(CommandDecodeError::Malformed));
        assert_eq!(decode(&[2, 0, 0, 0, 0, 0, 0, 0]), Err(CommandDecodeError::Malformed));
        // Likewise, a lease command must be written as format 3, so that a build of format 2 stops at it.
        assert_eq!(Command::LeaseRevoke(LeaseRevoke { id: 7 }).encode()[..], [3, 5, 14]);
        let guarded = |payload| Command::Guarded(GuardedCommand { auth: 1, payload }).encode();
        assert_eq!(guarded(Command::Put(Put::default()).encode())[0], 3);
        let newer = guarded(vec![FORMAT + 1, 0].into());
        assert_eq!(LogCommand::decode(&newer), Err(CommandDecodeError::Newer(FORMAT + 1)));
        let mut long = Command::Put(Put::default()).encode().to_vec();
        long.push(0);
        assert_eq!(decode(&long), Err(CommandDecodeError::Malformed), "bytes are left over");
    }

    #[test]
    fn deep_nesting_is_rejected_before_the_stack_overflows() {
        assert_eq!(
            LogCommand::decode(&nest(MAX_DEPTH + 1).encode()),
            Err(CommandDecodeError::Malformed)
        );
        assert!(
            LogCommand::decode(&nest(MAX_DEPTH).encode()).is_ok(),
            "a refusal leaves no trace"
        );
        // Two megabytes of nesting, written by hand: building it as a value would itself exhaust the stack.
        let mut hostile = vec![FIRST_FORMAT, 2];
        for _ in 0..500_000 {
            hostile.extend([0, 1, 3]);
        }
        assert_eq!(decode(&hostile), Err(CommandDecodeError::Malformed));
    }

    #[test]
    fn a_limit_counts_writes_of_keys_with_and_without_authentication() {
        use crate::machine::{Compact, DeleteRange, GuardedCommand, LeaseGrant, LeaseRevoke, LeaseTerm, Op};
        let put = Put {
            key: "k".into(),
            value: vec![7; 300].into(),
            ..Put::default()
        };
        let txn = Txn {
            success: vec![Op::Put(put.clone())],
            ..Txn::default()
        };
        for (command, counts) in [
            (Command::Put(put), true),
            (Command::DeleteRange(DeleteRange::default()), true),
            (Command::Txn(txn), true),
            (Command::Compact(Compact::default()), true),
            (Command::Txn(Txn::default()), false),
            (Command::LeaseGrant(LeaseGrant::default()), false),
            (Command::LeaseRevoke(LeaseRevoke::default()), false),
            (Command::LeaseTerm(LeaseTerm::default()), false),
            (Command::Keyspace(KeyspaceChange::Limit(None)), false),
        ] {
            let payload = command.encode();
            assert_eq!(Command::is_limited_write(&payload), counts, "{command:?}");
            let guarded = Command::Guarded(GuardedCommand { auth: 1000, payload }).encode();
            assert_eq!(Command::is_limited_write(&guarded), counts, "guarded {command:?}");
        }
    }
}
