//! `synod log-level`: shows and changes the log level of running nodes.

use std::process::ExitCode;

use clap::Args;
use client::survey::get::{Operator, parted, request};
use client::survey::live::Endpoints;
use server::http::log_level::{LogLevel, LogLevelRequest, PATH};
use settings::parse_log_level;

/// Shows or changes the log level of running nodes
///
/// It asks every endpoint that is named. A change lasts until the node restarts.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  synod log-level
  synod log-level debug --endpoint 10.1.0.1:7480
  synod log-level info,synod::transport=debug
  synod log-level --reset

Exit codes: 0 done; 1 a node refused, or did not answer; 2 the level is invalid.")]
pub(super) struct Arguments {
    /// The new level, or directives, as for log.level
    #[arg(value_parser = parse_log_level)]
    level: Option<String>,
    /// Goes back to the level of the node's settings
    #[arg(long, conflicts_with = "level")]
    reset: bool,
    #[command(flatten)]
    nodes: Endpoints,
    #[command(flatten)]
    operator: Operator,
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    let Arguments { nodes, operator, .. } = arguments;
    nodes.trust.rule();
    let level = arguments.level.clone();
    let (method, body) = if level.is_some() || arguments.reset {
        let json = serde_json::to_string(&LogLevelRequest { level });
        ("POST", json.expect("a text is JSON"))
    } else {
        ("GET", String::new())
    };
    let mut code = ExitCode::SUCCESS;
    for (node, _) in nodes.endpoints.iter().map(|endpoint| parted(endpoint)) {
        let failure = match request(method, node, PATH, &body, operator, nodes.timeout).map_err(String::from) {
            Ok((200, text)) => match serde_json::from_str(&text) {
                Ok(LogLevel { level, configured }) => {
                    println!("{node}: {level} (configured: {configured})");
                    continue;
                }
                Err(error) => format!("{node}: {error}"),
            },
            Ok((404, _)) => format!("{node} runs an older build, which changes its log level only at a restart"),
            Ok((_, text)) => format!("{node}: {}", text.trim()),
            Err(reason) => reason,
        };
        eprintln!("synod log-level: {failure}");
        code = ExitCode::FAILURE;
    }
    code
}
