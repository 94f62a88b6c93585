//! The file that marks an empty data directory as prepared (A15). It is removed before the node's first promise.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use settings::Settings;
use storage::Store;
use storage::files::optional;

/// Names the member, so that the permit is not valid with other settings, or if it is incomplete.
fn content(settings: &Settings) -> String {
    format!("node {} of {}\n", settings.node, settings.cluster)
}

pub(crate) fn exists(settings: &Settings) -> io::Result<bool> {
    let found = optional(fs::read(settings.data_dir.join(Store::BOOTSTRAP_PERMIT)))?;
    Ok(found.is_some_and(|found| found == content(settings).as_bytes()))
}

pub(crate) fn write(settings: &Settings) -> io::Result<()> {
    let dir = &settings.data_dir;
    Store::create_directory(dir)?;
    let mut file = File::create(dir.join(Store::BOOTSTRAP_PERMIT))?;
    file.write_all(content(settings).as_bytes())?;
    file.sync_all()?;
    File::open(dir)?.sync_all()
}

/// Removes the permit durably, if there is one.
pub(crate) fn remove(dir: &Path) -> io::Result<()> {
    match optional(fs::remove_file(dir.join(Store::BOOTSTRAP_PERMIT)))? {
        Some(()) => File::open(dir)?.sync_all(),
        None => Ok(()),
    }
}
