//! Prints the steps and errors of commands, and maps errors to exit codes.

use std::process::ExitCode;

use anyhow::{Error, Result};
use serde_json::{Value, json};

use crate::PrintFormat;
use crate::quorum::risk::UnacceptedRisksError;

/// Prints one step of a change: as plain text, or as a line of JSON.
pub(crate) fn print_step(format: PrintFormat, step: &str, text: &str) {
    match format {
        PrintFormat::Table => println!("{text}"),
        PrintFormat::Json => println!("{}", json!({ "step": step, "text": text })),
    }
}

/// Returns exit code 0 on success. Otherwise prints the error with its causes, and returns 1.
pub(crate) fn exit_code(command: &str, result: Result<()>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("synod {command}: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Like [`exit_code`], for commands that change the cluster. With `-o json`, a failure also ends standard output with
/// a line that programs such as the Kubernetes operator can parse.
pub(crate) fn change_exit_code(command: &str, format: PrintFormat, result: Result<()>) -> ExitCode {
    if let (Err(error), PrintFormat::Json) = (&result, format) {
        println!("{}", failure_json(error));
    }
    exit_code(command, result)
}

/// Prints an error in the arguments or in the files that they name, and returns exit code 2.
pub(crate) fn invalid_usage(command: &str, error: impl Into<Error>) -> ExitCode {
    eprintln!("synod {command}: {:#}", error.into());
    ExitCode::from(2)
}

fn failure_json(error: &Error) -> Value {
    let risks = error.downcast_ref().map(UnacceptedRisksError::names);
    let mut line = json!({ "step": "failed", "text": format!("{error:#}"), "risks": risks.unwrap_or_default() });
    if let Some(UnacceptedRisksError { keyspaces, .. }) = error.downcast_ref() {
        line["keyspaces"] = json!(keyspaces);
    }
    line
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;
    use control::assessment::Risk;

    use super::*;

    #[test]
    fn a_rejection_lists_its_risks_in_json_and_in_the_message() {
        let rejection = Error::new(UnacceptedRisksError {
            risks: vec![Risk::OneZone, Risk::Behind],
            keyspaces: vec!["orders".to_owned()],
        });
        let message = rejection.to_string();
        assert!(
            message.ends_with("To accept it: --accept-risk one-zone --accept-risk behind"),
            "{message}"
        );
        assert_eq!(
            failure_json(&rejection.context("orders")),
            json!({ "step": "failed", "text": format!("orders: {message}"), "risks": ["one-zone", "behind"], "keyspaces": ["orders"] })
        );
    }

    #[test]
    fn any_other_failure_has_no_risks() {
        assert_eq!(failure_json(&anyhow!("no node responded"))["risks"], json!([]));
    }
}
