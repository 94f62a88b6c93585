//! Sizes the node's [memory budget](storage::memory), and runs the thread that enforces it.

mod queues;
mod resident;

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use base::space::ByteSize;
use base::worker::Worker;
use prometheus::Registry;
use resources::client_memory::CLIENT_MEMORY;
use resources::memory::{read_limit, read_resident};
use settings::memory::{MAX_PERCENT, MemoryBudgetSetting};
use status::MemoryStatus;
use storage::memory::{MemoryAccount, MemoryBudget, MemoryKind, MemoryUsage};
use tracing::{info, warn};

pub use self::queues::QueueLimits;
use self::resident::UntrackedMemory;
use crate::metrics::MemoryMetrics;

/// An estimate of the memory that a node needs besides its keyspaces: its code, threads and peer connections.
const NODE_OVERHEAD_BYTES: u64 = 48 << 20;

/// An estimate of the memory that a keyspace needs besides its caches and write buffers.
const KEYSPACE_OVERHEAD_BYTES: u64 = 2 << 20;

/// An estimate of the memory that a cached log entry needs besides its value.
const LOG_ENTRY_OVERHEAD_BYTES: u64 = 96;

/// The memory limit that is assumed if the system reports none.
const ASSUMED_LIMIT_BYTES: u64 = 2 << 30;

/// How often the budget is rebalanced while its use changes by at least [`BUSY_CHANGE_BYTES`] each time.
const BUSY_INTERVAL: Duration = Duration::from_millis(100);
const BUSY_CHANGE_BYTES: u64 = 256 << 10;

/// How often the budget is rebalanced otherwise.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);

/// How often the memory limit is read again, because it can change while the process runs.
const LIMIT_INTERVAL: Duration = Duration::from_secs(5);

/// The minimum time between two warnings that the budget is too small.
const WARNING_INTERVAL: Duration = Duration::from_secs(600);

/// Creates the node's budget, and starts the thread that enforces it until the returned worker is dropped. That thread calls
/// `release_memory` while the process exceeds the budget; it must make the allocator return freed memory to the OS.
///
/// # Errors
/// Fails if the OS cannot create a thread.
pub fn start(
    setting: MemoryBudgetSetting,
    release_memory: Option<fn()>,
    registry: &Registry,
) -> io::Result<(MemoryBudget, Worker)> {
    let limit = read_limit().unwrap_or_else(|| {
        warn!(assumed = %ByteSize(ASSUMED_LIMIT_BYTES), "cannot read the memory limit, set limits.memory_budget to a size");
        ASSUMED_LIMIT_BYTES
    });
    let budget = MemoryBudget::with_growing_caches(size_budget(setting, limit));
    let overhead = budget.open_account(MemoryKind::Overhead);
    overhead.set_used(NODE_OVERHEAD_BYTES);
    let mut thread = BudgetThread {
        setting,
        limit,
        budget: budget.clone(),
        metrics: MemoryMetrics::new(registry),
        last_warning: None,
        release_memory: release_memory.unwrap_or(|| {}),
        resident: 0,
        untracked: UntrackedMemory::default(),
        overhead,
    };
    thread.rebalance();
    let worker = Worker::start("memory", move |stopped| thread.run(stopped))?;
    Ok((budget, worker))
}

/// Returns the size of the largest response that fits into the memory limit beside a full `budget`.
#[must_use]
pub fn max_response_bytes(budget: u64) -> usize {
    let spare = read_limit().unwrap_or(ASSUMED_LIMIT_BYTES).saturating_sub(budget);
    u32::try_from((spare - spare / 4).max(budget / 4)).unwrap_or(u32::MAX) as usize
}

/// Returns the size of the budget under this memory limit, and logs both. Sizes the memory for clients accordingly.
fn size_budget(setting: MemoryBudgetSetting, limit: u64) -> u64 {
    let bytes = setting.bytes(limit);
    CLIENT_MEMORY.resize(bytes, limit);
    if bytes > MemoryBudgetSetting::Percent(MAX_PERCENT).bytes(limit) {
        warn!(
            budget = %ByteSize(bytes), limit = %ByteSize(limit),
            "memory budget is above {MAX_PERCENT}% of the memory limit, so the node may run out of memory: lower limits.memory_budget, or raise the limit"
        );
    } else {
        info!(budget = %ByteSize(bytes), limit = %ByteSize(limit), "memory budget set");
    }
    bytes
}

/// The state of the thread that enforces the budget.
struct BudgetThread {
    setting: MemoryBudgetSetting,
    /// The memory that the process may use.
    limit: u64,
    budget: MemoryBudget,
    metrics: MemoryMetrics,
    last_warning: Option<Instant>,
    release_memory: fn(),
    /// The resident memory of the process at the last rebalancing.
    resident: u64,
    untracked: UntrackedMemory,
    /// The node's own memory, and the untracked memory.
    overhead: Arc<MemoryAccount>,
}

