//! Identifies a state, and keeps one that differs from the other replicas' as evidence.

use std::path::Path;
use std::{fs, io};

use super::{Store, incoming_dir, state_dir};
use crate::files::exists;
use crate::machine::digest::Digest;
use crate::snapshot::rocks::{remove, sync};

/// The name to which a diverged state is moved.
pub(crate) const DIVERGED_STATE_DIR: &str = "state.diverged";

impl Store {
    /// Returns a number that changes whenever the state in `dir` is replaced. The state must be open.
    ///
    /// # Errors
    /// Returns the I/O error.
    pub fn read_state_id(dir: &Path) -> io::Result<u64> {
        // RocksDB gives each new database a random ID.
        let mut digest = Digest::START;
        digest.bytes(fs::read(state_dir(dir).join("IDENTITY"))?.trim_ascii());
        Ok(digest.0)
    }

    /// Returns whether `dir` still has a state that was [set aside](Store::set_diverged_state_aside).
    ///
    /// # Errors
    /// Returns the I/O error if that cannot be determined.
    pub fn has_diverged_state(dir: &Path) -> io::Result<bool> {
        exists(&dir.join(DIVERGED_STATE_DIR))
    }

    /// Moves the closed state in `dir` aside, so that the store reopens with an empty one.
    ///
    /// # Errors
    /// Returns the I/O error. An earlier diverged state is never overwritten.
    pub fn set_diverged_state_aside(dir: &Path) -> io::Result<()> {
        // A snapshot that was fetched before the comparison may be wrong too.
        remove(&incoming_dir(dir))?;
        fs::rename(state_dir(dir), dir.join(DIVERGED_STATE_DIR))?;
        sync(dir)
    }
}
