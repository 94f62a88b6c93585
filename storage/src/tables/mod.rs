//! The storage of the state machine: ordered byte strings on a disk, or in memory.
//!
//! The state machine needs few operations: write many keys at once, find one, read some in order, and wait until
//! everything written so far is on the disk. [`Tables`] has only these, so that the same state machine runs on RocksDB
//! ([`RocksTables`]) in a node and on a map ([`MemoryTables`]) in the simulator, and one contract test holds for both.
//!
//! There is no log here. A batch is atomic, and batches become durable in order, but only a [`flush`](Tables::flush)
//! guarantees that: after a crash the tables have the state of *some* batch at or after the last flush, and the journal
//! replays the rest. So the applied slot is part of each batch.
//!
//! One [`scan`](Tables::scan) sees one state, even if it takes long. The state machine never changes a written version, so
//! several scans at one revision see one state as well, as long as the store is not compacted beyond it. To read one state in
//! many scans independent of compactions, [freeze](Tables::freeze) it.
//!
//! A large value may be stored apart from its row. Scans show whole rows all the same; [`skim`](Tables::skim) and finders read such a value only
//! for a visitor who asks for it.
//!
//! Keys that begin with [`LOCAL`] belong to this node only (the owner and origin of the tables, the progress of background
//! work). All others are the state, and equal on all nodes that have applied the same slots.

mod memory;
#[cfg(feature = "rocks")]
pub(crate) mod rocks;
#[cfg(feature = "rocks")]
mod unwritten;

pub use memory::{FrozenMemory, MemoryTables};
#[cfg(feature = "rocks")]
pub use rocks::{FrozenRocks, RocksBatch, RocksTables, StateSettings};

use bytes::Bytes;
use paxos::Slot;
use thiserror::Error;

/// Length of the suffix that distinguishes the versions of a key. The part before it is the *group* of a table key.
pub const SUFFIX: usize = 8;

/// First byte of keys that are not part of the state: they differ between nodes, and are not in snapshots.
pub const LOCAL: u8 = b'i';

/// Ordered byte keys with values. Any thread may write and read; batches are written one after the other.
pub trait Tables: Send + Sync + 'static {
    /// An atomic batch of writes.
    type Batch: TableBatch;

    /// A snapshot of the tables, unaffected by later writes.
    type Frozen<'t>: Frozen
    where
        Self: 't;

    /// An empty batch with room for about this size.
    fn batch(&self, bytes: usize) -> Self::Batch;

    /// The value of exactly this key.
    ///
    /// # Errors
    /// [`TablesError`] if it cannot be read.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, TablesError>;

    /// Shows the first key at or after `from` in the group of `from`, if there is one. A missing group mostly needs no disk access.
    ///
    /// # Errors
    /// [`TablesError`] if it cannot be read.
    fn first_in_group(&self, from: &[u8], visit: &mut dyn FnMut(&[u8], &[u8])) -> Result<(), TablesError>;

    /// [`first_in_group`](Tables::first_in_group) for many keys in one state of the tables: cheaper if a search needs preparation.
    fn finder(&self) -> Finder<'_> {
        Box::new(|from, visit| self.first_in_group(from, &mut |key, mut row| visit(key, &mut row)))
    }

    /// Shows the keys from `from` on and before `to` in order, controlled by `visit`. All belong to one state. `visit`
    /// must not write to these tables.
    ///
    /// # Errors
    /// [`TablesError`] if something cannot be read.
    fn scan(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Step,
    ) -> Result<(), TablesError>;

    /// A snapshot of the present tables, valid until it is dropped. Its data cannot be reclaimed meanwhile.
    fn freeze(&self) -> Self::Frozen<'_>;

    /// [`scan`](Tables::scan) for a visitor who may not need all values.
    ///
    /// # Errors
    /// [`TablesError`] if something cannot be read.
    fn skim(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        _caching: Caching,
        visit: &mut dyn FnMut(&[u8], &mut dyn Stored) -> Step,
    ) -> Result<(), TablesError> {
        self.scan(from, to, &mut |key, mut row| visit(key, &mut row))
    }

    /// Values from this size on are worth [`put_large`](TableBatch::put_large).
    fn large_bytes(&self) -> usize {
        usize::MAX
    }

    /// Writes the batch atomically. It becomes durable with the next flush at the latest.
    ///
    /// # Errors
    /// [`TablesError`]; the batch may then be written in part, and the tables must not be written again.
    fn write(&self, batch: Self::Batch) -> Result<(), TablesError>;

    /// Returns when everything that was written before the call is durable. Reads and writes continue meanwhile.
    ///
    /// # Errors
    /// [`TablesError`]; nothing is known to be durable then.
    fn flush(&self) -> Result<(), TablesError>;

    /// Releases some space of large values that were removed; returns whether there was anything to do. It takes a moment.
    ///
    /// # Errors
    /// [`TablesError`] if something cannot be read or written.
    fn collect(&self) -> Result<bool, TablesError> {
        Ok(false)
    }

    /// Releases the space of removed and replaced data at once instead of gradually. It rewrites all remaining data,
    /// and so may take long; reads and writes continue meanwhile.
    ///
    /// # Errors
    /// [`TablesError`] if something cannot be read or written.
    fn reclaim(&self) -> Result<(), TablesError> {
        Ok(())
    }

    /// Ends all running scans and [`reclaim`](Tables::reclaim)s soon, and all later ones at once, with
    /// [`TablesError::Closing`], so that the tables can be closed.
    fn interrupt(&self) {}

    /// Whether all background writes have succeeded (A5). Never waits for the disk, so it may be called while a write is blocked.
    ///
    /// # Errors
    /// [`TablesError`], from the first failure on.
    fn sound(&self) -> Result<(), TablesError> {
        Ok(())
    }

    /// Approximate size on disk, or in memory.
    fn size(&self) -> u64;

    /// Approximate number of keys.
    fn rows(&self) -> u64;

    /// The approximate part of [`size`](Tables::size) for existing keys.
    fn live_size(&self) -> u64 {
        self.size()
    }
}

