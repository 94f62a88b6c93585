//! `synod keyspace goal`. `create` and `move` also use this code for keyspaces with a goal.

use std::slice;
use std::time::{Duration, Instant};

use admin_api::keyspaces::KeyspaceRequest;
use anyhow::{Result, bail};
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use client::survey::availability::Availability;
use client::survey::cluster_status::ClusterStatus;
use client::survey::verdict;
use control::assessment::{AddedRisk, Risk, WarningReport};
use control::verdict::Compliance;
use quorum::goal::{SurvivalGoal, Survive};
use quorum::resilience::FailureDomain;
use quorum::{Configuration, NodeId, Proposal};
use serde_json::json;
use status::{GoalStatus, NodeStatus};

use super::regions;
use crate::change::comparison::ConfigComparison;
use crate::change::outcome;
use crate::change::request::fetch_assessment;
use crate::keyspace_client::{AdminTarget, KeyspaceClient, end_goal_request};
use crate::output::{print_step, print_step_with};
use crate::risk::{RiskKind, UnacceptedRisksError};

/// How long a command waits for the leader to put the goal in force.
const IN_FORCE_TIMEOUT: Duration = Duration::from_secs(60);

/// How often the command checks whether the goal is in force.
const POLL_INTERVAL: Duration = Duration::from_millis(150);

#[derive(Debug, Args)]
#[command(after_help = "\
The keyspace's leader derives the quorum system from the goal, and derives it again when the members change or the \
keyspace moves. With `zone`, writes commit within the home region if it has two zones, so losing that region can lose \
the newest writes. With `region`, every write waits for a second region.

Without --survive or --none, the command shows the goal. `synod quorum apply --system` also ends a goal.

Examples:
  synod keyspace goal orders
  synod keyspace goal orders --survive zone --home us-east-1 --accept-risk one-region
  synod keyspace goal default --survive region --adapt --dry-run
  synod keyspace goal orders --none")]
pub(super) struct GoalArgs {
    /// The keyspace; may be `default`
    name: String,
    #[command(flatten)]
    goal: GoalOptions,
    /// Moves the keyspace to this home region [default: its current home]
    #[arg(long, value_name = "REGION", requires = "survive")]
    home: Option<String>,
    /// Ends the goal; the quorum system stays as it is
    #[arg(long, conflicts_with_all = ["survive", "adapt", "home"])]
    none: bool,
    /// Shows the effect of the goal without setting it
    #[arg(long)]
    dry_run: bool,
    /// Accepts a risk; may be repeated
    #[arg(long = "accept-risk", value_name = "RISK", value_enum)]
    accept: Vec<RiskKind>,
    #[command(flatten)]
    admin: AdminTarget,
}

/// The options that state a goal.
#[derive(Debug, Args)]
pub(super) struct GoalOptions {
    /// Derives the quorum system from the goal to survive the loss of any one zone, or of any one region
    #[arg(long, value_name = "DOMAIN", value_parser = survive_parser())]
    pub(super) survive: Option<Survive>,
    /// Lets the leader change the weights within seconds of a loss, so that the next loss is survived too
    #[arg(long, requires = "survive")]
    pub(super) adapt: bool,
}

fn survive_parser() -> impl TypedValueParser<Value = Survive> {
    PossibleValuesParser::new(["zone", "region"]).try_map(|text| text.parse::<Survive>())
}

/// A request to give a keyspace a goal.
pub(super) struct GoalRequest<'a> {
    pub(super) name: &'a str,
    /// The goal. Without a home region, the keyspace keeps its own.
    pub(super) goal: SurvivalGoal,
    pub(super) accept: &'a [RiskKind],
    pub(super) dry_run: bool,
}

impl GoalArgs {
    pub(super) fn run(&self) -> Result<()> {
        let (name, nodes) = (self.name.as_str(), self.admin.nodes());
        regions::warn_of_similar(&nodes, &self.home);
        if let Some(survive) = self.goal.survive {
            let (home, adapt) = (self.home.clone(), self.goal.adapt);
            let request = GoalRequest {
                name,
                goal: SurvivalGoal { survive, home, adapt },
                accept: &self.accept,
                dry_run: self.dry_run,
            };
            request.run(&nodes)?;
            if !self.dry_run {
                outcome::print_keyspaces(&nodes.admin, slice::from_ref(&self.name));
            }
            return Ok(());
        }
        if self.none {
            nodes.send(&end_goal_request(name, true))?;
        }
        let live = nodes.live(name)?;
        let status = live.most_current();
        let Some(goal) = status.goal.as_ref().filter(|_| self.none) else {
            let verdict = status
                .goal
                .as_ref()
                .and_then(|_| verdict::fetch(&live, nodes.admin.timeout).ok());
            if verdict.and_then(|verdict| verdict.keyspace(name)?.goal) == Some(Compliance::Unmet) {
                print_step(
                    "warning",
                    "WARNING: the goal is NOT MET with the nodes' current labels and disks",
                );
            }
            print_goal(name, status);
            return Ok(());
        };
        warn_of_pending_steps(&nodes, name, &live);
        nodes.send(&end_goal_request(name, self.dry_run))?;
        let verb = if self.dry_run { "would end" } else { "has ended" };
        let system = live.newest().spec();
        let text = format!("the goal of {name} ({goal}) {verb}; its quorum system stays {system}");
        print_step("done", &text);
        if !goal.lost.is_empty() {
            let lost = status.names_of(&goal.lost);
            let text =
                format!("WARNING: the weights stay adapted to the loss of {lost}; `synod quorum apply` changes them");
            print_step("warning", &text);
        }
        if !self.dry_run {
            outcome::print_keyspaces(&nodes.admin, slice::from_ref(&self.name));
        }
        Ok(())
    }
}

