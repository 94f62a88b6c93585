//! Selects the objects for a restore, from their names alone.

use std::fmt;

use paxos::Slot;

use super::RestoreError;
use crate::{Import, Point, SegmentName, StoredObject, Timeline, Timestamp};

/// The state to restore.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// The end of the archive.
    Latest,
    /// The newest state that a node is known to have had at this time.
    Time(Timestamp),
    /// The state right after the change that made this revision.
    Revision(i64),
    /// The state after this slot.
    Slot(Slot),
}

impl Target {
    /// Returns whether a replay that starts at `point` can still arrive at this target.
    pub(super) fn is_after(self, point: Point) -> bool {
        match self {
            Target::Latest => true,
            Target::Time(time) => point.time <= time,
            // A base with the same revision may contain later changes of leases and users.
            Target::Revision(revision) => point.revision < revision,
            Target::Slot(slot) => point.slot <= slot,
        }
    }

    /// Returns the newest base before this target.
    pub(super) fn base(self, bases: &[StoredObject<Point>]) -> Option<StoredObject<Point>> {
        bases.iter().copied().rfind(|base| self.is_after(base.name))
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Latest => f.write_str("the latest state"),
            Target::Time(time) => time.fmt(f),
            Target::Revision(revision) => write!(f, "revision {revision}"),
            Target::Slot(slot) => write!(f, "slot {slot}"),
        }
    }
}

/// A base, and the segments to apply to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) base: StoredObject<Point>,
    pub(super) segments: Vec<StoredObject<SegmentName>>,
    /// For a revision, the segments that follow. They are needed if an import had reached that revision, but not its end.
    pub(super) following: Vec<StoredObject<SegmentName>>,
}

impl Plan {
    /// Returns the plan for a target, or `None` if no window contains it. The segments for a time end with the first
    /// one that has a later mark.
    pub(super) fn new(timeline: &Timeline, target: Target) -> Option<Plan> {
        let mut plan = Plan::up_to(timeline, target)?;
        if matches!(target, Target::Revision(_)) {
            plan.following = timeline.chain_after(plan.last_slot());
        }
        Some(plan)
    }

    fn up_to(timeline: &Timeline, target: Target) -> Option<Plan> {
        let exact = timeline
            .bases
            .iter()
            .find(|base| target == Target::Revision(base.name.revision));
        let exact = exact.map(|&base| Plan {
            base,
            segments: Vec::new(),
            following: Vec::new(),
        });
        let Some(base) = target.base(&timeline.bases) else {
            return exact;
        };
        let segments = timeline.chain_after(base.name.slot);
        let mut plan = Plan {
            base,
            segments,
            following: Vec::new(),
        };
        let is_enough = |segment: &StoredObject<SegmentName>| match (target, segment.name.point) {
            (Target::Slot(slot), _) => segment.name.last >= slot,
            (_, point) => point.is_some_and(|point| point.slot > base.name.slot && !target.is_after(point)),
        };
        if target == Target::Slot(base.name.slot) {
            plan.segments.clear();
            return Some(plan);
        }
        if let Some(last) = plan.segments.iter().position(is_enough) {
            plan.segments.truncate(last + 1);
            return Some(plan);
        }
        let (end, newest) = (plan.last_slot(), plan.newest_point(Target::Latest));
        let is_reachable = match target {
            Target::Latest => timeline.segments.iter().all(|segment| segment.name.last <= end),
            Target::Time(time) => {
                let mut bases = timeline.bases.iter().map(|base| base.name);
                newest.time == time || bases.any(|base| base.slot <= end && base.time >= time)
            }
            // Only a replay can tell which revisions follow the last mark.
            Target::Revision(_) => exact.is_none() && newest.slot < end,
            Target::Slot(_) => false,
        };
        is_reachable.then_some(plan).or(exact)
    }

    /// Returns the last slot of the base or the segments.
    pub(super) fn last_slot(&self) -> Slot {
        self.segments.last().map_or(self.base.name.slot, |last| last.name.last)
    }

    /// Returns the newest point in the names of the objects that is before `target`, or else that of the base.
    pub(super) fn newest_point(&self, target: Target) -> Point {
        let points = self.segments.iter().filter_map(|segment| segment.name.point);
        points
            .filter(|point| target.is_after(*point))
            .fold(self.base.name, Point::max)
    }

    /// Returns the number of bytes to download.
    pub(super) fn bytes(&self) -> u64 {
        self.base.bytes + self.segments.iter().map(|segment| segment.bytes).sum::<u64>()
    }
}

/// Explains why a complete timeline does not contain `target`.
pub(super) fn refusal(timeline: &Timeline, target: Target) -> RestoreError {
    if timeline.import == Import::Unfinished {
        return RestoreError::Importing;
    }
    let windows = timeline.windows();
    let Some(index) = windows.iter().rposition(|window| target.is_after(window.from)) else {
        let start = windows.first().map(|window| window.from);
        return start.map_or(RestoreError::NoBase, |start| RestoreError::BeforeStart {
            target,
            start,
        });
    };
    let (before, after) = (windows[index], windows.get(index + 1).map(|window| window.from));
    if after.is_some() || timeline.first_detached().is_some() {
        return RestoreError::Gap { target, before, after };
    }
    RestoreError::AfterEnd {
        target,
        end: before.to,
        last_slot: before.last_slot,
    }
}
