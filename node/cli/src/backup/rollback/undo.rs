//! Keeps the state that a rollback replaces: in the keyspace's archive, or else in a backup file.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use archive::{Target, Timestamp};
use backup::BackupWriter;
use clap::Args;
use client::survey::placement::{NO_BACKUP, backup_of};
use serde_json::json;
use settings::recipients::Recipients;
use status::BackupStatus;

use super::RollbackArgs;
use super::consent::allow_after;
use super::keyspace::LiveKeyspace;
use super::plan::{RollbackPlan, match_live_history};
use crate::backup::command_line::PrintedCommand;
use crate::backup::live::{LiveCluster, is_same_archive};
use crate::backup::restore::rebuild;
use crate::encryption::RecipientFlags;
use crate::output::{print_step, print_step_with};
use crate::snapshot::files::save_keyspace;
use crate::work_directory::work_directory;

const NOT_ARCHIVED: &str =
    "the replaced state cannot be restored from the archive (--save-dir saves it to a file, and --no-undo gives it up)";
const NOT_SAVED: &str =
    "the replaced state cannot be saved (--save-dir chooses another directory, and --no-undo gives it up)";

#[derive(Debug, Args)]
pub(super) struct UndoArgs {
    /// Saves the replaced state to a file in this directory [default: the current one, if the keyspace has no archive]
    #[arg(long, value_name = "DIR", conflicts_with = "no_undo")]
    save_dir: Option<PathBuf>,
    #[command(flatten)]
    recipients: RecipientFlags,
    /// Rolls back without archiving or saving the replaced state
    #[arg(long)]
    no_undo: bool,
    /// How long to wait until the replaced state is archived
    #[arg(long, value_name = "DURATION", value_parser = settings::parse_duration, default_value = "2m")]
    archive_timeout: Duration,
}

/// The way back from one rollback.
pub(super) struct Undo<'a> {
    args: &'a RollbackArgs,
    plan: &'a RollbackPlan,
    /// The number of the rollback.
    number: u64,
    medium: Medium,
    /// The file that this process has saved, and its revision.
    saved: Option<(PathBuf, i64)>,
}

/// Where the replaced state is kept.
enum Medium {
    Nowhere,
    Archive,
    File(Recipients),
}

