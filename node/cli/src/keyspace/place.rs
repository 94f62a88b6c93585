//! `synod keyspace place`: moves a keyspace to the nodes of some regions, or back to all nodes.
//!
//! The nodes carry out the move. The command only stores the placement and watches, so it is safe to interrupt.

use std::collections::BTreeSet;
use std::slice;
use std::time::{Duration, Instant};

use admin_api::keyspaces::KeyspaceRequest;
use anyhow::{Context, Result, bail};
use clap::{ArgGroup, Args};
use client::survey::availability::Availability;
use client::survey::cluster_status::ClusterStatus;
use client::survey::placement::describe_regions;
use control::assessment::AssessmentReport;
use quorum::goal::Survive;
use quorum::{Configuration, Proposal};
use serde::Deserialize;
use serde_json::json;
use settings::parse_duration;
use status::{KeyspaceStatus, PlacementStatus};

use super::placement::{PlacementOptions, backup_warning};
use super::regions;
use crate::change::comparison::ConfigComparison;
use crate::change::membership::MembershipTracker;
use crate::change::outcome;
use crate::change::request::check_releases;
use crate::keyspace_client::{AdminTarget, KeyspaceClient};
use crate::output::{print_step, print_step_with};
use crate::risk::RiskKind;

/// How often the command checks the progress of the move.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// How long the command waits for running nodes to erase their copies, once the move is complete.
const ERASE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("where").args(["regions", "all_nodes"]).required(true), after_help = "\
The keyspace gets a replica on every node in the regions, and the other nodes erase theirs. It stays available during \
the move. Ctrl-C does not stop the move, and running the command again resumes waiting for it. A node that is down \
keeps its copy until it starts; the command then prints a warning.

Examples:
  synod keyspace place orders --regions eu-west-1,eu-central-1 --home eu-west-1 --dry-run
  synod keyspace place orders --regions eu-west-1 --backup-url s3://eu-backups/synod --accept-risk one-region
  synod keyspace place orders --all-nodes

Exit codes: 0 the move is complete (with --dry-run: possible; with --wait 0s: started); 1 the placement was rejected, or the move is not \
complete yet; 2 invalid usage.")]
pub(super) struct PlaceArgs {
    /// The keyspace
    name: String,
    #[command(flatten)]
    placement: PlacementOptions,
    /// The new home region; needed if the current one is not among the regions
    #[arg(long, value_name = "REGION")]
    home: Option<String>,
    /// The quorum system for the new members [default: derived from the survival goal, else the current kind of system
    /// if it fits, else the planner's choice]
    #[arg(long, value_name = "SYSTEM")]
    system: Option<String>,
    /// Shows the effect of the placement without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Accepts a risk; may be repeated
    #[arg(long = "accept-risk", value_name = "RISK", value_enum)]
    accept: Vec<RiskKind>,
    /// How long to wait for the move. After that the command fails, and the move goes on. With 0s, it succeeds as soon
    /// as the placement is stored
    #[arg(long, value_name = "TIME", value_parser = parse_duration, default_value = "1h")]
    wait: Duration,
    #[command(flatten)]
    admin: AdminTarget,
}

/// A node's response to [`KeyspaceRequest::Place`].
#[derive(Deserialize)]
struct PlaceResponse {
    present: Proposal,
    planned: Proposal,
    version: u64,
    assessment: AssessmentReport,
}

