//! `synod log-level`: shows and changes the log level of running nodes.

use std::process::ExitCode;

use admin_api::log_level::{LogLevel, LogLevelRequest, PATH};
use anyhow::{Context, Result, anyhow};
use clap::Args;
use client::admin_http::{AdminCredentials, RequestError, request, split_keyspace};
use client::survey::cluster_status::Endpoints;
use serde_json::json;
use settings::parse_log_level;

use crate::output::{is_json, print_json};

/// Shows or changes the log level of running nodes
///
/// The command contacts every given endpoint. A change lasts until the node restarts.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  synod log-level
  synod log-level debug --endpoints 10.1.0.1:7480
  synod log-level info,synod::transport=debug
  synod log-level --reset

Exit codes: 0 success; 1 a node rejected the request or did not respond; 2 the level is invalid.")]
pub(super) struct Arguments {
    /// The new level or filter directives, in the syntax of the setting log.level
    #[arg(value_parser = parse_log_level)]
    level: Option<String>,
    /// Resets the level to the one in the node's settings
    #[arg(long, conflicts_with = "level")]
    reset: bool,
    #[command(flatten)]
    nodes: Endpoints,
    #[command(flatten)]
    credentials: AdminCredentials,
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    let Arguments { nodes, credentials, .. } = arguments;
    nodes.trust.install();
    let level = arguments.level.clone();
    let (method, body) = if level.is_some() || arguments.reset {
        let json = serde_json::to_string(&LogLevelRequest { level });
        ("POST", json.expect("the request serializes to JSON"))
    } else {
        ("GET", String::new())
    };
    let ask = |node: &str| -> Result<LogLevel> {
        let response = request(method, node, PATH, &body, credentials, nodes.timeout);
        match response.map_err(|error| anyhow!("{error}"))? {
            (200, text) => serde_json::from_str(&text).with_context(|| node.to_owned()),
            (code, text) => Err(RequestError::from_status(node, code, text).into()),
        }
    };
    let (mut results, mut code) = (Vec::new(), ExitCode::SUCCESS);
    for (node, _) in nodes.endpoints.iter().map(|endpoint| split_keyspace(endpoint)) {
        match ask(node) {
            Ok(LogLevel { level, configured }) if is_json() => {
                results.push(json!({ "endpoint": node, "level": level, "configured": configured }));
            }
            Ok(LogLevel { level, configured }) => println!("{node}: {level} (configured: {configured})"),
            Err(error) => {
                base::eprintln!("synod log-level: {error:#}");
                results.push(json!({ "endpoint": node, "error": format!("{error:#}") }));
                code = ExitCode::FAILURE;
            }
        }
    }
    if is_json() {
        print_json(results);
    }
    code
}
