//! Importing a backup or a live etcd into a keyspace, in idempotent steps.

use std::net::IpAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use status::capacity::LogCapacity;
use storage::machine::{Command, CopyChange, CopyProgress, MirrorRejection};

/// The path for the steps of an import, in each keyspace.
pub const PATH: &str = "/v1/migration";

/// A `POST` here rolls a migration back. It fences the keyspace, so that clients fail over to their other endpoints.
pub const ROLLBACK_PATH: &str = "/v1/migration/rollback";

/// A `POST` here is a dry run: it returns an error if import steps would fail. Otherwise it returns whether an import
/// has begun or could begin.
pub const CHECK_PATH: &str = "/v1/migration/check";

/// A `POST` of a key returns the [`MirrorPage`](storage::machine::MirrorPage) that starts at that key, while the keyspace is being migrated.
pub const PAGE_PATH: &str = "/v1/migration/page";

/// A `GET` of this path followed by `/NAME`, in `default`, returns whether this node has a host name or port at which
/// clients could reach a keyspace named `NAME`.
pub const ADDRESS_PATH: &str = "/v1/migration/address";

/// The request for one step of an import.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StepRequest {
    /// The command for the log, in base64.
    pub command: String,
}

impl StepRequest {
    /// Creates the request for this step.
    #[must_use]
    pub fn of(change: CopyChange) -> StepRequest {
        let command = STANDARD.encode(Command::Copy(change).encode());
        StepRequest { command }
    }
}

/// The information that an importing client needs before its first step.
#[derive(Debug, Serialize, Deserialize)]
pub struct ImportInfo {
    /// The maximum size of a key together with its value.
    pub max_request_bytes: usize,
    /// The progress of the import on this node, if one has begun.
    pub copied: Option<CopyProgress>,
    /// The addresses of the clients that have sent requests to this node in the last minute. Recorded only during a
    /// migration.
    pub callers: Vec<IpAddr>,
    /// The disk space of the members, and the quota.
    pub capacity: LogCapacity,
    /// The store's revision on this node.
    pub revision: i64,
    /// The number of leases, if a restore is complete.
    pub leases: Option<u64>,
    /// The node's clock, from which the revision of a restored store follows.
    #[serde(default)]
    pub unix_millis: Option<i64>,
}

/// The progress of the import after a step, or the reason why a migration step had no effect.
pub type StepResponse = Result<CopyProgress, MirrorRejection>;
