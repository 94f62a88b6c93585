//! A point that the archive lacks, or that needs an unusable object, is refused by name.

use std::fs;
use std::path::Path;

use paxos::Slot;
use storage::machine::{Command, CopyChange, CopyStep, CopyTotals};

use super::keyspace::{Keyspace, put, time_of};
use crate::{History, HistoryId, Import, RestoreError, Target};

fn assert_names(error: &RestoreError, object: &Path, words: &str) {
    let text = error.to_string();
    assert!(
        text.contains(&format!("file://{}", object.display())) && text.contains(words),
        "{text}"
    );
}

fn edit(object: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(object).unwrap();
    change(&mut bytes);
    fs::write(object, bytes).unwrap();
}

#[test]
fn points_outside_the_windows_are_refused() {
    let mut keyspace = Keyspace::new();
    assert!(matches!(keyspace.refusal(Target::Latest), RestoreError::NoBase));
    keyspace.count_up(2);
    keyspace.archive_base();
    keyspace.count_up(6);
    keyspace.archive(1, 4);
    keyspace.archive(7, 8);
    // An older state must not pass for the latest one.
    let text = keyspace.refusal(Target::Latest).to_string();
    assert!(
        text.contains("slot 5") && text.contains("up to revision 5 at 2026-12-26T10:15:04.000Z"),
        "{text}"
    );
    assert_eq!(keyspace.problems(), [text]);

    keyspace.archive_base();
    assert_eq!(keyspace.problems(), [""; 0]);
    for target in [Target::Revision(2), Target::Time(time_of(1)), Target::Slot(Slot(1))] {
        assert!(
            matches!(keyspace.refusal(target), RestoreError::BeforeStart { .. }),
            "{target}"
        );
    }
    for target in [
        Target::Revision(6),
        Target::Revision(8),
        Target::Time(time_of(5)),
        Target::Slot(Slot(7)),
    ] {
        let after = match keyspace.refusal(target) {
            RestoreError::Gap { after, .. } => after,
            other => panic!("{target}: {other}"),
        };
        assert_eq!(after.map(|base| base.slot), Some(Slot(8)));
    }
    for target in [Target::Revision(10), Target::Time(time_of(9)), Target::Slot(Slot(9))] {
        assert!(
            matches!(keyspace.refusal(target), RestoreError::AfterEnd { .. }),
            "{target}"
        );
    }
    for (revision, content) in [(3, "k=2"), (5, "k=4"), (9, "k=8")] {
        assert_eq!(keyspace.content_at(Target::Revision(revision)), [content]);
    }
}

#[test]
fn the_end_of_an_archive_is_reported_with_the_undated_slots_after_it() {
    let mut keyspace = Keyspace::new();
    keyspace.count_up(1);
    keyspace.archive_base();
    keyspace.count_up(3);
    keyspace.archive_with(2, 4, |mark| (mark.point.slot == Slot(2)).then_some(mark));
    let RestoreError::AfterEnd { end, last_slot, .. } = keyspace.refusal(Target::Time(time_of(9))) else {
        panic!("the time is after the archive");
    };
    assert_eq!((end.slot, last_slot), (Slot(2), Slot(4)));
}

