//! Lists a directory of a `file://` bucket.
//!
//! `object_store` omits a file whose metadata it cannot read. A restore would then end before the newest segment, and
//! report success (C12).

use std::fs::{self, Metadata};
use std::io;
use std::path::Path;

use storage::files::optional;

use super::stall::StallTimer;

/// Returns the entries whose names sort after `after`, in order. A missing directory has none.
pub(super) fn list(directory: &Path, after: &str, timer: &StallTimer) -> io::Result<Vec<(String, Metadata)>> {
    let mut found = Vec::new();
    for entry in optional(fs::read_dir(directory))?.into_iter().flatten() {
        let entry = entry?;
        timer.restart();
        let name = entry.file_name().to_string_lossy().into_owned();
        // The entry may be a broken link, or deleted by now.
        if name.as_str() > after
            && upload_target(&name).is_none()
            && let Some(metadata) = optional(fs::metadata(entry.path()))?
        {
            found.push((name, metadata));
        }
    }
    found.sort_by(|(one, _), (other, _)| one.cmp(other));
    Ok(found)
}

/// Returns the name of the object if this file is an unfinished upload, which `object_store` names `OBJECT#NUMBER`.
pub(super) fn upload_target(file: &str) -> Option<&str> {
    let (object, number) = file.rsplit_once('#')?;
    number.parse::<u64>().is_ok().then_some(object)
}
