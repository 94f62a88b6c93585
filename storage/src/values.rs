//! The value log: files in which a large value is written once, and shared by the journal and the state.
//!
//! ```text
//! journal/000007.values ─┬─ one file ◀── the journal appends commits with large values; its rows point to them
//! state/000007.values   ─┘  (hard link) ◀── the state's rows point to the values in those commits
//! ```
//!
//! The journal and the state each remove their own link to a file when they no longer need it, and the file system
//! frees the file with the last link. Both directories are therefore self-contained: a state can be replaced, moved
//! aside or read without its journal.
//!
//! The state does not have to use the value log. If a value came from a snapshot, or the file system has no hard links,
//! the state stores the value in RocksDB.

mod open_files;

pub(crate) use open_files::OpenFiles;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use paxos::Slot;

use crate::tables::ValueSource;

/// A byte range in a value log file.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub(crate) struct ValueLocation {
    pub(crate) file: u64,
    pub(crate) offset: u32,
    pub(crate) length: u32,
}

impl ValueLocation {
    pub(crate) fn encode(self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&self.file.to_le_bytes());
        bytes.extend_from_slice(&self.offset.to_le_bytes());
        bytes.extend_from_slice(&self.length.to_le_bytes());
    }

    /// Decodes the location at the start of `bytes`. Returns it with the remaining bytes.
    pub(crate) fn decode(bytes: &[u8]) -> Option<(ValueLocation, &[u8])> {
        let (file, rest) = bytes.split_first_chunk()?;
        let (offset, rest) = rest.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let place = ValueLocation {
            file: u64::from_le_bytes(*file),
            offset: u32::from_le_bytes(*offset),
            length: u32::from_le_bytes(*length),
        };
        Some((place, rest))
    }

    /// Returns the offset after the last byte.
    pub(crate) fn end(self) -> u64 {
        u64::from(self.offset) + u64::from(self.length)
    }
}

/// A value log file cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ValueLogError {
    /// The file is missing or truncated.
    #[error("{0}")]
    Damaged(String),
    /// An I/O error, which may be transient.
    #[error("{0}")]
    Unreadable(String),
}

impl ValueLogError {
    pub(crate) fn from_io(file: u64, error: &io::Error) -> ValueLogError {
        let name = name(file);
        match error.kind() {
            io::ErrorKind::NotFound => ValueLogError::Damaged(format!("the file {name} is missing")),
            io::ErrorKind::UnexpectedEof => ValueLogError::Damaged(format!("the end of the file {name} is missing")),
            _ => ValueLogError::Unreadable(format!("{name}: {error}")),
        }
    }
}

/// Returns the name of the file with this number.
pub(crate) fn name(file: u64) -> String {
    format!("{file:06}.values")
}

/// Returns the numbers of the files in a directory.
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
pub(crate) fn check_length(dir: &Path, file: u64, length: u64) -> Result<(), ValueLogError> {
    match fs::metadata(dir.join(name(file))) {
        Ok(found) if found.len() >= length => Ok(()),
        Ok(_) => Err(ValueLogError::from_io(file, &io::ErrorKind::UnexpectedEof.into())),
        Err(error) => Err(ValueLogError::from_io(file, &error)),
    }
}

/// Reads byte ranges from the value log files of a directory. The reader itself keeps only the last file open, so
/// that many keyspaces need few file descriptors.
pub(crate) struct ValueReader<'d> {
    dir: &'d Path,
    open: Option<(u64, Arc<File>)>,
    shared: Option<&'d OpenFiles>,
    buffer: Vec<u8>,
}

