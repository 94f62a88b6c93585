//! A bounded model checker for two or three real replicas. It explores every order in which messages are delivered or
//! lost, timers fire, writes become durable and nodes crash.
//!
//! A seed of the simulator follows one execution of a large cluster; the explorer covers all executions of a small one.
//! Each node is the real `Replica` with a disk and a journal. In each state:
//!
//! - Any message may be delivered next, or never, so message loss needs no bound. A bounded number of messages are
//!   delivered twice.
//! - A node may campaign, repeatedly and against another candidate.
//! - A node's oldest write may become durable, however long ago it was issued.
//! - A node may crash, lose its unsynced writes and restart.
//!
//! After each step the explorer checks agreement, based on the votes that were ever durable, and the invariants that
//! imply agreement (I1 to I10 of the test plan; see `Property`).
//!
//! # Simplifications that keep the state space finite
//!
//! - All timeouts are zero and clocks do not advance, so every timer is always due and may or may not fire. Safety
//!   never depends on time, so this hides no violation. A leader counts as unhealthy (E3) from its first tick.
//! - A pre-vote (E1) and its replies are one step. A node never campaigns on the basis of a reply to an earlier
//!   pre-vote.
//! - Heartbeats and rejections are dropped, unless [`Bounds::courtesies`] is set. There are no forwarded commands and
//!   no reads: each leader has its own commands, one for every slot that is free when it is elected.
//! - There is only one configuration change, in which the last node replaces the first. Each new leader that does not
//!   know the change is asked for it, accepts every risk, and does not wait for lagging members (R5, R7).
//! - The state machine loses everything in a crash, and the journal is never trimmed, so snapshots and trimming are not
//!   explored.
//! - Once the crash budget is used up, nodes sync immediately. Any delay that the journal could cause, the network can
//!   cause too, including for a node's messages to itself.
//! - Obsolete messages are removed: a reply for a ballot that the receiver has abandoned for a higher one, a reply to a
//!   node that can no longer campaign, and a request with a ballot below a durable promise. The explorer first verifies
//!   that delivering the message has no effect. The message then stays obsolete because ballots are never reused and
//!   promises never decrease, both of which are checked (L1, I5).
//!
//! States are identified by 128-bit fingerprints. A node's transition is computed once for each pair of node state and
//! input, and so is the result of checking it.
//!
//! | module | content |
//! |---|---|
//! | `bounds` | the limits of an exploration |
//! | `node` | a replica with its disk and journal, and its observable events |
//! | `checker` | the properties |
//! | `state` | a global state, and the possible actions |
//! | `transitions` | the memoized transition function |
//! | `search` | the breadth-first search |
//! | `mutant_search` | finds a small instance that kills a mutant |
//! | `coverage` | the events that an exploration must reach to be meaningful |
//! | `transcript` | formats an execution as text |
//! | `fingerprint` | hashing and interning of states |

mod bounds;
mod checker;
mod coverage;
mod fingerprint;
mod mutant_search;
mod node;
mod search;
mod state;
mod transcript;
mod transitions;

pub use bounds::{Bounds, BoundsError};
pub use coverage::CoverageGoal;
pub use mutant_search::{MutantSearchResult, instances, search_mutant};
pub use search::{Exploration, SearchOutcome, explore};
