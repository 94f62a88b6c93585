//! The journal's interface to a storage engine.

use std::ops::ControlFlow;

use paxos::{Ballot, Configurations, Extent, Logged, MemberId, Slot};

/// Ordered durable storage for log entries and some marks. Errors are sentences from the engine.
pub(super) trait Engine: Send + Sync + 'static {
    /// The last committed marks.
    fn marks(&self) -> Result<Marks, String>;

    /// Shows the entries of the slots from `from` to `to`, both included, in slot order.
    fn scan(&self, from: Slot, to: Slot, visit: &mut dyn FnMut(Slot, &[u8]) -> ControlFlow<()>) -> Result<(), String>;

    /// Makes all changes durable, atomically, after all earlier commits. After it has returned, a journal without these
    /// changes is detected at the next opening (A6).
    fn commit(&self, changes: &Changes) -> Result<(), String>;

    /// Releases the disk space of slots up to `to`, which a commit has trimmed; best effort.
    fn reclaim(&self, to: Slot) -> Result<(), String>;

    /// Does work for which no answer waits; called after every commit and, with `last`, at the end.
    fn settle(&self, last: bool) -> Result<(), String>;

    /// Approximate size on disk.
    fn size(&self) -> u64;

    /// Whether all writes of the engine's background threads have succeeded. Never waits for the disk.
    fn sound(&self) -> Result<(), String>;
}

/// The marks of the journal.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Marks {
    /// The highest ballot promised.
    pub(super) promised: Ballot,
    /// Every slot up to here is chosen, and its entry is the chosen value.
    pub(super) chosen: Slot,
    /// Every slot up to here is trimmed.
    pub(super) trimmed: Slot,
    /// The configurations, if there was a change.
    pub(super) configurations: Option<Configurations>,
    /// A10: the known extents of others' disks.
    pub(super) heard: Vec<(MemberId, Extent)>,
    /// The newest process of this node (X1); 0 if none was numbered.
    pub(super) process: u64,
}

/// The changes of one commit.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Changes {
    /// Entries, in order; later ones replace earlier ones.
    pub(super) entries: Vec<(Slot, Logged)>,
    /// New values of the marks that move.
    pub(super) promised: Option<Ballot>,
    pub(super) chosen: Option<Slot>,
    /// The configurations, if they changed.
    pub(super) configurations: Option<Configurations>,
    /// The known extents of others' disks, if they changed.
    pub(super) heard: Option<Vec<(MemberId, Extent)>>,
    /// Entries up to here are removed.
    pub(super) trimmed: Option<Slot>,
    /// The number of a new process.
    pub(super) process: Option<u64>,
}

impl Changes {
    /// Whether nothing changes but entries and the chosen prefix.
    pub(super) fn are_entries(&self) -> bool {
        matches!(
            self,
            Changes {
                entries: _,
                chosen: _,
                promised: None,
                configurations: None,
                heard: None,
                trimmed: None,
                process: None,
            }
        )
    }

    /// Bytes of the values in all entries.
    pub(super) fn entry_bytes(&self) -> usize {
        self.entries.iter().map(|(_, logged)| logged.value().size()).sum()
    }
}
