//! Writes audit records to the audit file, or to the ordinary log if there is no usable file.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use engine::metrics::AuditMetrics;
use quorum::NodeId;
use tracing::{info, warn};

use super::record::AuditRecord;

pub(super) struct AuditOutput {
    file: Option<PathBuf>,
    node: NodeId,
    metrics: AuditMetrics,
}

impl AuditOutput {
    pub(super) fn new(file: Option<PathBuf>, node: NodeId, metrics: AuditMetrics) -> AuditOutput {
        AuditOutput { file, node, metrics }
    }

    pub(super) fn write(&self, records: &[AuditRecord]) {
        let text: String = records.iter().map(|record| record.to_line(self.node)).collect();
        if self.file.as_ref().is_some_and(|path| self.try_append(path, &text)) {
            return;
        }
        // Each line is written separately, so that the other threads' log lines do not wait for the whole batch.
        for line in text.split_inclusive('\n') {
            if io::stderr().write_all(line.as_bytes()).is_err() {
                self.metrics.dropped.inc();
            }
        }
    }

    fn try_append(&self, path: &Path, text: &str) -> bool {
        let (result, file) = (append(path, text), path.display());
        match (&result, self.metrics.file_failing.get()) {
            (Err(error), 0) => warn!(%file, %error, "cannot write audit.file, writing its events to this log"),
            (Ok(()), 1) => info!(%file, "audit.file is writable again"),
            _ => {}
        }
        self.metrics.file_failing.set(i64::from(result.is_err()));
        result.is_ok()
    }
}

/// Opens the file for each batch, so that log rotation needs no signal.
fn append(path: &Path, text: &str) -> io::Result<()> {
    let mut file = File::options().append(true).create(true).mode(0o600).open(path)?;
    let metadata = file.metadata()?;
    if !metadata.is_file() {
        return file.write_all(text.as_bytes());
    }
    // A full disk or a crash may have left a partial line, which must not corrupt the next one.
    if read_last_byte(path, metadata.len()).is_some_and(|byte| byte != b'\n') {
        file.write_all(b"\n")?;
    }
    file.write_all(text.as_bytes())?;
    file.sync_data()
}

fn read_last_byte(path: &Path, length: u64) -> Option<u8> {
    let mut byte = [0];
    File::open(path)
        .ok()?
        .read_exact_at(&mut byte, length.checked_sub(1)?)
        .ok()?;
    Some(byte[0])
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn the_file_is_private_and_a_partial_line_is_terminated() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit");
        for text in ["one\n", "tw", "three\n"] {
            append(&path, text).unwrap();
        }
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "one\ntw\nthree\n");
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
}
