//! The journal's rows in RocksDB. An entry's key is `log/` followed by its slot as a big-endian number. A few fixed
//! keys hold the metadata.

use std::ops::ControlFlow;
use std::path::Path;

use paxos::{Ballot, Configurations, DiskWatermark, MemberId, Slot};
use quorum::NodeId;
use rocksdb::{DB, ReadOptions, WriteBatch};

use super::engine::{EngineError, JournalMetadata, WriteSet};
use super::entry;
use super::value_log::UnindexedCommits;
use crate::cursor::Cursor;
use crate::values::{ValueLocation, ValueLogError, ValueReader};

const LOG: &[u8; 4] = b"log/";
/// The end of the range of entries.
const LOG_END: &[u8; 4] = b"log0";
pub(super) const IDENTITY: &[u8] = b"identity";
const PROMISED: &[u8] = b"promised";
pub(super) const CHOSEN: &[u8] = b"chosen";
const TRIMMED: &[u8] = b"trimmed";
const CONFIGURATIONS: &[u8] = b"configurations";
const PEER_WATERMARKS: &[u8] = b"heard";
const PROCESS: &[u8] = b"process";
pub(super) const VALUE_FILES: &[u8] = b"values";

pub(super) fn log_key(slot: Slot) -> [u8; 12] {
    let mut key = [0; 12];
    key[..4].copy_from_slice(LOG);
    key[4..].copy_from_slice(&slot.0.to_be_bytes());
    key
}

fn slot_of(key: &[u8]) -> Option<Slot> {
    Some(Slot(u64::from_be_bytes(key.strip_prefix(LOG)?.try_into().ok()?)))
}

/// Adds the changed metadata to the batch, and deletes trimmed entries.
pub(super) fn put_metadata(batch: &mut WriteBatch, changes: &WriteSet) {
    if let Some(ballot) = changes.promised {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&ballot.round.to_be_bytes());
        bytes[8..].copy_from_slice(&ballot.leader.0.to_be_bytes());
        batch.put(PROMISED, bytes);
    }
    if let Some(slot) = changes.chosen {
        batch.put(CHOSEN, slot.0.to_be_bytes());
    }
    if let Some(configurations) = &changes.configurations {
        batch.put(CONFIGURATIONS, configurations.encode());
    }
    if let Some(heard) = &changes.peer_watermarks {
        batch.put(PEER_WATERMARKS, DiskWatermark::encode_all(heard));
    }
    if let Some(process) = changes.process {
        batch.put(PROCESS, process.to_be_bytes());
    }

    // A7: the deletion and the new trimmed slot are one atomic batch. Otherwise a crash could leave a gap that looks
    // like damage.
    if let Some(slot) = changes.trimmed {
        batch.delete_range(log_key(Slot::ZERO), log_key(slot.next()));
        batch.put(TRIMMED, slot.0.to_be_bytes());
    }
}

/// Makes RocksDB compact the journal in the background, once it has flushed this batch, which trims up to `trimmed`.
///
/// A manual compaction would block the journal's thread. Instead, the journal's options mark each file with a point
/// deletion for compaction. The deletion must follow the trim's range deletion, or the flush would drop it.
pub(super) fn request_compaction(batch: &mut WriteBatch, trimmed: Slot) {
    batch.delete(log_key(trimmed));
}

/// Reads the metadata. `unindexed` is the end of the chosen prefix according to the commits that are only in the value
/// log. The returned chosen prefix is at least that long.
pub(super) fn read_metadata(db: &DB, unindexed: Slot) -> Result<JournalMetadata, EngineError> {
    let promised = match db.get(PROMISED)? {
        None => Ballot::ZERO,
        Some(bytes) => match bytes.split_first_chunk::<8>() {
            Some((round, leader)) if leader.len() == 8 => Ballot {
                round: u64::from_be_bytes(*round),
                leader: NodeId(leader.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))),
            },
            _ => return Err(EngineError::invalid_row(PROMISED, format!("{bytes:?} is not a ballot"))),
        },
    };

    let slot = |key| number(db, key).map(|number| Slot(number.unwrap_or(0)));
    Ok(JournalMetadata {
        promised,
        chosen: slot(CHOSEN)?.max(unindexed),
        trimmed: slot(TRIMMED)?,
        configurations: configurations(db)?,
        peer_watermarks: read_peer_watermarks(db)?,
        process: number(db, PROCESS)?.unwrap_or(0),
    })
}