impl<'d> ValueReader<'d> {
    pub(crate) fn new(dir: &'d Path) -> ValueReader<'d> {
        ValueReader {
            dir,
            open: None,
            shared: None,
            buffer: Vec::new(),
        }
    }

    /// Makes this reader share open files with others.
    pub(crate) fn sharing(self, files: &'d OpenFiles) -> ValueReader<'d> {
        ValueReader {
            shared: Some(files),
            ..self
        }
    }

    /// Returns the result of the last read.
    pub(crate) fn into_last_read(self) -> Vec<u8> {
        self.buffer
    }

    /// Returns `head` followed by the bytes at `place`.
    pub(crate) fn read(&mut self, head: &[u8], place: ValueLocation) -> Result<&[u8], ValueLogError> {
        let failed = |error| ValueLogError::from_io(place.file, &error);
        let (_, file) = match self.open.take().filter(|(number, _)| *number == place.file) {
            Some(open) => self.open.insert(open),
            None => {
                let file = match self.shared {
                    Some(shared) => shared.get(self.dir, place.file),
                    None => File::open(self.dir.join(name(place.file))).map(Arc::new),
                };
                self.open.insert((place.file, file.map_err(failed)?))
            }
        };
        self.buffer.resize(head.len() + place.length as usize, 0);
        let (begin, rest) = self.buffer.split_at_mut(head.len());
        begin.copy_from_slice(head);
        file.read_exact_at(rest, place.offset.into()).map_err(failed)?;
        Ok(&self.buffer)
    }
}

/// The information about the value log that a journal shares with its state.
#[derive(Debug)]
pub(crate) struct SharedValueLog {
    /// The journal's directory.
    pub(crate) dir: PathBuf,
    /// The minimum size of a value that goes to the value log.
    pub(crate) large_bytes: usize,
    /// The journal has removed its links to all files with numbers below this one.
    oldest: AtomicU64,
    /// For each slot with large values, the location of its batch in the value log. Only durable batches that this
    /// process has written are listed, until they are trimmed.
    batches: Mutex<BTreeMap<Slot, ValueLocation>>,
}

impl SharedValueLog {
    pub(crate) fn new(dir: &Path, large_bytes: usize) -> SharedValueLog {
        SharedValueLog {
            dir: dir.to_owned(),
            large_bytes,
            oldest: AtomicU64::new(0),
            batches: Mutex::default(),
        }
    }

    /// Returns whether the journal may still link to this file, in which case later slots may add references to it.
    pub(crate) fn holds(&self, file: u64) -> bool {
        file >= self.oldest.load(Ordering::Acquire)
    }

    /// Records newly written entries. Each item is a slot with the location of its batch, or with `None` if the batch
    /// has no large values.
    pub(crate) fn record_batches(&self, entries: impl Iterator<Item = (Slot, Option<ValueLocation>)>) {
        let mut batches = self.batches();
        for (slot, place) in entries {
            match place {
                Some(place) => batches.insert(slot, place),
                None => batches.remove(&slot),
            };
        }
    }

    /// Records that the slots up to `to` are trimmed, and that the files before `oldest` are deleted.
    pub(crate) fn trim(&self, to: Slot, oldest: u64) {
        let mut batches = self.batches();
        *batches = batches.split_off(&to.next());
        self.oldest.store(oldest, Ordering::Release);
    }

    /// Returns where the value log stores a value of the slot that is being applied. C2 guarantees that the journal's
    /// entry for that slot is durable and contains the chosen value.
    pub(crate) fn locate(&self, source: ValueSource, length: usize) -> Option<ValueLocation> {
        let batch = *self.batches().get(&source.slot)?;
        let place = ValueLocation {
            file: batch.file,
            offset: batch.offset.checked_add(source.offset.try_into().ok()?)?,
            length: length.try_into().ok()?,
        };
        (place.end() <= batch.end()).then_some(place)
    }

    fn batches(&self) -> MutexGuard<'_, BTreeMap<Slot, ValueLocation>> {
        self.batches.lock().expect("no thread panics while it holds the lock")
    }
}

/// Mutants for the rules of the value log. The tests of this crate kill them.
#[allow(
    unreachable_pub,
    unused_imports,
    reason = "the macro is designed for the mutants of whole crates"
)]
pub(crate) mod mutant {
    paxos::mutants! {
        ValueLogMutant:
        /// Recovery reads only the entries that have rows in RocksDB.
        EndUnread = "end-unread", "A11";
        /// Recovery accepts a commit although its other changes have not reached RocksDB.
        HalfTaken = "half-taken", "A11";
        /// Recovery accepts a file that ends before its synced mark.
        MarkIgnored = "mark-ignored", "A12";
        /// Recovery treats an unreadable commit as a torn write, although another commit follows it.
        LaterIgnored = "later-ignored", "A12";
        /// The state removes a file while its flushed rows refer to it.
        RemovedUnflushed = "removed-unflushed", "C6";
        /// The state removes a file while a reader sees rows that refer to it.
        RemovedUnderReader = "removed-under-reader", "C6";
        /// A value is served without verifying its checksum.
        ValueUnchecked = "value-unchecked", "C7";
        /// A value row waits in the write buffer, where the reader of its reference does not look for it.
        ValueRowBuffered = "value-row-buffered", "C11";
    }
}

#[cfg(test)]
mod tests;
