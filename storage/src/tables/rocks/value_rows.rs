//! Value rows, which hold the large values that are not in the [value log](crate::values).
//!
//! ```text
//! reference  table key of a version → 0xfd | length u32 of the whole row | the bytes before the value
//! value row  "z" | table key → the whole row
//! ```
//!
//! The versions stay small, so a scan reads only the values that it returns. The value rows sort after all other rows,
//! so RocksDB does not rewrite them when it compacts recent versions. Readers see neither references nor value rows.
//!
//! C11: a value row is written and deleted in one batch with its reference, and read from the same state of RocksDB.
//! Such a batch bypasses the write buffer.

use std::sync::atomic::{AtomicBool, Ordering};

use rocksdb::{ErrorKind, WriteBatch};

use super::RocksTables;
use crate::cursor::{Cursor, CursorRow};
use crate::machine::keys;
use crate::machine::record::head_len;
use crate::tables::{StoredRow, Tables as _, TablesError};

const REFERENCE_TAG: u8 = 0xfd;

/// Smaller values stay in their versions, because reading past them costs less than a second lookup.
const MIN_VALUE_BYTES: usize = 1 << 10;

/// The key prefix of all value rows.
pub(super) const VALUE_ROWS: &[u8] = b"z";

/// The key of the row with the identity of the tables' owner, which starts with a format version.
pub(crate) const OWNER_KEY: &[u8] = b"i";
/// The format of that row in tables without and with value rows. Builds without value rows reject the second.
const OWNER_FORMAT_PLAIN: [u8; 4] = 3_u32.to_le_bytes();
const OWNER_FORMAT_VALUE_ROWS: [u8; 4] = 5_u32.to_le_bytes();

/// Whether tables use value rows.
#[derive(Default)]
pub(super) struct ValueRowStatus {
    /// Whether the owner row has the new format. This is set before the first value row is written.
    is_used: AtomicBool,
}

/// The row of a version whose value is in a value row.
#[derive(Copy, Clone)]
pub(crate) struct RowReference<'r> {
    /// The length of the value row.
    pub(super) length: u32,
    head: &'r [u8],
}

impl<'r> RowReference<'r> {
    /// Returns the reference that replaces `row`, if that is a version with a large value.
    pub(crate) fn replacing(key: &[u8], row: &'r [u8]) -> Option<RowReference<'r>> {
        if row.len() <= MIN_VALUE_BYTES || !keys::is_version(key) {
            return None;
        }
        let (head, value) = row.split_at(head_len(row)?);
        let length = row.len().try_into().ok()?;
        (value.len() >= MIN_VALUE_BYTES).then_some(RowReference { length, head })
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        [&[REFERENCE_TAG][..], &self.length.to_le_bytes(), self.head].concat()
    }

    /// Decodes a reference. Returns `None` for any other row.
    pub(super) fn decode(key: &[u8], row: &'r [u8]) -> Option<RowReference<'r>> {
        let rest = row.strip_prefix(&[REFERENCE_TAG]).filter(|_| keys::is_version(key))?;
        let (length, head) = rest.split_first_chunk()?;
        let length = u32::from_le_bytes(*length);
        Some(RowReference { length, head })
    }
}

/// Returns the key of the value row for the version at `key`.
pub(crate) fn value_row_key(key: &[u8]) -> Vec<u8> {
    [VALUE_ROWS, key].concat()
}

/// The error for a reference at `key` without a value row.
pub(super) fn missing_value(key: &[u8]) -> TablesError {
    let what = format!("the value of \"{}\" is missing", key.escape_ascii());
    TablesError::Damaged { what }
}

/// A version whose value row is read on demand.
pub(super) struct ReferencedRow<'r, 't> {
    pub(super) tables: &'t RocksTables,
    pub(super) key: &'r [u8],
    pub(super) reference: RowReference<'r>,
    /// A cursor on the state in which the reference was read.
    pub(super) cursor: &'r mut Cursor<'t>,
}

impl StoredRow for ReferencedRow<'_, '_> {
    fn head(&self) -> &[u8] {
        self.reference.head
    }

    fn is_apart(&self) -> bool {
        true
    }

    fn whole(&mut self) -> Result<&[u8], TablesError> {
        let (tables, key) = (self.tables, self.key);
        let row = self.move_cursor().map_err(|error| tables.rocks_error("read", &error))?;
        let row = row.filter(|_| version_key(row) == Some(key));
        row.map(|(_, value)| value).ok_or_else(|| missing_value(key))
    }
}

impl ReferencedRow<'_, '_> {
    /// Moves the cursor to the position of the value row, and returns the row there.
    fn move_cursor(&mut self) -> Result<CursorRow<'_>, rocksdb::Error> {
        let mut at = version_key(self.cursor.row()?);
        // A scan usually needs the next row, and a step is cheaper than a seek.
        if at.is_some_and(|at| at < self.key) {
            at = match self.cursor.advance() {
                // The step has reached its limit of deleted entries.
                Err(error) if error.kind() == ErrorKind::Incomplete => None,
                row => version_key(row?),
            };
        }
        if at == Some(self.key) {
            self.cursor.row()
        } else {
            self.cursor.seek(&value_row_key(self.key))
        }
    }
}

/// Returns the table key of the version to which a value row belongs.
fn version_key(row: CursorRow<'_>) -> Option<&[u8]> {
    row?.0.strip_prefix(VALUE_ROWS)
}

impl RocksTables {
    /// Returns whether large values are written to value rows. They are in the tables of a [`Store`](crate::Store) with
    /// a value log, and in all tables that have had a value row.
    pub(super) fn allows_value_rows(&self) -> bool {
        self.large_bytes() < usize::MAX || self.has_value_rows()
    }

    pub(super) fn has_value_rows(&self) -> bool {
        self.value_rows.is_used.load(Ordering::Acquire)
    }

    /// Finds out whether newly opened tables have value rows.
    pub(super) fn load_value_row_status(&self) -> Result<(), TablesError> {
        let is_used = self
            .get_raw(OWNER_KEY)?
            .is_some_and(|row| row.starts_with(&OWNER_FORMAT_VALUE_ROWS));
        self.value_rows.is_used.store(is_used, Ordering::Release);
        Ok(())
    }

    /// Records that the tables have value rows. Batches become durable in order, so no later value row is durable
    /// without this record.
    pub(crate) fn mark_value_rows(&self) -> Result<(), TablesError> {
        if !self.has_value_rows() {
            let owner = self.get_raw(OWNER_KEY)?.unwrap_or_default();
            let identity = owner.get(OWNER_FORMAT_PLAIN.len()..).unwrap_or_default();
            let mut rows = WriteBatch::default();
            rows.put(OWNER_KEY, [&OWNER_FORMAT_VALUE_ROWS, identity].concat());
            self.write_unbuffered(rows)?;
            self.value_rows.is_used.store(true, Ordering::Release);
        }
        Ok(())
    }

    /// Returns the encoded identity of the owner.
    pub(crate) fn owner(&self) -> Result<Option<Vec<u8>>, TablesError> {
        let plain = |row: Vec<u8>| match row.strip_prefix(&OWNER_FORMAT_VALUE_ROWS) {
            Some(identity) => [&OWNER_FORMAT_PLAIN, identity].concat(),
            None => row,
        };
        Ok(self.get_raw(OWNER_KEY)?.map(plain))
    }
}
