//! Reads and writes etcd's backups, without etcd and without a database.
//!
//! A backup is a bbolt file, a tree of pages, followed by the SHA-256 of all its bytes. It is read or written once from beginning to
//! end, so no database is needed, and memory does not grow with the file.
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
