//! Receives a peer's snapshot: verifies the chunks, and builds the new state from them.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use base::space::{DiskReserve, NoSpaceError};
use bytes::Bytes;
use paxos::effect::Input;
use paxos::{ClusterId, SnapshotId};
use storage::journal::Identity;
use storage::memory::MemoryBudget;
use storage::snapshot::{ChunkJoiner, RocksSink, RocksSinkOptions, SnapshotError, SnapshotStager, discard_staged};
use storage::tables::StateSettings;
use tokio::sync::mpsc;
use tracing::{Span, info, warn};

use super::progress::STALL_TIMEOUT;
use super::{SnapshotContext, SnapshotProgress};
use crate::metrics::SnapshotMetrics;

/// Maximum number of chunks that wait for the disk; the core requests fewer at a time.
const MAX_CHUNKS: usize = 32;

/// How often the progress is logged.
const PROGRESS_LOG_INTERVAL: Duration = Duration::from_secs(5);

/// The handle of the receiving thread. Dropping it lets the thread finish its queued chunks, and joins it.
pub(super) struct SnapshotReceiver {
    work: ReceiverThread,
    /// The thread and its queue. The first job starts the thread, because most logs never fetch a snapshot.
    running: Option<(SyncSender<ReceiverJob>, JoinHandle<()>)>,
}

enum ReceiverJob {
    Stage {
        snapshot: SnapshotId,
        number: u64,
        last: bool,
        payload: Bytes,
    },
    Abandon,
}

impl SnapshotReceiver {
    pub(super) fn new(parts: &SnapshotContext) -> SnapshotReceiver {
        let work = ReceiverThread {
            dir: parts.dir.clone(),
            state: parts.state,
            memory: parts.memory.clone(),
            reserve: DiskReserve::new(&parts.dir, parts.reserve_bytes),
            identity: parts.identity.clone(),
            cluster: parts.origin.cluster_id,
            driver: parts.driver.clone(),
            metrics: parts.metrics.clone(),
            progress: parts.progress.clone(),
        };
        SnapshotReceiver { work, running: None }
    }

    /// Queues the next chunk; returns false if the queue is full or the thread cannot start.
    pub(super) fn stage(&mut self, snapshot: SnapshotId, number: u64, last: bool, payload: Bytes) -> bool {
        let job = ReceiverJob::Stage {
            snapshot,
            number,
            last,
            payload,
        };
        self.submit(job)
    }

    /// Discards the staged chunks. If the queue is full, the next snapshot or the next start removes them.
    pub(super) fn abandon(&mut self) {
        self.submit(ReceiverJob::Abandon);
    }

    /// Returns whether the job was queued.
    fn submit(&mut self, job: ReceiverJob) -> bool {
        if self.running.is_none() {
            let (jobs, queue) = sync_channel(MAX_CHUNKS);
            let (work, span) = (self.work.clone(), Span::current());
            let options = RocksSinkOptions::with_budget(work.state, &work.memory);
            let run = move || span.in_scope(|| work.run(&queue, &options));
            match std::thread::Builder::new().name("snapshot-sink".to_owned()).spawn(run) {
                Ok(thread) => self.running = Some((jobs, thread)),
                Err(error) => warn!(%error, "cannot start the thread that receives a snapshot"),
            }
        }
        self.running
            .as_ref()
            .is_some_and(|(jobs, _)| jobs.try_send(job).is_ok())
    }
}

impl Drop for SnapshotReceiver {
    fn drop(&mut self) {
        if let Some((jobs, thread)) = self.running.take() {
            drop(jobs);
            // A panic in the thread has already aborted the process.
            let _ = thread.join();
        }
    }
}

/// The state of the receiving thread.
#[derive(Clone)]
struct ReceiverThread {
    dir: PathBuf,
    state: StateSettings,
    memory: MemoryBudget,
    reserve: DiskReserve,
    identity: Identity,
    cluster: ClusterId,
    driver: mpsc::Sender<Input>,
    metrics: SnapshotMetrics,
    progress: Arc<SnapshotProgress>,
}

/// The reason why a chunk could not be staged.
#[derive(Debug, thiserror::Error)]
enum StageError {
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error(transparent)]
    NoSpace(#[from] NoSpaceError),
}

/// The snapshot being received.
struct IncomingSnapshot<'o> {
    snapshot: SnapshotId,
    joiner: ChunkJoiner,
    staging: SnapshotStager<RocksSink<'o>>,
    begun: Instant,
    last_logged: Instant,
}

