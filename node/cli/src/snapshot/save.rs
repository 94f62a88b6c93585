//! `synod snapshot save`: backs up keyspaces. A client port gives access to its own keyspace, and the admin port to all
//! keyspaces.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use admin_api::BACKUP_PATH;
use anyhow::{Context, Result, bail};
use backup::{BackupDirectory, PruneSummary, STORE_HEADER, StoreId};
use clap::{ArgGroup, Args};
use client::admin_http::{self, AdminCredentials, in_keyspace};
use client::connection::{LoginOptions, TlsOptions};
use client::survey::placement::{allows, describe_regions, regions_of};
use serde_json::json;
use settings::keyspace::{DEFAULT, check_name};
use settings::recipients::Recipients;
use settings::{parse_duration, permissions};

use super::all_keyspaces::{check_region, list_keyspaces};
use super::download::{Destination, FetchBackup, Origin, SavedBackup, is_output_error, try_endpoints};
use super::source::{LoginSource, Source, choose_admin_ports, choose_source};
use super::{bucket, client_port};
use crate::backup_summary::{print_summary, summary_json};
use crate::bucket_flags::BucketFlags;
use crate::connection_flags::endpoints_in;
use crate::encryption::RecipientFlags;
use crate::output::{is_json, print_json, progress_bar};

/// The default timeout for the next bytes from a node. It is longer than the node's own timeout.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The default timeout for connecting to a client port.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("named").args(["keyspace", "all_keyspaces"]).conflicts_with_all(["user", "password"]))]
#[command(mut_arg("identity", |unused| unused.hide(true).env(None::<&str>).value_parser(reject_identity)))]
pub(super) struct SaveArgs {
    /// The file or URL to write; must not exist
    #[arg(required_unless_present = "into", conflicts_with = "all_keyspaces")]
    file: Option<PathBuf>,
    /// Writes the backup into this directory, named by its time and the ID of its store
    #[arg(long = "out", value_name = "DIR", conflicts_with = "file")]
    into: Option<PathBuf>,
    /// Keeps only this many of the store's newest backups in the directory; older ones are removed once the new one is
    /// complete
    #[arg(long, value_name = "NUMBER", requires = "into", value_parser = clap::value_parser!(u32).range(1..))]
    #[arg(conflicts_with = "file")]
    keep: Option<u32>,
    /// Addresses of nodes, comma-separated: client addresses (listen.clients), or admin addresses (listen.http) with
    /// --keyspace or --all-keyspaces [default: SYNOD_CLIENT_ENDPOINTS, SYNOD_ENDPOINTS unless --user is given,
    /// ETCDCTL_ENDPOINTS or 127.0.0.1:2379; for admin addresses SYNOD_ENDPOINTS or 127.0.0.1:7480]
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    endpoints: Vec<String>,
    /// Saves every keyspace into DIR/NAME, through the admin port. If one fails, the others are still saved
    #[arg(long, requires = "into")]
    all_keyspaces: bool,
    /// With --all-keyspaces: saves only the keyspaces that may be stored in this region, for one job per region
    #[arg(long, value_name = "REGION", requires = "all_keyspaces")]
    #[arg(conflicts_with_all = ["file", "keyspace"])]
    region: Option<String>,
    /// Saves this keyspace, through the admin port
    #[arg(long, value_name = "NAME")]
    keyspace: Option<String>,
    /// With --keyspace or --all-keyspaces: if no endpoint has a quorum, saves the state of the first one that responds,
    /// which may lack acknowledged writes
    #[arg(long, requires = "named", conflicts_with = "keep")]
    allow_stale: bool,
    /// Timeout for each node [default: 5s to connect to a client port; 30s for the next bytes]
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

impl SaveArgs {
    /// Saves the backups, and prints a summary.
    pub(super) fn run(&self) -> Result<()> {
        self.trust.install();
        let recipients = &self.recipients.load()?;
        let admin_ports = || choose_admin_ports(&self.endpoints, &endpoints_in);
        let source = match (&self.into, &self.keyspace) {
            (Some(dir), _) if self.all_keyspaces => return self.save_all(&admin_ports()?, dir, recipients),
            (_, Some(name)) => Source::AdminPorts(keyspace_endpoints(&admin_ports()?, name)?),
            (_, None) => choose_source(&self.endpoints, self.login_source(), &endpoints_in)?,
        };

        let fetch = |destination: &Destination| match &source {
            Source::AdminPorts(endpoints) => self.save_via_admin_port(endpoints, destination, recipients),
            Source::ClientPorts(endpoints) => self.save_via_client_port(endpoints, destination, recipients),
        };
        let saved = match (&self.into, &self.file) {
            (Some(dir), _) => self.add_to(dir, &fetch)?,
            (None, Some(file)) => match bucket::parse_url(file)? {
                Some(url) => bucket::save(&url, &self.bucket, &fetch)?,
                None => fetch(&Destination::File(file.clone()))?,
            },
            (None, None) => bail!("give a file, or a directory with --out"),
        };
        print_summary(&saved.summary);
        Ok(())
    }

