//! The file in an empty data directory with the node's part in the creation of its cluster: whether the disk is
//! prepared (A15), and its vote on the identity (A16). It is removed before the node's first promise.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use control::join::IdentityVote;
use serde::{Deserialize, Serialize};
use settings::Settings;
use settings::join::write_atomically;
use storage::Store;
use storage::files::optional;

/// The content of the file.
#[derive(Copy, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Permit {
    pub(crate) is_prepared: bool,
    pub(crate) vote: IdentityVote,
}

/// Returns the first line. It names the member, so that the permit is not valid with other settings.
fn heading(settings: &Settings) -> String {
    format!("node {} of {}\n", settings.node, settings.cluster)
}

/// Returns `None` unless the directory has a permit for these settings.
pub(crate) fn read(settings: &Settings) -> io::Result<Option<Permit>> {
    let found = optional(fs::read_to_string(settings.data_dir.join(Store::BOOTSTRAP_PERMIT)))?.unwrap_or_default();
    let content = found.strip_prefix(&heading(settings)).filter(|rest| !rest.is_empty());
    Ok(content.map(serde_json::from_str).transpose()?)
}

pub(crate) fn write(settings: &Settings, permit: Permit) -> io::Result<()> {
    Store::create_directory(&settings.data_dir)?;
    let text = heading(settings) + &serde_json::to_string(&permit)?;
    write_atomically(&settings.data_dir, Store::BOOTSTRAP_PERMIT, &text)
}

/// Removes the permit durably, if there is one.
pub(crate) fn remove(dir: &Path) -> io::Result<()> {
    match optional(fs::remove_file(dir.join(Store::BOOTSTRAP_PERMIT)))? {
        Some(()) => File::open(dir)?.sync_all(),
        None => Ok(()),
    }
}
