//! Formats a plan: the latency and fault tolerance of each choice, and the commands that apply the recommended one.

use std::collections::BTreeSet;
use std::fmt::Write;

use base::shell::quote;
use client::survey::leadership::{home_command, leader_command};
use control::assessment::added_risks;
use layout::REMOTE_RELUCTANCE;
use quorum::Proposal;
use quorum::planner::{ChoiceReason, FailureCounts, Plan, PlanChoice, PlanRequest};
use quorum::resilience::FailureDomain;
use settings::keyspace::DEFAULT;
use tabled::builder::Builder;
use tabled::settings::Style;

use super::plan::PlanInput;
use crate::configuration::describe::format_millis;
use crate::configuration::read_modes;

/// The failure domains, in the order in which they are printed.
const DOMAIN_ORDER: [FailureDomain; 3] = [FailureDomain::Region, FailureDomain::Zone, FailureDomain::Node];

/// The width at which a quorum system in the table is wrapped.
const MAX_SYSTEM_WIDTH: usize = 56;

/// Formats the plan as text and tables.
pub(super) fn table(input: &PlanInput, request: &PlanRequest, plan: &Plan) -> String {
    let mut text = String::new();
    // Writing to a `String` cannot fail.
    let _ = write(input, request, plan, &mut text);
    text
}

fn write(input: &PlanInput, request: &PlanRequest, plan: &Plan, out: &mut String) -> std::fmt::Result {
    let best = &plan.choices[0];
    writeln!(out, "{}", format_placement(request))?;
    if request.electing == request.committing {
        writeln!(
            out,
            "to survive, electing and committing: the loss of {}",
            request.electing
        )?;
    } else {
        writeln!(
            out,
            "to survive, electing: the loss of {}; committing: of {}",
            request.electing, request.committing
        )?;
    }
    writeln!(
        out,
        "\nbest of {} systems: {}, led from {}\n",
        plan.examined, best.system, best.region
    )?;
    writeln!(out, "{}\n", costs(plan))?;
    for (number, choice) in (1..).zip(&plan.choices) {
        writeln!(out, "{number}: {}: {}", reason(input, choice), choice.why)?;
    }
    let what = if has_separate_read_latency(request) {
        "a write / a read"
    } else {
        "a write, or a linearizable read"
    };
    writeln!(out, "\nclients wait for {what}:\n{}", waits(request, plan))?;
    if let Some((planned, trades)) = request.everywhere.zip(best.compare_read_modes(request)) {
        writeln!(
            out,
            "\nchoice 1 in both read modes:\n{}",
            read_modes::table(&trades, &planned)
        )?;
    }
    for hazard in &best.hazards {
        writeln!(out, "\nwarning: {hazard}")?;
    }
    write_trade_off(plan, out)?;
    let commands = commands(input, request, plan);
    let heading = match &input.current {
        Some(_) if commands.is_empty() => "the cluster already has this system",
        Some(_) => "to apply it:",
        None => "to apply it to a running cluster:",
    };
    writeln!(out, "\n{heading}")?;
    for command in commands {
        writeln!(out, "  {command}")?;
    }
    if input.current.is_none() {
        writeln!(
            out,
            "for a new cluster, in the settings of every initial member:\n  system = {}",
            toml::Value::from(best.system.to_string())
        )?;
        if spans_regions(request) {
            writeln!(
                out,
                "and of those outside {}:\n  reluctance = {REMOTE_RELUCTANCE}",
                best.region
            )?;
        }
    }
    Ok(())
}

/// Returns whether members in more than one region may lead.
fn spans_regions(request: &PlanRequest) -> bool {
    let leaders = request.members.iter().filter(|member| member.role.leads());
    BTreeSet::from_iter(leaders.map(|member| &member.region)).len() > 1
}

/// Explains what it costs that the recommended choice loses no acknowledged write with a region.
fn write_trade_off(plan: &Plan, out: &mut String) -> std::fmt::Result {
    let best = &plan.choices[0];
    // A system that also keeps committing without a region needs no explanation.
    if best.electing.regions == 0 || best.committing.regions > 0 {
        return Ok(());
    }
    writeln!(
        out,
        "\nchoice 1 keeps all acknowledged writes if a region is lost, but writes may then stop"
    )?;
    if best.committing.nodes == 0 {
        writeln!(out, "warning: the loss of one node can stop its writes, too")?;
    }
    for (number, choice) in (1..).zip(&plan.choices) {
        if let ChoiceReason::Survives { electing, .. } = choice.reason
            && choice.risk.is_some()
            && choice.commit < best.commit
        {
            writeln!(
                out,
                "choice {number} is faster, but can lose acknowledged writes with a region: --survive '{electing}'"
            )?;
        }
    }
    Ok(())
}

fn has_separate_read_latency(request: &PlanRequest) -> bool {
    request.leases || request.everywhere.is_some()
}

/// Breaks a long quorum system into lines, after commas.
fn wrap_system(system: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for part in system.split_inclusive(", ") {
        match lines.last_mut() {
            Some(line) if line.len() + part.len() <= MAX_SYSTEM_WIDTH => line.push_str(part),
            _ => lines.push(part.to_owned()),
        }
    }
    lines.join("\n")
}

/// Formats the voters per region, such as `nodes: 2 in us-east-1, 1 in eu-west-1`.
fn format_placement(request: &PlanRequest) -> String {
    let count = |region: &String| {
        let voters = request
            .members
            .iter()
            .filter(|member| member.role.votes() && member.region == *region);
        voters.count()
    };
    let counts = request
        .regions
        .iter()
        .map(|region| (region, count(region)))
        .filter(|(_, count)| *count > 0);
    let counts = counts.map(|(region, count)| format!("{count} in {region}"));
    format!("nodes: {}", counts.collect::<Vec<_>>().join(", "))
}