impl<'a> Undo<'a> {
    pub(super) fn choose(
        args: &'a RollbackArgs,
        plan: &'a RollbackPlan,
        keyspace: &LiveKeyspace<'_>,
        number: u64,
    ) -> Result<Undo<'a>> {
        // A new keyspace reports the node's archive until it has adopted its placement.
        let listed = args.admin.nodes().look_up(&args.name)?;
        let may_archive = listed.is_none_or(|listed| backup_of(&listed) != NO_BACKUP);
        let medium = if args.undo.no_undo {
            Medium::Nowhere
        } else if args.undo.save_dir.is_none() && may_archive && keyspace.read_status()?.backup.is_some() {
            Medium::Archive
        } else {
            Medium::File(args.undo.recipients.load()?)
        };
        Ok(Undo {
            args,
            plan,
            number,
            medium,
            saved: None,
        })
    }

    /// Checks that the state with `revision` can be kept.
    pub(super) fn check(&self, keyspace: &LiveKeyspace<'_>, revision: i64) -> Result<()> {
        match &self.medium {
            Medium::Nowhere => Ok(()),
            Medium::Archive => {
                let backup = self.await_archived(keyspace, revision)?;
                self.replay_archive(keyspace, &backup.url, revision)
                    .context(NOT_ARCHIVED)
            }
            Medium::File(recipients) => {
                let writer = BackupWriter::create(&self.new_path(), recipients);
                writer.map(drop).context(NOT_SAVED)
            }
        }
    }

    /// Returns once the state with `revision`, or a later one, is kept.
    pub(super) fn secure(&mut self, keyspace: &LiveKeyspace<'_>, revision: i64) -> Result<()> {
        match &self.medium {
            Medium::Nowhere => {}
            Medium::Archive => drop(self.await_archived(keyspace, revision)?),
            Medium::File(recipients) => {
                let (admin, name, file) = (&self.args.admin, &self.args.name, self.new_path());
                let endpoints = admin.nodes().endpoints_of(name)?.endpoints;
                let saved = save_keyspace(&endpoints, &admin.credentials, &file, recipients).context(NOT_SAVED)?;
                let text = format!("revision {} of {name} is saved as {}", saved.revision, file.display());
                print_step_with("saved", &text, json!({ "file": file.display().to_string() }));
                self.saved = Some((file, saved.revision));
            }
        }
        Ok(())
    }

    /// Says how to return to the state with the revision `replaced`, which is at `point` in an archive that reaches the
    /// revision `archived`.
    pub(super) fn report(
        &self,
        keyspace: &LiveKeyspace<'_>,
        replaced: i64,
        point: Target,
        archived: i64,
    ) -> Result<()> {
        match (&self.medium, &self.saved) {
            (Medium::Nowhere, _) => {}
            (Medium::Archive, _) => {
                let undo = self.command_for_archive(&self.await_archived(keyspace, archived)?, point);
                let text = format!("the replaced state is archived as revision {replaced}. To return to it: {undo}");
                print_step_with("archived", &text, json!({ "undo": undo.to_string() }));
            }
            // A concurrent command may have switched before this one has saved.
            (Medium::File(_), Some((file, revision))) if *revision <= replaced || !self.args.prefix.is_empty() => {
                if *revision < replaced {
                    eprintln!(
                        "warning: the file has revision {revision}, and lacks the writes up to revision {replaced} \
                         that arrived while it was saved"
                    );
                }
                let undo = self.command_for_file().with("--from", file.display());
                let undo = allow_after(undo, self.number);
                let text = format!("the replaced state is saved. To return to it: {undo}");
                print_step_with("undo", &text, json!({ "undo": undo.to_string() }));
            }
            (Medium::File(_), _) => {
                let files = self.path("*");
                print_step(
                    "info",
                    &format!("if an earlier run has saved a state, it is {}", files.display()),
                );
            }
        }
        Ok(())
    }

    /// Returns the path for a file that is saved now. A resumed rollback must not replace the file of an earlier run.
    fn new_path(&self) -> PathBuf {
        self.path(&Timestamp::now().to_string().replace(['-', ':'], ""))
    }

    fn path(&self, time: &str) -> PathBuf {
        let name = format!("{}-before-rollback-{}-{time}.snap", self.args.name, self.number);
        self.args.undo.save_dir.clone().unwrap_or_default().join(name)
    }

    fn await_archived(&self, keyspace: &LiveKeyspace<'_>, revision: i64) -> Result<BackupStatus> {
        let archived = keyspace.await_archived(revision, self.args.undo.archive_timeout);
        archived.context(NOT_ARCHIVED)
    }

    /// Rebuilds the current state from the keyspace's archive at `url`, which must reach `revision`. The nodes only
    /// know what they have uploaded, and not whether it is still intact.
    fn replay_archive(&self, keyspace: &LiveKeyspace<'_>, url: &str, revision: i64) -> Result<()> {
        let (args, live) = (self.args, LiveCluster::fetch(&self.args.admin.nodes));
        let reader = if self.is_source(url) {
            args.source.open(&live, Some(&args.name))?
        } else {
            args.source.open_own(&live, url)?
        };
        reader.bucket().wait_for_first_response();

        let mut histories = reader.histories()?.into_iter();
        let history = histories.find(match_live_history(args, keyspace)?);
        let history = history.with_context(|| format!("{url} has no archive of {}", args.name))?;
        let dir = work_directory(args.work_dir.as_deref())?;
        let rebuilt = rebuild(&reader, &history, Target::Latest, &dir.path().join("current.snap"))?;
        let reached = rebuilt.summary.revision;
        if reached < revision {
            bail!("{url} ends with revision {reached}, although revision {revision} was uploaded");
        }
        Ok(())
    }

    /// Returns whether the earlier state comes from the archive at `url`.
    fn is_source(&self, url: &str) -> bool {
        self.plan
            .url
            .as_ref()
            .is_some_and(|source| is_same_archive(url, source))
    }

    /// Returns this command without its earlier state. It deletes no keys of a prefix, as clients may have added some.
    fn command_without_state(&self) -> PrintedCommand {
        let command = self.plan.command.clone().with_target(Target::Latest);
        command
            .without(&["--id", "--cluster", "--from"])
            .without_flags(&["--other-store", "--delete-newer"])
    }

    fn command_for_file(&self) -> PrintedCommand {
        let command = self.command_without_state();
        command.without(&["--url", "--previous-url", "--previous-endpoint"])
    }

    fn command_for_archive(&self, backup: &BackupStatus, point: Target) -> PrintedCommand {
        let mut undo = self.command_without_state().with_target(point);
        if !self.is_source(&backup.url) {
            undo = undo
                .with("--url", &backup.url)
                .without(&["--bucket-endpoint", "--bucket-region"])
                .with_provider(backup.endpoint.as_deref(), backup.region.as_deref());
        }
        allow_after(undo, self.number)
    }
}
