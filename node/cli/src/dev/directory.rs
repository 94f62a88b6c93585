//! Recognises and locks the directory of `synod dev`.

use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use storage::{DirectoryStatus, Store};

/// The file that marks the directory, and that the running process locks. It is created before any other, so the
/// directory is recognised after a crash at any point of the first start.
const MARKER_FILE: &str = "synod-dev";

fn is_marked(dir: &Path) -> bool {
    fs::metadata(dir.join(MARKER_FILE)).is_ok_and(|file| file.is_file() && file.len() == 0)
}

/// Returns the node's data directory inside `dir`, if `synod dev` has created `dir`.
pub(crate) fn find_data_dir(dir: &Path) -> Option<PathBuf> {
    is_marked(dir).then(|| dir.join("data"))
}

/// Fails unless `dir` is missing, empty, or from an earlier `synod dev`.
pub(super) fn check(dir: &Path) -> Result<()> {
    let shown = dir.display();
    ensure!(
        !settings::has_unexpanded_tilde(Path::new("."), dir),
        "{shown} begins with ~, which only a shell expands to a home directory: use an absolute --data-dir"
    );
    ensure!(
        dir.is_dir() || !dir.exists(),
        "{shown} is not a directory: choose another --data-dir"
    );
    if !dir.exists() {
        return Ok(());
    }
    let entries = fs::read_dir(dir).with_context(|| format!("cannot read the directory {shown}"))?;
    let example = entries
        .flatten()
        .map(|entry| entry.file_name())
        .min()
        .unwrap_or_default();
    match Store::try_directory_status(dir)? {
        _ if is_marked(dir) => Ok(()),
        DirectoryStatus::Nothing => Ok(()),
        DirectoryStatus::Strangers => {
            bail!(
                "{shown} is not empty (it has {example:?}), and `synod dev` did not create it: choose a new or empty --data-dir"
            )
        }
        DirectoryStatus::Something if dir.with_file_name(MARKER_FILE).is_file() => {
            bail!("{shown} is inside a directory of `synod dev`: give its parent as --data-dir")
        }
        DirectoryStatus::Something | DirectoryStatus::HalfMade => bail!(
            "{shown} holds the data of another node: run that with `synod start`, or choose a new or empty --data-dir"
        ),
    }
}

/// Creates `dir` if it is missing, and locks it until the returned file is closed.
pub(super) fn lock(dir: &Path) -> Result<File> {
    let unusable = || format!("cannot write to --data-dir {}", dir.display());
    fs::create_dir_all(dir).with_context(unusable)?;
    let marker = File::create(dir.join(MARKER_FILE)).with_context(unusable)?;
    File::open(dir).and_then(|dir| dir.sync_all()).with_context(unusable)?;
    match marker.try_lock() {
        Ok(()) => {
            // The directory has a private key and the data, and is usually inside a project.
            fs::write(dir.join(".gitignore"), "*\n").with_context(unusable)?;
            Ok(marker)
        }
        Err(TryLockError::WouldBlock) => bail!(
            "another `synod dev` is using {}: stop it, or choose another --data-dir",
            dir.display()
        ),
        Err(TryLockError::Error(error)) => Err(error).with_context(unusable),
    }
}
