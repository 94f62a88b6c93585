//! Tests of whole archives.

pub(crate) mod deletions;
mod drill;
mod encryption;
mod golden;
#[cfg(target_os = "linux")]
mod io_errors;
mod keyspace;
mod previous;
mod refusals;
mod replay;
mod s3;
mod segments;
mod stores;
mod timeline;
