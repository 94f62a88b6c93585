//! Checks that stores convert from etcd's format to Synod's and back without loss.

#[cfg(target_os = "linux")]
mod io_errors;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use etcd_backup::messages::{KeyValue, Lease, Permission, Role, User};
use etcd_backup::{Backup, BackupExporter, Change, ChecksumMode};
use proptest::prelude::*;
use storage::machine::StateRow;

use super::backup_file::BackupFile;
use super::convert::{ConvertOptions, ConvertSummary, ConvertTarget, convert};
use super::file::{BackupSummary, scan};

const TO_SYNOD: ConvertOptions = ConvertOptions {
    target: ConvertTarget::Synod,
    bump: 0,
    skip_checksum: false,
};
const TO_ETCD: ConvertOptions = ConvertOptions {
    target: ConvertTarget::Etcd,
    ..TO_SYNOD
};

fn converted(from: &Path, into: &Path, conversion: ConvertOptions) -> (ConvertSummary, Vec<String>) {
    let mut notes = Vec::new();
    let done = convert(from, into, conversion, &mut notes, &mut |_, _, _| {});
    (done.expect("it can be converted"), notes)
}

fn snapshot(from: &Path, into: &Path, conversion: ConvertOptions) -> (BackupSummary, Vec<String>) {
    match converted(from, into, conversion) {
        (ConvertSummary::Snapshot(facts), notes) => (facts, notes),
        (other, _) => panic!("{other:?}"),
    }
}

/// The value and lease of a put, or `None` for a deletion.
type Row = Option<(Vec<u8>, i64)>;

/// Rows indexed by key and revision.
type Rows = BTreeMap<(Vec<u8>, i64), Row>;

fn rows() -> impl Strategy<Value = Rows> {
    let keys = prop::collection::vec(0u8..3, 1..4);
    let value = prop::collection::vec(any::<u8>(), 0..300);
    let row = prop::option::weighted(0.7, (value, 0i64..4));
    prop::collection::btree_map((keys, 2i64..60), row, 0..200)
}

/// Writes an etcd backup in which leases 1 and 2 exist, and lease 3 does not.
fn backup(rows: &Rows, compacted: i64, path: &Path) {
    let mut export = BackupExporter::new(path.parent().expect("a directory"), 5000);
    for ((key, revision), row) in rows {
        let put = |(value, lease): &(Vec<u8>, i64)| KeyValue {
            key: key.clone(),
            create_revision: 2,
            mod_revision: *revision,
            version: revision - 1,
            value: value.clone(),
            lease: *lease,
        };
        let taken = match row.as_ref().map(put) {
            Some(kv) => export.put(&kv),
            None => export.delete(*revision, key.clone()),
        };
        taken.expect("the disk has space");
    }
    for id in [1, 2] {
        let lease = Lease {
            id,
            ttl: 60 * id,
            remaining_ttl: 0,
        };
        export.lease(&lease).expect("the disk has space");
    }
    let permissions = vec![Permission {
        access: 2,
        key: b"a".to_vec(),
        range_end: b"\0".to_vec(),
    }];
    let name = b"clerk".to_vec();
    export.role(&Role { name, permissions }).expect("the disk has space");
    let user = User {
        name: b"ann".to_vec(),
        password: b"$2a$".to_vec(),
        roles: vec!["clerk".to_owned()],
        options: None,
    };
    export.user(&user).expect("the disk has space");
    export.auth(true, 7).expect("the disk has space");
    if compacted > 0 {
        export.compacted(compacted).expect("the disk has space");
    }
    let mut file = fs::File::create(path).expect("the disk has space");
    export
        .finish()
        .expect("the disk has space")
        .write(&mut file)
        .expect("the disk has space");
}

