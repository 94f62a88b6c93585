//! Tells a missing file from one that cannot be read (C12). `Path::exists` returns `false` for both.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

/// Converts the result of an operation on a path: `None` if the path does not exist.
///
/// # Errors
/// Returns every other I/O error.
pub fn optional<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        result => result.map(Some),
    }
}

/// Returns whether `path` exists. Unlike `Path::try_exists`, it also returns `false` for a path below a regular file.
///
/// # Errors
/// Returns the I/O error if that cannot be determined.
pub fn exists(path: &Path) -> io::Result<bool> {
    Ok(optional(fs::metadata(path))?.is_some())
}
