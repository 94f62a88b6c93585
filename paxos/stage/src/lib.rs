//! A few real replicas in memory. No message, clock, disk or state machine moves unless a command says so.
//!
//! One language of [`COMMANDS`] drives the [`Cluster`], which notes each [`Step`] of its nodes. Two kinds of files are written in it:
//!
//! - A *script* in `paxos/tests/scripts/` shows a rule at work. Below each command stands the transcript of its steps.
//! - A *scene* in `simulator/scenes/` shows the harm of a broken rule. The simulator finds and shrinks scenes, and draws their steps.
//!
//! | module | content |
//! |---|---|
//! | `commands` | the language |
//! | `setup` | the first command: members, quorum system and options |
//! | `cluster` | the nodes and their lives |
//! | `driver` | feeds a replica, and performs its outputs |
//! | `network`, `clocks`, `disk`, `snapshots`, `clients` | the surroundings of a replica |
//! | `judge` | the properties, judged from disks, state machines and clients alone |
//! | `step`, `transcript` | what the nodes did: as values, and as the lines of a script |
//! | `words` | nodes, ballots, values and messages in words, for every reader |
//!
//! Not here: random numbers, the key-value store, and damaged disks. The simulator has those.

mod clients;
mod clocks;
mod cluster;
mod commands;
mod disk;
mod driver;
mod judge;
mod network;
mod setup;
mod snapshots;
mod step;
mod transcript;
mod words;

pub use cluster::{Cluster, Node, reassurance};
pub use commands::{COMMANDS, Fault};
pub use disk::Disk;
pub use driver::Flaw;
pub use judge::{Harm, Judge};
pub use setup::{Setup, successor};
pub use step::Step;
pub use words::{Words, list};
