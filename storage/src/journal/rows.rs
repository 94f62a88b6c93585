//! The rows of the journal: the entries under `log/` and the slot as a big-endian number, and a few keys for the rest.

use std::ops::ControlFlow;
use std::path::Path;

use paxos::{Ballot, Configurations, Extent, MemberId, Slot};
use quorum::NodeId;
use rocksdb::{DB, ReadOptions, WriteBatch};

use super::engine::{Changes, Marks};
use super::entry;
use super::value_log::Unindexed;
use crate::values::{Fault, Place, PlaceReader};

const LOG: &[u8; 4] = b"log/";
/// The end of the range of entries.
const LOG_END: &[u8; 4] = b"log0";
pub(super) const IDENTITY: &[u8] = b"identity";
const PROMISED: &[u8] = b"promised";
pub(super) const CHOSEN: &[u8] = b"chosen";
const TRIMMED: &[u8] = b"trimmed";
const CONFIGURATIONS: &[u8] = b"configurations";
const HEARD: &[u8] = b"heard";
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

/// Adds the marks that change, and removes trimmed entries.
pub(super) fn put_marks(batch: &mut WriteBatch, changes: &Changes) {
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
    if let Some(heard) = &changes.heard {
        batch.put(HEARD, Extent::encode_all(heard));
    }
    if let Some(process) = changes.process {
        batch.put(PROCESS, process.to_be_bytes());
    }
    if let Some(slot) = changes.trimmed {
        batch.delete_range(log_key(Slot::ZERO), log_key(slot.next()));
        batch.put(TRIMMED, slot.0.to_be_bytes());
    }
}

/// The marks; the chosen prefix is at least that of the `unindexed` commits.
pub(super) fn read_marks(db: &DB, unindexed: Slot) -> Result<Marks, String> {
    let promised = match db.get(PROMISED).map_err(|error| error.to_string())? {
        None => Ballot::ZERO,
        Some(bytes) => match bytes.split_first_chunk::<8>() {
            Some((round, leader)) if leader.len() == 8 => Ballot {
                round: u64::from_be_bytes(*round),
                leader: NodeId(leader.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))),
            },
            _ => return Err(format!("\"promised\" holds {bytes:?}, which is not a ballot")),
        },
    };
    let slot = |key| number(db, key).map(|number| Slot(number.unwrap_or(0)));
    Ok(Marks {
        promised,
        chosen: slot(CHOSEN)?.max(unindexed),
        trimmed: slot(TRIMMED)?,
        configurations: configurations(db)?,
        heard: heard(db)?,
        process: number(db, PROCESS)?.unwrap_or(0),
    })
}

/// The configurations, whose bytes RocksDB has checked (A6); `None` if there was no change.
fn configurations(db: &DB) -> Result<Option<Configurations>, String> {
    let Some(bytes) = db.get(CONFIGURATIONS).map_err(|error| error.to_string())? else {
        return Ok(None);
    };
    let decoded = Configurations::decode(bytes.into());
    decoded
        .map(Some)
        .map_err(|error| format!("\"configurations\": {error}"))
}

/// The extents of others' disks; empty if they were never recorded (A10).
fn heard(db: &DB) -> Result<Vec<(MemberId, Extent)>, String> {
    let bytes = db.get(HEARD).map_err(|error| error.to_string())?;
    let decoded = bytes.map_or(Ok(Vec::new()), |bytes| Extent::decode_all(bytes.into()));
    decoded.map_err(|error| format!("\"heard\": {error}"))
}

fn number(db: &DB, key: &[u8]) -> Result<Option<u64>, String> {
    match db.get(key).map_err(|error| error.to_string())? {
        None => Ok(None),
        Some(bytes) => match bytes.as_slice().try_into() {
            Ok(bytes) => Ok(Some(u64::from_be_bytes(bytes))),
            Err(_) => Err(format!(
                "\"{}\" holds {bytes:?}, which is not a number",
                key.escape_ascii()
            )),
        },
    }
}

/// Shows the entries from `from` to `to`, wherever they are: in rows, or in the files of values of the journal's folder `dir`. The text of an
/// error begins with `Corruption` if it is damage, as RocksDB's do.
pub(super) fn scan_entries(
    (db, dir, unindexed): (&DB, &Path, &Unindexed),
    from: Slot,
    to: Slot,
    visit: &mut dyn FnMut(Slot, &[u8]) -> ControlFlow<()>,
) -> Result<(), String> {
    let mut options = ReadOptions::default();
    options.set_iterate_upper_bound(LOG_END);
    options.fill_cache(false);
    let mut cursor = db.raw_iterator_opt(options);
    cursor.seek(log_key(from));
    let mut newer = unindexed.entries.range(from..).peekable();
    let mut files = PlaceReader::new(dir);
    loop {
        let row = match cursor.item() {
            Some((key, row)) => {
                let slot =
                    slot_of(key).ok_or_else(|| format!("\"{}\" is not the key of a slot", key.escape_ascii()))?;
                Some((slot, row))
            }
            None => cursor.status().map(|()| None).map_err(|error| error.to_string())?,
        };
        let (slot, kept) = match (
            newer.next_if(|(slot, _)| row.is_none_or(|(older, _)| **slot <= older)),
            row,
        ) {
            (Some((slot, place)), _) => (*slot, Kept::InFile(*place)),
            (None, Some((slot, row))) => (
                slot,
                entry::decode_place(slot, row).map_or(Kept::InRow(row), Kept::InFile),
            ),
            (None, None) => return Ok(()),
        };
        if slot > to {
            return Ok(());
        }
        let bytes = match kept {
            Kept::InRow(row) => row,
            Kept::InFile(place) => match files.read(&[], place) {
                Ok(bytes) => bytes,
                // It was trimmed during this scan, and its file removed.
                Err(Fault::Damaged(_)) if number(db, TRIMMED)? >= Some(slot.0) => return Ok(()),
                Err(Fault::Damaged(what)) => return Err(format!("Corruption: {what}")),
                Err(Fault::Unreadable(reason)) => return Err(reason),
            },
        };
        if visit(slot, bytes).is_break() {
            return Ok(());
        }
        if row.is_some_and(|(shown, _)| shown == slot) {
            cursor.next();
        }
    }
}

/// Where the bytes of an entry are.
enum Kept<'r> {
    InRow(&'r [u8]),
    InFile(Place),
}
