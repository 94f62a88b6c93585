//! Limits the size of RocksDB's text log: the files `LOG` and `LOG.old.*`.
//!
//! The log has only the options, warnings and errors. At RocksDB's default level, every flush and compaction would add
//! several kilobytes, which soon displace the last error.

use std::fs;
use std::path::Path;

use rocksdb::{LogLevel, Options};

/// The size at which the log is rotated. Each file starts with about 30 KiB of options.
const MAX_FILE_BYTES: usize = 256 << 10;

/// The number of files that are kept, including the current one. Opening a database also starts a new file.
const MAX_FILES: usize = 3;

/// Makes RocksDB omit routine events from its log, and rotate it.
pub(crate) fn set_limits(options: &mut Options) {
    options.set_log_level(LogLevel::Warn);
    options.set_max_log_file_size(MAX_FILE_BYTES);
    options.set_keep_log_file_num(MAX_FILES);
}

/// Removes the rotated files that were written without a size limit. The database in `dir` must be open for writing.
pub(crate) fn remove_oversized(dir: &Path) {
    // A rotated file exceeds the limit by its last message.
    let is_oversized = |metadata: fs::Metadata| metadata.len() > 2 * MAX_FILE_BYTES as u64;
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with("LOG.old.") && entry.metadata().is_ok_and(is_oversized) {
            // After a failure, a later rotation removes the file.
            let _ = fs::remove_file(entry.path());
        }
    }
}
