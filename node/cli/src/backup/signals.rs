//! Removes temporary files when a command is interrupted.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result};
use tokio::signal::unix::{SignalKind, signal};

/// Makes SIGINT and SIGTERM remove the temporary files. The exit code is 128 plus the signal's number, as in a shell.
pub(super) fn clean_up_on_signal() -> Result<()> {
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
        archive::remove_temporary_files_and_exit(128 + runtime.block_on(received).as_raw_value());
    })?;
    Ok(())
}
