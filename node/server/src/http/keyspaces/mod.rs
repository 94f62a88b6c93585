//! The admin routes for keyspaces.
//!
//! * `GET /v1/keyspaces` lists the keyspaces and their state ([`KeyspaceStatus`](status::KeyspaceStatus)).
//! * `POST /v1/keyspaces` takes an idempotent [`KeyspaceRequest`]. `home` creates and moves, `reads` switches local
//!   reads, `limit` sets write rate limits, and `deletion` deletes, undeletes and purges.
//! * `error` builds the error responses.

mod deletion;
mod home;
mod limit;
mod reads;
mod refused;
mod shown;

use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router, middleware};
use clap::ValueEnum;
use quorum::Proposal;
use serde::{Deserialize, Serialize};
use serde_json::json;
use storage::machine::{Command, Keyspace, KeyspaceChange, Keyspaces, KvError};
use tracing::info;

pub use refused::without_quorum;

use engine::builds::{self, VersionError};
use engine::present::CurrentState;
use engine::requests::{RequestError, RequestHandle};
use settings::keyspace::DEFAULT;

use super::{Directory, LookupError, Pages, Unserved, operators};
use refused::Refused;

/// The sources of the keyspace routes.
pub struct Catalogue {
    /// The keyspaces that run on this node.
    pub directory: Directory,
    /// The state of `default`, which holds the keyspace catalogue.
    pub present: Arc<CurrentState>,
}

/// An administrator's request to change a keyspace.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum KeyspaceRequest {
    /// Creates a keyspace.
    Create {
        /// The name of the keyspace.
        name: String,
        /// The home region, in which the keyspace is led.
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
        accept: Vec<Risk>,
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
pub enum Risk {
    /// The keyspace has no quorum here, so partitioned members may keep acknowledging writes that will be lost
    LostWrites,
}

/// The state of the keyspace routes.
struct Desk {
    /// The admin state of `default`.
    pages: Arc<Pages>,
    catalogue: Catalogue,
}

pub(super) fn router(pages: Arc<Pages>, catalogue: Catalogue) -> Router {
    let admit = middleware::from_fn_with_state(pages.clone(), operators::admit);
    Router::new()
        .route("/v1/keyspaces", post(change))
        .route_layer(admit)
        .route("/v1/keyspaces", get(shown::list))
        .with_state(Arc::new(Desk { pages, catalogue }))
}

async fn change(State(desk): State<Arc<Desk>>, Json(wish): Json<KeyspaceRequest>) -> Response {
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
            desk.place_reads(&name, write_within, dry_run).await.map(|()| None)
        }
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

impl Desk {
    /// Returns this node's copy of the catalogue, which may be stale.
    fn known(&self) -> Arc<Keyspaces> {
        self.catalogue.present.keyspaces().unwrap_or_default()
    }

    /// Returns the catalogue after a linearizable read, so with every acknowledged change.
    async fn current(&self) -> Result<Arc<Keyspaces>, Refused> {
        let barrier = self.pages.requests.read_barrier(self.pages.request_timeout).await;
        barrier.map_err(|failure| Refused::by_log(DEFAULT, failure))?;
        let known = self.catalogue.present.keyspaces();
        known.ok_or_else(|| Refused::for_now("this node is installing a snapshot: try again"))
    }

    /// Returns the request handle of a keyspace's log on this node.
    fn log_of(&self, row: &Keyspace) -> Result<RequestHandle, LookupError> {
        let reason = match self.catalogue.directory.find(&row.name) {
            Some(Ok(open)) if open.requests.status().cluster_id == row.id => return Ok(open.requests),
            Some(Err(reason)) => reason,
            // An earlier keyspace of this name may still be open.
            Some(Ok(_)) | None => Unserved::Opening,
        };
        Err(LookupError::Unserved {
            name: row.name.clone(),
            reason,
        })
    }

    /// Returns the request handle of `default`, or of a keyspace that is not deleted.
    fn log_named(&self, name: &str) -> Result<RequestHandle, Refused> {
        if name == DEFAULT {
            return Ok(self.pages.requests.clone());
        }
        let known = self.known();
        let row = row_in(&known, name)?;
        if row.deleted.is_some() {
            return Err(Refused::deleted(name));
        }
        self.log_of(row).map_err(|reason| Refused::unserved(name, &reason))
    }

    /// Checks the wire versions of a log's members, and of the cluster's members, which become members of every
    /// keyspace.
    fn check_all_builds(&self, log: &RequestHandle, since: u16, what: &str) -> Result<(), VersionError> {
        let statuses = [log.status(), self.pages.requests.status()];
        statuses
            .iter()
            .try_for_each(|status| builds::check(status, since, what))
    }

    /// Proposes a change. The inner error is a rejection by the state machine.
    async fn propose(&self, log: &RequestHandle, change: KeyspaceChange) -> Result<Result<(), KvError>, RequestError> {
        let command = Command::Keyspace(change).encode();
        let applied = log.propose(command, self.pages.request_timeout).await?;
        Ok(applied.result.map(drop))
    }

    /// Proposes a change to `log`, the log of the keyspace `name`.
    async fn write(&self, name: &str, log: &RequestHandle, change: KeyspaceChange) -> Result<(), Refused> {
        let answer = self.propose(log, change).await;
        Ok(answer.map_err(|failure| Refused::by_log(name, failure))??)
    }

    /// Proposes a change to the catalogue.
    async fn enter(&self, change: KeyspaceChange) -> Result<(), Refused> {
        self.write(DEFAULT, &self.pages.requests, change).await
    }
}

/// Returns the catalogue entry of a keyspace other than `default`.
fn row_in<'k>(known: &'k Keyspaces, name: &str) -> Result<&'k Keyspace, Refused> {
    if name == DEFAULT {
        return Err(Refused::default_stays());
    }
    known.catalogue.get(name).ok_or_else(|| Refused::unknown(name))
}
