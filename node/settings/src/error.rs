//! The errors of reading the settings file and the small files in a data directory.

use std::io;
use std::path::PathBuf;

use thiserror::Error;

use super::bootstrap::unreadable_message;
use super::join::JoinDocumentError;

/// The settings file, or a file that a node keeps in its data directory, cannot be used.
#[derive(Debug, Error)]
pub enum FileError {
    /// The settings file cannot be read.
    #[error("the settings file {} cannot be read: {cause}", path.display())]
    Settings {
        /// The file.
        path: PathBuf,
        /// The reason for the failure.
        cause: std::io::Error,
    },
    /// A file of the data directory cannot be read.
    #[error("{}", unreadable_message(path, cause))]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        cause: io::Error,
    },
    /// A file that Synod wrote is no longer valid.
    #[error("{} was changed since it was written: {reason}. {remedy}", path.display())]
    Modified {
        /// The file.
        path: PathBuf,
        /// The parser's message.
        reason: String,
        /// The suggested fix for the administrator.
        remedy: &'static str,
    },
    /// A join document cannot be read or is invalid.
    #[error("{} {cause}", path.display())]
    JoinDocument {
        /// The file.
        path: PathBuf,
        /// The reason for the failure.
        cause: JoinDocumentError,
    },
}
