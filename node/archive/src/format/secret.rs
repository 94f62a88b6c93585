//! Keeps the key that signs tokens out of segments.
//!
//! Only the command that enables authentication contains the key. It is archived with the sealed key that a backup file
//! has. Neither the keys and values nor the digest of a state depend on the signing key, so a replay stays exact.

use bytes::Bytes;
use paxos::{Batch, Value};
use storage::machine::auth::{AuthChange, seal_secret};
use storage::machine::{Command, GuardedCommand, LogCommand};

/// Returns `value` with its signing keys sealed, or `None` if it contains none.
pub(super) fn seal_value(value: &Value) -> Option<Value> {
    let Value::Commands(batch) = value else { return None };
    if !batch.iter().any(|command| seal_payload(&command.payload).is_some()) {
        return None;
    }
    let sealed = batch.iter().map(|command| paxos::Command {
        id: command.id,
        payload: seal_payload(&command.payload).unwrap_or(command.payload),
    });
    Some(Value::Commands(Batch::pack(&sealed.collect::<Vec<_>>())))
}

fn seal_payload(payload: &Bytes) -> Option<Bytes> {
    // This avoids decoding the most common commands.
    if Command::is_limited_write(payload) {
        return None;
    }
    let Ok(LogCommand::Store(command)) = LogCommand::decode(payload) else {
        return None;
    };
    let sealed = match command {
        Command::Guarded(guarded) => Command::Guarded(GuardedCommand {
            payload: seal_command(guarded.command()?)?.encode(),
            ..guarded
        }),
        command => seal_command(command)?,
    };
    Some(sealed.encode())
}

fn seal_command(command: Command) -> Option<Command> {
    let Command::Auth(AuthChange::Enable { secret }) = command else {
        return None;
    };
    let secret = seal_secret(&secret, backup::seal).into();
    Some(Command::Auth(AuthChange::Enable { secret }))
}
