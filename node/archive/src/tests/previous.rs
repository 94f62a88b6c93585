//! H13: a restore to a time before a change of the URL gives the state of that time, or fails.

use std::fs::{self, File};
use std::path::PathBuf;
use std::time::UNIX_EPOCH;

use paxos::Value;

use super::keyspace::{Keyspace, restore, time_of};
use crate::{ArchiveReader, RestoreError, Target};

/// The previous URL has slots 1 to 4, and the current one has slots 6 and 7.
struct UrlChange {
    previous: Keyspace,
    previous_segment: PathBuf,
    current: Keyspace,
    current_segment: PathBuf,
}

impl UrlChange {
    /// `apply` adds one entry to a log.
    fn new(apply: impl Fn(&mut Keyspace)) -> UrlChange {
        let (mut previous, mut current) = (Keyspace::new(), Keyspace::new());
        apply(&mut previous);
        File::open(previous.archive_base())
            .unwrap()
            .set_modified(UNIX_EPOCH)
            .unwrap();
        (2..=4).for_each(|_| apply(&mut previous));
        let previous_segment = previous.archive(2, 4);
        (1..=6).for_each(|_| apply(&mut current));
        current.archive_base();
        apply(&mut current);
        let current_segment = current.archive(7, 7);
        UrlChange {
            previous,
            previous_segment,
            current,
            current_segment,
        }
    }

    fn with_writes() -> UrlChange {
        UrlChange::new(|keyspace| keyspace.count_up(1))
    }

    /// Returns the slot that is restored for the time of `slot`.
    fn restore_time_of(&self, slot: u64) -> Result<u64, RestoreError> {
        let (current, previous) = (self.current.reader.bucket(), self.previous.reader.bucket());
        let both = ArchiveReader::new(current.clone().with_previous(previous.clone())).unwrap();
        restore(&both, Target::Time(time_of(slot))).map(|(restored, _)| restored.summary.slot)
    }
}

#[test]
fn a_missing_backfill_is_a_gap_and_not_the_end_of_the_archive() {
    let change = UrlChange::with_writes();
    for slot in [3, 5] {
        let result = change.restore_time_of(slot);
        assert!(matches!(result, Err(RestoreError::Gap { .. })), "{result:?}");
    }
    change.current.archive(5, 6);
    for slot in 1..=7 {
        assert_eq!(change.restore_time_of(slot).unwrap(), slot);
    }
}

#[test]
fn a_backfill_without_marks_is_dated_only_as_far_as_the_previous_archive_reaches() {
    for first in [1, 5] {
        let change = UrlChange::with_writes();
        change.current.archive_with(first, 6, |_| None);
        let result = change.restore_time_of(5);
        assert!(matches!(result, Err(RestoreError::Undated { .. })), "{result:?}");
        for slot in [1, 2, 3, 4, 6, 7] {
            assert_eq!(change.restore_time_of(slot).unwrap(), slot);
        }
    }
}

#[test]
fn a_segment_that_begins_before_the_base_does_not_date_the_backfill() {
    for backfill_end in [5, 6] {
        let change = UrlChange::with_writes();
        fs::remove_file(&change.current_segment).unwrap();
        change.current.archive(6, 7);
        change.current.archive_with(5, backfill_end, |_| None);
        let result = change.restore_time_of(5);
        assert!(matches!(result, Err(RestoreError::Undated { .. })), "{result:?}");
        for slot in [4, 6, 7] {
            assert_eq!(change.restore_time_of(slot).unwrap(), slot);
        }
    }
}

#[test]
fn a_damaged_segment_at_the_previous_url_does_not_select_an_earlier_state() {
    let change = UrlChange::new(|keyspace| keyspace.apply(Value::Noop));
    change.current.archive_with(1, 6, |_| None);
    assert_eq!(change.restore_time_of(3).unwrap(), 3);
    fs::write(&change.previous_segment, "damaged").unwrap();
    let result = change.restore_time_of(3);
    assert!(matches!(result, Err(RestoreError::InvalidObject { .. })), "{result:?}");
}
