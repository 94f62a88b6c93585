//! The content of a file, with an undo log of the changes since the last sync.

use crate::random::Random;

/// The unit that a system writes to a disk atomically.
const PAGE_SIZE: usize = 4096;

/// A file's current content as processes see it, with an undo log that can restore the last synced content.
#[derive(Debug, Default)]
pub(crate) struct File {
    bytes: Vec<u8>,
    unsynced: Vec<UndoRecord>,
}

/// One unsynced change: its undo data, and the written range.
#[derive(Debug)]
struct UndoRecord {
    size_before: usize,
    offset: usize,
    before: Vec<u8>,
    written: ChangeKind,
}

#[derive(Debug)]
enum ChangeKind {
    Bytes(usize),
    Size(usize),
}

/// A change that can be replayed.
enum RedoRecord {
    Bytes(usize, Vec<u8>),
    Size(usize),
}

/// The unsynced changes that survive a crash, oldest first.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum SurvivingWrites {
    /// No change survives.
    Nothing,
    /// For each change: whether it survives completely, partly or not at all.
    Each(Vec<WriteOutcome>),
}

/// The effect of a crash on one unsynced write.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum WriteOutcome {
    Complete,
    Lost,
    /// Only this many leading bytes survive. A change of size is never torn.
    Torn(usize),
}

impl File {
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(crate) fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the length in bytes of each unsynced change, oldest first.
    pub(crate) fn unsynced(&self) -> Vec<usize> {
        let length = |change: &UndoRecord| match change.written {
            ChangeKind::Bytes(length) => length,
            ChangeKind::Size(_) => 0,
        };
        self.unsynced.iter().map(length).collect()
    }

    pub(crate) fn write(&mut self, offset: usize, data: &[u8]) {
        let (size_before, end) = (self.bytes.len(), offset + data.len());
        let before = self.bytes[offset.min(size_before)..end.min(size_before)].to_vec();
        self.unsynced.push(UndoRecord {
            size_before,
            offset,
            before,
            written: ChangeKind::Bytes(data.len()),
        });
        self.put(offset, data);
    }

    pub(crate) fn set_size(&mut self, size: usize) {
        let size_before = self.bytes.len();
        if size == size_before {
            return;
        }
        let offset = size.min(size_before);
        self.unsynced.push(UndoRecord {
            size_before,
            offset,
            before: self.bytes[offset..].to_vec(),
            written: ChangeKind::Size(size),
        });
        self.bytes.resize(size, 0);
    }

    /// Marks everything so far as synced.
    pub(crate) fn sync(&mut self) {
        self.unsynced.clear();
    }

    /// Simulates a crash: undoes all unsynced changes, and replays the surviving ones.
    pub(crate) fn forget(&mut self, kept: &SurvivingWrites) {
        let mut redos = Vec::new();
        while let Some(change) = self.unsynced.pop() {
            redos.push(match change.written {
                ChangeKind::Bytes(length) => RedoRecord::Bytes(
                    change.offset,
                    self.bytes[change.offset..change.offset + length].to_vec(),
                ),
                ChangeKind::Size(size) => RedoRecord::Size(size),
            });
            self.bytes.resize(change.size_before, 0);
            self.bytes[change.offset.min(change.size_before)..][..change.before.len()].copy_from_slice(&change.before);
        }
        let SurvivingWrites::Each(outcomes) = kept else { return };
        for (redo, outcome) in redos.into_iter().rev().zip(outcomes) {
            match (redo, outcome) {
                (_, WriteOutcome::Lost) | (RedoRecord::Size(_), WriteOutcome::Torn(_)) => {}
                (RedoRecord::Size(size), WriteOutcome::Complete) => self.bytes.resize(size, 0),
                (RedoRecord::Bytes(offset, data), WriteOutcome::Complete) => self.put(offset, &data),
                (RedoRecord::Bytes(offset, data), WriteOutcome::Torn(length)) => {
                    self.put(offset, &data[..*length.min(&data.len())])
                }
            }
        }
    }

