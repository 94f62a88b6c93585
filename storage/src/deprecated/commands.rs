//! The decoders and exhaustive replies of release 0.5, as adapters to [`LogCommand`] and [`reply`].

#![allow(missing_docs, reason = "each item names its documented replacement")]

use bytes::Bytes;
use paxos::{CommandId, Entry};

use crate::machine::{
    AccessCommand, ApplyError, Command, CommandDecodeError, CopyProgress, DeleteRangeReply, DeletionCommand,
    GoalCommand, Keyspace, KvError, LogCommand, MirrorRejection, PlacementCommand, PolicyCommand, PutReply,
    RecoveryCommand, Revision, RollbackCommand, StateMachine, TxnReply, reply,
};
use crate::tables::Tables;

#[deprecated(note = "use `LogCommand::Hash`")]
pub const HASH_COMMAND: &[u8] = b"\0hash";

impl Command {
    #[deprecated(note = "use `LogCommand::decode`")]
    pub fn decode(payload: &Bytes) -> Result<Command, CommandDecodeError> {
        match LogCommand::decode(payload)? {
            LogCommand::Store(command) => Ok(command),
            _ => Err(CommandDecodeError::Malformed),
        }
    }
}

macro_rules! decoders {
    ($($name:ident($content:ty))+) => {$(
        impl $content {
            #[deprecated(note = "use `LogCommand::decode`")]
            #[must_use]
            pub fn decode(payload: &[u8]) -> Option<$content> {
                match LogCommand::decode(&Bytes::copy_from_slice(payload)) {
                    Ok(LogCommand::$name(command)) => Some(command),
                    _ => None,
                }
            }
        }
    )+};
}
decoders! {
    Goal(GoalCommand)
    Placement(PlacementCommand)
    Rollback(RollbackCommand)
    Deletion(DeletionCommand)
    Access(AccessCommand)
    Policy(PolicyCommand)
    Recovery(RecoveryCommand)
}

impl AccessCommand {
    #[deprecated(note = "match `reply::Reply::Access`")]
    #[must_use]
    pub fn took_effect(reply: &Reply) -> bool {
        matches!(reply, Reply::Leave { changed: true })
    }
}

impl PolicyCommand {
    #[deprecated(note = "match `reply::Reply::Policy`")]
    #[must_use]
    pub fn took_effect(reply: &Reply) -> bool {
        matches!(reply, Reply::Leave { changed: true })
    }
}

#[deprecated(note = "use `reply::CommandResult`")]
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommandResult {
    pub revision: Revision,
    pub result: Result<Reply, KvError>,
}

#[deprecated(note = "use `reply::Reply`")]
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reply {
    Put(PutReply),
    DeleteRange(DeleteRangeReply),
    Txn(TxnReply),
    Compact,
    LeaseGrant { id: i64, ttl: i64 },
    LeaseRevoke,
    LeaseExpire { ended: u64 },
    LeaseTerm,
    Auth,
    Alarm { changed: bool },
    Keyspace(Option<Box<Keyspace>>),
    Copy(Box<CopyProgress>),
    Objection(MirrorRejection),
    Leave { changed: bool },
}

impl From<reply::Reply> for Reply {
    fn from(reply: reply::Reply) -> Self {
        match reply {
            reply::Reply::Put(value) => Self::Put(value),
            reply::Reply::DeleteRange(value) => Self::DeleteRange(value),
            reply::Reply::Txn(value) => Self::Txn(value),
            reply::Reply::Compact => Self::Compact,
            reply::Reply::LeaseGrant { id, ttl } => Self::LeaseGrant { id, ttl },
            reply::Reply::LeaseRevoke => Self::LeaseRevoke,
            reply::Reply::LeaseExpire { ended } => Self::LeaseExpire { ended },
            reply::Reply::LeaseTerm => Self::LeaseTerm,
            reply::Reply::Auth => Self::Auth,
            reply::Reply::Alarm { changed } => Self::Alarm { changed },
            reply::Reply::Keyspace(value) => Self::Keyspace(value),
            reply::Reply::Copy(value) => Self::Copy(value),
            reply::Reply::MirrorRejected(value) => Self::Objection(value),
            reply::Reply::Permit { changed } | reply::Reply::Access { changed } | reply::Reply::Policy { changed } => {
                Self::Leave { changed }
            }
            reply::Reply::Done => Self::Keyspace(None),
        }
    }
}

impl<T: Tables> StateMachine<T> {
    #[deprecated(note = "use `apply_entries`")]
    pub fn apply<'e>(
        &mut self,
        entries: impl IntoIterator<Item = &'e Entry>,
        wanted: impl Fn(CommandId) -> bool,
        mut answer: impl FnMut(CommandId, CommandResult),
    ) -> Result<(), ApplyError> {
        self.apply_entries(entries, wanted, |id, reply::CommandResult { revision, result }| {
            let result = result.map(Reply::from);
            answer(id, CommandResult { revision, result });
        })
    }
}
