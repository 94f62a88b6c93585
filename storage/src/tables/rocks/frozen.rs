//! A point-in-time view of the tables, for snapshots, backups and the scrub.

use rocksdb::Snapshot;

use super::references::{Pin, Resolver};
use super::{RocksTables, walk};
use crate::tables::{Frozen, Step, TablesError};

/// Read-ahead size for scans of a snapshot.
const READ_AHEAD: usize = 1 << 20;

/// A state of [`RocksTables`] that RocksDB keeps until this is dropped.
pub struct FrozenRocks<'t> {
    snapshot: Snapshot<'t>,
    tables: &'t RocksTables,
    pin: Pin,
}

impl<'t> FrozenRocks<'t> {
    pub(super) fn of(tables: &'t RocksTables) -> FrozenRocks<'t> {
        let pin = tables.links.pin();
        // If this fails, the snapshot shows an earlier state, and the tables accept no more writes.
        let _ = tables.settle();
        FrozenRocks {
            snapshot: tables.db.snapshot(),
            tables,
            pin,
        }
    }
}

impl Frozen for FrozenRocks<'_> {
    fn scan(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Step,
    ) -> Result<(), TablesError> {
        if to.is_some_and(|to| from >= to) {
            return Ok(());
        }
        let mut options = walk::options(to);
        // Keep clients' data in the block cache, and read the disk in large blocks.
        options.fill_cache(false);
        options.set_readahead_size(READ_AHEAD);
        let cursor = self.snapshot.raw_iterator_opt(options);
        let resolver = Resolver::new(&self.tables.place, self.pin.clone());
        resolver.scan(visit, |visit| self.tables.walk(cursor, &[], from, visit))
    }
}
