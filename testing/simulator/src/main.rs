//! `simulate`: runs simulated clusters and reports the results.

mod command;

use std::process::ExitCode;

use clap::Parser;

fn main() -> ExitCode {
    // Exit quietly if the reader closes the pipe, as `head` does.
    sigpipe::reset();
    command::Cli::parse().execute()
}
