//! Tests that backups made by real etcd versions can be read, that written backups can be read back, and that damaged
//! files are rejected.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use etcd_backup::messages::{Alarm, KeyValue, Lease, Permission, Role, User, UserOptions};
use etcd_backup::{Backup, BackupExporter, Change, ChecksumMode, EtcdBackupError};
use proptest::prelude::*;
use ring::digest::{SHA256, digest};

/// The whole content of a file.
#[derive(Clone, PartialEq, Debug, Default)]
struct BackupContent {
    /// The changes, sorted by revision and then by key.
    changes: Vec<(i64, Change)>,
    compacted: i64,
    auth: (bool, u64),
    leases: Vec<Lease>,
    users: Vec<User>,
    roles: Vec<Role>,
    alarms: Vec<Alarm>,
}

fn open(path: &Path, sum: ChecksumMode) -> Result<Backup, EtcdBackupError> {
    Backup::open(path, sum, &mut |read, all| assert!(read <= all))
}

fn read(path: &Path, sum: ChecksumMode) -> Result<BackupContent, EtcdBackupError> {
    let backup = open(path, sum)?;
    let mut store = BackupContent {
        compacted: backup.compacted()?,
        auth: backup.auth()?,
        alarms: backup.alarms()?,
        ..BackupContent::default()
    };
    backup.changes(&mut |revision, change| {
        store.changes.push((revision, change));
        Ok(())
    })?;
    let BackupContent {
        leases, users, roles, ..
    } = &mut store;
    backup.leases(&mut |lease| {
        leases.push(lease);
        Ok(())
    })?;
    backup.users(&mut |user| {
        users.push(user);
        Ok(())
    })?;
    backup.roles(&mut |role| {
        roles.push(role);
        Ok(())
    })?;
    Ok(store)
}

fn write(store: &BackupContent, path: &Path, limit: usize) -> std::io::Result<()> {
    let mut export = BackupExporter::new(path.parent().expect("a directory"), limit);
    // Add the changes in reverse, because the exporter must accept any order.
    for (revision, change) in store.changes.iter().rev() {
        match change {
            Change::Put(kv) => export.put(kv)?,
            Change::Deleted(key) => export.delete(*revision, key.clone())?,
            Change::Bumped => export.bump(*revision)?,
        }
    }
    store.users.iter().try_for_each(|user| export.user(user))?;
    store.roles.iter().try_for_each(|role| export.role(role))?;
    store.leases.iter().try_for_each(|lease| export.lease(lease))?;
    export.auth(store.auth.0, store.auth.1)?;
    if store.compacted > 0 {
        export.compacted(store.compacted)?;
    }
    let laid = export.finish()?;
    laid.write(&mut fs::File::create(path)?)?;
    assert_eq!(fs::metadata(path)?.len(), laid.len());
    Ok(())
}

fn golden(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name)
}

fn put(key: &str, value: &str, [create_revision, mod_revision, version]: [i64; 3]) -> (i64, Change) {
    let kv = KeyValue {
        key: key.into(),
        create_revision,
        mod_revision,
        version,
        value: value.into(),
        lease: 0,
    };
    (mod_revision, Change::Put(kv))
}

#[test]
fn files_of_real_etcds_are_understood() {
    for name in ["etcd-3.4.db", "etcd-3.5.db", "etcd-3.5-bumped.db"] {
        let store = read(&golden(name), ChecksumMode::Checked).expect(name);
        let lease = store.leases[0].id;
        let (at, mut leased) = put("leased", "v", [10, 10, 1]);
        if let Change::Put(kv) = &mut leased {
            kv.lease = lease;
        }
        let deleted = |revision, key: &str| (revision, Change::Deleted(key.into()));
        let mut changes = vec![
            put("a", "3", [2, 6, 3]),
            put("gone", "x", [7, 7, 1]),
            deleted(8, "gone"),
            put("t1", "x", [9, 9, 1]),
            put("t2", "y", [9, 9, 1]),
            deleted(9, "a"),
            (at, leased),
            put("long", &"z".repeat(9000), [11, 11, 1]),
            put("b", "2", [12, 12, 1]),
        ];
        let mut found = store.changes.clone();
        // Ignore revisions up to the compaction at 5, because it is up to etcd which of those rows remain.
        found.retain(|(revision, _)| *revision > 5);
        let bumped = name.contains("bumped");
        if bumped {
            // Bumping the revision also compacted the store, which removed the history of the deleted keys.
            let gone = |key: &[u8]| key == b"a" || key == b"gone";
            changes.retain(|(_, change)| match change {
                Change::Put(kv) => !gone(&kv.key),
                Change::Deleted(key) => !gone(key),
                Change::Bumped => true,
            });
            changes.extend([(1012, Change::Bumped), put("after", "bump", [1013, 1013, 1])]);
        }
        assert!(found == changes, "{name}: {} changes", found.len());
        assert_eq!(store.compacted, if bumped { 1012 } else { 5 }, "{name}");
        assert!(store.auth.0 && store.auth.1 > 1 && store.alarms.is_empty(), "{name}");
        assert_eq!((store.leases.len(), store.leases[0].ttl), (1, 3600), "{name}");
        let users = store.users.iter().map(|user| (&user.name[..], user.roles.join(" ")));
        let expected: [(&[u8], &str); 3] = [(b"ann", "clerk"), (b"cert", ""), (b"root", "root")];
        assert_eq!(
            users.collect::<Vec<_>>(),
            expected.map(|(name, roles)| (name, roles.to_owned()))
        );
        assert!(
            store.users[0].password.starts_with(b"$2a$") && store.users[1].password.is_empty(),
            "{name}"
        );
        let right = |access, key: &str, end: &[u8]| Permission {
            access,
            key: key.into(),
            range_end: end.into(),
        };
        let clerk = Role {
            name: "clerk".into(),
            permissions: vec![
                right(1, "one", b""),
                right(2, "orders/", b"orders0"),
                right(0, "z", b"\0"),
            ],
        };
        assert!(store.roles.contains(&clerk), "{name}: {:?}", store.roles);
    }
}

