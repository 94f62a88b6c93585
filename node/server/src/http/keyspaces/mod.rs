//! The admin routes for keyspaces.
//!
//! * `GET /v1/keyspaces` lists the keyspaces and their state ([`KeyspaceStatus`](status::KeyspaceStatus)).
//! * `POST /v1/keyspaces` takes an idempotent [`KeyspaceRequest`]. `home` creates and moves, `reads` switches local
//!   reads, `goal` sets survival goals, `limit` sets write rate limits, and `deletion` deletes, undeletes and purges.
//! * `error` builds the error responses.

mod deletion;
mod error;
mod goal;
mod home;
mod limit;
mod listing;
mod reads;

use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router, middleware};
use clap::ValueEnum;
use quorum::Proposal;
use quorum::goal::Survive;
use serde::{Deserialize, Serialize};
use serde_json::json;
use storage::machine::{Command, Keyspace, KeyspaceChange, Keyspaces, KvError};
use tracing::info;

pub use error::no_quorum_advice;

use engine::current_state::StateHandle;
use engine::peer_versions::{self, VersionError};
use engine::requests::{RequestError, RequestHandle};
use settings::keyspace::DEFAULT;

use super::{AdminState, KeyspaceDirectory, LookupError, UnservedReason, admin_auth};
use error::KeyspaceError;

/// The data sources that the keyspace routes read.
pub struct KeyspaceRouteSources {
    /// The keyspaces that run on this node.
    pub directory: KeyspaceDirectory,
    /// The state of `default`, which contains the keyspace catalogue.
    pub present: Arc<StateHandle>,
}

/// An administrator's request to change a keyspace.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum KeyspaceRequest {
    /// Creates a keyspace.
    Create {
        /// The name of the keyspace.
        name: String,
        /// The home region, in which the keyspace's leader should run.
        home: String,
        /// The initial members and quorum system. The members are some or all of the cluster's.
        configuration: Proposal,
        /// Whether the keyspace rejects clients until a backup is restored into it.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        for_restore: bool,
    },
    /// A dry run of [`KeyspaceRequest::Create`].
    CheckCreate {
        /// The name of the keyspace.
        name: String,
        /// The home region.
        home: String,
        /// The initial members and quorum system.
        configuration: Proposal,
    },
    /// Moves a keyspace to another home region.
    Move {
        /// The name of the keyspace.
        name: String,
        /// The new home region.
        home: String,
    },
    /// Enables or disables local reads, with which every node serves linearizable reads itself.
    Reads {
        /// The name of the keyspace.
        name: String,
        /// Whether local reads are enabled.
        everywhere: bool,
        /// How long a write may be delayed with local reads, so that several writes become visible together.
        #[serde(default)]
        write_within_ms: u64,
        /// Whether to only validate the request.
        #[serde(default)]
        dry_run: bool,
    },
    /// Sets or ends the survival goal of a keyspace, from which its leader derives the quorum system.
    Goal {
        /// The name of the keyspace.
        name: String,
        /// The kind of failure domain whose loss the keyspace must survive; `null` ends the goal. The field is
        /// required, so that no goal ends by an omission.
        #[serde(deserialize_with = "Option::deserialize")]
        survive: Option<Survive>,
        /// The new home region; `None` keeps the current one.
        #[serde(default)]
        home: Option<String>,
        /// Whether the leader adapts the weights to the nodes that are lost.
        #[serde(default)]
        adapt: bool,
        /// Whether to only validate the request.
        #[serde(default)]
        dry_run: bool,
    },
    /// Sets the write rate limit of a keyspace.
    Limit {
        /// The name of the keyspace.
        name: String,
        /// The limit in writes per second; `None` removes the limit.
        #[serde(default)]
        writes: Option<NonZeroU32>,
    },
    /// Deletes a keyspace. Clients lose access at once, and the data is erased a day later.
    Delete {
        /// The name of the keyspace.
        name: String,
        /// The accepted risks.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        accept: Vec<DeletionRisk>,
    },
    /// Restores a deleted keyspace.
    Undelete {
        /// The name of the keyspace.
        name: String,
    },
    /// Erases a deleted keyspace now, and frees its name.
    Purge {
        /// The name of the keyspace.
        name: String,
    },
}

/// The risks of a deletion that an administrator may accept.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum DeletionRisk {
    /// The keyspace has no quorum here, so partitioned members may keep acknowledging writes that will be lost
    LostWrites,
}

/// The state of the keyspace routes.
struct KeyspaceAdmin {
    /// The admin state of `default`.
    pages: Arc<AdminState>,
    catalogue: KeyspaceRouteSources,
}

pub(super) fn router(pages: Arc<AdminState>, catalogue: KeyspaceRouteSources) -> Router {
    let admit = middleware::from_fn_with_state(pages.clone(), admin_auth::authenticate);
    Router::new()
        .route("/v1/keyspaces", post(change))
        .route_layer(admit)
        .route("/v1/keyspaces", get(listing::list))
        .with_state(Arc::new(KeyspaceAdmin { pages, catalogue }))
}

