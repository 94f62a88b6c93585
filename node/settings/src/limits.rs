//! Limits on requests, queues and the journal.

use transport::frames::MAX_FRAME;

use super::keys::{self, SettingsReader};
use super::memory::MemoryBudgetSetting;
use super::units;
use super::value_error::ValueError;

/// Limits on requests, queues and the journal. Sizes are in bytes.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum size of a client request.
    pub max_request_bytes: usize,
    /// Maximum number of operations in one list of a transaction.
    pub max_txn_ops: usize,
    /// Maximum number of client requests that wait for the core.
    pub max_waiting_requests: usize,
    /// Maximum size of the commands in one slot.
    pub max_batch_bytes: usize,
    /// Maximum size of all proposed and not yet chosen commands.
    pub max_inflight_bytes: usize,
    /// Whether `max_inflight_bytes` was set explicitly. Only its default is lowered to fit the memory budget.
    pub is_max_inflight_explicit: bool,
    /// A leader proposes at once, without waiting for a batch to fill, while at most this many slots are in flight.
    pub eager_slots: usize,
    /// Maximum number of commands that wait to be proposed or forwarded.
    pub max_queued: usize,
    /// Maximum size of the commands that wait to be proposed or forwarded.
    pub max_queued_bytes: usize,
    /// Bytes of applied entries kept in memory for peers that are slightly behind.
    pub cache_bytes: usize,
    /// Applied slots kept in the journal for peers that are slightly behind.
    pub keep_slots: u64,
    /// Maximum total size of the values in the slots that `keep_slots` retains.
    pub keep_bytes: usize,
    /// The journal size above which it is trimmed even if a member still needs the entries.
    pub max_log_bytes: usize,
    /// The number of slots above which the journal is trimmed even if a member still needs them.
    pub max_log_slots: u64,
    /// The maximum number of slots by which a node may lag and still be ready for clients.
    pub ready_lag: u64,
    /// Whether a busy keyspace is throttled in favour of quiet ones.
    pub fair_scheduling: bool,
    /// The memory that all keyspaces of the node share.
    pub memory_budget: MemoryBudgetSetting,
}

/// The maximum size of a slot's value. Two mebibytes of a peer frame are reserved for the rest of the message.
const MAX_BATCH_BYTES: usize = MAX_FRAME - (2 << 20);

impl Limits {
    /// The size of the largest command that any settings allow.
    pub const MAX_COMMAND_BYTES: usize = MAX_BATCH_BYTES;
    /// The size of the largest request that any settings allow.
    pub const MAX_REQUEST_BYTES: usize = MAX_BATCH_BYTES / 5 * 4;

    /// Returns `max_request_bytes`, capped at what a peer frame can carry.
    #[must_use]
    pub fn largest_request(&self) -> usize {
        self.max_request_bytes.min(Limits::MAX_REQUEST_BYTES)
    }

    /// Returns `max_batch_bytes`, capped at what a peer frame can carry.
    #[must_use]
    pub fn largest_batch(&self) -> usize {
        self.max_batch_bytes.min(MAX_BATCH_BYTES)
    }

    pub(super) fn read(keys: &mut SettingsReader) -> Option<Limits> {
        let is_max_inflight_explicit = keys.peek("limits.max_inflight_bytes").is_some();
        let mut bytes = |key: &'static str, default: usize| keys.or(key, default, units::bytes);
        let max_request_bytes = bytes("limits.max_request_bytes", 3 << 19);
        let max_batch_bytes = bytes("limits.max_batch_bytes", 2 << 20);
        let max_inflight_bytes = bytes("limits.max_inflight_bytes", 64 << 20);
        let max_queued_bytes = bytes("limits.max_queued_bytes", 64 << 20);
        let max_log_bytes = bytes("limits.max_log_bytes", 1 << 30);
        let cache_bytes = bytes("limits.cache_bytes", 2 << 20);
        let keep_bytes = bytes("limits.keep_bytes", 4 << 20);
        let mut count = |key: &'static str, default: u64, least: u64| {
            keys.or(key, default, move |text| {
                keys::integer(text, least..=u64::from(u32::MAX))
            })
        };
        let max_txn_ops = count("limits.max_txn_ops", 128, 1);
        let max_waiting_requests = count("limits.max_waiting_requests", 16_384, 1);
        let eager_slots = count("limits.eager_slots", 1, 1);
        let max_queued = count("limits.max_queued", 16_384, 1);
        let keep_slots = count("limits.keep_slots", 1_000, 0);
        let max_log_slots = count("limits.max_log_slots", 10_000_000, 1_000);
        let ready_lag = count("limits.ready_lag", 10_000, 0);
        let fair_scheduling = keys.or("limits.keyspace_scheduling", true, |text| match text {
            "fair" => Ok(true),
            "off" => Ok(false),
            _ => Err(ValueError::SchedulingMode(text.to_owned())),
        });
        let memory_budget = keys.or(
            "limits.memory_budget",
            MemoryBudgetSetting::DEFAULT,
            MemoryBudgetSetting::parse,
        );
        let limits = Limits {
            max_request_bytes: max_request_bytes?,
            max_txn_ops: max_txn_ops? as usize,
            max_waiting_requests: max_waiting_requests? as usize,
            max_batch_bytes: max_batch_bytes?,
            max_inflight_bytes: max_inflight_bytes?,
            is_max_inflight_explicit,
            eager_slots: eager_slots? as usize,
            max_queued: max_queued? as usize,
            max_queued_bytes: max_queued_bytes?,
            cache_bytes: cache_bytes?,
            keep_slots: keep_slots?,
            keep_bytes: keep_bytes?,
            max_log_bytes: max_log_bytes?,
            max_log_slots: max_log_slots?,
            ready_lag: ready_lag?,
            fair_scheduling: fair_scheduling?,
            memory_budget: memory_budget?,
        };
        for (key, value) in [
            ("limits.max_batch_bytes", limits.max_batch_bytes),
            ("limits.max_inflight_bytes", limits.max_inflight_bytes),
            ("limits.max_queued_bytes", limits.max_queued_bytes),
        ] {
            // Encoding a request as a command adds a header and key lengths, which increase its size by at most a
            // quarter.
            let least = limits.max_request_bytes + limits.max_request_bytes / 4;
            if value < least {
                keys.add_error(
                    key,
                    &format!("is {value} bytes; a request of limits.max_request_bytes needs {least}"),
                );
            }
        }
        Some(limits)
    }
}
