//! Compares the clock that dates the archive with those of the store and of the other members (H5).

use std::ops::RangeInclusive;
use std::time::Duration;

use archive::{History, Timestamp};
use parking_lot::Mutex;
use paxos::Slot;
use tracing::warn;

use super::error::ArchiverError;
use super::mutant::{ArchiverMutant, mutated};
use super::source::LogSource;

/// Two clocks agree if they may be this close.
const MAX_SKEW: Duration = Duration::from_secs(2);
/// Stores may round their times down to a multiple of this.
const STORE_RESOLUTION: Duration = Duration::from_secs(1);
/// How long a sample of the store's clock is used, if it is precise and agrees. Others are replaced after one check.
const STORE_SAMPLE_LIFETIME: Duration = Duration::from_secs(600);

/// A reading of a wall clock, and the period of this node's monotonic clock in which it was taken.
#[derive(Copy, Clone, Debug)]
pub struct ClockSample {
    /// What the wall clock has shown.
    pub time: Timestamp,
    /// The start of the period.
    pub earliest: Duration,
    /// The end of the period.
    pub latest: Duration,
}

impl ClockSample {
    fn read_own(source: &LogSource) -> ClockSample {
        ClockSample {
            earliest: source.replica.clocks().monotonic,
            time: source.now(),
            latest: source.replica.clocks().monotonic,
        }
    }

    pub(super) fn agrees_with_own(self, source: &LogSource) -> bool {
        self.skew(ClockSample::read_own(source)) <= MAX_SKEW
    }

    /// Returns the smallest difference between the two clocks that explains both samples.
    fn skew(self, other: ClockSample) -> Duration {
        let ahead = |a: ClockSample, b: ClockSample| a.time.minus(a.latest).since(b.time.minus(b.earliest));
        ahead(self, other).max(ahead(other, self))
    }
}

/// The reason why the times of an upload are unreliable.
#[derive(Copy, Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ClockError {
    #[error("the clocks of the uploading node and of the store differ by {} s: synchronise them", .0.as_secs())]
    Store(Duration),
    #[error("the clock of the uploading node differs from that of {0} of the other members: synchronise them")]
    Members(usize),
}

/// Requires the agreement of the store, and of most clocks. The members cannot outvote the store, because they often
/// share a time server. A directory has no vote, because it may have this node's clock.
fn find_error(
    own: ClockSample,
    store: Option<ClockSample>,
    is_local: bool,
    members: &[ClockSample],
) -> Option<ClockError> {
    if let Some(skew) = store.map(|store| store.skew(own)).filter(|skew| *skew > MAX_SKEW) {
        return Some(ClockError::Store(skew));
    }
    let differing = members.iter().filter(|member| member.skew(own) > MAX_SKEW).count();
    let clocks = 1 + members.len() + usize::from(store.is_some() && !is_local);
    (2 * differing >= clocks).then_some(ClockError::Members(differing))
}

/// What an archiver knows about its clock, shared by its uploads of segments and of bases.
pub(super) struct ClockCheck {
    check_interval: Duration,
    state: Mutex<ClockState>,
}

#[derive(Default)]
struct ClockState {
    own: Option<ClockSample>,
    store: Option<ClockSample>,
    /// The last slot that may have been dated before a correction of the clock. No later comparison can confirm its time.
    corrected_at: Option<Slot>,
    error: Option<ClockError>,
}

impl ClockCheck {
    pub(super) fn new(check_interval: Duration) -> ClockCheck {
        let state = Mutex::default();
        ClockCheck { check_interval, state }
    }

    /// Reads this node's clock, and notices whether it was corrected.
    pub(super) fn observe(&self, source: &LogSource) -> ClockSample {
        let (own, mut state) = (ClockSample::read_own(source), self.state.lock());
        if state.own.replace(own).is_some_and(|last| last.skew(own) > MAX_SKEW) {
            (state.corrected_at, state.store) = (Some(source.replica.applied()), None);
        }
        own
    }

    /// Returns the last slot that may have been dated before a correction of the clock.
    pub(super) fn corrected_at(&self) -> Option<Slot> {
        self.state.lock().corrected_at
    }

    /// Returns the result of the last comparison.
    pub(super) fn error(&self) -> Option<ClockError> {
        self.state.lock().error
    }

    /// Must precede the upload of an object that dates `slots`. Records in the archive if those times are unreliable.
    pub(super) async fn check(
        &self,
        source: &LogSource,
        history: &History,
        slots: RangeInclusive<Slot>,
    ) -> Result<(), ArchiverError> {
        let store = self.read_store(source, history, *slots.end()).await?;
        let members = source.default.member_clocks(self.check_interval).await;
        let error = find_error(self.observe(source), store, history.bucket().url().is_local(), &members);
        let previous = std::mem::replace(&mut self.state.lock().error, error);
        if let (None, Some(error)) = (previous, error) {
            warn!(%error, "clock skew, new changes can be restored only by revision");
        }
        let is_unreliable = error.is_some() || self.state.lock().corrected_at >= Some(*slots.start());
        if is_unreliable && !mutated(ArchiverMutant::ClockSkewIgnored) {
            source.count_error("clock");
            history.record_clock_skew(slots).await?;
        }
        Ok(())
    }

    /// Returns a recent sample of the store's clock, or `None` if the store does not date its objects.
    async fn read_store(
        &self,
        source: &LogSource,
        history: &History,
        slot: Slot,
    ) -> Result<Option<ClockSample>, ArchiverError> {
        let own = self.observe(source);
        let has_time = |sample: &ClockSample| sample.time != Timestamp(0);
        let is_current = |sample: &ClockSample| {
            let confirms = sample.latest <= sample.earliest + MAX_SKEW && sample.skew(own) <= MAX_SKEW;
            let lifetime = if confirms || !has_time(sample) {
                STORE_SAMPLE_LIFETIME
            } else {
                self.check_interval
            };
            own.latest < sample.latest + lifetime
        };
        if let Some(sample) = self.state.lock().store.filter(is_current) {
            return Ok(Some(sample).filter(has_time));
        }
        let sample = ClockSample {
            earliest: own.earliest.saturating_sub(STORE_RESOLUTION),
            time: history.read_store_clock(slot, own.time).await?,
            latest: source.replica.clocks().monotonic,
        };
        self.state.lock().store = Some(sample);
        Ok(Some(sample).filter(has_time))
    }
}
