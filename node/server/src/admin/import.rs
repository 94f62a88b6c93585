//! Imports a backup or a live etcd into a log, in idempotent steps.

use admin_api::import::{ImportInfo, StepResponse};
use bytes::Bytes;
use engine::capacity::admit_bulk_write;
use engine::requests::RequestError;
use engine::throttle::RequestCost;
use status::OutOfService;
use status::capacity::{CapacityError, LogCapacity};
use storage::machine::reply::{CommandResult, Reply};
use storage::machine::{
    Alarm, Command, CopyChange, CopyStep, GuardedCommand, KvError, LogCommand, MirrorPage, MirrorStep, Reader,
};
use storage::tables::{RocksTables, TablesError};
use tokio::task::{JoinError, spawn_blocking};
use tracing::info;

use crate::directory::AdminState;

/// Why an operation of an import has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ImportError {
    #[error("this node does not know this import step: use the CLI of the node's version")]
    UnknownStep,
    #[error("the keyspace is not being migrated from an etcd")]
    NotMigrating,
    #[error("the keyspace has not completed a migration from an etcd. Before the switch, use --abort instead")]
    NotMigrated,
    #[error("this node is starting and does not know the members yet: try again")]
    Starting,
    #[error("{}", OutOfService::StateIncomplete)]
    StateIncomplete,
    #[error("this node is installing a snapshot, or is stopping")]
    StateClosed,
    #[error(transparent)]
    Capacity(#[from] CapacityError),
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Rejected(#[from] KvError),
    #[error(transparent)]
    Read(#[from] TablesError),
    #[error(transparent)]
    Task(#[from] JoinError),
}

/// Returns what a client needs to know before its first step.
pub(crate) fn read_info(log: &AdminState) -> Result<ImportInfo, ImportError> {
    // U4: an incomplete state would report that no import has begun.
    if !log.state.is_complete() {
        return Err(ImportError::StateIncomplete);
    }
    check_started(log)?;
    let reader = log.state.reader(&|| false).map_err(|_| ImportError::StateIncomplete)?;
    let copied = reader.copy_progress().as_deref().cloned();
    let is_restored = copied
        .as_ref()
        .is_some_and(|copied| copied.open && copied.mirror.is_none());
    let status = log.requests.status();
    Ok(ImportInfo {
        unix_millis: Some(archive::Timestamp::now().0),
        revision: reader.revision().0,
        leases: is_restored.then(|| reader.count_leases()).transpose()?,
        max_request_bytes: if status.awaits_cluster_restore() {
            settings::Limits::MAX_REQUEST_BYTES
        } else {
            log.largest_request
        },
        copied,
        callers: log.callers.addresses(),
        capacity: LogCapacity::of(&status),
    })
}

/// Proposes one step. `payload` is its encoded command.
pub(crate) async fn propose(log: &AdminState, payload: Bytes) -> Result<StepResponse, ImportError> {
    let Ok(LogCommand::Store(Command::Copy(CopyChange { source, step }))) = LogCommand::decode(&payload) else {
        return Err(ImportError::UnknownStep);
    };
    check_started(log)?;
    if carries_versions(&step) {
        admit_bulk_write(&log.requests.status(), payload.len() as u64)?;
    }
    let turn = match cost(&step, payload.len()) {
        Some(cost) => Some(log.throttle.admit(cost, log.request_timeout).await?),
        None => None,
    };
    let timeout = turn.as_ref().map_or(log.request_timeout, |turn| turn.remaining);
    let copied = match log.requests.propose(payload, timeout).await?.result? {
        Reply::Copy(copied) => *copied,
        Reply::MirrorRejected(rejection) => return Ok(Err(rejection)),
        other => unreachable!("{other:?} is not a reply to an import step"),
    };
    if let Some(event) = event(&step) {
        info!(source, copied.revision, copied.versions, copied.open, "{event}");
    }
    Ok(Ok(copied))
}

/// Fails if import steps would fail. Otherwise returns whether an import has begun or could begin.
pub(crate) async fn check(log: &AdminState) -> Result<bool, ImportError> {
    let is_usable = read_current(log, |reader| Ok(reader.copy_progress().is_some() || reader.is_blank()?)).await?;
    let alarms = log.state.alarms();
    for (alarm, error) in [(Alarm::Corrupt, KvError::Corrupt), (Alarm::NoSpace, KvError::NoSpace)] {
        if is_usable && alarms.has(alarm) {
            return Err(error.into());
        }
    }
    Ok(is_usable)
}

/// Returns the page that starts at the key `first`, while the keyspace is being migrated.
pub(crate) async fn read_page(log: &AdminState, first: Bytes) -> Result<MirrorPage, ImportError> {
    let page = read_current(log, |reader| {
        let progress = reader.copy_progress();
        let is_migrating = progress.is_some_and(|progress| !progress.open && progress.mirror.is_some());
        is_migrating.then(|| reader.mirror_page(first)).transpose()
    });
    page.await?.ok_or(ImportError::NotMigrating)
}

/// Rolls the migration back, and returns the keyspace's last revision.
pub(crate) async fn roll_back(log: &AdminState) -> Result<i64, ImportError> {
    let (progress, auth) = read_current(log, |reader| Ok((reader.copy_progress(), reader.auth().revision))).await?;
    let fence = progress.and_then(|progress| progress.fence());
    let payload = Command::Alarm(fence.ok_or(ImportError::NotMigrated)?).encode();
    // U2: with authentication enabled, an alarm takes effect only with the current auth revision. The admin port has
    // already authenticated the administrator.
    let command = Command::Guarded(GuardedCommand { auth, payload }).encode();
    let CommandResult { revision, result } = log.requests.propose(command, log.request_timeout).await?;
    result?;
    info!(revision = revision.0, "migration rolled back, keyspace blocked");
    Ok(revision.0)
}

/// Fails until the status has the members, whose disk space limits an import.
pub(super) fn check_started(log: &AdminState) -> Result<(), ImportError> {
    if log.requests.status().members.is_empty() {
        return Err(ImportError::Starting);
    }
    Ok(())
}

/// Runs a linearizable read on the state.
pub(super) async fn read_current<T: Send + 'static>(
    log: &AdminState,
    read: impl FnOnce(&Reader<RocksTables>) -> Result<T, TablesError> + Send + 'static,
) -> Result<T, ImportError> {
    log.requests.read_barrier(log.request_timeout).await?;
    if log.requests.status().is_quarantined() {
        return Err(ImportError::StateClosed);
    }
    let reader = log.state.reader(&|| false).map_err(|_| ImportError::StateClosed)?;
    Ok(spawn_blocking(move || read(&reader)).await??)
}

/// Returns whether a step adds data to the store. Other steps must succeed on a full disk too, so that an import can be
/// finished or aborted.
fn carries_versions(step: &CopyStep) -> bool {
    match step {
        CopyStep::Page { .. } => true,
        CopyStep::Mirror(change) => matches!(change.step, MirrorStep::Page(..) | MirrorStep::Changes { .. }),
        _ => false,
    }
}

/// Returns the cost of a step for throttling. Pages are throttled like a busy client. Incremental changes are not,
/// because the migration must keep up with its source.
fn cost(step: &CopyStep, bytes: usize) -> Option<RequestCost> {
    let versions = match step {
        CopyStep::Page { versions, .. } => versions,
        CopyStep::Mirror(change) => match &change.step {
            MirrorStep::Page(_, versions) => versions,
            MirrorStep::Compare(_, original) => return Some(RequestCost::Comparison(original.keys)),
            _ => return None,
        },
        _ => return None,
    };
    let keys = versions.len() as u64;
    Some(RequestCost::Page { keys, bytes })
}

/// Returns the log message for a step, if the step is a milestone that administrators may search the log for.
fn event(step: &CopyStep) -> Option<&'static str> {
    match step {
        CopyStep::Begin { .. } => Some("restore from backup started"),
        CopyStep::Open(_) => Some("restore from backup complete"),
        CopyStep::Mirror(change) => match change.step {
            MirrorStep::Claim(_) => Some("migration from etcd started or resumed"),
            MirrorStep::Open { .. } => Some("migration switched over, keyspace opened"),
            MirrorStep::Abandon => Some("migration aborted"),
            _ => None,
        },
        _ => None,
    }
}
