//! Prints the results, steps and errors of all commands, as text or as JSON, and maps errors to exit codes.
//!
//! With `-o json`, standard output has only JSON: either one result, or one line per step. A failure ends it with the
//! step `failed`, unless the result has been printed, because programs parse that as a single document.
//!
//! Every warning is in the JSON too: [`warnings`] finds them in the text of a result and in each `eprintln!`, and
//! [`stream`] decides where they go.

mod stream;
mod warnings;

use std::fmt::Display;
use std::io::IsTerminal;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use anyhow::{Error, Result};
use base::format::PrintFormat;
use base::text::escape_lines;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde::Serialize;
use serde_json::{Value, json};

use crate::advice::Advice;
use crate::risk::UnacceptedRisksError;
use stream::{DocumentKind, JsonStream};
use warnings::WarningForm;

/// Prints text. With `-o json` it becomes the step `info`, so that no command can mix text into its JSON.
macro_rules! print {
    ($($text:tt)+) => { $crate::output::print_text(&format!($($text)+)) };
}

/// Like `print!`, with a newline.
macro_rules! println {
    ($($text:tt)+) => { print!("{}\n", format_args!($($text)+)) };
}

/// Prints a line to standard error. With `-o json`, a warning is also added to the JSON.
macro_rules! eprintln {
    ($($text:tt)+) => { $crate::output::print_message(&format!($($text)+)) };
}

static IS_JSON: AtomicBool = AtomicBool::new(false);
static STREAM: Mutex<JsonStream> = Mutex::new(JsonStream::new());

/// Selects the format of this process's standard output.
pub(crate) fn set_format(format: PrintFormat) {
    IS_JSON.store(format == PrintFormat::Json, Ordering::Relaxed);
}

pub(crate) fn is_json() -> bool {
    IS_JSON.load(Ordering::Relaxed)
}

/// Implements `print!`.
pub(crate) fn print_text(text: &str) {
    if is_json() {
        print_step("info", text.trim_end());
    } else {
        base::print!("{text}");
    }
}

/// Implements `eprintln!`.
pub(crate) fn print_message(message: &str) {
    base::eprintln!("{message}");
    if let Some(warning) = warnings::find_in_message(message) {
        write_stream(|stream| stream.on_warning(warning));
    }
}

/// Prints the only result of a command in the selected format. A newline is added to a text that lacks one.
pub(crate) fn print_result(text: impl Display, json: impl Serialize) {
    print_document(&text.to_string(), json!(json), DocumentKind::Result(WarningForm::Text));
}

/// Like [`print_result_with_advice`], for a result whose `warnings` are objects with `keyspaces`, `reason` and `risk`.
pub(crate) fn print_assessed_result(text: &str, mut json: Value) {
    json["advice"] = json!(Advice::find_all(text));
    print_document(text, json, DocumentKind::Result(WarningForm::Report));
}

/// Prints the preview of a change. Its JSON takes one line, unless it is the `only_output` of a successful command.
pub(crate) fn print_preview(text: &str, mut json: Value, only_output: bool) {
    if is_json() && !only_output {
        warnings::add(&mut json, &find_warnings(text), WarningForm::Report);
        return write_stream(|stream| stream.on_step(&json));
    }
    print_document(text, json, DocumentKind::Preview);
}

fn print_document(text: &str, json: Value, kind: DocumentKind) {
    if !is_json() {
        return base::println!("{}", text.strip_suffix('\n').unwrap_or(text));
    }
    write_stream(|stream| stream.on_document(json, kind));
    for warning in warnings::find_in_result(text) {
        write_stream(|stream| stream.on_warning(warning));
    }
}

fn find_warnings(text: &str) -> Vec<String> {
    Vec::from_iter(warnings::find_in_result(text).map(str::to_owned))
}

/// Like [`print_result`], and adds the text's advice to the JSON object. The text must not show keys or other data of
/// clients, which could pose as advice.
pub(crate) fn print_result_with_advice(text: impl Display, json: impl Serialize) {
    let (text, mut json) = (text.to_string(), json!(json));
    if is_json() {
        json["advice"] = json!(Advice::find_all(&text));
    }
    print_result(text, json);
}

/// Returns the warnings as lines to append to a result.
pub(crate) fn format_warnings(warnings: &[String]) -> String {
    warnings
        .iter()
        .flat_map(|warning| ["\nWARNING: ", warning.as_str()])
        .collect()
}

/// Prints the only result of a command whose text has no warnings, for callers that have checked [`is_json`].
pub(crate) fn print_json(json: impl Serialize) {
    print_result("", json);
}

/// With `-o json`, writes the documents that `event` releases.
fn write_stream(event: impl FnOnce(&mut JsonStream) -> Vec<String>) {
    if is_json() {
        let mut stream = STREAM.lock().unwrap_or_else(PoisonError::into_inner);
        event(&mut stream).iter().for_each(write_json);
    }
}

/// Prints formatted JSON as it is, in any format.
pub(crate) fn write_json(json: impl Display) {
    base::output::write_stdout_unescaped(&escape_lines(&format!("{json}\n")));
}

