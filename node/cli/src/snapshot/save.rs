//! `synod snapshot save`: backs up keyspaces. A client port gives access to its own keyspace, and the admin port to all
//! keyspaces.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use admin_api::BACKUP_PATH;
use anyhow::{Context, Result, anyhow, bail};
use backup::{BackupDirectory, BackupFileError, BackupSummary};
use clap::{ArgGroup, Args};
use client::connection::{LoginOptions, TlsOptions};
use client::survey::admin::{AdminCredentials, download, get, in_keyspace, split_keyspace};
use client::survey::cluster_status::{DEFAULT_ENDPOINT, ENDPOINTS_VARIABLE};
use client::survey::placement::{describe_regions, regions_of};
use serde_json::json;
use settings::keyspace::{DEFAULT, check_name};
use settings::parse_duration;
use settings::recipients::Recipients;
use status::{KeyspaceStatus, NodeStatus};
use time::OffsetDateTime;

use super::{bucket, client_port};
use crate::backup_summary::{print_summary, summary_json};
use crate::bucket_flags::BucketFlags;
use crate::connection_flags::{CLIENT_ENDPOINTS_VARIABLE, DEFAULT_CLIENT_ENDPOINT, endpoints_in};
use crate::encryption::RecipientFlags;
use crate::output::{is_json, print_json, progress_bar};

/// The default timeout for the next bytes from an admin port. It is longer than the node's own timeout.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The default timeout for connecting to a client port.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("named").args(["keyspace", "all_keyspaces"]).conflicts_with("user"))]
#[command(mut_arg("identity", |unused| unused.hide(true).env(None::<&str>)))]
pub(super) struct SaveArgs {
    /// The file or URL to write; must not exist
    #[arg(required_unless_present = "into", conflicts_with = "all_keyspaces")]
    file: Option<PathBuf>,
    /// Writes the backup into this directory, with a timestamped name such as backup-20261121T231500Z.snap
    #[arg(long = "out", alias = "into", value_name = "DIR", conflicts_with = "file")]
    into: Option<PathBuf>,
    /// Keeps only this many of the newest backups in the directory; older ones are removed once the new one is complete
    #[arg(long, value_name = "NUMBER", requires = "into", value_parser = clap::value_parser!(u32).range(1..))]
    keep: Option<u32>,
    /// Addresses of nodes, comma-separated: client addresses (listen.clients), or admin addresses (listen.http) with
    /// --keyspace or --all-keyspaces [default: SYNOD_CLIENT_ENDPOINTS or 127.0.0.1:2379; for admin addresses
    /// SYNOD_ENDPOINTS or 127.0.0.1:7480]
    #[arg(long, alias = "endpoint", value_name = "HOST:PORT", value_delimiter = ',')]
    endpoints: Vec<String>,
    /// Saves every keyspace that has a replica at one of the endpoints into DIR/NAME, through the admin port
    #[arg(long, requires = "into")]
    all_keyspaces: bool,
    /// With --all-keyspaces: exits with 1 if a placed keyspace has no replica at the endpoints, after saving the others
    #[arg(long, requires = "all_keyspaces", conflicts_with_all = ["file", "keyspace"])]
    require_all: bool,
    /// Saves this keyspace, through the admin port
    #[arg(long, value_name = "NAME")]
    keyspace: Option<String>,
    /// Timeout for each node [default: 5s to connect to a client port; 30s for the next bytes from an admin port]
    #[arg(long, value_parser = parse_duration)]
    timeout: Option<Duration>,
    #[command(flatten)]
    credentials: AdminCredentials,
    #[command(flatten)]
    trust: TlsOptions,
    #[command(flatten)]
    login: LoginOptions,
    #[command(flatten)]
    bucket: BucketFlags,
    #[command(flatten)]
    recipients: RecipientFlags,
}

/// A function that downloads a backup into the given file.
pub(super) type FetchBackup<'f> = dyn Fn(&Path) -> Result<BackupSummary> + 'f;

