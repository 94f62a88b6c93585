//! Snapshots. The real code reads, verifies and rebuilds the state, while disk latency and crashes between steps are
//! simulated. A complete snapshot is stored next to the state, and is installed only by the next start.

use std::collections::VecDeque;

use bytes::Bytes;
use paxos::effect::{Input, Output};
use paxos::{MemberId, Slot, SnapshotId};
use storage::snapshot::{MemorySink, SnapshotError, SnapshotOrigin, SnapshotSource, SnapshotStager, installed};
use storage::tables::{MemorySnapshot, Tables};

use crate::mutant::Mutant;
use crate::node_index::NodeIndex;
use crate::plan::fault_scheduler::FaultKind;
use crate::plan::swarm::CLUSTER;
use crate::verification::checker::CheckResult;
use crate::verification::coverage::{CoveragePoint, CrashPoint, Fault};
use crate::verification::trace::digest;
use crate::world::clock::TrueTime;
use crate::world::machine::SimulatedStateMachine;
use crate::world::tables::SimulatedTables;

use super::event::{Event, NodeEvent};
use super::{Cluster, RunPhase};

/// The maximum number of snapshots that a process serves concurrently. A further request is rejected, as on a real
/// node. If a new request evicted an earlier snapshot instead, three receivers could keep evicting each other's
/// snapshots and never finish.
const MAX_SERVED_SNAPSHOTS: usize = 2;

/// The number of election timeouts after which an unused snapshot is dropped.
const IDLE_ELECTION_TIMEOUTS: u32 = 16;

/// A snapshot that a process reads for a peer.
pub(crate) struct ServedSnapshot {
    peer: MemberId,
    id: SnapshotId,
    source: SnapshotSource<MemorySnapshot>,
    /// One more than the highest chunk read so far.
    reached: u64,
    /// The time of the last request for the snapshot.
    used: TrueTime,
}

/// A chunk that waits to be staged.
#[derive(Clone, Debug)]
pub(crate) struct QueuedChunk {
    snapshot: SnapshotId,
    number: u64,
    last: bool,
    payload: Bytes,
}

/// The state of a process's snapshot transfers. It is lost in a crash.
#[derive(Default)]
pub(crate) struct SnapshotTransfers {
    served: Vec<ServedSnapshot>,
    made: u64,
    to_stage: VecDeque<QueuedChunk>,
    staging: Option<(SnapshotId, SnapshotStager<MemorySink>)>,
    /// Only with a mutant: whether a corrupt chunk was accepted.
    tainted: bool,
}

/// The reason why a snapshot chunk is rejected.
#[derive(Debug, thiserror::Error)]
enum StagingError {
    #[error("the first piece of this snapshot was not staged")]
    NotStarted,
    #[error("the snapshot does not fit on the disk")]
    NoSpace,
    #[error(transparent)]
    Invalid(#[from] SnapshotError),
}

impl Cluster {
    pub(super) fn perform_snapshot(&mut self, host: NodeIndex, output: Output) -> CheckResult {
        let now = self.now;
        match output {
            Output::ReadSnapshot {
                peer,
                snapshot,
                from,
                count,
            } => {
                let span = self.random.disk.exponential(self.plan.disk.mean);
                let what = NodeEvent::ReadSnapshot {
                    peer,
                    snapshot,
                    from,
                    count,
                };
                self.schedule_at_node(span, host, what);
                Ok(())
            }
            Output::StageSnapshot {
                snapshot,
                number,
                last,
                payload,
            } => {
                let Some(process) = self.process(host) else {
                    return Ok(());
                };
                let idle = process.transfers.to_stage.is_empty();
                process.transfers.to_stage.push_back(QueuedChunk {
                    snapshot,
                    number,
                    last,
                    payload,
                });
                if idle {
                    self.stage_later(host);
                }
                Ok(())
            }
            Output::InstallSnapshot { slot } => {
                self.trace
                    .line(|| format!("{now:?} {host} restarts to install the snapshot of slot {slot}"));
                if self.process(host).is_some_and(|process| process.prepares) {
                    self.tally.coverage.hit(CoveragePoint::InstalledInPhase1);
                }
                self.crash(host)?;
                let span = self.random.disk.exponential(self.plan.disk.mean * 4);
                self.schedule_in(span, Event::Restart { host });
                Ok(())
            }
            other => unreachable!("{other:?} is not about snapshots"),
        }
    }

