//! A point-in-time view of the tables, for snapshots, backups and the scrub.

use rocksdb::Snapshot;

use super::references::{FilePin, ValueResolver};
use super::{RocksTables, walk};
use crate::tables::{ScanStep, TablesError, TablesSnapshot};

/// Read-ahead size for scans of a snapshot.
const READ_AHEAD_BYTES: usize = 1 << 20;

/// A state of [`RocksTables`] that RocksDB keeps until this is dropped.
pub struct RocksSnapshot<'t> {
    snapshot: Snapshot<'t>,
    tables: &'t RocksTables,
    pin: FilePin,
}

impl<'t> RocksSnapshot<'t> {
    pub(super) fn new(tables: &'t RocksTables) -> RocksSnapshot<'t> {
        let pin = tables.links.pin();
        // If this fails, the snapshot shows an earlier state, and the tables accept no more writes.
        let _ = tables.flush_buffer();
        RocksSnapshot {
            snapshot: tables.db.snapshot(),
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
        let mut options = walk::options(to);
        // Do not evict the data that clients read from the block cache, and read the disk in large blocks.
        options.fill_cache(false);
        options.set_readahead_size(READ_AHEAD_BYTES);
        let cursor = self.snapshot.raw_iterator_opt(options);
        let resolver = ValueResolver::new(&self.tables.dir, self.pin.clone());
        resolver.scan(visit, |visit| self.tables.walk(cursor, &[], from, visit))
    }
}
