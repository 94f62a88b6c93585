//! `synod backup drill`.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use admin_api::drill::{DrillSuccess, HASH_PATH, PATH};
use anyhow::{Context, Result, anyhow, bail};
use archive::{ArchiveReader, Comparison, History, Progress, StateHash};
use clap::Args;
use client::admin_http::{RequestError, request};
use client::survey::cluster_status::ClusterStatus;
use client::survey::placement::{allows, regions_of};
use serde_json::json;
use settings::parse_duration;
use status::{KeyspaceStatus, Role};

use super::expected::{CoverageError, ExpectedHistory};
use super::inventory::KeyspaceSelection;
use super::live::LiveCluster;
use super::progress::ProgressDisplay;
use crate::bucket_flags::BucketFlags;
use crate::keyspace_client::AdminTarget;
use crate::output::{is_json, print_json};
use crate::work_directory::work_directory;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How long a node may take to read all its key versions.
const HASH_TIMEOUT: Duration = Duration::from_hours(1);

/// How long a node may take to sync the record of a success.
const RECORD_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Args)]
#[command(after_help = "\
The command asks the running cluster for each keyspace's hash and backup URL, and rebuilds that state on this machine. \
It changes no keys and no objects, and clients may keep writing. It reports each success to the nodes in --endpoints, \
which export its time as a metric.

Examples:
  synod backup drill
  synod backup drill --local --endpoints 10.1.0.1:7480,10.1.0.2:7480 --token-file token")]
pub(super) struct DrillArgs {
    #[command(flatten)]
    selection: KeyspaceSelection,
    /// Leaves out the keyspaces whose placement excludes the region of the first node that responds, so that their data
    /// stays in their regions
    #[arg(long, conflicts_with = "name")]
    local: bool,
    /// How long to wait for a keyspace's leader, and for its newest writes to be archived
    #[arg(long, value_name = "TIME", value_parser = parse_duration, default_value = "2m")]
    wait: Duration,
    /// The directory for the rebuilt state, with space for the largest keyspace [default: TMPDIR]
    #[arg(long, value_name = "DIR")]
    work_dir: Option<PathBuf>,
    #[command(flatten)]
    bucket: BucketFlags,
    #[command(flatten)]
    admin: AdminTarget,
}

enum Outcome {
    Equal(StateHash),
    Skipped(String),
}

impl DrillArgs {
    pub(super) fn run(&self) -> Result<()> {
        let region = ClusterStatus::fetch(&self.admin.nodes)?.nodes.swap_remove(0).1.region;
        let live = LiveCluster::fetch(&self.admin.nodes);
        let dir = work_directory(self.work_dir.as_deref())?;
        let (mut results, mut failed, mut has_success) = (Vec::new(), Vec::new(), false);
        for keyspace in live.served()?.filter(|one| self.selection.contains(&one.name)) {
            let name = keyspace.name.as_str();
            let (result, text, state) = match self.drill(&live, keyspace, &region, dir.path()) {
                Ok(Outcome::Equal(state)) => {
                    has_success = true;
                    let text = format!("revision {} has the live hash {}", state.revision, state.hash);
                    ("ok", text, Some(state))
                }
                Ok(Outcome::Skipped(reason)) => ("skipped", reason, None),
                Err(error) => {
                    failed.push(name);
                    ("failed", format!("{error:#}"), None)
                }
            };
            if !is_json() {
                println!("{name}: {result}; {text}");
            }
            let url = live.current_url(name);
            results.push(json!({ "keyspace": name, "url": url, "result": result, "text": text, "state": state }));
        }
        if is_json() {
            print_json(json!(results));
        }
        if !failed.is_empty() {
            bail!("the restore drill failed for {}", failed.join(", "));
        }
        if !has_success {
            bail!("no archived keyspace matches: check backup.url and `synod keyspace list`");
        }
        Ok(())
    }