    /// Reads snapshot chunks for a peer. Creates a new snapshot if `wanted` is `None`.
    pub(super) fn on_read_snapshot(
        &mut self,
        host: NodeIndex,
        peer: MemberId,
        wanted: Option<SnapshotId>,
        (from, count): (u64, u64),
    ) -> CheckResult {
        let (now, idle) = (self.now, self.plan.tuning.election_timeout * IDLE_ELECTION_TIMEOUTS);
        if wanted.is_none() && self.fails_as_source(host, NodeIndex::of(peer.node)) {
            self.step(host, Input::SnapshotGone { peer, snapshot: None });
            return Ok(());
        }
        let chunk_bytes = self.plan.tuning.chunk_bytes;
        let epoch = self.plan.configuration.epoch();
        let (behind, late) = (
            self.plan.has_mutant(Mutant::SnapshotBehind),
            self.nodes[host.index()].backup.is_some(),
        );
        let frozen_late = if behind && late {
            self.nodes[host.index()]
                .backup
                .as_ref()
                .map(|(tables, _)| tables.copy())
        } else {
            None
        };
        let Some(process) = self.process(host) else {
            return Ok(());
        };
        let (boot, transfers) = (process.boot, &mut process.transfers);
        if wanted.is_none() {
            transfers
                .served
                .retain(|served| served.peer != peer && now.since(served.used) < idle);
            if transfers.served.len() == MAX_SERVED_SNAPSHOTS {
                self.step(host, Input::SnapshotGone { peer, snapshot: None });
                return Ok(());
            }
            let frozen = match frozen_late {
                Some(old) => old.with_progress_of(process.machine.tables()).freeze(),
                None => process.machine.tables().freeze(),
            };
            let origin = SnapshotOrigin {
                cluster: "simulated".to_owned(),
                cluster_id: CLUSTER,
                epoch,
            };
            let source = SnapshotSource::new(frozen, origin, 0, chunk_bytes).expect("tables in memory do not fail");
            transfers.made += 1;
            let id = SnapshotId {
                slot: source.header().progress.applied,
                serial: boot << 16 | transfers.made,
            };
            transfers.served.push(ServedSnapshot {
                peer,
                id,
                source,
                reached: 0,
                used: now,
            });
        }
        let served = transfers.served.iter_mut();
        let Some(served) = served
            .filter(|served| served.peer == peer)
            .find(|served| wanted.is_none_or(|id| served.id == id))
        else {
            self.step(host, Input::SnapshotGone { peer, snapshot: wanted });
            return Ok(());
        };
        served.used = now;
        let resumed = from > 0 && from < served.reached;
        let mut chunks = Vec::new();
        for number in from..from + count {
            let read = served.source.chunk(number).expect("tables in memory do not fail");
            let Some(chunk) = read else { break };
            served.reached = served.reached.max(number + 1);
            chunks.push((served.id, number, chunk));
        }
        if resumed {
            self.tally.coverage.hit(CoveragePoint::SnapshotResumed);
        }
        for (snapshot, number, chunk) in chunks {
            self.trace.mix(digest(&chunk.payload));
            self.oracle.on_chunk(host, snapshot.slot, number, &chunk.payload)?;
            let input = Input::SnapshotRead {
                peer,
                snapshot,
                number,
                last: chunk.last,
                payload: chunk.payload,
            };
            self.step(host, input);
        }
        Ok(())
    }

    fn stage_later(&mut self, host: NodeIndex) {
        let span = self.random.disk.exponential(self.plan.disk.mean);
        self.schedule_at_node(span, host, NodeEvent::Stage);
    }

    /// Stages the next queued chunk.
    pub(super) fn on_stage(&mut self, host: NodeIndex) -> CheckResult {
        let damaged = self.phase == RunPhase::Faults && self.plan.network.damage > 0 && self.random.disk.chance(100);
        let unverified = self.plan.has_mutant(Mutant::PieceUnverified);
        let next = |process: &mut crate::world::node::Process| process.transfers.to_stage.pop_front();
        let Some(chunk) = self.process(host).and_then(next) else {
            return Ok(());
        };
        let lacks_space = chunk.number == 0 && self.draws_driver_input(200);
        let doomed = (chunk.number == 0).then(|| self.draw_snapshot_crash()).flatten();
        let now = self.now;
        let Some(process) = self.process(host) else {
            return Ok(());
        };
        process.crash_point = doomed.or(process.crash_point);
        let transfers = &mut process.transfers;
        let more = !transfers.to_stage.is_empty();
        let mut payload = chunk.payload.to_vec();
        if damaged {
            let at = payload.len() / 2;
            if unverified {
                transfers.tainted = true;
            } else {
                payload[at] ^= 0x10;
            }
        }
        let taken = if lacks_space {
            transfers.staging = None;
            process
                .replica
                .handle_input(process.clock.read(now), Input::PostponeSnapshot(chunk.snapshot));
            Err(StagingError::NoSpace)
        } else {
            transfers.stage(&chunk, &payload)
        };
        if damaged {
            self.tally.faults.hit(Fault::PieceDamaged);
        }
        if more {
            self.stage_later(host);
        }
        let snapshot = chunk.snapshot;
        match taken {
            Err(why) => {
                let now = self.now;
                self.trace
                    .line(|| format!("{now:?} {host} refuses piece {} of {snapshot:?}: {why}", chunk.number));
                self.step(host, Input::SnapshotRefused { snapshot });
                return Ok(());
            }
            Ok(None) => {
                if self.crashes_at(host, CrashPoint::Staged)? {
                    return Ok(());
                }
            }
            Ok(Some(tables)) => {
                let node = &mut self.nodes[host.index()];
                node.incoming = Some(node.tables.with_contents(tables));
                if self.crashes_at(host, CrashPoint::SnapshotComplete)? {
                    return Ok(());
                }
            }
        }
        let number = chunk.number;
        self.step(host, Input::SnapshotStaged { snapshot, number });
        Ok(())
    }

