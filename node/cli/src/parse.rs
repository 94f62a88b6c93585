//! Parses the command line, and improves some of clap's error messages.

use std::error::Error as _;

use std::num::{IntErrorKind, ParseFloatError, ParseIntError};
use std::process::ExitCode;

use clap::error::{ContextKind, ErrorKind};
use clap::{Error, Parser};

/// Parses the arguments of this process. On failure, prints the error or the help and returns the exit code: 2, or 0
/// after help.
pub(super) fn parse<L: Parser>() -> Result<L, ExitCode> {
    L::try_parse().map_err(|error| {
        let error = reword_number_error(error, &mut L::command());
        let printed = error.print();
        if error.use_stderr() {
            return ExitCode::from(2);
        }
        base::output::record_write(printed);
        ExitCode::SUCCESS
    })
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