impl GoalRequest<'_> {
    /// Shows the effect of the goal, sets it, and waits until it is in force.
    pub(super) fn run(&self, nodes: &KeyspaceClient<'_>) -> Result<()> {
        // Validate first, so that a rejection is reported with the node's own message.
        if let Some(risks) = self.send(nodes, true)? {
            eprintln!("warning: {risks}");
        }
        let live = nodes.live(self.name)?;
        let (before, after) = (live.newest(), self.derive(&live)?);
        if !before.is_same(&after) {
            let mut accept = self.accept.to_vec();
            accept.extend(live.most_current().accepts_region_risk().then_some(RiskKind::OneRegion));
            let comparison = ConfigComparison {
                before,
                after: &after,
                round_trips: &live.round_trips(),
                down: &Availability::evaluate(&live).unavailable(),
                assessment: None,
                accept: &accept,
            };
            comparison.print();
            comparison.check_risks()?;
        }
        self.check_region_risk(&live, &after)?;
        if self.goal.home.is_none() && live.most_current().home.is_empty() {
            let text = format!(
                "{} has no home region, so no region's writes are preferred; --home sets one",
                self.name
            );
            print_step("info", &text);
        }
        if self.dry_run {
            let text = format!("with this goal, the quorum system would be {}", after.spec());
            print_step("done", &text);
            return Ok(());
        }
        self.set(nodes)
    }

    /// Sets the goal without any check of risks, and waits until it is in force.
    pub(super) fn set(&self, nodes: &KeyspaceClient<'_>) -> Result<()> {
        self.send(nodes, false)?;
        let is_set = |status: &NodeStatus, goal: &GoalStatus| {
            (goal.survive, goal.adapt) == (self.goal.survive, self.goal.adapt)
                && self.goal.home.as_ref().is_none_or(|home| *home == status.home)
        };
        wait_until_in_force(nodes, self.name, is_set)
    }

    /// Requests the goal, and returns the risks that it has because voters are down (M20).
    pub(super) fn send(&self, nodes: &KeyspaceClient<'_>, dry_run: bool) -> Result<Option<String>> {
        let request = |accept| KeyspaceRequest::Goal {
            name: self.name.to_owned(),
            survive: Some(self.goal.survive),
            home: self.goal.home.clone(),
            adapt: self.goal.adapt,
            accept,
            dry_run,
        };

        // While all members vote, the node has no risk to accept, and no reason to wait.
        let live = nodes.live(self.name);
        if live.is_ok_and(|live| !Availability::evaluate(&live).unavailable().is_empty()) {
            // The node judges no other risks of a goal.
            let mut accept = RiskKind::to_risks(self.accept);
            accept.retain(|risk| risk.is_outage());
            return nodes.send_with_retries(&request(accept));
        }
        nodes.send(&request(Vec::new()))
    }

    /// Returns the configuration that the leader is expected to derive.
    fn derive(&self, live: &ClusterStatus) -> Result<Configuration> {
        let (status, now) = (live.most_current(), live.newest());
        let home = self.goal.home.as_ref().unwrap_or(&status.home);
        let goal = GoalStatus::new(self.goal.survive, self.goal.adapt).with_home(home, now.members());
        let lost = status.goal.iter().filter(|_| goal.adapt).flat_map(|known| &known.lost);
        let lost: Vec<NodeId> = lost.copied().collect();
        let proposal = Proposal {
            system: goal.derive(now.members(), &lost, Some(now.spec()), &live.round_trips())?,
            ..now.proposal().clone()
        };
        Ok(now.followed_by(proposal)?)
    }

    /// Checks that the administrator accepts that a region may commit alone. The goal `zone` permits that even if the
    /// system that is derived now, `after`, has no such region: a later move or change of members asks nobody.
    pub(super) fn check_region_risk(&self, live: &ClusterStatus, after: &Configuration) -> Result<()> {
        let has_risk = |of: &Configuration| !of.hazards_of(FailureDomain::Region).is_empty();
        let added = AddedRisk {
            description:
                "with the goal to survive a zone, one region may come to commit alone when the members or the \
                          home change. Losing it could then lose acknowledged writes"
                    .to_owned(),
            risk: Risk::OneRegion,
            is_checked_by_leader: false,
        };
        // If `after` has the risk, the comparison has reported it.
        let is_known = live.most_current().accepts_region_risk() || has_risk(live.newest()) || has_risk(after);
        if self.goal.survive != Survive::Zone || is_known || added.risk.is_accepted(&RiskKind::to_risks(self.accept)) {
            return Ok(());
        }
        let text = format!(
            "RISK: {}\n      to accept it, add --accept-risk one-region",
            added.description
        );
        print_step("risk", &text);
        Err(UnacceptedRisksError {
            risks: vec![added.risk],
            keyspaces: vec![self.name.to_owned()],
            reasons: vec![added.description.clone()],
        }
        .into())
    }
}

