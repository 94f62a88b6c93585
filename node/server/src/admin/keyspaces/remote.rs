//! Lets a node list and change the keyspaces that are placed elsewhere, by calling their replicas. No key or value
//! passes through these calls.

use std::collections::BTreeMap;
use std::time::Duration;

use admin_api::keyspaces::KeyspaceRequest;
use base::audit::{Actor, Event, Outcome};
use quorum::{Member, NodeId};
use serde_json::Value;
use status::{Abstention, KeyspaceStatus};
use storage::machine::Keyspace;
use tokio::sync::Mutex;
use tokio::time::Instant;
use transport::PeerAddress;

use super::{KeyspaceAdmin, KeyspaceError};
use crate::admin::token_check;
use crate::calls::{self, CallError, CallResponse, ForwardedChange, ask_replicas};

/// How many replicas of a keyspace are asked before a request gives up.
const MAX_ATTEMPTS: usize = 2;

/// The timeout for a replica's statuses. A call takes about three round trips.
const STATUS_TIMEOUT: Duration = Duration::from_millis(900);

/// How long the statuses are reused. This also limits the calls that clients of the admin port can cause.
const STATUS_MAX_AGE: Duration = Duration::from_millis(400);

/// The number of statuses in one call, which keeps the response below the limit of a call.
const STATUSES_PER_CALL: usize = 250;

/// The last statuses that replicas have reported.
#[derive(Default)]
pub(super) struct RemoteStatuses(Mutex<Option<FetchedStatuses>>);

struct FetchedStatuses {
    at: Instant,
    /// The numbers of the keyspaces that were asked for.
    asked: Vec<u64>,
    statuses: BTreeMap<u64, KeyspaceStatus>,
}

impl KeyspaceAdmin {
    /// Returns whether the keyspace has a placement, and this node is not among its members.
    pub(super) fn is_remote(&self, row: &Keyspace) -> bool {
        let is_member = || {
            row.newest()
                .is_some_and(|newest| newest.member(self.catalogue.node).is_some())
        };
        row.placement.is_some() && !is_member()
    }

    /// Returns the connected voters of a keyspace, nearest first. Those with a full disk come last, because they reject
    /// changes.
    fn replicas(&self, row: &Keyspace) -> Vec<PeerAddress> {
        let (Some(newest), Some(caller)) = (row.newest(), &self.catalogue.caller) else {
            return Vec::new();
        };
        let status = self.default.requests.status();
        let voters = newest.members().iter().filter(|member| member.role.votes());
        let connected = voters.filter_map(|member| {
            let known = status.member(member.node).filter(|known| known.connected)?;
            let is_full = status.abstention(member.node) == Some(Abstention::DiskFull);
            Some((is_full, known.round_trip_ms.unwrap_or(f64::MAX), member))
        });
        let mut connected: Vec<_> = connected.collect();
        connected.sort_by(|one, other| one.0.cmp(&other.0).then(one.1.total_cmp(&other.1)));
        caller.peers(connected.into_iter().map(|(_, _, member)| member))
    }

    /// Returns the replicas that can report the status of a keyspace. Those that have left the cluster come last;
    /// one of them may still lead.
    fn status_sources(&self, row: &Keyspace) -> Vec<PeerAddress> {
        let mut sources = self.replicas(row);
        if let (Some(newest), Some(caller)) = (row.newest(), &self.catalogue.caller) {
            let status = self.default.requests.status();
            let is_removed_voter = |member: &&Member| member.role.votes() && status.member(member.node).is_none();
            sources.extend(caller.peers(newest.members().iter().filter(is_removed_voter)));
        }
        sources
    }

