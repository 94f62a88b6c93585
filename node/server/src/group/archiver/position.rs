//! What an archiver knows about its archive. Nothing here does I/O.

use std::time::Duration;

use backup::{Point, StoredObject, Timeline, Timestamp, Window};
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

/// The newest range of points that can be restored.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KnownWindow {
    pub(super) start: KnownPoint,
    pub(super) end: KnownPoint,
    /// The newest base.
    pub(super) base: KnownPoint,
    base_bytes: u64,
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
    /// When retention must run next, as Unix time in milliseconds.
    retention_due: Option<i64>,
}

impl Position {
    /// Returns the position at the end of `timeline`, which lacks the segments before the newest base. What is known
    /// about those is taken from `known`, or else found by running retention.
    pub(super) fn at_end_of(history: u64, timeline: &Timeline, known: Option<&Position>) -> Position {
        let (Some(window), Some(base)) = (timeline.windows().pop(), timeline.bases.last()) else {
            return Position {
                history,
                ..Position::default()
            };
        };
        let known = known.and_then(|known| Some((known.window?, known.retention_due)));
        let known = known.filter(|(window, _)| window.base == base.name.into());
        let segments = timeline
            .segments
            .iter()
            .filter(|segment| segment.name.last > base.name.slot);
        let costs = segments.map(|segment| segment.bytes * ASSUMED_COMPRESSION + SEGMENT_OVERHEAD_BYTES);
        Position {
            history,
            archived: window.last_slot.0,
            window: Some(KnownWindow {
                start: known.map_or(window.from.into(), |(window, _)| window.start),
                end: window.to.into(),
                base: base.name.into(),
                base_bytes: base.bytes,
            }),
            needs_base_at: None,
            newest: None,
            replay_bytes: costs.sum(),
            retention_due: known.map_or(Some(0), |(_, due)| due),
        }
    }

    pub(super) fn archived(&self) -> Slot {
        Slot(self.archived)
    }

    /// Returns whether new segments cannot be restored until there is a new base.
    pub(super) fn lacks_base(&self) -> bool {
        self.needs_base_at.is_some()
    }

    /// Returns whether slots before the newest base are not uploaded yet. Until they are, the archive seems to have a
    /// gap.
    pub(super) fn is_behind_base(&self) -> bool {
        self.window.is_some_and(|window| self.archived < window.base.slot)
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
    pub(super) fn add_base(&mut self, stored: &StoredObject<Point>, keep: Duration) {
        let (base, base_bytes) = (KnownPoint::from(stored.name), stored.bytes);
        // A base that was begun before a gap does not close it.
        if self.needs_base_at.is_some_and(|needed| base.slot < needed) {
            return;
        }
        let continued = self.window.filter(|_| self.needs_base_at.is_none());
        if self.window.is_some() {
            // When this base expires, the objects before it are no longer needed.
            let due = expiry(base.time(), keep).0;
            self.retention_due = Some(self.retention_due.map_or(due, |earlier| earlier.min(due)));
        }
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
                || now.since(window.base.time()) >= keep.min(MAX_BASE_AGE)
        })
    }

    /// Returns whether something has expired. It stays so during a run, which the next leader may have to repeat.
    pub(super) fn is_retention_due(&self, now: Timestamp) -> bool {
        self.retention_due.is_some_and(|due| due <= now.0)
    }

    /// Sets when retention must run next; `None` means that nothing will expire.
    pub(super) fn schedule_retention(&mut self, due: Option<Timestamp>) {
        self.retention_due = due.map(|due| due.0);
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
            .filter(|window| window.start.slot <= listed.last_slot.0)
        {
            window.start = listed.from.into();
        }
    }
}

/// Returns the time at which `time` lies `keep` in the past.
pub(super) fn expiry(time: Timestamp, keep: Duration) -> Timestamp {
    Timestamp(
        time.0
            .saturating_add(i64::try_from(keep.as_millis()).unwrap_or(i64::MAX)),
    )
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
        position.add_base(&StoredObject { name, bytes }, KEEP);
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
    fn retention_is_due_when_the_second_base_expires() {
        let mut position = Position::default();
        add_base(&mut position, 1, 1);
        assert!(!position.is_retention_due(Timestamp(i64::MAX)));
        add_base(&mut position, 2, 1);
        add_base(&mut position, 3, 1);
        let due = expiry(point(2).time, KEEP);
        assert!(!position.is_retention_due(Timestamp(due.0 - 1)));
        assert!(position.is_retention_due(due));
    }
}
