//! Executes [`control::change_lock`]: announces this node's changes, and waits for those of its peers.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use base::random::random_u64;
use control::change_lock::{Announcement, LockDecision, LockSurvey, WriteBarrier};
use control::view::{ClusterView, DEFAULT_KEYSPACE, LogView};
use engine::requests::{ChangeLock, ConfirmedLock, RequestError};
use quorum::NodeId;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use transport::PeerAddress;

use crate::calls::{self, Call};
use crate::cluster_logs::{ClusterLogs, LEADER_TIMEOUT};

/// A peer that has failed must not block repairs. One that is only slow still responds to pings, and gets more time.
const PING_TIMEOUT: Duration = Duration::from_millis(1200);
/// The timeout for a peer that has just failed to respond. It leaves time for the change within etcdctl's timeout.
const REPEATED_CALL_TIMEOUT: Duration = Duration::from_millis(800);

/// How long a change waits for others, and how often it checks.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The timeout of a required write barrier. It is long, so that a member with a slow disk can be removed.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(10);

/// The responses of this node and its peers.
struct Responses {
    announced: Vec<Announcement>,
    survey: LockSurvey,
    /// The peers that were called, and did not respond.
    failed: BTreeSet<NodeId>,
    /// Those of them that may be making a change: they respond to pings, have started, and vote. Any other peer has no
    /// current state to assess a change with, or is cut off, which M12 covers.
    unchecked: BTreeSet<NodeId>,
}

/// Waits until no other change conflicts with one of the keyspace `log`, and then commits its [`WriteBarrier`].
pub(crate) async fn acquire(logs: &ClusterLogs, log: &str) -> Result<ChangeLock, RequestError> {
    acquire_despite(logs, log, None).await
}

/// Like [`acquire`], but does not wait for the node `untrusted`, which could otherwise block its own revocation.
pub(crate) async fn acquire_despite(
    logs: &ClusterLogs,
    log: &str,
    untrusted: Option<NodeId>,
) -> Result<ChangeLock, RequestError> {
    let own = Announcement::new(log, random_u64());
    let (deadline, mut kept, mut unchecked) = (Instant::now() + LOCK_TIMEOUT, None, None);
    while Instant::now() < deadline {
        let guard = kept.take().unwrap_or_else(|| logs.announcements.add(&own));
        let responses = collect(logs, &BTreeSet::new()).await;
        unchecked = responses
            .unchecked
            .iter()
            .copied()
            .find(|peer| Some(*peer) != untrusted);
        match own.decide(&responses.announced) {
            LockDecision::Proceed if unchecked.is_some() => kept = Some(guard),
            LockDecision::Proceed => {
                info!(keyspace = log, "change lock acquired");
                logs.announcements.record_acquired(&own);
                let barrier = commit_barrier(logs, log).await;
                return Ok(ChangeLock::new(guard, confirm(logs.clone(), own, responses, barrier)));
            }
            LockDecision::Wait => kept = Some(guard),
            LockDecision::Yield => drop(guard),
        }
        sleep(RETRY_INTERVAL).await;
    }
    Err(unchecked.map_or(RequestError::ChangeInProgress, RequestError::PeerUnchecked))
}

/// M21: waits for the changes whose locks have ended while they were proposed.
async fn commit_barrier(logs: &ClusterLogs, log: &str) -> Result<(), RequestError> {
    match WriteBarrier::for_change(log == DEFAULT_KEYSPACE, logs.default.status().leader.is_some()) {
        WriteBarrier::Required => logs.default.write_barrier(BARRIER_TIMEOUT).await?,
        WriteBarrier::Optional => _ = logs.default.write_barrier(LEADER_TIMEOUT).await,
        WriteBarrier::Skipped => {}
    }
    Ok(())
}

/// Locks `default` for an automatic change that was assessed with `view`. Fails if the permits or a keyspace have
/// changed since then.
///
/// An administrator's change is assessed under the lock instead. An automatic one may be refused and retried for days,
/// so it takes the lock only after it has passed, and its retries keep no repair waiting.
pub(crate) async fn acquire_for(logs: &ClusterLogs, view: &ClusterView) -> Result<ConfirmedLock, RequestError> {
    let lock = acquire(logs, DEFAULT_KEYSPACE).await?;
    let known = logs.state.keyspaces().ok_or(RequestError::StateIncomplete)?;
    let is_unchanged = |log: &LogView| {
        known.catalogue.get(log.name()) == log.row.as_ref() && logs.later_configurations(log).is_empty()
    };
    let permits = logs.state.permits().map(|permits| permits.version);
    if permits != Some(view.permits.version) || !view.keyspaces.iter().all(is_unchanged) {
        return Err(RequestError::ChangeInProgress);
    }
    lock.confirm().await
}

/// M12: checks that the lock that was acquired with the responses `before` has been exclusive. A peer that responded
/// then must respond again. Any other one sees this node's announcement before it acquires a lock.
///
/// A failed `barrier` counts only here, so that a node with a full disk can still serve a dry run.
async fn confirm(
    logs: ClusterLogs,
    own: Announcement,
    before: Responses,
    barrier: Result<(), RequestError>,
) -> Result<(), RequestError> {
    barrier?;
    if !own.is_confirmed(&before.survey, &collect(&logs, &before.failed).await.survey) {
        warn!("change lock lost: a peer has made a conflicting change, or has stopped responding");
        return Err(RequestError::ChangeLockLost);
    }
    Ok(())
}

/// Asks this node and its connected peers. Those that have just `failed` get less time.
async fn collect(logs: &ClusterLogs, failed: &BTreeSet<NodeId>) -> Responses {
    let status = logs.default.status();
    let (mut calls, mut awaited) = (JoinSet::new(), BTreeSet::new());
    let has_link = |peer: &PeerAddress| status.member(peer.node).is_some_and(|it| it.wire_version.is_some());
    for peer in logs.caller.peers(status.newest_members()).into_iter().filter(has_link) {
        awaited.insert(peer.node);
        let caller = logs.caller.clone();
        let limit = if failed.contains(&peer.node) {
            REPEATED_CALL_TIMEOUT
        } else {
            calls::Locks::TIMEOUT
        };
        calls.spawn(async move { (peer.node, caller.call_within(&peer, calls::Locks, limit).await) });
    }
    let mut responses = Responses {
        announced: Vec::from_iter(logs.announcements.report().announced),
        survey: LockSurvey::new(),
        failed: awaited.clone(),
        unchecked: awaited.clone(),
    };
    let mut pings = pin!(logs.caller.find_unresponsive(awaited.clone(), PING_TIMEOUT));
    let mut has_pinged = false;
    while !awaited.is_empty() {
        tokio::select! {
            biased;
            result = calls.join_next() => {
                let Some(Ok((peer, response))) = result else { break };
                awaited.remove(&peer);
                match response {
                    Ok(report) => {
                        responses.announced.extend(report.announced);
                        responses.survey.insert(peer, report.history);
                    }
                    Err(error) if error.is_starting() => {
                        responses.unchecked.remove(&peer);
                        continue;
                    }
                    _ => {
                        warn!(%peer, ?response, "cannot check this peer for concurrent changes");
                        continue;
                    }
                }
                responses.failed.remove(&peer);
                responses.unchecked.remove(&peer);
            }
            silent = &mut pings, if !has_pinged => {
                (awaited, has_pinged) = (&awaited - &silent, true);
                responses.unchecked = &responses.unchecked - &silent;
            }
        }
    }
    // A peer whose call has failed early is asked again, which also shows whether it has stopped.
    let status = logs.default.status();
    responses.unchecked.retain(|peer| status.votes(*peer));
    responses
}
