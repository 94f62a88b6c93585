//! Explains why a write was slow.

mod cause;
mod explanation;

pub use cause::Cause;
pub use explanation::{ExplainedWrite, Explanation, PersistentCause, Stage, StageKind, VoterPath};
