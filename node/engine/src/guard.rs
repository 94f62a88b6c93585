//! How a node reacts to damage in its state or journal, whichever thread detects it.
//!
//! Peers have the same state, so a damaged state is *condemned*, that is, marked as unusable. The node exits with an
//! error. At the next start it moves the state aside and fetches a snapshot from a peer, while its journal keeps its
//! promises and votes. This applies whether the scrub, a client's read or the applier found the damage. Without the
//! mark, the node would restart and fail at the same block forever.
//!
//! The journal contains the node's own promises, so it cannot be fetched from a peer. A damaged journal is condemned
//! permanently. Otherwise a later start that happens not to read the damaged block would accept the journal (A6).

use std::path::{Path, PathBuf};
use std::sync::Arc;

use base::shell::quote_path;
use paxos::DiskWatermark;
use quorum::NodeId;
use storage::Store;
use storage::tables::TablesError;
use tokio::sync::mpsc;
use tracing::{error, warn};

/// Handles errors of the state: marks it if it is damaged, and stops the node. Cheap to clone.
#[derive(Clone)]
pub struct StateErrorHandler {
    dir: PathBuf,
    /// Whether the state belongs to a keyspace other than `default`, which the node reopens automatically.
    is_keyspace: bool,
    has_peers: Arc<dyn Fn() -> bool + Send + Sync>,
    failed: mpsc::Sender<String>,
}

impl StateErrorHandler {
    /// Creates a handler for the state in the data directory `dir`. A message to `failed` stops the node. `has_peers`
    /// is called only when damage is found, because the membership can change.
    #[must_use]
    pub fn new(
        dir: &Path,
        has_peers: impl Fn() -> bool + Send + Sync + 'static,
        failed: mpsc::Sender<String>,
    ) -> StateErrorHandler {
        StateErrorHandler {
            dir: dir.to_owned(),
            is_keyspace: false,
            has_peers: Arc::new(has_peers),
            failed,
        }
    }

    /// Sets the keyspace that the state belongs to; `None` means `default`.
    #[must_use]
    pub fn of_keyspace(self, name: Option<&str>) -> StateErrorHandler {
        let is_keyspace = name.is_some();
        StateErrorHandler { is_keyspace, ..self }
    }

    /// Reports that the operation `what` failed with `error`. The node exits with a message that gives the reason and
    /// recovery instructions.
    pub fn report(&self, what: &str, error: &TablesError) {
        let sentence = self.condemn_if_damaged(what, error);
        error!(reason = sentence, "fatal state error");
        // A full channel means that another failure is already being reported.
        let _ = self.failed.try_send(sentence);
    }

