//! Keyspaces, for operators.
//!
//! * `GET /v1/keyspaces`: which there are, and how each is ([`KeyspaceStatus`](status::KeyspaceStatus))
//! * `POST /v1/keyspaces`: a [`KeyspaceRequest`]; twice is once. `home` creates and moves, `reads` places reads, `limit` limits writes,
//!   `deletion` deletes, undeletes and purges
//! * `refused`: why not, and the next step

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
use engine::present::Present;
use engine::requests::{Failure, Requests};
use settings::keyspace::DEFAULT;

use super::{Directory, LookupError, Pages, Unserved, operators};
use refused::Refused;

/// What these pages show and change.
pub struct Catalogue {
    /// The keyspaces that run here.
    pub directory: Directory,
    /// The state of `default`, which has the catalogue.
    pub present: Arc<Present>,
}

/// An operator's request about a keyspace.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum KeyspaceRequest {
    /// Creates a keyspace.
    Create {
        /// Its name.
        name: String,
        /// The region where it is led.
        home: String,
        /// Its first members and quorum system; the members are some of the cluster's, or all.
        configuration: Proposal,
        /// Whether it refuses clients until a backup is restored into it.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        for_restore: bool,
    },
    /// Checks that [`KeyspaceRequest::Create`] would be granted, and changes nothing.
    CheckCreate {
        /// Its name.
        name: String,
        /// The region where it would be led.
        home: String,
        /// Its first members and quorum system.
        configuration: Proposal,
    },
    /// Moves the home of a keyspace to another region.
    Move {
        /// Its name.
        name: String,
        /// The region.
        home: String,
    },
    /// Has the linearizable reads of a keyspace served at every node, or at its leader.
    Reads {
        /// Its name.
        name: String,
        /// Whether at every node.
        everywhere: bool,
        /// For how long a write may wait then, so that several show together.
        #[serde(default)]
        write_within_ms: u64,
        /// Only checks that it would be granted.
        #[serde(default)]
        dry_run: bool,
    },
    /// Limits the writes of a keyspace.
    Limit {
        /// Its name.
        name: String,
        /// Writes a second; without it there is no limit.
        #[serde(default)]
        writes: Option<NonZeroU32>,
    },
    /// Deletes a keyspace: at once for clients, and for good a day later.
    Delete {
        /// Its name.
        name: String,
        /// The accepted risks.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        accept: Vec<Risk>,
    },
    /// Brings a deleted keyspace back.
    Undelete {
        /// Its name.
        name: String,
    },
    /// Erases a deleted keyspace now, and frees its name.
    Purge {
        /// Its name.
        name: String,
    },
}

/// The risks of a deletion that an operator may accept.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Risk {
    /// It has no quorum here: members that are cut off may go on acknowledging writes, which are lost
    LostWrites,
}

/// What a request works with.
struct Desk {
    /// Those of `default`.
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
    info!(?wish, "an operator wants something of a keyspace");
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
    /// The catalogue as this node has it, which may be an old one.
    fn known(&self) -> Arc<Keyspaces> {
        self.catalogue.present.keyspaces().unwrap_or_default()
    }

    /// The catalogue with every change that was acknowledged so far.
    async fn current(&self) -> Result<Arc<Keyspaces>, Refused> {
        let barrier = self.pages.requests.read_barrier(self.pages.request_timeout).await;
        barrier.map_err(|failure| Refused::by_log(DEFAULT, failure))?;
        let known = self.catalogue.present.keyspaces();
        known.ok_or_else(|| Refused::for_now("this node is taking over a peer's state: ask again"))
    }

    /// The log of a keyspace on this node.
    fn log_of(&self, row: &Keyspace) -> Result<Requests, LookupError> {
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

    /// The log of `default` on this node, or of a keyspace that is not deleted.
    fn log_named(&self, name: &str) -> Result<Requests, Refused> {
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

    /// [`builds::check`] for the members of a log, and for those of the cluster, which become members of every keyspace.
    fn check_all_builds(&self, log: &Requests, since: u16, what: &str) -> Result<(), VersionError> {
        let statuses = [log.status(), self.pages.requests.status()];
        statuses
            .iter()
            .try_for_each(|status| builds::check(status, since, what))
    }

    /// The inner error is the objection of the state machine.
    async fn propose(&self, log: &Requests, change: KeyspaceChange) -> Result<Result<(), KvError>, Failure> {
        let command = Command::Keyspace(change).encode();
        let applied = log.propose(command, self.pages.request_timeout).await?;
        Ok(applied.result.map(drop))
    }

    /// Changes what the log of the keyspace `name` says.
    async fn write(&self, name: &str, log: &Requests, change: KeyspaceChange) -> Result<(), Refused> {
        let answer = self.propose(log, change).await;
        Ok(answer.map_err(|failure| Refused::by_log(name, failure))??)
    }

    /// Changes the catalogue.
    async fn enter(&self, change: KeyspaceChange) -> Result<(), Refused> {
        self.write(DEFAULT, &self.pages.requests, change).await
    }
}

/// The row of a further keyspace.
fn row_in<'k>(known: &'k Keyspaces, name: &str) -> Result<&'k Keyspace, Refused> {
    if name == DEFAULT {
        return Err(Refused::default_stays());
    }
    known.catalogue.get(name).ok_or_else(|| Refused::unknown(name))
}
