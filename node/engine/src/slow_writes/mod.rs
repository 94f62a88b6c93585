//! Records the path of each write, and has the slow ones explained by [`control::write_path`].
//!
//! ```text
//! drivers, journals ── marks ──▶ ring ──────────────────────┐
//! WriteTimer ── slow or sampled ──▶ queue ──▶ Round ── own and peers' timings ──▶ explanations ──▶ log, status, spans
//! ```
//!
//! The ring, the queue and the explanations belong to the node, so their size does not depend on the number of
//! keyspaces. `server` makes the calls of a [`Round`].
//!
//! | file | content |
//! |---|---|
//! | `recorder`, `marks` | note the messages of each slot, and find those of one write |
//! | `conditions` | the node's pauses, and the round trips and losses of its links |
//! | `timer`, `log_state` | measure a request, and compare it with its log's expectation |
//! | `queue` | limits the number of explanations |
//! | `round`, `messages` | collect the timings of some writes of one log |
//! | `outcomes` | keeps and logs the explanations |
//! | `store` | the handle to the node's parts |

mod conditions;
mod log_state;
mod marks;
mod messages;
mod outcomes;
mod queue;
mod recorder;
mod round;
mod store;
mod timer;

pub use messages::{TimingQuery, TimingReport};
pub use recorder::{PathRecorder, VoteRecorder};
pub use round::Round;
pub use store::{LogWrites, SampleObserver, SlowWrites};
pub use timer::WriteTimer;
