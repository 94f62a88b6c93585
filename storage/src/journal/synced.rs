//! The synced mark: the last durable change of the journal (A6).
//!
//! A log file that was truncated exactly between two records looks complete, and so does an old copy of a log file or a
//! manifest. The end of the acknowledged journal is therefore stored a second time. After every sync, and before the
//! dependent messages are sent, the sequence number of the last change is written to the file `SYNCED`. At the next
//! start, the journal must contain at least this change.
//!
//! The number is written without a sync. If the process is killed, the page cache still has the number, so the mark is
//! exact. After a power failure, the disk has an earlier number, which is a lower bound. When no write is queued, the
//! file is synced from time to time to keep that bound tight. The mark is never too high, because it is written after
//! the sync that it reports.
//!
//! The value log has a mark of the same kind (`value_log`).
//!
//! The file has two cells, each at the start of its own page, which are written alternately. If the write of one cell
//! is interrupted, the other cell still has the previous number.
//!
//! ```text
//! cell = magic "SYNCED" | layout u16 | owner u32 | number u64 | crc32c u32 of all before, little-endian
//! ```

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

use super::identity::Identity;

/// The file's name in the journal's directory.
pub(super) const FILE: &str = "SYNCED";

const MAGIC: &[u8; 6] = b"SYNCED";
const FORMAT_VERSION: u16 = 1;
const CELL_LEN: usize = 24;
/// The offset of the second cell. It is on a separate page, so that an interrupted write cannot damage both cells.
const CELL_OFFSET: u64 = 4096;
const CELLS: u64 = 2;

/// How often the mark is synced while the journal is being written. One extra sync per interval is cheap. On an idle
/// system, the kernel writes the mark back.
const SYNC_INTERVAL: Duration = Duration::from_secs(5);

/// The open file, written only by the journal's thread.
pub(super) struct SyncedMark {
    file: File,
    owner: u32,
    /// The cell to write next, which is the cell with the older number.
    next: u64,
    number: u64,
    last_sync: Instant,
    synced_number: u64,
}

/// The result of reading a mark file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum SyncedMarkFile {
    /// There is no such file.
    Missing,
    /// No cell can be read.
    Unreadable,
    /// The content of the readable cell with the highest number.
    Mark {
        /// The hash of the owner's identity; see [`owner`].
        owner: u32,
        /// Every change up to this one was durable.
        number: u64,
        /// The cell with this number.
        cell: u64,
        /// Whether the other cell is unreadable, in which case `number` may be from the second-to-last update of the
        /// mark.
        single_cell: bool,
    },
}

/// Returns a hash of an identity, to detect a mark copied from another node.
pub(super) fn owner(identity: &Identity) -> u32 {
    let numbers = [identity.cluster_id.0, identity.node.0, identity.incarnation.0];
    numbers
        .iter()
        .fold(0, |sum, number| crc32c::crc32c_append(sum, &number.to_le_bytes()))
}

impl SyncedMarkFile {
    /// Returns the number and the cell that contains it. If the mark is missing, damaged or not owned by `expected`,
    /// returns an error message that names `file`.
    pub(super) fn validate(&self, expected: u32, file: &str) -> Result<(u64, u64), String> {
        let fault = match *self {
            SyncedMarkFile::Mark {
                owner, number, cell, ..
            } if owner == expected => return Ok((number, cell)),
            SyncedMarkFile::Mark { .. } => "was copied from another node's journal",
            SyncedMarkFile::Missing => "is missing, so the journal's completeness cannot be verified",
            SyncedMarkFile::Unreadable => "is damaged, so the journal's completeness cannot be verified",
        };
        Err(format!("the file {file} {fault}"))
    }
}

/// Reads the mark file without modifying it.
pub(super) fn read(path: &Path) -> io::Result<SyncedMarkFile> {
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(SyncedMarkFile::Missing),
        Err(error) => return Err(error),
    };

    let cells = (0..CELLS).filter_map(|cell| {
        let at = usize::try_from(cell * CELL_OFFSET).ok()?;
        let (owner, number) = decode(bytes.get(at..at + CELL_LEN)?)?;
        Some((number, owner, cell))
    });
    let cells: Vec<_> = cells.collect();

    let Some(&(number, owner, cell)) = cells.iter().max() else {
        return Ok(SyncedMarkFile::Unreadable);
    };
    Ok(SyncedMarkFile::Mark {
        owner,
        number,
        cell,
        single_cell: cells.len() < 2,
    })
}

fn encode(owner: u32, number: u64) -> [u8; CELL_LEN] {
    let mut cell = [0; CELL_LEN];
    cell[..6].copy_from_slice(MAGIC);
    cell[6..8].copy_from_slice(&FORMAT_VERSION.to_le_bytes());
    cell[8..12].copy_from_slice(&owner.to_le_bytes());
    cell[12..20].copy_from_slice(&number.to_le_bytes());
    let checksum = crc32c::crc32c(&cell[..20]);
    cell[20..].copy_from_slice(&checksum.to_le_bytes());
    cell
}

fn decode(cell: &[u8]) -> Option<(u32, u64)> {
    let (checked, checksum) = cell.split_last_chunk::<4>()?;
    if crc32c::crc32c(checked) != u32::from_le_bytes(*checksum) {
        return None;
    }

    let rest = checked
        .strip_prefix(MAGIC)?
        .strip_prefix(&FORMAT_VERSION.to_le_bytes())?;
    let (owner, number) = rest.split_first_chunk::<4>()?;
    Some((u32::from_le_bytes(*owner), u64::from_le_bytes(number.try_into().ok()?)))
}

