//! Faults in simulation: a deterministic cluster of real replicas, faults, and checkers that see everything.
//!
//! One seed is one run, bit for bit: one thread, one queue of events ordered by (moment, sequence), random numbers in one
//! stream per concern, no map with a random order, no clock but the simulated one. A [`Plan`] has the decisions of a seed: the
//! cluster and its quorum system, options, weather, faults and load (swarm testing). [`run()`] plays it: first a
//! phase in which any fault may occur, then a calm in which a healed core must make progress.
//!
//! Simulated are the network, the disks, the clocks, the processes' lives and the clients; real are the `Replica` with
//! its recovery, the codec of messages, which every message goes through, and the key-value store with its commands.
//!
//! | module | content |
//! |---|---|
//! | `plan` | the decisions of a seed, and how a failed run is reduced |
//! | `world` | the simulated cluster: event loop, network, disks, clocks, state machines, clients |
//! | `judge` | the facts that no node can know, the properties, and the clients' histories judged by themselves ([`linearizable`]) |
//! | `run` | one seed from its plan to its summary or violation |
//! | [`random`] | random numbers that a seed repeats |
//! | [`explorer`] | every path through a small cluster, up to a bound |
//! | `scene` | the shortest way to the harm that a mutant does, played on the small cluster of the crate `stage` |
//! | `mutant` | nodes made wrong on purpose, which the checkers must kill: the catalogue, the matrix and the book |
//!
//! Not here: time limits, threads, real sockets or files (the node's tests have those), and any knowledge of how
//! the replica works inside. Checkers judge records, messages and answers against the rules of the protocol.

pub mod explorer;
mod judge;
mod mutant;
mod plan;
pub mod random;
mod run;
mod scene;
mod seat;
mod world;

pub use judge::checker::{Property, Violation};
pub use judge::coverage::{Counts, Fault, Sometimes, Step, Tally};
pub use judge::linearizable;
pub use mutant::{
    CATALOGUE, Chapter, Entry, Expected, Kill, MISSING, MUTANTS, Missing, Mutant, Recorded, Row, book, book_file,
    entries, record, recorded,
};
pub use paxos::MUTABLE;
pub use plan::reduction::Reduction;
pub use plan::shrink::{Shrunk, shrink};
pub use plan::swarm::Plan;
pub use run::{Failure, run, tell, transcribe};
pub use scene::{Played, Scene, Story, play};
pub use world::cluster::Summary;
