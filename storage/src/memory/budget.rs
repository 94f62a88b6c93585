//! The budget: its accounts, the shared block cache, and the division of memory among them.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use rocksdb::{Cache, Options};

use super::MemoryAccount;
use super::shares::fair_limit;

/// Caches and write buffers get at least the budget divided by this, even if the other uses leave less.
const MIN_AVAILABLE_DIVISOR: u64 = 4;

/// The block cache gets at least the available memory divided by this.
const MIN_BLOCK_CACHE_DIVISOR: u64 = 8;

/// The capacity of the block cache is a multiple of this, so that it does not change with every write.
const BLOCK_CACHE_STEP_BYTES: u64 = 1 << 20;

/// The capacity of the block cache until the first rebalancing. RocksDB derives the number of shards from it.
const INITIAL_BLOCK_CACHE_BYTES: usize = 32 << 20;

/// With growing caches, the block cache may reach the budget divided by this. The page cache keeps the same blocks in
/// compressed form, so more would gain little.
const GROWN_BLOCK_CACHE_DIVISOR: u64 = 4;

/// With growing caches, each key cache may reach the budget divided by this, up to a maximum. The maximum bounds the
/// time for which the applier pauses when a hash table is enlarged.
const GROWN_KEY_CACHE_DIVISOR: u64 = 8;
const MAX_KEY_CACHE_BYTES: u64 = 1 << 30;

/// The limit for responses is the budget divided by this.
const RESPONSE_DIVISOR: u64 = 4;

/// The purpose of the memory in an account.
#[derive(Copy, Clone, PartialEq, Eq, Debug)]
pub enum MemoryKind {
    /// Writes of a journal or a state that are not in an SST file yet.
    WriteBuffer,
    /// The metadata or the values of recently used keys.
    KeyCache,
    /// Recent events, for watches that lag.
    WatchHistory,
    /// Applied log entries, for peers that lag. Such an account gets no limit.
    LogCache,
    /// Memory that cannot be freed. Such an account gets no limit.
    Overhead,
    /// Requests that are being received or processed. Such an account gets no limit.
    InFlight,
    /// Responses that are being built or sent. A process has one such account, whose owner enforces the limit.
    Response,
}

/// The part of the available memory that the accounts of one kind share.
struct MemoryPool {
    kind: MemoryKind,
    /// The size of the pool is the available memory divided by this.
    divisor: u64,
    /// The lowest limit of an account. A smaller cache would be useless, and a smaller write buffer would create too
    /// many files.
    min_limit: u64,
}

const POOLS: [MemoryPool; 3] = [
    MemoryPool {
        kind: MemoryKind::WriteBuffer,
        divisor: 3,
        min_limit: 512 << 10,
    },
    MemoryPool {
        kind: MemoryKind::KeyCache,
        divisor: 4,
        min_limit: 64 << 10,
    },
    MemoryPool {
        kind: MemoryKind::WatchHistory,
        divisor: 8,
        min_limit: 256 << 10,
    },
];

/// The budget and its use, in bytes.
#[derive(Copy, Clone, PartialEq, Eq, Default, Debug)]
pub struct MemoryUsage {
    /// The size of the budget.
    pub budget: u64,
    /// Data, index and filter blocks of all databases.
    pub block_cache: u64,
    /// See [`MemoryKind::WriteBuffer`].
    pub write_buffers: u64,
    /// See [`MemoryKind::KeyCache`].
    pub key_caches: u64,
    /// See [`MemoryKind::WatchHistory`].
    pub watch_history: u64,
    /// See [`MemoryKind::LogCache`].
    pub log_caches: u64,
    /// See [`MemoryKind::Overhead`].
    pub overhead: u64,
    /// See [`MemoryKind::InFlight`] and [`MemoryKind::Response`].
    pub in_flight: u64,
}

impl MemoryUsage {
    /// Returns the sum of all uses.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.block_cache
            + self.write_buffers
            + self.key_caches
            + self.watch_history
            + self.log_caches
            + self.overhead
            + self.in_flight
    }

    /// Returns whether the memory that cannot be freed leaves too little for caches and write buffers, so that the
    /// budget may be exceeded permanently.
    #[must_use]
    pub fn is_budget_too_small(&self) -> bool {
        self.available() + self.log_caches + self.overhead > self.budget
    }

    /// Returns the memory for caches and write buffers.
    fn available(&self) -> u64 {
        let left = self.budget.saturating_sub(self.log_caches + self.overhead);
        left.max(self.budget / MIN_AVAILABLE_DIVISOR)
    }

    /// Returns the memory that is left for the block cache.
    fn left_for_blocks(&self) -> u64 {
        let others = self.write_buffers + self.key_caches + self.watch_history + self.in_flight;
        let left = self.available().saturating_sub(others);
        left.max(self.available() / MIN_BLOCK_CACHE_DIVISOR)
    }
}

/// The memory that all stores of a process share. Clones refer to the same budget.
///
/// The budget only lowers the limits of a store's own settings, so a large budget does not make a store use more
/// memory, unless it was created [with growing caches](MemoryBudget::with_growing_caches).
#[derive(Clone)]
pub struct MemoryBudget {
    block_cache: Cache,
    caches_grow: bool,
    state: Arc<Mutex<BudgetState>>,
}

