//! An in-memory cluster of real replicas. Messages, clocks, disks and state machines advance only on command.
//!
//! The [`COMMANDS`] drive a [`Cluster`], which records each [`Step`] of its nodes. Two kinds of files use this command
//! language:
//!
//! - A *script* in `paxos/tests/scripts/` demonstrates a rule. Each command is followed by the transcript of its steps.
//! - A *scenario* in `testing/simulator/scenes/` shows the consequence of a broken rule. The simulator finds and shrinks
//!   scenarios, and draws their steps.
//!
//! | module | content |
//! |---|---|
//! | `commands` | the command language |
//! | `setup` | the first command: members, quorum system and options |
//! | `cluster` | starting, crashing and restarting nodes |
//! | `driver` | feeds a replica, and performs its outputs |
//! | `network`, `clocks`, `disk`, `snapshots`, `clients` | the environment of a replica |
//! | `checker` | the invariants, checked only from disks, state machines and clients |
//! | `step`, `transcript` | what the nodes did: as values, and as the lines of a script |
//! | `notation` | descriptions of nodes, ballots, values and messages |
//!
//! Random faults, the key-value store and damaged disks are left to the simulator.

mod checker;
mod clients;
mod clocks;
mod cluster;
mod commands;
mod disk;
mod driver;
mod error;
mod network;
mod notation;
mod setup;
mod snapshots;
mod step;
mod transcript;

pub use checker::{Invariant, InvariantChecker};
pub use cluster::{Cluster, Node, watermark_confirmation};
pub use commands::COMMANDS;
pub use disk::Disk;
pub use driver::DriverMutant;
pub use error::{CommandError, ParseError, PreconditionError};
pub use notation::{Notation, format_list};
pub use setup::{ClusterSetup, next_configuration};
pub use step::Step;
