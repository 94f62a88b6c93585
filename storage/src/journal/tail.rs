//! The check of RocksDB's log files before RocksDB opens them (A6).
//!
//! RocksDB treats a record that extends beyond the end of the file as an incomplete last write. It therefore silently
//! drops acknowledged records if they follow a damaged length field in the last 32 KiB, or a run of zeros. This check
//! accepts an incomplete tail only if no readable record follows it. Every commit is one synced batch, so a crash
//! leaves at most one incomplete batch, at the end of the newest file. Any subset of that batch's pages may be on the
//! disk. RocksDB would reject a batch with missing pages, so the batch is truncated before RocksDB opens the file.
//!
//! This check cannot detect a truncation exactly between two records, or a synced last batch that lost its pages later.
//! The synced mark (`synced`) detects both cases: before anything is truncated, the mark is compared with the last
//! change that this check has found.
//!
//! `records` describes the file format. A write batch begins with the sequence number of its first change (8 bytes) and
//! the number of its changes (4 bytes).

use std::fs;
use std::path::{Path, PathBuf};

use super::error::OpenError;
use crate::records::{self, FIRST, FULL, LAST, MIDDLE, ParsedRecord, TornTail};

/// A summary of all log files in a directory.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct WalSummary {
    /// The number of files.
    pub(super) files: u64,
    /// The total size of the files, in bytes.
    pub(super) bytes: u64,
    /// The number of complete write batches.
    pub(super) batches: u64,
    /// Bytes of incomplete last batches: they were never acknowledged.
    pub(super) torn: u64,
    /// The number of the last change in a complete batch; 0 if there is none.
    pub(super) last: u64,
    /// The incomplete tail of the newest file.
    pub(super) torn_tail: Option<TornTail>,
}

/// Fails if `dir` has no log file, or if a log file is damaged anywhere except in an incomplete tail.
pub(super) fn check(dir: &Path) -> Result<WalSummary, OpenError> {
    let failed = |error: std::io::Error| OpenError::Engine {
        dir: dir.to_owned(),
        reason: error.to_string(),
    };
    let damaged = |what| OpenError::Damaged {
        dir: dir.to_owned(),
        what,
    };

    let files = log_files(dir).map_err(failed)?;
    let mut tail = WalSummary::default();
    for path in &files {
        let bytes = fs::read(path).map_err(failed)?;
        let is_newest = Some(path) == files.last();
        let content = verify(&bytes, is_newest).map_err(|at| {
            let file = path.file_name().unwrap_or_default().display();
            damaged(format!(
                "the log file {file} ({} bytes) has a bad record at byte {at}, which is not a torn last write",
                bytes.len()
            ))
        })?;

        tail.files += 1;
        tail.bytes += bytes.len() as u64;
        tail.batches += content.batches;
        // RocksDB skips preallocated zeros.
        let written = records::unpadded_len(&bytes).max(content.end);
        tail.torn += (written - content.end) as u64;
        tail.last = tail.last.max(content.last);
        tail.torn_tail = TornTail::after(path, content.end, written);
    }

    if tail.files == 0 {
        return Err(damaged(
            "it has no log file, and an open journal always has one".to_owned(),
        ));
    }
    Ok(tail)
}

/// Returns the log files of a directory, oldest first.
pub(super) fn log_files(dir: &Path) -> std::io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for file in fs::read_dir(dir)? {
        let path = file?.path();
        if path.extension().is_some_and(|extension| extension == "log") {
            let number = path.file_stem().and_then(|stem| stem.to_str()?.parse::<u64>().ok());
            files.push((number, path));
        }
    }

    files.sort();
    Ok(files.into_iter().map(|(_, path)| path).collect())
}

/// Returns the total size of the log files of a directory. Unreadable files count as empty; [`check`] reports them.
pub(crate) fn write_ahead_log_bytes(dir: &Path) -> u64 {
    let files = log_files(dir).unwrap_or_default();
    files.iter().flat_map(fs::metadata).map(|file| file.len()).sum()
}

/// A summary of one log file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct LogFileSummary {
    /// The number of complete write batches.
    batches: u64,
    /// The sequence number of the last change in a complete batch.
    last: u64,
    /// The offset of the end of the last complete batch.
    end: usize,
    /// The header of a batch that is not complete yet, as far as it was read.
    partial_header: Option<Vec<u8>>,
}

/// The length of a batch header, which holds the first sequence number and the number of changes.
const BATCH_HEADER_LEN: usize = 12;

impl LogFileSummary {
    /// Processes a complete record.
    fn add_record(&mut self, kind: u8, data: &[u8]) {
        let mut header = match kind {
            FULL | FIRST => Vec::new(),
            MIDDLE | LAST => self.partial_header.take().unwrap_or_default(),
            // RocksDB's own metadata.
            _ => return,
        };
        header.extend_from_slice(&data[..data.len().min(BATCH_HEADER_LEN - header.len())]);

        if kind == FIRST || kind == MIDDLE {
            self.partial_header = Some(header);
            return;
        }

        self.batches += 1;
        if let Some((number, count)) = header.split_first_chunk::<8>()
            && let Ok(count) = <[u8; 4]>::try_from(count)
        {
            let next = u64::from_le_bytes(*number).saturating_add(u32::from_le_bytes(count).into());
            self.last = self.last.max(next.saturating_sub(1));
        }
    }
}