impl PlaceArgs {
    pub(super) fn run(&self) -> Result<()> {
        let (name, nodes) = (self.name.as_str(), self.admin.nodes());
        regions::warn_of_similar(&nodes, self.placement.choice().regions().iter().chain(&self.home));
        let plan = self.send(&nodes, true)?;
        let live = ClusterStatus::fetch_all(&nodes.admin)?;
        check_releases(&live)?;
        let before = Configuration::new(plan.present)?;
        let after = before.followed_by(plan.planned)?;
        if !before.is_same(&after) {
            self.preview(&nodes, &live, [&before, &after], &plan.assessment)?;
        }
        if self.dry_run {
            let members: Vec<&str> = after.members().iter().map(|member| member.name.as_str()).collect();
            let (members, system) = (members.join(", "), after.spec());
            let text = format!("{name} would be on {members}, with the quorum system {system}");
            print_step("done", &text);
            return Ok(());
        }
        // The members may have changed since the preview, so the node checks the risks again.
        let version = self.send(&nodes, false)?.version;
        if self.wait.is_zero() {
            let text =
                format!("the placement of {name} is stored; `synod keyspace list` shows the progress of the move");
            print_step("done", &text);
            return Ok(());
        }
        let mut watcher = MoveWatcher {
            name,
            nodes: &nodes,
            live,
            tracker: MembershipTracker::of_keyspace(name),
            printed: BTreeSet::new(),
        };
        watcher.wait_until_met(version, self.placement.choice().regions(), self.wait)?;
        print_step("info", &nodes.wait_for_leader(name, self.home.as_deref())?);
        let placed = watcher.wait_until_erased(ERASE_TIMEOUT.min(self.wait))?;
        watcher.print_placed(&placed);
        outcome::print_keyspaces(&watcher.live.known_endpoints(&nodes.admin), slice::from_ref(&self.name));
        Ok(())
    }

    fn send(&self, nodes: &KeyspaceClient<'_>, dry_run: bool) -> Result<PlaceResponse> {
        let choice = self.placement.choice();
        let response = nodes.request_with_retries(&KeyspaceRequest::Place {
            name: self.name.clone(),
            regions: choice.regions.unwrap_or_default(),
            home: self.home.clone(),
            system: self.system.clone(),
            accept: RiskKind::to_risks(&self.accept),
            backup: choice.backup,
            strict: Default::default(),
            dry_run,
        })?;
        serde_json::from_value(response).context("the node's response is not a placement plan")
    }

    /// Prints the configurations before and after the move, and fails if it adds risks that are not accepted.
    fn preview(
        &self,
        nodes: &KeyspaceClient<'_>,
        live: &ClusterStatus,
        [before, after]: [&Configuration; 2],
        assessment: &AssessmentReport,
    ) -> Result<()> {
        // Whoever set the goal to survive a zone has accepted that one region may commit alone.
        let goal = nodes.look_up(&self.name)?.and_then(|shown| shown.goal);
        let mut accept = self.accept.clone();
        accept.extend(
            goal.filter(|goal| goal.survive == Survive::Zone)
                .map(|_| RiskKind::OneRegion),
        );
        let comparison = ConfigComparison {
            before,
            after,
            round_trips: &live.round_trips(),
            down: &Availability::evaluate(live).unavailable(),
            assessment: Some(assessment),
            accept: &accept,
        };
        comparison.print();
        if self.dry_run {
            return comparison.check_dry_run();
        }
        comparison.check_risks()
    }
}

/// Waits for a move, and prints its progress.
struct MoveWatcher<'a> {
    name: &'a str,
    nodes: &'a KeyspaceClient<'a>,
    /// The last known status of `default`.
    live: ClusterStatus,
    tracker: MembershipTracker,
    printed: BTreeSet<String>,
}

