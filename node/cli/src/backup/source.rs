//! Finds the archives, and the histories in them that a command is about.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use backup::{ArchiveReader, Bucket, BucketOptions, BucketUrl, History};
use clap::Args;
use settings::keyspace::DEFAULT;
use settings::shares_provider;

use super::live::{LiveCluster, is_same_archive};
use super::node_backup::{NodeBackup, hex};

const NO_URL: &str = "the cluster has no backup.url in its settings: pass the archive's URL with --url";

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
    /// The archive, such as s3://backups/synod [default: a keyspace's own URL in the running cluster, else backup.url
    /// in --settings or in the running cluster]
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

/// The URL of an archive, and how to reach it.
struct Location {
    url: String,
    flags: BucketFlags,
}

impl Location {
    fn open(&self) -> Result<ArchiveReader> {
        self.flags.open(&self.url.parse()?)
    }
}

impl SourceArgs {
    /// Opens the archive to which `keyspace` is archived now, or else the cluster's.
    pub(super) fn open(&self, live: &LiveCluster<'_>, keyspace: Option<&str>) -> Result<ArchiveReader> {
        let main = self.main_location(live)?;
        let own = keyspace.and_then(|name| self.own_locations(live, main.as_ref(), Some(name)).pop());
        own.or(main).context(NO_URL)?.open()
    }

    /// Calls `visit` with the matching histories of the cluster's archive, and then of each own URL. An archive that
    /// fails does not keep the others from being visited. Fails at the end if one did, or if no history matches.
    pub(super) fn for_each_archive(
        &self,
        live: &LiveCluster<'_>,
        keyspace: Option<&str>,
        mut visit: impl FnMut(&ArchiveReader, &[History]) -> Result<()>,
    ) -> Result<()> {
        let main = self.main_location(live)?;
        let own = self.own_locations(live, main.as_ref(), keyspace);
        if own.is_empty() {
            let reader = main.context(NO_URL)?.open()?;
            return visit(&reader, &self.select(&reader, keyspace)?);
        }
        let (mut failures, mut has_match) = (Vec::new(), false);
        let locations = main.iter().map(|main| (main, false));
        for (location, is_own) in locations.chain(own.iter().map(|own| (own, true))) {
            let visited = location.open().and_then(|reader| {
                let all = reader.histories()?;
                if is_own && all.is_empty() {
                    bail!(no_archive(&reader));
                }
                let histories = self.matching(&all, keyspace);
                has_match |= !histories.is_empty();
                visit(&reader, &histories)
            });
            failures.extend(visited.err().map(|error| format!("{error:#}")));
        }
        if !failures.is_empty() {
            bail!(failures.join("\n"));
        }
        if !has_match {
            bail!("no archive has a matching keyspace: `synod backup list` without options shows what there is");
        }
        Ok(())
    }

    /// Returns the archive in the options, the settings or the cluster's status, if there is one.
    fn main_location(&self, live: &LiveCluster<'_>) -> Result<Option<Location>> {
        let url = non_empty(self.url.as_ref());
        let read = self.settings.as_deref().map(NodeBackup::read).transpose()?;
        let mut found = read.unwrap_or_default();
        if url.is_none() && non_empty(found.url.as_ref()).is_none() {
            found = match &live.default {
                Ok(status) => status.clone(),
                Err(reason) => bail!("pass the archive's URL with --url, because no node responded: {reason:#}"),
            };
        }
        let configured = non_empty(found.url.as_ref());
        // The endpoint and region of one URL say nothing about another.
        if url.is_some() && configured.is_some() && url != configured {
            found = NodeBackup::default();
        }
        let flags = self.flags_or(found.endpoint, found.region);
        Ok(url.or(configured).map(|url| Location { url, flags }))
    }

    /// Returns the own URLs of the running cluster's keyspaces, or of one of them. There are none with `--url`, or
    /// with the settings of another cluster.
    fn own_locations(&self, live: &LiveCluster<'_>, main: Option<&Location>, keyspace: Option<&str>) -> Vec<Location> {
        let main_url = main.map(|main| main.url.as_str());
        if non_empty(self.url.as_ref()).is_some() || main_url != live.cluster_url() {
            return Vec::new();
        }
        let is_main = |url: &str| {
            let parsed = main_url.and_then(|main| main.parse::<BucketUrl>().ok());
            parsed.is_some_and(|main| is_same_archive(url, &main))
        };
        let names = live
            .placements
            .keys()
            .filter(|name| keyspace.is_none_or(|wanted| wanted == *name));
        let urls: BTreeMap<String, &String> = names.filter_map(|name| Some((live.own_url(name)?, name))).collect();
        let locate = |(url, name): (String, &String)| {
            let flags = match main.filter(|_| shares_provider(main_url, &url)) {
                Some(main) => main.flags.clone(),
                None => {
                    let (status, _) = NodeBackup::fetch(live.nodes, name).unwrap_or_default();
                    self.flags_or(status.endpoint, status.region)
                }
            };
            Location { url, flags }
        };
        urls.into_iter().filter(|(url, _)| !is_main(url)).map(locate).collect()
    }

    fn flags_or(&self, endpoint: Option<String>, region: Option<String>) -> BucketFlags {
        BucketFlags {
            bucket_endpoint: self.bucket.bucket_endpoint.clone().or(endpoint),
            bucket_region: self.bucket.bucket_region.clone().or(region),
        }
    }

    /// Returns the histories that match the options and `keyspace`. Fails if there is none.
    pub(super) fn select(&self, reader: &ArchiveReader, keyspace: Option<&str>) -> Result<Vec<History>> {
        let (all, url) = (reader.histories()?, reader.bucket().url());
        if all.is_empty() {
            bail!(no_archive(reader));
        }
        let selected = self.matching(&all, keyspace);
        if selected.is_empty() {
            let wanted = keyspace.map_or("keyspace".to_owned(), |name| format!("keyspace {name}"));
            bail!(
                "{url} has no matching {wanted}; a placed keyspace may have a URL of its own, or none. It has:{}",
                choices(reader, &all)?
            );
        }
        Ok(selected)
    }

    fn matching(&self, all: &[History], keyspace: Option<&str>) -> Vec<History> {
        let matches = |history: &&History| {
            let id = history.id();
            let is_cluster = |wanted: &String| *wanted == id.cluster || *wanted == hex(id.cluster_id);
            self.cluster.as_ref().is_none_or(is_cluster)
                && self.id.as_ref().is_none_or(|wanted| *wanted == hex(id.id))
                && keyspace.is_none_or(|wanted| wanted == id.keyspace)
        };
        all.iter().filter(matches).cloned().collect()
    }
}

fn no_archive(reader: &ArchiveReader) -> String {
    let url = reader.bucket().url();
    format!("there is no archive at {url}: check the URL, and `synod status` for failing uploads")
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
