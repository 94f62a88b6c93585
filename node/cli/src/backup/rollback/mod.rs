//! `synod backup rollback`: returns a running keyspace to a point in its archive.
//!
//! The keyspace keeps its log, and with it all settings and its archive. The log also stores the progress, so the
//! command has no state of its own.

mod keyspace;
mod plan;

use std::io::IsTerminal;
use std::path::PathBuf;
use std::time::Duration;

use admin_api::rollback::RollbackStatus;
use anyhow::{Context, Result, bail};
use archive::Target;
use base::format::pluralize;
use clap::{ArgGroup, Args};
use paxos::Slot;
use serde_json::json;
use status::BackupStatus;
use storage::machine::{RollbackPhase, RollbackProgress, RollbackStep};

use self::keyspace::LiveKeyspace;
use self::plan::RollbackPlan;
use super::live::is_same_archive;
use super::point::PointArgs;
use super::source::SourceArgs;
use crate::keyspace_client::AdminTarget;
use crate::output::{print_step, print_step_with};

const NO_UNDO: &str = "the replaced state cannot be restored (--no-undo accepts that)";

#[derive(Debug, Args)]
#[command(
    group = ArgGroup::new("point").args(["at", "revision", "slot", "latest", "abort"]).required(true),
    after_help = "\
The state is rebuilt and verified on this machine, and copied to the replicas while they keep serving clients. Then all \
keys and leases switch at once. The revision is raised and compacted, so that watchers read again. Users, roles and all \
settings of the keyspace stay as they are now. The replaced state stays in the archive. If the command is interrupted, \
repeat it.

With -o json, each step is one line of JSON.

Examples:
  synod backup rollback orders --at '10 minutes ago' --dry-run
  synod backup rollback orders --revision 4711 --yes"
)]
pub(super) struct RollbackArgs {
    /// The keyspace
    name: String,
    #[command(flatten)]
    point: PointArgs,
    /// Discards the copy that an interrupted rollback has left on the replicas
    #[arg(long, conflicts_with = "dry_run")]
    abort: bool,
    /// Rebuilds and checks the state, but changes nothing
    #[arg(long)]
    dry_run: bool,
    /// Does not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    /// Rolls back even if the replaced state cannot be archived
    #[arg(long)]
    no_undo: bool,
    /// How long to wait until the replaced state is archived
    #[arg(long, value_name = "DURATION", value_parser = settings::parse_duration, default_value = "2m")]
    archive_timeout: Duration,
    /// The directory for the rebuilt state [default: TMPDIR]
    #[arg(long, value_name = "DIR")]
    work_dir: Option<PathBuf>,
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    admin: AdminTarget,
}

impl RollbackArgs {
    pub(super) fn run(&self) -> Result<()> {
        let name = &self.name;
        if !(self.yes || self.dry_run || self.abort || std::io::stdin().is_terminal()) {
            bail!("a rollback discards all later writes to {name}: confirm that with --yes, or try it with --dry-run");
        }
        let mut keyspace = LiveKeyspace::open(name, &self.admin)?;
        // This checks the token and the quorum before the long part.
        let found = keyspace.read_rollback()?;
        if self.abort {
            return self.abort(&mut keyspace, &found.progress);
        }
        let plan = RollbackPlan::build(self, &keyspace).context("nothing is changed")?;
        let RollbackStatus { mut progress, revision } = keyspace.read_rollback()?;
        let is_unchanged = progress.outcome.is_some_and(|outcome| outcome.revision == revision);
        let is_resumed = progress.source == plan.source && (progress.phase != RollbackPhase::Closed || is_unchanged);
        let has_switched = is_resumed && progress.outcome.is_some();
        if has_switched {
            let text =
                format!("an earlier run has already switched {name} to this state; the writes since then are kept");
            print_step("info", &text);
        } else {
            self.print_plan(&plan, revision);
            if !is_resumed {
                plan.check_capacity(&keyspace, false).context("nothing is changed")?;
            }
            if let Some(backup) = self.await_undoable(&keyspace, revision).context("nothing is changed")? {
                let checked = plan.check_undo(self, &keyspace, &backup.url, revision);
                checked.context(NO_UNDO).context("nothing is changed")?;
            }
        }
        if self.dry_run {
            let command = plan.command.without_flags(&["--dry-run"]);
            print_step(
                "dry_run",
                &format!("dry run: nothing is changed. To roll back: {command}"),
            );
            return Ok(());
        }
        if has_switched {
            // The switch may have happened in an entry that is archived only together with a later command.
            keyspace.send((progress.number, progress.source), RollbackStep::Commit { pages: 0 })?;
        } else {
            self.confirm()?;
            eprintln!("if this is interrupted, resume it with: {}", plan.command);
            let number = progress.number + u64::from(!is_resumed);
            let switched = self.switch(&mut keyspace, &plan, number);
            progress =
                switched.with_context(|| format!("the rollback is unfinished (to resume it: {})", plan.command))?;
        }
        self.finish(&mut keyspace, &plan, &progress)
    }

