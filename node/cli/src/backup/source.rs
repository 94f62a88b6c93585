//! Finds the archive, and the histories in it that a command is about.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use backup::{ArchiveReader, Bucket, BucketOptions, BucketUrl, History, HistoryId};
use clap::Args;
use client::survey::admin::{get, in_keyspace, split_keyspace};
use client::survey::cluster_status::Endpoints;
use serde::Deserialize;
use settings::keyspace::DEFAULT;

/// How long a new cluster may take to report the ID under which it archives.
const ID_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How to reach a bucket.
#[derive(Clone, Debug, Args)]
pub(crate) struct BucketFlags {
    /// The URL of the object storage, if it is not the provider's own, such as that of a MinIO server
    #[arg(long, value_name = "URL", env = "SYNOD_BACKUP_ENDPOINT", hide_env_values = true)]
    bucket_endpoint: Option<String>,
    /// The region of an S3 bucket [default: AWS_REGION]
    #[arg(long, value_name = "REGION", env = "SYNOD_BACKUP_REGION")]
    bucket_region: Option<String>,
}

impl BucketFlags {
    pub(crate) fn open(&self, url: &BucketUrl) -> Result<ArchiveReader> {
        let options = BucketOptions {
            endpoint: non_empty(self.bucket_endpoint.as_ref()),
            region: non_empty(self.bucket_region.as_ref()),
            ..BucketOptions::default()
        };
        Ok(ArchiveReader::new(Bucket::open(url, &options)?)?)
    }
}

fn non_empty(text: Option<&String>) -> Option<String> {
    text.filter(|text| !text.is_empty()).cloned()
}

/// The options that select an archive, and histories in it.
#[derive(Debug, Args)]
pub(super) struct SourceArgs {
    /// The archive, such as s3://backups/synod [default: backup.url in --settings, or else that of the running cluster]
    #[arg(long, value_name = "URL", env = "SYNOD_BACKUP_URL", hide_env_values = true)]
    url: Option<String>,
    /// A node's settings, from which the table `backup` is read
    #[arg(long, value_name = "FILE", env = "SYNOD_SETTINGS")]
    settings: Option<PathBuf>,
    #[command(flatten)]
    bucket: BucketFlags,
    /// Selects a cluster by its name or ID, if the archive has several
    #[arg(long, value_name = "CLUSTER")]
    cluster: Option<String>,
    /// Selects a keyspace by the ID that `list` shows, if its name was used more than once
    #[arg(long, value_name = "ID")]
    id: Option<String>,
}

/// The table `backup` of a node's settings or status.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct NodeBackup {
    url: Option<String>,
    endpoint: Option<String>,
    region: Option<String>,
    /// The ID under which the cluster archives.
    history: Option<String>,
    pub(super) lag_seconds: f64,
    pub(super) error: Option<String>,
}

#[derive(Deserialize)]
struct NodeDocument {
    backup: Option<NodeBackup>,
    #[serde(default)]
    cluster_id: u64,
}

impl NodeBackup {
    /// Returns the backup status and the log ID of a keyspace, from the first node that responds.
    pub(super) fn fetch(nodes: &Endpoints, keyspace: &str) -> Result<(NodeBackup, u64)> {
        nodes.trust.install();
        let mut reasons = Vec::new();
        for endpoint in &nodes.endpoints {
            let endpoint = in_keyspace(split_keyspace(endpoint).0, keyspace)?;
            match get(&endpoint, "/v1/status", nodes.timeout) {
                Ok(text) => {
                    let status: NodeDocument = serde_json::from_str(&text).context(endpoint)?;
                    return Ok((status.backup.unwrap_or_default(), status.cluster_id));
                }
                Err(error) => reasons.push(error.to_string()),
            }
        }
        Err(anyhow!(reasons.join("; ")))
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

    fn read(path: &Path) -> Result<NodeBackup> {
        let text = std::fs::read_to_string(path).with_context(|| path.display().to_string())?;
        // The parser's full message quotes the line, which may contain a secret.
        let parsed = toml::from_str::<NodeDocument>(&text);
        let settings = parsed.map_err(|error| anyhow!("{}: {}", path.display(), error.message()))?;
        Ok(settings.backup.unwrap_or_default())
    }

    /// Returns whether `history` belongs to the cluster with this status.
    pub(super) fn owns(&self, history: &HistoryId) -> bool {
        self.history.as_deref() == Some(&hex(history.cluster_id))
    }
}

pub(super) fn hex(id: u64) -> String {
    format!("{id:016x}")
}

impl SourceArgs {
    /// Opens the archive.
    pub(super) fn open(&self, nodes: &Endpoints) -> Result<ArchiveReader> {
        let url = non_empty(self.url.as_ref());
        let mut found = self
            .settings
            .as_deref()
            .map(NodeBackup::read)
            .transpose()?
            .unwrap_or_default();
        if url.is_none() && non_empty(found.url.as_ref()).is_none() {
            let advice = "pass the archive's URL with --url, because no node responded";
            found = NodeBackup::fetch(nodes, DEFAULT).context(advice)?.0;
        }
        let (configured, flags) = (non_empty(found.url.as_ref()), self.bucket.clone());
        // The endpoint and region of one URL say nothing about another.
        if url.is_some() && configured.is_some() && url != configured {
            found = NodeBackup::default();
        }
        let url = url.or(configured);
        let url = url.context("the cluster has no backup.url in its settings: pass the archive's URL with --url")?;
        let flags = BucketFlags {
            bucket_endpoint: flags.bucket_endpoint.or(found.endpoint),
            bucket_region: flags.bucket_region.or(found.region),
        };
        flags.open(&url.parse()?)
    }

    /// Returns the histories that match the options and `keyspace`. Fails if there is none.
    pub(super) fn select(&self, reader: &ArchiveReader, keyspace: Option<&str>) -> Result<Vec<History>> {
        let (all, url) = (reader.histories()?, reader.bucket().url());
        if all.is_empty() {
            bail!("there is no archive at {url}: check the URL, and `synod status` for failing uploads");
        }
        let matches = |history: &&History| {
            let id = history.id();
            let is_cluster = |wanted: &String| *wanted == id.cluster || *wanted == hex(id.cluster_id);
            self.cluster.as_ref().is_none_or(is_cluster)
                && self.id.as_ref().is_none_or(|wanted| *wanted == hex(id.id))
                && keyspace.is_none_or(|wanted| wanted == id.keyspace)
        };
        let selected: Vec<History> = all.iter().filter(matches).cloned().collect();
        if selected.is_empty() {
            let wanted = keyspace.map_or("keyspace".to_owned(), |name| format!("keyspace {name}"));
            bail!("{url} has no matching {wanted}. It has:{}", choices(reader, &all)?);
        }
        Ok(selected)
    }
}

/// Returns one line for each history, with the options that select it.
pub(super) fn choices(reader: &ArchiveReader, histories: &[History]) -> Result<String> {
    let mut text = String::new();
    for history in histories {
        let (id, bases) = (history.id(), reader.block_on(history.bases())?);
        let since = bases.first().map(|base| format!(", archived since {}", base.name.time));
        text += &format!("\n  --cluster {}", hex(id.cluster_id));
        if id.keyspace != DEFAULT {
            text += &format!(" --id {}", hex(id.id));
        }
        text += &format!(": {} of {}{}", id.keyspace, id.cluster, since.unwrap_or_default());
    }
    Ok(text)
}
