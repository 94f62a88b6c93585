//! Fake snapshots of three chunks that contain only their slot. The receiver gets the state of that slot from the
//! checker.

use paxos::effect::{Input, Output};
use paxos::{Slot, SnapshotId};

use crate::cluster::Cluster;
use crate::notation;

/// Chunks of every snapshot.
const CHUNKS_PER_SNAPSHOT: u64 = 3;

/// The snapshots that a node serves and receives.
#[derive(Debug, Default)]
pub(crate) struct SnapshotState {
    /// The last snapshot that this process created for a peer.
    served: Option<SnapshotId>,
    made: u64,
    /// The snapshot that this process is staging, and the number of staged chunks.
    staged: Option<(SnapshotId, u64)>,
    /// The slot of a complete snapshot on disk that is not installed yet.
    complete: Option<Slot>,
    /// Whether the next staged chunk fails verification.
    pub(crate) corrupt_next: bool,
}

impl SnapshotState {
    /// Drops the in-memory state when the process exits.
    pub(crate) fn forget(&mut self) {
        (self.served, self.staged) = (None, None);
    }

    /// Takes the complete snapshot at start-up, if it is newer than the state and not older than the journal.
    pub(crate) fn install(&mut self, applied: Slot, trimmed: Slot) -> Option<Slot> {
        self.complete.take().filter(|slot| *slot > applied && *slot >= trimmed)
    }
}

impl Cluster {
    /// Performs a replica's snapshot outputs.
    pub(crate) fn perform_snapshot(&mut self, name: u64, output: Output) {
        match output {
            Output::ReadSnapshot {
                peer,
                snapshot,
                from,
                count,
            } => {
                let applied = self.node(name).machine.applied;
                let snapshots = &mut self.node(name).snapshots;
                let id = snapshot.unwrap_or_else(|| {
                    snapshots.made += 1;
                    let serial = name * 10 + snapshots.made;
                    *snapshots.served.insert(SnapshotId { slot: applied, serial })
                });
                if snapshots.served != Some(id) {
                    return self.step_once(name, Input::SnapshotGone { peer, snapshot });
                }
                for number in from..(from + count).min(CHUNKS_PER_SNAPSHOT) {
                    let chunk = Input::SnapshotRead {
                        peer,
                        snapshot: id,
                        number,
                        last: number + 1 == CHUNKS_PER_SNAPSHOT,
                        payload: format!("{number} of s{}", id.slot).into(),
                    };
                    self.step_once(name, chunk);
                }
            }
            Output::StageSnapshot {
                snapshot,
                number,
                last,
                payload,
            } => {
                assert_eq!(
                    payload,
                    format!("{number} of s{}", snapshot.slot),
                    "pieces arrive whole"
                );
                let snapshots = &mut self.node(name).snapshots;
                let staged = if number == 0 {
                    0
                } else {
                    snapshots.staged.map_or(0, |(_, count)| count)
                };
                assert_eq!(staged, number, "pieces are staged in order");
                if std::mem::take(&mut snapshots.corrupt_next) {
                    snapshots.staged = None;
                    self.add_line(name, format!("cannot verify a piece {}", notation::snapshot(snapshot)));
                    return self.step_once(name, Input::SnapshotRefused { snapshot });
                }
                snapshots.staged = Some((snapshot, number + 1));
                if last {
                    snapshots.complete = Some(snapshot.slot);
                }
                self.step_once(name, Input::SnapshotStaged { snapshot, number });
            }
            Output::InstallSnapshot { slot } => {
                self.add_line(name, format!("restarts with the snapshot of s{slot} as its state"));
                self.stop(name);
                self.restart(name);
            }
            other => unreachable!("{other:?} is not about snapshots"),
        }
    }
}