struct BudgetState {
    accounts: Vec<RegisteredAccount>,
    bytes: u64,
    block_cache_capacity: u64,
    /// The result of the last rebalancing.
    usage: MemoryUsage,
}

struct RegisteredAccount {
    account: Weak<MemoryAccount>,
    kind: MemoryKind,
    /// For a database: the size of the block cache that it would have without the budget.
    block_cache_bytes: u64,
}

impl MemoryBudget {
    /// Creates a budget of `bytes`. It has no effect unless [`rebalance`](MemoryBudget::rebalance) is called regularly.
    #[must_use]
    pub fn new(bytes: u64) -> MemoryBudget {
        let state = BudgetState {
            accounts: Vec::new(),
            bytes,
            block_cache_capacity: INITIAL_BLOCK_CACHE_BYTES as u64,
            usage: MemoryUsage::default(),
        };
        MemoryBudget {
            block_cache: Cache::new_lru_cache(INITIAL_BLOCK_CACHE_BYTES),
            caches_grow: false,
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// Like [`new`](MemoryBudget::new), but the block cache and the key caches may grow beyond the sizes in the stores'
    /// settings, in proportion to the budget.
    #[must_use]
    pub fn with_growing_caches(bytes: u64) -> MemoryBudget {
        MemoryBudget {
            caches_grow: true,
            ..MemoryBudget::new(bytes)
        }
    }

    /// Changes the size of the budget, from the next rebalancing on.
    pub fn resize(&self, bytes: u64) {
        self.lock().bytes = bytes;
    }

    /// Opens an account that counts against the budget until it is dropped.
    #[must_use]
    pub fn open_account(&self, kind: MemoryKind) -> Arc<MemoryAccount> {
        let account = Arc::default();
        self.register(&account, kind);
        account
    }

    /// Counts an account against the budget until it is dropped.
    pub(crate) fn register(&self, account: &Arc<MemoryAccount>, kind: MemoryKind) {
        self.add(account, kind, 0);
    }

    /// Counts the memtables of the database that is opened with `options` against the budget, in `account`. While that
    /// account exists, the block cache may be larger by `block_cache_bytes`.
    pub(crate) fn register_database(
        &self,
        account: &Arc<MemoryAccount>,
        options: &mut Options,
        block_cache_bytes: usize,
    ) {
        account.count_memtables(options);
        self.add(account, MemoryKind::WriteBuffer, block_cache_bytes as u64);
    }

    fn add(&self, account: &Arc<MemoryAccount>, kind: MemoryKind, block_cache_bytes: u64) {
        let mut state = self.lock();
        if kind == MemoryKind::Response {
            // Clients may arrive before the next rebalancing.
            account.set_limit(state.bytes / RESPONSE_DIVISOR);
        }
        state.accounts.push(RegisteredAccount {
            account: Arc::downgrade(account),
            kind,
            block_cache_bytes,
        });
    }

    /// Returns the block cache of `budget`, or a separate cache of `bytes` for a database without a budget.
    pub(crate) fn block_cache(budget: Option<&MemoryBudget>, bytes: usize) -> Cache {
        budget.map_or_else(|| Cache::new_lru_cache(bytes), |budget| budget.block_cache.clone())
    }

    /// Returns the use that the last rebalancing found.
    #[must_use]
    pub fn usage(&self) -> MemoryUsage {
        self.lock().usage
    }

    /// Assigns new limits to all accounts and to the block cache, and returns the current use. Caches shrink during the
    /// call, and write buffers are flushed later by their own threads. Never waits for a disk.
    pub fn rebalance(&self) -> MemoryUsage {
        let (mut accounts, mut max_block_cache) = (Vec::new(), 0);
        let budget = {
            let mut state = self.lock();
            state.accounts.retain(|registered| {
                let Some(account) = registered.account.upgrade() else {
                    return false;
                };
                accounts.push((registered.kind, account));
                max_block_cache += registered.block_cache_bytes;
                true
            });
            state.bytes
        };
        let of_kind = |kind| {
            accounts
                .iter()
                .filter(move |(own, _)| *own == kind)
                .map(|(_, account)| account)
        };
        let used = |kind| of_kind(kind).map(|account| account.used());
        let mut usage = MemoryUsage {
            budget,
            log_caches: used(MemoryKind::LogCache).sum(),
            overhead: used(MemoryKind::Overhead).sum(),
            in_flight: used(MemoryKind::InFlight).chain(used(MemoryKind::Response)).sum(),
            ..MemoryUsage::default()
        };
        of_kind(MemoryKind::Response).for_each(|account| account.set_limit(budget / RESPONSE_DIVISOR));
        if self.caches_grow {
            max_block_cache = u64::max(max_block_cache, budget / GROWN_BLOCK_CACHE_DIVISOR);
            let key_cache = (budget / GROWN_KEY_CACHE_DIVISOR).min(MAX_KEY_CACHE_BYTES);
            of_kind(MemoryKind::KeyCache).for_each(|account| account.set_growth_limit(key_cache));
        }
        for pool in POOLS {
            let (size, uses) = (usage.available() / pool.divisor, used(pool.kind).collect::<Vec<_>>());
            let (unused, equal_share) = (size.saturating_sub(uses.iter().sum()), size / uses.len().max(1) as u64);
            let fair = fair_limit(uses, size);
            for account in of_kind(pool.kind) {
                let limit = match pool.kind {
                    // Events for stalled clients cannot be freed on demand, so no account may count on that memory.
                    MemoryKind::WatchHistory => fair.min((account.used() + unused).max(equal_share)),
                    _ => fair,
                };
                account.set_limit(limit.max(pool.min_limit));
            }
        }
        usage.write_buffers = used(MemoryKind::WriteBuffer).sum();
        usage.key_caches = used(MemoryKind::KeyCache).sum();
        usage.watch_history = used(MemoryKind::WatchHistory).sum();
        let capacity = usage.left_for_blocks() / BLOCK_CACHE_STEP_BYTES * BLOCK_CACHE_STEP_BYTES;
        self.resize_block_cache(capacity.max(BLOCK_CACHE_STEP_BYTES).min(max_block_cache));
        usage.block_cache = self.block_cache.get_usage() as u64;
        self.lock().usage = usage;
        usage
    }

    fn resize_block_cache(&self, capacity: u64) {
        let before = std::mem::replace(&mut self.lock().block_cache_capacity, capacity);
        if before != capacity {
            let capacity = usize::try_from(capacity).unwrap_or(usize::MAX);
            self.block_cache.clone().set_capacity(capacity);
        }
    }

    fn lock(&self) -> MutexGuard<'_, BudgetState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn account(budget: &MemoryBudget, kind: MemoryKind, used: u64) -> Arc<MemoryAccount> {
        let account = budget.open_account(kind);
        account.set_used(used);
        account
    }

    #[test]
    fn memory_that_cannot_be_freed_shrinks_the_pools_down_to_a_minimum() {
        let budget = MemoryBudget::new(400 * MIB);
        let cache = account(&budget, MemoryKind::KeyCache, 0);
        budget.rebalance();
        assert_eq!(cache.limit(), 100 * MIB);
        let fixed = account(&budget, MemoryKind::Overhead, 200 * MIB);
        assert!(!budget.rebalance().is_budget_too_small());
        assert_eq!(cache.limit(), 50 * MIB);
        let log = account(&budget, MemoryKind::LogCache, 900 * MIB);
        assert!(budget.rebalance().is_budget_too_small());
        assert_eq!(cache.limit(), 25 * MIB);
        drop((fixed, log));
        assert_eq!(budget.rebalance().total(), budget.usage().block_cache);
        assert_eq!(cache.limit(), 100 * MIB);
    }

    #[test]
    fn a_write_buffer_that_is_never_flushed_shrinks_the_block_cache_and_not_the_other_buffers() {
        let budget = MemoryBudget::new(300 * MIB);
        let (stuck, healthy) = (Arc::default(), account(&budget, MemoryKind::WriteBuffer, 45 * MIB));
        budget.register_database(&stuck, &mut Options::default(), 1 << 30);
        let capacity_with = |bytes| {
            stuck.set_used(bytes);
            budget.rebalance();
            budget.lock().block_cache_capacity / MIB
        };
        assert_eq!([0, 100 * MIB, 900 * MIB].map(capacity_with), [255, 155, 37]);
        assert!(stuck.is_over_limit() && !healthy.is_over_limit());
    }

    #[test]
    fn growing_caches_and_responses_follow_the_budget() {
        let budget = MemoryBudget::with_growing_caches(2048 * MIB);
        let [keys, responses] = [MemoryKind::KeyCache, MemoryKind::Response].map(|kind| budget.open_account(kind));
        assert_eq!(responses.limit(), 512 * MIB);
        let limits = || {
            budget.rebalance();
            [
                budget.lock().block_cache_capacity,
                keys.growth_limit(),
                responses.limit(),
            ]
            .map(|bytes| bytes / MIB)
        };
        assert_eq!(limits(), [512, 256, 512]);
        responses.set_used(1748 * MIB);
        assert_eq!(limits(), [300, 256, 512]);
        budget.resize(32_768 * MIB);
        assert_eq!(limits(), [8192, 1024, 8192]);
    }

    #[test]
    fn watches_get_only_an_equal_share_while_others_hold_the_pool() {
        let budget = MemoryBudget::new(800 * MIB);
        let accounts = [100 * MIB, 0, 0, 0].map(|used| account(&budget, MemoryKind::WatchHistory, used));
        budget.rebalance();
        assert_eq!(accounts.map(|account| account.limit() / MIB), [100, 25, 25, 25]);
    }

    #[test]
    fn a_large_budget_does_not_enlarge_the_block_cache() {
        let (budget, database) = (MemoryBudget::new(1 << 40), Arc::default());
        budget.register_database(&database, &mut Options::default(), 64 << 20);
        budget.rebalance();
        assert_eq!(budget.lock().block_cache_capacity, 64 * MIB);
    }
}