fn costs(plan: &Plan) -> String {
    let mut table = Builder::default();
    table.push_record([
        "",
        "quorum system",
        "leader in",
        "commit",
        "without\na node",
        "without\na region",
        "election",
        "electing\nmay lose",
        "committing\nmay lose",
        "busiest\nnode",
    ]);
    for (number, choice) in (1..).zip(&plan.choices) {
        let after = |cost: Option<u64>| cost.map_or_else(|| "may stop".to_owned(), format_millis);
        table.push_record([
            number.to_string(),
            wrap_system(&choice.system.to_string()),
            choice.region.clone(),
            format_millis(choice.commit),
            after(choice.commit_without_node),
            after(choice.commit_without_region),
            format_millis(choice.election),
            format_losses(choice.electing),
            format_losses(choice.committing),
            choice
                .capacity
                .map_or_else(|| "?".to_owned(), |capacity| format!("{:.0} %", 100.0 / capacity)),
        ]);
    }
    table.build().with(Style::sharp()).to_string()
}

fn waits(request: &PlanRequest, plan: &Plan) -> String {
    let mut table = Builder::default();
    let clients = &plan.choices[0].clients;
    let regions = clients.iter().map(|wait| wait.region.clone());
    table.push_record(
        [String::new()]
            .into_iter()
            .chain(regions)
            .chain(["on average".to_owned()]),
    );
    for (number, choice) in (1..).zip(&plan.choices) {
        let waits = choice.clients.iter().map(|wait| {
            let write = format_millis(wait.write);
            if has_separate_read_latency(request) {
                format!("{write} / {}", format_millis(wait.read))
            } else {
                write
            }
        });
        table.push_record(
            [number.to_string()]
                .into_iter()
                .chain(waits)
                .chain([format_millis(choice.mean)]),
        );
    }
    table.build().with(Style::sharp()).to_string()
}

/// Formats tolerated failures with the largest domain first. Zones appear only if they differ from regions.
fn format_losses(losses: FailureCounts) -> String {
    let there = DOMAIN_ORDER.into_iter().filter(|domain| losses.of(*domain) > 0);
    let mut last = 0;
    let parts = there.filter_map(|domain| {
        let count = losses.of(domain);
        let news = count != last;
        last = count;
        news.then(|| format!("{count} {domain}{}", if count == 1 { "" } else { "s" }))
    });
    let parts: Vec<String> = parts.collect();
    if parts.is_empty() {
        "nothing".to_owned()
    } else {
        parts.join(", ")
    }
}

fn reason(input: &PlanInput, choice: &PlanChoice) -> String {
    match &choice.reason {
        ChoiceReason::Recommended => "recommended".to_owned(),
        ChoiceReason::Led { region } => format!("the best with the leader in {region}"),
        ChoiceReason::Asked if input.current.as_ref().is_some_and(|now| *now.spec() == choice.system) => {
            "as it is now".to_owned()
        }
        ChoiceReason::Asked => "as you asked".to_owned(),
        ChoiceReason::Survives { electing, committing } if electing == committing => {
            format!("the best that survives the loss of {electing}")
        }
        ChoiceReason::Survives { electing, committing } => {
            format!("the best that survives the loss of {electing} electing and of {committing} committing")
        }
    }
}

/// Returns the commands that change a running cluster to the recommended choice.
pub(super) fn commands(input: &PlanInput, request: &PlanRequest, plan: &Plan) -> Vec<String> {
    let best = &plan.choices[0];
    let mut commands = Vec::new();
    let name = input.keyspace.as_deref().unwrap_or(DEFAULT);
    let of = (input.keyspace.as_ref()).map_or(String::new(), |name| format!(" --keyspace {name}"));
    let move_leader = match &input.current {
        Some(now) => leader_command(name, now, &input.leadership, &best.region),
        None => spans_regions(request).then(|| home_command(name, &best.region)),
    };
    let there = input.current.as_ref().is_some_and(|now| *now.spec() == best.system);
    // A goal would derive another system for a new home. Applying a system ends the goal.
    let is_rederived = input.has_goal && input.leadership.home != best.region && move_leader.is_some();
    if !there || is_rederived {
        let system = quote(best.system.to_string());
        let risks: String = risks(input, best)
            .iter()
            .map(|risk| format!(" --accept-risk {risk}"))
            .collect();
        commands.push(format!("synod quorum apply{of} --system {system}{risks}"));
    }
    commands.extend(move_leader);
    let within = request.everywhere.map(|planned| planned.write_within / 1000);
    if let Some(within) = within.filter(|within| !input.reads.everywhere || *within != input.reads.write_within_ms) {
        let within = (within > 0).then(|| format!(" --max-write-delay {within}ms"));
        commands.push(format!(
            "synod keyspace reads {name} --local-reads{}",
            within.unwrap_or_default()
        ));
    }
    commands
}

/// Returns the risks that must be accepted when the plan is applied with `synod quorum apply`. For a running cluster,
/// these are the risks that the change adds. Otherwise they are all risks of the quorum system.
fn risks(input: &PlanInput, best: &PlanChoice) -> Vec<String> {
    let Some(now) = &input.current else {
        return best.risk.iter().cloned().collect();
    };
    let proposal = Proposal {
        system: best.system.clone(),
        ..now.proposal().clone()
    };
    let Ok(after) = now.followed_by(proposal) else {
        return Vec::new();
    };
    added_risks(now, &after, &[])
        .iter()
        .map(|added| added.risk.to_string())
        .collect()
}
