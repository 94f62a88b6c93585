//! Printing that never panics.
//!
//! The standard library's `println!` panics on a full disk or a closed pipe, perhaps between two steps of a change. These macros of the
//! same names go on: a message for standard error is dropped, and a result for standard output makes the command fail at its [`end`].

use std::fmt::Arguments;
use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::OnceLock;

macro_rules! print {
    ($($text:tt)+) => { $crate::output::result(format_args!($($text)+)) };
}

macro_rules! println {
    ($($text:tt)+) => { print!("{}\n", format_args!($($text)+)) };
}

macro_rules! eprint {
    ($($text:tt)+) => { $crate::output::message(format_args!($($text)+)) };
}

macro_rules! eprintln {
    ($($text:tt)+) => { eprint!("{}\n", format_args!($($text)+)) };
}

/// The first error of standard output.
static UNWRITTEN: OnceLock<io::Error> = OnceLock::new();

pub(crate) fn result(text: Arguments<'_>) {
    // Nothing follows a gap, so that a reader gets at least the true beginning.
    if UNWRITTEN.get().is_none() {
        note(io::stdout().write_fmt(text));
    }
}

pub(crate) fn message(text: Arguments<'_>) {
    // There is no place left to report this error.
    let _ = io::stderr().write_fmt(text);
}

/// Remembers whether a write to standard output has failed.
pub(crate) fn note(written: io::Result<()>) {
    if let Err(error) = written {
        UNWRITTEN.get_or_init(|| error);
    }
}

/// The exit code of a command that has ended with `code`: no success if a part of its result was not written.
pub(crate) fn end(code: ExitCode) -> ExitCode {
    note(io::stdout().flush());
    let Some(error) = UNWRITTEN.get() else { return code };
    eprintln!("synod: the command has run, but its result could not be written to standard output: {error}");
    if code == ExitCode::SUCCESS {
        ExitCode::FAILURE
    } else {
        code
    }
}