    fn drill(&self, live: &LiveCluster<'_>, keyspace: &KeyspaceStatus, region: &str, dir: &Path) -> Result<Outcome> {
        let regions = regions_of(keyspace);
        if self.local && !allows(regions, region) {
            return Ok(Outcome::Skipped(format!("it is placed in {}", regions.join(", "))));
        }
        let (expected, replicas) = match ExpectedHistory::fetch(live, keyspace) {
            Ok(found) => found,
            Err(reason) if self.selection.is_failure(&reason) => bail!("it {reason}"),
            Err(reason) => return Ok(Outcome::Skipped(format!("it {reason}"))),
        };
        let backup = replicas.most_current().backup.clone().unwrap_or_default();
        let flags = self.bucket.with_defaults(backup.endpoint, backup.region);
        let reader = flags.open(&expected.url.parse()?)?;
        let history = reader.block_on(History::locate(reader.bucket().clone(), expected.id.clone()))?;
        match expected.check(&reader.block_on(history.recent_timeline())?) {
            // Uploads may recover within --wait.
            Ok(()) | Err(CoverageError::Stalled { .. }) => {}
            Err(reason) => bail!("it {reason}"),
        }
        let state = self.fetch_hash(&replicas).context("cannot get the live hash")?;
        self.compare(&reader, &history, &state, dir)?;

        let recorded = self.record_success(&replicas, expected.url);
        recorded.context("the hashes are equal, but no node has recorded that")?;
        Ok(Outcome::Equal(state))
    }

    /// Asks one replica for its hash; a follower if possible, because the scan reads the whole keyspace.
    fn fetch_hash(&self, replicas: &ClusterStatus) -> Result<StateHash> {
        let mut nodes: Vec<_> = replicas.nodes.iter().collect();
        nodes.sort_by_key(|(_, status)| status.role == Role::Leader);
        let start = Instant::now();
        loop {
            let mut errors = Vec::new();
            for (endpoint, _) in &nodes {
                match self.send("GET", endpoint, HASH_PATH, "", HASH_TIMEOUT) {
                    Ok(body) => return Ok(serde_json::from_str(&body)?),
                    Err(error) => errors.push(error),
                }
            }
            let is_temporary = |error: &RequestError| matches!(error, RequestError::Status { code: 503, .. });
            if !errors.iter().any(is_temporary) || start.elapsed() >= self.wait {
                return Err(combine(&errors));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Waits until the archive has the state `live`, and rebuilds it.
    fn compare(&self, reader: &ArchiveReader, history: &History, live: &StateHash, dir: &Path) -> Result<()> {
        let (mut waited, mut compared) = (Duration::ZERO, None);
        loop {
            let window = reader.block_on(history.recent_timeline())?.windows().pop();
            let window = window.filter(|window| window.to.revision >= live.revision || window.last_slot.0 >= live.slot);
            if let Some(end) = window
                .map(|window| window.last_slot)
                .filter(|end| Some(*end) > compared)
            {
                let mut display = ProgressDisplay::new(&history.id().keyspace);
                let mut unusable = None;
                let comparison = reader.compare(history, live, end, dir, &mut |progress| {
                    if let Progress::Avoiding(error) = progress {
                        unusable = Some(error.to_string());
                    }
                    display.show(progress);
                })?;
                match comparison {
                    Comparison::Equal => match unusable {
                        Some(error) => bail!("{error}. A restore works only while older objects remain"),
                        None => return Ok(()),
                    },
                    Comparison::Behind => compared = Some(end),
                    Comparison::Different(rebuilt) => {
                        bail!("THE HASHES DIFFER: rebuilt {}, live {}", json!(rebuilt), json!(live))
                    }
                }
            }
            if waited >= self.wait {
                bail!(
                    "the archive has not reached the live state (revision {}) within --wait; `synod status` shows \
                     whether uploads are failing",
                    live.revision
                );
            }
            std::thread::sleep(POLL_INTERVAL);
            waited += POLL_INTERVAL;
        }
    }

    /// Reports the success to all replicas that have responded. One is enough, because alerts use the newest time.
    fn record_success(&self, replicas: &ClusterStatus, url: String) -> Result<()> {
        let body = serde_json::to_string(&DrillSuccess { url })?;
        let endpoints = replicas.nodes.iter().map(|(endpoint, _)| endpoint);
        let sent = endpoints.map(|endpoint| self.send("POST", endpoint, PATH, &body, RECORD_TIMEOUT));
        let errors: Vec<_> = sent.filter_map(Result::err).collect();
        if errors.len() == replicas.nodes.len() {
            return Err(combine(&errors));
        }
        Ok(())
    }

    fn send(
        &self,
        method: &str,
        node: &str,
        path: &str,
        body: &str,
        timeout: Duration,
    ) -> Result<String, RequestError> {
        match request(method, node, path, body, &self.admin.credentials, timeout)? {
            (200, body) => Ok(body),
            (code, body) => Err(RequestError::from_status(node, code, body)),
        }
    }
}

fn combine(errors: &[RequestError]) -> anyhow::Error {
    anyhow!(errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))
}
