//! The initial configuration, which an initial member records in its data directory.
//!
//! Until the first change is chosen, this configuration governs every slot, but it is not in the log (R2). If it were
//! read from the settings at every start, an edited file could give one node different quorums from the other nodes,
//! and acknowledged writes could be lost. The first start therefore records it in the data directory. After that, only
//! the names and addresses of members are read from the settings; everything else changes through the log.

use std::fs;
use std::path::Path;

use quorum::{Configuration, Proposal};
use serde::{Deserialize, Serialize};
use storage::ClusterIdentity;

use super::FileError;
use super::join::write_atomically;
use super::keys::SettingsReader;
use super::toml_error;

/// The name of the file in the data directory.
pub const FILE_NAME: &str = "founded.toml";

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct BootstrapRecord {
    cluster: String,
    identity: Option<ClusterIdentity>,
    genesis: Proposal,
}

/// What an initial member has recorded at its first start.
pub(super) struct Founded {
    pub(super) genesis: Configuration,
    pub(super) identity: Option<ClusterIdentity>,
}

/// Loads the initial configuration from the data directory. Returns `None` before the first start.
pub(super) fn load(data_dir: &Path) -> Result<Option<Founded>, FileError> {
    let path = data_dir.join(FILE_NAME);
    let text = match fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(cause) => return Err(FileError::Unreadable { path, cause }),
    };
    let changed = |reason: &dyn std::fmt::Display| FileError::Modified {
        path: path.clone(),
        reason: reason.to_string(),
        remedy: "Copy it from another initial member, or remove it if `system` and [[member]] in the settings are unchanged since \
                 the first start",
    };
    let record: BootstrapRecord = toml_error::from_str(&text).map_err(|error| changed(&error))?;
    let genesis = Configuration::new(record.genesis).map_err(|faults| changed(&faults))?;
    let identity = record.identity;
    Ok(Some(Founded { genesis, identity }))
}

/// Returns the error message for an unreadable file in the data directory, including a suggested fix.
pub(super) fn unreadable_message(path: &Path, error: &std::io::Error) -> String {
    let shown = path.display();
    if error.kind() == std::io::ErrorKind::NotADirectory {
        return format!("{shown} cannot be read, because a component of its path is a file: specify a directory");
    }
    base::failure::FatalError(format!("{shown} cannot be read: {error}")).to_string()
}

/// Returns whether the data directory has the entry `name`, and records an I/O error in `keys` (C12). A directory that
/// this user may not read counts as empty, because a node refuses to start on it anyway.
pub(super) fn has_entry(keys: &mut SettingsReader, data_dir: &Path, name: &str) -> bool {
    let path = data_dir.join(name);
    storage::files::exists(&path).unwrap_or_else(|error| {
        if error.kind() != std::io::ErrorKind::PermissionDenied {
            keys.add_error(
                "data_dir",
                &format!("cannot be used: {}", unreadable_message(&path, &error)),
            );
        }
        false
    })
}

/// Writes the initial configuration durably, unless the file exists already.
pub(super) fn save(
    data_dir: &Path,
    cluster: &str,
    genesis: &Configuration,
    identity: Option<ClusterIdentity>,
) -> std::io::Result<()> {
    if data_dir.join(FILE_NAME).try_exists()? {
        return Ok(());
    }
    let record = BootstrapRecord {
        cluster: cluster.to_owned(),
        identity,
        genesis: genesis.proposal().clone(),
    };
    let text = toml::to_string(&record).expect("a configuration is plain data");
    let head = "# Members and quorum system of the first start. Written by the node; no edit changes the cluster.\n\n";
    write_atomically(data_dir, FILE_NAME, &(head.to_owned() + &text))
}

/// Returns the recorded initial configuration, with the names and addresses of members updated from the current
/// settings.
pub(super) fn effective(founded: &Configuration, written: &Configuration) -> Configuration {
    let mut proposal = founded.proposal().clone();
    for member in &mut proposal.members {
        if let Some(now) = written.member(member.node) {
            member.name.clone_from(&now.name);
            member.address.clone_from(&now.address);
            member.client_url.clone_from(&now.client_url);
        }
    }
    Configuration::new(proposal).unwrap_or_else(|_| founded.clone())
}

/// Returns whether two configurations have the same quorums, ignoring the names and addresses of members.
pub(super) fn has_same_quorums(one: &Configuration, other: &Configuration) -> bool {
    let shape = |of: &Configuration| {
        let members = of.members().iter();
        members
            .map(|member| (member.node, member.role, member.region.clone(), member.zone.clone()))
            .collect::<Vec<_>>()
    };
    one.spec() == other.spec() && one.alpha() == other.alpha() && shape(one) == shape(other)
}
