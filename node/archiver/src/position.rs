//! What an archiver knows about its archive. Nothing here does I/O.

use std::time::Duration;

use archive::{Import, Point, StoredObject, Timeline, Timestamp, Window};
use paxos::Slot;
use serde::{Deserialize, Serialize};

/// A new base is due when replaying the log costs as much as loading the newest base, but at least this many bytes.
const MIN_REPLAY_BYTES: u64 = 256 << 20;
/// The cost of a request for a segment, in bytes. It limits the segments after a small base to about 8,000.
const SEGMENT_OVERHEAD_BYTES: u64 = 32 << 10;
/// A listing shows only the compressed size of a segment, which is assumed to be this many times smaller.
const ASSUMED_COMPRESSION: u64 = 2;
/// A keyspace that changes gets a new base at least this often, so that retention can delete the older ones.
const MAX_BASE_AGE: Duration = Duration::from_secs(24 * 3600);

/// A restorable point. Unlike [`Point`], it is part of the leader's report.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KnownPoint {
    pub(super) slot: u64,
    pub(super) revision: i64,
    unix_millis: i64,
}

impl KnownPoint {
    fn time(self) -> Timestamp {
        Timestamp(self.unix_millis)
    }

    pub(super) fn unix_seconds(self) -> u64 {
        (self.unix_millis / 1000).max(0).cast_unsigned()
    }
}

impl KnownWindow {
    /// Returns the first and the last whole second in the window. They are equal if the window is shorter.
    pub(super) fn unix_seconds(self) -> (u64, u64) {
        let start = self.start.unix_millis.max(0).cast_unsigned().div_ceil(1000);
        (start, self.end.unix_seconds().max(start))
    }
}

impl From<Point> for KnownPoint {
    fn from(point: Point) -> KnownPoint {
        KnownPoint {
            slot: point.slot.0,
            revision: point.revision,
            unix_millis: point.time.0,
        }
    }
}

impl From<KnownPoint> for Point {
    fn from(point: KnownPoint) -> Point {
        Point {
            slot: Slot(point.slot),
            revision: point.revision,
            time: point.time(),
        }
    }
}

/// The newest range of points that can be restored.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KnownWindow {
    pub(super) start: KnownPoint,
    pub(super) end: KnownPoint,
    /// The newest base.
    pub(super) base: KnownPoint,
    pub(super) base_bytes: u64,
}

/// The end of an archive. Nodes of different builds exchange it as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Position {
    /// The cluster's history ID.
    pub(super) history: u64,
    /// The next segment starts after this slot.
    archived: u64,
    pub(super) window: Option<KnownWindow>,
    /// If the segments after this slot do not continue the window: they need a base at this slot or a later one.
    needs_base_at: Option<u64>,
    /// The newest point in those segments.
    newest: Option<KnownPoint>,
    /// The cost of replaying the segments after the newest base, in bytes.
    replay_bytes: u64,
    /// Whether the archive records an import, and the point by which that had finished.
    import: (bool, Option<KnownPoint>),
}

impl Position {
    /// Returns the position at the end of `timeline`, which lacks the segments before the newest base. What is known
    /// about those is taken from `known`, or else found by the next complete listing.
    pub(super) fn at_end_of(history: u64, timeline: &Timeline, known: Option<&Position>) -> Position {
        let mut empty = Position {
            history,
            ..Position::default()
        };
        empty.set_import(timeline.import);
        let (Some(window), Some(base)) = (timeline.archived_ranges().pop(), timeline.bases.last()) else {
            return empty;
        };
        let known = known.and_then(|known| known.window).filter(|window| {
            window.base == base.name.into() && timeline.bases.iter().any(|base| window.start == base.name.into())
        });
        let segments = timeline
            .segments
            .iter()
            .filter(|segment| segment.name.last > base.name.slot);
        let costs = segments.map(|segment| segment.bytes * ASSUMED_COMPRESSION + SEGMENT_OVERHEAD_BYTES);
        Position {
            archived: window.last_slot.0,
            window: Some(KnownWindow {
                start: known.map_or(window.from.into(), |window| window.start),
                end: window.to.into(),
                base: base.name.into(),
                base_bytes: base.bytes,
            }),
            replay_bytes: costs.sum(),
            ..empty
        }
    }

