//! An output file that appears under its final name only when it is complete.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base::space::DiskReserve;
use etcd_backup::SpaceCheck;
use settings::{permissions, reserve};

use super::BackupFileError;

/// A temporary file that is renamed to its final path once it is complete and verified. Dropping it earlier removes the
/// file.
pub(super) struct PartialFile {
    place: PathBuf,
    part: PathBuf,
    reserve: DiskReserve,
    committed: bool,
}

/// A writer for a [`PartialFile`]. It fails instead of using up the reserved free space on the disk.
pub(super) struct PartialFileWriter {
    file: File,
    reserve: DiskReserve,
}

impl Write for PartialFileWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.reserve.check(bytes.len() as u64)?;
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl PartialFile {
    /// Creates the temporary file for the final path `place`, which must not exist.
    pub(super) fn create(place: &Path) -> Result<(PartialFile, BufWriter<PartialFileWriter>), BackupFileError> {
        if place == Path::new("-") {
            return Err(BackupFileError::StdoutUnsupported);
        }
        if storage::files::exists(place).map_err(BackupFileError::io(place))? {
            return Err(BackupFileError::AlreadyExists(place.to_owned()));
        }
        let part = PartialFile::temporary_path(place);
        let file = permissions::create(&part).map_err(BackupFileError::io(&part))?;
        let reserve = reserve::for_directory(directory(place));
        let file = PartialFileWriter {
            file,
            reserve: reserve.clone(),
        };
        let part = PartialFile {
            place: place.to_owned(),
            part,
            reserve,
            committed: false,
        };
        Ok((part, BufWriter::with_capacity(1 << 20, file)))
    }

    /// Returns the temporary path for `place`. An existing file there is left over from an interrupted attempt, and is
    /// replaced.
    pub(super) fn temporary_path(place: &Path) -> PathBuf {
        let mut name = place.as_os_str().to_owned();
        name.push(".part");
        PathBuf::from(name)
    }

    /// Returns the temporary path.
    pub(super) fn path(&self) -> &Path {
        &self.part
    }

    /// Returns the free-space reserve of the file's disk. The same reserve applies to temporary files next to the file.
    pub(super) fn reserve(&self) -> &DiskReserve {
        &self.reserve
    }

    /// Checks in advance that `bytes` more bytes fit on the disk.
    pub(super) fn require_space(&self, bytes: u64) -> Result<(), BackupFileError> {
        self.reserve
            .check(bytes)
            .map_err(|error| self.write_error(error.into()))
    }

    /// Converts the error of a failed write.
    pub(super) fn write_error(&self, error: io::Error) -> BackupFileError {
        BackupFileError::write(&self.place, error)
    }

    /// Flushes `file` and syncs it to disk.
    pub(super) fn sync(&self, file: BufWriter<PartialFileWriter>) -> Result<(), BackupFileError> {
        let file = file.into_inner().map_err(io::IntoInnerError::into_error);
        file.and_then(|writer| writer.file.sync_all())
            .map_err(|error| self.write_error(error))
    }

    /// Renames the file to its final path.
    pub(super) fn commit(mut self) -> Result<(), BackupFileError> {
        let named = BackupFileError::io(&self.place);
        fs::rename(&self.part, &self.place).map_err(named)?;
        self.committed = true;
        File::open(directory(&self.place))
            .and_then(|directory| directory.sync_all())
            .map_err(named)
    }
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        if !self.committed {
            // The error is ignored, because the file may not exist.
            let _ = fs::remove_file(&self.part);
        }
    }
}

/// Returns a check that makes sorting fail instead of using up the reserved free space on the disk.
pub(super) fn space_check(reserve: &DiskReserve) -> SpaceCheck {
    let reserve = reserve.clone();
    Arc::new(move |bytes| Ok(reserve.check(bytes)?))
}

/// Returns the parent directory of `file`, which is `.` for a bare file name.
pub(super) fn directory(file: &Path) -> &Path {
    match file.parent() {
        Some(directory) if directory != Path::new("") => directory,
        _ => Path::new("."),
    }
}
