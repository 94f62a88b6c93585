//! Reports the keyspaces that `synod backup restore --all` leaves out, each with the command that restores it.

use anyhow::{Context, Result, ensure};
use archive::{ArchiveReader, History, HistoryId, Lineage, LineageState, RestoreError, Target, Timestamp};
use paxos::Slot;
use settings::keyspace::DEFAULT;
use settings::shares_provider;
use storage::machine::{Keyspace, Keyspaces, PlacementBackup};

use super::command_line::PrintedCommand;
use super::live::{LiveCluster, is_same_archive};
use super::node_backup::hex;
use super::point::target_at_end;
use super::restore::RestoreArgs;
use crate::output::print_step;

/// The keyspaces that one run leaves out.
pub(super) struct Omissions<'a> {
    args: &'a RestoreArgs,
    live: &'a LiveCluster<'a>,
    command: &'a PrintedCommand,
    failures: Vec<String>,
}

impl<'a> Omissions<'a> {
    /// `command` is the one that restores all keyspaces.
    pub(super) fn new(args: &'a RestoreArgs, live: &'a LiveCluster<'a>, command: &'a PrintedCommand) -> Omissions<'a> {
        Omissions {
            args,
            live,
            command,
            failures: Vec::new(),
        }
    }

    /// Names the archived keyspaces that the cluster did not serve at `time`, when it had this catalogue. Fails if
    /// `--skip` names an unknown one.
    pub(super) fn report_unserved(
        &self,
        reader: &ArchiveReader,
        histories: &[History],
        catalogue: &Keyspaces,
        time: Timestamp,
    ) -> Result<()> {
        // A misspelt name would restore the keyspace that was to be left out.
        for name in &self.args.skip {
            let is_archived = histories.iter().any(|history| history.id().keyspace == *name);
            ensure!(
                is_archived || catalogue.catalogue.contains_key(name),
                "--skip {name} names no keyspace of the archived cluster: see `synod backup list`"
            );
        }
        for history in histories.iter().filter(|history| history.id().keyspace != DEFAULT) {
            let id = history.id();
            let (name, entry) = (&id.keyspace, catalogue.catalogue.get(&id.keyspace));
            let reason = match entry.filter(|entry| entry.id == id.id) {
                Some(entry) if entry.deleted.is_none() => continue,
                Some(_) => "it was deleted".to_owned(),
                None => format!("it was purged earlier or created later than {time}"),
            };
            let is_taken = entry.is_some_and(|entry| entry.deleted.is_none());
            let destination = if is_taken {
                format!("restored-{}", hex(id.id))
            } else {
                name.clone()
            };
            // `--previous-url` needs an explicit point.
            let target = if self.command.has("--previous-url") {
                let last = reader.block_on(history.recent_timeline())?.archived_ranges().pop();
                Target::Slot(last.map_or(Slot::ZERO, |window| window.last_slot))
            } else {
                Target::Latest
            };
            let command = self
                .command_for(id, &destination)
                .with_target(target)
                .starting_with(&[name]);
            let text = format!("{name} is left out, because {reason}. To restore it: {command}");
            print_step("info", &text);
        }
        Ok(())
    }

    /// Returns whether a keyspace was not archived to the URL of `default`, and if so, says how to restore it. An earlier
    /// archive of it at that URL is outdated. Its data is not read, because this machine may be outside its regions.
    pub(super) fn report_if_elsewhere(&mut self, entry: &Keyspace, default: &History) -> bool {
        let (name, url) = (&entry.name, default.bucket().url());
        match entry.placement.as_ref().map(|placed| &placed.rule.backup) {
            None | Some(PlacementBackup::Cluster) => return false,
            Some(PlacementBackup::Url(own)) if is_same_archive(own, url) => return false,
            Some(PlacementBackup::Url(own)) => self.report_own_url(entry, own, default),
            Some(PlacementBackup::None) => {
                let text = format!(
                    "{name} IS LEFT OUT, because it was not archived. It needs a snapshot: see `synod snapshot restore --help`"
                );
                print_step("warning", &text);
            }
        }
        true
    }

    fn report_own_url(&mut self, entry: &Keyspace, own: &str, default: &History) {
        let (name, is_into_cluster) = (&entry.name, self.args.to.is_none());
        if is_into_cluster && self.args.is_served(name) {
            return print_step(
                "info",
                &format!("{name} has a backup URL of its own, and already exists in the cluster"),
            );
        }
        // After a recovery or a fork, the URL has several histories of this keyspace.
        let id = HistoryId {
            keyspace: name.clone(),
            id: entry.id,
            ..default.id().clone()
        };
        let mut command = self
            .command_for(&id, name)
            .without(&["--url"])
            .starting_with(&[name, "--url", own]);
        if shares_provider(Some(&default.bucket().url().to_string()), own) {
            let (endpoint, region) = self.args.source.main_provider(self.live);
            command = command.with_provider(endpoint.as_deref(), region.as_deref());
        } else {
            command = command.without(&["--bucket-endpoint", "--bucket-region"]);
        }
        match self.find_target(&id, own) {
            Ok(target) => {
                command = command.with_target(target);
                self.failures
                    .extend(is_into_cluster.then(|| format!("{name} still needs: {command}")));
            }
            Err(reason) => self
                .failures
                .push(format!("{name} cannot be restored from {own}: {reason:#}")),
        }
        let text = format!(
            "{name} IS LEFT OUT, because it has a backup URL of its own. Restore it from one of its regions: {command}"
        );
        print_step("warning", &text);
    }

    /// Lists a keyspace's own archive, and returns the point to restore from it.
    fn find_target(&self, id: &HistoryId, own: &str) -> Result<Target> {
        let (reader, target) = (self.args.source.open_own(self.live, own)?, self.args.target());
        let histories = reader.histories()?;
        let history = histories.iter().find(|history| history.id() == id);
        let history = history.context("it is not in that archive")?;
        // H15: the printed command would select another history, in which the same slot can have other writes.
        let states = reader.block_on(Lineage::resolve(&histories, self.live.running()))?;
        let state = states.get(&id.cluster_id);
        ensure!(
            self.args.source.has_cluster_id(id) || state.is_none_or(|state| *state == LineageState::Continued),
            "a recovery may have replaced this history there. To use it anyway, add --cluster {}",
            hex(id.cluster_id)
        );
        match reader.check_target(history, target) {
            Err(RestoreError::AfterEnd { end, last_slot, .. }) => Ok(target_at_end(&id.keyspace, end, last_slot)),
            // The keyspace's previous URL may have that point.
            Ok(()) | Err(RestoreError::BeforeStart { .. } | RestoreError::Gap { .. }) => Ok(target),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the command that restores one keyspace as `destination`, without the archived name.
    fn command_for(&self, id: &HistoryId, destination: &str) -> PrintedCommand {
        let mut command = self.command.clone().without_flags(&["--all"]).without(&["--skip"]);
        // A cluster's ID waives the check for a fork, so only the user may add it.
        if !self.args.source.has_cluster_id(id) {
            command = command.without(&["--cluster"]);
        }
        let command = match &self.args.to {
            Some(dir) => command.with("--out", dir.join(format!("{destination}.snap")).display()),
            None => command.with("--keyspace", destination),
        };
        command.with("--id", hex(id.id))
    }

    /// Fails if an archived keyspace is out of reach, or is still missing from the cluster.
    pub(super) fn into_result(self) -> Result<()> {
        let failures = self.failures.join("\n");
        ensure!(
            failures.is_empty(),
            "not every keyspace is restored (--skip NAME accepts that):\n{failures}"
        );
        Ok(())
    }
}
