//! A18: the record that `synod bootstrap` leaves in the directory of `synod init`.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use crate::certs::{CertsError, file_error};
use crate::staged_file::StagedFile;
use crate::{CA_DIR, membership};

const FILE_NAME: &str = "bootstrapped";

const HEADER: &str = "# Written by `synod bootstrap`, which creates no other cluster without --new or --from.\n";

/// The place of the record. Other commands that use it wait until this is dropped.
pub struct BootstrapRecordFile {
    root: PathBuf,
    _lock: File,
}

impl BootstrapRecordFile {
    /// Returns `None` unless `synod init` has written the directory `root`.
    pub fn open(root: &Path) -> Result<Option<BootstrapRecordFile>, CertsError> {
        let ca_dir = root.join(CA_DIR);
        if !ca_dir.try_exists().map_err(file_error("read", &ca_dir))? {
            return Ok(None);
        }
        let lock = File::open(root.join(".")).map_err(file_error("read", root))?;
        lock.lock().map_err(file_error("lock", root))?;
        let root = root.to_owned();
        Ok(Some(BootstrapRecordFile { root, _lock: lock }))
    }

    /// Returns the record. It is empty if another command has seen the cluster, but no bootstrap has recorded it.
    pub fn read(&self) -> Result<Option<String>, CertsError> {
        let (path, members) = (
            self.root.join(FILE_NAME),
            self.root.join(CA_DIR).join(membership::FILE_NAME),
        );
        match fs::read_to_string(&path) {
            Ok(text) => Ok(Some(text.lines().last().unwrap_or_default().trim().to_owned())),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                let was_seen = members.try_exists().map_err(file_error("read", &members))?;
                Ok(was_seen.then(String::new))
            }
            Err(error) => Err(file_error("read", &path)(error)),
        }
    }

    /// Replaces the record durably.
    pub fn write(&self, record: &str) -> Result<(), CertsError> {
        let staged = StagedFile::new(&self.root.join(FILE_NAME), &format!("{HEADER}{record}\n"), 0o644)?;
        StagedFile::commit(&[staged])
    }
}