impl SaveArgs {
    /// Saves the backups, and prints a summary.
    pub(super) fn run(&self) -> Result<()> {
        self.trust.install();
        let recipients = &self.recipients.load()?;
        let fetch = |file: &Path| match &self.keyspace {
            Some(name) => self.save_via_admin_port(name, file, recipients),
            None => self.save_via_client_port(file, recipients),
        };
        let facts = match (&self.into, &self.file) {
            (Some(dir), _) if self.all_keyspaces => return self.save_all(dir, recipients),
            (Some(dir), _) => self.add_to(dir, &fetch)?.1,
            (None, Some(file)) => match bucket::parse_url(file)? {
                Some(url) => bucket::save(&url, &self.bucket, &fetch)?,
                None => fetch(file)?,
            },
            (None, None) => bail!("give a file, or a directory with --out"),
        };
        print_summary(&facts);
        Ok(())
    }

    /// Adds a backup to a directory, and removes the oldest ones beyond `--keep`.
    fn add_to(&self, dir: &Path, fetch: &FetchBackup<'_>) -> Result<(PathBuf, BackupSummary)> {
        if let Some(url) = bucket::parse_url(dir)? {
            return bucket::add_to(&url, &self.bucket, self.keep, fetch);
        }
        let backups = BackupDirectory::open(dir)?;
        let file = backups.next_path(OffsetDateTime::now_utc())?;
        let facts = fetch(&file)?;
        eprintln!("{} is saved", file.display());
        if let Some(keep) = self.keep {
            for old in backups.prune(keep as usize)? {
                eprintln!("{} is removed", old.display());
            }
        }
        Ok((file, facts))
    }

    fn save_via_client_port(&self, file: &Path, recipients: &Recipients) -> Result<BackupSummary> {
        self.login.install()?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .context("cannot start the runtime")?;
        let endpoints = self.endpoints_or(CLIENT_ENDPOINTS_VARIABLE, DEFAULT_CLIENT_ENDPOINT);
        if let Some(warning) = describe_ignored_variable(&self.endpoints, |name| endpoints_in(name).is_some()) {
            eprintln!("warning: {warning}");
        }

        let timeout = self.timeout.unwrap_or(CONNECT_TIMEOUT);
        try_endpoints(&endpoints, |endpoint| {
            let bar = progress_bar("{bar:24} {bytes} of about {total_bytes}, {bytes_per_sec}");
            let mut progress = |there, expected| {
                bar.set_length(expected);
                bar.set_position(there);
            };
            let saved = runtime.block_on(client_port::save(endpoint, timeout, file, recipients, &mut progress));
            bar.finish_and_clear();
            saved
        })
    }

    /// Returns `--endpoints`, or else the endpoints in the environment `variable`, or else `default`.
    fn endpoints_or(&self, variable: &str, default: &str) -> Vec<String> {
        if !self.endpoints.is_empty() {
            return self.endpoints.clone();
        }
        endpoints_in(variable).unwrap_or_else(|| vec![default.to_owned()])
    }

    fn admin_endpoints(&self) -> Vec<String> {
        self.endpoints_or(ENDPOINTS_VARIABLE, DEFAULT_ENDPOINT)
    }

    fn read_timeout(&self) -> Duration {
        self.timeout.unwrap_or(READ_TIMEOUT)
    }

    /// Saves a keyspace through the admin port. The backup is linearizable if any node can reach a quorum. Otherwise it
    /// is the local state of the first node that can serve the keyspace.
    fn save_via_admin_port(&self, name: &str, file: &Path, recipients: &Recipients) -> Result<BackupSummary> {
        if name != DEFAULT {
            check_name(name)?;
        }
        let nodes = self.admin_endpoints();
        let endpoints = nodes.iter().map(|node| in_keyspace(node, name));
        let endpoints = endpoints.collect::<Result<Vec<_>, _>>()?;
        let fetch = |page: &str| {
            try_endpoints(&endpoints, |endpoint| {
                backup::save_encrypted_from(file, recipients, |take| {
                    download(endpoint, page, &self.credentials, self.read_timeout(), take)
                })
            })
        };
        fetch(BACKUP_PATH).or_else(|reason| {
            let facts = fetch(&format!("{BACKUP_PATH}?serializable=true"))?;
            eprintln!(
                "warning: the backup of {name} may lack the newest writes, because no quorum has confirmed it: {reason:#}"
            );
            Ok(facts)
        })
    }

