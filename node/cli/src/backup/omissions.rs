//! Reports the keyspaces that `synod backup restore --all` leaves out, each with the command that restores it.

use anyhow::{Context, Result, bail, ensure};
use archive::{BucketUrl, History, Target, Timestamp};
use settings::keyspace::DEFAULT;
use settings::shares_provider;
use storage::machine::{Keyspace, Keyspaces, PlacementBackup};

use super::command_line::PrintedCommand;
use super::live::{LiveCluster, is_same_archive};
use super::node_backup::hex;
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

    /// Names the archived keyspaces that the cluster did not serve at `time`, when it had this catalogue.
    pub(super) fn report_unserved(&self, histories: &[History], catalogue: &Keyspaces, time: Timestamp) {
        for id in histories.iter().map(History::id).filter(|id| id.keyspace != DEFAULT) {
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
            let command = self
                .command_for(id.id, &destination)
                .with_target(Target::Latest)
                .starting_with(&[name]);
            let text = format!("{name} is left out, because {reason}. To restore it: {command}");
            print_step("info", &text);
        }
    }

    /// Returns whether a keyspace was not archived to `url`, and if so, says how to restore it. An earlier archive of it
    /// at `url` is outdated. Its data is not read, because this machine may be outside its regions.
    pub(super) fn report_if_elsewhere(&mut self, entry: &Keyspace, url: &BucketUrl) -> bool {
        let name = &entry.name;
        match entry.placement.as_ref().map(|placed| &placed.rule.backup) {
            None | Some(PlacementBackup::Cluster) => return false,
            Some(PlacementBackup::Url(own)) if is_same_archive(own, url) => return false,
            Some(PlacementBackup::Url(own)) => self.report_own_url(entry, own, url),
            Some(PlacementBackup::None) => {
                let text = format!(
                    "{name} IS LEFT OUT, because it was not archived. It needs a snapshot: see `synod snapshot restore --help`"
                );
                print_step("warning", &text);
            }
        }
        true
    }

    fn report_own_url(&mut self, entry: &Keyspace, own: &str, url: &BucketUrl) {
        let (name, is_into_cluster) = (&entry.name, self.args.to.is_none());
        if is_into_cluster && self.args.is_served(name) {
            return print_step(
                "info",
                &format!("{name} has a backup URL of its own, and already exists in the cluster"),
            );
        }
        let mut command = self
            .command_for(entry.id, name)
            .without(&["--url"])
            .starting_with(&[name, "--url", own]);
        if shares_provider(Some(&url.to_string()), own) {
            let (endpoint, region) = self.args.source.main_provider(self.live);
            command = command.with_provider(endpoint.as_deref(), region.as_deref());
        } else {
            command = command.without(&["--bucket-endpoint", "--bucket-region"]);
        }
        match self.find_target(entry, own) {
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
    fn find_target(&self, entry: &Keyspace, own: &str) -> Result<Target> {
        let reader = self.args.source.open_own(self.live, own)?;
        let history = reader
            .histories()?
            .into_iter()
            .find(|history| history.id().id == entry.id);
        let history = history.context("it is not in that archive")?;
        let timeline = reader.block_on(history.recent_timeline())?;
        match (timeline.windows().pop(), self.args.target()) {
            (None, _) => bail!("it has no base snapshot"),
            // An idle keyspace uploads nothing, but it may get writes before the command is run.
            (Some(last), Target::Time(time)) if last.to.time < time && timeline.first_detached().is_none() => {
                Ok(Target::Slot(last.to.slot))
            }
            (_, target) => Ok(target),
        }
    }

    /// Returns the command that restores one keyspace as `destination`, without the archived name.
    fn command_for(&self, id: u64, destination: &str) -> PrintedCommand {
        let command = self
            .command
            .clone()
            .without_flags(&["--all"])
            .without(&["--skip", "--cluster"]);
        let command = match &self.args.to {
            Some(dir) => command.with("--to", dir.join(format!("{destination}.snap")).display()),
            None => command.with("--keyspace", destination),
        };
        command.with("--id", hex(id))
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
