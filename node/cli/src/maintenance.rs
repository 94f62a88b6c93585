//! `synod maintenance`: lists, requests and ends maintenance permits.

use std::process::ExitCode;
use std::time::Duration;

use admin_api::maintenance::{PermitRequest, PermitStatus};
use anyhow::{Context, Result, bail};
use clap::{Args, Subcommand};
use client::admin::{AdminClient, calls};
use client::admin_http::AdminCredentials;
use client::survey::cluster_status::Endpoints;
use serde_json::json;
use settings::parse_duration;
use tabled::builder::Builder;
use tabled::settings::Style;

use crate::node_names::NodeNames;
use crate::output::{exit_code, is_json, print_result, print_step_with};

/// Lists the nodes in maintenance, or requests or ends a maintenance permit
///
/// A node gets a maintenance permit if every keyspace keeps its quorums without that node and without the nodes that
/// are already down or in maintenance. The permit ends when the node has restarted and caught up, or when it expires.
/// `synod drain --wait` requests a permit automatically.
///
/// If a keyspace needs the node even while all other nodes run, waiting would not help. The permit is then granted,
/// with a warning that names the keyspace.
#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "\
Examples:
  synod maintenance
  synod maintenance request eu-west-1-1 --duration 10m && ssh root@10.2.0.2 reboot
  synod maintenance end eu-west-1-1

Exit codes: 0 success; 1 the request was rejected, or no node responded."
)]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    admin: Endpoints,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Requests or renews a maintenance permit for a node
    Request {
        /// How long the permit lasts; at most 24h
        #[arg(long, value_parser = parse_duration, default_value = "10m")]
        duration: Duration,
        /// Grants the permit even if a keyspace would lose its quorum
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        about: NodeArgs,
    },
    /// Ends the permit of a node that will not be stopped after all, or will not be back soon
    End(NodeArgs),
}

#[derive(Debug, Args)]
struct NodeArgs {
    /// The node, by name or number
    #[arg(value_parser = parse_node_name)]
    node: String,
    #[command(flatten)]
    admin: Endpoints,
    #[command(flatten)]
    credentials: AdminCredentials,
}

/// Validates a node name, which becomes part of a URL path.
fn parse_node_name(text: &str) -> Result<String> {
    let is_plain = |letter: char| letter.is_alphanumeric() || "-_.".contains(letter);
    if text.is_empty() || !text.chars().all(is_plain) {
        bail!("a node name may contain only letters, digits, -, _ and .");
    }
    Ok(text.to_owned())
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    let done = match &arguments.command {
        None => list(arguments),
        Some(Command::Request { duration, force, about }) => request_permit(about, *duration, *force),
        Some(Command::End(about)) => end_permit(about),
    };
    exit_code("maintenance", done)
}

fn list(arguments: &Arguments) -> Result<()> {
    let page = AdminClient::anonymous(&arguments.admin).send(&calls::list_permits())?;
    let permits: Vec<PermitStatus> = serde_json::from_value(page["leaves"].clone()).context("invalid response")?;
    print_result(format_permits(permits, &arguments.admin), page);
    Ok(())
}

fn format_permits(permits: Vec<PermitStatus>, nodes: &Endpoints) -> String {
    if permits.is_empty() {
        return "no node is in maintenance".to_owned();
    }
    // JSON has no table.
    let names = if is_json() {
        NodeNames::default()
    } else {
        NodeNames::fetch(nodes)
    };
    let mut table = Builder::default();
    table.push_record(["node", "permit", "time left"]);
    for permit in permits {
        table.push_record([
            names.by_name(&permit.node),
            permit.kind.name().to_owned(),
            format_seconds(permit.seconds_left),
        ]);
    }
    table.build().with(Style::sharp()).to_string()
}

fn request_permit(about: &NodeArgs, time: Duration, force: bool) -> Result<()> {
    let asked = PermitRequest {
        node: about.node.clone(),
        seconds: time.as_secs(),
        force,
        taken: false,
    };
    let response = AdminClient::new(&about.admin, &about.credentials).send(&calls::request_permit(&asked))?;
    let permit: PermitStatus = serde_json::from_value(response.clone()).context("invalid response")?;
    if let Some(warning) = outage_warning(&permit.node, &permit.stops.unwrap_or_default()) {
        eprintln!("synod maintenance: {warning}");
    }
    let text = format!(
        "{} is in maintenance for {}",
        permit.node,
        format_seconds(permit.seconds_left)
    );
    print_result(text, response);
    Ok(())
}

/// Returns the warning about the keyspaces that stop with a node, if there are any.
pub(super) fn outage_warning(node: &str, keyspaces: &[String]) -> Option<String> {
    let subject = match keyspaces {
        [] => return None,
        [keyspace] => format!("the keyspace {keyspace} has"),
        _ => format!("the keyspaces {} have", keyspaces.join(", ")),
    };
    Some(format!(
        "warning: while {node} is stopped, {subject} no quorum for writes or elections"
    ))
}

fn end_permit(about: &NodeArgs) -> Result<()> {
    AdminClient::new(&about.admin, &about.credentials).send(&calls::end_permit(&about.node))?;
    let text = format!("{} is not in maintenance", about.node);
    print_step_with("done", &text, json!({ "node": about.node }));
    Ok(())
}

fn format_seconds(seconds: u64) -> String {
    match (seconds / 60, seconds % 60) {
        (0, seconds) => format!("{seconds} s"),
        (minutes, 0) => format!("{minutes} min"),
        (minutes, seconds) => format!("{minutes} min {seconds} s"),
    }
}