/// Returns the versions that a reader at `compacted` or later can see, with their leases. This is a naive reference
/// implementation.
fn visible(rows: &Rows, compacted: i64) -> Rows {
    let newest = |key: &[u8], until: i64| {
        let of_key = rows
            .keys()
            .filter(|(other, revision)| other == key && *revision <= until);
        of_key.map(|(_, revision)| *revision).max()
    };
    let kept = rows.iter().filter(|((key, revision), row)| {
        *revision > compacted || newest(key, compacted) == Some(*revision) && row.is_some()
    });
    let kept = kept.map(|((key, revision), row)| {
        let row = row.clone().map(|(value, lease)| {
            let is_newest = newest(key, i64::MAX) == Some(*revision);
            (value, if is_newest && lease == 3 { 0 } else { lease })
        });
        ((key.clone(), *revision), row)
    });
    kept.collect()
}

/// Returns the versions in a snapshot, and the keys attached to leases.
fn content(path: &Path) -> (Rows, BTreeSet<(i64, Vec<u8>)>) {
    let (mut rows, mut attached) = (Rows::new(), BTreeSet::new());
    let read = scan(path, &mut |_| Ok(()), &mut |table_key, value| {
        if let Some(StateRow::Version { key, revision, put }) = StateRow::read(table_key, value)? {
            let row = put.map(|put| (put.value.to_vec(), put.lease));
            rows.insert((key.into_owned(), revision), row);
        } else if let [b'e', lease @ .., _] = table_key
            && let Some((lease, _)) = lease.split_first_chunk()
        {
            attached.insert((i64::from_be_bytes(*lease), table_key[9..].to_vec()));
        }
        Ok(())
    });
    read.expect("a snapshot");
    (rows, attached)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn a_store_round_trips_unchanged(rows in rows(), compacted in 0i64..60) {
        let dir = tempfile::tempdir().expect("a directory");
        let at = |name: &str| dir.path().join(name);
        backup(&rows, compacted, &at("a.db"));
        let (facts, notes) = snapshot(&at("a.db"), &at("a.snap"), TO_SYNOD);
        let expected = visible(&rows, compacted);
        let (found, attached) = content(&at("a.snap"));
        prop_assert_eq!(&found, &expected);
        let highest = rows.keys().map(|(_, revision)| *revision).max().unwrap_or(1);
        prop_assert_eq!((facts.revision, facts.compacted), (highest.max(compacted), compacted));
        // The newest version of each key contains its lease.
        let newest: BTreeMap<_, _> = expected.iter().map(|((key, _), row)| (key, row)).collect();
        let leased = newest.iter().filter_map(|(key, row)| Some((row.as_ref()?.1, key.to_vec())));
        prop_assert_eq!(attached, leased.filter(|(lease, _)| *lease > 0).collect());
        let newest = rows.iter().map(|((key, _), row)| (key, row)).collect::<BTreeMap<_, _>>();
        let released = newest.values().any(|row| row.as_ref().is_some_and(|(_, lease)| *lease == 3));
        prop_assert_eq!(notes.len(), usize::from(released));

        converted(&at("a.snap"), &at("b.db"), TO_ETCD);
        let (again, _) = snapshot(&at("b.db"), &at("b.snap"), TO_SYNOD);
        // The checksum covers all rows.
        prop_assert_eq!(again.checksum, facts.checksum);
        prop_assert_eq!(fs::read_dir(dir.path()).expect("a directory").count(), 4, "nothing else is left");
    }
}

#[test]
fn a_bump_raises_the_revision_and_compacts_the_history_in_each_direction() {
    let dir = tempfile::tempdir().expect("a directory");
    let at = |name: &str| dir.path().join(name);
    let rows = Rows::from([((b"a".to_vec(), 5), Some((b"v".to_vec(), 1)))]);
    backup(&rows, 0, &at("a.db"));
    snapshot(&at("a.db"), &at("a.snap"), TO_SYNOD);
    let raised = |conversion| ConvertOptions {
        bump: 1000,
        ..conversion
    };
    for (from, into) in [("a.db", "b.snap"), ("a.snap", "c.snap")] {
        let (facts, _) = snapshot(&at(from), &at(into), raised(TO_SYNOD));
        assert_eq!((facts.revision, facts.compacted, facts.keys), (1005, 1004, 1), "{into}");
        assert_eq!(content(&at(into)).0, rows);
    }
    converted(&at("a.snap"), &at("d.db"), raised(TO_ETCD));
    let backup = Backup::open(&at("d.db"), ChecksumMode::Checked, &mut |_, _| {}).expect("a backup");
    assert_eq!(backup.compacted().expect("readable"), 1005);
    let mut last = None;
    let read = backup.changes(&mut |revision, change| {
        last = Some((revision, change));
        Ok(())
    });
    read.expect("readable");
    assert_eq!(
        last,
        Some((1005, Change::Bumped)),
        "etcd learns its revision from its rows"
    );
}

