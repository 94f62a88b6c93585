//! Snapshots between nodes (C3): reads and writes pieces for the core.
//!
//! The core requests pieces to be read for a peer and received pieces to be stored, and knows when a snapshot is complete. Reading
//! and writing block, so they run on separate threads and never delay the driver, the journal or the applier:
//!
//! | module | task |
//! |---|---|
//! | `sources` | one thread for each snapshot that is being served, with a frozen state; it ends when the peer's requests stop |
//! | `sink` | one thread that verifies pieces and builds the new state beside the present one |
//! | `rate_limit` | a rate that several threads share: that of the snapshots leaving this node, all keyspaces together, or that of the scrub |
//! | `progress` | the progress of the snapshot that this node fetches, or the reason why there is none, for the status, the probes and the log |
//!
//! Pieces use the bulk stream, a few at a time, so votes and heartbeats never wait for them.
//!
//! Not here: the choice of the peer, repeated requests, the age of a snapshot (`paxos`); the content of a piece (`storage`).

mod progress;
mod sink;
mod sources;

use std::path::PathBuf;
use std::sync::Arc;

use base::rate_limit::RateLimit;
use bytes::Bytes;
use paxos::{Abandoned, Input, MemberId, Slot, SnapshotId};
use quorum::NodeId;
use storage::journal::Identity;
use storage::machine::Reader;
use storage::snapshot::Origin;
use storage::tables::{RocksTables, StateSettings};
use tokio::sync::mpsc;

use crate::guard::StateGuard;
use crate::metrics::SnapshotMetrics;

pub use progress::Progress;
use sink::Sink;
use sources::Sources;

/// The threads' data.
pub struct Parts {
    /// The state that is served.
    pub reader: Reader<RocksTables>,
    /// The data folder, where a fetched state is built.
    pub dir: PathBuf,
    /// The bytes that a fetched state must leave free there.
    pub reserve_bytes: u64,
    /// The future owner.
    pub identity: Identity,
    /// The origin in a served snapshot.
    pub origin: Origin,
    /// The process number.
    pub boot: u64,
    /// The rate limit for sent snapshots.
    pub rate_limit: RateLimit,
    /// The memory of a state that is being built.
    pub state: StateSettings,
    /// The channel to the core.
    pub driver: mpsc::Sender<Input>,
    /// The metrics.
    pub metrics: SnapshotMetrics,
    /// Handles a damaged state.
    pub guard: StateGuard,
    /// The progress, for the status.
    pub progress: Arc<Progress>,
}

/// The driver's end. Dropping it ends the threads and waits for them.
pub struct Snapshots {
    sources: Sources,
    sink: Sink,
    progress: Arc<Progress>,
    driver: mpsc::Sender<Input>,
}

impl Snapshots {
    /// Starts the thread that receives pieces; threads that serve them start on request.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub fn start(parts: Parts) -> std::io::Result<Snapshots> {
        let (progress, driver) = (parts.progress.clone(), parts.driver.clone());
        let sink = Sink::start(&parts)?;
        Ok(Snapshots {
            sources: Sources::new(parts),
            sink,
            progress,
            driver,
        })
    }

    /// [`paxos::Output::ReadSnapshot`]. Must be called within the runtime, as all that follow.
    pub fn read(&mut self, peer: MemberId, snapshot: Option<SnapshotId>, from: u64, count: u64) {
        if !self.sources.read(peer, snapshot, from, count) {
            self.answer(Input::SnapshotGone { peer, snapshot });
        }
    }

    /// [`paxos::Output::StageSnapshot`].
    pub fn stage(&self, snapshot: SnapshotId, number: u64, last: bool, payload: Bytes) {
        if !self.sink.stage(snapshot, number, last, payload) {
            self.answer(Input::SnapshotRefused { snapshot });
        }
    }

    /// The first piece came from this node.
    pub fn begin(&self, peer: NodeId) {
        self.progress.comes_from(peer);
    }

    /// The core, which has applied the slots up to `applied`, has given up the snapshot that was being fetched from `peer`.
    pub fn abandon(&self, peer: NodeId, reason: Abandoned, applied: Slot) {
        self.progress.fail(peer, reason, applied);
        self.sink.abandon();
    }

    /// Whether the last piece was refused for lack of space.
    #[must_use]
    pub fn lacks_space(&self) -> bool {
        self.progress.lacks_space()
    }

    /// The core must not be called while its outputs are executed, so the answer uses the channel.
    fn answer(&self, input: Input) {
        let driver = self.driver.clone();
        // If the channel is closed, the node stops.
        tokio::spawn(async move { drop(driver.send(input).await) });
    }
}
