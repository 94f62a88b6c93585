//! Every command that a client has submitted to a process, and its outcome.

use std::collections::BTreeMap;

use paxos::{Ballot, CommandId, RequestId, Slot};
use quorum::NodeId;
use storage::machine::reply::CommandResult;

use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, ensure};
use crate::world::workload::OpId;

/// The outcome of a command, as reported to its client.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub(crate) enum CommandOutcome {
    /// The client has no reply yet.
    Open,
    /// The command was definitely not applied.
    Refused,
    /// The command may or may not be applied.
    Unknown,
    /// The command was applied.
    Done,
}

/// Everything that is known about one command.
#[derive(Clone, Debug)]
pub(crate) struct CommandFacts {
    pub(crate) op: OpId,
    /// The digest of the command's payload.
    pub(crate) payload: u64,
    /// Whether the deadline had passed before the node processed the command.
    pub(crate) late: bool,
    /// Whether the node knows that the client has gone.
    pub(crate) is_cancelled: bool,
    pub(crate) outcome: CommandOutcome,
    /// The lowest ballot in which the command was proposed.
    pub(crate) proposed: Option<Ballot>,
    /// The ballots whose leaders returned the command to the node that forwarded it.
    pub(crate) returned: Vec<Ballot>,
    /// A slot in which the command is chosen.
    pub(crate) chosen: Option<Slot>,
    /// The slot in which the command takes effect (X1). It is set once all slots up to that slot are chosen.
    pub(crate) effect: Option<Slot>,
    /// The expected reply, known once all slots up to the command's slot are chosen.
    pub(crate) reply: Option<CommandResult>,
}

struct ProcessRequests {
    /// The commands, indexed by sequence number.
    commands: Vec<CommandFacts>,
    /// The number of requests that are not commands.
    non_commands: u64,
}

/// All commands, by process and sequence number. Processes are numbered from 1 in the order in which they start.
#[derive(Default)]
pub(crate) struct CommandRegistry {
    boots: Vec<ProcessRequests>,
    /// The positions in `boots`, by node and the process number that commands carry.
    positions: BTreeMap<(NodeId, u64), usize>,
}

impl CommandRegistry {
    /// Returns how many processes have started.
    pub(crate) fn processes(&self) -> u64 {
        self.boots.len() as u64
    }

    /// X4: checks that no earlier process of the node has submitted commands under this number.
    pub(crate) fn check_process_number(&self, host: NodeIndex, number: u64) -> CheckResult {
        let earlier = self.positions.get(&(host.node(), number));
        ensure!(
            earlier.is_none_or(|at| self.boots[*at].commands.is_empty()),
            ExactlyOnce,
            "{host} reuses process number {number}, so it takes earlier commands for its own"
        );
        Ok(())
    }

    /// Registers a new process whose commands carry `number`. Returns its position in the order of all starts.
    pub(crate) fn register_process(&mut self, host: NodeIndex, number: u64) -> u64 {
        self.positions.insert((host.node(), number), self.boots.len());
        self.boots.push(ProcessRequests {
            commands: Vec::new(),
            non_commands: 0,
        });
        self.boots.len() as u64
    }

    /// Registers the next request of a process and returns its ID. `command` is `None` for a read.
    pub(crate) fn register_request(&mut self, register_process: u64, command: Option<CommandFacts>) -> RequestId {
        let register_process = &mut self.boots[register_process as usize - 1];
        match command {
            Some(command) => {
                register_process.commands.push(command);
                RequestId(register_process.commands.len() as u64)
            }
            None => {
                register_process.non_commands += 1;
                RequestId::non_command(register_process.non_commands)
            }
        }
    }

    fn locate(&self, id: CommandId) -> Option<(usize, usize)> {
        let sequence = usize::try_from(id.sequence.checked_sub(1)?).ok()?;
        Some((*self.positions.get(&(id.origin, id.boot))?, sequence))
    }

    pub(crate) fn get(&self, id: CommandId) -> Option<&CommandFacts> {
        let (register_process, sequence) = self.locate(id)?;
        self.boots[register_process].commands.get(sequence)
    }

    pub(crate) fn get_mut(&mut self, id: CommandId) -> Option<&mut CommandFacts> {
        let (register_process, sequence) = self.locate(id)?;
        self.boots[register_process].commands.get_mut(sequence)
    }
}
