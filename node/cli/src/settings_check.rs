//! `synod settings check`: validates a node's settings without starting it.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Error, Result};
use clap::{Args, Subcommand};
use serde_json::json;
use settings::{SettingError, Settings, SettingsErrors, SettingsLayers};

use crate::output::{exit_code, format_warnings, invalid_usage, is_json, print_json, print_result};
use crate::start::SettingsOverrides;

const COMMAND: &str = "settings check";

/// Validates the settings of a node
#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Validates a settings file and the certificates that it names, without starting the node
    Check(CheckArgs),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Environment variables and flags override the file, as with `synod start`. The command writes nothing and opens no \
port, so the node may be running.

Examples:
  synod settings check shop/n1/synod.toml
  synod settings check deploy/synod.toml --node euw1-a --skip-certificates

Exit codes: 0 the settings are valid; 1 they are invalid; 2 invalid usage, or the file cannot be read.")]
struct CheckArgs {
    /// The settings file
    file: PathBuf,
    #[command(flatten)]
    overrides: SettingsOverrides,
    /// Does not load the certificates and their keys, for example because they are on another machine
    #[arg(long)]
    skip_certificates: bool,
}

pub(super) fn run(arguments: &Arguments) -> ExitCode {
    let Command::Check(check) = &arguments.command;
    match check.overrides.layers(Some(&check.file)) {
        Ok(layers) => exit_code(COMMAND, check.report(&layers)),
        Err(error) => invalid_usage(COMMAND, error),
    }
}

impl CheckArgs {
    fn report(&self, layers: &SettingsLayers) -> Result<()> {
        let settings = self.validate(layers).map_err(report_errors)?;
        let (node, cluster, mut warnings) = (settings.node, &settings.cluster, settings.warnings());
        if !self.skip_certificates {
            warnings.extend(server::certificate_warnings(&settings));
        }
        let text = format!("{} is valid for node {node} of cluster {cluster}", self.file.display());
        print_result(
            text + &format_warnings(&warnings),
            json!({ "valid": true, "cluster": cluster, "node": node, "warnings": warnings }),
        );
        Ok(())
    }

    fn validate(&self, layers: &SettingsLayers) -> Result<Settings, SettingsErrors> {
        let settings = Settings::resolve(layers)?;
        if self.skip_certificates {
            return Ok(settings);
        }
        let errors = server::check_certificates(&settings);
        if errors.is_empty() {
            Ok(settings)
        } else {
            Err(SettingsErrors(errors))
        }
    }
}

/// Prints the errors for programs, with the fields of `synod quorum check`.
fn report_errors(errors: SettingsErrors) -> Error {
    if is_json() {
        let fields = |error: &SettingError| json!({ "origin": error.origin, "line": error.line, "key": error.key, "reason": error.reason });
        print_json(json!({ "valid": false, "faults": Vec::from_iter(errors.0.iter().map(fields)) }));
    }
    errors.into()
}
