//! The commands that wait at this node to be proposed or forwarded.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use quorum::NodeId;

use crate::mutant::{Mutant, mutated};
use crate::time::Time;
use crate::value::{Command, CommandId};

/// A command that waits to be proposed or forwarded.
#[derive(Clone, Hash, Debug)]
pub(crate) struct QueuedCommand {
    command: Command,
    since: Time,
    deadline: Time,
    /// X2: whether an earlier leader may have proposed the command.
    may_be_proposed: bool,
}

impl QueuedCommand {
    /// Wraps a command that has arrived at this node at `now`.
    pub(crate) fn new(command: Command, now: Time, deadline: Time) -> QueuedCommand {
        QueuedCommand {
            command,
            since: now,
            deadline,
            may_be_proposed: false,
        }
    }

    /// X2: marks the command as a retry, after the leader that received it was deposed.
    pub(crate) fn into_retry(self) -> QueuedCommand {
        QueuedCommand {
            may_be_proposed: !mutated(Mutant::DoubtForgotten),
            ..self
        }
    }

    /// X2: returns whether the command may already be in the log, so that it must not be rejected.
    pub(crate) fn may_be_proposed(&self) -> bool {
        self.may_be_proposed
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
pub(crate) struct CommandQueue {
    commands: VecDeque<QueuedCommand>,
    bytes: usize,
    /// The number of commands that an earlier leader may have proposed.
    retries: usize,
}

impl CommandQueue {
    pub(crate) fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.commands.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// X2: returns whether the queue contains a command that an earlier leader may have proposed.
    pub(crate) fn has_retries(&self) -> bool {
        self.retries > 0
    }

    pub(crate) fn has_command_from(&self, origin: NodeId) -> bool {
        self.commands.iter().any(|queued| queued.id().origin == origin)
    }

    pub(crate) fn push(&mut self, queued: QueuedCommand) {
        assert!(
            !queued.may_be_proposed,
            "X2: the retry {:?} is queued as a new command",
            queued.id()
        );

        self.bytes += queued.command.encoded_len();
        self.commands.push_back(queued);
    }

    /// Puts a command back, to be tried again before later ones.
    pub(crate) fn push_front(&mut self, queued: QueuedCommand) {
        self.bytes += queued.command.encoded_len();
        self.retries += usize::from(queued.may_be_proposed);
        self.commands.push_front(queued);
    }

    /// Dequeues commands up to a total of `max_bytes`. The first command is taken even if it is larger.
    pub(crate) fn take(&mut self, max_bytes: usize) -> Vec<QueuedCommand> {
        let mut taken = Vec::new();
        let mut bytes = 0;
        while let Some(next) = self.commands.front() {
            bytes += next.command.encoded_len();
            if bytes > max_bytes && !taken.is_empty() {
                break;
            }

            self.bytes -= next.command.encoded_len();
            self.retries -= usize::from(next.may_be_proposed);
            taken.extend(self.commands.pop_front());
        }

        assert!(
            !self.is_empty() || (self.bytes == 0 && self.retries == 0),
            "an empty queue counts {} bytes and {} retries",
            self.bytes,
            self.retries
        );
        taken
    }

    /// X2: dequeues the commands that an earlier leader may have proposed.
    pub(crate) fn take_retries(&mut self) -> Vec<QueuedCommand> {
        let retries = self.commands.iter().filter(|queued| queued.may_be_proposed);
        let retries = retries.cloned().collect();
        self.retain(|queued| !queued.may_be_proposed);
        retries
    }

    pub(crate) fn retain(&mut self, mut keep: impl FnMut(&QueuedCommand) -> bool) {
        let bytes = &mut self.bytes;
        let retries = &mut self.retries;
        self.commands.retain(|queued| {
            let is_kept = keep(queued);
            if !is_kept {
                *bytes -= queued.command.encoded_len();
                *retries -= usize::from(queued.may_be_proposed);
            }
            is_kept
        });
    }
}