    /// Condemns the state if it is damaged, and returns the error message with which the node exits.
    #[must_use]
    pub fn condemn_if_damaged(&self, what: &str, error: &TablesError) -> String {
        let dir = self.dir.display();
        let TablesError::Damaged { what: damage } = error else {
            return format!("{what}: {error}");
        };
        if !(self.has_peers)() {
            return format!(
                "{what}: the state in {dir} is damaged, and there is no peer to fetch it from: {damage}. `synod disk check \
                 {}` lists all damage; restore a backup as docs/operating/restore.md describes",
                quote_path(&self.dir)
            );
        }
        let restart = if self.is_keyspace {
            "The node reopens the keyspace within seconds"
        } else {
            "Start the node again"
        };
        match Store::mark_state_damaged(&self.dir, damage) {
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

/// Handles errors of the journal: marks it if it is damaged, and stops the node. Cheap to clone.
#[derive(Clone)]
pub struct JournalErrorHandler {
    node: NodeId,
    /// The journal's keyspace; `None` for `default`.
    keyspace: Option<String>,
    dir: PathBuf,
    failed: mpsc::Sender<String>,
}

impl JournalErrorHandler {
    /// Creates a handler for the journal of `node` in the data directory `dir`. A message to `failed` stops the node.
    #[must_use]
    pub fn new(node: NodeId, dir: &Path, failed: mpsc::Sender<String>) -> JournalErrorHandler {
        JournalErrorHandler {
            node,
            keyspace: None,
            dir: dir.to_owned(),
            failed,
        }
    }

    /// Sets the keyspace that the journal belongs to; `None` means `default`.
    #[must_use]
    pub fn of_keyspace(self, name: Option<&str>) -> JournalErrorHandler {
        let keyspace = name.map(str::to_owned);
        JournalErrorHandler { keyspace, ..self }
    }

    /// Returns the recovery instructions for a keyspace other than `default`.
    fn keyspace_remedy(&self) -> Option<String> {
        self.keyspace
            .as_ref()
            .map(|name| keyspace_rejoin_instructions(self.node, name))
    }

    /// Reports that the operation `what` found `damage` in the journal. The node exits, and no later start opens the
    /// journal.
    pub fn report_damaged(&self, what: &str, damage: &str) {
        let dir = self.dir.display();
        let kept = match Store::mark_journal_unusable(&self.dir, damage) {
            Ok(()) => String::new(),
            Err(error) => format!(" (this could not be recorded for the next start: {error})"),
        };
        let remedy = self.keyspace_remedy().unwrap_or_else(|| {
            "Leave it stopped and keep the directory; docs/outages/troubleshooting.md, \"A node that must not vote\", explains how to rejoin it".to_owned()
        });
        self.stop_node(format!(
            "{what}: the journal in {dir} is damaged, so this node must not vote any more: {damage}{kept}. {remedy}"
        ));
    }

    /// A10: reports that this journal has lost data: a peer remembers that it had reached a higher ballot or slot than
    /// it contains now. The node exits, and no later start opens the journal.
    pub fn report_outdated(&self, peer: NodeId, remembered: DiskWatermark, held: DiskWatermark) {
        let dir = self.dir.display();
        let found = format!(
            "it is an old copy, or its disk has lost what it had synced: it ends at ballot {} and slot {}, and node {peer} remembers \
             that it had reached ballot {} and slot {}",
            held.promised, held.chosen, remembered.promised, remembered.chosen
        );
        if let Err(error) = Store::mark_journal_unusable(&self.dir, &found) {
            // The next start will detect the same problem again.
            warn!(%error, "failed to mark the journal as outdated");
        }
        self.stop_node(format!(
            "the journal in {dir} is outdated: {found}. It has forgotten later promises and votes, so this node must not vote any \
             more. {}",
            self.keyspace_remedy().unwrap_or_else(|| rejoin_instructions(self.node))
        ));
    }

    /// Reports that the operation `what` cannot read the journal, which may still be intact. The node exits.
    pub fn report_unreadable(&self, what: &str, reason: &str) {
        self.stop_node(format!(
            "{what}: the journal in {} cannot be read: {reason}. The journal may be intact: `synod disk check` reads all of it",
            self.dir.display()
        ));
    }

    fn stop_node(&self, sentence: String) {
        error!(reason = sentence, "fatal journal error");
        // A full channel means that another failure is already being reported.
        let _ = self.failed.try_send(sentence);
    }
}

/// Returns the instructions for rejoining a node whose disk must no longer be used.
pub fn rejoin_instructions(node: NodeId) -> String {
    format!(
        "Get a join document from a running node, and start this node with it on an empty directory:\n  \
         synod member replace {node} --endpoints HOST:PORT --out join.toml\n  \
         synod start --settings FILE --join join.toml"
    )
}

/// Returns the instructions for rejoining one keyspace whose journal must no longer be used.
#[must_use]
pub fn keyspace_rejoin_instructions(node: NodeId, name: &str) -> String {
    format!(
        "Only the keyspace {name} is affected, and the node may keep running: `synod member replace {node} --keyspace {name}` \
         rejoins it to that keyspace"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report_error(has_peers: bool, error: &TablesError) -> (String, bool) {
        let dir = tempfile::tempdir().expect("a directory");
        let (failed, mut failures) = mpsc::channel(1);
        StateErrorHandler::new(dir.path(), move || has_peers, failed).report("a client's read", error);
        let sentence = failures.try_recv().expect("the failure is reported");
        (sentence, dir.path().join("state.condemned").exists())
    }

    #[test]
    fn a_damaged_state_is_condemned_only_if_there_are_peers() {
        let damaged = TablesError::Damaged {
            what: "a block".to_owned(),
        };
        let (sentence, condemned) = report_error(true, &damaged);
        assert!(condemned && sentence.contains("fetches a peer's"), "{sentence}");
        assert!(sentence.starts_with("a client's read: the state in"), "{sentence}");
        let (sentence, condemned) = report_error(false, &damaged);
        assert!(!condemned && sentence.contains("no peer"), "{sentence}");
    }

    /// A disk error may be temporary, and the data on the disk may be undamaged.
    #[test]
    fn an_unreadable_state_is_not_condemned() {
        let unreachable = TablesError::Engine {
            place: "here".to_owned(),
            verb: "read",
            reason: "Input/output error".to_owned(),
        };
        let (sentence, condemned) = report_error(true, &unreachable);
        assert!(!condemned && sentence.contains("Input/output error"), "{sentence}");
    }
}
