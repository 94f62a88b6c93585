//! The only way in which this crate iterates over a RocksDB database.
//!
//! C12: an I/O error never means "end" or "absent". RocksDB's raw iterator looks the same after a failed read as after
//! its last row, and its next seek clears the error. `clippy.toml` therefore forbids it outside this file.

#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "this file wraps the raw iterator"
)]

use rocksdb::{DB, DBRawIterator, Error, ReadOptions, Snapshot};

/// The key and the value at a cursor's position, or `None` after the last row.
pub(crate) type CursorRow<'c> = Option<(&'c [u8], &'c [u8])>;

/// A forward iterator over the rows of a database. It has no position until the first seek.
pub(crate) struct Cursor<'d>(DBRawIterator<'d>);

impl<'d> Cursor<'d> {
    /// Opens a cursor on the current state of `db`.
    pub(crate) fn open(db: &'d DB, options: ReadOptions) -> Cursor<'d> {
        Cursor(db.raw_iterator_opt(options))
    }

    /// Opens a cursor on a snapshot.
    pub(crate) fn open_snapshot(snapshot: &'d Snapshot<'_>, options: ReadOptions) -> Cursor<'d> {
        Cursor(snapshot.raw_iterator_opt(options))
    }

    /// Moves to the first row at or after `key`, and returns it.
    pub(crate) fn seek(&mut self, key: &[u8]) -> Result<CursorRow<'_>, Error> {
        self.0.seek(key);
        self.row()
    }

    /// Moves to the next row, and returns it.
    #[inline]
    pub(crate) fn advance(&mut self) -> Result<CursorRow<'_>, Error> {
        self.0.next();
        self.row()
    }

    /// Returns the result of the last move again.
    #[inline]
    pub(crate) fn row(&self) -> Result<CursorRow<'_>, Error> {
        match self.0.item() {
            None => self.0.status().map(|()| None),
            row => Ok(row),
        }
    }
}

/// The mutant of C12. The tests in `io_errors` kill it.
#[allow(
    unreachable_pub,
    unused_imports,
    reason = "the macro is designed for the mutants of whole crates"
)]
pub(crate) mod mutant {
    paxos::mutants! {
        CursorMutant:
        /// A scan continues with the buffered rows after its cursor has failed.
        ReadErrorIgnored = "read-error-ignored", "C12";
    }
}
