//! Returns a log's keys and leases, or only some keys, to an earlier state, in idempotent steps.

use admin_api::rollback::RollbackStatus;
use bytes::Bytes;
use engine::capacity::admit_bulk_write;
use engine::throttle::RequestCost;
use storage::machine::reply::Reply;
use storage::machine::{
    Command, GuardedCommand, KeyspaceTombstone, KvError, LogCommand, PrefixChanges, PrefixPage, ReadError,
    RollbackCommand, RollbackPhase, RollbackStep,
};
use tokio::task::spawn_blocking;
use tracing::info;

use super::import::{ImportError, check_started, read_current};
use crate::directory::AdminState;

/// Proposes the encoded step in `payload`, if there is one, and then reads the status linearizably.
pub(crate) async fn execute(log: &AdminState, payload: Option<Bytes>) -> Result<RollbackStatus, ImportError> {
    if let Some(payload) = payload {
        propose(log, payload).await?;
    }
    let read = read_current(log, |reader| Ok((reader.rollback_progress()?, reader.revision().0)));
    let (progress, revision) = read.await?;
    let keyspaces = log.state.keyspaces().ok_or(ImportError::StateIncomplete)?;
    let is_default = log.others.is_some();
    Ok(RollbackStatus {
        progress,
        revision,
        history_id: Some(keyspaces.followed).filter(|id| is_default && *id != 0),
    })
}

/// Rolls back the first keys of `page` in one transaction, as a part of the rollback with this number and source.
/// Without them, only returns what that would change.
pub(crate) async fn roll_back_keys(
    log: &AdminState,
    page: PrefixPage,
    rollback: Option<(u64, u64)>,
) -> Result<PrefixChanges, ImportError> {
    check_started(log)?;
    let (from, max_bytes) = (page.from.clone(), log.largest_request);
    let read = read_current(log, move |reader| {
        let planned = reader.plan_prefix_page(&page, max_bytes);
        Ok((planned, reader.rollback_progress()?, reader.auth().revision))
    });
    let (planned, progress, auth) = read.await?;
    let (txn, changes) = planned.map_err(|error| match error {
        ReadError::Refused(error) => ImportError::Rejected(error),
        ReadError::Failed(error) => ImportError::Read(error),
    })?;

    let Some(rollback) = rollback.filter(|_| !txn.success.is_empty()) else {
        return Ok(changes);
    };
    if rollback != (progress.number, progress.source) || progress.phase != RollbackPhase::Staging {
        return Err(KvError::OtherCopy.into());
    }

    let (keys, payload) = (txn.success.len() as u64, Command::Txn(txn).encode());
    let bytes = payload.len();
    admit_bulk_write(&log.requests.status(), bytes as u64)?;
    let cost = RequestCost::Page { keys, bytes };
    let turn = log.throttle.admit(cost, log.request_timeout).await?;
    // U2: a write needs the current auth revision. The admin port has already authenticated the administrator.
    let command = Command::Guarded(GuardedCommand { auth, payload }).encode();
    match log.requests.propose(command, turn.remaining).await?.result {
        Ok(Reply::Txn(reply)) if reply.succeeded => Ok(changes),
        // A key or a lease has changed since the plan. The next plan skips that key.
        Ok(_) | Err(KvError::LeaseNotFound) => Ok(PrefixChanges {
            next: Some(from),
            ..PrefixChanges::default()
        }),
        Err(error) => Err(error.into()),
    }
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