    fn print_plan(&self, plan: &RollbackPlan, current: i64) {
        let (name, leases) = (&self.name, plan.steps.inventory.leases);
        // For other targets, the archive may only know the time of a much earlier state.
        let time = self.point.at.map(|_| plan.restored.time);
        let dated = time.map(|time| format!(" of {time}")).unwrap_or_default();
        let (revision, keys) = (plan.restored.summary.revision, plan.restored.summary.keys);
        let text = format!(
            "{name} is at revision {current}, and returns to revision {revision}{dated}, with {} and {}.\n\
             All later writes are discarded. Users, roles and settings stay as they are now.",
            pluralize(keys, "key"),
            pluralize(leases, "lease")
        );
        let fields = json!({
            "current_revision": current, "target_revision": revision, "time": time, "keys": keys, "leases": leases,
        });
        print_step_with("plan", &text, fields);
        if leases > 0 {
            eprintln!(
                "warning: locks and elections return to their earlier state without notice. Afterwards, restart the \
                 clients that use them, or revoke their leases"
            );
        }
    }

    fn confirm(&self) -> Result<()> {
        if self.yes {
            return Ok(());
        }
        eprint!("Roll {} back? [y/N] ", self.name);
        let mut answer = String::new();
        std::io::stdin().read_line(&mut answer)?;
        if !["y", "yes"].contains(&answer.trim().to_lowercase().as_str()) {
            bail!("nothing is changed, because the rollback was not confirmed");
        }
        Ok(())
    }

    /// Waits until the state with `revision` can be restored, unless the options waive that.
    fn await_undoable(&self, keyspace: &LiveKeyspace<'_>, revision: i64) -> Result<Option<BackupStatus>> {
        let archived = (!self.no_undo).then(|| keyspace.await_archived(revision, self.archive_timeout));
        archived.transpose().context(NO_UNDO)
    }

    /// Stages the state as the rollback with this number, and commits it.
    fn switch(&self, keyspace: &mut LiveKeyspace<'_>, plan: &RollbackPlan, number: u64) -> Result<RollbackProgress> {
        let id = (number, plan.source);
        let progress = keyspace.send(id, RollbackStep::Begin { floor: plan.floor })?;
        print_step("staging", "copying the state to the replicas");
        let pages = keyspace.stage(&progress, &plan.steps)?;
        // Archiving may have begun to fail meanwhile.
        let revision = keyspace.read_rollback()?.revision;
        self.await_undoable(keyspace, revision)?;
        if progress.phase == RollbackPhase::Staging {
            plan.check_capacity(keyspace, true)?;
        }
        print_step("switching", "switching to it");
        keyspace.send(id, RollbackStep::Commit { pages })
    }

    /// Reports the result. The rollback is closed only after that, so that a repeated command does not switch again.
    fn finish(&self, keyspace: &mut LiveKeyspace<'_>, plan: &RollbackPlan, progress: &RollbackProgress) -> Result<()> {
        let outcome = progress
            .outcome
            .context("nothing is changed, because the rollback was aborted meanwhile")?;
        let (name, replaced) = (&self.name, outcome.replaced_revision);
        let text = format!(
            "{name} is rolled back, and continues at revision {}: {} {} restored, and {} deleted",
            outcome.revision,
            pluralize(outcome.restored_keys, "key"),
            if outcome.restored_keys == 1 { "is" } else { "are" },
            outcome.deleted_keys
        );
        print_step_with("switched", &text, json!(outcome));
        let unfinished = || {
            format!(
                "{name} is rolled back, but the command is unfinished (to resume it: {})",
                plan.command
            )
        };
        if let Some(backup) = self
            .await_undoable(keyspace, outcome.revision)
            .with_context(unfinished)?
        {
            let mut undo = plan
                .command
                .clone()
                .without(&["--id", "--cluster"])
                .with_target(Target::Slot(Slot(outcome.replaced_slot)));
            if !is_same_archive(&backup.url, &plan.url) {
                undo = undo
                    .with("--url", &backup.url)
                    .without(&["--bucket-endpoint", "--bucket-region"]);
                undo = undo.with_provider(backup.endpoint.as_deref(), backup.region.as_deref());
            }
            let text = format!("the replaced state is archived as revision {replaced}. To return to it: {undo}");
            print_step_with("archived", &text, json!({ "undo": undo.to_string() }));
        }
        let closed = keyspace.send((progress.number, progress.source), RollbackStep::Close);
        closed.map(drop).with_context(unfinished)
    }

    fn abort(&self, keyspace: &mut LiveKeyspace<'_>, found: &RollbackProgress) -> Result<()> {
        let name = &self.name;
        if found.phase == RollbackPhase::Closed {
            print_step("aborted", &format!("{name} has no unfinished rollback"));
            return Ok(());
        }
        let progress = keyspace.send((found.number, found.source), RollbackStep::Close)?;
        if let Some(outcome) = progress.outcome {
            bail!(
                "{name} is already rolled back. The replaced state is revision {}",
                outcome.replaced_revision
            );
        }
        if progress.phase != RollbackPhase::Closed {
            bail!("the rollback of {name} is already committed");
        }
        print_step("aborted", &format!("the rollback is aborted, and {name} is unchanged"));
        Ok(())
    }
}