impl MoveWatcher<'_> {
    /// Waits until the placement with this `version` and these `regions` is met.
    fn wait_until_met(&mut self, version: u64, regions: &[String], timeout: Duration) -> Result<()> {
        let (name, started_at) = (self.name, Instant::now());
        loop {
            let pending = match self.poll() {
                Some((shown, _)) if shown.deleted.is_some() => bail!("{name} was deleted during the move"),
                Some((shown, placement)) if placement.version >= version => {
                    if BTreeSet::from_iter(&placement.regions) != BTreeSet::from_iter(regions) {
                        let other = describe_regions(&placement.regions);
                        bail!("another administrator has placed {name} on {other} meanwhile");
                    }
                    if placement.met {
                        return Ok(());
                    }
                    self.describe_pending(&shown)
                }
                _ => "no node reports the new placement yet".to_owned(),
            };
            self.print_waiting(&pending);
            if started_at.elapsed() > timeout {
                bail!(
                    "{name} is not on {} after {timeout:?} ({pending}). The move goes on by itself: `synod keyspace list` \
                     shows it, and running this command again waits for it",
                    describe_regions(regions)
                );
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Says what an unfinished move waits for.
    fn describe_pending(&mut self, shown: &KeyspaceStatus) -> String {
        let stuck = self.tracker.poll(&self.live, &self.nodes.client());
        match (stuck.unwrap_or_default().pop(), &shown.following) {
            (Some(stuck), _) => format!("the move is stuck: {}", stuck.reason),
            (None, Some(changes)) => format!("remaining: {changes}"),
            (None, None) => "the keyspace's leader has not confirmed the placement yet".to_owned(),
        }
    }

    /// Waits until only nodes that are down have a copy outside the placement, and returns the keyspace's status.
    fn wait_until_erased(&mut self, timeout: Duration) -> Result<KeyspaceStatus> {
        let started_at = Instant::now();
        loop {
            let is_late = started_at.elapsed() > timeout;
            match self.poll() {
                Some((shown, mut placement)) => {
                    placement
                        .unerased
                        .retain(|node| self.is_running(node) && !placement.fenced.contains(node));
                    if placement.unerased.is_empty() || is_late {
                        return Ok(shown);
                    }
                    self.print_waiting(&format!("erasing the copy on {}", placement.unerased.join(", ")));
                }
                None if is_late => bail!(
                    "{} has moved, but no node reports whether the old copies are erased: see `synod keyspace list`",
                    self.name
                ),
                None => {}
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Refreshes the status of the cluster, and returns the newest known status and placement of the keyspace.
    fn poll(&mut self) -> Option<(KeyspaceStatus, PlacementStatus)> {
        if let Ok(live) = ClusterStatus::fetch(&self.live.known_endpoints(&self.nodes.admin)) {
            self.live = live;
        }
        // A node that is cut off has an old catalogue, so the first endpoint is not enough.
        let views = self.nodes.views(self.name).flatten();
        let placed = views.map(|shown| {
            let never_placed = || PlacementStatus {
                met: true,
                ..PlacementStatus::default()
            };
            let placement = shown.placement.clone().unwrap_or_else(never_placed);
            (shown, placement)
        });
        placed.max_by_key(|(shown, placement)| {
            let erased = std::cmp::Reverse(placement.unerased.len());
            (
                placement.version,
                placement.met,
                shown.epoch,
                placement.fenced.len(),
                erased,
            )
        })
    }

    fn is_running(&self, node: &str) -> bool {
        let down = Availability::evaluate(&self.live).down;
        let mut members = self.live.newest().members().iter();
        members.any(|member| member.name == node && !down.contains(&member.node))
    }

    fn print_waiting(&mut self, text: &str) {
        if self.printed.insert(text.to_owned()) {
            print_step("waiting", &format!("  {text}"));
        }
    }

    fn print_placed(&self, placed: &KeyspaceStatus) {
        let (name, members) = (self.name, &placed.members);
        let unerased = placed.placement.iter().flat_map(|placement| &placement.unerased);
        let warnings = unerased.map(|node| self.unerased_warning(placed, node));
        for warning in warnings.chain(backup_warning(placed, &self.live)) {
            print_step("warning", &warning);
        }
        let text = format!("{name} is on {}", members.join(", "));
        print_step_with(
            "done",
            &text,
            json!({ "members": members, "placement": placed.placement }),
        );
    }

    fn unerased_warning(&self, placed: &KeyspaceStatus, node: &String) -> String {
        let name = self.name;
        if placed.placement.iter().any(|placement| placement.fenced.contains(node)) {
            format!("WARNING: {node} keeps a copy of {name} in its fenced data: synod recover --delete-fenced {node}")
        } else if self.is_running(node) {
            format!("WARNING: {node} has not erased its copy of {name} yet; its log shows why")
        } else {
            format!("WARNING: {node} is down, and keeps its copy of {name} until it starts")
        }
    }
}
