//! Rolls back a whole keyspace: stages the earlier state on the replicas, and switches to it.

use admin_api::rollback::RollbackStatus;
use anyhow::{Context, Result};
use archive::Target;
use base::format::pluralize;
use paxos::Slot;
use serde_json::json;
use storage::machine::{RollbackPhase, RollbackProgress, RollbackStep};

use super::keyspace::LiveKeyspace;
use super::plan::RollbackPlan;
use super::undo::Undo;
use super::{RollbackArgs, UNCHANGED};
use crate::output::{print_step, print_step_with};
use crate::restore::MAX_JOURNAL_BYTES;

pub(super) fn roll_back(args: &RollbackArgs, plan: &RollbackPlan, keyspace: &mut LiveKeyspace<'_>) -> Result<()> {
    let (name, steps) = (&args.name, &plan.steps);
    let RollbackStatus { progress, revision, .. } = keyspace.read_rollback()?;
    let is_unchanged = progress.outcome.is_some_and(|outcome| outcome.revision == revision);
    let is_resumed = progress.source == plan.source && (progress.phase != RollbackPhase::Closed || is_unchanged);
    let id = (progress.number + u64::from(!is_resumed), plan.source);
    let mut undo = Undo::choose(args, plan, keyspace, id.0).context(UNCHANGED)?;

    if is_resumed && progress.outcome.is_some() {
        let text = format!("an earlier run has already switched {name} to this state; the writes since then are kept");
        print_step("info", &text);
        if args.consent.dry_run {
            return args.consent.confirm(name, &plan.command).map(drop);
        }
        // The switch may have happened in an entry that is archived only together with a later command.
        keyspace.send(id, RollbackStep::Commit { pages: 0 })?;
        return finish(keyspace, plan, &undo, &progress);
    }

    print_plan(name, plan, revision);
    let mut command = plan.command.clone();
    if !is_resumed {
        command = args.consent.check_repetition(name, plan, &progress)?;
        // The staged state is freed only after the switch has added its versions.
        let (stored, journal) = (2 * steps.stored_bytes, steps.raw_bytes.min(MAX_JOURNAL_BYTES));
        keyspace.check_capacity(stored, journal).context(UNCHANGED)?;
    }
    undo.check(keyspace, revision).context(UNCHANGED)?;
    if !args.consent.confirm(name, &command)? {
        return Ok(());
    }

    // B17: if this rollback is aborted, its floor still marks the last one.
    let floor = plan.floor.max(progress.revision().min(revision));
    let switched = switch(keyspace, plan, &mut undo, id, floor);
    let progress = switched.with_context(|| format!("the rollback is unfinished (to resume it: {command})"))?;
    finish(keyspace, plan, &undo, &progress)
}

fn print_plan(name: &str, plan: &RollbackPlan, current: i64) {
    let (revision, keys, leases) = (
        plan.summary().revision,
        plan.summary().keys,
        plan.steps.inventory.leases,
    );
    let text = format!(
        "{name} is at revision {current}, and returns to {}, with {} and {}.\n\
         All later writes are discarded. Users, roles and settings stay as they are now.",
        plan.describe(),
        pluralize(keys, "key"),
        pluralize(leases, "lease")
    );
    let fields = json!({
        "current_revision": current, "target_revision": revision, "time": plan.time, "keys": keys, "leases": leases,
    });
    print_step_with("plan", &text, fields);
    if leases > 0 {
        eprintln!(
            "warning: locks and elections return to their earlier state without notice. Afterwards, restart the \
             clients that use them, or revoke their leases"
        );
    }
}

/// Stages the state as the rollback with this number and source, and commits it.
fn switch(
    keyspace: &mut LiveKeyspace<'_>,
    plan: &RollbackPlan,
    undo: &mut Undo<'_>,
    id: (u64, u64),
    floor: i64,
) -> Result<RollbackProgress> {
    let progress = keyspace.send(id, RollbackStep::Begin { floor })?;
    print_step("staging", "copying the state to the replicas");
    let pages = keyspace.stage(&progress, &plan.steps)?;

    let RollbackStatus { progress, revision, .. } = keyspace.read_rollback()?;
    if progress.phase == RollbackPhase::Staging {
        // The switch cannot be stopped.
        keyspace.check_capacity(plan.steps.stored_bytes, 0)?;
        // This comes last, so that a file has as many of the replaced writes as possible.
        undo.secure(keyspace, revision)?;
    }
    print_step("switching", "switching to the earlier state");
    keyspace.send(id, RollbackStep::Commit { pages })
}

/// Reports the result. The rollback is closed only after that, so that a repeated command reports it too.
fn finish(
    keyspace: &mut LiveKeyspace<'_>,
    plan: &RollbackPlan,
    undo: &Undo<'_>,
    progress: &RollbackProgress,
) -> Result<()> {
    let outcome = progress
        .outcome
        .context("nothing is changed, because the rollback was aborted meanwhile")?;
    let name = keyspace.name();
    let text = format!(
        "{name} is rolled back, and continues at revision {}: {} {} restored, and {} deleted",
        outcome.revision,
        pluralize(outcome.restored_keys, "key"),
        if outcome.restored_keys == 1 { "is" } else { "are" },
        outcome.deleted_keys
    );
    print_step_with("switched", &text, json!(outcome));

    let unfinished = format!(
        "{name} is rolled back, but the command is unfinished (to resume it: {})",
        plan.command
    );
    let point = Target::Slot(Slot(outcome.replaced_slot));
    let reported = undo.report(keyspace, outcome.replaced_revision, point, outcome.revision);
    let closed = reported.and_then(|()| keyspace.send((progress.number, progress.source), RollbackStep::Close));
    closed.map(drop).context(unfinished)
}