/// Writes the JSON that waits for the end of the command. Whatever exits the process directly must call this.
pub(crate) fn flush() {
    write_stream(JsonStream::flush);
}

/// Writes the remaining output, and returns the exit code of a command that has finished with `code`.
pub(crate) fn finish(code: ExitCode) -> ExitCode {
    flush();
    base::output::finish(code)
}

/// Prints one step of a change: as plain text, or as a line of JSON.
pub(crate) fn print_step(step: &str, text: &str) {
    print_step_with(step, text, json!({}));
}

/// Like [`print_step`], and adds the object `fields` to the JSON. A step has `advice` only if its text gives any.
pub(crate) fn print_step_with(step: &str, text: &str, fields: Value) {
    if is_json() {
        write_step(step, text, &unindent(text), fields);
    } else {
        base::println!("{text}");
    }
}

/// Prints a step whose `text` has a table or other layout. The JSON has the `summary` and the data in `fields` instead.
pub(crate) fn print_report(step: &str, text: &str, summary: &str, mut fields: Value) {
    if is_json() {
        warnings::add(&mut fields, &find_warnings(text), WarningForm::Report);
        write_step(step, text, summary, fields);
    } else {
        base::println!("{text}");
    }
}

fn unindent(text: &str) -> String {
    Vec::from_iter(text.lines().map(str::trim_start)).join("\n")
}

fn write_step(step: &str, text: &str, summary: &str, mut fields: Value) {
    (fields["step"], fields["text"]) = (json!(step), json!(summary));
    let advice = Advice::find_all(text);
    if !advice.is_empty() {
        fields["advice"] = json!(advice);
    }
    write_stream(|stream| stream.on_step(&fields));
}

/// Returns exit code 0 on success, and otherwise calls [`fail`].
pub(crate) fn exit_code(command: &str, result: Result<()>) -> ExitCode {
    result.map_or_else(|error| fail(command, error), |()| ExitCode::SUCCESS)
}

/// Prints an error with its causes.
pub(crate) fn print_error(command: &str, error: impl Into<Error>) {
    let error = error.into();
    print_failure_json(&error);
    base::eprintln!("synod {command}: {error:#}");
}

/// Prints an error, and returns exit code 1.
pub(crate) fn fail(command: &str, error: impl Into<Error>) -> ExitCode {
    print_error(command, error);
    ExitCode::FAILURE
}

/// Prints an error in the arguments or in the files that they name, and returns exit code 2.
pub(crate) fn invalid_usage(command: &str, error: impl Into<Error>) -> ExitCode {
    print_error(command, error);
    ExitCode::from(2)
}

/// With `-o json`, ends standard output with a line that programs such as the Kubernetes operator can parse.
pub(crate) fn print_failure_json(error: &Error) {
    write_stream(|stream| stream.on_failure(failure_json(error)));
}

/// Returns the step `failed`.
pub(crate) fn failure_json(error: &Error) -> Value {
    let risks = error.downcast_ref().map(UnacceptedRisksError::names);
    let text = format!("{error:#}");
    let mut line = json!({ "step": "failed", "text": unindent(&text), "risks": risks.unwrap_or_default() });
    let mut shown = vec![text.as_str()];
    if let Some(UnacceptedRisksError { keyspaces, reasons, .. }) = error.downcast_ref() {
        line["keyspaces"] = json!(keyspaces);
        shown.extend(reasons.iter().map(String::as_str));
    }
    line["advice"] = json!(Advice::find_all(&shown.join("\n")));
    line
}

/// Creates a progress bar, which is hidden unless standard error is a terminal.
pub(crate) fn progress_bar(template: &str) -> ProgressBar {
    let progress_bar = ProgressBar::new(0);
    if !std::io::stderr().is_terminal() {
        progress_bar.set_draw_target(ProgressDrawTarget::hidden());
    }
    let style = ProgressStyle::with_template(template);
    progress_bar.with_style(style.expect("the template is a constant that is valid"))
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
            reasons: Vec::new(),
        });
        let message = rejection.to_string();
        assert!(
            message.ends_with("To accept it: --accept-risk one-zone --accept-risk behind"),
            "{message}"
        );
        assert_eq!(
            failure_json(&rejection.context("orders")),
            json!({
                "step": "failed", "text": format!("orders: {message}"), "risks": ["one-zone", "behind"],
                "keyspaces": ["orders"], "advice": [],
            })
        );
    }

    #[test]
    fn a_rejection_has_the_advice_of_its_risks() {
        let command = "synod quorum apply --keyspace orders --system majority";
        let rejection = Error::new(UnacceptedRisksError {
            risks: vec![Risk::KeyspaceStuck],
            keyspaces: vec!["orders".to_owned()],
            reasons: vec![format!("Choose another one first ({command})")],
        });
        assert_eq!(failure_json(&rejection)["advice"][0]["command"], command);
    }

    #[test]
    fn any_other_failure_has_no_risks() {
        assert_eq!(failure_json(&anyhow!("no node responded"))["risks"], json!([]));
    }
}
