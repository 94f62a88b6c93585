//! Serves snapshots of this node's state to peers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use base::rate_limit::RateLimit;
use paxos::effect::Input;
use paxos::{MemberId, SnapshotId};
use storage::machine::Reader;
use storage::snapshot::{CHUNK_BYTES, ChunkSlicer, SnapshotOrigin, SnapshotSource};
use storage::tables::{RocksTables, Tables, TablesError};
use tokio::sync::mpsc;
use tracing::{Span, info, warn};
use transport::frames::MAX_FRAME;

use super::SnapshotContext;
use crate::guard::StateErrorHandler;
use crate::metrics::SnapshotMetrics;

/// Maximum number of snapshots served at the same time; each keeps old versions of changed data on the disk.
const MAX_SERVED: usize = 4;

/// A snapshot is closed after this time without a request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum number of requests that wait for one thread. The peer repeats dropped ones.
const MAX_QUEUED_REQUESTS: usize = 4;

/// If a peer repeats its request for a new snapshot, its existing snapshot is reused, provided that at most this many
/// chunks of it were requested.
const MAX_REUSE_CHUNKS: u64 = 8;

/// The maximum age at which a snapshot is reused for a repeated request.
const MAX_REUSE_AGE: Duration = Duration::from_secs(30);

/// The largest chunk that fits into a frame together with its envelope. Larger chunks are sent in slices.
const MAX_CHUNK_BYTES: usize = MAX_FRAME - 4096;

/// The snapshots being served.
pub(super) struct SnapshotSenders {
    context: SenderContext,
    served: BTreeMap<u64, OutgoingSnapshot>,
    /// The sending threads that may still be running, including those of closed snapshots.
    threads: Vec<JoinHandle<()>>,
    /// The serial number of the last snapshot.
    serial: u64,
    stop: Arc<AtomicBool>,
}

/// The context that each sending thread gets a clone of.
#[derive(Clone)]
struct SenderContext {
    reader: Reader<RocksTables>,
    origin: SnapshotOrigin,
    rate_limit: RateLimit,
    driver: mpsc::Sender<Input>,
    metrics: SnapshotMetrics,
    guard: StateErrorHandler,
}

struct OutgoingSnapshot {
    peer: MemberId,
    begun: Instant,
    /// One past the highest chunk number requested so far.
    asked: u64,
    chunk_requests: SyncSender<ChunkRequest>,
    /// Set when the sending thread has exited.
    ended: Arc<AtomicBool>,
}

/// A request to read the chunks `from .. from + count`.
struct ChunkRequest {
    from: u64,
    count: u64,
}

impl SnapshotSenders {
    pub(super) fn new(parts: SnapshotContext) -> SnapshotSenders {
        SnapshotSenders {
            context: SenderContext {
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

    /// Requests chunks for `peer`; returns false if the snapshot does not exist, or cannot be made now.
    pub(super) fn read(&mut self, peer: MemberId, snapshot: Option<SnapshotId>, from: u64, count: u64) -> bool {
        self.served.retain(|_, served| !served.ended.load(Ordering::Relaxed));
        self.threads.retain(|thread| !thread.is_finished());
        let serial = match snapshot {
            Some(snapshot) => snapshot.serial,
            None => match self.find_reusable(peer) {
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
            served.chunk_requests.try_send(ChunkRequest { from, count }),
            Err(TrySendError::Disconnected(_))
        )
    }

    /// Returns the serial number of a snapshot that was just created for this peer and can be reused.
    fn find_reusable(&self, peer: MemberId) -> Option<u64> {
        let fresh =
            |served: &OutgoingSnapshot| served.asked <= MAX_REUSE_CHUNKS && served.begun.elapsed() < MAX_REUSE_AGE;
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
        let (chunk_requests, asked) = sync_channel(MAX_QUEUED_REQUESTS);
        let ended = Arc::new(AtomicBool::new(false));
        let work = SenderThread {
            context: self.context.clone(),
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
                let served = OutgoingSnapshot {
                    peer,
                    begun: Instant::now(),
                    asked: 0,
                    chunk_requests,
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

impl Drop for SnapshotSenders {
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
struct SenderThread {
    context: SenderContext,
    peer: MemberId,
    serial: u64,
    stop: Arc<AtomicBool>,
    ended: Arc<AtomicBool>,
}

impl SenderThread {
    fn run(self, chunk_requests: &Receiver<ChunkRequest>) {
        self.context.metrics.serving.inc();
        if let Err(error) = self.serve(chunk_requests) {
            self.context
                .guard
                .report(&format!("cannot read a snapshot for node {}", self.peer.node), &error);
        }
        self.context.metrics.serving.dec();
        self.ended.store(true, Ordering::Relaxed);
    }

    /// Serves chunks until the peer stops requesting them or starts a new snapshot.
    fn serve(&self, chunk_requests: &Receiver<ChunkRequest>) -> Result<(), TablesError> {
        let tables = self.context.reader.tables();
        let source = SnapshotSource::new(tables.freeze(), self.context.origin.clone(), tables.rows(), CHUNK_BYTES)?;
        let snapshot = SnapshotId {
            slot: source.header().progress.applied,
            serial: self.serial,
        };
        let mut slicer = ChunkSlicer::new(source, MAX_CHUNK_BYTES);
        let begun = Instant::now();
        let mut bytes = 0;
        info!(peer = %self.peer.node, slot = %snapshot.slot, "sending snapshot to peer");
        while let Ok(ChunkRequest { from, count }) = chunk_requests.recv_timeout(IDLE_TIMEOUT) {
            for number in from..from.saturating_add(count) {
                let Some(chunk) = slicer.message(number)? else { break };
                if !self.context.rate_limit.wait(chunk.payload.len(), &self.stop) {
                    return Ok(());
                }
                bytes += chunk.payload.len() as u64;
                self.context.metrics.served_bytes.inc_by(chunk.payload.len() as u64);
                let read = Input::SnapshotRead {
                    peer: self.peer,
                    snapshot,
                    number,
                    last: chunk.last,
                    payload: chunk.payload,
                };
                // A closed channel means that the node is stopping.
                if self.context.driver.blocking_send(read).is_err() {
                    return Ok(());
                }
            }
        }
        info!(peer = %self.peer.node, slot = %snapshot.slot, bytes, seconds = begun.elapsed().as_secs(), "outgoing snapshot closed");
        Ok(())
    }
}