    /// Saves as many keyspaces as possible, and fails if any could not be saved.
    fn save_all(&self, dir: &Path, recipients: &Recipients) -> Result<()> {
        let is_local = bucket::parse_url(dir)?.is_none();
        if is_local {
            BackupDirectory::open(dir)?;
        }
        let (mut saved, mut failed) = (Vec::new(), Vec::new());
        let mut save = |name: &str| {
            let own = dir.join(name);
            let made = if is_local {
                std::fs::create_dir_all(&own)
            } else {
                Ok(())
            };
            let made = made.with_context(|| own.display().to_string());
            match made.and_then(|()| self.add_to(&own, &|file| self.save_via_admin_port(name, file, recipients))) {
                Ok((file, facts)) => saved.push((name.to_owned(), file, facts)),
                Err(reason) => {
                    eprintln!("{name} is NOT saved: {reason:#}");
                    failed.push(name.to_owned());
                }
            }
        };
        // Save `default` first, so that the list of keyspaces read next is at least as new as this backup.
        save(DEFAULT);
        let (keyspaces, responding) = self.other_keyspaces()?;
        let (remote, local): (Vec<_>, Vec<_>) = keyspaces.into_values().partition(|keyspace| keyspace.remote);
        let may_skip = remote.is_empty() || (!self.require_all && self.has_reached_all_regions(&responding));
        for keyspace in local {
            save(&keyspace.name);
        }
        for keyspace in remote {
            eprintln!(
                "WARNING: {} is NOT saved, because no endpoint that responds has a replica. Save it from {}",
                keyspace.name,
                describe_regions(regions_of(&keyspace))
            );
            // By default a keyspace outside the endpoints' regions is no failure: each region may have its own job.
            if !may_skip {
                failed.push(keyspace.name);
            }
        }
        print_saved(&saved);
        if failed.is_empty() {
            return Ok(());
        }
        Err(anyhow!(
            "not saved: {}. `synod keyspace list` shows their state; add more nodes to --endpoints if others serve them",
            failed.join(", ")
        ))
    }

    /// Returns whether a node has responded in the region of every endpoint. The region of a failed endpoint is unknown,
    /// so each must be accounted for by a member that is down in the region of a `responding` node.
    fn has_reached_all_regions(&self, responding: &[String]) -> bool {
        let failed = self.admin_endpoints().len() - responding.len();
        let fetch = |node: &String| {
            serde_json::from_str::<NodeStatus>(&get(node, "/v1/status", self.read_timeout()).ok()?).ok()
        };
        let down = responding.iter().filter_map(fetch).flat_map(|status| {
            let members = status.members.into_iter();
            members.filter(move |member| member.region == status.region && !member.connected)
        });
        failed == 0 || failed <= down.map(|member| member.node).collect::<BTreeSet<_>>().len()
    }

    /// Returns the keyspaces other than `default` that any node knows, except those that are deleted or being migrated
    /// from etcd. A keyspace is `remote` only if it is at every node that knows it. Also returns the nodes that responded.
    fn other_keyspaces(&self) -> Result<(BTreeMap<String, KeyspaceStatus>, Vec<String>)> {
        let mut responding = Vec::new();
        let (mut all, mut reasons, nodes) = (
            BTreeMap::<String, KeyspaceStatus>::new(),
            Vec::new(),
            self.admin_endpoints(),
        );
        for (node, _) in nodes.iter().map(|node| split_keyspace(node)) {
            let read =
                |text: String| serde_json::from_str::<Vec<KeyspaceStatus>>(&text).with_context(|| node.to_owned());
            match get(node, "/v1/keyspaces", self.read_timeout())
                .map_err(anyhow::Error::from)
                .and_then(read)
            {
                Ok(keyspaces) => {
                    responding.push(node.to_owned());
                    let keyspaces = keyspaces
                        .into_iter()
                        .filter(|one| one.deleted.is_none() && one.take_over.is_none());
                    for one in keyspaces {
                        if all.get(&one.name).is_none_or(|known| known.remote) {
                            all.insert(one.name.clone(), one);
                        }
                    }
                }
                Err(reason) => reasons.push(format!("{reason:#}")),
            }
        }
        if responding.is_empty() {
            bail!("cannot list the keyspaces: {}", reasons.join("; "));
        }
        // Each name becomes a directory name, so it must be valid.
        all.retain(|name, _| check_name(name).is_ok());
        Ok((all, responding))
    }
}

