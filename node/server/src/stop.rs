//! The signals that stop a node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::io::{AsyncReadExt, stdin};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tracing::info;

/// Delivers the reason for stopping, once there is one.
pub(super) struct StopSignal {
    reason: watch::Receiver<Option<&'static str>>,
    is_graceful: Arc<AtomicBool>,
}

/// Listens for signals on a separate thread, so that none is missed while the node starts. A signal during startup
/// exits the process at once, because a starting node may wait a long time for its disk and has made no promises yet.
pub(super) fn listen(with_stdin: bool) -> std::io::Result<StopSignal> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (sender, reason) = watch::channel(None);
    let is_graceful = Arc::new(AtomicBool::new(false));
    let graceful = is_graceful.clone();
    let work = move || {
        let reason = runtime.block_on(requested(with_stdin));
        if !graceful.load(Ordering::SeqCst) {
            info!(reason, "stopping during startup");
            signal_hook::low_level::exit(0);
        }
        sender.send_replace(Some(reason));
    };
    std::thread::Builder::new().name("signals".to_owned()).spawn(work)?;
    Ok(StopSignal { reason, is_graceful })
}

impl StopSignal {
    /// Makes later signals trigger a graceful shutdown instead of an immediate exit.
    pub(super) fn enable_graceful_shutdown(&self) {
        self.is_graceful.store(true, Ordering::SeqCst);
    }

    /// Resolves with the reason when the node must stop.
    pub(super) async fn wait(mut self) -> &'static str {
        match self.reason.wait_for(Option::is_some).await.map(|reason| *reason) {
            Ok(Some(reason)) => reason,
            // The listener is gone. Wait forever, because a signal now terminates the process by default.
            _ => std::future::pending().await,
        }
    }
}

async fn requested(with_stdin: bool) -> &'static str {
    tokio::select! {
        () = signalled(SignalKind::terminate()) => "SIGTERM",
        () = signalled(SignalKind::interrupt()) => "SIGINT",
        () = parent_gone(), if with_stdin => "standard input closed",
    }
}

async fn signalled(kind: SignalKind) {
    match signal(kind) {
        Ok(mut signals) => {
            signals.recv().await;
        }
        // No handler could be installed. Wait forever, because the signal terminates the process by default.
        Err(_) => std::future::pending().await,
    }
}

async fn parent_gone() {
    let mut ignored = [0; 64];
    while !matches!(stdin().read(&mut ignored).await, Ok(0) | Err(_)) {}
}
