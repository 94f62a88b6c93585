//! Printing that never panics.
//!
//! The standard library's `println!` panics on a full disk or a closed pipe, which could abort a command halfway
//! through a change to the cluster. The macros in this module have the same names, but never interrupt the command:
//!
//! - A failed write to standard error is ignored.
//! - If standard output is a closed pipe (`synod status | head -1`), further output is discarded silently, and the
//!   command keeps its exit code. Commands that print until they are interrupted should check [`is_stdout_closed`].
//! - Any other failed write to standard output makes the command fail in [`finish`].

use std::fmt::Arguments;
use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::OnceLock;

/// Prints to standard output without panicking.
#[macro_export]
macro_rules! print {
    ($($text:tt)+) => { $crate::output::write_stdout(format_args!($($text)+)) };
}

/// Prints a line to standard output without panicking.
#[macro_export]
macro_rules! println {
    ($($text:tt)+) => { $crate::print!("{}\n", format_args!($($text)+)) };
}

/// Prints to standard error without panicking.
#[macro_export]
macro_rules! eprint {
    ($($text:tt)+) => { $crate::output::write_stderr(format_args!($($text)+)) };
}

/// Prints a line to standard error without panicking.
#[macro_export]
macro_rules! eprintln {
    ($($text:tt)+) => { $crate::eprint!("{}\n", format_args!($($text)+)) };
}

/// The first error from writing to standard output.
static STDOUT_ERROR: OnceLock<io::Error> = OnceLock::new();

/// Writes to standard output.
pub fn write_stdout(text: Arguments<'_>) {
    // After an error, write nothing more, so that the output is truncated but has no gaps.
    if STDOUT_ERROR.get().is_none() {
        record_write(io::stdout().write_fmt(text));
    }
}

/// Writes to standard error.
pub fn write_stderr(text: Arguments<'_>) {
    // Ignore a failure, because there is nowhere left to report it.
    let _ = io::stderr().write_fmt(text);
}

/// Records the error, if a write to standard output has failed.
pub fn record_write(written: io::Result<()>) {
    if let Err(error) = written {
        STDOUT_ERROR.get_or_init(|| error);
    }
}

/// Returns whether a write has found that standard output is a pipe without a reader.
pub fn is_stdout_closed() -> bool {
    STDOUT_ERROR
        .get()
        .is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
}

/// Flushes standard output and returns the exit code of a command that finished with `code`.
///
/// Success becomes failure if output was lost for any reason other than a closed pipe.
pub fn finish(code: ExitCode) -> ExitCode {
    record_write(io::stdout().flush());
    let Some(error) = STDOUT_ERROR.get().filter(|_| !is_stdout_closed()) else {
        return code;
    };
    eprintln!("synod: the command has run, but its result could not be written to standard output: {error}");
    if code == ExitCode::SUCCESS {
        ExitCode::FAILURE
    } else {
        code
    }
}
