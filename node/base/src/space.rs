//! Checks the free disk space before bulk writes: restores, snapshots and backups.
//!
//! When the free space falls below the configured reserve, a node stops accepting writes in all keyspaces. A bulk write
//! therefore fails earlier, while a margin above the reserve is still free. That margin is left for ordinary writes.

use std::fmt;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::write::DeflateEncoder;

/// The margin is an eighth of the reserve, but at most this many bytes.
const MAX_MARGIN_BYTES: u64 = 16 << 20;

/// A [`CompressedSizeEstimator`] divides its input into spans of this size, and compresses only the first [`SAMPLE_BYTES`] of each
/// span.
const STRIDE_BYTES: u64 = 1 << 20;
const SAMPLE_BYTES: u64 = 64 << 10;

/// A file system with fewer free inodes counts as full, because flushes and compactions create files.
const MIN_FREE_INODES: u64 = 64;

/// Returns the bytes available to this process and the total size of the file system that contains `dir`. No bytes are
/// available if the file system has run out of inodes.
///
/// # Errors
/// Fails if `statvfs` fails.
pub fn free_and_total(dir: &Path) -> io::Result<(u64, u64)> {
    let disk = rustix::fs::statvfs(dir)?;
    let is_out_of_inodes = lacks_inodes(disk.f_favail, disk.f_files);
    let free_blocks = if is_out_of_inodes { 0 } else { disk.f_bavail };
    Ok((
        free_blocks.saturating_mul(disk.f_frsize),
        disk.f_blocks.saturating_mul(disk.f_frsize),
    ))
}

/// Returns whether the file system that contains `dir` has run out of inodes.
#[must_use]
pub fn is_out_of_inodes(dir: &Path) -> bool {
    rustix::fs::statvfs(dir).is_ok_and(|disk| lacks_inodes(disk.f_favail, disk.f_files))
}

/// File systems without a limit on inodes, such as Btrfs, report a total of 0.
fn lacks_inodes(free: u64, total: u64) -> bool {
    total > 0 && free < MIN_FREE_INODES
}

/// Returns `path` or its nearest existing ancestor, which is on the file system where `path` would be created.
#[must_use]
pub fn nearest_existing(path: &Path) -> &Path {
    let mut ancestors = path.ancestors();
    ancestors.find(|place| place.exists()).unwrap_or(Path::new("."))
}

/// Returns how many of the `free` bytes bulk writes may use.
#[must_use]
pub fn headroom(free: u64, reserve: u64) -> u64 {
    let margin = (reserve / 8).min(MAX_MARGIN_BYTES);
    free.saturating_sub(reserve).saturating_sub(margin)
}

/// Returns whether at least `least` bytes are free. `before` is the previous result: if it was false, `least` is raised
/// by an eighth, so that the result does not flap.
#[must_use]
pub fn has_enough_space(free: u64, least: u64, before: bool) -> bool {
    free >= if before { least } else { resume_threshold(least) }
}

/// Returns the free space from which a disk that has had less than `least` bytes has enough again.
#[must_use]
pub fn resume_threshold(least: u64) -> u64 {
    least.saturating_add(least / 8)
}

/// A number of bytes, displayed in binary units as in the settings.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct ByteSize(pub u64);

impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let units = [(30, "GiB"), (20, "MiB"), (10, "KiB")];
        match units.into_iter().find(|(shift, _)| self.0 >> shift > 0) {
            Some((shift, unit)) => write!(f, "{:.1} {unit}", self.0 as f64 / (1_u64 << shift) as f64),
            None => write!(f, "{} bytes", self.0),
        }
    }
}

/// A bulk write would use the reserved disk space.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "not enough space in {}: at least {needed} more are needed, and {available} are available{}",
    dir.display(),
    if reserve.0 == 0 { String::new() } else { format!(" above the reserve of {reserve} (storage.reserve_bytes)") }
)]
pub struct NoSpaceError {
    dir: PathBuf,
    needed: ByteSize,
    available: ByteSize,
    reserve: ByteSize,
}

impl From<NoSpaceError> for io::Error {
    fn from(error: NoSpaceError) -> io::Error {
        io::Error::new(ErrorKind::StorageFull, error)
    }
}

