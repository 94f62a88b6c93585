//! Previews a change of a log's configuration, makes it, and reports its outcome.

use std::time::Duration;

use anyhow::Result;
use clap::Args;
use client::admin::AdminClient;
use client::admin_http::{AdminCredentials, keyspace_of};
use client::survey::availability::Availability;
use client::survey::cluster_status::ClusterStatus;
use client::survey::keyspace_endpoints::KeyspaceEndpoints;
use control::join::find_removed_quorum;
use quorum::{Configuration, Member};
use settings::parse_duration;
use status::GoalStatus;

use super::comparison::ConfigComparison;
use super::outcome;
use super::request::{check_has_replica, check_releases, fetch_assessment};
use super::steps::Reconfiguration;
use crate::configuration::{grid, region_names};
use crate::keyspace_client::end_goal;
use crate::output::{is_json, print_preview, print_step};
use crate::risk::RiskKind;

/// The options that all reconfigurations share, including those of `synod member`.
#[derive(Debug, Args)]
pub(crate) struct ReconfigureOptions {
    #[command(flatten)]
    pub(crate) credentials: AdminCredentials,
    /// Accepts a risk; may be repeated
    #[arg(long = "accept-risk", value_name = "RISK", value_enum)]
    pub(crate) accept: Vec<RiskKind>,
    /// How long to wait for the change to finish. After that the command fails, and running it again resumes the change
    #[arg(long, value_name = "TIME", value_parser = parse_duration, default_value = "1h")]
    pub(crate) wait: Duration,
    #[command(flatten)]
    pub(crate) admin: KeyspaceEndpoints,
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
        if self.has_bare_grid() && !is_json() {
            println!("{}", grid::format_variants(self.after));
        }
        match &self.live.most_current().goal {
            Some(goal) if self.system.is_some() => self.replace_goal(goal),
            _ => self.change(false),
        }
    }

    fn has_bare_grid(&self) -> bool {
        self.system.is_some_and(grid::is_bare)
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
             `synod bootstrap`, or a --bootstrap deadline that has not passed, would make them a second cluster unless \
             the command finds its record. Disable their services before you wipe them",
            names.join(", ")
        ))
    }

    /// Reconfigures a cluster that has a survival goal to an explicit quorum system, which ends the goal.
    fn replace_goal(&self, goal: &GoalStatus) -> Result<()> {
        let options = self.options;
        if self.dry_run {
            eprintln!("note: this change would end the survival goal ({goal})");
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
            check_has_replica(live, &options.admin)?;
            check_releases(live)?;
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
            let mut json = comparison.json();
            if self.has_bare_grid() {
                json["grid_variants"] = grid::variants_json(after);
            }
            print_preview(&comparison.table(), json, dry_run);
            if dry_run {
                return comparison.check_dry_run();
            }
            comparison.check_risks()?;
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
        if is_resumed && keyspace_of(&live.nodes[0].0).is_none() {
            let mut client = AdminClient::new(way.polled, &options.credentials);
            outcome::Outcomes::fetch_all(way.polled, &mut client).print();
        } else if is_resumed || outcome::changes_quorums(before, after) {
            outcome::print(way.polled, &following);
        }
        Ok(())
    }
}

/// Describes whether the newest configuration is in force yet.
pub(crate) fn activation_status(live: &ClusterStatus) -> String {
    let (from, chosen) = (live.newest_from(), live.chosen());
    if chosen + 1 >= from {
        format!("in force since slot {from}")
    } else {
        format!("chosen; takes effect at slot {from}, after {} more", from - chosen - 1)
    }
}
