//! Parses the command line, and improves some of clap's error messages.

use std::error::Error as _;
use std::ffi::OsString;
use std::num::{IntErrorKind, ParseFloatError, ParseIntError};
use std::process::ExitCode;

use anyhow::anyhow;
use base::format::PrintFormat;
use base::text::is_unprintable;
use clap::error::{ContextKind, ErrorKind};
use clap::{Error, Parser};

use crate::connection_flags::explicit_timeout;
use crate::output::{print_failure_json, set_format};

/// Parses the arguments of this process. On failure, prints the error or the help and returns the exit code: 2, or 0
/// after help. An explicit `--timeout` also becomes the timeout of DNS lookups.
pub(super) fn parse<L: Parser>() -> Result<L, ExitCode> {
    let parsed = L::command().try_get_matches().and_then(|matches| {
        if let Some(timeout) = explicit_timeout(&matches) {
            client::connection::set_lookup_timeout(timeout);
        }
        L::from_arg_matches(&matches).map_err(|error| error.format(&mut L::command()))
    });
    parsed.map_err(|error| {
        let error = reword_number_error(error, &mut L::command());
        if error.use_stderr() {
            print_usage_error(&error);
            return ExitCode::from(2);
        }
        base::output::record_write(error.print());
        ExitCode::SUCCESS
    })
}

fn print_usage_error(error: &Error) {
    let text = match error.kind() {
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => "error: a subcommand or argument is missing".to_owned(),
        _ => error.to_string(),
    };
    let lines = text
        .lines()
        .take_while(|line| !line.starts_with("Usage: ") && !line.starts_with("For more "));
    let summary = Vec::from_iter(lines.map(str::trim).filter(|line| !line.is_empty())).join(" ");

    // clap repeats arguments as they are, and its colours cannot be told from their control characters.
    if std::env::args_os().any(|word| word.to_string_lossy().contains(is_unprintable)) {
        base::eprintln!("{summary}");
    } else {
        // A failed write to standard error cannot be reported.
        _ = error.print();
    }

    set_format(requested_format(std::env::args_os()));
    print_failure_json(&anyhow!(summary));
}

/// Returns the format that an invalid command line asks for. clap stops at the first error, which may precede the flag.
fn requested_format(arguments: impl Iterator<Item = OsString>) -> PrintFormat {
    let mut follows_flag = false;
    for word in arguments.take_while(|word| word != "--") {
        match word.to_str() {
            Some("-ojson" | "-o=json" | "--output=json") => return PrintFormat::Json,
            Some("json") if follows_flag => return PrintFormat::Json,
            word => follows_flag = matches!(word, Some("-o" | "--output")),
        }
    }
    PrintFormat::Table
}

/// Replaces the standard library's message for an invalid number with a clearer one.
fn reword_number_error(error: Error, command: &mut clap::Command) -> Error {
    let integer = error.source().and_then(|source| source.downcast_ref::<ParseIntError>());
    let expected = match integer.map(ParseIntError::kind) {
        Some(IntErrorKind::PosOverflow) => "a smaller number",
        Some(_) => "a whole number",
        None if error.source().is_some_and(|source| source.is::<ParseFloatError>()) => "a number",
        None => return error,
    };
    let message = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let (value, argument) = (message(ContextKind::InvalidValue), message(ContextKind::InvalidArg));
    command.error(
        ErrorKind::ValueValidation,
        format!("invalid value '{value}' for '{argument}': {expected} is expected"),
    )
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[derive(Debug, Parser)]
    struct TestCli {
        #[arg(long)]
        nodes: Option<u64>,
        #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
        port: Option<u16>,
        #[arg(long)]
        rate: Option<f64>,
    }

    #[test]
    fn the_format_is_found_in_each_spelling() {
        let format = |line: &str| requested_format(line.split(' ').map(OsString::from));
        for line in ["x -o json", "-ojson x", "-o=json", "--output json", "--output=json"] {
            assert_eq!(format(line), PrintFormat::Json, "{line}");
        }
        for line in ["json", "-o table json", "--out json", "-- -o json"] {
            assert_eq!(format(line), PrintFormat::Table, "{line}");
        }
    }

    #[test]
    fn invalid_numbers_get_a_clear_message() {
        for (argument, value, expected) in [
            ("--nodes", "five", "'five' for '--nodes <NODES>': a whole number"),
            ("--port", "x", "'x' for '--port <PORT>': a whole number"),
            ("--nodes", "99999999999999999999", "a smaller number"),
            ("--rate", "fast", "'fast' for '--rate <RATE>': a number"),
            ("--port", "0", "0 is not in 1.."),
        ] {
            let error = TestCli::try_parse_from(["synod", argument, value]).expect_err("no number");
            let message = reword_number_error(error, &mut TestCli::command()).to_string();
            assert!(message.contains(expected) && !message.contains("digit"), "{message}");
        }
    }
}