    /// Sends a request to the replicas of a keyspace, and returns the last response. If none responds, this node handles
    /// the request as it does for any keyspace that it does not serve.
    pub(super) async fn forward(
        &self,
        row: &Keyspace,
        request: KeyspaceRequest,
        actor: &Actor,
    ) -> Result<Value, KeyspaceError> {
        let Some(caller) = &self.catalogue.caller else {
            return self.execute(request).await;
        };
        let (_, _, is_dry_run) = request.describe();
        let change = ForwardedChange {
            request: serde_json::to_value(&request).map_err(KeyspaceError::permanent)?,
            caller: actor.name.clone(),
            address: actor.address,
            token: token_check::describe(&self.default.state, actor),
            incarnation: caller.incarnation,
        };

        let (mut last_error, mut may_have_effect) = (None, false);
        for replica in self.replicas(row).iter().take(MAX_ATTEMPTS) {
            match caller.call(replica, calls::ForwardChange(change.clone())).await {
                Ok(response) => return Ok(response),
                Err(CallError::Never(mut reason)) => {
                    if may_have_effect && !is_dry_run {
                        reason += ". An earlier attempt of this request may have taken effect";
                    }
                    last_error = Some(KeyspaceError::permanent(reason));
                    break;
                }
                Err(CallError::Later(reason)) => last_error = Some(KeyspaceError::temporary(reason)),
                Err(CallError::UnknownOutcome(reason)) => {
                    (may_have_effect, last_error) = (true, Some(KeyspaceError::temporary(reason)));
                }
                Err(_) => may_have_effect = true,
            }
        }
        let result = match last_error {
            Some(error) => Err(error),
            None => self.execute(request).await,
        };
        result.map_err(|error| error.after_unknown_outcome_if(may_have_effect && !is_dry_run))
    }

    /// Executes a request of `actor` that the node `via` has forwarded. It is never forwarded again.
    pub(crate) async fn serve_forwarded(&self, request: Value, actor: &Actor, via: NodeId) -> CallResponse {
        let node = self.catalogue.node;
        let request: KeyspaceRequest = match serde_json::from_value(request) {
            Ok(request) => request,
            Err(error) => {
                return CallResponse::Later(format!("upgrade node {node}, which cannot decode this: {error}"));
            }
        };
        let (action, name, is_dry_run) = request.describe();
        let executed = if is_dry_run {
            self.execute(request).await
        } else {
            let event = Event::new(action, actor)
                .keyspace(name)
                .detail("via", format!("node:{via}"));
            let (event, executed) = event.during(self.execute(request)).await;
            match &executed {
                Ok(_) => event.record(Outcome::Succeeded),
                Err(error) if error.is_outcome_unknown => event.reason(&error.reason).record(Outcome::Unknown),
                Err(error) => event.reason(&error.reason).record(Outcome::Failed),
            }
            executed
        };
        match executed {
            Ok(response) => CallResponse::KeyspaceChanged(response),
            Err(error) if error.is_outcome_unknown => CallResponse::UnknownOutcome(error.reason),
            Err(error) if error.retryable => CallResponse::Later(error.reason),
            Err(error) => CallResponse::Never(error.reason),
        }
    }

    /// Returns the statuses of these keyspaces by number, as their replicas report them. A keyspace is missing if none
    /// of them responds.
    pub(super) async fn remote_statuses(&self, rows: &[&Keyspace]) -> BTreeMap<u64, KeyspaceStatus> {
        if rows.is_empty() {
            return BTreeMap::new();
        }
        let asked: Vec<u64> = rows.iter().map(|row| row.number).collect();
        let mut last = self.remote.0.lock().await;
        if let Some(last) = last
            .as_ref()
            .filter(|last| last.asked == asked && last.at.elapsed() < STATUS_MAX_AGE)
        {
            return last.statuses.clone();
        }
        let statuses = self.fetch_statuses(rows).await;
        *last = Some(FetchedStatuses {
            at: Instant::now(),
            asked,
            statuses: statuses.clone(),
        });
        statuses
    }

    async fn fetch_statuses(&self, rows: &[&Keyspace]) -> BTreeMap<u64, KeyspaceStatus> {
        let mut statuses = BTreeMap::new();
        let Some(caller) = &self.catalogue.caller else {
            return statuses;
        };

        let mut replicas = BTreeMap::new();
        for row in rows {
            let mut sources = self.status_sources(row);
            sources.truncate(MAX_ATTEMPTS);
            replicas.insert((row.number, row.name.clone()), sources);
        }

        let ask = |replica, keyspaces: Vec<(u64, String)>| {
            let caller = caller.clone();
            let call = calls::Keyspaces(keyspaces.into_iter().map(|(_, name)| name).collect());
            async move { caller.call_within(&replica, call, STATUS_TIMEOUT).await }
        };
        let on_response = |fetched: Vec<KeyspaceStatus>| {
            let finished = Vec::from_iter(fetched.iter().map(|status| (status.number, status.name.clone())));
            statuses.extend(fetched.into_iter().map(|status| (status.number, status)));
            finished
        };
        ask_replicas(replicas, STATUSES_PER_CALL, STATUS_TIMEOUT, ask, on_response).await;
        statuses
    }
}