    fn login_source(&self) -> LoginSource {
        if self.login.user.is_some() || self.login.password.is_some() {
            return LoginSource::Flag;
        }
        match std::env::var_os("ETCDCTL_USER") {
            Some(user) if !user.is_empty() => LoginSource::Variable,
            _ => LoginSource::None,
        }
    }

    /// Adds a backup to a directory, and removes the oldest ones of its store beyond `--keep`.
    fn add_to(&self, dir: &Path, fetch: &FetchBackup<'_>) -> Result<SavedBackup> {
        if let Some(url) = bucket::parse_url(dir)? {
            return bucket::add_to(&url, &self.bucket, self.keep, fetch);
        }
        let backups = BackupDirectory::open(dir)?;
        let saved = fetch(&Destination::Directory(backups.clone()))?;
        eprintln!("{} is saved", saved.file.display());
        for old in prune(&backups, saved.origin, self.keep)? {
            eprintln!("{} is removed", old.display());
        }
        Ok(saved)
    }

    fn save_via_client_port(
        &self,
        endpoints: &[String],
        destination: &Destination,
        recipients: &Recipients,
    ) -> Result<SavedBackup> {
        self.login.install()?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .context("cannot start the runtime")?;

        let timeout = self.timeout.unwrap_or(CONNECT_TIMEOUT);
        try_endpoints(endpoints, destination, recipients, |endpoint, download| {
            let bar = progress_bar("{bar:24} {bytes} of about {total_bytes}, {bytes_per_sec}");
            let mut progress = |there, expected| {
                bar.set_length(expected);
                bar.set_position(there);
            };
            let receive = client_port::receive(endpoint, timeout, self.read_timeout(), download, &mut progress);
            let received = runtime.block_on(receive);
            bar.finish_and_clear();
            received
        })
    }

    fn read_timeout(&self) -> Duration {
        self.timeout.unwrap_or(READ_TIMEOUT)
    }

    /// Saves from the first endpoint that has a quorum, or with `--allow-stale` from the first one that responds.
    fn save_via_admin_port(
        &self,
        endpoints: &[String],
        destination: &Destination,
        recipients: &Recipients,
    ) -> Result<SavedBackup> {
        let fetch = |path: &str, origin: fn(Option<StoreId>) -> Origin| {
            try_endpoints(endpoints, destination, recipients, |endpoint, download| {
                admin_http::download(
                    endpoint,
                    path,
                    &self.credentials,
                    self.read_timeout(),
                    |headers, bytes| {
                        let store = headers
                            .get(STORE_HEADER)
                            .and_then(|store| StoreId::parse(store.to_str().ok()?));
                        Ok(download.writer(origin(store))?.write(bytes)?)
                    },
                )
            })
        };
        match fetch(BACKUP_PATH, Origin::Current) {
            Err(reason) if self.allow_stale && !is_output_error(&reason) => {
                let saved = fetch(&format!("{BACKUP_PATH}?serializable=true"), |_| Origin::Stale)?;
                eprintln!(
                    "warning: the copy from {} may lack the newest writes, because no quorum has confirmed it",
                    saved.endpoint
                );
                Ok(saved)
            }
            saved => saved,
        }
    }

