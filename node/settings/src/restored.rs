//! The cluster ID and the first epoch of a cluster from release 0.8.0 or earlier, which has drawn no identity.
//!
//! Its ID follows from its name. If it was restored, its first epoch follows from the restored state, and is part of the
//! ID too. A node that joins later learns the epoch as part of the first configuration.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use paxos::ClusterId;
use quorum::{Configuration, Epoch, Proposal};
use serde::Deserialize;

use super::FileError;
use super::toml_error;

/// The name of the file in the data directory.
pub const FILE_NAME: &str = "restored.toml";

/// The first epoch of a restored cluster lies between this value and twice this value. All other clusters start with
/// epoch 1.
const MIN_RESTORED_EPOCH: u64 = 1 << 20;

/// The first epoch of a keyspace that was created for a restore. This special value tells every member about the
/// restore before the log has any entry, so clients are rejected from the start.
pub const RESTORE_EPOCH: Epoch = Epoch(MIN_RESTORED_EPOCH);

#[derive(Deserialize)]
struct RestoreRecord {
    epoch: Epoch,
}

/// Returns the ID of a cluster with this name and first epoch. The ID is never 0.
#[must_use]
pub fn cluster_id(cluster: &str, first: Epoch) -> ClusterId {
    // FNV-1a.
    let hash = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
    let mut number = cluster.bytes().fold(0xcbf2_9ce4_8422_2325, hash);
    if first.0 >= MIN_RESTORED_EPOCH {
        number = first.0.to_le_bytes().into_iter().fold(number, hash);
    }
    ClusterId(number.max(1))
}

/// If the data directory `dir` records a restored cluster's first epoch, returns `written` with that epoch. Otherwise
/// returns `written` unchanged.
pub(super) fn apply_recorded_epoch(dir: &Path, written: Configuration) -> Result<Configuration, FileError> {
    let path = dir.join(FILE_NAME);
    let text = match fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(written),
        Err(cause) => return Err(FileError::Unreadable { path, cause }),
    };
    let restored: RestoreRecord = toml_error::from_str(&text).map_err(|error| FileError::Modified {
        path,
        reason: error.to_string(),
        remedy: "Copy it from another node",
    })?;
    Ok(in_epoch(written, restored.epoch))
}

/// Returns whether `written` is the cluster's first configuration. For a restored cluster the epoch is ignored, because
/// the settings do not contain it.
pub(super) fn is_first(written: Configuration, first: &Configuration) -> bool {
    let epoch = if first.epoch().0 >= MIN_RESTORED_EPOCH {
        first.epoch()
    } else {
        written.epoch()
    };
    in_epoch(written, epoch) == *first
}

fn in_epoch(configuration: Configuration, epoch: Epoch) -> Configuration {
    let proposal = Proposal {
        epoch,
        ..configuration.proposal().clone()
    };
    // Validity does not depend on the epoch.
    Configuration::new(proposal).unwrap_or(configuration)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configuration(epoch: u64) -> Configuration {
        let text = format!("epoch = {epoch}\n[[member]]\nnode = 1\nname = \"a\"\nregion = \"r\"\naddress = \"h:1\"\n");
        Configuration::new(toml::from_str(&text).expect("a proposal")).expect("valid")
    }

    #[test]
    fn different_restored_states_give_different_cluster_ids() {
        let of = |fingerprint| cluster_id("orders", Epoch(MIN_RESTORED_EPOCH + fingerprint));
        assert_eq!(of(7), of(7));
        assert_ne!(of(7), of(8));
        assert_ne!(of(7), cluster_id("order", Epoch(MIN_RESTORED_EPOCH + 7)));
        // The IDs of clusters that were not restored must not change between builds.
        assert_eq!(cluster_id("orders", Epoch(1)).0, 0x0012_5d92_50be_8b4c);
        assert_eq!(cluster_id("orders", Epoch(3)), cluster_id("orders", Epoch(1)));
    }

    #[test]
    fn a_restored_node_starts_in_the_recorded_epoch() {
        let dir = tempfile::tempdir().expect("a directory");
        assert_eq!(
            apply_recorded_epoch(dir.path(), configuration(1)).ok(),
            Some(configuration(1))
        );
        let first = Epoch(2_097_151);
        fs::write(dir.path().join(FILE_NAME), "epoch = 2097151").expect("a writable directory");
        let begun_with = apply_recorded_epoch(dir.path(), configuration(1)).expect("the file");
        assert_eq!(begun_with, configuration(first.0));
        assert!(is_first(configuration(1), &begun_with));
        assert!(!is_first(configuration(1), &configuration(2)));
        fs::write(dir.path().join(FILE_NAME), "epoch = \"x\"").expect("a writable directory");
        assert!(
            apply_recorded_epoch(dir.path(), configuration(1))
                .is_err_and(|error| matches!(error, FileError::Modified { .. }))
        );
    }
}