/// Reads the configurations, whose checksum RocksDB has verified (A6). Returns `None` if there was no configuration
/// change.
fn configurations(db: &DB) -> Result<Option<Configurations>, EngineError> {
    let Some(bytes) = db.get(CONFIGURATIONS)? else {
        return Ok(None);
    };
    let decoded = Configurations::decode(bytes.into());
    decoded
        .map(Some)
        .map_err(|error| EngineError::invalid_row(CONFIGURATIONS, error))
}

/// Reads the watermarks of the other members' disks. The list is empty if they were never recorded (A10).
fn read_peer_watermarks(db: &DB) -> Result<Vec<(MemberId, DiskWatermark)>, EngineError> {
    let Some(bytes) = db.get(PEER_WATERMARKS)? else {
        return Ok(Vec::new());
    };
    let decoded = DiskWatermark::decode_all(bytes.into());
    decoded.map_err(|error| EngineError::invalid_row(PEER_WATERMARKS, error))
}

fn number(db: &DB, key: &[u8]) -> Result<Option<u64>, EngineError> {
    match db.get(key)? {
        None => Ok(None),
        Some(bytes) => match bytes.as_slice().try_into() {
            Ok(bytes) => Ok(Some(u64::from_be_bytes(bytes))),
            Err(_) => Err(EngineError::invalid_row(key, format!("{bytes:?} is not a number"))),
        },
    }
}

/// Visits the entries of the slots `from..=to`, whether they are stored in rows or in the value log in `dir`.
pub(super) fn scan_entries(
    (db, dir, unindexed): (&DB, &Path, &UnindexedCommits),
    from: Slot,
    to: Slot,
    visit: &mut dyn FnMut(Slot, &[u8]) -> ControlFlow<()>,
) -> Result<(), EngineError> {
    let mut options = ReadOptions::default();
    options.set_iterate_upper_bound(LOG_END);
    options.fill_cache(false);
    let mut cursor = Cursor::open(db, options);
    let mut current = cursor.seek(&log_key(from))?;
    let mut newer = unindexed.entries.range(from..).peekable();
    let mut files = ValueReader::new(dir);

    loop {
        let row = match current {
            Some((key, row)) => {
                let slot = slot_of(key).ok_or_else(|| EngineError::invalid_row(key, "the key has no slot number"))?;
                Some((slot, row))
            }
            None => None,
        };

        // An unindexed commit is newer than every row, so its entry takes precedence in the same slot.
        let unindexed_entry = newer.next_if(|(slot, _)| row.is_none_or(|(row_slot, _)| **slot <= row_slot));
        let (slot, stored) = match (unindexed_entry, row) {
            (Some((slot, location)), _) => (*slot, EntryLocation::InFile(*location)),
            (None, Some((slot, row))) => match entry::decode_pointer(slot, row) {
                Some(location) => (slot, EntryLocation::InFile(location)),
                None => (slot, EntryLocation::InRow(row)),
            },
            (None, None) => return Ok(()),
        };
        if slot > to {
            return Ok(());
        }

        let bytes = match stored {
            EntryLocation::InRow(row) => row,
            EntryLocation::InFile(location) => match files.read(&[], location) {
                Ok(bytes) => bytes,
                // The entry was trimmed during this scan, and its file was deleted.
                Err(ValueLogError::Damaged(_)) if number(db, TRIMMED)? >= Some(slot.0) => return Ok(()),
                Err(error) => return Err(error.into()),
            },
        };

        if visit(slot, bytes).is_break() {
            return Ok(());
        }

        if row.is_some_and(|(row_slot, _)| row_slot == slot) {
            current = cursor.advance()?;
        }
    }
}

/// Where the bytes of an entry are.
enum EntryLocation<'r> {
    InRow(&'r [u8]),
    InFile(ValueLocation),
}
