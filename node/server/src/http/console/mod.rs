//! The console: a page for operators, and its API.
//!
//! The page is a few files in `page/`, which are part of the program. It connects only to its node, and is read-only: for a
//! change of the cluster it shows the command to run.
//!
//! | path | content | |
//! |---|---|---|
//! | `/console/` | the page | [`files`] |
//! | `GET /v1/cluster` | the state of the cluster, from the status of its nodes | [`view`], [`peers`], [`keyspaces`] |
//! | `POST /v1/what-if` | the effect of losing nodes, or of another quorum system | [`what_if`], [`compute`] |
//! | `POST /console/v3/kv/range`, `/console/v3/auth/authenticate` | keys of every keyspace, for operators | [`keys`] |

mod compute;
mod files;
mod keys;
mod keyspaces;
mod peers;
mod reads;
mod view;
mod what_if;

use std::sync::Arc;

use axum::Router;
use axum::routing::{get, post};

use super::Pages;
use compute::ComputeQueue;
use peers::Peers;

/// The parts that only the console needs.
pub struct Console {
    calls: Router,
    peers: Peers,
    compute: ComputeQueue,
}

impl Console {
    /// `calls` is the JSON gateway. `alone`: this node cannot read the HTTP ports of others.
    #[must_use]
    pub fn new(calls: Router, alone: bool) -> Console {
        Console {
            calls,
            peers: Peers::new(alone),
            compute: ComputeQueue::default(),
        }
    }
}

pub(super) fn router(pages: &Arc<Pages>) -> Router<Arc<Pages>> {
    Router::new()
        .route("/v1/cluster", get(view::cluster))
        .route("/v1/what-if", post(what_if::answer))
        .merge(files::router())
        .merge(keys::router(pages))
}
