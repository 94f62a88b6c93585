//! Writes the puts and deletes that a snapshot has after a revision, as JSON lines.

use std::io::{BufWriter, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::Serialize;
use storage::machine::{KeyVersion, StateRow};

use crate::RecoverError;
use crate::file::scan;
use crate::partial_file::{PartialFile, directory};

/// What [`export_changes`] has written.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ChangeSummary {
    /// The number of puts.
    pub puts: u64,
    /// The number of deleted keys.
    pub deletes: u64,
    /// Set if a compaction hides changes. Up to this revision, deletes are missing, and so are the puts that had been
    /// overwritten or deleted by then.
    pub compacted_revision: Option<i64>,
}

/// Writes one line for each change in `snapshot` after the revision `after`, ordered by revision and then by key. The
/// file `to` must not exist, and appears only once it is complete.
pub fn export_changes(snapshot: &Path, after: i64, to: &Path) -> Result<ChangeSummary, RecoverError> {
    let (part, mut file) = PartialFile::create(to)?;
    let failed = |error: std::io::Error| part.write_error(error);
    // Rows are ordered by key. The lines wait on disk, and only their places are sorted in memory.
    let mut unsorted = BufWriter::new(tempfile::tempfile_in(directory(to)).map_err(failed)?);
    let (mut summary, mut places, mut end) = (ChangeSummary::default(), Vec::new(), 0_u64);
    let mut add_row = |table_key: &[u8], value: &[u8]| -> Result<(), RecoverError> {
        if let Some(StateRow::Version { key, revision, put }) = StateRow::read(table_key, value)?
            && revision > after
        {
            let line = format_line(&key, revision, put);
            part.require_space(line.len() as u64)?;
            unsorted.write_all(line.as_bytes()).map_err(failed)?;
            places.push((revision, end, line.len()));
            end += line.len() as u64;
            summary.puts += u64::from(put.is_some());
            summary.deletes += u64::from(put.is_none());
        }
        Ok(())
    };
    let mut added: Result<(), RecoverError> = Ok(());
    let (facts, _) = scan(snapshot, &mut |_| Ok(()), &mut |key, value| {
        if added.is_ok() {
            added = add_row(key, value);
        }
        Ok(())
    })?;
    added?;
    unsorted.flush().map_err(failed)?;
    places.sort_unstable();
    let mut line = Vec::new();
    for (_, offset, length) in places {
        line.resize(length, 0);
        unsorted.get_ref().read_exact_at(&mut line, offset).map_err(failed)?;
        file.write_all(&line).map_err(failed)?;
    }
    part.sync(file)?;
    part.commit()?;
    summary.compacted_revision = (facts.compacted > after).then_some(facts.compacted);
    Ok(summary)
}

/// Keys and values are in base64, as in etcd's JSON. A lease ID is a string, because it does not fit into a double.
fn format_line(key: &[u8], revision: i64, put: Option<KeyVersion<'_>>) -> String {
    let key = BASE64_STANDARD.encode(key);
    let line = match put {
        None => format!(r#"{{"revision":{revision},"type":"delete","key":"{key}"}}"#),
        Some(put) => format!(
            r#"{{"revision":{revision},"type":"put","key":"{key}","value":"{}","version":{},"lease":"{}"}}"#,
            BASE64_STANDARD.encode(put.value),
            put.version,
            put.lease
        ),
    };
    line + "\n"
}
