//! Keeps a node that votes on its disk reserve within the half of the reserve that it may use.
//!
//! Such a node may have a long backlog, and catches up faster than its disk is measured. A value is also written a
//! second time when the state is flushed. So the driver counts the values whose disk use may not be measured yet, and
//! pauses the core while they would use up that half. The pause ends when the next measurements and flushes leave
//! space. The last message before a pause can exceed the limit.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use paxos::effect::Write;
use paxos::wire::Message;
use paxos::{Record, Slot, Value};
use status::DiskStatus;
use tracing::warn;

use crate::capacity::WRITE_AMPLIFICATION;

/// Even a no-op needs a key and a ballot, and each election writes a window of them (L13).
const MIN_RECORD_BYTES: u64 = 48;

/// The disk space that all logs of a node may be about to use. Clones share the same counter.
#[derive(Clone, Debug, Default)]
pub struct UnmeasuredBytes(Arc<AtomicU64>);

/// A value that was written to the journal, and that the state has not flushed.
#[derive(Debug)]
struct WrittenValue {
    slot: Slot,
    bytes: u64,
    /// Whether it was written since the last call of [`ReserveUsage::recount`].
    is_recent: bool,
}

/// One log's part of the node's [`UnmeasuredBytes`].
#[derive(Debug)]
pub struct ReserveUsage {
    total: UnmeasuredBytes,
    /// The bytes that are counted for the messages since the core's outputs were last executed.
    received_bytes: u64,
    /// The bytes that are counted for `written`.
    written_bytes: u64,
    written: Vec<WrittenValue>,
    /// The flushed prefix at the last call of [`ReserveUsage::recount`].
    flushed: Slot,
    /// Whether the core was paused since the disk became full.
    has_paused: bool,
}

impl ReserveUsage {
    /// Creates the usage of a log that has written nothing yet.
    #[must_use]
    pub fn new(total: UnmeasuredBytes) -> ReserveUsage {
        ReserveUsage {
            total,
            received_bytes: 0,
            written_bytes: 0,
            written: Vec::new(),
            flushed: Slot::ZERO,
            has_paused: false,
        }
    }

    /// Returns whether the core must write no further values to the full `disk`.
    pub(super) fn must_pause(&mut self, disk: DiskStatus) -> bool {
        let usable = disk.free_bytes.saturating_sub(disk.reserve_bytes / 2);
        let must_pause = self.total.0.load(Ordering::Relaxed) > usable;
        if must_pause && !self.has_paused {
            self.has_paused = true;
            warn!(
                free = disk.free_bytes,
                reserve = disk.reserve_bytes,
                "catch-up is limited by disk space: a full node keeps half of storage.reserve_bytes free"
            );
        }
        must_pause
    }

    /// Counts the values in a message that the core is about to handle, until [`ReserveUsage::record_writes`].
    pub(super) fn record_message(&mut self, message: &Message) {
        let bytes = value_bytes(message) * WRITE_AMPLIFICATION;
        self.set_counts(self.received_bytes + bytes, self.written_bytes);
    }

    /// Replaces the estimate for the received messages with the values that the core has written.
    pub(super) fn record_writes(&mut self, writes: &[Write]) {
        let mut written_bytes = self.written_bytes;
        for record in writes.iter().flat_map(|write| &write.records) {
            if let Record::Voted { slot, value, .. } | Record::Learned { slot, value } = record {
                let bytes = MIN_RECORD_BYTES.max(value.size() as u64);
                self.written.push(WrittenValue {
                    slot: *slot,
                    bytes,
                    is_recent: true,
                });
                written_bytes += bytes * WRITE_AMPLIFICATION;
            }
        }
        self.set_counts(0, written_bytes);
    }

    /// Stops counting what was on the disk at the previous call, because `disk` has been measured since then. Must be
    /// called periodically.
    ///
    /// A vote counts for the state only once its slot is chosen. Otherwise the votes beyond a gap could prevent the
    /// fetch that fills the gap.
    pub(super) fn recount(&mut self, chosen: Slot, flushed: Slot, disk: DiskStatus) {
        let measured = std::mem::replace(&mut self.flushed, flushed);
        self.written.retain(|value| value.slot > measured);

        let unmeasured = self.written.iter_mut().map(|value| {
            if std::mem::take(&mut value.is_recent) {
                value.bytes * WRITE_AMPLIFICATION
            } else if value.slot <= chosen {
                value.bytes
            } else {
                0
            }
        });
        let written_bytes = unmeasured.sum();
        self.set_counts(self.received_bytes, written_bytes);
        self.has_paused &= !disk.enough;
    }

