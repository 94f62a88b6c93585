//! The progress of the snapshot that this node is fetching.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use base::space::NoSpaceError;
use parking_lot::Mutex;
use paxos::{Slot, SnapshotAbortReason};
use quorum::NodeId;
use status::SnapshotTransferStatus;
use storage::snapshot::SnapshotError;

/// A transfer counts as stalled after this long without a chunk.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The progress of the incoming snapshot. The receiving thread writes it, and other threads read it.
#[derive(Default)]
pub struct SnapshotProgress {
    /// The sender of the most recently started snapshot.
    from: AtomicU64,
    fetching: Mutex<Option<IncomingTransfer>>,
    failures: Mutex<FailedAttempts>,
}

/// The attempts that have failed since this node last applied a slot.
#[derive(Default)]
struct FailedAttempts {
    applied: Slot,
    count: u32,
    /// The reason why the last attempt failed.
    reason: String,
    /// The reason why this node rejected a chunk of the current attempt.
    refusal: String,
    /// Set if the current attempt has reached the disk reserve.
    lack: Option<NoSpaceError>,
    /// The most bytes that any failed attempt received.
    furthest: u64,
}

#[derive(Copy, Clone)]
struct IncomingTransfer {
    from: NodeId,
    slot: Slot,
    begun: Instant,
    /// When the last chunk arrived.
    heard: Instant,
    rows: u64,
    estimated_rows: u64,
    bytes: u64,
    complete: bool,
}

impl SnapshotProgress {
    /// Records that this node rejected a chunk.
    pub(super) fn record_rejection(&self, error: &SnapshotError) {
        self.failures.lock().refusal = error.to_string();
    }

    /// Records that storing the next chunk would reduce the free space to the disk reserve.
    pub(super) fn record_no_space(&self, error: &NoSpaceError) {
        self.failures.lock().lack = Some(error.clone());
    }

    pub(super) fn lacks_space(&self) -> bool {
        self.failures.lock().lack.is_some()
    }

    /// Records that the transfer from `peer` was abandoned. `applied` is the last applied slot.
    pub(super) fn fail(&self, peer: NodeId, reason: SnapshotAbortReason, applied: Slot) {
        let bytes = self.fetching.lock().take().map_or(0, |fetching| fetching.bytes);
        let mut failures = self.failures.lock();
        let refusal = std::mem::take(&mut failures.refusal);
        let lack = failures
            .lack
            .take()
            .map(|lack| format!(" ({lack})"))
            .unwrap_or_default();
        if failures.applied != applied {
            *failures = FailedAttempts::default();
        }
        failures.reason = match reason {
            SnapshotAbortReason::Overtaken => return,
            SnapshotAbortReason::Silent => format!("node {peer} has stopped sending; see its log"),
            SnapshotAbortReason::Gone => format!("node {peer} has no snapshot to send; see its log"),
            SnapshotAbortReason::Old => format!("the snapshot of node {peer} is too old"),
            SnapshotAbortReason::Refused if refusal.is_empty() => "this node's disk is too slow".to_owned(),
            SnapshotAbortReason::Refused => format!("the snapshot from node {peer} cannot be used: {refusal}"),
            SnapshotAbortReason::NoRoom => format!(
                "this node's disk has too little free space{lack}: enlarge it, or free space, such as any data in \
                 fenced/. Once the node is stopped, its outdated `state` and any `state.damaged` may be removed"
            ),
        };
        (failures.applied, failures.furthest) = (applied, failures.furthest.max(bytes));
        failures.count += 1;
    }

    /// Returns why this node is not getting the snapshot that it needs; `None` if it needs none or the transfer is
    /// advancing. `applied` is the last applied slot.
    #[must_use]
    pub fn problem(&self, applied: Slot) -> Option<String> {
        let bytes = self.fetching.lock().map_or(0, |fetching| fetching.bytes);
        let stall_reason = self.stall_reason();
        let failures = self.failures.lock();
        let persist = failures.count > 0 && failures.applied == applied && bytes <= failures.furthest;
        let failed = persist.then(|| format!("attempt {} has failed: {}", failures.count, failures.reason));
        failed.or(stall_reason)
    }

    /// Returns a description of the stall if the current transfer is stalled.
    pub(super) fn stall_reason(&self) -> Option<String> {
        let fetching = self.fetching.lock().filter(|fetching| !fetching.complete)?;
        let (from, silence) = (fetching.from, fetching.heard.elapsed());
        (silence >= STALL_TIMEOUT).then(|| format!("no data received from node {from} for {} s", silence.as_secs()))
    }