    /// Sometimes picks a crash point inside a snapshot transfer. Transfers are rare, so randomly timed crashes would
    /// almost never interrupt one.
    fn draw_snapshot_crash(&mut self) -> Option<(CrashPoint, u32)> {
        let may = self.phase == RunPhase::Faults && self.plan.faults.every.contains_key(&FaultKind::CrashAtStep);
        if !may || !self.random.process.chance(300) {
            return None;
        }
        let steps = [CrashPoint::Staged, CrashPoint::SnapshotComplete, CrashPoint::Installed];
        Some((*self.random.process.pick(&steps), 0))
    }

    /// Installs a completely staged snapshot, as the first step of starting a process. The snapshot is discarded unless
    /// it is newer than the state and at least as new as the journal's trimmed slot.
    pub(super) fn install(&mut self, host: NodeIndex) {
        let (node, genesis) = (&mut self.nodes[host.index()], self.plan.genesis());
        let Some(incoming) = node.incoming.take() else {
            return;
        };
        let (old, new) = (
            SimulatedStateMachine::open(node.tables.clone(), genesis).applied(),
            SimulatedStateMachine::open(incoming.clone(), genesis).applied(),
        );
        let trimmed = node.disk.store().trimmed;
        if new <= old || new < trimmed {
            return;
        }
        if old < trimmed {
            self.tally.coverage.hit(CoveragePoint::StateRebuilt);
        }
        self.tally.coverage.hit(CoveragePoint::SnapshotInstalled);
        (node.tables, node.flushed) = (incoming, new);
        if self.plan.has_mutant(Mutant::InstallResetsPromise) {
            node.disk.forget_promise();
        }
        if self.plan.has_mutant(Mutant::InstallDropsVotes) {
            node.disk.forget_votes();
        }
        let now = self.now;
        self.trace
            .line(|| format!("{now:?} {host} installs the snapshot of slot {new} over a state of slot {old}"));
        self.trace.mix(new.0);
        self.oracle.on_flushed(host, new);
        self.for_spec(|spec| spec.on_flushed(host, new));
    }

    /// Returns the slot of the last snapshot that a node installed.
    pub(super) fn installed(&self, host: NodeIndex) -> Slot {
        installed(&self.nodes[host.index()].tables).expect("tables in memory do not fail")
    }
}

impl SnapshotTransfers {
    /// Stages a chunk. Returns the new tables if it was the last one.
    fn stage(
        &mut self,
        chunk: &QueuedChunk,
        payload: &[u8],
    ) -> Result<Option<storage::tables::MemoryTables>, StagingError> {
        if chunk.number == 0 {
            let staging = SnapshotStager::new(CLUSTER, chunk.snapshot.slot, MemorySink::new());
            self.staging = Some((chunk.snapshot, staging));
        }
        let Some((_, staging)) = self.staging.as_mut().filter(|(id, _)| *id == chunk.snapshot) else {
            return Err(StagingError::NotStarted);
        };
        if let Err(error) = staging.take(payload) {
            self.staging = None;
            return Err(error.into());
        }
        if !chunk.last {
            return Ok(None);
        }
        let whole = self.staging.take().map(|(_, staging)| staging.finish());
        match whole {
            Some(Ok((tables, _))) => {
                if std::mem::take(&mut self.tainted) {
                    SimulatedTables::flip_bit(&tables);
                }
                Ok(Some(tables))
            }
            Some(Err(error)) => Err(error.into()),
            None => Err(StagingError::NotStarted),
        }
    }
}