impl BudgetThread {
    fn run(mut self, stopped: &Receiver<()>) {
        let (mut interval, mut limit_read) = (BUSY_INTERVAL, Instant::now());
        while let Err(RecvTimeoutError::Timeout) = stopped.recv_timeout(interval) {
            if limit_read.elapsed() >= LIMIT_INTERVAL {
                limit_read = Instant::now();
                self.follow_limit();
            }
            let (before, resident) = (self.budget.usage(), self.resident);
            let after = self.rebalance();
            // The total alone would hide activity, because the block cache gives up what the write buffers take.
            let change = after.total().abs_diff(before.total())
                + after.write_buffers.abs_diff(before.write_buffers)
                + self.resident.abs_diff(resident);
            interval = if change >= BUSY_CHANGE_BYTES {
                BUSY_INTERVAL
            } else {
                IDLE_INTERVAL
            };
        }
    }

    fn follow_limit(&mut self) {
        if let Some(limit) = read_limit().filter(|limit| *limit != self.limit) {
            self.limit = limit;
            self.budget.resize(size_budget(self.setting, limit));
        }
    }

    fn rebalance(&mut self) -> MemoryUsage {
        let usage = self.budget.rebalance();
        self.metrics.update(&usage, self.limit);
        let mut tracked = usage;
        tracked.overhead = usage.overhead.saturating_sub(self.untracked.bytes);
        self.warn_if_too_small(&tracked);
        self.resident = (self.untracked).update(usage.budget, tracked.total(), read_resident, self.release_memory);
        self.overhead.set_used(NODE_OVERHEAD_BYTES + self.untracked.bytes);
        usage
    }

    fn warn_if_too_small(&mut self, usage: &MemoryUsage) {
        if usage.is_budget_too_small() && self.last_warning.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL) {
            self.last_warning = Some(Instant::now());
            warn!(
                budget = %ByteSize(usage.budget), fixed = %ByteSize(usage.overhead + usage.log_caches),
                "memory budget is too small for the keyspaces of this node, and may be exceeded: raise the memory limit or limits.memory_budget"
            );
        }
    }
}

/// Counts the memory of one log that is outside its store against the budget, until it is dropped.
pub struct LogMemory {
    log_cache: Arc<MemoryAccount>,
    /// Entries that wait for a quorum, the journal or the applier.
    backlog: Arc<MemoryAccount>,
    /// How much of `limits.cache_bytes` the entries do not use yet.
    unused_cache_bytes: usize,
    _overhead: Arc<MemoryAccount>,
}

impl LogMemory {
    /// Opens the accounts of a log whose core keeps up to `cache_bytes` of applied entries.
    #[must_use]
    pub fn new(budget: &MemoryBudget, cache_bytes: usize) -> LogMemory {
        let overhead = budget.open_account(MemoryKind::Overhead);
        overhead.set_used(KEYSPACE_OVERHEAD_BYTES);
        LogMemory {
            log_cache: budget.open_account(MemoryKind::LogCache),
            backlog: budget.open_account(MemoryKind::InFlight),
            unused_cache_bytes: cache_bytes,
            _overhead: overhead,
        }
    }

    /// Records the size of all entries that the core holds. The queues of the journal and the applier share their memory.
    pub(crate) fn record_log(&self, bytes: usize) {
        self.backlog
            .set_used((bytes as u64).saturating_sub(self.log_cache.used()));
    }

    /// Records that an entry of `bytes` is applied. The core evicts entries only when its cache is full.
    pub(crate) fn record_applied(&mut self, bytes: usize) {
        if self.unused_cache_bytes > 0 {
            let cached = bytes.min(self.unused_cache_bytes);
            self.unused_cache_bytes -= cached;
            self.log_cache
                .set_used(self.log_cache.used() + cached as u64 + LOG_ENTRY_OVERHEAD_BYTES);
        }
    }
}

/// Returns the budget and its use, for the node's status.
pub(crate) fn status(budget: &MemoryBudget) -> MemoryStatus {
    let usage = budget.usage();
    MemoryStatus {
        budget_bytes: usage.budget,
        used_bytes: usage.total(),
        block_cache_bytes: usage.block_cache,
        write_buffer_bytes: usage.write_buffers,
        key_cache_bytes: usage.key_caches,
        watch_history_bytes: usage.watch_history,
        log_cache_bytes: usage.log_caches,
        in_flight_bytes: usage.in_flight,
        overhead_bytes: usage.overhead,
    }
}
