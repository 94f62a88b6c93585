//! `synod quorum apply`: changes a cluster's configuration.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use base::text;
use clap::Args;
use client::survey::admin::{AdminCredentials, split_keyspace};
use client::survey::cluster_status::Endpoints;
use client::survey::keyspace_endpoints::KeyspaceEndpoints;
use control::assessment::Risk;
use quorum::{ChangeObstacle, Configuration, SystemSpec};

use settings::{document, parse_duration};
use status::GoalStatus;

use super::availability::Availability;
use super::change_client::fetch_assessment;
use super::cluster_status::ClusterStatus;
use super::comparison::ConfigComparison;
use super::show::activation_status;
use super::steps::Reconfiguration;
use super::target::target_with_chooser;
use crate::keyspace_client::end_goal;
use crate::output::{exit_code, invalid_usage, is_json, print_step};
use crate::risk::{RiskKind, UnacceptedRisksError};

#[derive(Debug, Args)]
#[command(after_help = "\
The file is TOML, with `system` and one [[member]] table per node. Omitted values stay as they are, so a one-line \
file can change only the quorum system. The exception is a learner without `role`, which becomes a voter. The \
cluster assigns epochs and incarnations itself. New voters join as learners, and are promoted once they have caught \
up. If the keyspace has a survival goal, a file without `system` keeps it, and the system is derived for the new \
members. --system, or a file with another `system`, ends the goal.

A change is rejected if losing one disk, zone or region could then lose acknowledged writes or stop a keyspace. To \
accept such a risk, pass the name from the error message, such as --accept-risk one-zone. The cluster stays \
available during the change. Ctrl-C does not roll the change back, and running the command again resumes it.

With -o json, a failure ends with the line {\"step\":\"failed\",\"text\":\"…\",\"risks\":[…]}, where `risks` lists \
the values for --accept-risk that the change needs.

Examples:
  synod quorum apply --system majority --dry-run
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
    pub(crate) operator: AdminCredentials,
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
    let done = ClusterStatus::fetch_all(&apply.common.admin)
        .map_err(anyhow::Error::from)
        .and_then(|live| {
            let after = target_with_chooser(&name, &text, live.newest(), &live.system_chooser()).map_err(|faults| {
                let faults: Vec<String> = faults.iter().map(|fault| format!("\n  {fault}")).collect();
                anyhow!("{name} cannot be used:{}", faults.concat())
            })?;
            let names_system = document::parse(&name, &text).0.contains_key("system");
            let sets_system = apply.system.is_some() || (names_system && after.spec() != live.newest().spec());
            if names_system && *after.spec() == SystemSpec::Majority && may_await_rejoin(&apply.common.admin) {
                eprintln!(
                    "warning: `synod recover --rejoin` replaces the majorities that the recovery has chosen. To keep \
                     them, add --keep-quorums to that command"
                );
            }
            match &live.most_current().goal {
                Some(goal) if sets_system => replace_goal(&live, goal, &after, apply),
                _ => reconfigure(&live, &after, &apply.common, apply.dry_run),
            }
        });
    exit_code("quorum apply", done)
}

/// Returns whether the lost nodes of a recovery may have yet to rejoin. Only the status of `default` shows that.
fn may_await_rejoin(nodes: &Endpoints) -> bool {
    let endpoints = nodes
        .endpoints
        .iter()
        .map(|endpoint| split_keyspace(endpoint).0.to_owned());
    let default = Endpoints {
        endpoints: endpoints.collect(),
        ..nodes.clone()
    };
    !ClusterStatus::fetch(&default).is_ok_and(|default| default.most_current().recovery.is_none())
}

/// Reconfigures a cluster that has a survival goal to an explicit quorum system, which ends the goal.
fn replace_goal(live: &ClusterStatus, goal: &GoalStatus, after: &Configuration, apply: &ApplyArgs) -> Result<()> {
    let common = &apply.common;
    if apply.dry_run {
        // In JSON, a dry run prints one object only.
        eprintln!("this change would end the survival goal ({goal})");
    } else if live.newest().is_same(after) {
        end_goal(&common.admin, &common.operator)?;
    }
    change(live, after, common, apply.dry_run, true)?;
    if !apply.dry_run {
        // The change has ended the goal, unless the leader happened to derive the same system first.
        end_goal(&common.admin, &common.operator)?;
        let text = format!("the survival goal ({goal}) has ended: the quorum system is no longer derived from it");
        print_step("goal_ended", &text);
    }
    Ok(())
}

/// Shows how `after` would affect the cluster, and then reconfigures the cluster unless this is a dry run. A survival
/// goal is kept.
pub(crate) fn reconfigure(
    live: &ClusterStatus,
    after: &Configuration,
    common: &ReconfigureOptions,
    dry_run: bool,
) -> Result<()> {
    change(live, after, common, dry_run, false)
}

fn change(
    live: &ClusterStatus,
    after: &Configuration,
    common: &ReconfigureOptions,
    dry_run: bool,
    ends_goal: bool,
) -> Result<()> {
    let before = live.newest();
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
        let assessment = fetch_assessment(live, &common.admin, &common.operator, after, ends_goal)?;
        let mut accept = common.accept.clone();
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
    }
    if dry_run {
        return Ok(());
    }
    let way = Reconfiguration {
        polled: &live.known_endpoints(&common.admin),
        targets: &common.admin,
        operator: &common.operator,
        accept: &common.accept,
        ends_goal,
        timeout: common.wait,
    };
    way.run(before, live.previous().as_ref().unwrap_or(before), after)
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
            let text = text::read(file).map_err(|reason| anyhow!("{} {reason}", file.display()))?;
            Ok((file.display().to_string(), text))
        }
        (None, None) => Err(anyhow!("give a file, or a quorum system with --system")),
    }
}
