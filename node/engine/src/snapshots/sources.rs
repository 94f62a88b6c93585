//! Serves snapshots of this node's state to peers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use base::rate_limit::RateLimit;
use paxos::{Input, MemberId, SnapshotId};
use storage::machine::Reader;
use storage::snapshot::{SnapshotOrigin, PIECE_BYTES, PieceSlicer, SnapshotSource};
use storage::tables::{RocksTables, Tables, TablesError};
use tokio::sync::mpsc;
use tracing::{Span, info, warn};
use transport::frames::MAX_FRAME;

use super::Parts;
use crate::guard::StateGuard;
use crate::metrics::SnapshotMetrics;

/// Maximum number of snapshots served at the same time; each keeps old versions of changed data on the disk.
const MAX_SERVED: usize = 4;

/// A snapshot is closed after this time without a request.
const IDLE: Duration = Duration::from_secs(60);

/// Maximum number of requests that wait for one thread. The peer repeats dropped ones.
const MAX_QUESTIONS: usize = 4;

/// A repeated first request reuses the peer's snapshot if at most this many of its pieces were requested.
const HARDLY_READ: u64 = 8;

/// The maximum age of a snapshot that is reused in this way.
const FRESH: Duration = Duration::from_secs(30);

/// The largest piece that fits into a frame together with its envelope. Larger pieces are sent in slices.
const WHOLE: usize = MAX_FRAME - 4096;

/// The snapshots being served.
pub(super) struct Sources {
    told: SourceParts,
    served: BTreeMap<u64, Transfer>,
    /// Threads that may still run, also for closed snapshots.
    threads: Vec<JoinHandle<()>>,
    /// The serial number of the last snapshot.
    serial: u64,
    stop: Arc<AtomicBool>,
}

/// The context that each sending thread gets a clone of.
#[derive(Clone)]
struct SourceParts {
    reader: Reader<RocksTables>,
    origin: SnapshotOrigin,
    rate_limit: RateLimit,
    driver: mpsc::Sender<Input>,
    metrics: SnapshotMetrics,
    guard: StateGuard,
}

struct Transfer {
    peer: MemberId,
    begun: Instant,
    /// One past the highest piece number requested so far.
    asked: u64,
    questions: SyncSender<PiecesWanted>,
    /// Set when the sending thread has exited.
    ended: Arc<AtomicBool>,
}

/// A request to read the pieces `from .. from + count`.
struct PiecesWanted {
    from: u64,
    count: u64,
}

impl Sources {
    pub(super) fn new(parts: Parts) -> Sources {
        Sources {
            told: SourceParts {
                reader: parts.reader,
                origin: parts.origin,
                rate_limit: parts.rate_limit,
                driver: parts.driver,
                metrics: parts.metrics,
                guard: parts.guard,
            },
            served: BTreeMap::new(),
            threads: Vec::new(),
            serial: parts.boot,
            stop: Arc::default(),
        }
    }

    /// Requests pieces for `peer`; returns false if the snapshot does not exist, or cannot be made now.
    pub(super) fn read(&mut self, peer: MemberId, snapshot: Option<SnapshotId>, from: u64, count: u64) -> bool {
        self.served.retain(|_, served| !served.ended.load(Ordering::Relaxed));
        self.threads.retain(|thread| !thread.is_finished());
        let serial = match snapshot {
            Some(snapshot) => snapshot.serial,
            None => match self.hardly_read(peer) {
                Some(serial) => serial,
                None => match self.begin(peer) {
                    Some(serial) => serial,
                    None => return false,
                },
            },
        };
        let Some(served) = self.served.get_mut(&serial) else {
            return false;
        };
        served.asked = served.asked.max(from + count);
        !matches!(
            served.questions.try_send(PiecesWanted { from, count }),
            Err(TrySendError::Disconnected(_))
        )
    }

