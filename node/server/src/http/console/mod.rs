//! The console: a web page for administrators, and its API.
//!
//! The page consists of the files in `page/`, which are embedded in the binary. It connects only to its own node and is
//! read-only: for a change to the cluster it shows the command to run.
//!
//! | path | content | |
//! |---|---|---|
//! | `/console/` | the page | [`files`] |
//! | `GET /v1/cluster` | the state of the cluster, with the findings of `synod status` | [`view`], [`survey`], [`peers`] |
//! | `POST /v1/what-if` | the effect of losing nodes, or of another quorum system | [`what_if`], [`prediction`] |
//! | `POST /console/v3/…` | the keys of any keyspace, for administrators | [`keys`], [`logins`] |

mod compute;
mod effects;
mod files;
mod health;
mod keys;
mod keyspaces;
mod logins;
mod peers;
mod prediction;
mod protection;
mod reads;
mod recommendations;
mod shared_fetch;
mod survey;
mod view;
mod what_if;

use std::sync::Arc;

use axum::routing::{get, post};
use axum::{Extension, Router};

use super::AdminState;
use crate::admin::keyspaces::KeyspaceAdmin;
use compute::ComputeQueue;
use logins::Logins;
use peers::Peers;
use recommendations::Recommender;

/// The state that only the console needs. Views, simulations and recommendations do not wait for each other.
struct ConsoleState {
    keyspaces: Arc<KeyspaceAdmin>,
    peers: Peers,
    views: ComputeQueue,
    simulations: ComputeQueue,
    recommender: Recommender,
    logins: Logins,
}

/// Returns the console's routes.
pub(super) fn router(default: &AdminState, keyspaces: Arc<KeyspaceAdmin>) -> Router<Arc<AdminState>> {
    let console = ConsoleState {
        keyspaces,
        peers: Peers::new(default.caller.clone()),
        views: ComputeQueue::default(),
        simulations: ComputeQueue::default(),
        recommender: Recommender::default(),
        logins: Logins::default(),
    };
    Router::new()
        .route("/v1/cluster", get(view::cluster))
        .route("/v1/what-if", post(what_if::answer))
        .merge(keys::router())
        .route_layer(Extension(Arc::new(console)))
        .merge(files::router())
}
