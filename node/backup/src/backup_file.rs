//! Reads a Synod snapshot or an etcd backup as a sequence of snapshot chunks.

use std::fs;
use std::path::{Path, PathBuf};

use base::space::DiskReserve;
use etcd_backup::{Backup, ChecksumMode, EtcdBackupError};
use storage::machine::LiveKeyCount;
use storage::snapshot::{SnapshotError, SnapshotVerifier};

use super::BackupFileError;
use super::file::{BackupSummary, facts, is_snapshot, read};
use super::import::EtcdImport;

/// A backup file that can be read repeatedly with the same result.
pub(super) enum BackupFile {
    /// A Synod snapshot.
    Snapshot(PathBuf),
    /// An etcd backup, whose rows have been sorted.
    Backup {
        /// The path of the file.
        path: PathBuf,
        /// The size of the file.
        bytes: u64,
        /// The converted state.
        import: Box<EtcdImport>,
    },
}

impl BackupFile {
    /// Opens a file and detects its format. The rows of an etcd backup are sorted in the directory of `reserve`, which
    /// is created if it is missing.
    pub(super) fn open_with(path: &Path, reserve: &DiskReserve) -> Result<BackupFile, BackupFileError> {
        if is_snapshot(path)? {
            return Ok(BackupFile::Snapshot(path.to_owned()));
        }
        let backup = match Backup::open(path, ChecksumMode::Checked, &mut |_, _| {}) {
            // The file has neither format. Reading it as a snapshot produces the error message.
            Err(EtcdBackupError::NotABackup | EtcdBackupError::Empty) => {
                return Ok(BackupFile::Snapshot(path.to_owned()));
            }
            backup => backup.map_err(BackupFileError::etcd_backup(path))?,
        };
        let dir = reserve.dir();
        fs::create_dir_all(dir).map_err(BackupFileError::io(dir))?;
        let import = EtcdImport::from_backup(&backup, reserve, 0, &mut |_, _, _| {}).map_err(|fault| match fault {
            EtcdBackupError::Io(cause) => BackupFileError::Sort {
                path: path.to_owned(),
                dir: dir.to_owned(),
                cause,
            },
            fault => BackupFileError::etcd_backup(path)(fault),
        })?;
        let bytes = fs::metadata(path).map_err(BackupFileError::io(path))?;
        Ok(BackupFile::Backup {
            path: path.to_owned(),
            bytes: bytes.len(),
            import: Box::new(import),
        })
    }

    /// Like [`BackupFile::open_with`], for a command that has no node settings. The rows of an etcd backup are sorted
    /// in `dir`.
    pub(super) fn open(path: &Path, dir: &Path) -> Result<BackupFile, BackupFileError> {
        BackupFile::open_with(path, &settings::reserve::for_directory(dir))
    }

    /// Verifies the file, and calls `take` with the bytes of each snapshot chunk.
    pub(super) fn read(
        &self,
        take: &mut dyn FnMut(&[u8]) -> Result<(), SnapshotError>,
    ) -> Result<BackupSummary, BackupFileError> {
        let (path, bytes, import) = match self {
            BackupFile::Snapshot(path) => return read(path, take),
            BackupFile::Backup { path, bytes, import } => (path, *bytes, import),
        };
        let (mut verifier, mut keys) = (SnapshotVerifier::new(), LiveKeyCount::default());
        let mut row = |key: &[u8], value: &[u8]| {
            keys.row(key, value);
            Ok(())
        };
        let read = import.chunks(&mut |_, _, _| {}, &mut |chunk| {
            let taken = verifier.take(&chunk.payload, &mut row);
            let taken = taken.and_then(|_| take(&chunk.payload));
            taken.map_err(|error| EtcdBackupError::Refused(error.to_string()))
        });
        read.map_err(BackupFileError::etcd_backup(path))?;
        let summary = verifier.summary().expect("the last piece was taken");
        Ok(facts(summary, keys.keys(), bytes))
    }

    /// Returns the path of the file.
    pub(super) fn path(&self) -> &Path {
        let (BackupFile::Snapshot(path) | BackupFile::Backup { path, .. }) = self;
        path
    }
}
