//! `synod quorum apply`: changes a cluster's configuration.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use clap::Args;
use client::admin::AdminClient;
use client::survey::admin::{AdminCredentials, keyspace_of};
use client::survey::cluster_status::Endpoints;
use client::survey::keyspace_endpoints::KeyspaceEndpoints;
use control::assessment::Risk;
use control::export::{FileChange, Origin, check_settings_file};
use control::join::find_removed_quorum;
use formats::text;
use quorum::{ChangeObstacle, Configuration, Member, SystemSpec};

use settings::keyspace::DEFAULT;
use settings::{document, parse_duration};
use status::GoalStatus;

use super::availability::Availability;
use super::change_client::{default_endpoints, fetch_assessment};
use super::cluster_status::ClusterStatus;
use super::comparison::ConfigComparison;
use super::learners::{PromotionAdvice, cluster_view};
use super::show::activation_status;
use super::steps::Reconfiguration;
use super::target::{is_settings_file, string_value, system_text, target_with_chooser, with_system};
use super::{export, grid, lost_voters, origin, outcome, region_names};
use crate::keyspace_client::end_goal;
use crate::output::{exit_code, invalid_usage, is_json, print_step};
use crate::risk::{RiskKind, UnacceptedRisksError};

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

/// The options that all reconfigurations share, including those of `synod member`.
#[derive(Debug, Args)]
pub(crate) struct ReconfigureOptions {
    #[command(flatten)]
    pub(crate) credentials: AdminCredentials,
    /// Accepts a risk; may be repeated
    #[arg(long = "accept-risk", value_name = "RISK", value_enum)]
    pub(crate) accept: Vec<RiskKind>,
    /// How long to wait for the change to finish. After that the command fails, and running it again resumes the change
    #[arg(long, alias = "patience", value_name = "TIME", value_parser = parse_duration, default_value = "1h")]
    pub(crate) wait: Duration,
    #[command(flatten)]
    pub(crate) admin: KeyspaceEndpoints,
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
    if let Some(path) = apply.file.as_deref().filter(|_| !apply.dry_run) {
        update_origin(path, text, &requested, &live.known_endpoints(nodes));
    }
    Ok(())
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

/// Shows how `after` would affect the cluster, and then reconfigures the cluster unless this is a dry run. A survival
/// goal is kept.
pub(crate) fn reconfigure(
    live: &ClusterStatus,
    after: &Configuration,
    options: &ReconfigureOptions,
    dry_run: bool,
) -> Result<()> {
    let change = ConfigurationChange {
        live,
        after,
        system: None,
        removed: &[],
        options,
        dry_run,
    };
    change.run()
}

/// A change that the administrator has asked for.
pub(crate) struct ConfigurationChange<'a> {
    pub(crate) live: &'a ClusterStatus,
    pub(crate) after: &'a Configuration,
    /// The quorum system as written, if the administrator has chosen it. That ends a survival goal.
    pub(crate) system: Option<&'a str>,
    /// The nodes whose removal the command waits for, even if an earlier run has taken them out of the cluster.
    pub(crate) removed: &'a [Member],
    pub(crate) options: &'a ReconfigureOptions,
    pub(crate) dry_run: bool,
}

