//! The check of RocksDB's `MANIFEST` before RocksDB reads it.
//!
//! The file `CURRENT` names the current `MANIFEST`, which lists the SST files. RocksDB reads the `MANIFEST` as a log,
//! and certain flipped bits make it loop forever. If a record's type turns into one of the types for recycled files,
//! RocksDB rejects the record but does not skip it. A node that hangs at startup reports nothing, so every record is
//! checked here first, and a damaged file is reported.
//!
//! RocksDB syncs each change to a `MANIFEST` before relying on it. A crash therefore leaves at most the last change
//! incomplete, with any subset of its pages on the disk. Such a tail is harmless, because nothing depends on that
//! change as long as all files of earlier changes exist. RocksDB treats some of these tails as damage, so they are
//! truncated before it reads the file. An inspection must not modify the file, so it gives RocksDB a
//! [`ShadowDirectory`] instead.

use std::fs::{self, DirBuilder};
use std::io::{Error, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, symlink};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use crate::records::{self, FIRST, FULL, LAST, MIDDLE, ParsedRecord, TornTail};

/// Why RocksDB must not open a directory.
#[derive(Debug)]
pub(crate) enum ManifestError {
    /// A file is damaged.
    Damaged(String),
    /// A file cannot be read.
    Unreadable(Error),
}

impl From<Error> for ManifestError {
    fn from(error: Error) -> ManifestError {
        ManifestError::Unreadable(error)
    }
}

/// Checks the `MANIFEST` of the RocksDB directory `dir`, and truncates an incomplete tail. Fails if the file is
/// missing, or damaged anywhere else.
pub(crate) fn repair(dir: &Path) -> Result<(), ManifestError> {
    match check(dir)? {
        Some(loose) => loose.truncate().map_err(ManifestError::Unreadable),
        None => Ok(()),
    }
}

/// Checks the `MANIFEST` of the RocksDB directory `dir`, and returns its incomplete tail, if any. Fails if the file is
/// missing, or damaged anywhere else.
fn check(dir: &Path) -> Result<Option<TornTail>, ManifestError> {
    let (file, bytes, end) = read_verified(dir)?;
    Ok(TornTail::after(&file, end, bytes.len()))
}

/// Returns the tails of the `MANIFEST` that begin with each of its last `count` complete changes, the shortest first.
pub(crate) fn last_changes(dir: &Path, count: usize) -> Result<Vec<TornTail>, ManifestError> {
    let (file, bytes, end) = read_verified(dir)?;
    // Without its last byte, a change is a torn write.
    let ends = std::iter::successors(Some(end), |end| verify(&bytes[..end.checked_sub(1)?]).ok());
    let starts = ends.skip(1).take(count);
    Ok(starts
        .filter_map(|start| TornTail::after(&file, start, bytes.len()))
        .collect())
}

/// Returns the path and the content of the `MANIFEST`, and the end of its last complete change.
fn read_verified(dir: &Path) -> Result<(PathBuf, Vec<u8>, usize), ManifestError> {
    let current = read(dir, "CURRENT")?;
    let Some(name) = named(&current) else {
        return Err(ManifestError::Damaged(format!(
            "the file CURRENT holds \"{}\" and names no MANIFEST",
            current.escape_ascii()
        )));
    };
    let bytes = read(dir, name)?;
    let end = verify(&bytes).map_err(|at| {
        ManifestError::Damaged(format!(
            "the file {name} ({} bytes) has a bad record at byte {at}, which is not a torn last write",
            bytes.len()
        ))
    })?;
    Ok((dir.join(name), bytes, end))
}

/// A directory that RocksDB can open read-only. It is the original directory, unless the `MANIFEST` has an incomplete
/// tail. In that case it is a temporary directory with links to the original files and a truncated copy of the
/// `MANIFEST`.
pub(crate) struct ShadowDirectory {
    path: PathBuf,
    is_temporary: bool,
}

impl ShadowDirectory {
    /// Prepares a path at which RocksDB can open `dir` read-only. Fails in the same cases as [`repair`].
    pub(crate) fn new(dir: &Path) -> Result<ShadowDirectory, ManifestError> {
        let Some(loose) = check(dir)? else {
            let path = dir.to_owned();
            return Ok(ShadowDirectory {
                path,
                is_temporary: false,
            });
        };
        ShadowDirectory::without(dir, &loose)
    }

