//! The errors of parsing and running commands.

use quorum::{ConfigurationErrors, SpecError};

use crate::commands::COMMANDS;

/// Why a command was not run.
#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    /// The command is not valid in the command language.
    #[error(transparent)]
    Malformed(#[from] ParseError),
    /// The command does not apply to the cluster's current state. A script fails on this error; a scenario skips the
    /// command.
    #[error(transparent)]
    Impossible(#[from] PreconditionError),
}

/// Why a command or a cluster setup is not valid.
#[derive(Debug, thiserror::Error)]
pub enum ParseError {
    /// No command has this name and these arguments.
    #[error("unknown command; the commands are:{}", COMMANDS)]
    UnknownCommand,
    /// The word is not the number of a node in the cluster.
    #[error("unknown node {0}")]
    UnknownNode(String),
    /// The word is not a number.
    #[error("{0} is not a number")]
    InvalidNumber(String),
    /// The duration has no unit.
    #[error("{0} needs a unit: ms or s")]
    MissingUnit(String),
    /// The word is not a link between two nodes.
    #[error("invalid link {0}; write it as A->B")]
    InvalidLink(String),
    /// A `change` command does not list the members.
    #[error("the members are missing; write it as: change N SYSTEM of MEMBERS")]
    MissingMembers,
    /// A `cluster` command does not give the number of nodes.
    #[error("the cluster size is missing; write it as: cluster 3 majority")]
    MissingSize,
    /// The quorum system cannot be parsed.
    #[error(transparent)]
    QuorumSystem(#[from] SpecError),
    /// The members and the quorum system are not a valid configuration.
    #[error(transparent)]
    Configuration(#[from] ConfigurationErrors),
}

/// Why a valid command does not apply to the cluster's current state.
#[derive(Debug, thiserror::Error)]
pub enum PreconditionError {
    /// The command needs a running node.
    #[error("node {0} is down")]
    NodeDown(u64),
    /// The command needs a stopped node.
    #[error("node {0} is already running")]
    NodeRunning(u64),
    /// The command needs a node that is not the leader.
    #[error("node {0} is already the leader")]
    AlreadyLeader(u64),
    /// `put-back` needs an earlier `copy`.
    #[error("node {0} has no saved copy of its disk")]
    NoDiskCopy(u64),
    /// No message in flight matches the command.
    #[error("no such message; the messages in flight are {in_flight:?}")]
    NoSuchMessage {
        /// Descriptions of the messages in flight.
        in_flight: Vec<String>,
    },
}
