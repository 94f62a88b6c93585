//! Lists a directory of a `file://` bucket.
//!
//! `object_store` omits a file whose metadata it cannot read. A restore would then end before the newest segment, and
//! report success (C12).

use std::fs::{self, Metadata};
use std::io;
use std::path::Path;

use storage::files::optional;

/// Returns the entries whose names sort after `after`, in order. A missing directory has none.
pub(super) fn list(directory: &Path, after: &str) -> io::Result<Vec<(String, Metadata)>> {
    let mut found = Vec::new();
    for entry in optional(fs::read_dir(directory))?.into_iter().flatten() {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        // The entry may be a broken link, or deleted by now.
        if name.as_str() > after
            && !is_unfinished_upload(&name)
            && let Some(metadata) = optional(fs::metadata(entry.path()))?
        {
            found.push((name, metadata));
        }
    }
    found.sort_by(|(one, _), (other, _)| one.cmp(other));
    Ok(found)
}

/// `object_store` writes an object to `NAME#NUMBER`, and then renames it.
fn is_unfinished_upload(name: &str) -> bool {
    name.rsplit_once('#')
        .is_some_and(|(_, suffix)| suffix.parse::<u64>().is_ok())
}