impl ReceiverThread {
    fn run(&self, queue: &Receiver<ReceiverJob>, options: &RocksSinkOptions) {
        let mut current: Option<IncomingSnapshot<'_>> = None;
        while let Some(job) = self.next(queue, current.is_some()) {
            let ReceiverJob::Stage {
                snapshot,
                number,
                last,
                payload,
            } = job
            else {
                current = None;
                self.discard();
                continue;
            };
            self.metrics.received_bytes.inc_by(payload.len() as u64);
            let input = match self.stage(&mut current, options, snapshot, number, last, payload) {
                Ok(()) => Input::SnapshotStaged { snapshot, number },
                Err(error) => {
                    warn!(slot = %snapshot.slot, number, %error, "snapshot chunk rejected, discarding the snapshot");
                    current = None;
                    match &error {
                        StageError::Snapshot(error) => self.progress.record_rejection(error),
                        StageError::NoSpace(error) => self.progress.record_no_space(error),
                    }
                    self.discard();
                    Input::SnapshotRefused { snapshot }
                }
            };
            // A closed channel means that the node is stopping.
            if self.driver.blocking_send(input).is_err() {
                return;
            }
        }
    }

    /// Waits for the next job, and returns `None` when the driver is gone. While `fetching`, a stalled transfer is
    /// logged.
    fn next(&self, queue: &Receiver<ReceiverJob>, fetching: bool) -> Option<ReceiverJob> {
        if !fetching {
            return queue.recv().ok();
        }
        loop {
            match queue.recv_timeout(STALL_TIMEOUT) {
                Err(RecvTimeoutError::Timeout) => {
                    if let Some(reason) = self.progress.stall_reason() {
                        warn!(%reason, "snapshot transfer stalled");
                    }
                }
                job => return job.ok(),
            }
        }
    }

    fn stage<'o>(
        &self,
        current: &mut Option<IncomingSnapshot<'o>>,
        options: &'o RocksSinkOptions,
        snapshot: SnapshotId,
        number: u64,
        last: bool,
        payload: Bytes,
    ) -> Result<(), StageError> {
        self.reserve.check(payload.len() as u64)?;
        if number == 0 {
            *current = None;
            let sink = RocksSink::begin(&self.dir, &self.identity, options).map_err(SnapshotError::from)?;
            let now = Instant::now();
            self.progress.begin(snapshot.slot);
            *current = Some(IncomingSnapshot {
                snapshot,
                joiner: ChunkJoiner::default(),
                staging: SnapshotStager::new(self.cluster, snapshot.slot, sink),
                begun: now,
                last_logged: now,
            });
        }
        let Some(taking) = current.as_mut().filter(|taking| taking.snapshot == snapshot) else {
            return Err(SnapshotError::Misplaced {
                expected: 0,
                found: number,
            }
            .into());
        };
        let chunk = taking.joiner.take(number, payload)?;
        let taken = chunk.map(|chunk| taking.staging.take(&chunk)).transpose()?;
        if taken.is_some_and(|taken| taken.complete) != last {
            return Err(SnapshotError::Damaged {
                number,
                what: "the sender is wrong about whether it is the last piece".to_owned(),
            }
            .into());
        }
        let estimated = taking.staging.header().map_or(0, |header| header.estimated_rows);
        self.progress.record_received(taking.staging.taken(), estimated);
        if taking.last_logged.elapsed() >= PROGRESS_LOG_INTERVAL {
            taking.last_logged = Instant::now();
            self.log_progress();
        }
        if last && let Some(taken) = current.take() {
            let (_, summary) = taken.staging.finish()?;
            self.progress.complete();
            info!(
                slot = %snapshot.slot, rows = summary.rows, bytes = summary.bytes,
                seconds = taken.begun.elapsed().as_secs_f64(), "snapshot received, verified and synced"
            );
        }
        Ok(())
    }

    fn log_progress(&self) {
        if let Some(now) = self.progress.get() {
            info!(
                slot = now.slot,
                percent = now.percent,
                bytes = now.bytes,
                estimated_bytes = now.estimated_bytes,
                bytes_per_second = now.bytes_per_second,
                "snapshot transfer in progress"
            );
        }
    }

    fn discard(&self) {
        if let Err(error) = discard_staged(&self.dir) {
            warn!(%error, "failed to remove partial snapshot");
        }
    }
}
