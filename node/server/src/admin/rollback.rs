//! Returns a log's keys and leases to an earlier state, in idempotent steps.

use admin_api::rollback::RollbackStatus;
use bytes::Bytes;
use engine::capacity::admit_bulk_write;
use engine::throttle::RequestCost;
use storage::machine::{KeyspaceTombstone, LogCommand, RollbackCommand, RollbackStep};
use tokio::task::spawn_blocking;
use tracing::info;

use super::import::{ImportError, check_started, read_current};
use crate::directory::AdminState;

/// Proposes the encoded step in `payload`, if there is one, and then reads the status linearizably.
pub(crate) async fn execute(log: &AdminState, payload: Option<Bytes>) -> Result<RollbackStatus, ImportError> {
    if let Some(payload) = payload {
        propose(log, payload).await?;
    }
    read_current(log, |reader| {
        let (progress, revision) = (reader.rollback_progress()?, reader.revision().0);
        Ok(RollbackStatus { progress, revision })
    })
    .await
}

async fn propose(log: &AdminState, payload: Bytes) -> Result<(), ImportError> {
    let Ok(LogCommand::Rollback(RollbackCommand { number, step, .. })) = LogCommand::decode(&payload) else {
        return Err(ImportError::UnknownStep);
    };
    check_started(log)?;
    let mut turn = None;
    if let RollbackStep::Stage { page, .. } = &step {
        let (keys, bytes) = (page.versions.len() as u64, payload.len());
        admit_bulk_write(&log.requests.status(), bytes as u64)?;
        turn = Some(
            log.throttle
                .admit(RequestCost::Page { keys, bytes }, log.request_timeout)
                .await?,
        );
    }
    let timeout = turn.as_ref().map_or(log.request_timeout, |turn| turn.remaining);
    log.requests.propose(payload.clone(), timeout).await?.result?;
    match step {
        RollbackStep::Begin { .. } => info!(number, "rollback started"),
        RollbackStep::Commit { .. } => {
            // The switch happens with the next entry, for which an idle log would have to wait.
            let revision = log.requests.propose(payload, timeout).await?.revision.0;
            info!(number, revision, "rollback committed");
        }
        _ => {}
    }
    Ok(())
}

/// Returns what `default` remembers of the deleted keyspaces with this name.
pub(crate) async fn read_tombstone(default: &AdminState, name: &str) -> Result<Option<KeyspaceTombstone>, ImportError> {
    let barrier = default.requests.read_barrier(default.request_timeout).await;
    // An existing keyspace can be changed without a quorum of `default`. A catalogue that has the keyspace also has the
    // tombstone of its predecessors.
    let known = default.state.keyspaces().ok_or(ImportError::StateIncomplete)?;
    if !known.catalogue.contains_key(name) {
        barrier?;
    }
    let reader = default.state.reader(&|| false).map_err(|_| ImportError::StateClosed)?;
    let name = name.to_owned();
    Ok(spawn_blocking(move || reader.keyspace_tombstone(&name)).await??)
}
