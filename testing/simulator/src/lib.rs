//! Deterministic simulation of a cluster of real replicas, with fault injection and checkers that see every event.
//!
//! A seed determines a run exactly. The simulator has one thread, one event queue ordered by (time, sequence number),
//! and a separate random stream for each subsystem. It uses no randomly ordered map and no real clock. A [`Plan`] holds
//! everything that is generated from the seed: the cluster, its quorum system and options, the network profile, the
//! faults and the workload (swarm testing). [`run()`] executes a plan in two phases. In the fault phase, any fault may
//! occur. In the recovery phase, the faults of a subset of the nodes are repaired, and that subset must make progress.
//!
//! The network, disks, clocks, process lifecycles and clients are simulated. The `Replica` and its recovery, the codec
//! that every message passes through, and the key-value store are the real code.
//!
//! | module | content |
//! |---|---|
//! | `plan` | everything that is drawn from a seed, and the shrinking of failed runs |
//! | `world` | the simulated cluster: event loop, network, disks, clocks, state machines, clients |
//! | `verification` | the global facts, the properties, and the black-box check of histories ([`test_common::linearizable`]) |
//! | `run` | executes a plan, and returns its summary or violation |
//! | `search` | the coverage-guided search over transitions |
//! | [`explorer`] | a bounded model checker for small clusters |
//! | `scenario` | the shortest script with which a mutant violates a property, run on the `stage` crate's cluster |
//! | `mutant` | deliberate bugs that the checkers must detect: their catalogue, test matrix and documentation |
//!
//! The simulator does not test timing, threads, real sockets or files; the node's tests do. It also knows nothing of
//! the replica's internals: the checkers compare only records, messages and replies with the rules of the protocol.

pub mod explorer;
mod mutant;
mod node_index;
mod plan;
mod run;
mod scenario;
mod search;
mod verification;
mod world;

pub use mutant::{
    BUGS_WITHOUT_MUTANTS, BugWithoutMutant, CATALOGUE, CatalogueEntry, CatalogueError, Chapter, ExpectedResult,
    MUTANTS, Mutant, MutantKill, MutantResult, RecordedKill, book, entries, page, page_file, record, recorded,
    transition_entries,
};
pub use paxos::MUTANTS_ENABLED;
pub use plan::keyspaces::ControlFeature;
pub use plan::reduction::{ParseReductionError, Reduction};
pub use plan::shrink::{ShrunkFailure, shrink};
pub use plan::swarm::Plan;
pub use plan::transitions::{Branch, ParseBranchError};
pub use run::{RunFailure, TraceContent, run, run_traced, to_tla_trace};
pub use scenario::{ParseScenarioError, ParseSketchError, Scenario, ScenarioResult, Transcript, play};
pub use search::{Schedule, TransitionSearch};
pub use verification::checker::{Property, Violation};
pub use verification::coverage::{Counts, CoveragePoint, CrashPoint, Fault, RunCounters};
pub use world::cluster::RunSummary;