impl ConfigurationChange<'_> {
    /// Shows the effect of the change, and then makes it unless this is a dry run.
    pub(crate) fn run(&self) -> Result<()> {
        for warning in region_names::warnings_of_change(self.live.newest(), self.after) {
            eprintln!("warning: {warning}");
        }
        if let Some(warning) = self.bootstrap_warning() {
            eprintln!("warning: {warning}");
        }
        if self.system.is_some_and(grid::is_bare) {
            grid::print_variants(self.after);
        }
        match &self.live.most_current().goal {
            Some(goal) if self.system.is_some() => self.replace_goal(goal),
            _ => self.change(false),
        }
    }

    /// Returns a warning if the removed initial members could form a second cluster. No member knows their deadlines.
    fn bootstrap_warning(&self) -> Option<String> {
        if keyspace_of(&self.live.nodes[0].0).is_some() {
            return None;
        }

        let genesis = Configuration::new(self.live.most_current().genesis.clone()?).ok()?;
        let removed = find_removed_quorum(&genesis, self.live.newest(), self.after);
        if removed.is_empty() {
            return None;
        }

        let names = Vec::from_iter(removed.iter().map(|member| member.name.as_str()));
        Some(format!(
            "after this change, a quorum of the initial members has left the cluster ({}). On empty disks, \
             `synod bootstrap`, or a --bootstrap deadline that has not passed, would make them a second cluster with \
             the same ID. Disable their services before you wipe them",
            names.join(", ")
        ))
    }

    /// Reconfigures a cluster that has a survival goal to an explicit quorum system, which ends the goal.
    fn replace_goal(&self, goal: &GoalStatus) -> Result<()> {
        let options = self.options;
        if self.dry_run {
            // In JSON, a dry run prints one object only.
            eprintln!("this change would end the survival goal ({goal})");
        } else if self.live.newest().is_same(self.after) {
            end_goal(&options.admin, &options.credentials)?;
        }
        self.change(true)?;
        if !self.dry_run {
            // The change has ended the goal, unless the leader happened to derive the same system first.
            end_goal(&options.admin, &options.credentials)?;
            let text = format!("the survival goal ({goal}) has ended: the quorum system is no longer derived from it");
            print_step("goal_ended", &text);
        }
        Ok(())
    }

    fn change(&self, ends_goal: bool) -> Result<()> {
        let (live, after, options, dry_run) = (self.live, self.after, self.options, self.dry_run);
        let before = live.newest();
        let mut following = Vec::new();
        if before.is_same(after) {
            if dry_run || !is_json() {
                let text = format!(
                    "epoch {} is that configuration already: {}",
                    before.epoch(),
                    activation_status(live)
                );
                print_step("unchanged", &text);
            }
        } else {
            let round_trips = live.round_trips();
            let assessment = fetch_assessment(live, &options.admin, &options.credentials, after, ends_goal)?;
            let mut accept = options.accept.clone();
            // A node's assessment already takes the goal of each keyspace into account.
            if assessment.is_none() && live.most_current().accepts_region_risk() && !ends_goal {
                accept.push(RiskKind::OneRegion);
            }
            let comparison = ConfigComparison {
                before,
                after,
                round_trips: &round_trips,
                down: &Availability::evaluate(live).unavailable(),
                assessment: assessment.as_ref(),
                accept: &accept,
            };
            comparison.print(dry_run);
            check_risks(&comparison, dry_run)?;
            following.extend(comparison.following().iter().flat_map(|it| it.keyspaces.clone()));
        }
        if dry_run {
            return Ok(());
        }
        let way = Reconfiguration {
            polled: &live.known_endpoints(&options.admin),
            targets: &options.admin,
            credentials: &options.credentials,
            accept: &options.accept,
            ends_goal,
            timeout: options.wait,
        };
        way.run_removing(before, live.previous().as_ref().unwrap_or(before), after, self.removed)?;

        // A command that resumes a change has no assessment, and so does not know which keyspaces have followed.
        let is_resumed = before.is_same(after);
        if is_resumed && !is_json() && keyspace_of(&live.nodes[0].0).is_none() {
            let mut client = AdminClient::new(way.polled, &options.credentials);
            outcome::Outcomes::fetch_all(way.polled, &mut client).print();
        } else if is_resumed || outcome::changes_quorums(before, after) {
            outcome::print(way.polled, &following);
        }
        Ok(())
    }
}

/// Fails if the change is invalid, or has risks that are not accepted. New voters are not an obstacle, because they
/// join as learners first.
pub(crate) fn check_risks(change: &ConfigComparison<'_>, dry_run: bool) -> Result<()> {
    for obstacle in change.after.obstacles(change.before) {
        if !matches!(obstacle, ChangeObstacle::Risk { .. } | ChangeObstacle::Unready { .. }) {
            bail!("rejected: {obstacle}");
        }
    }
    let open = change.open_findings();
    if let Some(finding) = open.iter().find(|finding| finding.accept_risk.is_none()) {
        bail!("rejected: {}", finding.reason);
    }
    if open.is_empty() || dry_run {
        return Ok(());
    }
    let keyspaces: BTreeSet<&String> = open.iter().flat_map(|finding| &finding.keyspaces).collect();
    bail!(UnacceptedRisksError {
        risks: Risk::covering(open.iter().filter_map(|finding| finding.accept_risk)),
        keyspaces: keyspaces.into_iter().cloned().collect(),
        reasons: open.iter().map(|finding| finding.reason.clone()).collect(),
    })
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
