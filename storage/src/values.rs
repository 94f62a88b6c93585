//! Files of values: a large value is written once, for journal and state together.
//!
//! ```text
//! journal/000007.values ─┬─ one file ◀── the journal appends commits with large values; its rows name their places
//! state/000007.values   ─┘  (hard link) ◀── the state's rows name the places of the values in them
//! ```
//!
//! Each of the two removes its own name of a file when it needs the file no more, and the file system frees it with the last name. So
//! both folders are complete by themselves: a state can be replaced, set aside or read without its journal.
//!
//! The state only *may* refer to a file. Where it cannot, because a value came with a snapshot or the file system has no hard links, it
//! stores the value in an ordinary row.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};

use paxos::Slot;

use crate::tables::Source;

/// Some bytes of a file of values.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub(crate) struct Place {
    pub(crate) file: u64,
    pub(crate) offset: u32,
    pub(crate) length: u32,
}

impl Place {
    pub(crate) fn encode(self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&self.file.to_le_bytes());
        bytes.extend_from_slice(&self.offset.to_le_bytes());
        bytes.extend_from_slice(&self.length.to_le_bytes());
    }

    /// The place at the beginning of `bytes`, and the rest of them.
    pub(crate) fn decode(bytes: &[u8]) -> Option<(Place, &[u8])> {
        let (file, rest) = bytes.split_first_chunk()?;
        let (offset, rest) = rest.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let place = Place {
            file: u64::from_le_bytes(*file),
            offset: u32::from_le_bytes(*offset),
            length: u32::from_le_bytes(*length),
        };
        Some((place, rest))
    }

    /// The offset behind the last byte.
    pub(crate) fn end(self) -> u64 {
        u64::from(self.offset) + u64::from(self.length)
    }
}

/// A file of values cannot be read.
#[derive(Debug)]
pub(crate) enum Fault {
    /// It is missing, or lacks bytes that it once had.
    Damaged(String),
    /// The system's error, which may pass.
    Unreadable(String),
}

impl Fault {
    pub(crate) fn of(file: u64, error: &io::Error) -> Fault {
        let name = name(file);
        match error.kind() {
            io::ErrorKind::NotFound => Fault::Damaged(format!("the file {name} is missing")),
            io::ErrorKind::UnexpectedEof => Fault::Damaged(format!("the end of the file {name} is missing")),
            _ => Fault::Unreadable(format!("{name}: {error}")),
        }
    }
}

/// The name of the file with this number.
pub(crate) fn name(file: u64) -> String {
    format!("{file:06}.values")
}

/// The numbers of the files in a folder.
pub(crate) fn list(dir: &Path) -> io::Result<Vec<u64>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let found = entry?.file_name();
        let number = found
            .to_str()
            .and_then(|found| found.strip_suffix(".values")?.parse().ok());
        files.extend(number.filter(|number| found == *name(*number)));
    }
    Ok(files)
}

/// Checks that a file exists, and is not shorter than `length`.
pub(crate) fn check_length(dir: &Path, file: u64, length: u64) -> Result<(), Fault> {
    match fs::metadata(dir.join(name(file))) {
        Ok(found) if found.len() >= length => Ok(()),
        Ok(_) => Err(Fault::of(file, &io::ErrorKind::UnexpectedEof.into())),
        Err(error) => Err(Fault::of(file, &error)),
    }
}

/// Reads places in the files of a folder. Only the last file stays open, so that many keyspaces need few descriptors.
pub(crate) struct PlaceReader<'d> {
    dir: &'d Path,
    open: Option<(u64, File)>,
    buffer: Vec<u8>,
}

