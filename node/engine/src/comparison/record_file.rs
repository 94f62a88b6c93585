//! The file in which a replica remembers the results of its comparisons.

use std::io;
use std::path::{Path, PathBuf};

use control::comparison::ComparisonRecord;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use storage::files::optional;
use tracing::warn;

const FILE_NAME: &str = "comparison.json";

#[derive(Serialize, Deserialize)]
struct Content {
    /// The ID of the log, which changes when a cluster is recovered.
    log: u64,
    record: ComparisonRecord,
}

/// The stored record of one log.
#[derive(Default)]
pub struct RecordFile {
    dir: PathBuf,
    log: u64,
    saved: Mutex<ComparisonRecord>,
    /// Is held during a write, so that an older record cannot replace a newer one.
    writing: Mutex<()>,
}

impl RecordFile {
    pub(super) fn load(dir: &Path, log: u64) -> io::Result<(RecordFile, ComparisonRecord)> {
        let content = optional(std::fs::read(dir.join(FILE_NAME)))?.and_then(|bytes| {
            let decoded = serde_json::from_slice::<Content>(&bytes);
            decoded
                .inspect_err(
                    |error| warn!(%error, file = FILE_NAME, "ignoring damaged file, comparing the replicas again"),
                )
                .ok()
        });
        let record = content
            .filter(|content| content.log == log)
            .map(|content| content.record)
            .unwrap_or_default();
        let (dir, saved) = (dir.to_owned(), Mutex::new(record.clone()));
        let writing = Mutex::default();
        Ok((
            RecordFile {
                dir,
                log,
                saved,
                writing,
            },
            record,
        ))
    }

    /// Returns the log's directory.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns whether the file has this record.
    #[must_use]
    pub fn contains(&self, record: &ComparisonRecord) -> bool {
        *self.saved.lock() == *record
    }

    /// Replaces the record durably with the result of `read`. Blocks.
    pub(super) fn save(&self, read: impl FnOnce() -> ComparisonRecord) -> io::Result<()> {
        let _writing = self.writing.lock();
        let record = read();
        let content = Content { log: self.log, record };
        settings::join::write_atomically(&self.dir, FILE_NAME, &serde_json::to_string(&content)?)?;
        *self.saved.lock() = content.record;
        Ok(())
    }
}
