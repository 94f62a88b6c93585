//! A directory of backups, each named by its start time and its store: `backup-20261121T231500Z-STORE.snap`.
//!
//! The name has the store, because an encrypted file or an object in cold storage cannot be read to find it. A name
//! without a store comes from release 0.7.0 or earlier. Such a file belongs to a store only if the store's next backup
//! continues it, as far as the headers of both files show.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use storage::snapshot::SnapshotHeader;
use time::{Date, Duration, Month, OffsetDateTime};

use super::file::read_header;
use super::{BackupFileError, StoreId};

const PREFIX: &str = "backup-";
const SUFFIX: &str = ".snap";
/// The suffix of an incomplete backup.
const PARTIAL_SUFFIX: &str = ".snap.part";
/// The length of a timestamp such as `20261121T231500Z`. In this format, names sort chronologically.
const TIMESTAMP_LEN: usize = 16;

type HeaderReader = Rc<dyn Fn(&Path) -> Option<SnapshotHeader>>;
type Entry = (BackupName, PathBuf);

/// A directory of backups. Other files in it are ignored.
#[derive(Clone)]
pub struct BackupDirectory {
    dir: PathBuf,
    read_header: HeaderReader,
}

/// The result of [`BackupDirectory::prune`].
#[derive(PartialEq, Eq, Debug, Default)]
pub struct PruneSummary {
    /// The files that were removed.
    pub removed: Vec<PathBuf>,
    /// The number of backups that stay because they may belong to another store.
    pub others: usize,
}

impl BackupDirectory {
    /// Opens an existing directory.
    pub fn open(dir: &Path) -> Result<BackupDirectory, BackupFileError> {
        if !dir.is_dir() {
            return Err(BackupFileError::NotDirectory(dir.to_owned()));
        }
        Ok(BackupDirectory {
            dir: dir.to_owned(),
            read_header: Rc::new(|path| read_header(File::open(path).ok()?)),
        })
    }

    /// Sets how the first bytes of a backup are read, for a directory whose files only stand for remote objects.
    #[must_use]
    pub fn with_remote_content(self, read_start: impl Fn(&Path) -> Option<Vec<u8>> + 'static) -> BackupDirectory {
        BackupDirectory {
            dir: self.dir,
            read_header: Rc::new(move |path| read_header(read_start(path)?.as_slice())),
        }
    }

    /// Returns the path for a backup that starts at `now`. If the clock is wrong and the newest backup has a later
    /// timestamp, the new backup gets that timestamp plus one second, so that names still sort in order of creation.
    pub fn next_path(&self, now: OffsetDateTime, store: Option<StoreId>) -> Result<PathBuf, BackupFileError> {
        let last = self.list(SUFFIX)?.pop();
        let least = last.map_or(now, |(name, _)| name.time.saturating_add(Duration::SECOND));
        let time = format_time(now.max(least));
        let store = store.map(|store| format!("-{store}")).unwrap_or_default();
        Ok(self.dir.join(format!("{PREFIX}{time}{store}{SUFFIX}")))
    }

    /// Returns the path for a copy that no quorum has confirmed. It may have fewer writes than an earlier backup, so it
    /// does not count as one of the directory's backups.
    #[must_use]
    pub fn stale_path(&self, now: OffsetDateTime) -> PathBuf {
        self.dir.join(format!("stale-{}{SUFFIX}", format_time(now)))
    }

    /// Returns whether both file names are those of backups of one store, and the first has started earlier.
    #[must_use]
    pub fn is_older(name: &str, than: &str) -> bool {
        let names = BackupName::parse(name, SUFFIX).zip(BackupName::parse(than, SUFFIX));
        names.is_some_and(|(name, than)| name.store.is_some() && name.store == than.store && name.time < than.time)
    }

    /// Returns the path of the newest backup.
    pub fn newest(&self) -> Result<PathBuf, BackupFileError> {
        let newest = self.list(SUFFIX)?.pop().map(|(_, path)| path);
        newest.ok_or_else(|| BackupFileError::NoBackup(self.dir.clone()))
    }

    /// Returns the path of the newest backup, unless it may be of another store than an older one. That store may be an
    /// empty replacement of the one that the user needs.
    pub fn newest_of_only_store(&self) -> Result<PathBuf, BackupFileError> {
        let all = self.list(SUFFIX)?;
        let last_store = all.last().and_then(|(name, _)| name.store);
        let mut newest = BTreeMap::new();
        for (index, (name, path)) in all.iter().enumerate() {
            let store = match name.store {
                Some(store) => (Some(store), None),
                None if last_store.is_some_and(|store| self.is_continued(path, &all[index..], store)) => continue,
                None => (None, (self.read_header)(path).map(|header| header.origin.cluster_id.0)),
            };
            newest.insert(store, path.file_name().unwrap_or_default().display().to_string());
        }
        if newest.len() > 1 {
            let mut names = Vec::from_iter(newest.into_values());
            names.sort();
            return Err(BackupFileError::SeveralStores(names));
        }
        self.newest()
    }