    /// Saves as many keyspaces as possible, and fails if any could not be saved.
    fn save_all(&self, nodes: &[String], dir: &Path, recipients: &Recipients) -> Result<()> {
        let is_local = bucket::parse_url(dir)?.is_none();
        if is_local {
            BackupDirectory::open(dir)?;
        }
        if let Some(region) = &self.region {
            check_region(region, nodes, self.read_timeout())?;
        }
        let save = |name: &str| {
            let (own, endpoints) = (dir.join(name), keyspace_endpoints(nodes, name)?);
            let is_new = is_local && !own.exists();
            if is_new {
                permissions::create_directories(&own).with_context(|| own.display().to_string())?;
            }
            let saved = self.add_to(&own, &|into| self.save_via_admin_port(&endpoints, into, recipients));
            if is_new && saved.is_err() {
                // An empty directory would suggest a backup. One with content stays.
                let _ = std::fs::remove_dir(&own);
            }
            saved
        };
        let attempt = |name: &str| {
            let saved = save(name).inspect_err(|reason| eprintln!("warning: {name} is NOT saved: {reason:#}"));
            (name.to_owned(), saved.ok())
        };

        // `default` has the catalogue. The node that has sent a current backup of it therefore knows every keyspace.
        let mut results = vec![attempt(DEFAULT)];
        let listing = match &results[0].1 {
            Some(saved) if saved.origin != Origin::Stale => vec![saved.endpoint.clone()],
            _ => nodes.to_vec(),
        };
        for keyspace in list_keyspaces(&listing, self.read_timeout())? {
            let (name, regions) = (&keyspace.name, regions_of(&keyspace));
            let place = describe_regions(regions);
            if (self.region.as_ref()).is_some_and(|region| !allows(regions, region)) {
                eprintln!("note: {name} is outside --region: it is placed on {place}");
                continue;
            }
            let result = attempt(name);
            if result.1.is_none() && !regions.is_empty() {
                eprintln!(
                    "note: {name} is on {place}: --endpoints needs one of them, or use --region for a job per region"
                );
            }
            results.push(result);
        }

        let saved = results
            .iter()
            .filter_map(|(name, saved)| Some((name.as_str(), saved.as_ref()?)));
        print_saved(saved);
        let failed = results.iter().filter(|(_, saved)| saved.is_none());
        let failed = Vec::from_iter(failed.map(|(name, _)| name.as_str())).join(", ");
        if !failed.is_empty() {
            bail!("not saved: {failed}. `synod keyspace list` shows their state");
        }
        Ok(())
    }
}

/// Whoever passes a private key expects encryption, which it does not provide.
fn reject_identity(_: &str) -> Result<OsString, &'static str> {
    Err("a private key encrypts nothing: pass its public key with --recipient")
}

/// Removes the oldest backups beyond `keep` of the store from which a backup was just saved, and returns them.
pub(super) fn prune(backups: &BackupDirectory, saved: Origin, keep: Option<u32>) -> Result<Vec<PathBuf>> {
    let Some(keep) = keep else {
        return Ok(Vec::new());
    };
    let Origin::Current(Some(store)) = saved else {
        eprintln!("note: no backup is removed, because the node has not identified its store");
        return Ok(Vec::new());
    };
    let PruneSummary { removed, others } = backups.prune(store, keep as usize)?;
    if others > 0 {
        eprintln!("note: --keep ignores the backups that may be of another store than {store} ({others})");
    }
    Ok(removed)
}

/// Returns the admin endpoints of a keyspace on these nodes.
fn keyspace_endpoints(nodes: &[String], name: &str) -> Result<Vec<String>> {
    if name != DEFAULT {
        check_name(name)?;
    }
    nodes.iter().map(|node| Ok(in_keyspace(node, name)?)).collect()
}

fn print_saved<'s>(saved: impl Iterator<Item = (&'s str, &'s SavedBackup)>) {
    if is_json() {
        let one = |(name, saved): (&str, &SavedBackup)| {
            let mut one = summary_json(&saved.summary);
            (one["keyspace"], one["file"]) = (json!(name), json!(saved.file.display().to_string()));
            one
        };
        return print_json(Vec::from_iter(saved.map(one)));
    }
    for (name, SavedBackup { summary, .. }) in saved {
        println!(
            "{name}: revision {}, {} keys, {} bytes",
            summary.revision, summary.keys, summary.bytes
        );
    }
}
