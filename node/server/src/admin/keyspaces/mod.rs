//! Lists and changes keyspaces.
//!
//! * `home` creates and moves, `reads` switches local reads, `goal` sets survival goals, `limit` sets write rate limits,
//!   `placement` and `move_plan` set placements, and `deletion` deletes, undeletes and purges.
//! * `initial_goal` applies the goal in the settings to a new cluster.
//! * `policy` sets size limits and client CA requirements.
//! * `remote` calls a replica if the keyspace is placed on other nodes.
//! * `error` builds the errors.

mod deletion;
mod error;
mod goal;
mod home;
mod initial_goal;
mod limit;
mod listing;
mod move_plan;
mod placement;
mod policy;
mod reads;
mod remote;

use std::sync::Arc;
use std::time::Duration;

use admin_api::keyspaces::KeyspaceRequest;
use base::audit::Actor;
use bytes::Bytes;
use quorum::NodeId;
use serde_json::{Value, json};
use storage::machine::{Command, Keyspace, KeyspaceChange, Keyspaces, KvError};
use tracing::info;

use engine::current_state::StateHandle;
use engine::requests::{ChangeLock, RequestError, RequestHandle};
use settings::keyspace::DEFAULT;

use crate::calls::CallClient;
use crate::directory::{AdminState, KeyspaceDirectory, LookupError, UnservedReason};
use crate::serving_check::ServingCheck;
pub(crate) use error::KeyspaceError;
use placement::PlaceRequest;
use remote::RemoteStatuses;

/// The error of a node whose state is incomplete, or is being replaced.
const NO_CATALOGUE: &str =
    "this node does not know the keyspaces until it has caught up: try again, or use another node";

/// How long a request waits for an incomplete state.
const CATALOGUE_WAIT: std::time::Duration = std::time::Duration::from_secs(1);

/// The data sources that the keyspace routes read.
#[derive(Clone)]
pub struct KeyspaceRouteSources {
    /// The keyspaces that run on this node.
    pub directory: KeyspaceDirectory,
    /// The state of `default`, which contains the keyspace catalogue.
    pub present: Arc<StateHandle>,
    /// This node.
    pub node: NodeId,
    /// Calls the replicas of keyspaces that are placed elsewhere; `None` in tests without a transport.
    pub(crate) caller: Option<CallClient>,
    /// Checks that the nodes of a new placement can serve the keyspace; `None` in tests without a transport.
    pub(crate) serving_check: Option<Arc<ServingCheck>>,
    /// Whether this node's settings have a backup URL.
    pub has_backup_url: bool,
}

/// The state of the keyspace routes.
pub(crate) struct KeyspaceAdmin {
    /// The admin state of `default`.
    default: Arc<AdminState>,
    catalogue: KeyspaceRouteSources,
    remote: RemoteStatuses,
}

impl KeyspaceAdmin {
    /// Creates the state of the routes.
    pub(crate) fn new(default: Arc<AdminState>, catalogue: KeyspaceRouteSources) -> Arc<KeyspaceAdmin> {
        let remote = RemoteStatuses::default();
        Arc::new(KeyspaceAdmin {
            default,
            catalogue,
            remote,
        })
    }

    /// Executes a request, at a replica if it needs one and this node has none.
    pub(crate) async fn execute_or_forward(
        &self,
        request: KeyspaceRequest,
        actor: &Actor,
    ) -> Result<Value, KeyspaceError> {
        let known = self.wait_for_catalogue().await?;
        let row = request.needed_replica().and_then(|name| known.catalogue.get(name));
        match row.filter(|row| self.is_remote(row)) {
            Some(row) => self.forward(row, request, actor).await,
            None => self.execute(request).await,
        }
    }

    /// Executes a request on this node, and returns the fields of the response. Repeats it once if its change lock is lost.
    async fn execute(&self, request: KeyspaceRequest) -> Result<Value, KeyspaceError> {
        match self.execute_once(request.clone()).await {
            Err(first) if first.is_lock_lost => self.execute_once(request).await.map_err(|error| error.after(&first)),
            result => result,
        }
    }

    async fn execute_once(&self, request: KeyspaceRequest) -> Result<Value, KeyspaceError> {
        // An invalid URL may contain credentials, so it must not be logged.
        request.backup().map(placement::check_backup).transpose()?;
        info!(?request, "keyspace change requested");
        let remark = match request {
            KeyspaceRequest::Create {
                name,
                home,
                configuration,
                for_restore,
                no_auth,
                placement,
            } => self
                .create(name, home, configuration, for_restore, no_auth, placement)
                .await
                .map(|()| None),
            KeyspaceRequest::CheckCreate {
                name,
                home,
                configuration,
                placement,
            } => self
                .plan_creation(name, home, configuration, false, placement)
                .await
                .map(|_| None),
            KeyspaceRequest::Place {
                name,
                regions,
                home,
                system,
                accept,
                backup,
                strict: _,
                dry_run,
            } => {
                let request = PlaceRequest {
                    regions,
                    home,
                    system,
                    accept,
                    backup,
                    dry_run,
                };
                return self.place(&name, request).await;
            }
            KeyspaceRequest::Move { name, home } => self.move_home(&name, home).await.map(|()| None),
            KeyspaceRequest::CheckMove { name, home } => self.check_move(&name, &home).await.map(|()| None),
            KeyspaceRequest::Reads {
                name,
                everywhere,
                write_within_ms,
                dry_run,
            } => {
                let write_within = everywhere.then(|| Duration::from_millis(write_within_ms));
                self.set_read_mode(&name, write_within, dry_run).await.map(|()| None)
            }
            KeyspaceRequest::Goal {
                name,
                survive,
                home,
                adapt,
                accept,
                dry_run,
            } => self.change_goal(&name, survive, home, adapt, &accept, dry_run).await,
            KeyspaceRequest::Limit { name, writes } => self.limit(&name, writes).await.map(|()| None),
            KeyspaceRequest::SizeLimit { name, bytes } => self.limit_size(&name, bytes).await,
            KeyspaceRequest::ClientCa { name, own } => self.set_client_ca(&name, own).await,
            KeyspaceRequest::Delete { name, id, accept } => self.delete(&name, id, &accept).await,
            KeyspaceRequest::CheckDelete { name, accept } => self.check_delete(&name, &accept).await,
            KeyspaceRequest::Undelete { name } => self.undelete(&name).await.map(|()| None),
            KeyspaceRequest::Purge { name, id } => self.purge(&name, id).await,
        };
        Ok(remark?.map_or_else(|| json!({}), |remark| json!({ "remark": remark })))
    }

