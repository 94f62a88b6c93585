//! Tracks the wire versions of a node's peers.
//!
//! A member exits when it encounters a log entry that its build cannot read. So a new kind of entry is rejected until
//! every member is known to support it ([`check`]). For a member that is down, the version of its last connection is
//! used, and is remembered across restarts of this node ([`PeerVersions`]).

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorum::NodeId;
use settings::join::write_atomically;
use status::{MemberStatus, NodeStatus};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tracing::warn;

/// The name of the file in the data directory that stores the versions.
const FILE_NAME: &str = "peers.toml";

type VersionMap = BTreeMap<NodeId, u16>;

/// The wire version of the last connection to each peer. Clones share the same data.
#[derive(Clone)]
pub struct PeerVersions(Arc<watch::Sender<VersionMap>>);

impl PeerVersions {
    /// Loads the versions stored in `data_dir`, and starts a task that persists every change. Must be called within the
    /// tokio runtime.
    #[must_use]
    pub fn load(data_dir: &Path) -> PeerVersions {
        let (versions, changes) = watch::channel(read(data_dir).unwrap_or_default());
        tokio::spawn(persist(data_dir.to_owned(), changes));
        PeerVersions(Arc::new(versions))
    }

    /// Returns the last known wire version of `peer`. `heard` is the version seen since this process started; it
    /// replaces the stored one.
    #[must_use]
    pub fn last(&self, peer: NodeId, heard: Option<u16>) -> Option<u16> {
        let kept = self.0.borrow().get(&peer).copied();
        if let Some(version) = heard.filter(|_| heard != kept) {
            self.0.send_modify(|versions| _ = versions.insert(peer, version));
        }
        heard.or(kept)
    }
}

/// Reads the stored versions. Returns `None` if the file is missing or damaged, because new connections provide the
/// same information.
fn read(data_dir: &Path) -> Option<VersionMap> {
    let text = std::fs::read_to_string(data_dir.join(FILE_NAME)).ok()?;
    let written: BTreeMap<String, u16> = toml::from_str(&text).ok()?;
    let peer = |(node, version): (String, u16)| Some((NodeId(node.parse().ok()?), version));
    written.into_iter().map(peer).collect()
}

fn write(data_dir: &Path, versions: &VersionMap) -> std::io::Result<()> {
    let head = "# The wire version of the last connection to each node. Written by the node.\n\n";
    let lines = versions.iter().map(|(node, version)| format!("{node} = {version}\n"));
    write_atomically(data_dir, FILE_NAME, &(head.to_owned() + &lines.collect::<String>()))
}

/// Persists every change until the sender is dropped.
async fn persist(data_dir: PathBuf, mut changes: watch::Receiver<VersionMap>) {
    while changes.changed().await.is_ok() {
        let (data_dir, versions) = (data_dir.clone(), changes.borrow_and_update().clone());
        if let Ok(Err(error)) = spawn_blocking(move || write(&data_dir, &versions)).await {
            warn!(%error, file = FILE_NAME, "failed to persist peer wire versions");
        }
    }
}

/// The reason why a new kind of log entry cannot be written yet. The check uses only this node's knowledge, so it may
/// succeed on another node, or on this node later.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VersionError {
    /// This node does not know the members yet.
    #[error("this node is starting and does not know the members yet: try again")]
    Starting,
    /// Some members run a build that cannot read the entry.
    #[error(
        "older builds do not support {feature} and would stop: {}. Upgrade every node first; \
         if one is permanently lost: synod member remove NODE",
        .members.join(", ")
    )]
    Outdated {
        /// The feature that needs the entry.
        feature: String,
        /// The name and wire version of each outdated member.
        members: Vec<String>,
    },
    /// The build of some voters is unknown.
    #[error(
        "this node has never reached {}, and every voter needs a build that supports {feature} (wire version {since}). \
         Start the missing nodes, or try another node; if one is permanently lost: synod member remove NODE",
        .voters.join(", ")
    )]
    NeverReached {
        /// The feature that needs the entry.
        feature: String,
        /// The first wire version with that feature.
        since: u16,
        /// The names of the voters.
        voters: Vec<String>,
    },
}

/// Checks that every member of a log supports wire version `since`. `feature` names the feature in the error message,
/// for example "keyspaces". A caller can skip the check if the log already contains entries of that feature.
///
/// # Errors
/// Returns [`VersionError::Outdated`] if a member is too old, and another variant if this node cannot tell.
pub fn check(status: &NodeStatus, since: u16, feature: &str) -> Result<(), VersionError> {
    if status.members.is_empty() {
        return Err(VersionError::Starting);
    }
    let others = || status.members.iter().filter(|member| member.node != status.node);
    let old = others().filter_map(|member| {
        let version = member.spoke.filter(|version| *version < since)?;
        let away = if member.connected { "" } else { " and is down" };
        Some(format!("{} speaks wire version {version}{away}", member.name))
    });
    let old: Vec<String> = old.collect();
    if !old.is_empty() {
        return Err(VersionError::Outdated {
            feature: feature.to_owned(),
            members: old,
        });
    }
    // A learner that has never connected has not started yet, and no quorum needs it.
    let is_unknown = |member: &&MemberStatus| member.spoke.is_none() && member.voter;
    let unknown: Vec<String> = others().filter(is_unknown).map(|member| member.name.clone()).collect();
    if unknown.is_empty() {
        return Ok(());
    }
    Err(VersionError::NeverReached {
        feature: feature.to_owned(),
        since,
        voters: unknown,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_is_down_counts_with_its_last_version() {
        for (spoke, voter, refusal) in [
            (Some(10), true, None),
            (Some(9), true, Some("n2 speaks wire version 9 and is down")),
            (Some(9), false, Some("n2 speaks wire version 9 and is down")),
            (None, true, Some("has never reached n2")),
            (None, false, None),
        ] {
            let member = |node: u64, spoke, voter| MemberStatus {
                node: NodeId(node),
                name: format!("n{node}"),
                spoke,
                voter,
                ..MemberStatus::default()
            };
            let status = NodeStatus {
                node: NodeId(1),
                members: vec![member(1, None, true), member(2, spoke, voter)],
                ..NodeStatus::default()
            };
            match (check(&status, 10, "imports"), refusal) {
                (Ok(()), None) => {}
                (Err(reason), Some(part)) if reason.to_string().contains(part) => {}
                other => panic!("{spoke:?}, {voter}: {other:?}"),
            }
        }
        assert!(check(&NodeStatus::default(), 10, "imports").is_err());
    }

    #[tokio::test]
    async fn a_live_connection_overrides_the_stored_version() {
        let dir = tempfile::tempdir().expect("a directory");
        write(dir.path(), &VersionMap::from([(NodeId(2), 9), (NodeId(3), 9)])).expect("it is writable");
        let builds = PeerVersions::load(dir.path());
        assert_eq!(builds.last(NodeId(2), Some(10)), Some(10));
        let known = [2, 3, 4].map(|node| builds.last(NodeId(node), None));
        assert_eq!(known, [Some(10), Some(9), None]);
    }
}
