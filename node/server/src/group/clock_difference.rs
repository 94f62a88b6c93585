//! Persists the measured drift between this node's clock and the leader's clock, so that the node still knows it after
//! a restart (D8).

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use base::failure::{FatalError, during};
use settings::Settings;
use settings::join::write_atomically;
use storage::files::optional;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tracing::warn;

/// The name of the file in the log's directory. It contains the drift in parts per million.
const FILE_NAME: &str = "CLOCK";

/// Loads the drift that an earlier core of this log measured. If there is none, falls back to the value stored for
/// `default`, because all logs share the node's clock.
pub(super) fn load(settings: &Settings) -> Result<Option<i64>, FatalError> {
    for dir in [&settings.data_dir, settings.node_dir()] {
        let path = dir.join(FILE_NAME);
        let bytes = optional(fs::read(&path)).map_err(during(format!("cannot read {}", path.display())))?;
        if let Some(parts) = bytes.and_then(|bytes| str::from_utf8(&bytes).ok()?.trim().parse().ok()) {
            return Ok(Some(parts));
        }
    }
    Ok(None)
}

/// Keeps the file in `dir` up to date until the driver exits.
pub(super) async fn persist(dir: PathBuf, mut differences: watch::Receiver<Option<i64>>) {
    loop {
        let (dir, difference) = (dir.clone(), *differences.borrow_and_update());
        if let Ok(Err(error)) = spawn_blocking(move || store(&dir, difference)).await {
            warn!(%error, file = FILE_NAME, "failed to persist clock drift");
        }
        if differences.changed().await.is_err() {
            return;
        }
    }
}

fn store(dir: &Path, difference: Option<i64>) -> io::Result<()> {
    match difference {
        Some(parts) => write_atomically(dir, FILE_NAME, &format!("{parts}\n")),
        None => optional(fs::remove_file(dir.join(FILE_NAME))).map(drop),
    }
}
