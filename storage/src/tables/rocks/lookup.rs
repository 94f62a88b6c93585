//! Looks up single rows, in the write buffer and in RocksDB.

use rocksdb::ReadOptions;

use super::references::ValueReference;
use super::resolver::ValueResolver;
use super::value_rows::{RowReference, missing_value, value_row_key};
use super::{RocksTables, group};
use crate::cursor::Cursor;
use crate::tables::{StoredRow, TablesError};

/// Finds the first rows of groups. It reuses one cursor, because creating a cursor costs more than moving it.
pub(super) struct GroupFinder<'t> {
    tables: &'t RocksTables,
    resolver: ValueResolver<'t>,
    /// The cursor, with the write buffer's generation. A cursor does not see rows that leave the buffer later.
    cursor: Option<(u64, Cursor<'t>)>,
}

impl<'t> GroupFinder<'t> {
    pub(super) fn new(tables: &'t RocksTables) -> GroupFinder<'t> {
        GroupFinder {
            tables,
            resolver: tables.resolver(),
            cursor: None,
        }
    }

    /// Visits the first row at or after `from` in the same group.
    pub(super) fn find(
        &mut self,
        from: &[u8],
        visit: &mut dyn FnMut(&[u8], &mut dyn StoredRow),
    ) -> Result<(), TablesError> {
        let GroupFinder {
            tables,
            resolver,
            cursor,
        } = self;
        let (buffered, generation) = tables.buffer.first_in_group(from);
        cursor.take_if(|(created, _)| *created != generation);
        let (_, cursor) = cursor.get_or_insert_with(|| {
            let mut options = ReadOptions::default();
            options.set_prefix_same_as_start(true);
            (generation, Cursor::open(&tables.db, options))
        });
        let written = cursor.seek(from).map_err(|error| tables.rocks_error("read", &error))?;
        let written = written.filter(|(key, _)| key.len() == from.len() && group(key) == group(from));
        let buffered = buffered.as_ref().map(|(key, row)| (&key[..], &row[..]));
        // For equal keys, the buffered row is the newer one.
        let Some((key, row)) = buffered.into_iter().chain(written).min_by_key(|(key, _)| *key) else {
            return Ok(());
        };
        if RowReference::decode(key, row).is_some() {
            let (key, row) = (key.to_vec(), row.to_vec());
            resolver.visit_row(&key, &row, Some(cursor), |row| visit(&key, row));
        } else {
            resolver.visit_row(key, row, None, |row| visit(key, row));
        }
        Ok(())
    }
}

impl RocksTables {
    /// Returns the row with exactly this key, without resolving a reference.
    pub(super) fn get_raw(&self, key: &[u8]) -> Result<Option<Vec<u8>>, TablesError> {
        if let Some(value) = self.buffer.get(key) {
            return Ok(Some(value.to_vec()));
        }
        self.db.get(key).map_err(|error| self.rocks_error("read", &error))
    }

    /// Returns the whole row with exactly this key.
    pub(super) fn get_whole(&self, key: &[u8]) -> Result<Option<Vec<u8>>, TablesError> {
        let resolver = self.resolver();
        let cached = self.links.recent.get(key);
        let Some(row) = cached.map_or_else(|| self.get_raw(key), |row| Ok(Some(row)))? else {
            return Ok(None);
        };
        if let Some(reference) = ValueReference::decode(key, &row) {
            return resolver.into_row(reference).map(Some);
        }
        if !self.has_value_rows() || RowReference::decode(key, &row).is_none() {
            return Ok(Some(row));
        }
        match self.get_raw(&value_row_key(key))? {
            // Garbage collection may have deleted both rows between the two reads.
            None if self.get_raw(key)?.is_some() => Err(missing_value(key)),
            whole => Ok(whole),
        }
    }
}
