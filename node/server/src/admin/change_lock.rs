//! Executes [`control::change_lock`]: announces this node's changes, and waits for those of its peers.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::pin::pin;
use std::time::Duration;

use control::change_lock::{Announcement, LockDecision};
use control::view::{ClusterView, DEFAULT_KEYSPACE, LogView};
use engine::requests::{ChangeLock, RequestError};
use quorum::{Member, NodeId};
use tokio::time::{Instant, sleep, timeout_at};
use tracing::{info, warn};

use crate::calls::{CallRequest, CallResponse};
use crate::cluster_logs::{ClusterLogs, LEADER_TIMEOUT};

/// The first wire version that answers [`CallRequest::Announcements`].
const ANNOUNCEMENTS_SINCE: u16 = 12;

/// A peer that has failed must not block repairs. One that is only slow still responds to pings, and gets more time.
const PING_TIMEOUT: Duration = Duration::from_millis(1200);
const CALL_TIMEOUT: Duration = Duration::from_secs(4);

/// How long a change waits for others, and how often it checks.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Waits until no other change conflicts with one of the keyspace `log`.
pub(crate) async fn acquire(logs: &ClusterLogs, log: &str) -> Result<ChangeLock, RequestError> {
    let own = Announcement::new(log, RandomState::new().hash_one(logs.me));
    let (deadline, mut kept) = (Instant::now() + LOCK_TIMEOUT, None);
    while Instant::now() < deadline {
        let guard = kept.take().unwrap_or_else(|| logs.announcements.add(&own));
        match own.decide(&collect(logs).await) {
            LockDecision::Proceed => {
                info!(keyspace = log, "change lock acquired");
                return Ok(ChangeLock::new(guard));
            }
            LockDecision::Wait => kept = Some(guard),
            LockDecision::Yield => drop(guard),
        }
        sleep(RETRY_INTERVAL).await;
    }
    Err(RequestError::ChangeInProgress)
}

/// Locks `default` for an automatic change that was assessed with `view`. Fails if the permits or a keyspace have
/// changed since then.
pub(crate) async fn acquire_for(logs: &ClusterLogs, view: &ClusterView) -> Result<ChangeLock, RequestError> {
    let guard = acquire(logs, DEFAULT_KEYSPACE).await?;
    logs.default.read_barrier(LEADER_TIMEOUT).await?;
    let known = logs.state.keyspaces().unwrap_or_default();
    let is_unchanged = |log: &LogView| {
        known.catalogue.get(log.name()) == log.row.as_ref() && logs.later_configurations(log).is_empty()
    };
    let permits = logs.state.permits().map(|permits| permits.version);
    let is_current = permits == Some(view.permits.version) && view.keyspaces.iter().all(is_unchanged);
    is_current.then_some(guard).ok_or(RequestError::ChangeInProgress)
}

/// Returns the announcements of this node and of its connected peers.
async fn collect(logs: &ClusterLogs) -> Vec<Announcement> {
    let status = logs.default.status();
    let members = status.newest().map_or(&[][..], |newest| &newest.configuration.members);
    let version = |member: &Member| status.member(member.node.0)?.wire_version;
    let peers = logs.caller.peers(
        members
            .iter()
            .filter(|member| version(member) >= Some(ANNOUNCEMENTS_SINCE)),
    );
    let mut calls = logs.caller.call_all(&peers, &CallRequest::Announcements);
    let mut awaited: BTreeSet<NodeId> = peers.iter().map(|peer| peer.node).collect();
    let mut pings = pin!(logs.caller.find_unresponsive(awaited.clone(), PING_TIMEOUT));
    let (mut all, deadline, mut has_pinged) = (logs.announcements.list(), Instant::now() + CALL_TIMEOUT, false);
    while !awaited.is_empty() {
        tokio::select! {
            biased;
            result = timeout_at(deadline, calls.join_next()) => {
                let Ok(Some(Ok((peer, response)))) = result else {
                    warn!(?awaited, "cannot check these peers for concurrent changes");
                    break;
                };
                awaited.remove(&peer.node);
                match response {
                    Ok(CallResponse::Announcements(announcements)) => all.extend(announcements),
                    _ => warn!(peer = %peer.node, ?response, "cannot check this peer for concurrent changes"),
                }
            }
            failed = &mut pings, if !has_pinged => (awaited, has_pinged) = (&awaited - &failed, true),
        }
    }
    all
}
