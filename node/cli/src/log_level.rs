//! `synod log-level`: shows and changes the log level of running nodes.

use std::process::ExitCode;

use clap::Args;
use client::survey::admin::{AdminCredentials, request, split_keyspace};
use client::survey::cluster_status::Endpoints;
use server::http::log_level::{LogLevel, LogLevelRequest, PATH};
use settings::parse_log_level;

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
    operator: AdminCredentials,
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    let Arguments { nodes, operator, .. } = arguments;
    nodes.trust.install();
    let level = arguments.level.clone();
    let (method, body) = if level.is_some() || arguments.reset {
        let json = serde_json::to_string(&LogLevelRequest { level });
        ("POST", json.expect("the request serializes to JSON"))
    } else {
        ("GET", String::new())
    };
    let mut code = ExitCode::SUCCESS;
    for (node, _) in nodes.endpoints.iter().map(|endpoint| split_keyspace(endpoint)) {
        let failure = match request(method, node, PATH, &body, operator, nodes.timeout) {
            Ok((200, text)) => match serde_json::from_str(&text) {
                Ok(LogLevel { level, configured }) => {
                    println!("{node}: {level} (configured: {configured})");
                    continue;
                }
                Err(error) => format!("{node}: {error}"),
            },
            Ok((404, _)) => format!("{node} runs an older version that can change its log level only with a restart"),
            Ok((_, text)) => format!("{node}: {}", text.trim()),
            Err(error) => error.to_string(),
        };
        eprintln!("synod log-level: {failure}");
        code = ExitCode::FAILURE;
    }
    code
}