impl SyncedMark {
    /// Creates the file durably and atomically, and replaces an existing one.
    pub(super) fn create(path: &Path, owner: u32, number: u64) -> io::Result<SyncedMark> {
        let new = path.with_extension("new");
        let file = File::create(&new)?;
        for cell in 0..CELLS {
            file.write_all_at(&encode(owner, number), cell * CELL_OFFSET)?;
        }

        // The content is durable before the rename, so that a crash cannot leave an unreadable mark.
        file.sync_all()?;
        fs::rename(&new, path)?;
        File::open(path.parent().unwrap_or(path))?.sync_all()?;
        Ok(SyncedMark::new(file, owner, number, 0))
    }

    /// Reopens the mark that [`read`] found, and raises it to `number`, the current end of the journal.
    pub(super) fn open(path: &Path, owner: u32, found: u64, cell: u64, number: u64) -> io::Result<SyncedMark> {
        assert!(
            number >= found,
            "A6: the journal ends at change {number}, but was durable up to {found}"
        );

        let file = File::options().write(true).open(path)?;
        let mut mark = SyncedMark::new(file, owner, found, (cell + 1) % CELLS);
        // The changes that RocksDB has recovered are also on the disk, even if they were never acknowledged.
        mark.raise(number)?;
        Ok(mark)
    }

    fn new(file: File, owner: u32, number: u64, next: u64) -> SyncedMark {
        SyncedMark {
            file,
            owner,
            next,
            number,
            last_sync: Instant::now(),
            synced_number: number,
        }
    }

    /// Records that every change up to `number` is durable. Needs a system call, but no disk access.
    pub(super) fn raise(&mut self, number: u64) -> io::Result<()> {
        assert!(
            number >= self.number,
            "A6: the synced mark {} must not be lowered to {number}",
            self.number
        );
        if number == self.number {
            return Ok(());
        }

        self.file
            .write_all_at(&encode(self.owner, number), self.next * CELL_OFFSET)?;
        self.next = (self.next + 1) % CELLS;
        self.number = number;
        Ok(())
    }

    /// Syncs the file if the sync interval has passed, or unconditionally if `last` is set.
    pub(super) fn sync_if_due(&mut self, last: bool) -> io::Result<()> {
        let due = last || self.last_sync.elapsed() >= SYNC_INTERVAL;
        if due && self.number > self.synced_number {
            self.file.sync_data()?;
            self.last_sync = Instant::now();
            self.synced_number = self.number;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn number(dir: &Path) -> Option<u64> {
        match read(&dir.join(FILE)).expect("a readable directory") {
            SyncedMarkFile::Mark { number, owner: 7, .. } => Some(number),
            _ => None,
        }
    }

    #[test]
    fn the_last_number_raised_is_found_again() {
        let dir = tempfile::tempdir().expect("a directory");
        assert_eq!(
            read(&dir.path().join(FILE)).expect("a readable directory"),
            SyncedMarkFile::Missing
        );
        let mut mark = SyncedMark::create(&dir.path().join(FILE), 7, 3).expect("a writable directory");
        assert_eq!(number(dir.path()), Some(3));
        for raised in [4, 4, 9, 100, u64::MAX] {
            mark.raise(raised).expect("a writable file");
            mark.sync_if_due(raised == 9).expect("a writable file");
            assert_eq!(number(dir.path()), Some(raised));
            let SyncedMarkFile::Mark { number, cell, .. } = read(&dir.path().join(FILE)).expect("a readable directory")
            else {
                panic!("it was there a moment ago")
            };
            mark = SyncedMark::open(&dir.path().join(FILE), 7, number, cell, number).expect("a writable file");
        }
    }

    #[test]
    fn one_damaged_cell_yields_the_previous_number_and_two_yield_none() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut mark = SyncedMark::create(&dir.path().join(FILE), 7, 1).expect("a writable directory");
        mark.raise(2).expect("a writable file");
        mark.raise(3).expect("a writable file");
        let whole = fs::read(dir.path().join(FILE)).expect("the file");
        let cells = [0..CELL_LEN, CELL_OFFSET as usize..CELL_OFFSET as usize + CELL_LEN];
        let mut seen = Vec::new();
        for at in cells.iter().cloned().flatten() {
            for bit in 0..8 {
                let mut flipped = whole.clone();
                flipped[at] ^= 1 << bit;
                fs::write(dir.path().join(FILE), &flipped).expect("a writable file");
                seen.push(number(dir.path()).expect("the other cell is intact"));
                flipped[(at + CELL_OFFSET as usize) % (2 * CELL_OFFSET as usize)] ^= 1 << bit;
                fs::write(dir.path().join(FILE), &flipped).expect("a writable file");
                assert_eq!(
                    read(&dir.path().join(FILE)).expect("a readable directory"),
                    SyncedMarkFile::Unreadable
                );
            }
        }
        seen.sort_unstable();
        assert_eq!(
            (
                seen.len(),
                seen[0],
                seen[8 * CELL_LEN - 1],
                seen[8 * CELL_LEN],
                seen[16 * CELL_LEN - 1]
            ),
            (16 * CELL_LEN, 2, 2, 3, 3),
            "half of the cells are the later one"
        );
        for length in 0..whole.len() {
            fs::write(dir.path().join(FILE), &whole[..length]).expect("a writable file");
            let expected = if length < CELL_LEN { None } else { Some(3) };
            assert!(
                number(dir.path()).is_none_or(|found| Some(found) <= expected),
                "{length} bytes"
            );
        }
    }

    #[test]
    #[should_panic(expected = "A6")]
    fn the_mark_never_decreases() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut mark = SyncedMark::create(&dir.path().join(FILE), 7, 5).expect("a writable directory");
        let _ = mark.raise(4);
    }
}
