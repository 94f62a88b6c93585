//! `simulate`: runs simulated clusters and reports the results.

mod command;

use std::process::ExitCode;

use clap::Parser;

/// Runs spend an eighth of their time in the system allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    // Exit quietly if the reader closes the pipe, as `head` does.
    sigpipe::reset();
    command::Cli::parse().execute()
}
