//! `synod absence`: the nodes that may be away.

use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use client::survey::get::{Operator, parted, request};
use client::survey::live::Endpoints;
use serde_json::Value;
use server::absence::pages::{ANSWERED_WITHIN, LeaveRequest, OnLeave, PATH};
use settings::parse_duration;
use tabled::builder::Builder;
use tabled::settings::Style;

/// Shows the nodes that may be away; asks for such a leave, or ends it
///
/// A node gets leave if the quorums of every keyspace can spare it, beside the nodes that are down or on leave. The leave ends when the
/// node has restarted and caught up, or with its time. `synod drain --leave` asks by itself.
#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "\
Examples:
  synod absence
  synod absence ask eu-west-1-1 --for 10m && ssh root@10.2.0.2 reboot
  synod absence end eu-west-1-1

Exit codes: 0 done; 1 refused, or no node answers."
)]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    /// Prints the list as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    whom: Endpoints,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Asks for leave for a node, or renews it
    Ask {
        /// How long it may be away; at most 24h
        #[arg(long = "for", value_name = "TIME", value_parser = parse_duration, default_value = "10m")]
        time: Duration,
        /// Gives it leave even if a keyspace then loses its quorum
        #[arg(long)]
        anyway: bool,
        #[command(flatten)]
        about: About,
    },
    /// Ends the leave of a node that will not stop after all, or not come back soon
    End(About),
}

#[derive(Debug, Args)]
struct About {
    /// The node, by name or number
    #[arg(value_parser = name_of_node)]
    node: String,
    #[command(flatten)]
    whom: Endpoints,
    #[command(flatten)]
    operator: Operator,
}

/// It becomes part of a path.
fn name_of_node(text: &str) -> Result<String, String> {
    let is_plain = |letter: char| letter.is_alphanumeric() || "-_.".contains(letter);
    if text.is_empty() || !text.chars().all(is_plain) {
        return Err("a name has only letters, digits, -, _ and .".to_owned());
    }
    Ok(text.to_owned())
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    let done = match &arguments.command {
        None => list(arguments),
        Some(Command::Ask { time, anyway, about }) => ask(about, *time, *anyway),
        Some(Command::End(about)) => end(about),
    };
    match done {
        Ok(said) => {
            println!("{said}");
            ExitCode::SUCCESS
        }
        Err(reason) => {
            eprintln!("synod absence: {reason}");
            ExitCode::FAILURE
        }
    }
}

fn list(arguments: &Arguments) -> Result<String, String> {
    let page = call(&arguments.whom, &Operator::default(), "GET", PATH, "")?;
    if arguments.json {
        return Ok(format!("{page:#}"));
    }
    let leaves: Vec<OnLeave> = serde_json::from_value(page["leaves"].clone()).map_err(senseless)?;
    if leaves.is_empty() {
        return Ok("no node is on leave".to_owned());
    }
    let mut table = Builder::default();
    table.push_record(["node", "leave", "time left"]);
    for leave in leaves {
        table.push_record([leave.node, leave.kind.name().to_owned(), span(leave.seconds_left)]);
    }
    Ok(table.build().with(Style::sharp()).to_string())
}

fn ask(about: &About, time: Duration, anyway: bool) -> Result<String, String> {
    let asked = LeaveRequest {
        node: about.node.clone(),
        seconds: time.as_secs(),
        anyway,
        taken: false,
    };
    let json = serde_json::to_string(&asked).map_err(|error| error.to_string())?;
    let answer = call(&about.whom, &about.operator, "POST", PATH, &json)?;
    let leave: OnLeave = serde_json::from_value(answer).map_err(senseless)?;
    Ok(format!("{} may be away for {}", leave.node, span(leave.seconds_left)))
}

fn end(about: &About) -> Result<String, String> {
    call(
        &about.whom,
        &about.operator,
        "DELETE",
        &format!("{PATH}/{}", about.node),
        "",
    )?;
    Ok(format!("{} is not on leave", about.node))
}

/// Asks the nodes one after the other, until one says yes, or no for good. Another node may reach more leaders.
fn call(whom: &Endpoints, operator: &Operator, method: &str, path: &str, json: &str) -> Result<Value, String> {
    whom.trust.rule();
    let patience = whom.timeout
        + if method == "GET" {
            Duration::ZERO
        } else {
            ANSWERED_WITHIN
        };
    let (mut refusal, mut silences) = (None, Vec::new());
    for endpoint in whom.endpoints.iter().map(|endpoint| parted(endpoint).0) {
        let (code, body) = match request(method, endpoint, path, json, operator, patience).map_err(String::from) {
            Ok(answer) => answer,
            Err(reason) => {
                silences.push(reason);
                continue;
            }
        };
        let answer: Value = serde_json::from_str(&body).unwrap_or_default();
        match (code, answer["reason"].as_str()) {
            (200, _) => return Ok(answer),
            (_, Some(reason)) if answer["again"] == true => _ = refusal.get_or_insert(format!("not now: {reason}")),
            (_, Some(reason)) => return Err(reason.to_owned()),
            (404, None) => silences.push(format!("{endpoint} is of an older build, which knows no leaves")),
            _ => silences.push(format!("{endpoint}: {}", body.trim())),
        }
    }
    Err(refusal.unwrap_or_else(|| silences.join("\n")))
}

fn senseless(error: serde_json::Error) -> String {
    format!("the answer makes no sense: {error}")
}

fn span(seconds: u64) -> String {
    match (seconds / 60, seconds % 60) {
        (0, seconds) => format!("{seconds} s"),
        (minutes, 0) => format!("{minutes} min"),
        (minutes, seconds) => format!("{minutes} min {seconds} s"),
    }
}
