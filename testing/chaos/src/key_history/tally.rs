//! Statistics of the key-value operations.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use crate::wire::KvOutcome;

/// Counts of operations and keys.
#[derive(Clone, Debug, Default)]
pub(crate) struct OperationStats {
    /// The outcomes, by kind of operation.
    pub(crate) operations: BTreeMap<&'static str, OutcomeCounts>,
    /// The number of keys that were checked.
    pub(crate) keys: u64,
    /// The number of keys for which the search was undecided.
    pub(crate) undecided: u64,
    /// The longest time during the fault phase in which no client got a response.
    pub(crate) longest_outage: Duration,
}

/// The number of operations with each outcome.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct OutcomeCounts {
    pub(crate) done: u64,
    pub(crate) refused: u64,
    pub(crate) unknown: u64,
}

impl OperationStats {
    pub(super) fn count(&mut self, kind: &'static str, outcome: &KvOutcome) {
        let ends = self.operations.entry(kind).or_default();
        match outcome {
            KvOutcome::Done(_) => ends.done += 1,
            KvOutcome::Refused(_) => ends.refused += 1,
            KvOutcome::Unknown(_) => ends.unknown += 1,
        }
    }

    pub(crate) fn done(&self) -> u64 {
        self.operations.values().map(|ends| ends.done).sum()
    }

    /// Adds the counts of another round.
    pub(crate) fn merge(&mut self, other: &OperationStats) {
        for (kind, ends) in &other.operations {
            let sum = self.operations.entry(kind).or_default();
            sum.done += ends.done;
            sum.refused += ends.refused;
            sum.unknown += ends.unknown;
        }
        self.keys += other.keys;
        self.undecided += other.undecided;
        self.longest_outage = self.longest_outage.max(other.longest_outage);
    }
}
