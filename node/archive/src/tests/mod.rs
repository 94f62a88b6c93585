//! Tests of whole archives.

mod drill;
mod encryption;
mod golden;
mod keyspace;
mod refusals;
mod replay;
mod s3;
mod segments;
mod stores;
mod timeline;
