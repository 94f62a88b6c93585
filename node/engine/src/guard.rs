//! The reaction of a node to damage in its state or its journal, whichever thread detects it.
//!
//! Peers have the same state. So a damaged state is *condemned*: the node ends with an error, and at its next start sets the state aside and
//! fetches a peer's snapshot, while its journal keeps its promises and votes. The reaction is the same for damage found by the scrub, a client's
//! read or the applier: without the mark, the node would restart and fail at the same block for ever.
//!
//! No peer has a copy of the journal, which holds the node's own promises. A damaged journal is condemned for good, because a later
//! start might not read the damaged place and accept it (A6).

use std::path::{Path, PathBuf};
use std::sync::Arc;

use paxos::Extent;
use quorum::NodeId;
use storage::Store;
use storage::tables::TablesError;
use tokio::sync::mpsc;
use tracing::{error, warn};

/// Handles damage of the state: knows its folder, whether there are peers, and how to end the node. Cheap to clone.
#[derive(Clone)]
pub struct StateGuard {
    dir: PathBuf,
    /// Whether it is the state of another keyspace than `default`, which the node reopens by itself.
    is_keyspace: bool,
    has_peers: Arc<dyn Fn() -> bool + Send + Sync>,
    failed: mpsc::Sender<String>,
}

impl StateGuard {
    /// For the state in the data folder `dir`. A message to `failed` ends the node. `has_peers` is called only on damage,
    /// because members change.
    #[must_use]
    pub fn new(
        dir: &Path,
        has_peers: impl Fn() -> bool + Send + Sync + 'static,
        failed: mpsc::Sender<String>,
    ) -> StateGuard {
        StateGuard {
            dir: dir.to_owned(),
            is_keyspace: false,
            has_peers: Arc::new(has_peers),
            failed,
        }
    }

    /// For the state of this keyspace; `None` is `default`.
    #[must_use]
    pub fn of_keyspace(self, name: Option<&str>) -> StateGuard {
        let is_keyspace = name.is_some();
        StateGuard { is_keyspace, ..self }
    }

    /// The operation `what` on the state failed with `error`: the node ends with the reason and the next steps.
    pub fn met(&self, what: &str, error: &TablesError) {
        let sentence = self.judge(what, error);
        error!(reason = sentence, "the state cannot be used any more");
        // Full means that another failure is being reported already.
        let _ = self.failed.try_send(sentence);
    }

    /// Condemns the state if it is damaged, and returns a sentence with the reason for the end.
    #[must_use]
    pub fn judge(&self, what: &str, error: &TablesError) -> String {
        let dir = self.dir.display();
        let TablesError::Damaged { what: damage } = error else {
            return format!("{what}: {error}");
        };
        if !(self.has_peers)() {
            return format!(
                "{what}: the state in {dir} is damaged, and there is no peer to fetch it from: {damage}. `synod disk check \
                 {dir}` lists all that is wrong; restore a backup as docs/restore.md describes"
            );
        }
        let restart = if self.is_keyspace {
            "The node reopens the keyspace within seconds"
        } else {
            "Start the node again"
        };
        match Store::condemn_state(&self.dir, damage) {
            Ok(()) => format!(
                "{what}: the state in {dir} is damaged: {damage}. {restart}: it checks the journal, sets the state aside and \
                 fetches a peer's snapshot"
            ),
            Err(error) => format!(
                "{what}: the state in {dir} is damaged: {damage}. It cannot be set aside: {error}. Stop the node, move \
                 {dir}/state away, and start it again"
            ),
        }
    }
}

/// Handles damage of the journal: knows its folder, and how to end the node. Cheap to clone.
#[derive(Clone)]
pub struct JournalGuard {
    node: NodeId,
    /// Its keyspace, unless that is `default`.
    keyspace: Option<String>,
    dir: PathBuf,
    failed: mpsc::Sender<String>,
}

impl JournalGuard {
    /// For the journal of `node` in the data folder `dir`. A message to `failed` ends the node.
    #[must_use]
    pub fn new(node: NodeId, dir: &Path, failed: mpsc::Sender<String>) -> JournalGuard {
        JournalGuard {
            node,
            keyspace: None,
            dir: dir.to_owned(),
            failed,
        }
    }

    /// For the journal of this keyspace; `None` is `default`.
    #[must_use]
    pub fn of_keyspace(self, name: Option<&str>) -> JournalGuard {
        let keyspace = name.map(str::to_owned);
        JournalGuard { keyspace, ..self }
    }

