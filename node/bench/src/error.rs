//! The errors that prevent or abort a benchmark. Errors of single requests are only counted.

use std::io;
use std::path::PathBuf;

use client::connection::login::PasswordError;
use thiserror::Error;

use super::connection::CallError;

/// The command line is invalid.
#[derive(Debug, Error)]
pub(super) enum UsageError {
    #[error("endpoint \"{0}\" is not host:port")]
    InvalidEndpoint(String),
    /// The flag with this name is zero.
    #[error("--{0} is 0; at least 1 is needed")]
    Zero(&'static str),
    #[error("--key-size {0} is too small: keys are at least 8 bytes")]
    KeyTooSmall(usize),
    #[error("--value-size {0} is too small: a watched value contains an 8-byte timestamp")]
    ValueTooSmall(usize),
    #[error("--rate {0} is not a positive number")]
    InvalidRate(f64),
    #[error("--reads {0} is not between 0 and 1")]
    InvalidReadRatio(f64),
    #[error("--ops {ops} is not between 1 and --key-space {key_space}: a transaction can set each key only once")]
    InvalidOps { ops: usize, key_space: u64 },
    #[error("--leases, --every and --ttl must be more than 0")]
    InvalidLeaseOptions,
}

/// A benchmark could not start, or was aborted.
#[derive(Debug, Error)]
pub(super) enum BenchError {
    #[error(transparent)]
    Usage(#[from] UsageError),
    #[error(transparent)]
    Password(#[from] PasswordError),
    #[error("cannot start the runtime: {0}")]
    Runtime(io::Error),
    #[error("cannot write {}: {cause}", path.display())]
    SeriesFile { path: PathBuf, cause: io::Error },
    /// No endpoint responded. Holds the error message for each one.
    #[error("no endpoint is reachable ({})", .0.join("; "))]
    Unreachable(Vec<String>),
    #[error("none of the endpoints is the leader; pass the leader's endpoint, or omit --target-leader")]
    NoLeader,
    #[error("{}", .0.label())]
    Connect(CallError),
    #[error("the prefill failed: {}", .0.label())]
    Prefill(CallError),
    #[error("cannot grant a lease: {}", .0.label())]
    LeaseGrant(CallError),
    #[error("cannot create a watch at {endpoint}: {}", cause.label())]
    Watch { endpoint: String, cause: CallError },
    #[error("{endpoint} rejected a watch: {reason}")]
    WatchRejected { endpoint: String, reason: String },
    #[error("a thread of the load generator panicked")]
    ThreadPanicked,
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
}
