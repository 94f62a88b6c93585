//! Checks a history key by key.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;

use crate::linearizable::history::{History, Operation};
use crate::linearizable::model::Model;
use crate::linearizable::search::{Search, SearchOutcome};
use crate::linearizable::window::{self, ViolationWindow};

/// Whether a history is linearizable.
#[derive(Clone, Eq, PartialEq, Debug)]
pub enum Linearizability {
    /// The operations on every key have a valid order.
    Linearizable,
    /// The search on these keys exceeded the step limit. This is not a pass.
    Undecided(Vec<Bytes>),
    /// The operations on this key have no valid order.
    NotLinearizable(Bytes, ViolationWindow),
}

/// The size of a checked history, and the result.
#[derive(Clone, Debug)]
pub struct CheckReport {
    /// The number of operations that were checked.
    pub operations: usize,
    /// The number of operations with an unknown outcome.
    pub unknown: usize,
    /// The number of keys.
    pub keys: usize,
    /// The number of search steps. A step tries one operation at one position.
    pub steps: u64,
    /// The result.
    pub verdict: Linearizability,
}

/// Checks a history, with at most `limit` search steps per key.
#[must_use]
pub fn check<M: Model>(history: &History<M>, limit: u64) -> CheckReport {
    let keys = by_key(history);
    let mut report = CheckReport {
        operations: keys.values().map(Vec::len).sum(),
        unknown: keys.values().flatten().filter(|op| op.answered.is_none()).count(),
        keys: keys.len(),
        steps: 0,
        verdict: Linearizability::Linearizable,
    };
    let mut undecided = Vec::new();
    for (key, operations) in keys {
        let mut left = limit;
        let outcome = Search::new(M::State::default(), &operations).find(&mut left);
        report.steps += limit - left;
        match outcome {
            SearchOutcome::Ordered => {}
            SearchOutcome::Undecided => undecided.push(key.clone()),
            SearchOutcome::Impossible => {
                report.verdict = Linearizability::NotLinearizable(key.clone(), window::narrow(&operations, limit));
                return report;
            }
        }
    }
    if !undecided.is_empty() {
        report.verdict = Linearizability::Undecided(undecided);
    }
    report
}

/// Groups the operations by key. Each group can be checked independently.
pub(super) fn by_key<M: Model>(history: &History<M>) -> BTreeMap<&Bytes, Vec<&Operation<M>>> {
    let mut keys: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for operation in history.operations() {
        keys.entry(&operation.key).or_default().push(operation);
    }
    keys
}

impl fmt::Display for CheckReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let CheckReport {
            operations,
            unknown,
            keys,
            steps,
            verdict,
        } = self;
        let counts = format!("{operations} operations ({unknown} unknown) on {keys} keys, {steps} steps");
        match verdict {
            Linearizability::Linearizable => write!(f, "linearizable: {counts}"),
            Linearizability::Undecided(keys) => write!(f, "undecided on {keys:?}: {counts}"),
            Linearizability::NotLinearizable(key, window) => {
                write!(
                    f,
                    "not linearizable: no order explains the history of {key:?} ({counts})\n{window}"
                )
            }
        }
    }
}
