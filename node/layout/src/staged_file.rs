//! Replaces a file atomically, because a running node may read it at any time.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, chown};
use std::path::{Path, PathBuf};

use crate::certs::{CertsError, file_error};

/// The complete new content of a file, under a temporary name. Dropping it leaves the file as it was.
pub(crate) struct StagedFile {
    temporary: PathBuf,
    target: PathBuf,
}

impl StagedFile {
    /// Stages a file with these permissions, whatever those of an existing file are.
    pub(crate) fn new(path: &Path, content: &str, mode: u32) -> Result<StagedFile, CertsError> {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let staged = StagedFile {
            temporary: path.with_file_name(format!(".{name}.new")),
            target: path.to_owned(),
        };
        staged.write(content, mode).map_err(file_error("write", path))?;
        Ok(staged)
    }

    /// Like [`StagedFile::new`], but keeps the owner and the permissions of an existing file, and follows a symbolic
    /// link. So a node that runs as another user can still read the file.
    pub(crate) fn replacing(path: &Path, content: &str, mode: u32) -> Result<StagedFile, CertsError> {
        let target = match fs::canonicalize(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return StagedFile::new(path, content, mode),
            other => other.map_err(file_error("read", path))?,
        };
        let old = fs::metadata(&target).map_err(file_error("read", path))?;
        let staged = StagedFile::new(&target, content, mode)?;
        chown(&staged.temporary, Some(old.uid()), Some(old.gid()))
            .and_then(|()| fs::set_permissions(&staged.temporary, old.permissions()))
            .map_err(file_error("keep the owner of", path))?;
        Ok(staged)
    }

    /// Gives the files their final names. No sync separates a key from its certificate.
    pub(crate) fn commit(files: &[StagedFile]) -> Result<(), CertsError> {
        for file in files {
            fs::rename(&file.temporary, &file.target).map_err(file_error("write", &file.target))?;
        }
        files.iter().try_for_each(|file| sync(&file.target.with_file_name(".")))
    }

    fn write(&self, content: &str, mode: u32) -> io::Result<()> {
        // An interrupted command may have left this file. If it cannot be removed, creating it reports the error.
        let _ = fs::remove_file(&self.temporary);
        let mut file = File::options()
            .write(true)
            .create_new(true)
            .mode(mode)
            .open(&self.temporary)?;
        file.write_all(content.as_bytes())?;
        file.sync_all()
    }
}

impl Drop for StagedFile {
    fn drop(&mut self) {
        // After a commit, there is no such file.
        let _ = fs::remove_file(&self.temporary);
    }
}

/// Makes a file or a directory durable.
pub(crate) fn sync(path: &Path) -> Result<(), CertsError> {
    File::open(path)
        .and_then(|file| file.sync_all())
        .map_err(file_error("write", path))
}
