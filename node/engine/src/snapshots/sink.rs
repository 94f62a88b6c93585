//! Receives a peer's snapshot: verifies the pieces, and builds the new state from them.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use base::space::{NoSpaceError, DiskReserve};
use bytes::Bytes;
use paxos::{ClusterId, Input, SnapshotId};
use storage::journal::Identity;
use storage::snapshot::{PieceJoiner, RocksSink, RocksSinkOptions, SnapshotError, SnapshotStager, discard_staged};
use tokio::sync::mpsc;
use tracing::{Span, info, warn};

use super::progress::STANDSTILL;
use super::{Parts, Progress};
use crate::metrics::SnapshotMetrics;

/// Maximum number of pieces that wait for the disk; the core requests fewer at a time.
const MAX_PIECES: usize = 32;

/// How often the progress is logged.
const TELL: Duration = Duration::from_secs(5);

/// The handle of the receiving thread. Dropping it lets the thread finish its queued pieces, and joins it.
pub(super) struct Sink {
    jobs: Option<SyncSender<Job>>,
    thread: Option<JoinHandle<()>>,
}

enum Job {
    Stage {
        snapshot: SnapshotId,
        number: u64,
        last: bool,
        payload: Bytes,
    },
    Abandon,
}

impl Sink {
    pub(super) fn start(parts: &Parts) -> std::io::Result<Sink> {
        let (jobs, queue) = sync_channel(MAX_PIECES);
        let options = RocksSinkOptions::new(parts.state);
        let work = SinkThread {
            dir: parts.dir.clone(),
            reserve: DiskReserve::new(&parts.dir, parts.reserve_bytes),
            identity: parts.identity.clone(),
            cluster: parts.origin.cluster_id,
            driver: parts.driver.clone(),
            metrics: parts.metrics.clone(),
            progress: parts.progress.clone(),
        };
        let span = Span::current();
        let thread = std::thread::Builder::new()
            .name("snapshot-sink".to_owned())
            .spawn(move || span.in_scope(|| work.run(&queue, &options)))?;
        Ok(Sink {
            jobs: Some(jobs),
            thread: Some(thread),
        })
    }

    /// Queues the next piece; returns false if the queue is full.
    pub(super) fn stage(&self, snapshot: SnapshotId, number: u64, last: bool, payload: Bytes) -> bool {
        let job = Job::Stage {
            snapshot,
            number,
            last,
            payload,
        };
        self.jobs.as_ref().is_some_and(|jobs| jobs.try_send(job).is_ok())
    }

    /// Discards the staged pieces. If the queue is full, the next snapshot or the next start removes them.
    pub(super) fn abandon(&self) {
        if let Some(jobs) = &self.jobs {
            let _ = jobs.try_send(Job::Abandon);
        }
    }
}

impl Drop for Sink {
    fn drop(&mut self) {
        drop(self.jobs.take());
        if let Some(thread) = self.thread.take() {
            // A panic in the thread has already aborted the process.
            let _ = thread.join();
        }
    }
}

/// The state of the receiving thread.
struct SinkThread {
    dir: PathBuf,
    reserve: DiskReserve,
    identity: Identity,
    cluster: ClusterId,
    driver: mpsc::Sender<Input>,
    metrics: SnapshotMetrics,
    progress: Arc<Progress>,
}

/// The reason why a piece could not be staged.
#[derive(Debug, thiserror::Error)]
enum StageError {
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error(transparent)]
    NoSpace(#[from] NoSpaceError),
}

/// The snapshot being received.
struct Current<'o> {
    snapshot: SnapshotId,
    joiner: PieceJoiner,
    staging: SnapshotStager<RocksSink<'o>>,
    begun: Instant,
    told: Instant,
}

impl SinkThread {
    fn run(self, queue: &Receiver<Job>, options: &RocksSinkOptions) {
        let mut current: Option<Current<'_>> = None;
        while let Some(job) = self.next(queue, current.is_some()) {
            let Job::Stage {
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
                    warn!(slot = %snapshot.slot, number, %error, "snapshot piece rejected, discarding the snapshot");
                    current = None;
                    match &error {
                        StageError::Snapshot(error) => self.progress.refuse(error),
                        StageError::NoSpace(error) => self.progress.lack_space(error),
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
    fn next(&self, queue: &Receiver<Job>, fetching: bool) -> Option<Job> {
        if !fetching {
            return queue.recv().ok();
        }
        loop {
            match queue.recv_timeout(STANDSTILL) {
                Err(RecvTimeoutError::Timeout) => {
                    if let Some(reason) = self.progress.standstill() {
                        warn!(%reason, "snapshot transfer stalled");
                    }
                }
                job => return job.ok(),
            }
        }
    }

    fn stage<'o>(
        &self,
        current: &mut Option<Current<'o>>,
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
            *current = Some(Current {
                snapshot,
                joiner: PieceJoiner::default(),
                staging: SnapshotStager::new(self.cluster, snapshot.slot, sink),
                begun: now,
                told: now,
            });
        }
        let Some(taking) = current.as_mut().filter(|taking| taking.snapshot == snapshot) else {
            return Err(SnapshotError::Misplaced {
                expected: 0,
                found: number,
            }
            .into());
        };
        let piece = taking.joiner.take(number, payload)?;
        let taken = piece.map(|piece| taking.staging.take(&piece)).transpose()?;
        if taken.is_some_and(|taken| taken.complete) != last {
            return Err(SnapshotError::Damaged {
                number,
                what: "the sender is wrong about whether it is the last piece".to_owned(),
            }
            .into());
        }
        let estimated = taking.staging.header().map_or(0, |header| header.estimated_rows);
        self.progress.take(taking.staging.taken(), estimated);
        if taking.told.elapsed() >= TELL {
            taking.told = Instant::now();
            self.tell();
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

    fn tell(&self) {
        if let Some(now) = self.progress.now() {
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
