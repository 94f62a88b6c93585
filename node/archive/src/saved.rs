//! A backup of Synod or etcd, read as a snapshot.

use std::fs;
use std::path::{Path, PathBuf};

use base::space::Reserve;
use etcd_backup::{Backup, Fault, Sum};
use storage::machine::KeyCount;
use storage::snapshot::{SnapshotError, Verifier};

use super::file::{Facts, facts, is_snapshot, read};
use super::import::Import;

/// A file that can be read repeatedly with the same result.
pub(super) enum Saved {
    /// Synod's own.
    Snapshot(PathBuf),
    /// etcd's, whose rows are sorted.
    Backup {
        /// Where it is.
        path: PathBuf,
        /// Its length.
        bytes: u64,
        /// The state in it.
        import: Box<Import>,
    },
}

impl Saved {
    /// Detects the format of a file. The rows of an etcd backup are sorted in the directory of `reserve`, which is created if it is missing.
    ///
    /// # Errors
    /// A sentence.
    pub(super) fn open_with(path: &Path, reserve: &Reserve) -> Result<Saved, String> {
        if is_snapshot(path)? {
            return Ok(Saved::Snapshot(path.to_owned()));
        }
        let backup = match Backup::open(path, Sum::Checked, &mut |_, _| {}) {
            // Neither format: reading it returns the error.
            Err(Fault::Stranger | Fault::Empty) => return Ok(Saved::Snapshot(path.to_owned())),
            backup => backup.map_err(|fault| named(path, &fault))?,
        };
        let dir = reserve.dir();
        fs::create_dir_all(dir).map_err(|error| format!("{}: {error}", dir.display()))?;
        let import = Import::gather(&backup, reserve, 0, &mut |_, _, _| {}).map_err(|fault| match fault {
            Fault::Disk(error) => format!(
                "{} cannot be read, or its rows cannot be sorted in {}, which takes about as much room: {error}",
                path.display(),
                dir.display()
            ),
            fault => named(path, &fault),
        })?;
        let bytes = fs::metadata(path).map_err(|error| format!("{}: {error}", path.display()))?;
        Ok(Saved::Backup {
            path: path.to_owned(),
            bytes: bytes.len(),
            import: Box::new(import),
        })
    }

    /// [`Saved::open_with`] that sorts in `dir`, with the reserve of a command without settings.
    ///
    /// # Errors
    /// A sentence.
    pub(super) fn open(path: &Path, dir: &Path) -> Result<Saved, String> {
        Saved::open_with(path, &settings::reserve::at(dir))
    }

    /// Checks it, and shows the bytes of each piece of the snapshot.
    ///
    /// # Errors
    /// A sentence.
    pub(super) fn read(&self, take: &mut dyn FnMut(&[u8]) -> Result<(), SnapshotError>) -> Result<Facts, String> {
        let (path, bytes, import) = match self {
            Saved::Snapshot(path) => return read(path, take),
            Saved::Backup { path, bytes, import } => (path, *bytes, import),
        };
        let (mut verifier, mut keys) = (Verifier::new(), KeyCount::default());
        let mut row = |key: &[u8], value: &[u8]| {
            keys.row(key, value);
            Ok(())
        };
        let read = import.pieces(&mut |_, _, _| {}, &mut |piece| {
            let taken = verifier.take(&piece.payload, &mut row);
            let taken = taken.and_then(|_| take(&piece.payload));
            taken.map_err(|error| Fault::Refused(error.to_string()))
        });
        read.map_err(|fault| named(path, &fault))?;
        let summary = verifier.summary().expect("the last piece was taken");
        Ok(facts(summary, keys.keys(), bytes))
    }
}

fn named(path: &Path, fault: &Fault) -> String {
    format!("{}: {fault}", path.display())
}