    /// Simulates a crash in which a random subset of the pages changed since the last sync survives. The new size may
    /// survive without its pages, which then read as zeros. Returns the numbers of lost pages and bytes.
    pub(crate) fn scatter(&mut self, random: &mut Random) -> (usize, usize) {
        if self.unsynced.is_empty() {
            return (0, 0);
        }
        let now = self.bytes.clone();
        self.forget(&SurvivingWrites::Nothing);
        let synced = std::mem::take(&mut self.bytes);
        if now.len() < synced.len() {
            // A truncation is atomic: it survives either completely or not at all.
            let size = if random.below(2) == 0 { now.len() } else { synced.len() };
            self.bytes = synced;
            self.bytes.truncate(size);
            return (0, 0);
        }
        let size = match random.below(3) {
            0 => synced.len(),
            1 => now.len(),
            _ => {
                let size = synced.len() + random.below(now.len() - synced.len() + 1);
                size.next_multiple_of(PAGE_SIZE).min(now.len())
            }
        };
        self.bytes = synced.clone();
        self.bytes.resize(size, 0);
        let mut lost = (0, 0);
        for from in (0..now.len()).step_by(PAGE_SIZE) {
            let changed = page(&now, from);
            if changed == page(&synced, from) {
                continue;
            }
            if from < size && random.below(2) == 0 {
                let there = changed.len().min(size - from);
                self.bytes[from..from + there].copy_from_slice(&changed[..there]);
            } else {
                lost = (lost.0 + 1, lost.1 + changed.len());
            }
        }
        lost
    }

    /// Flips one bit of the file. The flip is not recorded in the undo log, so it acts like corruption on the disk.
    pub(crate) fn flip(&mut self, offset: usize, bit: u8) -> bool {
        match self.bytes.get_mut(offset) {
            Some(byte) => {
                *byte ^= 1 << (bit % 8);
                true
            }
            None => false,
        }
    }

    fn put(&mut self, offset: usize, data: &[u8]) {
        let end = offset + data.len();
        if data.is_empty() {
            return;
        }
        if end > self.bytes.len() {
            self.bytes.resize(end, 0);
        }
        self.bytes[offset..end].copy_from_slice(data);
    }
}

/// Returns the page that starts at offset `from`, cut short if the file ends within it.
fn page(bytes: &[u8], from: usize) -> &[u8] {
    &bytes[from.min(bytes.len())..(from + PAGE_SIZE).min(bytes.len())]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file() -> File {
        let mut file = File::default();
        file.write(0, b"synced");
        file.sync();
        file.write(6, b" one");
        file.write(0, b"SYN");
        file.set_size(4);
        file.write(4, b"two");
        assert_eq!(file.bytes(), b"SYNctwo");
        file
    }

    #[test]
    fn a_crash_loses_unsynced_changes() {
        let mut file = file();
        file.forget(&SurvivingWrites::Nothing);
        assert_eq!(file.bytes(), b"synced");
        assert!(file.unsynced().is_empty());
    }

    #[test]
    fn a_crash_may_leave_the_first_changes_and_tear_the_next() {
        let mut whole = file();
        whole.forget(&SurvivingWrites::Each(vec![WriteOutcome::Complete; 4]));
        assert_eq!(whole.bytes(), b"SYNctwo");
        let mut torn = file();
        torn.forget(&SurvivingWrites::Each(vec![
            WriteOutcome::Complete,
            WriteOutcome::Torn(2),
            WriteOutcome::Lost,
            WriteOutcome::Lost,
        ]));
        assert_eq!(torn.bytes(), b"SYnced one");
    }

    #[test]
    fn a_crash_may_leave_a_later_change_without_an_earlier_one() {
        let mut file = file();
        file.forget(&SurvivingWrites::Each(vec![
            WriteOutcome::Lost,
            WriteOutcome::Lost,
            WriteOutcome::Lost,
            WriteOutcome::Complete,
        ]));
        assert_eq!(file.bytes(), b"synctwo");
        let mut gap = File::default();
        gap.write(0, b"ab");
        gap.write(2, b"cd");
        gap.forget(&SurvivingWrites::Each(vec![WriteOutcome::Lost, WriteOutcome::Complete]));
        assert_eq!(gap.bytes(), b"\0\0cd", "what was never written reads as zeros");
    }

    #[test]
    fn a_crash_may_leave_any_pages_that_were_changed_and_zeros_for_the_rest() {
        let mut seen = std::collections::BTreeSet::new();
        for seed in 0..200 {
            let mut file = File::default();
            file.write(0, &[1; 5000]);
            file.sync();
            file.write(5000, &[2; 9000]);
            let (pages, _) = file.scatter(&mut Random(seed));
            assert!(file.unsynced().is_empty() && pages <= 3);
            let kept: Vec<u8> = [4999, 5000, 8191, 8192, 12_288, 13_999]
                .into_iter()
                .filter_map(|at| file.bytes().get(at).copied())
                .collect();
            assert_eq!(kept[0], 1, "what was synced is there");
            seen.insert(kept);
        }
        for kept in [
            &[1][..],
            &[1, 0, 0, 2, 2, 2],
            &[1, 2, 2, 0, 0, 0],
            &[1, 2, 2, 2, 2, 2],
            &[1, 2, 2],
        ] {
            assert!(seen.contains(kept), "{kept:?} is not among {seen:?}");
        }
    }
}