fn print_saved(saved: &[(String, PathBuf, BackupSummary)]) {
    if is_json() {
        let one = |(name, file, facts): &(String, PathBuf, BackupSummary)| {
            let mut one = summary_json(facts);
            (one["keyspace"], one["file"]) = (json!(name), json!(file.display().to_string()));
            one
        };
        return print_json(Vec::from_iter(saved.iter().map(one)));
    }
    for (name, _, facts) in saved {
        println!(
            "{name}: revision {}, {} keys, {} bytes",
            facts.revision, facts.keys, facts.bytes
        );
    }
}

/// Returns a warning if a backup through the client port comes from the default address, although the environment names
/// the admin ports of a cluster. `is_set` tells whether a variable has endpoints.
fn describe_ignored_variable(given: &[String], is_set: impl Fn(&str) -> bool) -> Option<String> {
    let is_default = given.is_empty() && !is_set(CLIENT_ENDPOINTS_VARIABLE);
    (is_default && is_set(ENDPOINTS_VARIABLE)).then(|| {
        format!(
            "saving from {DEFAULT_CLIENT_ENDPOINT}. To save the cluster in {ENDPOINTS_VARIABLE}, pass --keyspace \
             {DEFAULT}"
        )
    })
}

/// Saves from the first endpoint that works. Stops at an error that would recur with every endpoint.
fn try_endpoints(endpoints: &[impl AsRef<str>], save: impl Fn(&str) -> Result<BackupSummary>) -> Result<BackupSummary> {
    let mut reasons = Vec::new();
    for endpoint in endpoints {
        match save(endpoint.as_ref()) {
            Ok(facts) => return Ok(facts),
            Err(reason) if reason.downcast_ref().is_some_and(is_output_error) => return Err(reason),
            Err(reason) => reasons.push(format!("{reason:#}")),
        }
    }
    Err(anyhow!(reasons.join("; ")))
}

/// Returns whether the output file alone causes an error. A full disk does not count, because the required space
/// depends on the endpoint's estimate.
fn is_output_error(error: &BackupFileError) -> bool {
    use BackupFileError::{AlreadyExists, Io, StdoutUnsupported};
    matches!(error, AlreadyExists(_) | Io { .. } | StdoutUnsupported)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_of_the_output_file_is_reported_once_and_that_of_an_endpoint_for_each() {
        let directory = tempfile::tempdir().expect("a directory");
        let count = |file: &Path, words: &str| {
            let save = |_: &str| backup::save_from(file, |take| take(b"this is not a snapshot of any version"));
            let error = try_endpoints(&["a", "b"], save).expect_err("nothing valid to save");
            format!("{error:#}").matches(words).count()
        };
        assert_eq!(count(directory.path(), "exists already"), 1);
        assert_eq!(count(&directory.path().join("missing/new.snap"), "new.snap"), 1);
        assert_eq!(count(Path::new("-"), "standard output"), 1);
        assert_eq!(count(&directory.path().join("new.snap"), "new.snap"), 2);
    }

    #[test]
    fn ignored_admin_endpoints_cause_a_warning_only_if_the_default_address_is_used() {
        let describe = |given: &[String], set: &[&str]| describe_ignored_variable(given, |name| set.contains(&name));
        assert_eq!(
            describe(&[], &["SYNOD_ENDPOINTS"]).as_deref(),
            Some("saving from 127.0.0.1:2379. To save the cluster in SYNOD_ENDPOINTS, pass --keyspace default")
        );
        assert_eq!(describe(&[], &[]), None);
        assert_eq!(describe(&[], &["SYNOD_ENDPOINTS", "SYNOD_CLIENT_ENDPOINTS"]), None);
        assert_eq!(describe(&["db1:2379".to_owned()], &["SYNOD_ENDPOINTS"]), None);
    }
}