/// Returns the configuration that the leader is expected to derive from the keyspace's `goal` after a move to `home`.
pub(super) fn derive_for_home(
    nodes: &KeyspaceClient<'_>,
    name: &str,
    goal: &GoalStatus,
    home: &str,
) -> Result<Configuration> {
    let request = GoalRequest {
        name,
        goal: SurvivalGoal {
            survive: goal.survive,
            home: Some(home.to_owned()),
            adapt: goal.adapt,
        },
        accept: &[],
        dry_run: true,
    };
    request.derive(&nodes.live(name)?)
}

/// M17: prints the risks of the changes of members that a keyspace has yet to make, and then makes without its goal.
/// The end of a goal may be a repair, so a failed assessment does not prevent it.
fn warn_of_pending_steps(nodes: &KeyspaceClient<'_>, name: &str, live: &ClusterStatus) {
    match assess_end_of_goal(nodes, name, live) {
        Ok(warnings) => {
            for warning in warnings {
                let risk = warning
                    .risk
                    .map_or(String::new(), |risk| format!("\n         risk: {risk}"));
                let text = format!("WARNING: once {name} has updated its members, {}{risk}", warning.reason);
                print_step_with("warning", &text, json!({ "warnings": [warning] }));
            }
        }
        Err(error) => print_step(
            "warning",
            &format!("WARNING: the end of the goal was not assessed: {error:#}"),
        ),
    }
}

/// Returns the warnings of a change that only ends the goal of the keyspace, whose status is `live`.
fn assess_end_of_goal(nodes: &KeyspaceClient<'_>, name: &str, live: &ClusterStatus) -> Result<Vec<WarningReport>> {
    let next = live.newest().followed_by(live.newest().proposal().clone())?;
    let report = fetch_assessment(live, &nodes.endpoints_of(name)?, nodes.credentials, &next, true)?;
    Ok(report.unwrap_or_default().warnings)
}

/// Waits until the keyspace has a goal that satisfies `is_wanted` and is in force, and prints it.
pub(super) fn wait_until_in_force(
    nodes: &KeyspaceClient<'_>,
    name: &str,
    is_wanted: impl Fn(&NodeStatus, &GoalStatus) -> bool,
) -> Result<()> {
    let started_at = Instant::now();
    let mut reason = "no node responds".to_owned();
    while started_at.elapsed() < IN_FORCE_TIMEOUT {
        if let Ok(live) = nodes.live(name).inspect_err(|error| reason = format!("{error:#}")) {
            let status = live.most_current();
            reason = match status.goal.as_ref().filter(|goal| is_wanted(status, goal)) {
                Some(goal) if goal.in_force && !status.is_changing() => {
                    print_goal(name, status);
                    return Ok(());
                }
                Some(goal) => (goal.problem.clone()).unwrap_or_else(|| Availability::evaluate(&live).summary()),
                None => "another administrator has changed the goal or the home meanwhile".to_owned(),
            };
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    bail!(
        "the goal of {name} is stored, but not in force after {IN_FORCE_TIMEOUT:?}: {reason}. The leader changes the quorum \
         system as soon as the nodes that it needs vote; `synod keyspace goal {name}` shows when it has"
    )
}

fn print_goal(name: &str, status: &NodeStatus) {
    let (home, system) = (&status.home, &status.quorum_system);
    let mut text = match status.describe_goal() {
        Some(goal) => format!("goal of {name}: {goal}"),
        None => format!("{name} has no goal"),
    };
    if !home.is_empty() {
        text += &format!("\nhome region: {home}");
    }
    text += &format!("\nquorum system: {system}");
    print_step_with(
        "done",
        &text,
        json!({ "goal": status.goal, "home": home, "quorum_system": system }),
    );
}
