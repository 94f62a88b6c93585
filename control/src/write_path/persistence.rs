//! Decides whether a cause persists. Times are in microseconds.
//!
//! A healthy cluster has slow writes too, but they are rare or have changing causes. A busy one has many, but for
//! reasons that its load explains.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::cause::Cause;
use super::expectation::MIN_EXCESS;
use super::explanation::{ExplainedWrite, PersistentCause};

/// For how long a cause must have been named, and the period in which it must have the majority.
const MIN_DURATION: u64 = 30_000_000;
/// A cause ends if it is not named for this long.
const MAX_GAP: u64 = 20_000_000;
/// How often a cause must have been named within [`MIN_DURATION`].
const MIN_COUNT: usize = 5;

/// The causes of one node's recent slow writes.
#[derive(Clone, Debug, Default)]
pub struct CauseHistory {
    /// The slow writes within [`MIN_DURATION`].
    recent: VecDeque<SlowWrite>,
    streaks: BTreeMap<Cause, Streak>,
}

#[derive(Clone, Debug)]
struct SlowWrite {
    at: u64,
    keyspace: String,
    /// `None` unless the cause could persist.
    cause: Option<Cause>,
}

/// The writes that have named a cause without a gap.
#[derive(Clone, Debug)]
struct Streak {
    first: u64,
    last: u64,
    report: PersistentCause,
}

impl CauseHistory {
    /// Records a slow write. `is_often_slow` tells whether slow writes are more than outliers in its keyspace.
    pub fn record(&mut self, now: u64, write: &ExplainedWrite, is_often_slow: bool) {
        self.streaks.retain(|_, streak| now <= streak.last + MAX_GAP);
        while self
            .recent
            .pop_front_if(|write| write.at + MIN_DURATION < now)
            .is_some()
        {}
        if !is_often_slow {
            return;
        }

        let explanation = &write.explanation;
        let cause = explanation.cause.clone();
        let cause = cause.filter(|cause| is_fault(cause) && explanation.cause_us >= MIN_EXCESS);
        self.recent.push_back(SlowWrite {
            at: now,
            keyspace: write.keyspace.clone(),
            cause: cause.clone(),
        });
        let Some(cause) = cause else { return };

        let first = self.streaks.get(&cause).map_or(now, |streak| streak.first);
        let report = PersistentCause {
            cause: cause.clone(),
            keyspace: write.keyspace.clone(),
            seconds: now.saturating_sub(first) / 1_000_000,
            took_us: explanation.took_us,
            expected_us: explanation.expected_us,
        };
        let last = now;
        self.streaks.insert(cause, Streak { first, last, report });
    }

    /// Returns the causes that have been named for some time, and for at least half of the recent slow writes in the
    /// keyspaces that name them. So a throttled keyspace hides no fault that slows down another one.
    #[must_use]
    pub fn persistent(&self, now: u64) -> Vec<PersistentCause> {
        let persists = |(cause, streak): &(&Cause, &Streak)| {
            let naming = self.recent.iter().filter(|write| write.cause.as_ref() == Some(cause));
            let count = naming.clone().count();
            let keyspaces = BTreeSet::from_iter(naming.map(|write| &write.keyspace));
            let all = self.recent.iter().filter(|write| keyspaces.contains(&write.keyspace));
            let has_lasted = streak.first + MIN_DURATION <= streak.last && now <= streak.last + MAX_GAP;
            has_lasted && count >= MIN_COUNT && 2 * count >= all.count()
        };
        let streaks = self.streaks.iter().filter(persists);
        streaks.map(|(_, streak)| streak.report.clone()).collect()
    }
}

/// Returns whether a cause is a fault of the cluster, as opposed to an effect of its clients' requests.
fn is_fault(cause: &Cause) -> bool {
    !matches!(
        cause,
        Cause::Queueing { .. } | Cause::Apply { .. } | Cause::LargeValue | Cause::Unknown
    )
}
