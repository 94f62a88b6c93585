//! Rollbacks, and the tombstones of deleted keyspaces.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use storage::machine::{PrefixPage, RollbackCommand, RollbackProgress};

/// A `POST` of a [`RollbackRequest`] here, in any keyspace, returns the [`RollbackStatus`].
pub const PATH: &str = "/v1/rollback";

/// A `POST` of a [`PrefixRequest`] here, in any keyspace, returns the
/// [`PrefixChanges`](storage::machine::PrefixChanges).
pub const PREFIX_PATH: &str = "/v1/rollback/keys";

/// A `GET` of this path followed by `/NAME`, in `default`, returns the
/// [`KeyspaceTombstone`](storage::machine::KeyspaceTombstone) of that name, or `null`.
pub const TOMBSTONES_PATH: &str = "/v1/tombstones";

/// The request for one step of a rollback. The default request only reads the status.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RollbackRequest {
    /// The command for the log, in base64.
    pub command: Option<String>,
}

impl RollbackRequest {
    /// Creates the request for this step.
    #[must_use]
    pub fn of(command: &RollbackCommand) -> RollbackRequest {
        let command = Some(STANDARD.encode(command.encode()));
        RollbackRequest { command }
    }
}

/// The request that rolls back a range of keys.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PrefixRequest {
    /// The page, in base64.
    pub page: String,
    /// The number and the source of the rollback, which must have begun. Without them, the request is a dry run.
    pub rollback: Option<(u64, u64)>,
}

impl PrefixRequest {
    /// Creates the request for this page.
    #[must_use]
    pub fn of(page: &PrefixPage, rollback: Option<(u64, u64)>) -> PrefixRequest {
        let page = STANDARD.encode(page.encode());
        PrefixRequest { page, rollback }
    }
}

/// The state of a log's last rollback.
#[derive(Debug, Serialize, Deserialize)]
pub struct RollbackStatus {
    /// The progress of the rollback.
    pub progress: RollbackProgress,
    /// The store's revision.
    pub revision: i64,
    /// In `default`, the random ID of its history as its backup files have it, if it has one.
    pub history_id: Option<u64>,
}
