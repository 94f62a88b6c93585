//! Printing that never panics.
//!
//! The standard library's `println!` panics on a full disk or a closed pipe, perhaps between two steps of a change. These macros of the
//! same names go on: a message for standard error is dropped, and a result for standard output makes the command fail at its [`end`].

use std::fmt::Arguments;
use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::OnceLock;

/// Writes a part of the result.
#[macro_export]
macro_rules! print {
    ($($text:tt)+) => { $crate::output::result(format_args!($($text)+)) };
}

/// Writes a line of the result.
#[macro_export]
macro_rules! println {
    ($($text:tt)+) => { $crate::print!("{}\n", format_args!($($text)+)) };
}

/// Writes a part of a message.
#[macro_export]
macro_rules! eprint {
    ($($text:tt)+) => { $crate::output::message(format_args!($($text)+)) };
}

/// Writes a line of a message.
#[macro_export]
macro_rules! eprintln {
    ($($text:tt)+) => { $crate::eprint!("{}\n", format_args!($($text)+)) };
}

/// The first error of standard output.
static UNWRITTEN: OnceLock<io::Error> = OnceLock::new();

/// Writes to standard output.
pub fn result(text: Arguments<'_>) {
    // Nothing follows a gap, so that a reader gets at least the true beginning.
    if UNWRITTEN.get().is_none() {
        note(io::stdout().write_fmt(text));
    }
}

/// Writes to standard error.
pub fn message(text: Arguments<'_>) {
    // There is no place left to report this error.
    let _ = io::stderr().write_fmt(text);
}

/// Remembers whether a write to standard output has failed.
pub fn note(written: io::Result<()>) {
    if let Err(error) = written {
        UNWRITTEN.get_or_init(|| error);
    }
}

/// The exit code of a command that has ended with `code`: no success if a part of its result was not written.
pub fn end(code: ExitCode) -> ExitCode {
    note(io::stdout().flush());
    let Some(error) = UNWRITTEN.get() else { return code };
    eprintln!("synod: the command has run, but its result could not be written to standard output: {error}");
    if code == ExitCode::SUCCESS {
        ExitCode::FAILURE
    } else {
        code
    }
}