    /// Returns whether a later listing lacks the newest base or the newest point, and has nothing in their place.
    pub(super) fn has_lost_objects(&self, listed: &Timeline) -> bool {
        self.window.is_some_and(|window| {
            listed
                .bases
                .last()
                .is_none_or(|base| base.name.slot.0 < window.base.slot)
                || listed
                    .archived_ranges()
                    .pop()
                    .is_none_or(|range| range.last_slot.0 < window.end.slot)
        })
    }

    /// Returns whether a later listing confirms the end of the archive.
    pub(super) fn matches(&self, listed: &Timeline) -> bool {
        !self.has_lost_objects(listed)
            && listed.import >= self.import()
            && (self.lacks_base() || listed.first_detached().is_none())
    }

    pub(super) fn import(&self) -> Import {
        match self.import {
            (false, _) => Import::None,
            (true, None) => Import::Unfinished,
            (true, Some(end)) => Import::Finished(end.into()),
        }
    }

    pub(super) fn set_import(&mut self, import: Import) {
        self.import = match import {
            Import::None => (false, None),
            Import::Unfinished => (true, None),
            Import::Finished(end) => (true, Some(end.into())),
        };
    }

    /// Returns the window without the states during an import.
    pub(super) fn restorable_window(&self) -> Option<KnownWindow> {
        let window = self.window?;
        match self.import {
            (true, None) => None,
            (_, Some(start)) if start.slot > window.start.slot => {
                (start.slot <= window.end.slot).then_some(KnownWindow { start, ..window })
            }
            _ => Some(window),
        }
    }

    pub(super) fn archived(&self) -> Slot {
        Slot(self.archived)
    }

    /// Returns whether further segments would extend the window to `revision`.
    pub(super) fn lacks_revision(&self, revision: i64) -> bool {
        !self.lacks_base() && self.window.is_some_and(|window| window.end.revision < revision)
    }

    /// Returns whether new segments cannot be restored until there is a new base.
    pub(super) fn lacks_base(&self) -> bool {
        self.needs_base_at.is_some()
    }

    /// Returns whether slots before the newest base or the end of an import are not uploaded yet. Even idle ones are
    /// needed, or the archive seems to have a gap.
    pub(super) fn is_incomplete(&self) -> bool {
        [self.base(), self.import.1]
            .into_iter()
            .flatten()
            .any(|point| self.archived < point.slot)
    }

    /// Continues after `slot`, which is before the newest base.
    pub(super) fn rewind_to(&mut self, slot: Slot) {
        self.archived = slot.0;
    }

    /// Continues after `slot`, leaving out the slots before it.
    pub(super) fn skip_to(&mut self, slot: Slot) {
        (self.archived, self.needs_base_at, self.newest) = (slot.0, Some(slot.0), None);
    }

    /// Records a segment that ends at `last`, and whose last mark is `point`.
    pub(super) fn add_segment(&mut self, last: Slot, point: Option<Point>, raw_bytes: u64) {
        self.archived = last.0;
        self.replay_bytes += raw_bytes + SEGMENT_OVERHEAD_BYTES;
        self.newest = point.map(KnownPoint::from).or(self.newest);
        self.extend_window();
    }

    /// Records a new base.
    pub(super) fn add_base(&mut self, stored: &StoredObject<Point>) {
        let (base, base_bytes) = (KnownPoint::from(stored.name), stored.bytes);
        // A base that was begun before a gap does not close it.
        if self.needs_base_at.is_some_and(|needed| base.slot < needed) {
            return;
        }
        let continued = self.window.filter(|_| self.needs_base_at.is_none());
        self.window = Some(KnownWindow {
            start: continued.map_or(base, |window| window.start),
            end: continued
                .map(|window| window.end)
                .filter(|end| end.slot > base.slot)
                .unwrap_or(base),
            base,
            base_bytes,
        });
        (self.needs_base_at, self.replay_bytes) = (None, 0);
        self.extend_window();
    }

