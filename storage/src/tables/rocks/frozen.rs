//! A point-in-time view of the tables, for snapshots, backups and the scrub.

use rocksdb::{ReadOptions, Snapshot};

use super::RocksTables;
use super::references::FilePin;
use super::resolver::{ValueResolver, scan_whole};
use crate::cursor::Cursor;
use crate::tables::{CachePolicy, ScanStep, TablesError, TablesSnapshot};

/// Read-ahead size for scans of a snapshot.
const READ_AHEAD_BYTES: usize = 1 << 20;

/// A state of [`RocksTables`] that RocksDB keeps until this is dropped.
pub struct RocksSnapshot<'t> {
    /// An error if the buffered rows could not be written, because the snapshot would lack them (C12).
    snapshot: Result<Snapshot<'t>, TablesError>,
    tables: &'t RocksTables,
    pin: FilePin,
}

impl<'t> RocksSnapshot<'t> {
    pub(super) fn new(tables: &'t RocksTables) -> RocksSnapshot<'t> {
        let pin = tables.links.pin();
        RocksSnapshot {
            snapshot: tables.flush_buffer().map(|()| tables.db.snapshot()),
            tables,
            pin,
        }
    }
}

impl TablesSnapshot for RocksSnapshot<'_> {
    fn scan(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ScanStep,
    ) -> Result<(), TablesError> {
        if to.is_some_and(|to| from >= to) {
            return Ok(());
        }
        let snapshot = self.snapshot.as_ref().map_err(TablesError::clone)?;
        // Do not evict the data that clients read from the block cache, and read the disk in large blocks.
        let open = |mut options: ReadOptions| {
            options.set_readahead_size(READ_AHEAD_BYTES);
            Cursor::open_snapshot(snapshot, options)
        };
        let cursor = open(self.tables.row_options(to, CachePolicy::Once));
        let mut values = self.tables.value_row_options(from, to, CachePolicy::Once).map(open);
        let mut resolver = ValueResolver::new(self.tables, self.pin.clone());
        scan_whole(visit, |visit| {
            self.tables.walk(cursor, &[], from, &mut |key, row| {
                resolver.visit_row(key, row, values.as_mut(), |row| visit(key, row))
            })
        })
    }
}
