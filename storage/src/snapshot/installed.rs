//! The installed mark, which records the slot of the last snapshot that this node installed.
//!
//! Slots up to the mark may be missing from this node's journal, or may contain values other than the chosen ones, so
//! the journal is not required to have them (C3). The mark is a node-local row in the state itself, so it takes effect
//! atomically with the installed state.

use paxos::Slot;

use crate::tables::{TableBatch, Tables, TablesError};

/// The table key of the mark.
const INSTALLED_KEY: &[u8] = b"i/installed";

/// Adds a row to `batch` that records `slot` as the slot of the installed snapshot.
pub(crate) fn mark(batch: &mut impl TableBatch, slot: Slot) {
    batch.put(INSTALLED_KEY, &slot.0.to_be_bytes());
}

/// Returns the slot of the last installed snapshot, or 0 if there was none.
///
/// # Errors
/// Returns a [`TablesError`] if the tables cannot be read.
pub fn installed(tables: &impl Tables) -> Result<Slot, TablesError> {
    match tables.get(INSTALLED_KEY)? {
        None => Ok(Slot::ZERO),
        Some(bytes) => match <[u8; 8]>::try_from(bytes.as_slice()) {
            Ok(bytes) => Ok(Slot(u64::from_be_bytes(bytes))),
            Err(_) => Err(TablesError::Damaged {
                what: format!("{bytes:?} is not a valid slot of an installed snapshot"),
            }),
        },
    }
}