/// Returns a summary of the file, or the offset of any damage other than an incomplete tail. Only the last batch of the
/// newest file may lack pages, because a new file is created after the previous one is synced.
fn verify(bytes: &[u8], is_newest: bool) -> Result<LogFileSummary, usize> {
    let mut content = LogFileSummary::default();
    let mut at = 0;
    loop {
        match records::at(bytes, at) {
            ParsedRecord::Record { kind, data, next } => {
                content.add_record(kind, data);
                if content.partial_header.is_none() {
                    content.end = next;
                }
                at = next;
            }
            ParsedRecord::Padding(next) => at = next,
            ParsedRecord::End => return Ok(content),
            ParsedRecord::Torn if is_newest => return Ok(content),
            ParsedRecord::Torn | ParsedRecord::Bad => return Err(at),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a log file with records of these lengths, and the offset of each record.
    fn log(lengths: &[usize]) -> (Vec<u8>, Vec<usize>) {
        let batches: Vec<_> = lengths.iter().map(|length| (FULL, *length)).collect();
        records::build_test_file(&batches)
    }

    #[test]
    fn an_intact_log_and_all_its_prefixes_pass() {
        let (bytes, _) = log(&[100, 5000, 0, 300]);
        for end in 0..=bytes.len() {
            assert!(verify(&bytes[..end], false).is_ok(), "cut at {end}");
        }
    }

    #[test]
    fn every_flipped_bit_is_noticed_where_its_record_begins() {
        let batches = [100, 50, 0, 70].map(|length| (FULL, length));
        records::assert_every_flip_is_detected(&batches, |bytes| verify(bytes, true).map(drop));
    }

    #[test]
    fn a_run_of_zeros_is_an_end_only_at_the_end() {
        let (mut bytes, starts) = log(&[100, 50, 70]);
        let whole = bytes.len();
        bytes.resize(whole + 1000, 0);
        assert_eq!(verify(&bytes, true).map(|content| content.end), Ok(whole));
        bytes[starts[1]..starts[2]].fill(0);
        assert_eq!(verify(&bytes, true), Err(starts[1]));
    }

    #[test]
    fn an_interrupted_batch_may_end_anywhere_before_zeros() {
        let chunks = [(FULL, 300), (FIRST, 32_454), (LAST, 900)];
        let (whole, starts) = records::build_test_file(&chunks);
        for end in (starts[1]..whole.len())
            .step_by(61)
            .chain(whole.len() - 20..whole.len())
        {
            let mut bytes = whole[..end].to_vec();
            bytes.resize(whole.len() + 20_000, 0);
            let content = verify(&bytes, true).unwrap_or_else(|at| panic!("{end}: bad at {at}"));
            assert_eq!((content.batches, content.end), (1, starts[1]), "{end}");
        }
    }

    /// Removes pages from a batch that spans three blocks. That is accepted if the batch is the last one of the newest
    /// file, and is damage if another batch follows.
    #[test]
    fn a_batch_that_lacks_pages_is_an_end_only_as_the_last_of_the_newest_file() {
        let chunks = [(FULL, 300), (FIRST, 32_454), (MIDDLE, 32_761), (LAST, 9000)];
        let (whole, starts) = records::build_test_file(&chunks);
        let followed = [&chunks[..], &[(FULL, 50)]].concat();
        let (followed, _) = records::build_test_file(&followed);
        let pages: Vec<usize> = (0..whole.len()).step_by(4096).collect();
        for missing in 1..1u32 << pages.len() {
            // Test each single page, each suffix of pages, and a sample of the other subsets.
            if missing.count_ones() > 1 && !(missing + 1).is_power_of_two() && missing % 4099 != 0 {
                continue;
            }
            let lack = |bytes: &[u8]| {
                let mut left = bytes.to_vec();
                for (page, from) in pages.iter().rev().enumerate() {
                    if missing >> page & 1 == 1 {
                        left[(*from).max(starts[1])..(from + 4096).min(whole.len())].fill(0);
                    }
                }
                left
            };
            let mut torn = lack(&whole);
            for ahead in [0, 20_000] {
                torn.resize(whole.len() + ahead, 0);
                let content = verify(&torn, true).unwrap_or_else(|at| panic!("{missing:b}: bad at {at}"));
                assert_eq!((content.batches, content.end), (1, starts[1]), "{missing:b}");
            }
            torn.truncate(whole.len());
            assert!(
                missing.count_ones() > 1 || verify(&torn, false).is_err(),
                "{missing:b}: an older file"
            );
            assert!(
                verify(&lack(&followed), true).is_err(),
                "{missing:b}: something follows"
            );
        }
    }
}
