//! Keeps the resident memory of the process near the budget.
//!
//! The allocator keeps freed memory for reuse, which is fast, but an idle process may never return it. Requests in
//! flight are in no account either, nor are the partly used pages that the allocator keeps for each thread, which add up
//! to several mebibytes for a keyspace that has been busy. None of this matters until the process exceeds its budget.

/// At most the budget divided by this is taken from the caches for memory that is in no account. Without a bound, many
/// connections would empty the caches.
const MAX_UNTRACKED_DIVISOR: u64 = 2;

/// The resident memory that is in no account, as far as it counts against the budget.
#[derive(Default)]
pub(super) struct UntrackedMemory {
    pub(super) bytes: u64,
}

impl UntrackedMemory {
    /// Calls `release` if the process exceeds `budget`, and updates the untracked bytes. They grow only in that case.
    /// `tracked` is the sum of the accounts. Returns the resident memory, which `resident` reads.
    pub(super) fn update(&mut self, budget: u64, tracked: u64, resident: impl Fn() -> u64, release: impl Fn()) -> u64 {
        let (mut now, mut most) = (resident(), self.bytes);
        if now > budget {
            release();
            (now, most) = (resident(), u64::MAX);
        }
        self.bytes = now
            .saturating_sub(tracked)
            .min(most)
            .min(budget / MAX_UNTRACKED_DIVISOR);
        now
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn only_a_process_above_its_budget_releases_memory_and_shrinks_its_caches() {
        let mut untracked = UntrackedMemory::default();
        // The tracked bytes, the resident bytes before and after a release, and the expected results.
        for (tracked, before, after, expected) in [
            (300, 700, 350, (700, 0)),
            (800, 1000, 840, (840, 40)),
            (600, 790, 700, (790, 40)),
            (760, 5000, 4000, (4000, 400)),
            (700, 710, 700, (710, 10)),
            (700, 0, 0, (0, 0)),
        ] {
            let resident = Cell::new(before);
            let now = untracked.update(800, tracked, || resident.get(), || resident.set(after));
            assert_eq!((now, untracked.bytes), expected, "{before} bytes were resident");
        }
    }
}
