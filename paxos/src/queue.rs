//! The commands that wait at this node to be proposed or forwarded.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::mutant::{Mutant, mutated};
use crate::time::Time;
use crate::value::{Command, CommandId};

/// A command that waits to be proposed or forwarded.
#[derive(Clone, Hash, Debug)]
pub(crate) struct Queued {
    command: Command,
    since: Time,
    deadline: Time,
    /// X2: whether an earlier leader may have proposed the command.
    doubted: bool,
}

impl Queued {
    /// Wraps a command that has arrived at this node at `now`.
    pub(crate) fn new(command: Command, now: Time, deadline: Time) -> Queued {
        Queued {
            command,
            since: now,
            deadline,
            doubted: false,
        }
    }

    /// X2: marks the command as a retry, after the leader that received it was deposed.
    pub(crate) fn in_doubt(self) -> Queued {
        Queued {
            doubted: !mutated(Mutant::DoubtForgotten),
            ..self
        }
    }

    /// X2: returns whether the command may already be in the log, so that it must not be rejected.
    pub(crate) fn is_doubted(&self) -> bool {
        self.doubted
    }

    pub(crate) fn command(&self) -> &Command {
        &self.command
    }

    pub(crate) fn into_command(self) -> Command {
        self.command
    }

    pub(crate) fn id(&self) -> CommandId {
        self.command.id
    }

    /// Returns when the command arrived at this node.
    pub(crate) fn since(&self) -> Time {
        self.since
    }

    pub(crate) fn deadline(&self) -> Time {
        self.deadline
    }
}

/// Commands in order of arrival, with their size.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Queue {
    commands: VecDeque<Queued>,
    bytes: usize,
    /// The number of commands that an earlier leader may have proposed.
    doubted: usize,
}

impl Queue {
    pub(crate) fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.commands.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// X2: returns whether a command waits that an earlier leader may have proposed.
    pub(crate) fn has_doubted(&self) -> bool {
        self.doubted > 0
    }

    pub(crate) fn push(&mut self, queued: Queued) {
        self.bytes += queued.command.encoded_len();
        self.commands.push_back(queued);
    }

    /// Puts a command back, to be tried again before later ones.
    pub(crate) fn push_front(&mut self, queued: Queued) {
        self.bytes += queued.command.encoded_len();
        self.doubted += usize::from(queued.doubted);
        self.commands.push_front(queued);
    }

    /// Takes commands from the front, at least one, at most `max_bytes` if more than one.
    pub(crate) fn take(&mut self, max_bytes: usize) -> Vec<Queued> {
        let mut taken = Vec::new();
        let mut bytes = 0;
        while let Some(next) = self.commands.front() {
            bytes += next.command.encoded_len();
            if bytes > max_bytes && !taken.is_empty() {
                break;
            }
            self.bytes -= next.command.encoded_len();
            self.doubted -= usize::from(next.doubted);
            taken.extend(self.commands.pop_front());
        }
        taken
    }

    pub(crate) fn retain(&mut self, mut keep: impl FnMut(&Queued) -> bool) {
        let (bytes, doubted) = (&mut self.bytes, &mut self.doubted);
        self.commands.retain(|queued| {
            let stays = keep(queued);
            if !stays {
                *bytes -= queued.command.encoded_len();
                *doubted -= usize::from(queued.doubted);
            }
            stays
        });
    }
}
