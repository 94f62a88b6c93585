//! # How long a write should take, and why one was slow
//!
//! Each node records on its own clock when it saw a proposal and its votes. [`explain`] joins these records. It
//! subtracts only times of the same node, so the clocks need not be synchronised:
//!
//! ```text
//! network = (vote received − proposal sent) − (vote sent − proposal received)
//! ```
//!
//! Time that exceeds the [`Expectation`] is attributed to a [`Cause`] only if there is evidence for it.
//!
//! | file | content |
//! |---|---|
//! | `evidence` | the input: what the nodes have recorded |
//! | `explanation`, `cause` | the output |
//! | `expectation` | the latency that the round trips and the quorum system predict |
//! | `round_trips`, `baseline` | remember the usual round trips and the usual leader |
//! | `critical_path` | divides a request into stages |
//! | `vote_path`, `network` | divide the path of one vote, and the time of a sequence of messages |
//! | `attribution` | sums the excess time by cause, and selects one |
//! | `persistence` | decides whether a cause persists |

mod attribution;
mod baseline;
mod cause;
mod critical_path;
mod evidence;
mod expectation;
mod explanation;
#[cfg(test)]
mod model;
mod network;
mod persistence;
mod round_trips;
#[cfg(test)]
mod tests;
mod vote_path;

pub use attribution::transfer_time;
pub use baseline::LatencyBaseline;
pub use cause::Cause;
pub use critical_path::explain;
pub use evidence::{Evidence, LinkSample, NodeRecord, Pause, ProposalRecord, Report, RequestRecord, SlotRecord};
pub use expectation::Expectation;
pub use explanation::{ExplainedWrite, Explanation, PersistentCause, Stage, StageKind, VoterPath};
pub use persistence::CauseHistory;
pub use round_trips::UsualRoundTrips;
