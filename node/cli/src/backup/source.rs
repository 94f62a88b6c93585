//! Finds the archives, and the histories in them that a command is about.

use std::ffi::OsStr;
use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use archive::{ArchiveReader, BucketUrl, History, HistoryId, RunningCluster};
use clap::builder::{StringValueParser, TypedValueParser};
use clap::parser::ValueSource;
use clap::{Arg, Args, Command};
use settings::keyspace::DEFAULT;
use settings::shares_provider;

use super::lineage::{choices, retain_continued};
use super::live::{LiveCluster, is_same_archive};
use super::node_backup::{NodeBackup, hex};
use crate::bucket_flags::{BucketFlags, non_empty};

const NO_URL: &str = "the cluster has no backup.url in its settings: pass the archive's URL with --url";

/// The options that select an archive, and histories in it.
#[derive(Debug, Args)]
pub(super) struct SourceArgs {
    /// The archive, such as s3://backups/synod [default: a keyspace's own URL in the running cluster, else backup.url
    /// in --settings or in the running cluster]
    #[arg(long, value_name = "URL", env = "SYNOD_BACKUP_URL", hide_env_values = true, value_parser = UrlParser)]
    url: Option<UrlOption>,
    /// A node's settings, from which the table `backup` is read
    #[arg(long, value_name = "FILE", env = "SYNOD_SETTINGS")]
    settings: Option<PathBuf>,
    #[command(flatten)]
    pub(super) bucket: BucketFlags,
    /// Selects a cluster by its name or ID, if the archive has several
    #[arg(long, value_name = "CLUSTER")]
    cluster: Option<String>,
    /// Selects a keyspace by the ID that `list` shows, if its name was used more than once
    #[arg(long, value_name = "ID")]
    id: Option<String>,
}

/// The value of `--url` or of its environment variable.
#[derive(Clone, Debug)]
struct UrlOption {
    text: String,
    /// The variable is also a node's setting `backup.url`, so only the flag overrides a keyspace's own URL.
    is_flag: bool,
}

#[derive(Clone)]
struct UrlParser;

impl TypedValueParser for UrlParser {
    type Value = UrlOption;

    fn parse_ref(&self, command: &Command, arg: Option<&Arg>, value: &OsStr) -> Result<UrlOption, clap::Error> {
        self.parse_ref_(command, arg, value, ValueSource::CommandLine)
    }

    fn parse_ref_(
        &self,
        command: &Command,
        arg: Option<&Arg>,
        value: &OsStr,
        source: ValueSource,
    ) -> Result<UrlOption, clap::Error> {
        let text = StringValueParser::new().parse_ref(command, arg, value)?;
        let is_flag = source == ValueSource::CommandLine && !text.is_empty();
        Ok(UrlOption { text, is_flag })
    }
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
    /// Returns the options for the archive at `url`.
    pub(super) fn at(url: &str, bucket: BucketFlags, cluster: Option<String>) -> SourceArgs {
        let text = url.to_owned();
        SourceArgs {
            url: Some(UrlOption { text, is_flag: true }),
            settings: None,
            bucket,
            cluster,
            id: None,
        }
    }

    /// Opens the archive in `--url`, or else the one to which `keyspace` is archived now, or else the cluster's.
    pub(super) fn open(&self, live: &LiveCluster<'_>, keyspace: Option<&str>) -> Result<ArchiveReader> {
        let is_cluster_url = |main| live.cluster_url().is_some_and(|url| is_same_archive(url, &main));
        let is_flag = self.url.as_ref().is_some_and(|url| url.is_flag);
        if let Some(name) = keyspace.filter(|name| *name != DEFAULT && !is_flag)
            && self.main_url(live)?.is_none_or(is_cluster_url)
        {
            live.served().map(drop).context("pass the keyspace's URL with --url")?;
            if let Some(own) = live.own_url(name) {
                return self.open_own(live, &own);
            }
        }
        self.main_location(live)?.context(NO_URL)?.open()
    }

    /// Opens a keyspace's own URL, with the endpoint and region that the nodes use for it.
    pub(super) fn open_own(&self, live: &LiveCluster<'_>, url: &str) -> Result<ArchiveReader> {
        self.flags_for(live, url)?.open(&url.parse()?)
    }

