//! What a migration should do.

use std::path::PathBuf;
use std::time::Duration;

use client::admin_http::AdminCredentials;
use client::connection::TlsOptions;
use client::connection::login::Credentials;
use client::survey::cluster_status::Endpoints;

/// The goal of one run.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum MigrationMode {
    /// Replicates until the process is stopped.
    Follow,
    /// Opens the copy to test clients, and leaves the old etcd unchanged.
    Trial,
    /// Fences the old etcd, and opens the keyspace.
    Switch,
    /// Cancels the migration before the switch.
    Abort,
}

/// The risks that the administrator has accepted.
#[derive(Copy, Clone, Debug)]
pub struct AcceptedRisks {
    /// Keys of etcd's v2 API are neither copied nor fenced.
    pub v2_data: bool,
    /// The copy of a lost etcd opens without its last writes.
    pub lost_writes: bool,
    /// The copy of a lost etcd opens with authentication disabled.
    pub no_authentication: bool,
}

/// The options of one run.
pub struct MigrationOptions {
    /// The goal of the run.
    pub mode: MigrationMode,
    /// Whether to only report what would block the migration.
    pub dry_run: bool,
    /// Whether to switch although no client has contacted the keyspace, or to delete it although some do.
    pub ignore_clients: bool,
    /// The accepted risks.
    pub accepted: AcceptedRisks,
    /// The keyspace that replaces the old etcd.
    pub keyspace: String,
    /// The regions of a new keyspace; empty for all nodes.
    pub regions: Vec<String>,
    /// The admin ports of the Synod nodes.
    pub nodes: Endpoints,
    /// The credentials for those ports.
    pub credentials: AdminCredentials,
    /// The client addresses of the old etcd. There must be at least one.
    pub urls: Vec<String>,
    /// The TLS options for the old etcd.
    pub etcd_tls: TlsOptions,
    /// The credentials for the old etcd.
    pub etcd_user: Option<Credentials>,
    /// The timeout for each request to the old etcd.
    pub etcd_timeout: Duration,
    /// The maximum number of bytes to read from the old etcd per second.
    pub rate: Option<usize>,
    /// If the old etcd is lost: a backup with its users and roles.
    pub users_from: Option<PathBuf>,
    /// If the old etcd is lost: the TTL for the leases that have keys attached.
    pub lease_ttl: Duration,
}