impl<'d> PlaceReader<'d> {
    pub(crate) fn new(dir: &'d Path) -> PlaceReader<'d> {
        PlaceReader {
            dir,
            open: None,
            buffer: Vec::new(),
        }
    }

    /// `head`, followed by the bytes at `place`.
    pub(crate) fn read(&mut self, head: &[u8], place: Place) -> Result<&[u8], Fault> {
        let failed = |error| Fault::of(place.file, &error);
        let (_, file) = match self.open.take().filter(|(number, _)| *number == place.file) {
            Some(open) => self.open.insert(open),
            None => {
                let file = File::open(self.dir.join(name(place.file))).map_err(failed)?;
                self.open.insert((place.file, file))
            }
        };
        self.buffer.resize(head.len() + place.length as usize, 0);
        let (begin, rest) = self.buffer.split_at_mut(head.len());
        begin.copy_from_slice(head);
        file.read_exact_at(rest, place.offset.into()).map_err(failed)?;
        Ok(&self.buffer)
    }
}

/// What a journal tells its state about its files of values.
#[derive(Debug)]
pub(crate) struct JournalFiles {
    /// The journal's folder.
    pub(crate) dir: PathBuf,
    /// Values from this size on are large.
    pub(crate) large_bytes: usize,
    /// Whether the journal may write such files.
    allowed: AtomicBool,
    /// The journal has removed its names of all files with lower numbers.
    oldest: AtomicU64,
    /// The durable batches with large values that this process has written, until they are trimmed.
    batches: Mutex<BTreeMap<Slot, Place>>,
}

impl JournalFiles {
    pub(crate) fn new(dir: &Path, large_bytes: usize) -> JournalFiles {
        JournalFiles {
            dir: dir.to_owned(),
            large_bytes,
            allowed: AtomicBool::new(false),
            oldest: AtomicU64::new(0),
            batches: Mutex::default(),
        }
    }

    pub(crate) fn allow(&self) {
        self.allowed.store(true, Ordering::Relaxed);
    }

    pub(crate) fn are_allowed(&self) -> bool {
        self.allowed.load(Ordering::Relaxed)
    }

    /// Whether the journal may still have this file, so that later slots may add to what the state needs of it.
    pub(crate) fn holds(&self, file: u64) -> bool {
        file >= self.oldest.load(Ordering::Acquire)
    }

    /// A slot has a new entry, whose batch is at `place` if it has large values.
    pub(crate) fn enter(&self, entries: impl Iterator<Item = (Slot, Option<Place>)>) {
        let mut batches = self.batches();
        for (slot, place) in entries {
            match place {
                Some(place) => batches.insert(slot, place),
                None => batches.remove(&slot),
            };
        }
    }

    /// Slots up to `to` are trimmed, and the files before `oldest` are removed.
    pub(crate) fn trim(&self, to: Slot, oldest: u64) {
        let mut batches = self.batches();
        *batches = batches.split_off(&to.next());
        self.oldest.store(oldest, Ordering::Release);
    }

    /// The place of a value of a slot that is being applied. C2: the journal's entry of that slot is the chosen one, and durable.
    pub(crate) fn place(&self, source: Source, length: usize) -> Option<Place> {
        let batch = *self.batches().get(&source.slot)?;
        let place = Place {
            file: batch.file,
            offset: batch.offset.checked_add(source.offset.try_into().ok()?)?,
            length: length.try_into().ok()?,
        };
        (place.end() <= batch.end()).then_some(place)
    }

    fn batches(&self) -> MutexGuard<'_, BTreeMap<Slot, Place>> {
        self.batches.lock().expect("no thread panics while it holds the lock")
    }
}

/// Mutants for the rules of these files; the tests of `storage` kill them.
#[allow(
    unreachable_pub,
    unused_imports,
    reason = "the macro is made for the mutants of whole crates"
)]
pub(crate) mod slip {
    paxos::mutants! {
        Slip:
        /// A start reads only the entries that have rows.
        EndUnread = "end-unread", "A11";
        /// A commit counts although its other changes have not reached RocksDB.
        HalfTaken = "half-taken", "A11";
        /// A start accepts a file that ends before its synced mark.
        MarkIgnored = "mark-ignored", "A12";
        /// An unreadable commit passes for an incomplete one, although another follows.
        LaterIgnored = "later-ignored", "A12";
        /// The state removes a file while its flushed rows refer to it.
        RemovedUnflushed = "removed-unflushed", "C6";
        /// The state removes a file while a reader sees rows that refer to it.
        RemovedUnderReader = "removed-under-reader", "C6";
        /// A value is served without a look at its checksum.
        ValueUnchecked = "value-unchecked", "C7";
    }

    pub(crate) use mutated as slips;
}

#[cfg(test)]
mod tests;
