//! Persists the measured drift between this node's clock and the leader's clock, so that the node still knows it after
//! a restart (D8).

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use settings::Settings;
use settings::join::write_atomically;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tracing::warn;

/// The name of the file in the log's directory. It contains the drift in parts per million.
const FILE_NAME: &str = "CLOCK";

/// Loads the drift that an earlier core of this log measured. If there is none, falls back to the value stored for
/// `default`, because all logs share the node's clock.
pub(super) fn load(settings: &Settings) -> Option<i64> {
    let read = |dir: &Path| fs::read_to_string(dir.join(FILE_NAME)).ok()?.trim().parse().ok();
    read(&settings.data_dir).or_else(|| read(settings.node_dir()))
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
        None => match fs::remove_file(dir.join(FILE_NAME)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        },
    }
}