    /// Returns the endpoint and region for another URL than the cluster's.
    pub(super) fn flags_for(&self, live: &LiveCluster<'_>, url: &str) -> Result<BucketFlags> {
        let main = self.main_location(live)?;
        if let Some(main) = main.filter(|main| shares_provider(Some(&main.url), url)) {
            return Ok(main.flags);
        }
        let mut flags = self.bucket.clone();
        if let Ok(cluster) = &live.default {
            // In a node's environment, these options describe the provider of `backup.url`.
            flags
                .bucket_endpoint
                .take_if(|given| Some(&*given) == cluster.endpoint.as_ref());
            flags
                .bucket_region
                .take_if(|given| Some(&*given) == cluster.region.as_ref());
        }
        let names = live.placements.keys();
        let mut names = names.filter(|name| live.own_url(name).as_deref() == Some(url));
        let status = names.find_map(|name| live.fetch_replicas(name).ok()?.most_current().backup.clone());
        let status = status.unwrap_or_default();
        Ok(flags.with_defaults(status.endpoint, status.region))
    }

    /// Returns the URL that [`SourceArgs::open`] uses without a keyspace, if there is one.
    pub(super) fn main_url(&self, live: &LiveCluster<'_>) -> Result<Option<BucketUrl>> {
        Ok(self.main_location(live)?.map(|main| main.url.parse()).transpose()?)
    }

    /// Returns the endpoint and the region of the archive at [`SourceArgs::main_url`].
    pub(super) fn main_provider(&self, live: &LiveCluster<'_>) -> (Option<String>, Option<String>) {
        let main = self.main_location(live).ok().flatten();
        main.map(|main| (main.flags.bucket_endpoint, main.flags.bucket_region))
            .unwrap_or_default()
    }

    /// Returns the archive in the options, the settings or the cluster's status, if there is one.
    fn main_location(&self, live: &LiveCluster<'_>) -> Result<Option<Location>> {
        let url = non_empty(self.url.as_ref().map(|url| &url.text));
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
        let flags = self.bucket.with_defaults(found.endpoint, found.region);
        Ok(url.or(configured).map(|url| Location { url, flags }))
    }

    /// Returns the histories that match the options and `keyspace`. Unless `--cluster` has an ID, these are only those
    /// that the cluster has continued after its recoveries (H15). Fails if there is none.
    pub(super) fn select(
        &self,
        reader: &ArchiveReader,
        keyspace: Option<&str>,
        running: Option<RunningCluster>,
    ) -> Result<Vec<History>> {
        let (all, url) = (reader.histories()?, reader.bucket().url());
        if all.is_empty() {
            bail!(no_archive(reader));
        }
        let mut selected = all.clone();
        selected.retain(|one| self.matches(one.id()) && keyspace.is_none_or(|wanted| wanted == one.id().keyspace));
        if selected.is_empty() {
            let wanted = keyspace.map_or("keyspace".to_owned(), |name| format!("keyspace {name}"));
            bail!(
                "{url} has no matching {wanted}; a placed keyspace may have a URL of its own, or none. It has:{}",
                choices(reader, &all)?
            );
        }
        if !self.has_cluster_id(selected[0].id()) {
            retain_continued(reader, &all, &mut selected, running)?;
        }
        Ok(selected)
    }

    /// Returns whether `--cluster` and `--id` allow this history.
    pub(super) fn matches(&self, id: &HistoryId) -> bool {
        let is_cluster = |wanted: &String| *wanted == id.cluster || *wanted == hex(id.cluster_id);
        self.cluster.as_ref().is_none_or(is_cluster) && self.id.as_ref().is_none_or(|wanted| *wanted == hex(id.id))
    }

    /// Returns whether `--cluster` selects this history's cluster by its ID.
    pub(super) fn has_cluster_id(&self, id: &HistoryId) -> bool {
        self.cluster == Some(hex(id.cluster_id))
    }

    /// Returns whether `--id` selects one history, which need not be a current one.
    pub(super) fn has_id(&self) -> bool {
        self.id.is_some()
    }

    /// Returns whether the options select the running cluster's keyspaces, whatever their IDs are.
    pub(super) fn may_select_current(&self, live: &LiveCluster<'_>) -> bool {
        let is_running = |wanted: &String| {
            live.fetch_replicas(DEFAULT).map_or(true, |replicas| {
                let status = replicas.most_current();
                let id = status.backup.as_ref().and_then(|backup| backup.history.as_ref());
                *wanted == status.cluster || Some(wanted) == id
            })
        };
        !self.has_id() && self.cluster.as_ref().is_none_or(is_running)
    }
}

fn no_archive(reader: &ArchiveReader) -> String {
    let url = reader.bucket().url();
    format!("there is no archive at {url}: check the URL, and `synod status` for failing uploads")
}
