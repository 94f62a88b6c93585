//! Decides which objects of a history have expired. Nothing here does I/O.

use archive::{Point, SegmentName, StoredObject, Timeline};

/// The division of a history into objects to delete and objects to keep.
pub(super) struct RetentionPlan {
    /// The expired bases, oldest first. They must be deleted before the segments, so that no base loses its log.
    pub(super) bases: Vec<Point>,
    /// The expired segments, oldest first.
    pub(super) segments: Vec<SegmentName>,
    pub(super) kept: Timeline,
}

/// Plans the deletions, given that the first `old` bases are older than `backup.keep`.
///
/// The oldest state to keep needs the last of those bases, and every later slot. So the newest base never expires, and
/// neither does anything in a history without a base.
pub(super) fn plan(timeline: Timeline, old: usize) -> RetentionPlan {
    let needed = timeline.bases[..old].last().map(|base| base.name);
    let is_expired_base = |base: &StoredObject<Point>| needed.is_some_and(|needed| base.name < needed);
    let is_expired_segment =
        |segment: &StoredObject<SegmentName>| needed.is_some_and(|needed| segment.name.last <= needed.slot);
    let (bases, kept_bases): (Vec<_>, Vec<_>) = timeline.bases.into_iter().partition(is_expired_base);
    let (segments, kept_segments): (Vec<_>, Vec<_>) = timeline.segments.into_iter().partition(is_expired_segment);
    RetentionPlan {
        bases: bases.into_iter().map(|base| base.name).collect(),
        segments: segments.into_iter().map(|segment| segment.name).collect(),
        kept: Timeline::new(kept_bases, kept_segments),
    }
}

#[cfg(test)]
mod tests {
    use archive::Timestamp;
    use paxos::Slot;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    const SLOTS: u64 = 40;

    /// Slot `n` was applied at time `10 n`. A base has that time or a later one. Segments overlap and have gaps.
    fn timelines() -> impl Strategy<Value = Timeline> {
        let base = (0..SLOTS, 0..35_i64).prop_map(|(slot, delay)| Point {
            slot: Slot(slot),
            revision: 1,
            time: Timestamp(slot.cast_signed() * 10 + delay),
        });
        let segment = (1..SLOTS, 0..8_u64).prop_map(|(first, more)| SegmentName {
            first: Slot(first),
            last: Slot(first + more),
            point: None,
        });
        (vec(base, 0..6), vec(segment, 0..25))
            .prop_map(|(bases, segments)| Timeline::new(stored(bases), stored(segments)))
    }

    fn stored<N>(names: Vec<N>) -> Vec<StoredObject<N>> {
        names.into_iter().map(|name| StoredObject { name, bytes: 1 }).collect()
    }

    /// The definition, independent of `Timeline::windows`: there is a base, and every slot after it.
    fn is_restorable(timeline: &Timeline, slot: u64) -> bool {
        let has = |slot| {
            let mut names = timeline.segments.iter().map(|segment| segment.name);
            names.any(|name| (name.first.0..=name.last.0).contains(&slot))
        };
        let mut bases = timeline.bases.iter().map(|base| base.name.slot.0);
        bases.any(|base| base <= slot && (base + 1..=slot).all(has))
    }

    fn restorable(timeline: &Timeline, from: u64) -> Vec<u64> {
        (from..SLOTS + 8)
            .filter(|slot| is_restorable(timeline, *slot))
            .collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 500,
            rng_seed: RngSeed::Fixed(1),
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn the_newest_point_and_all_from_the_cutoff_on_stay_restorable(timeline in timelines(), cutoff in 0..600_u64) {
            let old = timeline.bases.iter().take_while(|base| base.name.time.0 <= cutoff.cast_signed());
            let kept = plan(timeline.clone(), old.count()).kept;
            prop_assert_eq!(restorable(&kept, cutoff / 10), restorable(&timeline, cutoff / 10));
            prop_assert_eq!(restorable(&kept, 0).pop(), restorable(&timeline, 0).pop());
        }

        #[test]
        fn in_the_end_only_the_newest_base_and_its_log_remain(timeline in timelines()) {
            let newest = timeline.bases.last().map(|base| base.name.slot);
            let kept = plan(timeline.clone(), timeline.bases.len()).kept;
            prop_assert!(kept.bases.iter().all(|base| Some(base.name.slot) == newest));
            prop_assert!(kept.segments.iter().all(|segment| Some(segment.name.last) > newest));
        }
    }
}
