//! The output formats of commands, and the wording of counts.

use clap::ValueEnum;

/// How to print a result.
#[derive(Copy, Clone, Debug, PartialEq, Eq, ValueEnum)]
pub enum PrintFormat {
    /// As text.
    Table,
    /// As JSON.
    Json,
}

/// Returns a count with its noun, such as `1 key` or `2 keys`.
#[must_use]
pub fn pluralize(count: impl Into<u64>, noun: &str) -> String {
    match count.into() {
        1 => format!("1 {noun}"),
        count => format!("{count} {noun}s"),
    }
}
