//! The errors that can occur when a backup is read.

use thiserror::Error;

/// The reason why a file cannot be read as an etcd backup.
#[derive(Debug, Error)]
pub enum EtcdBackupError {
    /// The file is empty.
    #[error("it is empty: save it again")]
    Empty,
    /// The file is compressed.
    #[error("it is compressed with {with}: decompress it first")]
    Compressed {
        /// The compression tool.
        with: &'static str,
    },
    /// The file is not an etcd backup.
    #[error("it is not an etcd backup")]
    NotABackup,
    /// The file is truncated.
    #[error("it is cut off after {bytes} of {expected} bytes. Save or copy it again")]
    Truncated {
        /// The actual length.
        bytes: u64,
        /// The expected length.
        expected: u64,
    },
    /// The file has extra bytes after its end.
    #[error("it continues after its end at byte {end}: something was appended to it")]
    TrailingData {
        /// The offset at which the file should end.
        end: u64,
    },
    /// The file has no checksum.
    #[error(
        "it has no checksum at its end. If it is the `db` of a data directory, copied while that etcd was stopped, convert it with \
         `synod snapshot convert --skip-hash-check`; writes that were only in etcd's log are missing from it. If it comes from `etcdctl \
         snapshot save`, its end is cut off: save or copy it again"
    )]
    MissingChecksum,
    /// The file is damaged.
    #[error("it is damaged: {what}")]
    Damaged {
        /// A description of the damage.
        what: String,
    },
    /// The file cannot be read.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// The caller's callback aborted the read, with this error message.
    #[error("{0}")]
    Refused(String),
}

impl EtcdBackupError {
    pub(crate) fn damaged(what: impl Into<String>) -> EtcdBackupError {
        EtcdBackupError::Damaged { what: what.into() }
    }
}