    fn extend_window(&mut self) {
        if let (Some(window), Some(newest), None) = (&mut self.window, self.newest, self.needs_base_at)
            && newest.slot > window.end.slot
        {
            window.end = newest;
        }
    }

    /// Returns whether a keyspace that has just changed should get a new base.
    pub(super) fn is_base_due(&self, now: Timestamp, keep: Duration) -> bool {
        self.window.is_some_and(|window| {
            self.replay_bytes >= window.base_bytes.max(MIN_REPLAY_BYTES)
                // A base that a wrong clock has dated ahead must not put off the next one.
                || now.since(window.base.time()).max(window.base.time().since(now)) >= keep.min(MAX_BASE_AGE)
        })
    }

    /// Returns the newest base.
    pub(super) fn base(&self) -> Option<KnownPoint> {
        self.window.map(|window| window.base)
    }

    /// Takes the start of the window from a complete listing, unless a gap has begun a newer window since.
    pub(super) fn set_window_start(&mut self, listed: &Window) {
        if let Some(window) = self
            .window
            .as_mut()
            .filter(|window| window.start.slot <= listed.last_slot.0 && listed.from.slot.0 <= window.base.slot)
        {
            window.start = listed.from.into();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEEP: Duration = Duration::from_secs(7 * 24 * 3600);

    fn point(slot: u64) -> Point {
        Point {
            slot: Slot(slot),
            revision: slot.cast_signed(),
            time: Timestamp(slot.cast_signed() * 1000),
        }
    }

    fn add_base(position: &mut Position, slot: u64, bytes: u64) {
        let name = point(slot);
        position.add_base(&StoredObject { name, bytes });
    }

    fn add_segment(position: &mut Position, last: u64, bytes: u64) {
        position.add_segment(Slot(last), Some(point(last)), bytes);
    }

    fn window(position: &Position) -> Option<(u64, u64)> {
        position.window.map(|window| (window.start.slot, window.end.slot))
    }

    #[test]
    fn segments_after_a_gap_count_only_once_they_have_a_base() {
        let mut position = Position::default();
        position.skip_to(Slot(5));
        add_segment(&mut position, 9, 1);
        assert_eq!(window(&position), None);
        add_base(&mut position, 7, 1);
        assert_eq!(window(&position), Some((7, 9)));
        position.skip_to(Slot(50));
        add_segment(&mut position, 60, 1);
        add_base(&mut position, 49, 1);
        assert_eq!((window(&position), position.lacks_base()), (Some((7, 9)), true));
        add_base(&mut position, 65, 1);
        assert_eq!((window(&position), position.lacks_base()), (Some((65, 65)), false));
        add_segment(&mut position, 70, 1);
        add_base(&mut position, 68, 1);
        assert_eq!(window(&position), Some((65, 70)));
    }

    #[test]
    fn a_base_is_due_by_bytes_by_requests_or_by_age() {
        let after = |base_bytes, segments, bytes, seconds: i64| {
            let mut position = Position::default();
            add_base(&mut position, 0, base_bytes);
            (1..=segments).for_each(|slot| add_segment(&mut position, slot, bytes));
            position.is_base_due(Timestamp(seconds * 1000), KEEP)
        };
        assert!(!after(1, 60, 4 << 20, 1));
        assert!(after(1, 64, 4 << 20, 1));
        assert!(!after(1 << 30, 64, 4 << 20, 1), "a large base is repeated less often");
        assert!(after(1, 9000, 100, 1));
        assert!(!after(1, 1, 100, 86_399));
        assert!(after(1, 1, 100, 86_400));
    }

    #[test]
    fn the_window_begins_at_the_end_of_an_import() {
        let start = |position: &Position| position.restorable_window().map(|window| window.start.slot);
        let mut position = Position::default();
        position.set_import(Import::Unfinished);
        add_base(&mut position, 1, 1);
        add_segment(&mut position, 5, 1);
        assert_eq!(start(&position), None);
        position.set_import(Import::Finished(point(7)));
        assert_eq!((start(&position), position.is_incomplete()), (None, true));
        add_segment(&mut position, 8, 1);
        assert_eq!(start(&position), Some(7));
    }
}