/// The space that must stay free on the file system of a directory.
#[derive(Clone, Debug)]
pub struct DiskReserve {
    dir: PathBuf,
    bytes: u64,
}

impl DiskReserve {
    /// Creates a reserve of `bytes` on the file system of `dir`, which need not exist yet.
    #[must_use]
    pub fn new(dir: &Path, bytes: u64) -> DiskReserve {
        let dir = dir.to_owned();
        DiskReserve { dir, bytes }
    }

    /// Returns the directory.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Checks that `needed` more bytes may be written. A file system that does not report its space passes.
    ///
    /// # Errors
    /// Returns [`NoSpaceError`] if the write would use the reserve.
    pub fn check(&self, needed: u64) -> Result<(), NoSpaceError> {
        let Ok((free, 1..)) = free_and_total(nearest_existing(&self.dir)) else {
            return Ok(());
        };
        let available = headroom(free, self.bytes);
        if needed <= available {
            return Ok(());
        }
        Err(NoSpaceError {
            dir: self.dir.clone(),
            needed: ByteSize(needed),
            available: ByteSize(available),
            reserve: ByteSize(self.bytes),
        })
    }
}

/// Estimates how much space data will take in a store, by compressing samples of it. The samples compress better than
/// the store's files do, so the estimate tends to be low.
#[derive(Debug)]
pub struct CompressedSizeEstimator {
    raw: u64,
    samples: DeflateEncoder<io::Sink>,
}

impl Default for CompressedSizeEstimator {
    fn default() -> CompressedSizeEstimator {
        let samples = DeflateEncoder::new(io::sink(), Compression::new(3));
        CompressedSizeEstimator { raw: 0, samples }
    }
}

impl CompressedSizeEstimator {
    /// Adds the next part of the data to the estimate.
    pub fn add(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let offset = self.raw % STRIDE_BYTES;
            let is_sample = offset < SAMPLE_BYTES;
            let end = if is_sample { SAMPLE_BYTES } else { STRIDE_BYTES };
            let (part, rest) = bytes.split_at(bytes.len().min((end - offset) as usize));
            if is_sample {
                self.samples.write_all(part).expect("a sink takes everything");
            }
            self.raw += part.len() as u64;
            bytes = rest;
        }
    }

    /// Returns the number of bytes that were added.
    #[must_use]
    pub fn raw(&self) -> u64 {
        self.raw
    }

    /// Returns the estimated compressed size of the added bytes.
    #[must_use]
    pub fn compressed(mut self) -> u64 {
        self.samples.try_finish().expect("a sink takes everything");
        let ratio = self.samples.total_out() as f64 / self.samples.total_in().max(1) as f64;
        (self.raw as f64 * ratio.min(1.0)) as u64
    }
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher, RandomState};

    use super::*;

    #[test]
    fn bulk_writes_stop_a_margin_above_the_reserve() {
        assert_eq!(headroom(1000, 800), 100);
        assert_eq!(headroom(850, 800), 0);
        assert_eq!(headroom(1 << 30, 512 << 20), 496 << 20);
        let missing = std::env::temp_dir().join("not/created/yet");
        assert_eq!(DiskReserve::new(&missing, 0).check(1), Ok(()));
        assert!(DiskReserve::new(&missing, 1 << 60).check(1).is_err());
    }

    #[test]
    fn only_a_file_system_with_a_limit_runs_out_of_inodes() {
        assert!(lacks_inodes(63, 1000));
        assert!(!lacks_inodes(64, 1000));
        assert!(!lacks_inodes(0, 0));
    }

    #[test]
    fn an_estimate_follows_how_well_the_data_compress() {
        let estimate = |word: &dyn Fn(u64) -> u64| {
            let mut estimate = CompressedSizeEstimator::default();
            (0..1 << 19).for_each(|index| estimate.add(&word(index).to_le_bytes()));
            assert_eq!(estimate.raw(), 4 << 20);
            estimate.compressed()
        };
        let random = RandomState::new();
        assert!(estimate(&|index| random.hash_one(index)) > 4_000_000);
        assert!(estimate(&|_| 7) < 100_000);
    }
}
