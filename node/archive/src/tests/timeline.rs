//! Compares the timeline with a naive computation on sets of slots.

use std::collections::BTreeSet;

use paxos::Slot;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::keyspace::time_of;
use crate::{Point, SegmentName, StoredObject, Timeline};

fn point(slot: u64) -> Point {
    Point {
        slot: Slot(slot),
        revision: slot.cast_signed(),
        time: time_of(slot),
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 500,
        rng_seed: RngSeed::Fixed(56),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn windows_and_chains_have_exactly_the_restorable_slots(
        bases in vec(0..40_u64, 0..4),
        segments in vec((1..40_u64, 0..8_u64), 0..12),
    ) {
        let logged: BTreeSet<u64> = segments.iter().flat_map(|(first, more)| *first..=first + more).collect();
        let end_after = |base: u64| (base..).find(|slot| !logged.contains(&(slot + 1))).unwrap();
        let restorable: BTreeSet<u64> = bases.iter().flat_map(|base| *base..=end_after(*base)).collect();

        let names = segments.iter().map(|(first, more)| SegmentName {
            first: Slot(*first),
            last: Slot(first + more),
            point: Some(point(first + more)),
        });
        let timeline = Timeline::new(
            bases.iter().map(|base| StoredObject { name: point(*base), bytes: 1 }).collect(),
            names.map(|name| StoredObject { name, bytes: 1 }).collect(),
        );
        let windows = timeline.windows();
        prop_assert!(windows.iter().flat_map(|window| window.from.slot.0..=window.to.slot.0).eq(restorable.clone()));
        prop_assert!(windows.iter().all(|window| window.last_slot == window.to.slot));
        prop_assert_eq!(timeline.first_detached().is_some(), logged.last() > restorable.last());
        for base in bases {
            let mut reached = Slot(base);
            for segment in timeline.chain_after(reached) {
                prop_assert!((segment.name.first..=segment.name.last).contains(&reached.next()));
                reached = segment.name.last;
            }
            prop_assert_eq!(reached.0, end_after(base));
        }
    }
}