async fn change(State(desk): State<Arc<KeyspaceAdmin>>, Json(wish): Json<KeyspaceRequest>) -> Response {
    info!(request = ?wish, "keyspace change requested");
    let done = match wish {
        KeyspaceRequest::Create {
            name,
            home,
            configuration,
            for_restore,
        } => desk.create(name, home, configuration, for_restore).await.map(|()| None),
        KeyspaceRequest::CheckCreate {
            name,
            home,
            configuration,
        } => desk.plan_creation(name, home, configuration, false).await.map(|_| None),
        KeyspaceRequest::Move { name, home } => desk.move_home(&name, home).await.map(|()| None),
        KeyspaceRequest::Reads {
            name,
            everywhere,
            write_within_ms,
            dry_run,
        } => {
            let write_within = everywhere.then(|| Duration::from_millis(write_within_ms));
            desk.set_read_mode(&name, write_within, dry_run).await.map(|()| None)
        }
        KeyspaceRequest::Goal {
            name,
            survive,
            home,
            adapt,
            dry_run,
        } => match survive {
            Some(survive) => desk.set_goal(&name, survive, home, adapt, dry_run).await.map(|()| None),
            None if adapt || home.is_some() => Err(KeyspaceError::permanent(
                "\"adapt\" and \"home\" belong to a goal: set \"survive\" to \"zone\" or \"region\", or omit them to end the goal",
            )),
            None => desk.end_goal(&name, dry_run).await.map(|()| None),
        },
        KeyspaceRequest::Limit { name, writes } => desk.limit(&name, writes).await.map(|()| None),
        KeyspaceRequest::Delete { name, accept } => desk.delete(&name, &accept).await,
        KeyspaceRequest::Undelete { name } => desk.undelete(&name).await.map(|()| None),
        KeyspaceRequest::Purge { name } => desk.purge(&name).await,
    };
    match done {
        Ok(None) => Json(json!({ "outcome": "done" })).into_response(),
        Ok(Some(remark)) => Json(json!({ "outcome": "done", "remark": remark })).into_response(),
        Err(refused) => refused.into_response(),
    }
}

impl KeyspaceAdmin {
    /// Returns this node's copy of the catalogue, which may be stale.
    fn cached_catalogue(&self) -> Arc<Keyspaces> {
        self.catalogue.present.keyspaces().unwrap_or_default()
    }

    /// Reads the catalogue linearizably, so that it includes every acknowledged change.
    async fn read_catalogue(&self) -> Result<Arc<Keyspaces>, KeyspaceError> {
        let barrier = self.pages.requests.read_barrier(self.pages.request_timeout).await;
        barrier.map_err(|failure| KeyspaceError::request_failed(DEFAULT, failure))?;
        let cached_catalogue = self.catalogue.present.keyspaces();
        cached_catalogue.ok_or_else(|| KeyspaceError::temporary("this node is installing a snapshot: try again"))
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
            return Ok(self.pages.requests.clone());
        }
        let cached_catalogue = self.cached_catalogue();
        let row = catalogue_entry(&cached_catalogue, name)?;
        if row.deleted.is_some() {
            return Err(KeyspaceError::deleted(name));
        }
        self.log_of(row)
            .map_err(|reason| KeyspaceError::unserved(name, &reason))
    }

    /// Checks the wire versions of a log's members. Also checks the cluster's members, because they eventually become
    /// members of every keyspace.
    fn check_all_versions(&self, log: &RequestHandle, since: u16, what: &str) -> Result<(), VersionError> {
        let statuses = [log.status(), self.pages.requests.status()];
        statuses
            .iter()
            .try_for_each(|status| peer_versions::check(status, since, what))
    }

    /// Proposes a change. The inner error is a rejection by the state machine.
    async fn propose(&self, log: &RequestHandle, change: KeyspaceChange) -> Result<Result<(), KvError>, RequestError> {
        let command = Command::Keyspace(change).encode();
        let applied = log.propose(command, self.pages.request_timeout).await?;
        Ok(applied.result.map(drop))
    }

    /// Proposes a change to `log`, the log of the keyspace `name`.
    async fn write(&self, name: &str, log: &RequestHandle, change: KeyspaceChange) -> Result<(), KeyspaceError> {
        let answer = self.propose(log, change).await;
        Ok(answer.map_err(|failure| KeyspaceError::request_failed(name, failure))??)
    }

    /// Proposes a change to the catalogue.
    async fn update_catalogue(&self, change: KeyspaceChange) -> Result<(), KeyspaceError> {
        self.write(DEFAULT, &self.pages.requests, change).await
    }
}

/// Returns the catalogue entry of a keyspace other than `default`.
fn catalogue_entry<'k>(known: &'k Keyspaces, name: &str) -> Result<&'k Keyspace, KeyspaceError> {
    if name == DEFAULT {
        return Err(KeyspaceError::default_is_permanent());
    }
    known.catalogue.get(name).ok_or_else(|| KeyspaceError::unknown(name))
}
