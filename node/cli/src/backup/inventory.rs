//! Visits the archives of a cluster, and accounts for every keyspace that should be in one.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use archive::{ArchiveReader, BucketUrl, History, HistoryId, Lineage, LineageState, Timeline};
use clap::Args;
use storage::machine::Keyspaces;

use super::expected::{CoverageError, ExpectedHistory};
use super::live::{LiveCluster, is_same_archive};
use super::source::SourceArgs;

/// The keyspaces that a command is about.
#[derive(Debug, Args)]
pub(super) struct KeyspaceSelection {
    /// Only this keyspace
    pub(super) name: Option<String>,
    /// Leaves out this keyspace; may be repeated
    #[arg(long, value_name = "NAME", conflicts_with = "name")]
    skip: Vec<String>,
}

impl KeyspaceSelection {
    pub(super) fn contains(&self, name: &str) -> bool {
        self.name.as_ref().is_none_or(|wanted| wanted == name) && !self.skip.iter().any(|skipped| skipped == name)
    }

    /// Returns whether `error` fails the command. A keyspace that is selected by its name must be restorable.
    pub(super) fn is_failure(&self, error: &CoverageError) -> bool {
        self.name.is_some() || !error.is_intended()
    }
}

/// One archive and its histories.
pub(super) struct Archive {
    pub(super) reader: ArchiveReader,
    pub(super) all: Vec<History>,
    /// The histories that the options select.
    pub(super) selected: Vec<History>,
    /// The state of each cluster ID that a recovery has begun or replaced.
    pub(super) lineage: BTreeMap<u64, LineageState>,
}

/// A keyspace whose current history was not found.
pub(super) struct AbsentKeyspace {
    pub(super) name: String,
    pub(super) url: Option<String>,
    pub(super) reason: CoverageError,
}

pub(super) struct Inventory<'a> {
    source: &'a SourceArgs,
    live: &'a LiveCluster<'a>,
    selection: &'a KeyspaceSelection,
    /// The histories that have not been found yet.
    expected: Vec<ExpectedHistory>,
    visited: Vec<BucketUrl>,
    /// H15: the cluster IDs that were replaced or abandoned, possibly before all keyspaces had a base there.
    ended: Vec<u64>,
    /// Whether the options name the archive of the running cluster.
    is_live_archive: bool,
    has_match: bool,
    pub(super) absent: Vec<AbsentKeyspace>,
    failures: Vec<String>,
}

impl<'a> Inventory<'a> {
    /// Calls `visit` for the archive in the options, and then for each other URL at which a history is expected. An
    /// archive that fails does not keep the others from being visited.
    pub(super) fn take(
        source: &'a SourceArgs,
        live: &'a LiveCluster<'a>,
        selection: &'a KeyspaceSelection,
        mut visit: impl FnMut(&mut Inventory<'a>, &Archive) -> Result<()>,
    ) -> Result<Inventory<'a>> {
        let mut inventory = Inventory {
            source,
            live,
            selection,
            expected: Vec::new(),
            visited: Vec::new(),
            ended: Vec::new(),
            is_live_archive: false,
            has_match: false,
            absent: Vec::new(),
            failures: Vec::new(),
        };
        let main = source.main_url(live)?;
        if let Err(error) = inventory.expect_live(main.as_ref()) {
            inventory.fail(format!("{error:#}"));
        }
        if let Some(url) = main {
            inventory.visit_archive(url, source.open(live, None), &mut visit);
        }
        while let Some(url) = inventory.find_unvisited() {
            inventory.visit_archive(url.parse()?, source.open_own(live, &url), &mut visit);
        }
        for ExpectedHistory { url, id, .. } in std::mem::take(&mut inventory.expected) {
            inventory.add_absent(&id.keyspace, Some(url.clone()), CoverageError::Missing(url));
        }
        if !inventory.has_match && inventory.failures.is_empty() {
            // These errors say what the archive has instead.
            source.select(&source.open(live, None)?, selection.name.as_deref(), live.running())?;
            bail!("--skip leaves out every keyspace");
        }
        Ok(inventory)
    }

