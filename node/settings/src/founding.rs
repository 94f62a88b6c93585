//! The founding configuration, which a founder stores in its data folder.
//!
//! Until the first change is chosen, this configuration governs every slot, but it is not in the log (R2). If it were read from the
//! settings at every start, an edited file could give one node other quorums than the rest, and acknowledged writes could be lost.
//! So the first start records it in the data folder. After that, only names and addresses of members are read from the settings;
//! all else is changed through the log.

use std::fs;
use std::path::Path;

use quorum::{Configuration, Proposal};
use serde::{Deserialize, Serialize};

use super::join::keep_text;

/// The file's name in the data folder.
pub const KEPT: &str = "founded.toml";

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Founding {
    cluster: String,
    genesis: Proposal,
}

/// The founding configuration in the data folder; `None` before the first start.
///
/// # Errors
/// A sentence about the file.
pub(super) fn load(data_dir: &Path) -> Result<Option<Configuration>, String> {
    let path = data_dir.join(KEPT);
    let shown = path.display();
    let text = match fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(unreadable(&path, &error)),
    };
    let changed = |fault: &dyn std::fmt::Display| {
        format!(
            "{shown} was changed since the node wrote it: {fault}. Copy it from another initial member, or remove it if `system` and \
             [[member]] in the settings are those of the first start"
        )
    };
    let founding: Founding = toml::from_str(&text).map_err(|error| changed(&error.message()))?;
    Configuration::new(founding.genesis)
        .map(Some)
        .map_err(|faults| changed(&faults))
}

/// The sentence for a file of the data directory that cannot be read, with the next step.
pub(super) fn unreadable(path: &Path, error: &std::io::Error) -> String {
    let shown = path.display();
    if error.kind() == std::io::ErrorKind::NotADirectory {
        return format!("{shown} cannot be read, because its path leads through a file: name a directory");
    }
    base::failure::Failure(format!("{shown} cannot be read: {error}")).to_string()
}

/// Records it durably, unless it is recorded already.
pub(super) fn keep(data_dir: &Path, cluster: &str, genesis: &Configuration) -> std::io::Result<()> {
    if data_dir.join(KEPT).exists() {
        return Ok(());
    }
    let founding = Founding {
        cluster: cluster.to_owned(),
        genesis: genesis.proposal().clone(),
    };
    let text = toml::to_string(&founding).expect("a configuration is plain data");
    let head = "# Members and quorum system of the first start. Written by the node; no edit changes the cluster.\n\n";
    keep_text(data_dir, KEPT, &(head.to_owned() + &text))
}

/// The configuration of a cluster without any change: the founding one, with names and addresses from the settings
/// now.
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

/// Whether two configurations have the same quorums, ignoring names and addresses of members.
pub(super) fn decides_alike(one: &Configuration, other: &Configuration) -> bool {
    let shape = |of: &Configuration| {
        let members = of.members().iter();
        members
            .map(|member| (member.node, member.role, member.region.clone(), member.zone.clone()))
            .collect::<Vec<_>>()
    };
    one.spec() == other.spec() && one.alpha() == other.alpha() && shape(one) == shape(other)
}
