//! The request and the response with which nodes exchange timings. They hold only numbers.

use control::write_path::{NodeRecord, SlotRecord};
use serde::{Deserialize, Serialize};

/// Asks a member of a log for its part in some of the caller's writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimingQuery {
    /// The ID of the log.
    pub log: u64,
    /// The sequence number of each command, and its slot if it was chosen.
    pub writes: Vec<(u64, Option<u64>)>,
}

/// The response to a [`TimingQuery`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimingReport {
    /// The recent state of the responder.
    pub node: NodeRecord,
    /// Its part in each write, in the order of the query.
    pub writes: Vec<SlotRecord>,
}
