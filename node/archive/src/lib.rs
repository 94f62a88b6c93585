//! Backups: a file with the state at one slot.
//!
//! A file is a snapshot's pieces (`storage::snapshot`, which checks each of them and all together) one after the other, each after its length,
//! then zeros up to a multiple of 512 bytes, then the SHA-256 of all that. The end is as in etcd's backups.
//!
//! ```text
//! member: freeze ─▶ Source ─▶ Encoder ─▶ gRPC stream ─▶ Decoder (checks all) ─▶ FILE.part ─ sync, rename ─▶ FILE
//! FILE ─▶ Decoder ─▶ Staging ─▶ DIR/making ─ rename the parts ─▶ DIR of a member of a new cluster
//! FILE ─▶ Steps ─▶ the log of a keyspace in a running cluster
//! etcd backup ─▶ Import ─▶ FILE; FILE ─▶ Exporter ─▶ etcd backup (`convert`; `etcd_backup` knows their format)
//! ```

mod accounts;
mod convert;
mod decoder;
mod encoder;
mod export;
mod file;
mod folder;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzz;
mod import;
mod part;
pub mod recover;
mod restore;
mod save;
mod saved;
mod steps;
#[cfg(test)]
mod tests;

pub use accounts::Accounts;
pub use convert::{Conversion, Converted, Target, Tell, convert};
pub use decoder::{Decoder, Fault};
pub use encoder::Encoder;
pub use export::{BackupFacts, Exporter};
pub use file::{Facts, read};
pub use folder::BackupFolder;
pub use restore::restore;
pub use save::{save, save_from};
use saved::Saved;
pub use steps::Steps;

use std::path::Path;

use ring::digest::{SHA256, digest};

/// Checks a file completely and returns a summary: of a snapshot, or of an etcd backup as `restore` reads it.
///
/// # Errors
/// A sentence.
pub fn look(path: &Path) -> Result<Facts, String> {
    Saved::open(path, &std::env::temp_dir())?.read(&mut |_| Ok(()))
}

/// The replacement for the secret that signs tokens: the same in all files of one state, and useless to a reader.
#[must_use]
pub fn seal(secret: &[u8]) -> [u8; 32] {
    let told = digest(&SHA256, &[&b"synod snapshot"[..], secret].concat());
    told.as_ref().try_into().expect("a SHA-256 has 32 bytes")
}

/// The beginning of a key, for a message.
#[must_use]
pub fn shown(key: &[u8]) -> String {
    format!("\"{}\"", key[..key.len().min(200)].escape_ascii())
}

/// The header that requests a snapshot in Synod's own format. Without it a member sends an etcd backup.
pub const FORMAT: &str = "synod-snapshot";

/// The first bytes of a file; the last one is the version of the format.
const MAGIC: &[u8; 16] = b"synod snapshot 1";
/// The length of a file without its checksum is a multiple of this.
const BLOCK: u64 = 512;
/// Length of the checksum at the end.
const CHECKSUM: usize = 32;