    /// The next step, if it differs from that for the journal of `default`.
    fn keyspace_remedy(&self) -> Option<String> {
        self.keyspace.as_ref().map(|name| keyspace_readmission(self.node, name))
    }

    /// The operation `what` found the journal damaged, as described in `damage`: no start opens it any more, and the node ends.
    pub fn damaged(&self, what: &str, damage: &str) {
        let dir = self.dir.display();
        let kept = match Store::condemn_journal(&self.dir, damage) {
            Ok(()) => String::new(),
            Err(error) => format!(" (this could not be recorded for the next start: {error})"),
        };
        let remedy = self.keyspace_remedy().unwrap_or_else(|| {
            "Leave it stopped and keep the folder; docs/node-down.md, \"A node that must not vote\", tells how it comes back".to_owned()
        });
        self.end(format!(
            "{what}: the journal in {dir} is damaged, so this node must not vote any more: {damage}{kept}. {remedy}"
        ));
    }

    /// A10: a peer has recorded a larger extent of the journal: no start opens it any more, and the node ends.
    pub fn outdated(&self, peer: NodeId, remembered: Extent, held: Extent) {
        let dir = self.dir.display();
        let found = format!(
            "it is an old copy, or its disk has lost what it had synced: it ends at ballot {} and slot {}, and node {peer} remembers \
             that it had reached ballot {} and slot {}",
            held.promised, held.chosen, remembered.promised, remembered.chosen
        );
        if let Err(error) = Store::condemn_journal(&self.dir, &found) {
            // The next start gives the same error.
            warn!(%error, "this could not be recorded for the next start");
        }
        self.end(format!(
            "the journal in {dir} is not this node's last: {found}. It has forgotten later promises and votes, so this node must not vote any \
             more. {}",
            self.keyspace_remedy().unwrap_or_else(|| readmission(self.node))
        ));
    }

    /// The operation `what` cannot read the journal, which may still be whole: the node ends.
    pub fn unreadable(&self, what: &str, reason: &str) {
        self.end(format!(
            "{what}: the journal in {} cannot be read: {reason}. The journal may be whole: `synod disk check` reads all of it",
            self.dir.display()
        ));
    }

    fn end(&self, sentence: String) {
        error!(reason = sentence, "the journal cannot be used any more");
        // Full means that another failure is being reported already.
        let _ = self.failed.try_send(sentence);
    }
}

/// The commands that bring back a node whose disk must not be used any more.
pub fn readmission(node: NodeId) -> String {
    format!(
        "Ask a running node for a join document, and start this node with it on an empty folder:\n  \
         synod member replace {node} --endpoint HOST:PORT --out join.toml\n  \
         synod start --settings FILE --join join.toml"
    )
}

/// The command that brings back a node whose journal of one keyspace must not be used any more.
#[must_use]
pub fn keyspace_readmission(node: NodeId, name: &str) -> String {
    format!(
        "Only the keyspace {name} is affected, and the node may keep running: `synod member replace {node} --keyspace {name}` \
         brings it back there"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judged(has_peers: bool, error: &TablesError) -> (String, bool) {
        let dir = tempfile::tempdir().expect("a folder");
        let (failed, mut failures) = mpsc::channel(1);
        StateGuard::new(dir.path(), move || has_peers, failed).met("a client's read", error);
        let sentence = failures.try_recv().expect("the node ends");
        (sentence, dir.path().join("state.condemned").exists())
    }

    #[test]
    fn what_is_damaged_is_condemned_if_a_peer_has_it_too() {
        let damaged = TablesError::Damaged {
            what: "a block".to_owned(),
        };
        let (sentence, condemned) = judged(true, &damaged);
        assert!(condemned && sentence.contains("fetches a peer's"), "{sentence}");
        assert!(sentence.starts_with("a client's read: the state in"), "{sentence}");
        let (sentence, condemned) = judged(false, &damaged);
        assert!(!condemned && sentence.contains("no peer"), "{sentence}");
    }

    /// A disk error may be temporary, and the data on the disk may be undamaged.
    #[test]
    fn what_only_cannot_be_reached_is_kept() {
        let unreachable = TablesError::Engine {
            place: "here".to_owned(),
            verb: "read",
            reason: "Input/output error".to_owned(),
        };
        let (sentence, condemned) = judged(true, &unreachable);
        assert!(!condemned && sentence.contains("Input/output error"), "{sentence}");
    }
}
