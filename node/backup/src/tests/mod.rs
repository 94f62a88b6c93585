//! Tests of whole archives.

mod golden;
mod keyspace;
mod refusals;
mod replay;
mod s3;
mod segments;
mod timeline;
