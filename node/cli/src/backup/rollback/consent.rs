//! Decides whether the administrator has asked for a rollback, or may only have repeated a finished one (B17).

use anyhow::{Result, bail};
use clap::Args;
use storage::machine::RollbackProgress;

use super::UNCHANGED;
use super::plan::RollbackPlan;
use crate::backup::command_line::PrintedCommand;
use crate::output::print_step;

#[derive(Debug, Args)]
pub(super) struct ConsentArgs {
    /// Rebuilds and checks the state, but changes nothing
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Does not ask for confirmation
    #[arg(long, short)]
    pub(super) yes: bool,
    /// With --yes: accepts a state from before an earlier rollback, and so discards the writes since that one. With a
    /// number, it does so only after the rollback with that number, and the command is safe to repeat
    #[arg(long, value_name = "NUMBER", require_equals = true)]
    again: Option<Option<u64>>,
}

impl ConsentArgs {
    /// Fails if a new rollback may repeat an earlier one, and nobody would notice. Returns the command that performs or
    /// resumes this rollback, but no further one.
    pub(super) fn check_repetition(
        &self,
        name: &str,
        plan: &RollbackPlan,
        last: &RollbackProgress,
    ) -> Result<PrintedCommand> {
        // The revisions of another store say nothing about the order of events in this one.
        let revision = if plan.is_own { plan.summary().revision } else { 0 };
        if !last.may_be_repeated_by(revision) {
            return Ok(plan.command.clone());
        }

        let command = allow_after(plan.command.clone(), last.number);
        if self
            .again
            .is_some_and(|again| again.is_none_or(|number| number == last.number))
        {
            return Ok(command);
        }
        let doubt = format!("{name} has had a rollback since that state, and this one discards writes made after it");
        if self.yes && !self.dry_run {
            bail!("{UNCHANGED}, because {doubt}. If you mean that: {command}");
        }
        eprintln!("warning: {doubt}");
        Ok(command)
    }

    /// Returns whether to go on with `command`, which a dry run only prints.
    pub(super) fn confirm(&self, name: &str, command: &PrintedCommand) -> Result<bool> {
        if self.dry_run {
            let command = command.clone().without_flags(&["--dry-run"]);
            print_step("dry_run", &format!("dry run: {UNCHANGED}. To roll back: {command}"));
            return Ok(false);
        }
        if !self.yes {
            eprint!("Roll {name} back? [y/N] ");
            let mut answer = String::new();
            std::io::stdin().read_line(&mut answer)?;
            if !["y", "yes"].contains(&answer.trim().to_lowercase().as_str()) {
                bail!("{UNCHANGED}, because the rollback was not confirmed");
            }
        }
        eprintln!("if this is interrupted, resume it with: {command}");
        Ok(true)
    }
}

/// Returns the command of this process without `--again`, which a printed command must not pass on.
pub(super) fn current_command() -> PrintedCommand {
    let command = PrintedCommand::current("rollback");
    command.without_flags(&["--again"]).without(&["--again"])
}

/// Lets `command` go back beyond the rollback with this number, as long as that is the last one.
pub(super) fn allow_after(command: PrintedCommand, number: u64) -> PrintedCommand {
    command.with_flag(&format!("--again={number}"))
}
