//! `synod quorum apply`: changes a cluster's configuration.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Result, anyhow};
use clap::Args;
use client::admin_http::keyspace_of;
use client::survey::cluster_status::{ClusterStatus, Endpoints};
use client::survey::leadership;
use control::export::{FileChange, Origin, check_settings_file};
use formats::text;
use quorum::{Configuration, SystemSpec};
use settings::document;
use settings::keyspace::DEFAULT;

use super::{export, lost_voters, origin};
use crate::change::learners::{PromotionAdvice, cluster_view};
use crate::change::request::default_endpoints;
use crate::change::{ConfigurationChange, ReconfigureOptions};
use crate::configuration::target::{is_settings_file, string_value, system_text, target_with_chooser, with_system};
use crate::output::{exit_code, invalid_usage, print_step};

#[derive(Debug, Args)]
#[command(after_help = "\
The file is TOML, with `system` and one [[member]] table per node. Omitted values stay as they are, so a one-line \
file can change only the quorum system, and an existing member needs only its `name`. The exception is a learner \
without `role`, which becomes a voter. `synod quorum show --export` prints the current file. The \
cluster assigns epochs and incarnations itself. New voters join as learners, and are promoted once they have caught \
up. If the keyspace has a survival goal, a file without `system` keeps it, and the system is derived for the new \
members. --system, or a file with another `system`, ends the goal.

An exported file records its cluster, keyspace, epoch and values in a comment. It is rejected if it is from another \
cluster or keyspace, or if a value that you have not edited would undo a later change. After a change, the command \
updates that comment in the file, so that you can edit and apply the file again. A node's settings file counts as an \
export of the initial configuration, and is also rejected if it would remove a member.

The system `grid` makes each region a row, or each zone if there is only one region. It shows the variants of that \
grid, and takes the one that survives most.

A change is rejected if losing one disk, zone or region could then lose acknowledged writes or stop a keyspace. To \
accept such a risk, pass the name from the error message, such as --accept-risk one-zone. The cluster stays \
available during the change. Ctrl-C does not roll the change back, and running the command again resumes it.