    /// Prepares a view of `dir` whose `MANIFEST` lacks the tail `loose`.
    pub(crate) fn without(dir: &Path, loose: &TornTail) -> Result<ShadowDirectory, ManifestError> {
        static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);
        let number = NEXT_NUMBER.fetch_add(1, Ordering::Relaxed);
        let path = std::env::temp_dir().join(format!("synod-look-{}-{number}", std::process::id()));
        let named = |error: Error| Error::new(error.kind(), format!("{}: {error}", path.display()));
        DirBuilder::new().mode(0o700).create(&path).map_err(named)?;
        let stand_in = ShadowDirectory {
            path,
            is_temporary: true,
        };
        stand_in.fill(dir, loose)?;
        Ok(stand_in)
    }

    fn fill(&self, dir: &Path, loose: &TornTail) -> Result<(), Error> {
        for file in fs::read_dir(dir.canonicalize()?)? {
            let file = file?;
            let here = self.path.join(file.file_name());
            if Some(file.file_name().as_os_str()) == loose.file.file_name() {
                let mut whole = fs::read(file.path())?;
                whole.truncate(usize::try_from(loose.from).unwrap_or(usize::MAX));
                fs::write(here, whole)?;
            } else {
                symlink(file.path(), here)?;
            }
        }
        Ok(())
    }

    /// Returns the path that RocksDB should open.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for ShadowDirectory {
    fn drop(&mut self) {
        if self.is_temporary {
            // An error is ignored: the directory has only links and one small file, and the system cleans up temporary
            // directories.
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

fn read(dir: &Path, name: &str) -> Result<Vec<u8>, ManifestError> {
    fs::read(dir.join(name)).map_err(|error| match error.kind() {
        ErrorKind::NotFound => ManifestError::Damaged(format!("the file {name} is missing")),
        kind => ManifestError::Unreadable(Error::new(kind, format!("{name}: {error}"))),
    })
}

/// Returns the name of the `MANIFEST`, given the content of `CURRENT`.
fn named(current: &[u8]) -> Option<&str> {
    let name = std::str::from_utf8(current.strip_suffix(b"\n")?).ok()?;
    let number = name.strip_prefix("MANIFEST-")?;
    (!number.is_empty() && number.bytes().all(|digit| digit.is_ascii_digit())).then_some(name)
}

/// Returns the offset of the end of the last complete change, or the offset of the damage.
fn verify(bytes: &[u8]) -> Result<usize, usize> {
    let (mut at, mut begun, mut end) = (0, false, 0);
    loop {
        match records::at(bytes, at) {
            ParsedRecord::Record { kind, next, .. } => {
                begun = match (begun, kind) {
                    (false, FULL) | (true, LAST) => false,
                    (false, FIRST) | (true, MIDDLE) => true,
                    // The fragments of a change are out of order, or the record type is invalid in this file.
                    _ => return Err(at),
                };
                at = next;
                if !begun {
                    end = next;
                }
            }
            ParsedRecord::Padding(next) => at = next,
            ParsedRecord::End | ParsedRecord::Torn => return Ok(end),
            ParsedRecord::Bad => return Err(at),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three changes: one in a single record, one that spans three blocks, and another in a single record. The last
    /// three bytes of the first block are padding.
    const CHANGES: [(u8, usize); 5] = [(FULL, 90), (FIRST, 32_661), (MIDDLE, 32_761), (LAST, 40), (FULL, 70)];

    fn put(dir: &Path, current: &[u8], manifest: &[u8]) {
        fs::write(dir.join("CURRENT"), current).expect("a writable directory");
        fs::write(dir.join("MANIFEST-000007"), manifest).expect("a writable directory");
    }

    fn fault(dir: &Path) -> String {
        match check(dir) {
            Err(ManifestError::Damaged(what)) => what,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn every_prefix_is_accepted_up_to_its_last_complete_change() {
        let (bytes, starts) = records::build_test_file(&CHANGES);
        // The three changes begin at records 0, 1 and 4.
        let ends = [0, starts[1], starts[4], bytes.len()];
        for end in (0..=bytes.len())
            .rev()
            .step_by(97)
            .chain(bytes.len() - 300..bytes.len())
        {
            let whole = ends.into_iter().rfind(|whole| *whole <= end);
            assert_eq!(verify(&bytes[..end]).ok(), whole, "cut at {end}");
        }
        let mut reserved = bytes.clone();
        reserved.resize(bytes.len() + 5000, 0);
        assert_eq!(verify(&reserved), Ok(bytes.len()));
    }

    /// Simulates a power failure during the last change. The change spans two pages, and only one of them reaches the
    /// disk.
    #[test]
    fn a_last_change_that_lacks_a_page_is_cut_off_and_one_that_others_follow_is_damage() {
        let changes = [(FULL, 4000), (FULL, 300), (FULL, 60)];
        let (bytes, starts) = records::build_test_file(&changes);
        let last = &bytes[..starts[2]];
        for (from, to) in [(starts[1], 4096), (4096, starts[2])] {
            let dir = tempfile::tempdir().expect("a directory");
            let mut torn = last.to_vec();
            torn[from..to].fill(0);
            put(dir.path(), b"MANIFEST-000007\n", &torn);
            let stand_in = ShadowDirectory::new(dir.path()).expect("a torn end");
            let copied = |dir: &Path| fs::read(dir.join("MANIFEST-000007")).expect("it is there");
            assert_eq!(copied(stand_in.path()), bytes[..starts[1]]);
            assert_eq!(copied(dir.path()), torn, "an inspection changes nothing");
            let elsewhere = stand_in.path().to_owned();
            drop(stand_in);
            assert!(!elsewhere.exists());
            repair(dir.path()).expect("a torn end");
            assert_eq!(copied(dir.path()), bytes[..starts[1]]);
            assert!(ShadowDirectory::new(dir.path()).is_ok_and(|stand_in| stand_in.path() == dir.path()));
            let mut followed = bytes.clone();
            followed[from..to].fill(0);
            put(dir.path(), b"MANIFEST-000007\n", &followed);
            assert!(fault(dir.path()).contains("bad record"));
        }
    }

    #[test]
    fn every_flipped_bit_is_noticed_where_its_record_begins() {
        records::assert_every_flip_is_detected(&[(FULL, 90), (FIRST, 60), (LAST, 40), (FULL, 70)], |bytes| {
            verify(bytes).map(drop)
        });
    }

    #[test]
    fn chunks_out_of_order_and_types_of_other_files_are_noticed() {
        for (kinds, at) in [
            (vec![MIDDLE], 0),
            (vec![LAST], 0),
            (vec![FULL, LAST], 1),
            (vec![FIRST, FULL], 1),
            (vec![FIRST, FIRST], 1),
            (vec![FIRST, MIDDLE, LAST, MIDDLE], 3),
            // Record types for recycled files, compressed files and files with timestamps, and an unknown type.
            (vec![FULL, 5], 1),
            (vec![5], 0),
            (vec![8], 0),
            (vec![FULL, 9], 1),
            (vec![FULL, 10], 1),
            (vec![FULL, 255], 1),
        ] {
            let changes: Vec<_> = kinds.iter().map(|kind| (*kind, 20)).collect();
            let (bytes, starts) = records::build_test_file(&changes);
            assert_eq!(verify(&bytes), Err(starts[at]), "{kinds:?}");
        }
    }

    #[test]
    fn current_must_name_an_existing_manifest() {
        let dir = tempfile::tempdir().expect("a directory");
        assert_eq!(fault(dir.path()), "the file CURRENT is missing");
        let (bytes, _) = records::build_test_file(&CHANGES);
        put(dir.path(), b"MANIFEST-000007\n", &bytes);
        check(dir.path()).expect("an intact directory");
        for current in [
            &b""[..],
            b"MANIFEST-000007",
            b"MANIFEST-\n",
            b"MANIFEST-00000\x17\n",
            b"../MANIFEST-000007\n",
            b"\xff\n",
        ] {
            put(dir.path(), current, &bytes);
            assert!(fault(dir.path()).contains("names no MANIFEST"), "{current:?}");
        }
        put(dir.path(), b"MANIFEST-000008\n", &bytes);
        assert_eq!(fault(dir.path()), "the file MANIFEST-000008 is missing");
        let mut bad = bytes.clone();
        bad[100] ^= 1;
        put(dir.path(), b"MANIFEST-000007\n", &bad);
        assert_eq!(
            fault(dir.path()),
            format!(
                "the file MANIFEST-000007 ({} bytes) has a bad record at byte 97, which is not a torn last write",
                bad.len()
            )
        );
    }
}