#[test]
fn an_etcd_backup_restores_like_its_converted_snapshot() {
    let dir = tempfile::tempdir().expect("a directory");
    let at = |name: &str| dir.path().join(name);
    let rows = (2..50).map(|revision| ((b"a".to_vec(), revision), Some((vec![7; 50_000], 1))));
    backup(&rows.collect(), 0, &at("a.db"));
    let (expected, _) = snapshot(&at("a.db"), &at("a.snap"), TO_SYNOD);
    let chunks = |file: &str| {
        let saved = BackupFile::open(&at(file), &at("new")).expect("a file");
        let mut chunks = Vec::new();
        for _ in 0..2 {
            chunks.clear();
            let facts = saved.read(&mut |chunk| {
                chunks.push(chunk.to_vec());
                Ok(())
            });
            assert_eq!(facts.expect("the file is valid").checksum, expected.checksum);
        }
        chunks
    };
    let found = chunks("a.db");
    assert!(found.len() > 2 && found == chunks("a.snap"));
    assert_eq!(
        fs::read_dir(at("new")).expect("a directory").count(),
        0,
        "no temporary file is left"
    );
}

#[test]
fn a_failed_conversion_reports_why_and_leaves_no_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let at = |name: &str| dir.path().join(name);
    backup(&Rows::new(), 0, &at("a.db"));
    snapshot(&at("a.db"), &at("a.snap"), TO_SYNOD);
    let whole = fs::read(at("a.db")).expect("a file");
    fs::write(at("cut.db"), &whole[..whole.len() - 5000]).expect("the disk has space");
    let half = fs::read(at("a.snap")).expect("a file");
    fs::write(at("cut.snap"), &half[..half.len() / 2]).expect("the disk has space");
    fs::write(at("y.part"), &whole).expect("the disk has space");
    let huge = ConvertOptions {
        bump: u64::MAX,
        ..TO_SYNOD
    };
    for (from, into, conversion, sentence) in [
        ("none.db", "x", TO_SYNOD, "No such file"),
        ("cut.db", "x", TO_SYNOD, "it is cut off"),
        ("cut.snap", "x", TO_ETCD, "it is cut off"),
        ("a.db", "x", TO_ETCD, "not a Synod snapshot"),
        ("a.snap", "x", TO_SYNOD, "a Synod snapshot already"),
        ("a.db", "x", huge, "can rise by"),
        ("a.db", "a.snap", TO_SYNOD, "exists already"),
        ("y.part", "y", TO_SYNOD, "rename it first"),
    ] {
        let refused = convert(&at(from), &at(into), conversion, &mut Vec::new(), &mut |_, _, _| {});
        let reason = refused.expect_err(sentence).to_string();
        assert!(reason.contains(sentence), "{reason}");
        assert_eq!(fs::read_dir(dir.path()).expect("a directory").count(), 5, "{from}");
    }
    let refused = convert(
        &at("a.db"),
        Path::new("-"),
        TO_SYNOD,
        &mut Vec::new(),
        &mut |_, _, _| {},
    );
    assert!(refused.expect_err("no file").to_string().contains("standard output"));
}

#[test]
fn a_sort_error_names_the_directory() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("a.db");
    backup(&Rows::new(), 0, &path);
    // No file can be created in this directory.
    let Err(reason) = BackupFile::open(&path, Path::new("/proc/self")) else {
        panic!("the rows were sorted");
    };
    assert!(reason.to_string().contains("sorted in /proc/self"), "{reason}");
}
