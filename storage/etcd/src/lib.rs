//! Reads and writes etcd's backup files directly, without running etcd or using a database library.
//!
//! A backup is a bbolt file, which is a tree of pages, followed by the SHA-256 checksum of those pages. A backup is
//! read or written in a single pass, so no database library is needed and memory use does not grow with the file.
//!
//! ```text
//! FILE ─▶ Backup: pages, checksum ─▶ messages: changes, leases, users, roles
//! messages in any order ─▶ BackupExporter ─▶ ExternalSorter ─▶ PreparedBackup ─▶ FILE, or a stream
//! ```
//!
//! | module | content |
//! |---|---|
//! | [`Backup`] | opens and checks a file, and reads the rows of a bucket |
//! | [`BackupExporter`], [`PreparedBackup`] | collects a store's content in any order, and writes the file; its length is known before its first byte |
//! | [`ExternalSorter`] | sorts rows by key, in bounded memory |
//! | [`messages`] | the content of rows |
//! | `page`, `tree`, `rows` | the page format; building pages from sorted rows; the row format |
//!
//! This crate knows nothing about Synod's own state or files.

mod backup;
mod error;
mod export;
pub mod messages;
mod page;
mod rows;
mod sorter;
mod tree;

pub use backup::{Backup, ChecksumMode};
pub use error::EtcdBackupError;
pub use export::{BackupExporter, PreparedBackup};
pub use rows::Change;
pub use sorter::{ExternalSorter, MergeReader, SortedRuns, SpaceCheck};
