//! Tracks temporary files, which may hold decrypted data. A process that exits on a signal runs no destructors.

use std::path::PathBuf;
use std::{fs, io};

use parking_lot::Mutex;
use tempfile::TempDir;

/// Other threads may create files in a directory while it is removed.
const REMOVAL_ATTEMPTS: usize = 10;

/// Only commands add paths, a few for each keyspace.
static PATHS: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

/// Creates and registers a directory in one step.
pub(crate) fn register_directory(create: impl FnOnce() -> io::Result<TempDir>) -> io::Result<TempDir> {
    let mut paths = PATHS.lock();
    create().inspect(|dir| paths.push(dir.path().to_owned()))
}

/// Registers a file that is about to be created.
pub(crate) fn register_file(path: PathBuf) {
    PATHS.lock().push(path);
}

/// Removes the private directories and the unfinished files of restores, and ends the process.
pub fn remove_temporary_files_and_exit(code: i32) -> ! {
    // The lock is never released, so no thread begins another file.
    let paths = PATHS.lock();
    for _ in 0..REMOVAL_ATTEMPTS {
        for path in paths.iter() {
            // The path may be gone already.
            let _ = fs::remove_file(path).or_else(|_| fs::remove_dir_all(path));
        }
    }
    std::process::exit(code)
}