    fn set_counts(&mut self, received_bytes: u64, written_bytes: u64) {
        let before = self.received_bytes + self.written_bytes;
        let after = received_bytes + written_bytes;
        self.received_bytes = received_bytes;
        self.written_bytes = written_bytes;

        // Every batch of every log gets here, so the shared counter is written only if it changes.
        if after != before {
            self.total.0.fetch_add(after.wrapping_sub(before), Ordering::Relaxed);
        }
    }
}

impl Drop for ReserveUsage {
    fn drop(&mut self) {
        self.set_counts(0, 0);
    }
}

/// Returns the size of the values that a follower would write for `message`.
fn value_bytes(message: &Message) -> u64 {
    let bytes = match message {
        Message::Accept(accept) => accept.value.size(),
        Message::Relay(relay) => relay.proposal.as_ref().map_or(0, |(_, value)| value.size()),
        Message::Chosen(chosen) => chosen.values.iter().map(Value::size).sum(),
        _ => 0,
    };
    bytes as u64
}

#[cfg(test)]
mod tests {
    use paxos::{Batch, Command, CommandId, WriteId, message};
    use quorum::NodeId;

    use super::*;

    const KIB: usize = 1 << 10;

    /// A disk on which 1,000 KiB may be used.
    const DISK: DiskStatus = DiskStatus {
        free_bytes: 3000 << 10,
        total_bytes: 1 << 30,
        reserve_bytes: 4000 << 10,
        enough: false,
    };

    fn value(bytes: usize) -> Value {
        let id = CommandId {
            origin: NodeId(1),
            boot: 1,
            sequence: 1,
        };
        let payload = vec![0; bytes].into();
        Value::Commands(Batch::pack(&[Command { id, payload }]))
    }

    fn page(bytes: usize) -> Message {
        let (from, chosen, values) = (Slot(1), Slot(1), vec![value(bytes)]);
        Message::Chosen(message::Chosen { from, values, chosen })
    }

    fn write(bytes: usize) -> Write {
        let (slot, value) = (Slot(1), value(bytes));
        Write {
            id: WriteId(1),
            records: vec![Record::Learned { slot, value }],
            then: Vec::new(),
        }
    }

    /// Returns two logs of one node.
    fn logs() -> [ReserveUsage; 2] {
        let total = UnmeasuredBytes::default();
        [(); 2].map(|()| ReserveUsage::new(total.clone()))
    }

    #[test]
    fn all_logs_pause_until_a_value_is_flushed_and_measured() {
        let [mut first, mut second] = logs();
        first.record_message(&page(400 * KIB));
        assert!(!second.must_pause(DISK));
        first.record_message(&page(700 * KIB));
        assert!(second.must_pause(DISK));
        first.record_writes(&[write(1100 * KIB)]);
        for flushed in [0, 0, 1] {
            first.recount(Slot(1), Slot(flushed), DISK);
            assert!(second.must_pause(DISK));
        }
        first.recount(Slot(1), Slot(1), DISK);
        assert!(!second.must_pause(DISK));
    }

    #[test]
    fn a_vote_beyond_a_gap_counts_only_until_it_is_measured_and_once_it_is_chosen() {
        let [mut log, _] = logs();
        log.record_writes(&[write(1100 * KIB)]);
        let pauses = [0, 0, 1].map(|chosen| {
            log.recount(Slot(chosen), Slot::ZERO, DISK);
            log.must_pause(DISK)
        });
        assert_eq!(pauses, [true, false, true]);
    }

    #[test]
    fn a_message_that_is_not_written_and_a_closed_log_use_nothing() {
        let [mut first, mut second] = logs();
        first.record_message(&page(999 * KIB));
        first.record_writes(&[]);
        assert!(!second.must_pause(DISK));
        first.record_writes(&[write(999 * KIB)]);
        drop(first);
        assert!(!second.must_pause(DISK));
    }
}
