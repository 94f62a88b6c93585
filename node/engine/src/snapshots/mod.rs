//! Snapshot transfer between nodes (C3): reads and writes snapshot chunks for the core.
//!
//! The core requests chunks to be read for a peer and received chunks to be stored, and it knows when a snapshot is
//! complete. Reading and writing block, so they run on separate threads and never delay the driver, the journal or the
//! applier:
//!
//! | module | task |
//! |---|---|
//! | `sources` | one thread per outgoing snapshot, which reads a frozen state and exits when the peer's requests stop |
//! | `sink` | one thread, started by the first incoming chunk, that verifies the chunks and builds the new state next to the current one |
//! | `progress` | the progress of the incoming snapshot, or the reason why it is stuck, for the status, the probes and the log |
//!
//! Chunks use the bulk stream, a few at a time, so votes and heartbeats never wait for them. The outgoing snapshots of
//! all keyspaces share one rate limit.
//!
//! `paxos` chooses the peer, repeats requests and checks the age of a snapshot. `storage` defines the content of a
//! chunk.

mod progress;
mod sink;
mod sources;

use std::path::PathBuf;
use std::sync::Arc;

use base::rate_limit::RateLimit;
use bytes::Bytes;
use paxos::effect::Input;
use paxos::{MemberId, Slot, SnapshotAbortReason, SnapshotId};
use quorum::NodeId;
use storage::journal::Identity;
use storage::machine::Reader;
use storage::memory::MemoryBudget;
use storage::snapshot::SnapshotOrigin;
use storage::tables::{RocksTables, StateSettings};
use tokio::sync::mpsc;

use crate::comparison::LogComparison;
use crate::guard::StateErrorHandler;
use crate::metrics::SnapshotMetrics;

pub use progress::SnapshotProgress;
use sink::SnapshotReceiver;
use sources::SnapshotSenders;

/// Everything that the snapshot threads need.
pub struct SnapshotContext {
    /// The state from which snapshots are served.
    pub reader: Reader<RocksTables>,
    /// The data directory, in which a fetched state is built.
    pub dir: PathBuf,
    /// The number of bytes that a fetched state must leave free on the disk.
    pub reserve_bytes: u64,
    /// The identity of this node, which is recorded as the owner of a fetched state.
    pub identity: Identity,
    /// The origin written into outgoing snapshots.
    pub origin: SnapshotOrigin,
    /// The number that distinguishes this process from earlier processes of the same node.
    pub boot: u64,
    /// The rate limit for sent snapshots.
    pub rate_limit: RateLimit,
    /// The memory settings for a state that is being built.
    pub state: StateSettings,
    /// The memory budget of the node.
    pub memory: MemoryBudget,
    /// The channel to the core.
    pub driver: mpsc::Sender<Input>,
    /// Tells whether the state may have diverged.
    pub comparison: Arc<LogComparison>,
    /// The metrics.
    pub metrics: SnapshotMetrics,
    /// Handles a damaged state.
    pub guard: StateErrorHandler,
    /// The progress, for the status.
    pub progress: Arc<SnapshotProgress>,
}

/// The driver's handle to the snapshot threads. Dropping it stops and joins them.
pub struct SnapshotManager {
    comparison: Arc<LogComparison>,
    sources: SnapshotSenders,
    sink: SnapshotReceiver,
    progress: Arc<SnapshotProgress>,
    driver: mpsc::Sender<Input>,
}

impl SnapshotManager {
    /// Creates the manager. All threads start on demand.
    #[must_use]
    pub fn new(parts: SnapshotContext) -> SnapshotManager {
        let (progress, driver) = (parts.progress.clone(), parts.driver.clone());
        let sink = SnapshotReceiver::new(&parts);
        SnapshotManager {
            comparison: parts.comparison.clone(),
            sources: SnapshotSenders::new(parts),
            sink,
            progress,
            driver,
        }
    }

    /// Executes [`paxos::effect::Output::ReadSnapshot`]. Like the following methods, it must be called within the tokio
    /// runtime.
    pub fn read(&mut self, peer: MemberId, snapshot: Option<SnapshotId>, from: u64, count: u64) {
        // C14: this also ends a transfer that has begun.
        let is_suspect = self.comparison.comparator().standing().is_suspect();
        if is_suspect || !self.sources.read(peer, snapshot, from, count) {
            self.send_to_core(Input::SnapshotGone { peer, snapshot });
        }
    }

    /// Executes [`paxos::effect::Output::StageSnapshot`].
    pub fn stage(&mut self, snapshot: SnapshotId, number: u64, last: bool, payload: Bytes) {
        if !self.sink.stage(snapshot, number, last, payload) {
            self.send_to_core(Input::SnapshotRefused { snapshot });
        }
    }

    /// Records that the first chunk of a snapshot has arrived from `peer`.
    pub fn begin(&self, peer: NodeId) {
        self.progress.set_sender(peer);
    }

    /// Discards the snapshot from `peer`, which the core has abandoned. `applied` is the core's last applied slot.
    pub fn abandon(&mut self, peer: NodeId, reason: SnapshotAbortReason, applied: Slot) {
        self.progress.fail(peer, reason, applied);
        self.sink.abandon();
    }

    /// Whether the last chunk was refused for lack of space.
    #[must_use]
    pub fn lacks_space(&self) -> bool {
        self.progress.lacks_space()
    }

    /// Sends an input to the core through its channel, because the core must not be stepped while its outputs are being
    /// executed.
    fn send_to_core(&self, input: Input) {
        let driver = self.driver.clone();
        // A closed channel means that the node is stopping.
        tokio::spawn(async move { drop(driver.send(input).await) });
    }
}