    /// Expects all keyspaces of the running cluster if `main` is its archive, and otherwise those that use `main`.
    fn expect_live(&mut self, main: Option<&BucketUrl>) -> Result<()> {
        let live = self.live;
        let is_main = |url: Option<&str>| main.is_none_or(|main| url.is_some_and(|url| is_same_archive(url, main)));
        if live.default.is_err() {
            return Ok(());
        }
        let served = live.served()?;
        self.is_live_archive = is_main(live.cluster_url());
        for keyspace in served {
            let (name, url) = (&keyspace.name, live.current_url(&keyspace.name));
            if !self.selection.contains(name) || !(self.is_live_archive || is_main(url.as_deref())) {
                continue;
            }
            match ExpectedHistory::fetch(live, keyspace) {
                Ok((history, _)) => self
                    .expected
                    .extend(self.source.matches(&history.id).then_some(history)),
                Err(reason) if self.source.may_select_current(live) => self.add_absent(name, url, reason),
                Err(_) => {}
            }
        }
        Ok(())
    }

    /// Expects the keyspaces in the catalogue of the history `default` at `url`.
    pub(super) fn expect_catalogue(&mut self, url: &BucketUrl, default: &HistoryId, keyspaces: &Keyspaces) {
        for entry in keyspaces.catalogue.values() {
            if entry.deleted.is_none() && self.selection.contains(&entry.name) {
                match ExpectedHistory::from_catalogue(entry, default, url) {
                    // A node that does not know the ID of its cluster yet may have reported the same history.
                    Ok(history) if self.expected.iter().any(|known| known.id == history.id) => {}
                    Ok(history) => self.expected.push(history),
                    Err(reason) => self.add_absent(&entry.name, None, reason),
                }
            }
        }
    }

    /// Returns whether only the archived catalogue can tell which keyspaces the cluster of `id` has. A running cluster
    /// says nothing about a copy of its archive.
    pub(super) fn needs_catalogue(&self, id: &HistoryId) -> bool {
        !(self.source.has_id() || self.ended.contains(&id.cluster_id) || (self.is_live_archive && self.live.owns(id)))
    }

    fn find_unvisited(&self) -> Option<String> {
        let mut urls = self.expected.iter().map(|history| &history.url);
        let found = urls.find(|url| !self.visited.iter().any(|visited| is_same_archive(url, visited)));
        found.cloned()
    }

    fn visit_archive(
        &mut self,
        url: BucketUrl,
        opened: Result<ArchiveReader>,
        visit: &mut impl FnMut(&mut Inventory<'a>, &Archive) -> Result<()>,
    ) {
        let visited = opened.and_then(|reader| {
            let all = reader.histories()?;
            let lineage = reader.block_on(Lineage::resolve(&all, self.live.running()))?;
            for (id, state) in &lineage {
                if matches!(state, LineageState::Replaced | LineageState::Abandoned) {
                    self.ended.push(*id);
                }
            }
            let mut selected = all.clone();
            selected.retain(|one| self.source.matches(one.id()) && self.selection.contains(&one.id().keyspace));
            self.has_match |= !selected.is_empty();
            visit(
                self,
                &Archive {
                    reader,
                    all,
                    selected,
                    lineage,
                },
            )
        });
        if let Err(error) = visited {
            self.fail(format!("{error:#}"));
            let unread = self.expected.extract_if(.., |one| is_same_archive(&one.url, &url));
            for history in unread.collect::<Vec<_>>() {
                let reason = CoverageError::Unreachable(format!("{url} cannot be read"));
                self.add_absent(&history.id.keyspace, Some(history.url), reason);
            }
        }
        self.visited.push(url);
    }

    /// Notes that the history `id` is at `url`. If it is expected there, returns what its listing lacks.
    pub(super) fn record_found(&mut self, url: &BucketUrl, id: &HistoryId, timeline: &Timeline) -> Option<String> {
        let index = self.expected.iter().position(|history| history.is(url, id))?;
        let error = self.expected.remove(index).check(timeline).err();
        let error = error.filter(|error| self.selection.is_failure(error))?;
        let problem = format!("{} {error}", id.keyspace);
        self.fail(problem.clone());
        Some(problem)
    }

    pub(super) fn add_absent(&mut self, name: &str, url: Option<String>, reason: CoverageError) {
        if self.selection.is_failure(&reason) {
            self.fail(format!("{name} {reason}"));
        }
        let name = name.to_owned();
        self.absent.push(AbsentKeyspace { name, url, reason });
    }

    pub(super) fn fail(&mut self, reason: String) {
        self.failures.push(reason);
    }

    /// Prints the keyspaces that are absent on purpose. The others are in the error of [`Inventory::finish`].
    pub(super) fn print_exempt(&self) {
        for AbsentKeyspace { name, reason, .. } in &self.absent {
            if !self.selection.is_failure(reason) {
                println!("{name} {reason}");
            }
        }
    }

    pub(super) fn finish(self) -> Result<()> {
        if !self.failures.is_empty() {
            bail!(self.failures.join("\n"));
        }
        Ok(())
    }
}
