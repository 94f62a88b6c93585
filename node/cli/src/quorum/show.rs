//! `synod quorum show`: the quorum system of a running cluster.

use std::fmt::Write;
use std::process::ExitCode;

use clap::Args;
use client::admin_http::keyspace_of;
use client::survey::availability::Availability;
use client::survey::cluster_status::ClusterStatus;
use client::survey::estimate::predict;
use client::survey::keyspace_endpoints::KeyspaceEndpoints;
use serde_json::{Value, json};
use tabled::builder::Builder;
use tabled::settings::Style;

use super::export;
use crate::change::activation_status;
use crate::configuration::describe::{self, format_millis, predictions_json};
use crate::node_names::node_cell;
use crate::output::{fail, print_result};

#[derive(Debug, Args)]
#[command(after_help = "\
One endpoint is enough, because the command finds the other members at their configured addresses. Commit and \
election latency are predicted from the round-trip times that the nodes measure, and are unknown if no reachable \
node has measured them. The predictions exclude disk latency and the time needed to detect a failed leader.

Examples:
  synod quorum show
  synod quorum show --endpoints 10.1.0.1:7480,10.2.0.1:7480 -o json
  synod quorum show --export >cluster.toml

Exit codes: 0 at least one node responded; 1 no node responded.")]
pub(super) struct ShowArgs {
    /// Prints the members and the quorum system as a file for `synod quorum apply`
    #[arg(long)]
    export: bool,
    #[command(flatten)]
    admin: KeyspaceEndpoints,
}

pub(super) fn run(show: &ShowArgs) -> ExitCode {
    let live = match ClusterStatus::fetch_all(&show.admin) {
        Ok(live) => live,
        Err(reason) => return fail("quorum show", reason),
    };
    if show.export {
        let keyspace = keyspace_of(&live.nodes[0].0);
        let status = live.most_current();
        let file = export::to_file(live.newest(), &status.cluster, keyspace, status.goal.is_some());
        print_result(&file, json!({ "epoch": live.newest().epoch(), "toml": file }));
    } else {
        print_result(table(&live), to_json(&live));
    }
    for reason in &live.failures {
        eprintln!("synod quorum show: {reason}");
    }
    ExitCode::SUCCESS
}

fn table(live: &ClusterStatus) -> String {
    let mut text = String::new();
    // Writing to a `String` cannot fail.
    let _ = write(live, &mut text);
    text
}

fn write(live: &ClusterStatus, out: &mut String) -> std::fmt::Result {
    let newest = live.newest();
    let now = Availability::evaluate(live);
    writeln!(out, "{}", now.summary())?;
    writeln!(out, "epoch {}: {}", newest.epoch(), activation_status(live))?;
    let mut members = Builder::default();
    members.push_record(["node", "region", "zone", "role", "incarnation", "peer address"]);
    for member in newest.members() {
        members.push_record([
            node_cell(&member.name, member.node),
            member.region.clone(),
            member.zone.clone(),
            member.role.to_string(),
            member.incarnation.to_string(),
            member.address.clone(),
        ]);
    }
    writeln!(out, "{}\n", members.build().with(Style::sharp()))?;
    let mut spare = Builder::default();
    spare.push_record(["any that may be lost", "if all are up", "now"]);
    for row in now.rows() {
        spare.push_record(row);
    }
    writeln!(out, "{}\n", spare.build().with(Style::sharp()))?;
    write!(out, "{}", describe::describe(newest))?;
    let mut times = Builder::default();
    times.push_record(["if the leader is in", "a commit takes", "an election takes"]);
    let predictions = predict(newest, &live.round_trips());
    let unknown = predictions
        .iter()
        .any(|prediction| prediction.commit.is_none() || prediction.election.is_none());
    for prediction in predictions {
        let time = |micros: Option<u64>| micros.map_or_else(|| "not known".to_owned(), format_millis);
        times.push_record([prediction.region, time(prediction.commit), time(prediction.election)]);
    }
    writeln!(
        out,
        "\npredicted from the round trips measured now by {}:",
        format_node_count(live.nodes.len())
    )?;
    writeln!(out, "{}", times.build().with(Style::sharp()))?;
    let unheard: Vec<&str> = live
        .missing_members()
        .iter()
        .map(|member| member.name.as_str())
        .collect();
    if unknown && !unheard.is_empty() {
        writeln!(
            out,
            "warning: {} did not respond: add their admin addresses to --endpoints",
            unheard.join(", ")
        )?;
    }
    Ok(())
}

fn format_node_count(nodes: usize) -> String {
    match nodes {
        1 => "1 node".to_owned(),
        _ => format!("{nodes} nodes"),
    }
}

fn to_json(live: &ClusterStatus) -> Value {
    let newest = live.newest();
    let mut json = describe::to_json(newest);
    json["epoch"] = json!(newest.epoch());
    json["from_slot"] = json!(live.newest_from());
    json["in_force"] = json!(live.chosen() + 1 >= live.newest_from());
    json["leader"] = json!(live.leader().map(|status| status.node));
    json["now"] = Availability::evaluate(live).json();
    json["predictions"] = predictions_json(&predict(newest, &live.round_trips()));
    json
}