    /// Records the sender of the next snapshot.
    pub fn set_sender(&self, node: NodeId) {
        self.from.store(node.0, Ordering::Relaxed);
    }

    /// Starts tracking a snapshot of this slot.
    pub(super) fn begin(&self, slot: Slot) {
        self.failures.lock().lack = None;
        *self.fetching.lock() = Some(IncomingTransfer {
            from: NodeId(self.from.load(Ordering::Relaxed)),
            slot,
            begun: Instant::now(),
            heard: Instant::now(),
            rows: 0,
            estimated_rows: 0,
            bytes: 0,
            complete: false,
        });
    }

    /// Records the rows and bytes received so far.
    pub(super) fn record_received(&self, (rows, bytes): (u64, u64), estimated_rows: u64) {
        if let Some(fetching) = &mut *self.fetching.lock() {
            (fetching.rows, fetching.bytes, fetching.estimated_rows) = (rows, bytes, estimated_rows);
            fetching.heard = Instant::now();
        }
    }

    /// Records that the whole snapshot is verified and durable.
    pub(super) fn complete(&self) {
        *self.failures.lock() = FailedAttempts::default();
        if let Some(fetching) = &mut *self.fetching.lock() {
            fetching.complete = true;
        }
    }

    /// Returns the progress, or `None` if no snapshot is being fetched.
    #[must_use]
    pub fn get(&self) -> Option<SnapshotTransferStatus> {
        let fetching = (*self.fetching.lock())?;
        Some(fetching.to_status(fetching.begun.elapsed()))
    }
}

impl IncomingTransfer {
    fn to_status(self, after: Duration) -> SnapshotTransferStatus {
        // Cap at 99 %, because the estimated size may be too low.
        let part = (self.rows as f64 / self.estimated_rows.max(1) as f64).min(0.99);
        let estimated = if part > 0.0 { self.bytes as f64 / part } else { 0.0 };
        SnapshotTransferStatus {
            from: self.from,
            slot: self.slot.0,
            bytes: self.bytes,
            estimated_bytes: if self.complete { self.bytes } else { estimated as u64 },
            percent: if self.complete { 100 } else { (part * 100.0) as u8 },
            bytes_per_second: (self.bytes as f64 / after.as_secs_f64().max(0.001)) as u64,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_a_guess_until_it_is_complete() {
        let progress = SnapshotProgress::default();
        assert_eq!(progress.get(), None);
        progress.set_sender(NodeId(3));
        progress.begin(Slot(9));
        assert_eq!(
            progress.get().map(|now| (now.from.0, now.slot, now.percent)),
            Some((3, 9, 0))
        );
        progress.record_received((50, 1000), 200);
        let now = progress.get().expect("it has begun");
        assert_eq!((now.bytes, now.estimated_bytes, now.percent), (1000, 4000, 25));
        progress.record_received((300, 6000), 200);
        assert_eq!(progress.get().map(|now| now.percent), Some(99));
        progress.complete();
        let now = progress.get().expect("it has begun");
        assert_eq!((now.estimated_bytes, now.percent), (6000, 100));
    }

    #[test]
    fn a_stalled_transfer_reports_a_reason_until_it_advances() {
        let progress = SnapshotProgress::default();
        let attempt = |bytes| {
            progress.set_sender(NodeId(3));
            progress.begin(Slot(9));
            progress.record_received((1, bytes), 200);
        };
        let problem = |applied| progress.problem(Slot(applied)).unwrap_or_default();
        attempt(1000);
        assert_eq!(problem(2), "");
        progress.fetching.lock().as_mut().expect("it has begun").heard -= STALL_TIMEOUT;
        assert!(problem(2).starts_with("no data received from node 3"));
        progress.fail(NodeId(3), SnapshotAbortReason::Silent, Slot(2));
        assert_eq!(progress.get(), None);
        attempt(1000);
        assert!(problem(2).starts_with("attempt 1 has failed: node 3 has stopped sending"));
        progress.record_rejection(&SnapshotError::Newer { found: 9 });
        progress.fail(NodeId(3), SnapshotAbortReason::Refused, Slot(2));
        assert!(problem(2).starts_with("attempt 2") && problem(2).contains("format 9"));
        assert_eq!(problem(3), "", "the log has brought what was missing");
        attempt(1001);
        assert_eq!(problem(2), "", "this attempt got further than all earlier ones");
    }
}
