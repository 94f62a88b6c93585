//! The common first state of all nodes of a restored cluster.
//!
//! Each node is restored separately, from a file and with flags. If one started with another state than the rest, each would treat its
//! own as chosen, and no check would detect it. So the first epoch of such a cluster is computed from the restored state, and the
//! cluster's number on the wire from its name and that epoch. Nodes with different first states then refuse each other, like nodes of
//! different clusters. A node that joins later gets the epoch with the first configuration.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use paxos::ClusterId;
use quorum::{Configuration, Epoch, Proposal};
use serde::{Deserialize, Serialize};

/// The file's name in the data folder.
pub const KEPT: &str = "restored.toml";

/// The first epochs of restored clusters are between this and its double. All other clusters start with 1.
const FIRST: u64 = 1 << 20;

/// The first epoch of a keyspace that was created for a restore. Every member has it before its log begins, so clients are refused
/// from the first moment on.
pub const FOR_RESTORE: Epoch = Epoch(FIRST);

#[derive(Serialize, Deserialize)]
struct Restored {
    epoch: Epoch,
}

/// The first epoch of a cluster that starts with a state of this fingerprint.
#[must_use]
pub fn epoch(fingerprint: u32) -> Epoch {
    Epoch(FIRST + u64::from(fingerprint) % FIRST)
}

/// The number on the wire of a cluster with this name and first epoch. It is never 0.
#[must_use]
pub fn cluster_id(cluster: &str, first: Epoch) -> ClusterId {
    // FNV-1a.
    let hash = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
    let mut number = cluster.bytes().fold(0xcbf2_9ce4_8422_2325, hash);
    if first.0 >= FIRST {
        number = first.0.to_le_bytes().into_iter().fold(number, hash);
    }
    ClusterId(number.max(1))
}

/// The content of the file with the first epoch.
#[must_use]
pub fn to_text(epoch: Epoch) -> String {
    let text = toml::to_string(&Restored { epoch }).expect("a number is plain data");
    format!(
        "# Written by `synod snapshot restore`: equal on all nodes that began with the same state. No edit changes that.\n\n{text}"
    )
}

/// The configuration in the settings, with the first epoch from the data folder `dir`.
///
/// # Errors
/// A sentence about the file.
pub(super) fn begun(dir: &Path, written: Configuration) -> Result<Configuration, String> {
    let path = dir.join(KEPT);
    let shown = path.display();
    let text = match fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(written),
        Err(error) => return Err(super::founding::unreadable(&path, &error)),
    };
    let restored: Restored = toml::from_str(&text).map_err(|error| {
        format!(
            "{shown} was changed since it was written: {}. Copy it from another node",
            error.message()
        )
    })?;
    Ok(in_epoch(written, restored.epoch))
}

/// Whether this is the first configuration of a cluster; the settings of a restored one do not contain its epoch.
pub(super) fn is_first(written: Configuration, first: &Configuration) -> bool {
    let epoch = if first.epoch().0 >= FIRST {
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
    fn nodes_that_began_with_different_states_are_of_different_clusters() {
        let of = |fingerprint| cluster_id("orders", epoch(fingerprint));
        assert_eq!(of(7), of(7));
        assert_ne!(of(7), of(8));
        assert_ne!(of(7), cluster_id("order", epoch(7)));
        // The numbers of clusters that were not restored must not change between builds.
        assert_eq!(cluster_id("orders", Epoch(1)).0, 0x0012_5d92_50be_8b4c);
        assert_eq!(cluster_id("orders", Epoch(3)), cluster_id("orders", Epoch(1)));
    }

    #[test]
    fn a_restored_node_begins_in_the_epoch_that_was_written_down() {
        let dir = tempfile::tempdir().expect("a folder");
        assert_eq!(begun(dir.path(), configuration(1)), Ok(configuration(1)));
        let first = epoch(u32::MAX);
        fs::write(dir.path().join(KEPT), to_text(first)).expect("a writable folder");
        let begun_with = begun(dir.path(), configuration(1)).expect("the file");
        assert_eq!(begun_with, configuration(first.0));
        assert!(is_first(configuration(1), &begun_with));
        assert!(!is_first(configuration(1), &configuration(2)));
        fs::write(dir.path().join(KEPT), "epoch = \"x\"").expect("a writable folder");
        assert!(begun(dir.path(), configuration(1)).is_err_and(|error| error.contains("was changed")));
    }
}
