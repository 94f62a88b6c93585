//! The output formats of commands.

use clap::ValueEnum;

/// How to print a result.
#[derive(Copy, Clone, Debug, PartialEq, Eq, ValueEnum)]
pub enum PrintFormat {
    /// As text.
    Table,
    /// As JSON.
    Json,
}