#[test]
fn truncated_and_damaged_objects_are_named() {
    let mut keyspace = Keyspace::new();
    keyspace.count_up(1);
    let base = keyspace.archive_base();
    keyspace.count_up(3);
    keyspace.archive(2, 2);
    let segment = keyspace.archive(3, 4);
    let descriptor = keyspace.dir.path().join(keyspace.history.descriptor_key());
    for object in [&segment, &base, &descriptor] {
        let intact = fs::read(object).unwrap();
        edit(object, |bytes| bytes.truncate(bytes.len() - 10));
        assert_names(&keyspace.refusal(Target::Latest), object, "truncated");
        fs::write(object, &intact).unwrap();
        edit(object, |bytes| *bytes.last_mut().unwrap() ^= 1);
        let error = keyspace.refusal(Target::Latest);
        assert_names(&error, object, "damaged");
        assert_eq!(keyspace.problems(), [error.to_string()]);
        fs::write(object, &intact).unwrap();
    }
    edit(&segment, Vec::clear);
    assert_eq!(
        keyspace.content_at(Target::Revision(3)),
        ["k=2"],
        "earlier points do not need it"
    );
    fs::write(&descriptor, r#"{"format": 2}"#).unwrap();
    assert_names(&keyspace.refusal(Target::Latest), &descriptor, "use a newer build");
    fs::remove_file(&descriptor).unwrap();
    assert_names(&keyspace.refusal(Target::Latest), &descriptor, "is missing");
}

#[test]
fn an_unusable_object_is_avoided_if_others_have_its_slots() {
    let mut keyspace = Keyspace::new();
    keyspace.archive_base();
    keyspace.count_up(2);
    edit(&keyspace.archive_base(), Vec::clear);
    keyspace.count_up(2);
    edit(&keyspace.archive(1, 4), Vec::clear);
    keyspace.archive(1, 3);
    assert!(matches!(
        keyspace.refusal(Target::Latest),
        RestoreError::InvalidObject { .. }
    ));
    keyspace.archive(4, 4);
    assert_eq!(keyspace.content_at(Target::Latest), ["k=4"]);
    assert_eq!(keyspace.problems().len(), 2);
}

#[test]
fn the_marks_of_a_diverged_uploader_are_ignored_only_on_request() {
    let (mut keyspace, mut diverged) = (Keyspace::new(), Keyspace::new());
    keyspace.write(&[put("a", "right")]);
    keyspace.archive_base();
    diverged.write(&[put("a", "wrong")]);
    diverged.write(&[put("b", "1")]);
    keyspace.write(&[put("b", "1")]);
    let segment = keyspace.archive(2, 2);
    fs::copy(diverged.archive(2, 2), &segment).unwrap();
    assert_names(&keyspace.refusal(Target::Latest), &segment, "--skip-digest-check");
    keyspace.reader.skip_digest_check();
    assert_eq!(keyspace.content_at(Target::Latest), ["a=right", "b=1"]);
}

#[test]
fn objects_of_another_history_are_refused() {
    let mut keyspace = Keyspace::new();
    let first_base = keyspace.archive_base();
    keyspace.count_up(2);
    let segment = keyspace.archive(1, 2);

    let mut other = Keyspace::new();
    other.write(&[put("other", "1")]);
    let other_base = other.archive_base();
    other.count_up(1);
    let id = HistoryId {
        id: 0x2e,
        ..other.history.id().clone()
    };
    other.history = History::new(other.reader.bucket().clone(), id);
    fs::copy(other.archive(1, 2), &segment).unwrap();
    assert_names(&keyspace.refusal(Target::Latest), &segment, "the log 000000000000002e");

    // This base has the right name, slot and revision. Only the digest can expose it.
    keyspace.archive(1, 2);
    fs::copy(&other_base, first_base.with_file_name(other_base.file_name().unwrap())).unwrap();
    assert_names(&keyspace.refusal(Target::Latest), &segment, "differs at slot 1");

    fs::copy(&other_base, &first_base).unwrap();
    assert_names(
        &keyspace.refusal(Target::Revision(1)),
        &first_base,
        "does not belong here",
    );
}

#[test]
fn points_within_an_import_are_refused() {
    let mut keyspace = Keyspace::new();
    keyspace.archive_base();
    let begin = CopyStep::Begin {
        revision: 50,
        compacted: -1,
    };
    let totals = CopyTotals {
        auth_revision: 1,
        ..CopyTotals::default()
    };
    for step in [begin, CopyStep::Open(totals)] {
        keyspace.write(&[Command::Copy(CopyChange { source: 1, step })]);
    }
    keyspace.count_up(1);
    let window_starts = |import| {
        keyspace.reader.block_on(keyspace.history.put_import(import)).unwrap();
        let windows = keyspace.reader.block_on(keyspace.history.timeline()).unwrap().windows();
        windows.iter().map(|window| window.from).collect::<Vec<_>>()
    };
    keyspace.archive(1, 1);
    assert_eq!(window_starts(Import::Unfinished), []);
    keyspace.archive(2, 3);
    let end = keyspace.log[1].1.point;
    assert_eq!(window_starts(Import::Finished(end)), [end]);
    assert_eq!(keyspace.content_at(Target::Revision(50)), [""; 0]);
    assert!(matches!(
        keyspace.refusal(Target::Slot(Slot(1))),
        RestoreError::Importing
    ));
    let error = keyspace.refusal(Target::Revision(20));
    assert!(
        matches!(error, RestoreError::BeforeImport { imported: 50, .. }),
        "{error}"
    );
    assert_eq!(keyspace.content_at(Target::Revision(51)), ["k=3"]);
}