/// Generates random stores in which each key changes at most once per revision, as in etcd.
fn stores() -> impl Strategy<Value = BackupContent> {
    // Most values are small, some are about the size of a page, and a few span many pages.
    let value = prop_oneof![8 => 0usize..200, 2 => 1000usize..5000, 1 => 20_000usize..30_000];
    let change = (0u8..30, 1i64..40, prop::option::weighted(0.8, value), 0i64..3);
    let name = "[a-z]{1,5}";
    let leases = prop::collection::btree_map(any::<i64>(), 1i64..100, 0..200);
    let users = prop::collection::btree_map(name, prop::option::of("[$a-z]{1,60}"), 0..60);
    let roles = prop::collection::btree_map(name, prop::collection::btree_set("[a-z]{1,9}", 0..4), 0..9);
    let changes = prop::collection::vec(change, 0..700);
    (changes, leases, users, roles, any::<bool>(), 0i64..9).prop_map(
        |(changes, leases, users, roles, enabled, compacted)| {
            let rows: BTreeMap<_, _> = changes
                .into_iter()
                .map(|(key, revision, len, lease)| {
                    let key = vec![key; 1 + usize::from(key) * 9];
                    let change = match len {
                        None => Change::Deleted(key.clone()),
                        Some(len) => Change::Put(KeyValue {
                            key: key.clone(),
                            create_revision: 1,
                            mod_revision: revision,
                            version: 1,
                            value: vec![len as u8; len],
                            lease,
                        }),
                    };
                    ((revision, key), change)
                })
                .collect();
            let mut leases: Vec<Lease> = leases
                .into_iter()
                .map(|(id, ttl)| Lease {
                    id,
                    ttl,
                    remaining_ttl: 0,
                })
                .collect();
            leases.sort_by_key(|lease| lease.id.cast_unsigned());
            BackupContent {
                changes: rows
                    .into_iter()
                    .map(|((revision, _), change)| (revision, change))
                    .collect(),
                compacted,
                auth: (enabled, 7),
                leases,
                users: users
                    .into_iter()
                    .map(|(name, password)| User {
                        name: name.into(),
                        options: Some(UserOptions {
                            no_password: password.is_none(),
                        }),
                        password: password.unwrap_or_default().into(),
                        roles: vec!["r".to_owned()],
                    })
                    .collect(),
                roles: roles
                    .into_iter()
                    .map(|(name, keys)| Role {
                        name: name.into(),
                        permissions: keys
                            .into_iter()
                            .map(|key| Permission {
                                access: 2,
                                key: key.into(),
                                range_end: vec![0],
                            })
                            .collect(),
                    })
                    .collect(),
                alarms: Vec::new(),
            }
        },
    )
}

/// Lists the pages of a file. Each entry has the page's number, its kind, its element count, and its length in pages
/// including overflow.
fn pages(bytes: &[u8]) -> Vec<(usize, u8, u16, usize)> {
    let (mut found, mut at) = (Vec::new(), 0);
    while (at + 1) * 4096 <= bytes.len() {
        let page = &bytes[at * 4096..];
        let count = u16::from_le_bytes([page[10], page[11]]);
        let more = u32::from_le_bytes([page[12], page[13], page[14], page[15]]) as usize;
        found.push((at, page[8], count, 1 + more));
        at += 1 + more;
    }
    found
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_written_store_is_read_unchanged(store in stores(), limit in 1000usize..1_000_000) {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("a.db");
        write(&store, &path, limit).expect("enough disk space");
        prop_assert_eq!(read(&path, ChecksumMode::Checked).expect("what was written"), store);
        // Check that every branch has at least two children, because etcd panics when it empties the only child of a
        // branch.
        let bytes = fs::read(&path).expect("a file");
        for (number, kind, count, _) in pages(&bytes) {
            prop_assert!(kind != 1 || count >= 2, "page {} has {} children", number, count);
        }
    }
}

