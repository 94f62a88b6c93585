//! Derives the size of the largest compaction that RocksDB may choose from the key ranges of the files.

use rocksdb::LiveFile;

/// RocksDB's `max_compaction_bytes`: it ends a new file where the file and those below it reach this size. It extends a
/// compaction by neighbouring files up to twice this size.
pub(super) const TARGET_COMPACTION_BYTES: u64 = 128 << 20;

const LAST_LEVEL: i32 = 6;

/// The sizes of the compactions of one set of files.
#[derive(Copy, Clone, Default, PartialEq, Eq, Debug)]
pub(super) struct CompactionSizes {
    /// The largest input of one compaction, including those that follow from the next ones.
    pub(super) largest: u64,
    /// The size of the deletions that compactions copy on their way to the last level.
    pub(super) deletions: u64,
}

impl CompactionSizes {
    /// Level 0 is compacted into `base_level`, and every other level into the next one.
    pub(super) fn of(files: &[LiveFile], base_level: i32) -> CompactionSizes {
        let level = |level| files.iter().filter(move |file| file.level == level);
        let mut largest = size_of_files(level(0).chain(level(base_level))).max(2 * TARGET_COMPACTION_BYTES);
        for upper in base_level..LAST_LEVEL {
            let mut below: Vec<_> = level(upper + 1).collect();
            below.sort_by_key(|file| &file.start_key);
            for file in level(upper) {
                let first = below.partition_point(|other| other.end_key < file.start_key);
                let overlapped = below[first..]
                    .iter()
                    .take_while(|other| other.start_key <= file.end_key);
                largest = largest.max(size_of_files(overlapped.copied().chain([file])));
            }
        }
        let copied = files.iter().filter(|file| base_level.max(file.level + 1) < LAST_LEVEL);
        let total = size_of_files(files.iter());
        CompactionSizes {
            largest: largest.min(total),
            deletions: copied
                .map(|file| file.size as u64 * file.num_deletions / file.num_entries.max(1))
                .sum(),
        }
    }
}

fn size_of_files<'f>(files: impl Iterator<Item = &'f LiveFile>) -> u64 {
    files.map(|file| file.size as u64).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(level: i32, [start, end]: [u8; 2], mebibytes: usize) -> LiveFile {
        LiveFile {
            column_family_name: String::new(),
            name: String::new(),
            size: mebibytes << 20,
            level,
            start_key: Some(vec![start]),
            end_key: Some(vec![end]),
            num_entries: 10,
            num_deletions: 5,
        }
    }

    #[test]
    fn the_largest_compaction_depends_on_the_overlap_and_not_on_the_size_of_the_store() {
        let sizes = |upper: &[LiveFile]| {
            let last = (0..100).rev().map(|index| file(6, [2 * index, 2 * index + 1], 64));
            let sizes = CompactionSizes::of(&last.chain(upper.iter().cloned()).collect::<Vec<_>>(), 5);
            (sizes.largest >> 20, sizes.deletions >> 20)
        };
        assert_eq!(sizes(&[file(0, [0, 200], 10), file(5, [3, 4], 10)]), (256, 5));
        assert_eq!(sizes(&[file(5, [3, 20], 10)]), (650, 0));
        assert_eq!(sizes(&[file(0, [0, 9], 300), file(5, [3, 4], 50)]), (350, 150));
        let small = CompactionSizes::of(&[file(0, [0, 9], 2), file(6, [0, 9], 5)], 6);
        assert_eq!((small.largest, small.deletions), (7 << 20, 0));
    }
}
