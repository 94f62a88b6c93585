//! R13: keeps a log without a core while a recovery reads and writes its journal. The state stays readable.

use std::sync::atomic::Ordering;

use api::listen::stopped;
use base::failure::{FatalError, during};
use storage::Store;
use tokio::sync::mpsc;
use tokio::task::block_in_place;
use tracing::{info, warn};
use transport::InboundFrames;

use super::log::OpenLog;
use super::run::GroupRun;

/// Resolves when the seal has ended, or the group must stop. The driver of `run` must have exited.
pub(super) async fn wait_for_release(
    log: &OpenLog,
    run: &mut GroupRun,
    frames: &mut mpsc::Receiver<InboundFrames>,
) -> Result<(), FatalError> {
    warn!("log sealed for a recovery; if this lasts, repeat `synod recover`");
    block_in_place(|| {
        log.journal.wait_until_idle();
        // It may come from a lost node, and reach beyond the entries that the recovery keeps.
        Store::discard_received_snapshot(&log.settings.data_dir)
    })
    .map_err(during("cannot discard a received snapshot"))?;
    log.sealable.is_stopped.store(true, Ordering::SeqCst);
    let (recovery, id) = (&log.node.recovery, log.settings.cluster_id().0);
    let mut changes = recovery.subscribe();
    let released = async {
        loop {
            run.mark_sealed(changes.borrow_and_update().record());
            let guard = recovery.lock().await;
            if !guard.participant().is_sealed(id) {
                return log.sealable.is_stopped.store(false, Ordering::SeqCst);
            }
            drop(guard);
            // The wait cannot fail, because `recovery` owns the sender.
            let _ = changes.changed().await;
        }
    };
    // A full queue would delay the frames of other logs.
    let discarding = async {
        while frames.recv().await.is_some() {}
        std::future::pending().await
    };
    tokio::select! {
        () = released => info!("log released by the recovery"),
        () = stopped(log.halt.clone()) => {}
        () = discarding => {}
    }
    while frames.try_recv().is_ok() {}
    Ok(())
}