    /// Removes all but the newest `keep` backups of `store`, and its incomplete backups that are older than the newest.
    pub fn prune(&self, store: StoreId, keep: usize) -> Result<PruneSummary, BackupFileError> {
        let all = self.list(SUFFIX)?;
        let mut old = Vec::new();
        for (index, entry) in all.iter().enumerate() {
            let (later, (name, path)) = (&all[index..], entry);
            // A replacement of the same name overtakes its predecessor at some time. Only the store's first backup
            // tells them apart, and that may be gone once the store has more than `keep`.
            let has_first = || later.iter().filter(|(name, _)| name.store == Some(store)).count() <= keep;
            let is_own = match name.store {
                Some(named) => named == store,
                None => has_first() && self.is_continued(path, later, store),
            };
            if is_own {
                old.push(entry.clone());
            }
        }

        let (others, newest) = (all.len() - old.len(), old.last().map(|(name, _)| name.time));
        old.truncate(old.len().saturating_sub(keep));
        let mut parts = self.list(PARTIAL_SUFFIX)?;
        parts.retain(|(name, _)| name.store == Some(store) && Some(name.time) < newest);

        let removed = Vec::from_iter(old.into_iter().chain(parts).map(|(_, path)| path));
        for path in &removed {
            fs::remove_file(path).map_err(|cause| BackupFileError::Remove {
                path: path.clone(),
                cause,
            })?;
        }
        Ok(PruneSummary { removed, others })
    }

    /// Returns whether the first backup of `store` among the `later` ones continues the backup at `path`.
    fn is_continued(&self, path: &Path, later: &[Entry], store: StoreId) -> bool {
        let next = later.iter().find(|(name, _)| name.store == Some(store));
        let headers = next.and_then(|(_, next)| Some(((self.read_header)(path)?, (self.read_header)(next)?)));
        headers.is_some_and(|(old, new)| {
            old.origin.cluster_id == new.origin.cluster_id
                && old.progress.applied <= new.progress.applied
                && old.progress.revision <= new.progress.revision
        })
    }

    /// Returns the backup files with this suffix, oldest first.
    fn list(&self, suffix: &str) -> Result<Vec<Entry>, BackupFileError> {
        let failed = BackupFileError::io(&self.dir);
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.dir).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            if let Some(name) = BackupName::parse(&entry.file_name().to_string_lossy(), suffix) {
                found.push((name, entry.path()));
            }
        }
        found.sort();
        Ok(found)
    }
}

/// The parts of a backup's file name.
#[derive(Copy, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct BackupName {
    time: OffsetDateTime,
    /// `None` if the node has named no store.
    store: Option<StoreId>,
}

impl BackupName {
    fn parse(name: &str, suffix: &str) -> Option<BackupName> {
        let stem = name.strip_prefix(PREFIX)?.strip_suffix(suffix)?;
        let (time, rest) = stem.split_at_checked(TIMESTAMP_LEN)?;
        let store = match rest {
            "" => None,
            _ => Some(StoreId::parse(rest.strip_prefix('-')?)?),
        };
        let time = parse_time(time)?;
        Some(BackupName { time, store })
    }
}

fn format_time(time: OffsetDateTime) -> String {
    let time = time.to_utc();
    let (year, month, day) = (time.year(), u8::from(time.month()), time.day());
    let (hour, minute, second) = time.as_hms();
    format!("{year:04}{month:02}{day:02}T{hour:02}{minute:02}{second:02}Z")
}

/// Parses exactly what [`format_time`] writes.
fn parse_time(text: &str) -> Option<OffsetDateTime> {
    let number = |from: usize, to: usize| text.get(from..to)?.parse::<u16>().ok();
    let small = |from: usize| u8::try_from(number(from, from + 2)?).ok();
    let month = Month::try_from(small(4)?).ok()?;
    let date = Date::from_calendar_date(number(0, 4)?.into(), month, small(6)?).ok()?;
    let time = date.with_hms(small(9)?, small(11)?, small(13)?).ok()?.assume_utc();
    (format_time(time) == text).then_some(time)
}

#[cfg(test)]
mod tests {
    use paxos::{ClusterId, Slot};
    use quorum::Epoch;
    use storage::machine::{ApplyProgress, Revision};
    use storage::snapshot::SnapshotOrigin;

    use super::*;

    const STORE: StoreId = StoreId(0xa1);

    /// Opens a directory whose files have a cluster ID and a slot as their content.
    fn open_with_text_headers(dir: &Path) -> BackupDirectory {
        let read_header = |path: &Path| {
            let text = fs::read_to_string(path).ok()?;
            let (cluster, slot) = text.split_once(' ')?;
            Some(SnapshotHeader {
                origin: SnapshotOrigin {
                    cluster: "shop".to_owned(),
                    cluster_id: ClusterId(cluster.parse().ok()?),
                    epoch: Epoch(1),
                },
                progress: ApplyProgress {
                    applied: Slot(slot.parse().ok()?),
                    revision: Revision(1),
                    digest: 0,
                    compacted: -1,
                },
                estimated_rows: 0,
            })
        };
        BackupDirectory {
            dir: dir.to_owned(),
            read_header: Rc::new(read_header),
        }
    }