#[test]
fn a_large_tree_has_branches_of_branches_and_every_row() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("a.db");
    let changes = (1..60_000).map(|revision| put("key", &"v".repeat(300), [1, revision, revision]));
    let store = BackupContent {
        changes: changes.collect(),
        auth: (false, 1),
        ..BackupContent::default()
    };
    write(&store, &path, 1 << 20).expect("enough disk space");
    assert!(read(&path, ChecksumMode::Checked).expect("what was written") == store);
    let branches = pages(&fs::read(&path).expect("a file"));
    let branches = branches.iter().filter(|(_, kind, ..)| *kind == 1).count();
    assert!(branches > 40, "{branches}");
}

fn small(path: &Path) -> Vec<u8> {
    let store = BackupContent {
        changes: vec![put("a", "1", [2, 2, 1]), put("b", "2", [3, 3, 1])],
        auth: (false, 1),
        ..BackupContent::default()
    };
    write(&store, path, 1000).expect("enough disk space");
    fs::read(path).expect("a file")
}

#[test]
fn every_flipped_byte_and_every_missing_one_is_noticed() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("a.db");
    let whole = small(&path);
    let file = File::options().write(true).open(&path).expect("a file");
    let refused = || open(&path, ChecksumMode::Checked).is_err();
    for (at, byte) in whole.iter().enumerate() {
        file.write_all_at(&[byte ^ 1 << (at % 8)], at as u64)
            .expect("enough disk space");
        assert!(refused(), "byte {at} is flipped");
        file.write_all_at(&[*byte], at as u64).expect("enough disk space");
    }
    assert!(!refused(), "the file is intact again");
    for len in (0..whole.len()).rev() {
        file.set_len(len as u64).expect("a file");
        assert!(refused(), "the file ends after {len} bytes");
    }
}

#[test]
fn a_damaged_file_does_not_panic_when_the_checksum_is_skipped() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("a.db");
    let whole = small(&path);
    let file = File::options().write(true).open(&path).expect("a file");
    for (at, byte) in whole.iter().enumerate() {
        for damage in [0xff, byte ^ 1] {
            file.write_all_at(&[damage], at as u64).expect("enough disk space");
            let _ = read(&path, ChecksumMode::Skipped);
        }
        file.write_all_at(&[*byte], at as u64).expect("enough disk space");
    }
}

#[test]
fn each_error_has_its_own_message() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("a.db");
    let whole = small(&path);
    let body = &whole[..whole.len() - 32];
    let cases: [(Vec<u8>, &str); 8] = [
        (Vec::new(), "it is empty"),
        (vec![0x1f, 0x8b, 8, 0], "compressed with gzip"),
        (b"once upon a time".to_vec(), "not an etcd backup"),
        (whole[..9000].to_vec(), "it is cut off after 9000 of"),
        ([&whole[..], b"x"].concat(), "something was appended"),
        (body.to_vec(), "it has no checksum"),
        ([body, &[0; 8192]].concat(), "it has no checksum"),
        ([body, &[7; 32]].concat(), "its checksum does not match its content"),
    ];
    for (bytes, sentence) in cases {
        fs::write(&path, bytes).expect("enough disk space");
        let fault = open(&path, ChecksumMode::Checked).expect_err(sentence).to_string();
        assert!(fault.contains(sentence), "{fault}");
    }
    fs::write(&path, [body, &[0; 8192]].concat()).expect("enough disk space");
    let store = read(&path, ChecksumMode::Skipped).expect("the db of a data directory");
    assert_eq!(store.changes.len(), 2);
}

#[test]
fn pages_of_64_kib_are_read() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("a.db");
    let changes = (2..900).map(|revision| put("k", &"v".repeat(revision as usize * 10), [2, revision, revision - 1]));
    let store = BackupContent {
        changes: changes.collect(),
        auth: (true, 3),
        ..BackupContent::default()
    };
    write(&store, &path, 1 << 20).expect("enough disk space");
    let small = fs::read(&path).expect("a file");
    // Convert the file to 64 KiB pages: copy each page to its new offset, and update the page size in the meta pages.
    let count = small.len() / 4096;
    let mut large = vec![0; count << 16];
    for (number, _, _, len) in pages(&small) {
        let bytes = &small[number * 4096..(number + len) * 4096];
        large[number << 16..][..bytes.len()].copy_from_slice(bytes);
    }
    for meta in [0, 1 << 16] {
        let meta = &mut large[meta + 16..];
        meta[8..12].copy_from_slice(&65536u32.to_le_bytes());
        let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
        let sum = meta[..56].iter().fold(0xcbf2_9ce4_8422_2325, step);
        meta[56..64].copy_from_slice(&sum.to_le_bytes());
    }
    let sum = digest(&SHA256, &large);
    large.extend_from_slice(sum.as_ref());
    fs::write(&path, &large).expect("enough disk space");
    assert!(read(&path, ChecksumMode::Checked).expect("a backup") == store);
    // Damage the first meta page. The reader must then find the second one without knowing the page size.
    large[16] = 0;
    fs::write(&path, &large).expect("enough disk space");
    assert!(read(&path, ChecksumMode::Skipped).expect("a backup") == store);
}
