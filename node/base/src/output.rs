//! Printing that never panics, and passes no control character on to the terminal.
//!
//! The standard library's `println!` panics on a full disk or a closed pipe, which could abort a command halfway
//! through a change to the cluster. The macros in this module have the same names, but never interrupt the command:
//!
//! - A failed write to standard error is ignored.
//! - If standard output is a closed pipe (`synod status | head -1`), further output is discarded silently, and the
//!   command keeps its exit code. Commands that print until they are interrupted should check [`is_stdout_closed`].
//! - Any other failed write to standard output makes the command fail in [`finish`].
//!
//! Control characters are escaped, except tabs and the program's own line breaks.

use std::fmt::Arguments;
use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::{LazyLock, OnceLock};

use crate::text::{escape_line, escape_lines};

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

/// The names with line breaks in the arguments and the working directory of this process.
///
/// In a finished message, which may come from a library, only the name tells its line breaks from those of the message.
static MULTILINE_NAMES: LazyLock<Vec<String>> = LazyLock::new(|| {
    let mut names = Vec::new();
    for text in std::env::args_os().chain(std::env::current_dir().map(Into::into)) {
        let text = text.to_string_lossy();
        let parts = text
            .split(['/', '='])
            .filter(|part| part.contains('\n') && !part.trim().is_empty());
        names.extend(parts.map(str::to_owned));
    }
    names
});

/// Returns `text` as it may be shown on a terminal.
#[must_use]
pub fn printable(text: &str) -> String {
    let escape_name = |text: String, name: &String| text.replace(name, &escape_line(name));
    escape_lines(&MULTILINE_NAMES.iter().fold(text.to_owned(), escape_name))
}

/// Writes to standard output.
pub fn write_stdout(text: Arguments<'_>) {
    write_stdout_unescaped(&printable(&text.to_string()));
}

/// Writes the program's own control sequences, or text that is escaped already, to standard output.
pub fn write_stdout_unescaped(text: &str) {
    // After an error, write nothing more, so that the output is truncated but has no gaps.
    if STDOUT_ERROR.get().is_none() {
        record_write(io::stdout().write_all(text.as_bytes()));
    }
}

/// Writes to standard error.
pub fn write_stderr(text: Arguments<'_>) {
    // Ignore a failure, because there is nowhere left to report it.
    let _ = io::stderr().write_all(printable(&text.to_string()).as_bytes());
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
