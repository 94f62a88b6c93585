//! Creates temporary directories, and removes them when a command is interrupted.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result};
use tempfile::TempDir;
use tokio::signal::unix::{SignalKind, signal};

/// Makes SIGINT and SIGTERM remove the temporary files. The exit code is 128 plus the signal's number, as in a shell.
pub(crate) fn clean_up_on_signal() -> Result<()> {
    static IS_INSTALLED: AtomicBool = AtomicBool::new(false);
    if IS_INSTALLED.swap(true, Ordering::Relaxed) {
        return Ok(());
    }
    install().context("cannot listen for signals")
}

fn install() -> std::io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let (mut interrupt, mut terminate) = {
        let _context = runtime.enter();
        (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?)
    };
    let received = async move {
        tokio::select! {
            _ = interrupt.recv() => SignalKind::interrupt(),
            _ = terminate.recv() => SignalKind::terminate(),
        }
    };
    std::thread::Builder::new().name("signals".to_owned()).spawn(move || {
        let signal = runtime.block_on(received);
        crate::output::flush();
        archive::remove_temporary_files_and_exit(128 + signal.as_raw_value());
    })?;
    Ok(())
}

/// Creates a private temporary directory in `parent`, or else in `TMPDIR`.
pub(crate) fn work_directory(parent: Option<&Path>) -> Result<TempDir> {
    clean_up_on_signal()?;
    let parent = parent.map_or_else(std::env::temp_dir, Path::to_owned);
    let created = archive::private_directory(&parent);
    created.with_context(|| format!("cannot create a temporary directory in {}", parent.display()))
}
