//! A directory of backups, each named by its start time.

use std::fs;
use std::path::{Path, PathBuf};

use time::{Date, Duration, Month, OffsetDateTime};

use super::BackupFileError;

const PREFIX: &str = "backup-";
const SUFFIX: &str = ".snap";
/// The suffix of an incomplete backup.
const PARTIAL_SUFFIX: &str = ".snap.part";
/// The length of a timestamp such as `20261121T231500Z`. In this format, names sort chronologically.
const TIMESTAMP_LEN: usize = 16;

/// A directory of backups. Other files in it are ignored.
#[derive(Clone, Debug)]
pub struct BackupDirectory {
    dir: PathBuf,
}

impl BackupDirectory {
    /// Opens an existing directory.
    pub fn open(dir: &Path) -> Result<BackupDirectory, BackupFileError> {
        if dir.is_dir() {
            Ok(BackupDirectory { dir: dir.to_owned() })
        } else {
            Err(BackupFileError::NotDirectory(dir.to_owned()))
        }
    }

    /// Returns the path for a backup that starts at `now`. If the clock is wrong and the newest backup has a later
    /// timestamp, the new backup gets that timestamp plus one second, so that names still sort in order of creation.
    pub fn next_path(&self, now: OffsetDateTime) -> Result<PathBuf, BackupFileError> {
        let last = self.list(SUFFIX)?.iter().rev().find_map(|path| time_of(path));
        let least = last.map_or(now, |last| last.saturating_add(Duration::SECOND));
        let at = now.max(least).to_utc();
        let (date, clock) = (at.date(), at.time());
        Ok(self.dir.join(format!(
            "{PREFIX}{:04}{:02}{:02}T{:02}{:02}{:02}Z{SUFFIX}",
            date.year(),
            u8::from(date.month()),
            date.day(),
            clock.hour(),
            clock.minute(),
            clock.second()
        )))
    }

    /// Returns whether both file names are those of backups, and the first has started earlier.
    #[must_use]
    pub fn is_older(name: &str, than: &str) -> bool {
        time_of(Path::new(name)).is_some_and(|time| Some(time) < time_of(Path::new(than)))
    }

    /// Returns the path of the newest backup.
    pub fn newest(&self) -> Result<PathBuf, BackupFileError> {
        let newest = self.list(SUFFIX)?.pop();
        newest.ok_or_else(|| BackupFileError::NoBackup(self.dir.clone()))
    }

    /// Removes all but the newest `keep` backups, and incomplete backups that are older than the newest. Returns the
    /// removed files.
    pub fn prune(&self, keep: usize) -> Result<Vec<PathBuf>, BackupFileError> {
        let mut old = self.list(SUFFIX)?;
        let newest = old.last().cloned();
        old.truncate(old.len().saturating_sub(keep));
        let parts = self.list(PARTIAL_SUFFIX)?.into_iter();
        old.extend(parts.filter(|part| newest.as_ref().is_some_and(|newest| part < newest)));
        for path in &old {
            fs::remove_file(path).map_err(|cause| BackupFileError::Remove {
                path: path.clone(),
                cause,
            })?;
        }
        Ok(old)
    }

    /// Returns the backup files with the suffix `end`, oldest first.
    fn list(&self, end: &str) -> Result<Vec<PathBuf>, BackupFileError> {
        let failed = BackupFileError::io(&self.dir);
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.dir).map_err(failed)? {
            let path = entry.map_err(failed)?.path();
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            let stamp = name.strip_prefix(PREFIX).and_then(|name| name.strip_suffix(end));
            if stamp.is_some_and(is_timestamp) {
                found.push(path);
            }
        }
        found.sort();
        Ok(found)
    }
}

/// Parses the timestamp in a backup's file name.
fn time_of(path: &Path) -> Option<OffsetDateTime> {
    let stamp = path.file_name()?.to_str()?.strip_prefix(PREFIX)?;
    let number = |from: usize, to: usize| stamp.get(from..to)?.parse::<u16>().ok();
    let small = |from: usize| u8::try_from(number(from, from + 2)?).ok();
    let month = Month::try_from(small(4)?).ok()?;
    let date = Date::from_calendar_date(number(0, 4)?.into(), month, small(6)?).ok()?;
    Some(date.with_hms(small(9)?, small(11)?, small(13)?).ok()?.assume_utc())
}

fn is_timestamp(text: &str) -> bool {
    text.len() == TIMESTAMP_LEN
        && text.bytes().enumerate().all(|(at, byte)| match at {
            8 => byte == b'T',
            15 => byte == b'Z',
            _ => byte.is_ascii_digit(),
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pruning_removes_old_backups_and_keeps_other_files() {
        let directory = tempfile::tempdir().expect("a directory");
        let backups = BackupDirectory::open(directory.path()).expect("it is there");
        assert!(matches!(backups.newest(), Err(BackupFileError::NoBackup(_))));
        // The third backup starts in the same second as the second one, and the fourth has a wrong clock.
        let made = [1_792_000_000, 1_792_086_400, 1_792_086_400, 0].map(|seconds| {
            let now = OffsetDateTime::from_unix_timestamp(seconds).expect("a time");
            let place = backups.next_path(now).expect("a directory");
            fs::write(&place, "x").expect("written");
            place
        });
        let names = ["14T174640Z", "15T174640Z", "15T174641Z", "15T174642Z"];
        assert_eq!(
            made,
            names.map(|name| directory.path().join(format!("backup-202610{name}.snap")))
        );
        let beside = |name: &str| directory.path().join(name);
        let unrelated = [
            "monday.snap",
            "backup-2026.snap",
            "backup-20261014T174640Z.snap.old",
            "lost+found",
        ];
        // One incomplete backup started before the newest backup, and one after it.
        let (dead, alive) = ("backup-20260101T000000Z.snap.part", "backup-29990101T000000Z.snap.part");
        for name in unrelated.iter().chain([&dead, &alive]) {
            fs::write(beside(name), "x").expect("written");
        }
        assert_eq!(backups.newest().expect("a backup"), made[3]);
        assert_eq!(
            backups.prune(2).ok(),
            Some(vec![made[0].clone(), made[1].clone(), beside(dead)])
        );
        assert_eq!(backups.prune(2).ok(), Some(vec![]));
        assert!(made[2].exists() && made[3].exists() && beside(alive).exists());
        assert!(unrelated.iter().all(|name| beside(name).exists()));
        assert_eq!(fs::read_dir(directory.path()).expect("a directory").count(), 7);
    }
}
