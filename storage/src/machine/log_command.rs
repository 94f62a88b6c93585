//! The table of all commands in the log.
//!
//! A payload consists of a format, a tag, and the command's content in postcard encoding. The format is the oldest one
//! that has the command, so that an older build stops only at a command that it does not know.
//!
//! To add a kind of command, raise [`FORMAT`], add a row to the table, and apply it in `StateMachine::apply_command`.

use bytes::Bytes;

use super::access::AccessCommand;
use super::command::{Command, GuardedCommand};
use super::goal::GoalCommand;
use super::keyspaces::{DeletionCommand, KeyspaceChange, PlacementCommand};
use super::policy::PolicyCommand;
use super::recovery::RecoveryCommand;
use super::rollback::RollbackCommand;
use super::tagged;
use crate::encoding;

/// The newest command format that this build writes and reads.
pub const FORMAT: u8 = 9;

/// The format of the commands that all builds understand.
pub(super) const FIRST_FORMAT: u8 = 1;

/// Declares [`LogCommand`], and the encoding of every command.
macro_rules! commands {
    (
        store { $($store_tag:literal $store:ident { $($store_case:pat => $store_format:expr),+ })+ }
        administration {
            $($(#[$doc:meta])+ $tag:literal $name:ident($content:ty) { $($case:pat => $format:expr),+ })+
        }
        optional { $($(#[$optional_doc:meta])+ $payload:literal $optional:ident)+ }
    ) => {
        /// Any command in the log.
        #[derive(Clone, PartialEq, Eq, Debug)]
        pub enum LogCommand {
            /// A command that authentication, alarms and imports may reject, such as a client's write.
            Store(Command),
            $($(#[$doc])+ $name($content),)+
            $($(#[$optional_doc])+ $optional,)+
        }

        impl LogCommand {
            /// Returns the command as the payload of a log entry.
            #[must_use]
            pub fn encode(&self) -> Bytes {
                match self {
                    LogCommand::Store(command) => command.encode(),
                    $(LogCommand::$name(command) => command.encode(),)+
                    $(LogCommand::$optional => Bytes::from_static($payload),)+
                }
            }

            /// Decodes the payload of a log entry. The values of puts share its memory.
            ///
            /// # Errors
            /// Returns a [`CommandDecodeError`] if a newer build wrote the payload, or if it is invalid.
            pub fn decode(payload: &Bytes) -> Result<LogCommand, CommandDecodeError> {
                let command = match &payload[..] {
                    [format, ..] if *format > FORMAT => return Err(CommandDecodeError::Newer(*format)),
                    $([format, $tag, content @ ..] if [$($format),+].contains(format) => tagged::decode(&[], content)
                        .filter(|command: &$content| command.format() == *format)
                        .map(LogCommand::$name),)+
                    $($payload => Some(LogCommand::$optional),)+
                    _ => Command::decode_shared(payload).map(LogCommand::Store),
                };
                command.ok_or(CommandDecodeError::Malformed)
            }
        }

        /// The tag of a [`Command`].
        pub(super) enum Tag {
            $($store = $store_tag,)+
        }

        impl Tag {
            /// Returns the tag and the encoded content, if `payload` has the tag of a [`Command`].
            fn split(payload: &[u8]) -> Option<(Tag, &[u8])> {
                match payload {
                    $([_, $store_tag, content @ ..] => Some((Tag::$store, content)),)+
                    _ => None,
                }
            }
        }

        impl Command {
            /// Returns the command as the payload of a log entry.
            #[must_use]
            pub fn encode(&self) -> Bytes {
                let mut payload = Vec::with_capacity(self.size() + 16);
                let payload = match self {
                    $(Command::$store(content) => {
                        payload.extend([self.format(), $store_tag]);
                        encoding::append(payload, content)
                    })+
                };
                payload.into()
            }

            pub(super) fn format(&self) -> u8 {
                match self {
                    $($(Command::$store($store_case) => $store_format,)+)+
                }
            }
        }

        $(impl $content {
            /// Returns the command as the payload of a log entry.
            #[must_use]
            pub fn encode(&self) -> Bytes {
                tagged::encode(&[self.format(), $tag], self).into()
            }

            fn format(&self) -> u8 {
                match self {
                    $($case => $format,)+
                }
            }
        })+
    };
}

// Each row has the tag, the name, and the first format of each case of the content.
commands! {
    store {
        0  Put         { _ => FIRST_FORMAT }
        1  DeleteRange { _ => FIRST_FORMAT }
        2  Txn         { _ => FIRST_FORMAT }
        3  Compact     { _ => 2 }
        4  LeaseGrant  { _ => 3 }
        5  LeaseRevoke { _ => 3 }
        6  LeaseExpire { _ => 3 }
        7  LeaseTerm   { _ => 3 }
        8  Auth        { _ => 3 }
        // A build that cannot decode the inner command must stop.
        9  Guarded     { guarded => guarded.payload.first().map_or(3, |inner| (*inner).max(3)) }
        10 Alarm       { _ => 3 }
        11 Keyspace    { KeyspaceChange::Reads(_) | KeyspaceChange::Limit(_) => 5, _ => 4 }
        12 Copy        { _ => 5 }
        13 Leave       { _ => 5 }
    }
    // These tags are unique within each format.
    administration {
        /// Changes the survival goal.
        0x7f Goal(GoalCommand) { _ => 6 }
        /// Changes the placement of a keyspace.
        0x7e Placement(PlacementCommand) { _ => 6 }
        /// A step of a rollback.
        0x7f Rollback(RollbackCommand) { _ => 7 }
        /// Deletes or purges a keyspace.
        0x7e Deletion(DeletionCommand) { _ => 7 }
        /// Changes admin tokens or revoked certificates.
        0x7d Access(AccessCommand) { _ => 7 }
        /// Changes the size limit or the client CA requirement.
        0x7f Policy(PolicyCommand) { _ => 8 }
        /// Marks a recovery from a lost quorum.
        0x7e Recovery(RecoveryCommand) {
            RecoveryCommand::NoLoss | RecoveryCommand::PossibleLoss { .. } => 8,
            RecoveryCommand::SkipRevisions { .. } => RecoveryCommand::SKIP_FORMAT
        }
    }
    // These are whole payloads in format 0. A build that does not know one rejects it, and keeps running. So they must
    // not change the state.
    optional {
        /// Makes every replica hash its rows at the end of the command's slot.
        b"\0hash" Hash
    }
}

impl Command {
    /// Returns whether the command in `payload` counts against a keyspace's write rate limit: a put, a deletion, a
    /// compaction, or a transaction other than the canary's empty one. This reads only the first bytes, so it is cheap
    /// enough to call for every command on every node.
    #[must_use]
    pub fn is_limited_write(payload: &[u8]) -> bool {
        let is_write = |payload: &[u8]| match Tag::split(payload) {
            Some((Tag::Txn, [0, 0, 0])) => false,
            Some((Tag::Put | Tag::DeleteRange | Tag::Txn | Tag::Compact, _)) => true,
            _ => false,
        };
        match Tag::split(payload) {
            Some((Tag::Guarded, rest)) => {
                postcard::from_bytes::<(u64, &[u8])>(rest).is_ok_and(|(_, inner)| is_write(inner))
            }
            _ => is_write(payload),
        }
    }
}

impl GuardedCommand {
    /// Decodes the inner command. Returns `None` if it is malformed, or not a [`Command`].
    #[must_use]
    pub fn command(&self) -> Option<Command> {
        Command::decode_shared(&self.payload)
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

#[cfg(test)]
mod tests;
