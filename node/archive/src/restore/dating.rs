//! Finds the slot for a time, or refuses if the archive's times do not determine it.

use std::time::Duration;

use paxos::Slot;

use super::plan::Plan;
use super::{ArchiveReader, RestoreError, Target};
use crate::{History, Mark, Point, Timeline, Timestamp};

/// The times of different nodes may be out of order by this much.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(2);

impl ArchiveReader {
    /// Returns the slot of the last mark up to `time`. If entries without a time follow, which changed no key, also
    /// returns the time of the next mark.
    pub(super) fn find_time(
        &self,
        history: &History,
        plan: &Plan,
        time: Timestamp,
    ) -> Result<(Slot, Option<Timestamp>), RestoreError> {
        let last = &plan.segments[plan.segments.len().saturating_sub(1)..];
        let segment = self.read_segments(history, last).next().transpose()?;
        let marks = segment.map(|segment| segment.marks).unwrap_or_default();
        let timeline = self.block_on(history.timeline())?;
        let passed = marks
            .iter()
            .map(|mark| mark.point)
            .take_while(|point| point.time <= time);
        let before = passed.fold(plan.newest_point(Target::Time(time)), Point::max);
        check_order(&timeline, &marks, time)?;
        check_order(&timeline, &marks, before.time)?;
        let next = marks.iter().find(|mark| mark.point.slot > before.slot);
        // H13: the earlier segments may be a backfill whose times were lost in a restart. The last one was then uploaded
        // before them, so its marks do not date their entries.
        let may_follow_backfill =
            history.bucket().has_previous() && last.iter().any(|last| last.name.first > before.slot.next());
        let next = next.map(|mark| {
            if !may_follow_backfill {
                return (mark.point, mark.late);
            }
            let bases = timeline.bases.iter().map(|base| base.name);
            (
                bases
                    .filter(|base| base.slot > before.slot)
                    .fold(mark.point, Point::min),
                true,
            )
        });
        // A base does not say when the entries before it were applied.
        let next = next.or_else(|| {
            let mut bases = timeline.bases.iter().map(|base| base.name);
            bases
                .find(|base| base.time > time && base.slot >= before.slot)
                .map(|base| (base, base.slot > before.slot))
        });
        let Some((after, is_late)) = next.filter(|_| before.time < time) else {
            self.check_clock(history, before, before)?;
            return Ok((before.slot, None));
        };
        check_order(&timeline, &marks, time.max(after.time.minus(2 * MAX_CLOCK_SKEW)))?;
        self.check_clock(history, before, after)?;
        if !is_late {
            return Ok((before.slot, None));
        }
        // H4: the two times may be from different clocks, so the store's clock and this one must confirm them.
        let segment = plan.segments.iter().find(|segment| segment.name.last >= before.slot);
        let key = match segment.filter(|_| before != plan.base.name) {
            Some(segment) => history.segment_key(segment.name),
            None => history.base_key(plan.base.name),
        };
        if after.revision != before.revision
            || after.time.since(Timestamp::now()) > MAX_CLOCK_SKEW
            || self.block_on(history.bucket().modified(&key))? > time
        {
            return Err(RestoreError::Undated { before, after });
        }
        Ok((before.slot, Some(after.time)))
    }

    /// H5: fails if a clock that others contradicted has dated any slot from `point` to `next`.
    pub(super) fn check_clock(&self, history: &History, point: Point, next: Point) -> Result<(), RestoreError> {
        if self.block_on(history.has_clock_skew(point.slot..=next.slot))? {
            return Err(RestoreError::ClockSkew { point });
        }
        Ok(())
    }
}

/// Fails if a state is dated after `time`, and a later revision before it.
fn check_order(timeline: &Timeline, marks: &[Mark], time: Timestamp) -> Result<(), RestoreError> {
    let points = (timeline.bases.iter().map(|base| base.name))
        .chain(timeline.segments.iter().filter_map(|segment| segment.name.point))
        .chain(marks.iter().map(|mark| mark.point));
    let first_after = points
        .clone()
        .filter(|point| point.time.since(time) > MAX_CLOCK_SKEW)
        .min();
    match first_after.zip(points.filter(|point| point.time <= time).max()) {
        Some((earlier, later)) if earlier.revision < later.revision => {
            Err(RestoreError::AmbiguousTime { earlier, later })
        }
        _ => Ok(()),
    }
}