    fn add(backups: &BackupDirectory, store: Option<StoreId>, content: &str) -> PathBuf {
        let path = backups.next_path(OffsetDateTime::UNIX_EPOCH, store).expect("listed");
        fs::write(&path, content).expect("written");
        path
    }

    #[test]
    fn a_backup_without_a_store_is_pruned_only_if_the_first_backup_of_the_store_continues_it() {
        // The store overtakes the slot 15 with its second backup.
        for (content, is_own) in [("7 10", true), ("8 10", false), ("7 15", false), ("encrypted", false)] {
            let directory = tempfile::tempdir().expect("a directory");
            let backups = open_with_text_headers(directory.path());
            let old = add(&backups, None, content);
            for run in 1..=5 {
                let new = add(&backups, Some(STORE), &format!("7 {}", run * 10));
                if run == 1 {
                    assert_eq!(backups.newest_of_only_store().ok(), is_own.then_some(new), "{content}");
                }
                assert_eq!(backups.prune(STORE, 2).expect("pruned").others, usize::from(!is_own));
                assert_eq!(old.exists(), !is_own || run == 1, "{content}, run {run}");
            }
        }
    }

    #[test]
    fn backups_without_a_store_are_told_apart_by_their_cluster_ids() {
        let directory = tempfile::tempdir().expect("a directory");
        let backups = open_with_text_headers(directory.path());
        let [_, newest] = ["7 1", "7 2"].map(|content| add(&backups, None, content));
        assert_eq!(backups.newest_of_only_store().ok(), Some(newest));
        add(&backups, None, "8 3");
        let chosen = backups.newest_of_only_store();
        assert!(matches!(chosen, Err(BackupFileError::SeveralStores(_))), "{chosen:?}");
    }

    #[test]
    fn pruning_removes_old_backups_of_one_store_and_keeps_other_files() {
        let directory = tempfile::tempdir().expect("a directory");
        let backups = BackupDirectory::open(directory.path()).expect("it is there");
        assert!(matches!(backups.newest(), Err(BackupFileError::NoBackup(_))));
        // The third backup starts in the same second as the second one, and the fourth has a wrong clock.
        let made = [1_792_000_000, 1_792_086_400, 1_792_086_400, 0].map(|seconds| {
            let now = OffsetDateTime::from_unix_timestamp(seconds).expect("a time");
            let place = backups.next_path(now, Some(STORE)).expect("a directory");
            fs::write(&place, "x").expect("written");
            place
        });
        let beside = |name: &str| directory.path().join(name);
        let names = ["14T174640Z", "15T174640Z", "15T174641Z", "15T174642Z"];
        assert_eq!(
            made,
            names.map(|name| beside(&format!("backup-202610{name}-00000000000000a1.snap")))
        );
        let kept = [
            "monday.snap",
            "backup-2026.snap",
            "backup-20261014T174640Z-00000000000000a1.snap.old",
            "backup-20260101T000000Z-a1.snap",
            "lost+found",
            "stale-29990101T000000Z.snap",
            "backup-20260101T000000Z.snap",
            "backup-20260101T000000Z-00000000000000b2.snap",
            "backup-20260102T000000Z-00000000000000b2.snap.part",
            // This incomplete backup has started after the newest one.
            "backup-29990101T000000Z-00000000000000a1.snap.part",
        ];
        let dead = "backup-20260101T000000Z-00000000000000a1.snap.part";
        for name in kept.iter().chain([&dead]) {
            fs::write(beside(name), "x").expect("written");
        }
        assert_eq!(backups.newest().expect("a backup"), made[3]);
        let removed = vec![made[0].clone(), made[1].clone(), beside(dead)];
        assert_eq!(backups.prune(STORE, 2).ok(), Some(PruneSummary { removed, others: 2 }));
        assert!(backups.prune(STORE, 2).expect("pruned").removed.is_empty());
        assert!(made[2].exists() && made[3].exists());
        assert!(kept.iter().all(|name| beside(name).exists()));
    }

    #[test]
    fn only_backups_of_one_store_are_ordered() {
        let newer = "backup-20260102T000000Z-00000000000000a1.snap";
        for (name, is_older) in [
            ("backup-20260101T000000Z-00000000000000a1.snap", true),
            ("backup-20260103T000000Z-00000000000000a1.snap", false),
            ("backup-20260101T000000Z-00000000000000b2.snap", false),
            ("backup-20260101T000000Z.snap", false),
        ] {
            assert_eq!(BackupDirectory::is_older(name, newer), is_older, "{name}");
        }
    }
}