    /// Returns the serial number of a snapshot that was just created for this peer and can be reused.
    fn hardly_read(&self, peer: MemberId) -> Option<u64> {
        let fresh = |served: &Transfer| served.asked <= HARDLY_READ && served.begun.elapsed() < FRESH;
        let mut served = self.served.iter();
        served
            .find(|(_, served)| served.peer == peer && fresh(served))
            .map(|(serial, _)| *serial)
    }

    /// Creates a snapshot of the current state for `peer`, replacing any earlier one for the same peer.
    fn begin(&mut self, peer: MemberId) -> Option<u64> {
        self.served.retain(|_, served| served.peer != peer);
        if self.served.len() >= MAX_SERVED {
            info!(peer = %peer.node, served = self.served.len(), "snapshot request rejected: too many concurrent snapshots");
            return None;
        }
        self.serial = self.serial.wrapping_add(1);
        let (questions, asked) = sync_channel(MAX_QUESTIONS);
        let ended = Arc::new(AtomicBool::new(false));
        let work = SourceThread {
            told: self.told.clone(),
            peer,
            serial: self.serial,
            stop: self.stop.clone(),
            ended: ended.clone(),
        };
        let span = Span::current();
        let thread = std::thread::Builder::new()
            .name("snapshot-source".to_owned())
            .spawn(move || span.in_scope(|| work.run(&asked)));
        match thread {
            Ok(thread) => {
                let served = Transfer {
                    peer,
                    begun: Instant::now(),
                    asked: 0,
                    questions,
                    ended,
                };
                self.threads.push(thread);
                self.served.insert(self.serial, served);
                Some(self.serial)
            }
            Err(error) => {
                warn!(%error, "failed to start snapshot sender thread");
                None
            }
        }
    }
}

impl Drop for Sources {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.served.clear();
        for thread in self.threads.drain(..) {
            // A panic in the thread has already aborted the process.
            let _ = thread.join();
        }
    }
}

/// A thread that serves one snapshot.
struct SourceThread {
    told: SourceParts,
    peer: MemberId,
    serial: u64,
    stop: Arc<AtomicBool>,
    ended: Arc<AtomicBool>,
}

impl SourceThread {
    fn run(self, questions: &Receiver<PiecesWanted>) {
        self.told.metrics.serving.inc();
        if let Err(error) = self.serve(questions) {
            self.told
                .guard
                .met(&format!("cannot read a snapshot for node {}", self.peer.node), &error);
        }
        self.told.metrics.serving.dec();
        self.ended.store(true, Ordering::Relaxed);
    }

    /// Serves pieces until the peer stops requesting them or starts a new snapshot.
    fn serve(&self, questions: &Receiver<PiecesWanted>) -> Result<(), TablesError> {
        let tables = self.told.reader.tables();
        let source = SnapshotSource::new(tables.freeze(), self.told.origin.clone(), tables.rows(), PIECE_BYTES)?;
        let snapshot = SnapshotId {
            slot: source.header().progress.applied,
            serial: self.serial,
        };
        let mut slicer = PieceSlicer::new(source, WHOLE);
        let begun = Instant::now();
        let mut bytes = 0;
        info!(peer = %self.peer.node, slot = %snapshot.slot, "sending snapshot to peer");
        while let Ok(PiecesWanted { from, count }) = questions.recv_timeout(IDLE) {
            for number in from..from.saturating_add(count) {
                let Some(piece) = slicer.message(number)? else { break };
                if !self.told.rate_limit.wait(piece.payload.len(), &self.stop) {
                    return Ok(());
                }
                bytes += piece.payload.len() as u64;
                self.told.metrics.served_bytes.inc_by(piece.payload.len() as u64);
                let read = Input::SnapshotRead {
                    peer: self.peer,
                    snapshot,
                    number,
                    last: piece.last,
                    payload: piece.payload,
                };
                // A closed channel means that the node is stopping.
                if self.told.driver.blocking_send(read).is_err() {
                    return Ok(());
                }
            }
        }
        info!(peer = %self.peer.node, slot = %snapshot.slot, bytes, seconds = begun.elapsed().as_secs(), "outgoing snapshot closed");
        Ok(())
    }
}