    /// Makes changes of the cluster's members and of this keyspace wait, until the result is dropped.
    async fn lock_changes(&self, name: &str) -> Result<ChangeLock, KeyspaceError> {
        let lock = self.default.requests.lock_changes(name).await;
        lock.map_err(KeyspaceError::temporary)
    }

    /// Returns this node's copy of the catalogue, which may be stale.
    fn cached_catalogue(&self) -> Result<Arc<Keyspaces>, KeyspaceError> {
        self.catalogue
            .present
            .keyspaces()
            .ok_or_else(|| KeyspaceError::temporary(NO_CATALOGUE))
    }

    /// Like [`KeyspaceAdmin::cached_catalogue`], but gives a state that is almost complete the time to catch up.
    async fn wait_for_catalogue(&self) -> Result<Arc<Keyspaces>, KeyspaceError> {
        let requests = &self.default.requests;
        let is_decided =
            requests.wait_for_status(|status| self.catalogue.present.is_complete() || status.needs_snapshot());
        // After a timeout, there is no catalogue.
        let _ = tokio::time::timeout(CATALOGUE_WAIT, is_decided).await;
        self.cached_catalogue()
    }

    /// Reads the catalogue linearizably, so that it includes every acknowledged change.
    async fn read_catalogue(&self) -> Result<Arc<Keyspaces>, KeyspaceError> {
        let barrier = self.default.requests.read_barrier(self.default.request_timeout).await;
        barrier.map_err(|failure| KeyspaceError::request_failed(DEFAULT, failure))?;
        self.cached_catalogue()
    }

    /// Returns the request handle of a keyspace's log on this node.
    fn log_of(&self, row: &Keyspace) -> Result<RequestHandle, LookupError> {
        let reason = match self.catalogue.directory.find(&row.name) {
            Some(Ok(open)) if open.requests.status().cluster_id == row.id => return Ok(open.requests),
            Some(Err(reason)) => reason,
            // An earlier keyspace of this name may still be open.
            Some(Ok(_)) | None => UnservedReason::Opening,
        };
        Err(LookupError::Unserved {
            name: row.name.clone(),
            reason,
        })
    }

    /// Returns the request handle of `default`, or of a keyspace that is not deleted.
    fn log_named(&self, name: &str) -> Result<RequestHandle, KeyspaceError> {
        if name == DEFAULT {
            return Ok(self.default.requests.clone());
        }
        let cached_catalogue = self.cached_catalogue()?;
        let row = catalogue_entry(&cached_catalogue, name)?;
        if row.deleted.is_some() {
            return Err(KeyspaceError::deleted(name));
        }
        self.log_of(row)
            .map_err(|reason| KeyspaceError::unserved(name, &reason))
    }

    /// Proposes a change. The inner error is a rejection by the state machine.
    async fn propose(&self, log: &RequestHandle, change: KeyspaceChange) -> Result<Result<(), KvError>, RequestError> {
        let command = Command::Keyspace(change).encode();
        let applied = log.propose(command, self.default.request_timeout).await?;
        Ok(applied.result.map(drop))
    }

    /// Proposes a change to `log`, the log of the keyspace `name`.
    async fn write(&self, name: &str, log: &RequestHandle, change: KeyspaceChange) -> Result<(), KeyspaceError> {
        let answer = self.propose(log, change).await;
        Ok(answer.map_err(|failure| KeyspaceError::proposal_failed(name, failure))??)
    }

    /// Proposes an encoded command to `log`, the log of the keyspace `name`.
    async fn write_payload(&self, name: &str, log: &RequestHandle, payload: Bytes) -> Result<(), KeyspaceError> {
        let applied = log.propose(payload, self.default.request_timeout).await;
        let applied = applied.map_err(|failure| KeyspaceError::proposal_failed(name, failure))?;
        Ok(applied.result.map(drop)?)
    }

    /// Proposes a change to the catalogue.
    async fn update_catalogue(&self, change: KeyspaceChange) -> Result<(), KeyspaceError> {
        self.write(DEFAULT, &self.default.requests, change).await
    }
}

/// Returns the catalogue entry of a keyspace other than `default`.
fn catalogue_entry<'k>(known: &'k Keyspaces, name: &str) -> Result<&'k Keyspace, KeyspaceError> {
    if name == DEFAULT {
        return Err(KeyspaceError::default_is_permanent());
    }
    known.catalogue.get(name).ok_or_else(|| KeyspaceError::unknown(name))
}
