//! The table `backup` of a node's settings or status.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use archive::HistoryId;
use client::admin::{AdminClient, calls};
use client::admin_http::{in_keyspace, split_keyspace};
use client::survey::cluster_status::Endpoints;
use serde::Deserialize;
use settings::keyspace::DEFAULT;

/// How long a new cluster may take to report the ID under which it archives.
const ID_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The table `backup` of a node's settings or status.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct NodeBackup {
    pub(super) url: Option<String>,
    pub(super) endpoint: Option<String>,
    pub(super) region: Option<String>,
    /// The ID under which the cluster archives.
    pub(super) history: Option<String>,
    pub(super) lag_seconds: f64,
    pub(super) error: Option<String>,
    /// Whether the node with this status is connected to every member.
    #[serde(skip)]
    pub(super) reaches_all_members: bool,
}

#[derive(Deserialize)]
struct NodeDocument {
    backup: Option<NodeBackup>,
    #[serde(default)]
    cluster_id: u64,
    #[serde(default)]
    members: Vec<MemberLink>,
}

#[derive(Deserialize)]
struct MemberLink {
    connected: bool,
}

impl NodeBackup {
    /// Returns the backup status and the log ID of a keyspace, from the first node that responds.
    pub(super) fn fetch(nodes: &Endpoints, keyspace: &str) -> Result<(NodeBackup, u64)> {
        let endpoints = nodes
            .endpoints
            .iter()
            .map(|endpoint| in_keyspace(split_keyspace(endpoint).0, keyspace));
        let mut client = AdminClient::anonymous(nodes).at(endpoints.collect::<Result<Vec<_>, _>>()?);
        let status: NodeDocument = client.send(&calls::read_status())?;
        let backup = NodeBackup {
            reaches_all_members: !status.members.is_empty() && status.members.iter().all(|member| member.connected),
            ..status.backup.unwrap_or_default()
        };
        Ok((backup, status.cluster_id))
    }

    /// Returns the backup status of `default`. If the cluster archives, waits until the status has the cluster's ID,
    /// which a follower learns some seconds after the first upload.
    pub(super) fn fetch_with_id(nodes: &Endpoints) -> Result<NodeBackup> {
        let deadline = Instant::now() + ID_TIMEOUT;
        loop {
            let (status, _) = NodeBackup::fetch(nodes, DEFAULT)?;
            if status.url.is_none() || status.history.is_some() || Instant::now() > deadline {
                return Ok(status);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Reads a node's settings file.
    pub(super) fn read(path: &Path) -> Result<NodeBackup> {
        let text =
            formats::text::read(path).map_err(|reason| anyhow!("{} cannot be read: {reason}", path.display()))?;
        let parsed = settings::toml_error::from_str::<NodeDocument>(&text);
        let settings = parsed.with_context(|| path.display().to_string())?;
        Ok(settings.backup.unwrap_or_default())
    }

    /// Returns whether `history` belongs to the cluster with this status.
    pub(super) fn owns(&self, history: &HistoryId) -> bool {
        self.history.as_deref() == Some(&hex(history.cluster_id))
    }
}

/// Formats an ID as in the archive's directory names.
pub(super) fn hex(id: u64) -> String {
    format!("{id:016x}")
}
