//! Backups: files that contain the state at one slot.
//!
//! A file is a sequence of snapshot chunks, each preceded by its length. `storage::snapshot` verifies each chunk and
//! the snapshot as a whole. After the last chunk, zeros pad the file to a multiple of 512 bytes. As in etcd's backups,
//! the file ends with the SHA-256 of all preceding bytes.
//!
//! ```text
//! save:    SnapshotSource ─▶ Encoder ─▶ gRPC stream ─▶ Decoder (verifies) ─▶ FILE.part ─ sync, rename ─▶ FILE
//! restore: FILE ─▶ Decoder ─▶ SnapshotStager ─▶ DIR/making ─ rename ─▶ DIR of a member of a new cluster
//! restore: FILE ─▶ RestoreSteps ─▶ the log of a keyspace in a running cluster
//! convert: etcd backup ─▶ EtcdImport ─▶ FILE; FILE ─▶ Exporter ─▶ etcd backup (format: crate `etcd_backup`)
//! ```

mod accounts;
mod backup_file;
mod convert;
mod decoder;
mod directory;
mod encoder;
pub mod encryption;
mod error;
mod export;
mod file;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzz;
mod import;
mod partial_file;
pub mod recover;
mod restore;
mod save;
mod steps;
mod store_id;
#[cfg(test)]
mod tests;

pub use accounts::AuthData;
use backup_file::BackupFile;
pub use convert::{ConvertOptions, ConvertSummary, ConvertTarget, ProgressCallback, convert};
pub use decoder::{DecodeError, Decoder};
pub use directory::{BackupDirectory, PruneSummary};
pub use encoder::Encoder;
pub use error::{BackupFileError, RecoverError};
pub use export::{EtcdBackupSummary, Exporter};
pub use file::{BackupSummary, read};
pub use restore::restore;
pub use save::{BackupWriter, save_from};
pub use steps::{OmittedSettings, RestoreSteps};
pub use store_id::{STORE_HEADER, StoreId};

use std::path::Path;

use ring::digest::{SHA256, digest};

/// Verifies a whole file and returns its summary. An etcd backup is summarised as `restore` would import it.
pub fn inspect(path: &Path) -> Result<BackupSummary, BackupFileError> {
    BackupFile::open(path, &std::env::temp_dir())?.read(&mut |_| Ok(()))
}

/// Hashes the token-signing secret. A backup file stores this hash in place of the secret, so all backups of the same
/// state have the same value, and none reveals the secret.
#[must_use]
pub fn seal(secret: &[u8]) -> [u8; 32] {
    let hash = digest(&SHA256, &[&b"synod snapshot"[..], secret].concat());
    hash.as_ref().try_into().expect("a SHA-256 has 32 bytes")
}

/// Quotes the beginning of a key for use in a message.
#[must_use]
pub fn quote_key(key: &[u8]) -> String {
    format!("\"{}\"", key[..key.len().min(200)].escape_ascii())
}

/// The gRPC header that requests a snapshot in Synod's own format. Without it, a member sends an etcd backup.
pub const FORMAT_HEADER: &str = "synod-snapshot";

/// The first bytes of a file; the last one is the version of the format.
const MAGIC: &[u8; 16] = b"synod snapshot 1";
/// The length of a file without its checksum is a multiple of this.
const BLOCK_BYTES: u64 = 512;
/// Length of the checksum at the end.
const CHECKSUM_BYTES: usize = 32;
