//! Remembers the wire version of the last connection to each peer, also across restarts of this node. The status shows
//! it as `spoke`, even for a member that is down.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorum::NodeId;
use settings::join::write_atomically;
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

#[cfg(test)]
mod tests {
    use super::*;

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
