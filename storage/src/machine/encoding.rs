//! The encoding of commands in the log.

use std::cell::{Cell, RefCell};

use bytes::Bytes;
use serde::{Deserialize, Deserializer};

use super::command::{Command, Put, Txn};
use super::keyspaces::KeyspaceChange;

/// The newest command format that this build writes and reads. The first byte of every payload is the oldest format
/// that supports its command, so that an older build stops only at a command that it does not know. Format 6 has only
/// the [`GoalCommand`](super::GoalCommand) and the [`PlacementCommand`](super::PlacementCommand), and format 7 only
/// the [`RollbackCommand`](super::RollbackCommand), the [`DeletionCommand`](super::DeletionCommand) and the
/// [`AccessCommand`](super::AccessCommand). Format 8 has only the [`PolicyCommand`](super::PolicyCommand) and
/// the [`RecoveryCommand`](super::RecoveryCommand), to which format 9 adds a variant.
pub const FORMAT: u8 = 9;

/// The format of the commands that all builds understand: puts, deletions and transactions.
const FORMAT_1: u8 = 1;

// The second byte of a payload: the index of the command's variant.
const PUT_TAG: u8 = 0;
const DELETE_TAG: u8 = 1;
const TXN_TAG: u8 = 2;
const COMPACT_TAG: u8 = 3;
const GUARDED_TAG: u8 = 9;

/// The maximum nesting depth of transactions in a decoded command. The validation before a command is proposed is
/// stricter, because each level of nesting counts against the limit on operations.
pub const MAX_DEPTH: usize = 256;

impl Command {
    /// Returns the command as the payload of a log entry.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut payload = Vec::with_capacity(self.size() + 16);
        payload.push(self.format());
        postcard::to_extend(self, payload)
            .expect("writing to a vector does not fail")
            .into()
    }

    /// Decodes the output of [`Command::encode`]. The values of puts share the memory of `payload`.
    ///
    /// # Errors
    /// Returns [`CommandDecodeError::Newer`] if a newer build wrote it, [`CommandDecodeError::Malformed`] if it is invalid.
    pub fn decode(payload: &Bytes) -> Result<Command, CommandDecodeError> {
        match Put::decode_fast(payload) {
            Some(put) => Ok(Command::Put(put)),
            None => {
                PAYLOAD.set(payload.clone());
                let command = Command::decode_any(payload);
                PAYLOAD.take();
                command
            }
        }
    }

    /// Returns whether the command in `payload` counts against a keyspace's write rate limit: a put, a deletion, a
    /// compaction, or a transaction other than the canary's empty one. This reads only the first bytes, so it is cheap
    /// enough to call for every command on every node.
    #[must_use]
    pub fn is_limited_write(payload: &[u8]) -> bool {
        let is_write = |payload: &[u8]| match payload {
            [_, TXN_TAG, 0, 0, 0] => false,
            [_, PUT_TAG | DELETE_TAG | TXN_TAG | COMPACT_TAG, ..] => true,
            _ => false,
        };
        match payload {
            [_, GUARDED_TAG, rest @ ..] => {
                postcard::from_bytes::<(u64, &[u8])>(rest).is_ok_and(|(_, inner)| is_write(inner))
            }
            _ => is_write(payload),
        }
    }

    fn decode_any(payload: &[u8]) -> Result<Command, CommandDecodeError> {
        match payload {
            [format @ FORMAT_1..=FORMAT, rest @ ..] => match postcard::take_from_bytes::<Command>(rest) {
                Ok((command, [])) if command.format() == *format => Ok(command),
                _ => Err(CommandDecodeError::Malformed),
            },
            [0, ..] | [] => Err(CommandDecodeError::Malformed),
            [newer, ..] => Err(CommandDecodeError::Newer(*newer)),
        }
    }

    /// Returns the oldest format that has this command.
    fn format(&self) -> u8 {
        match self {
            Command::Put(_) | Command::DeleteRange(_) | Command::Txn(_) => FORMAT_1,
            Command::Compact(_) => 2,
            Command::LeaseGrant(_)
            | Command::LeaseRevoke(_)
            | Command::LeaseExpire(_)
            | Command::LeaseTerm(_)
            | Command::Auth(_)
            | Command::Alarm(_) => 3,
            Command::Leave(_) => 5,
            // Use at least the inner command's format, so that a build that cannot decode the inner command stops.
            Command::Guarded(guarded) => guarded.payload.first().map_or(3, |format| (*format).max(3)),
            Command::Keyspace(KeyspaceChange::Reads(_) | KeyspaceChange::Limit(_)) | Command::Copy(_) => 5,
            Command::Keyspace(_) => 4,
        }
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
        if payload.get(..2)? != [FORMAT_1, 0] {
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

/// A payload cannot be decoded as a command of this build.
#[derive(Copy, Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CommandDecodeError {
    /// A newer build wrote the payload. The node must stop, because skipping the command would make its state diverge
    /// from its peers'.
    #[error("the command is in format {0}, and this build reads formats up to {FORMAT}: a newer build proposed it")]
    Newer(u8),
    /// The payload is invalid. Every node gets the same result.
    #[error("the bytes are not a command")]
    Malformed,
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
        Compact, Compare, CompareResult, CompareTarget, DeleteRange, GuardedCommand, LeaseExpire, LeaseGrant,
        LeaseRevoke, LeaseTerm, Op, Range,
    };

    fn decode(payload: &[u8]) -> Result<Command, CommandDecodeError> {
        Command::decode(&Bytes::copy_from_slice(payload))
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
            prop_assert_eq!(decode(&payload), Command::decode_any(&payload));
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
            assert_eq!(Command::decode(&command.encode()), Ok(command));
        }
    }

    #[test]
    fn malformed_commands_are_distinguished_from_newer_formats() {
        assert_eq!(decode(b""), Err(CommandDecodeError::Malformed));
        assert_eq!(decode(&[0, 0, 0]), Err(CommandDecodeError::Malformed));
        assert_eq!(decode(&[FORMAT_1, 99]), Err(CommandDecodeError::Malformed));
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
        assert_eq!(Command::decode(&newer), Err(CommandDecodeError::Newer(FORMAT + 1)));
        let mut long = Command::Put(Put::default()).encode().to_vec();
        long.push(0);
        assert_eq!(decode(&long), Err(CommandDecodeError::Malformed), "bytes are left over");
    }

    #[test]
    fn deep_nesting_is_rejected_before_the_stack_overflows() {
        assert_eq!(
            Command::decode(&nest(MAX_DEPTH + 1).encode()),
            Err(CommandDecodeError::Malformed)
        );
        assert!(
            Command::decode(&nest(MAX_DEPTH).encode()).is_ok(),
            "a refusal leaves no trace"
        );
        // Two megabytes of nesting, written by hand: building it as a value would itself exhaust the stack.
        let mut hostile = vec![FORMAT_1, 2];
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
