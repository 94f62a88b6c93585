//! S9: the file that keeps the ages of deleted keyspaces across restarts. Its loss only delays their purge.
//!
//! ```text
//! NUMBER DELETED SECONDS   a line for each deleted keyspace: its timestamp in the catalogue, and its age
//! crc32c CHECKSUM          of all lines before
//! ```

use std::io;
use std::path::Path;
use std::time::Duration;

use control::replicas::DeletionAge;
use tracing::warn;

use crate::number_file;

const FILE: &str = "DELETIONS";

/// Returns the saved ages; none if the file is missing or unusable.
pub(super) fn load(data_dir: &Path) -> Vec<DeletionAge> {
    let rows = number_file::load(data_dir, FILE).unwrap_or_else(|error| {
        warn!(%error, file = FILE, "cannot read the ages of deleted keyspaces, counting from zero");
        Vec::new()
    });
    let ages = rows.into_iter().map(|[number, deleted, seconds]| DeletionAge {
        number,
        deleted,
        age: Duration::from_secs(seconds),
    });
    ages.collect()
}

pub(super) fn save(data_dir: &Path, ages: &[DeletionAge]) -> io::Result<()> {
    let rows = ages.iter().map(|age| [age.number, age.deleted, age.age.as_secs()]);
    number_file::save(data_dir, FILE, &rows.collect::<Vec<_>>())
}
