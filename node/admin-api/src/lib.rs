//! # `admin_api`: the paths, requests and responses of the admin port
//!
//! `server` serves these routes, and `client` calls them. A node's status has its own crate, `status`. Commands and
//! nodes of different releases exchange these types, so their JSON must stay compatible.
//! `docs/reference/http-api.md` is the reference.

pub mod bootstrap;
pub mod certificates;
pub mod comparison;
pub mod diagnostics;
pub mod drain;
pub mod drill;
mod failure;
pub mod import;
pub mod key_name;
pub mod keyspaces;
pub mod leadership;
pub mod log_level;
pub mod maintenance;
pub mod reconfigure;
pub mod recovery;
pub mod revocations;
pub mod rollback;
pub mod tokens;
pub mod usage;

pub use failure::{FailureBody, FailureOutcome};

/// The path of the backup route, in each keyspace.
pub const BACKUP_PATH: &str = "/v1/backup";