/// One state of tables.
pub trait Frozen {
    /// [`Tables::scan`] of this state, without displacing cached data.
    ///
    /// # Errors
    /// [`TablesError`] if something cannot be read.
    fn scan(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Step,
    ) -> Result<(), TablesError>;
}

/// Finds keys in one state of the tables.
pub type Finder<'t> = Box<dyn FnMut(&[u8], &mut dyn FnMut(&[u8], &mut dyn Stored)) -> Result<(), TablesError> + 't>;

/// Whether the rows of a scan are worth caching.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum Caching {
    /// They may be read again soon.
    Again,
    /// They are many, and must not displace others.
    Once,
}

/// A row whose large value may not have been read yet.
pub trait Stored {
    /// The row up to a value that is stored apart; all of it if there is none.
    fn head(&self) -> &[u8];

    /// Whether a value is stored apart.
    fn is_apart(&self) -> bool {
        false
    }

    /// All of the row.
    ///
    /// # Errors
    /// [`TablesError`] if its value cannot be read, or is damaged.
    fn whole(&mut self) -> Result<&[u8], TablesError>;
}

impl Stored for &[u8] {
    fn head(&self) -> &[u8] {
        self
    }

    fn whole(&mut self) -> Result<&[u8], TablesError> {
        Ok(self)
    }
}

/// Where the log has a value.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub struct Source {
    /// The slot that is being applied.
    pub slot: Slot,
    /// The offset in its batch.
    pub offset: usize,
}

/// An atomic batch of writes, in this order.
pub trait TableBatch: Send {
    /// Sets a key.
    fn put(&mut self, key: &[u8], value: &[u8]);

    /// Removes a key.
    fn delete(&mut self, key: &[u8]);

    /// Sets the key of a version to `head` followed by `value`, which may be stored apart. No other write of the batch may have this key.
    fn put_large(&mut self, key: &[u8], head: &[u8], value: &Bytes, _source: Source) {
        self.put(key, &[head, value].concat());
    }

    /// Removes a row whose value [is apart](Stored::is_apart), so that its space is released soon.
    fn delete_apart(&mut self, key: &[u8]) {
        self.delete(key);
    }
}

/// The next step of a scan.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Continues with the next key.
    Next,
    /// Continues with the first key at or after this one, which must be after the present key.
    Seek(Vec<u8>),
    /// Ends.
    Stop,
}

/// The tables cannot be read or written, and the node must stop.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum TablesError {
    /// The storage engine failed.
    #[error("the state in {place} cannot be {verb}: {reason}")]
    Engine {
        /// Which folder.
        place: String,
        /// What was tried.
        verb: &'static str,
        /// What the engine says.
        reason: String,
    },
    /// A newer build wrote them.
    #[error("the state is in format {found}, and this build reads formats up to {known}: start a newer build")]
    Newer {
        /// Their format.
        found: u8,
        /// The newest that this build reads.
        known: u8,
    },
    /// The tables are being closed.
    #[error("the state is being closed")]
    Closing,
    /// The caller has cancelled the read.
    #[error("the reader has gone away")]
    Unwanted,
    /// The data are damaged.
    #[error("the state is damaged: {what}")]
    Damaged {
        /// The place and kind of the damage.
        what: String,
    },
}