With -o json, a failure ends with the line {\"step\":\"failed\",\"text\":\"…\",\"risks\":[…]}, where `risks` lists \
the values for --accept-risk that the change needs.

Examples:
  synod quorum apply --system majority --dry-run
  synod quorum apply --system grid --dry-run
  synod quorum apply --system 'weighted 4/4 of (1=2, 2=2, 3, 4, 5)' --accept-risk one-region
  synod quorum apply cluster.toml -o json

Exit codes: 0 the change is complete (with --dry-run: possible); 1 the change was rejected, or no node responded; 2 \
the file cannot be read.")]
pub(super) struct ApplyArgs {
    /// The file with the new configuration
    #[arg(required_unless_present = "system")]
    file: Option<PathBuf>,
    /// The new quorum system, instead of a file
    #[arg(long, value_name = "SYSTEM", conflicts_with = "file")]
    system: Option<String>,
    /// Applies an exported file or a settings file even if it undoes later changes, or is from another cluster
    #[arg(long, conflicts_with = "system")]
    overwrite: bool,
    /// Shows the effect of the change without making it
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    common: ReconfigureOptions,
}

pub(super) fn run(apply: &ApplyArgs) -> ExitCode {
    let (name, text) = match read_input(apply) {
        Ok(input) => input,
        Err(error) => return invalid_usage("quorum apply", error),
    };
    exit_code("quorum apply", apply_text(apply, &name, &text))
}

fn apply_text(apply: &ApplyArgs, name: &str, text: &str) -> Result<()> {
    let nodes = &apply.common.admin;
    let live = ClusterStatus::fetch_all(nodes)?;
    let keyspace = keyspace_of(&live.nodes[0].0);
    export::check_keyspace(name, text, keyspace)?;
    let before = live.newest();
    let advice = || {
        let system = apply.system.as_deref()?;
        let build = |members| with_system(before, members, system).ok();
        PromotionAdvice::find(
            &cluster_view(&live, nodes)?,
            before,
            before.members(),
            Some(system),
            build,
        )
    };
    let without_lost_voters = apply
        .system
        .as_deref()
        .and_then(|system| with_system(before, lost_voters::find_members(&live, nodes)?, system).ok());
    let target = || target_with_chooser(name, text, before, &live.system_chooser());
    let after = without_lost_voters.map_or_else(target, Ok).map_err(|faults| {
        let faults: Vec<String> = faults.iter().map(|fault| format!("\n  {fault}")).collect();
        let error = anyhow!("{name} cannot be used:{}", faults.concat());
        match advice() {
            Some(advice) => advice.explain_invalid(&error, nodes),
            None => error,
        }
    })?;
    let values = document::parse(name, text).0;
    let names_system = values.contains_key("system");
    let requested = FileChange {
        cluster: &live.most_current().cluster,
        keyspace: keyspace.unwrap_or(DEFAULT),
        present: before,
        next: &after,
        names_system,
    };
    if !apply.overwrite {
        check_origin(name, text, &requested, &live)?;
    }
    if names_system && *after.spec() == SystemSpec::Majority && may_await_rejoin(nodes) {
        eprintln!(
            "warning: `synod recover --rejoin` replaces the majorities that the recovery has chosen. To keep \
             them, add --keep-quorums to that command"
        );
    }
    let sets_system = apply.system.is_some() || (names_system && after.spec() != before.spec());
    let spec = after.spec().to_string();
    let change = ConfigurationChange {
        live: &live,
        after: &after,
        system: sets_system.then(|| system_text(&values).unwrap_or(&spec)),
        removed: &[],
        options: &apply.common,
        dry_run: apply.dry_run,
    };
    change.run().map_err(|error| match advice() {
        Some(advice) => advice.explain_risks(error, nodes),
        None => error,
    })?;
    let keeps_goal = live.most_current().goal.is_some() && !sets_system;
    if apply.dry_run {
        if let Some(note) = describe_misplaced_leader(&live, &after, keeps_goal) {
            eprintln!("note: {note}");
        }
    } else if let Ok(now) = ClusterStatus::fetch(&live.known_endpoints(nodes))
        && let Some(note) = describe_misplaced_leader(&now, now.newest(), keeps_goal)
    {
        print_step("leader_misplaced", &format!("note: {note}"));
    }
    if let Some(path) = apply.file.as_deref().filter(|_| !apply.dry_run) {
        update_origin(path, text, &requested, &live.known_endpoints(nodes));
    }
    Ok(())
}

/// Describes the leader if it is outside the region that `configuration` favours. A goal derives its system for the
/// home, so then only that region counts.
fn describe_misplaced_leader(live: &ClusterStatus, configuration: &Configuration, has_goal: bool) -> Option<String> {
    let misplaced = live.find_misplaced_leader(configuration)?;
    let keyspace = keyspace_of(&live.nodes[0].0).unwrap_or(DEFAULT);
    (misplaced.is_home || !has_goal).then(|| leadership::describe(keyspace, &misplaced))
}

/// Fails if the file was exported from another log, or would undo later changes.
fn check_origin(name: &str, text: &str, change: &FileChange<'_>, live: &ClusterStatus) -> Result<()> {
    let reject = |reason: &dyn Display| {
        anyhow!(
            "{name} is rejected: {reason}. Edit the output of `synod quorum show --export` instead, or pass \
             --overwrite to apply the file as it is"
        )
    };
    let Some(origin) = origin::read(text).map_err(|error| reject(&error))? else {
        let values = document::parse(name, text).0;
        if !is_settings_file(&values) {
            return Ok(());
        }
        let genesis = live
            .most_current()
            .genesis
            .clone()
            .map(Configuration::new)
            .transpose()?;
        let cluster = string_value(&values, "cluster").unwrap_or(change.cluster);
        let initial = Origin::new(cluster, DEFAULT, genesis.as_ref().unwrap_or(change.present));
        return check_settings_file(&initial, change).map_err(|error| reject(&error));
    };
    origin.check(change).map_err(|error| reject(&error))?;

    if !origin.describes(change.present) && !change.present.is_same(change.next) {
        eprintln!(
            "warning: {name} is from epoch {}, and the configuration has changed since then",
            origin.epoch()
        );
    }
    Ok(())
}

/// Records in an exported file that it has been applied. Otherwise a later run could not tell the file's own changes,
/// which an edit may revert, from those that others have made since.
fn update_origin(path: &Path, text: &str, change: &FileChange<'_>, nodes: &Endpoints) {
    let Some(line) = origin::find_line(text) else { return };
    let is_current = |origin: Origin| origin.describes(change.next) && origin.check(change).is_ok();
    if origin::read(text).ok().flatten().is_some_and(is_current) {
        return;
    }

    // A change may take several epochs.
    let live = ClusterStatus::fetch(nodes).ok();
    let newest = live.as_ref().map(ClusterStatus::newest);
    let applied = newest.filter(|it| it.is_same(change.next)).unwrap_or(change.next);
    let name = path.display();
    match origin::update(path, line, &Origin::new(change.cluster, change.keyspace, applied)) {
        Ok(()) => eprintln!("note: {name} now records that it is from epoch {}", applied.epoch()),
        Err(error) => eprintln!(
            "warning: {name} cannot record that it was applied: {error}. Export it again before you edit it further"
        ),
    }
}

/// Returns whether the lost nodes of a recovery may have yet to rejoin. Only the status of `default` shows that.
fn may_await_rejoin(nodes: &Endpoints) -> bool {
    !ClusterStatus::fetch(&default_endpoints(nodes)).is_ok_and(|default| default.most_current().recovery.is_none())
}

/// Returns the name and the TOML text of the requested configuration.
fn read_input(apply: &ApplyArgs) -> Result<(String, String)> {
    match (&apply.file, &apply.system) {
        (_, Some(system)) => Ok((
            "--system".to_owned(),
            format!("system = {}\n", toml::Value::from(system.as_str())),
        )),
        (Some(file), None) => {
            let text = text::read(file).map_err(|reason| anyhow!("{} cannot be read: {reason}", file.display()))?;
            Ok((file.display().to_string(), text))
        }
        (None, None) => Err(anyhow!("give a file, or a quorum system with --system")),
    }
}
