//! The checks before and while a journal is opened (A6).

use std::fs;
use std::ops::Deref;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rocksdb::{DB, DBRecoveryMode};

use super::JournalSettings;
use super::error::OpenError;
use super::identity::{DecodedIdentity, FORMAT, Identity, JournalFormat};
use super::options::options;
use super::rows::IDENTITY;
use super::synced;
use crate::manifest;
use crate::manifest::ShadowDirectory;

/// Fragments of RocksDB's error messages for a lock held by another process, and by this process.
const LOCK_CONFLICTS: [&str; 2] = ["While lock file", "lock hold by current process"];

/// A6: converts a failed `MANIFEST` check into an [`OpenError`]. RocksDB might loop forever on a damaged `MANIFEST`.
pub(super) fn manifest_error(dir: &Path, fault: manifest::ManifestError) -> OpenError {
    let dir = dir.to_owned();
    match fault {
        manifest::ManifestError::Damaged(what) => OpenError::Damaged { dir, what },
        manifest::ManifestError::Unreadable(error) => OpenError::Engine {
            dir,
            reason: error.to_string(),
        },
    }
}

/// A journal that is open for reading only.
pub(super) struct ReadOnlyDb {
    db: DB,
    _dir: ShadowDirectory,
}

impl Deref for ReadOnlyDb {
    type Target = DB;

    fn deref(&self) -> &DB {
        &self.db
    }
}

/// Opens a journal read-only, ignoring the incomplete tails of its files.
pub(super) fn open_read_only(dir: &Path) -> Result<ReadOnlyDb, OpenError> {
    let shadow = ShadowDirectory::new(dir).map_err(|fault| manifest_error(dir, fault))?;
    let mut options = options(JournalSettings::default(), None);
    // Point-in-time recovery stops at the first unreadable record. That is safe here, because the earlier checks have
    // shown that no valid record follows it.
    options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);

    let db = DB::open_for_read_only(&options, shadow.path(), false).map_err(|error| open_error(dir, &error))?;
    Ok(ReadOnlyDb { db, _dir: shadow })
}

/// Reads the owner and the format of the journal.
pub(super) fn read_identity(db: &DB, dir: &Path) -> Result<(Identity, JournalFormat), OpenError> {
    let identity = db.get(IDENTITY).map_err(|error| open_error(dir, &error))?;
    let dir = dir.to_owned();
    let Some(identity) = identity else {
        return Err(OpenError::Unfinished { dir });
    };

    match Identity::decode(&identity) {
        DecodedIdentity::Identity(found, format) => Ok((found, format)),
        DecodedIdentity::Newer(found) => Err(OpenError::Newer {
            dir,
            found,
            known: FORMAT,
        }),
        DecodedIdentity::Invalid => {
            let what = format!("{identity:?} is not an identity");
            Err(OpenError::Damaged { dir, what })
        }
    }
}

/// Checks that the directory contains a journal.
pub(super) fn check_exists(dir: &Path) -> Result<(), OpenError> {
    let unreadable = |error: std::io::Error| OpenError::Engine {
        dir: dir.to_owned(),
        reason: error.to_string(),
    };
    if dir.join("CURRENT").try_exists().map_err(unreadable)? {
        return Ok(());
    }

    // A non-empty directory without `CURRENT` is a journal that has lost that file.
    let files = crate::files::optional(fs::read_dir(dir)).map_err(unreadable)?;
    let empty = files.is_none_or(|mut files| files.next().is_none());
    Err(if empty {
        OpenError::Missing { dir: dir.to_owned() }
    } else {
        OpenError::Damaged {
            dir: dir.to_owned(),
            what: "the file CURRENT is missing".to_owned(),
        }
    })
}

/// Checks that the journal belongs to `expected` and has a known format. Returns the format.
pub(super) fn check_identity(db: &DB, dir: &Path, expected: &Identity) -> Result<JournalFormat, OpenError> {
    // A8: with another disk's journal, a node would vote without the promises that it has made.
    let (found, format) = read_identity(db, dir)?;
    match found.differences(expected) {
        Some(differences) => Err(OpenError::Foreign {
            dir: dir.to_owned(),
            differences,
        }),
        None => Ok(format),
    }
}

/// A6: checks the journal's last sequence number, `last`, against the synced mark. Fails if the mark is missing, or if
/// it shows that changes after `last` were durable and are therefore lost.
pub(super) fn check_synced_mark(
    dir: &Path,
    format: JournalFormat,
    mark: &synced::SyncedMarkFile,
    owner: u32,
    last: u64,
) -> Result<(), OpenError> {
    if format < JournalFormat::SYNCED {
        return Ok(());
    }

    let what = match mark.validate(owner, synced::FILE) {
        Ok((number, _)) if number <= last => return Ok(()),
        Ok((number, _)) => format!(
            "the end of the journal is missing: it was durable up to change {number}, and now ends at change {last}; {} acknowledged \
             changes are lost",
            number - last
        ),
        Err(what) => what,
    };

    Err(OpenError::Damaged {
        dir: dir.to_owned(),
        what,
    })
}

/// Classifies an error that RocksDB returns when it opens a directory.
pub(super) fn open_error(dir: &Path, error: &rocksdb::Error) -> OpenError {
    let reason = error.to_string();
    let dir = dir.to_owned();
    match error.kind() {
        rocksdb::ErrorKind::Corruption => OpenError::Damaged { dir, what: reason },
        // Match on the message, because other errors also name the lock file, for example if the permission to open it
        // is missing.
        rocksdb::ErrorKind::IOError if LOCK_CONFLICTS.iter().any(|conflict| reason.contains(conflict)) => {
            OpenError::Locked {
                holder: lock_holder(&dir.join("LOCK")),
                dir,
            }
        }
        _ => OpenError::Engine { dir, reason },
    }
}

/// Returns the id of the process that holds a lock on this file, if the system reports it.
pub(crate) fn lock_holder(file: &Path) -> Option<u32> {
    let file = fs::metadata(file).ok()?;
    let major = rustix::fs::major(file.dev());
    let minor = rustix::fs::minor(file.dev());
    // Inode numbers are unique only within a file system.
    let name = format!("{major:02x}:{minor:02x}:{}", file.ino());

    let locks = fs::read_to_string("/proc/locks").ok()?;
    locks.lines().find_map(|line| {
        let mut fields = line.split_whitespace();
        let pid = fields.nth(4)?;
        let file = fields.next()?;
        if file == name { pid.parse().ok() } else { None }
    })
}
