//! Divides the free disk space among the states of a process, so that no two of them count on the same bytes.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// The purpose of claimed space.
#[derive(Copy, Clone)]
pub(super) enum ClaimKind {
    /// Rows that are not in a file yet.
    Flush,
    /// Copies that can be postponed.
    Automatic,
    /// The output of a manual compaction.
    Manual,
}

/// The claimed bytes of each kind.
#[derive(Default)]
pub(super) struct ClaimTotals(Mutex<[u64; 3]>);

/// The claims of all states, which share the disk of the data directory.
pub(super) static CLAIMS: ClaimTotals = ClaimTotals(Mutex::new([0; 3]));

impl ClaimTotals {
    /// Returns an empty claim.
    pub(super) fn claim(&self, kind: ClaimKind) -> SpaceClaim<'_> {
        SpaceClaim {
            totals: self,
            kind,
            bytes: 0,
        }
    }

    pub(super) fn total(&self) -> u64 {
        self.lock().iter().sum()
    }

    pub(super) fn total_of(&self, kind: ClaimKind) -> u64 {
        self.lock()[kind as usize]
    }

    fn lock(&self) -> MutexGuard<'_, [u64; 3]> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Disk space that a state is going to fill. Dropping the claim releases it.
pub(super) struct SpaceClaim<'t> {
    totals: &'t ClaimTotals,
    kind: ClaimKind,
    bytes: u64,
}

impl SpaceClaim<'_> {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns how many of the `available` bytes the other claims leave.
    pub(super) fn room(&self, available: u64) -> u64 {
        available.saturating_sub(self.totals.total() - self.bytes)
    }

    /// Changes the claim to `bytes` if the other claims leave that many of the `available` ones.
    pub(super) fn try_resize(&mut self, bytes: u64, available: u64) -> bool {
        let mut totals = self.totals.lock();
        let fits = bytes <= available.saturating_sub(totals.iter().sum::<u64>() - self.bytes);
        if fits {
            let total = &mut totals[self.kind as usize];
            *total = *total - self.bytes + bytes;
            self.bytes = bytes;
        }
        fits
    }

    /// Changes the claim to `bytes`, whether or not they are free.
    pub(super) fn resize(&mut self, bytes: u64) {
        self.try_resize(bytes, u64::MAX);
    }
}

impl Drop for SpaceClaim<'_> {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claims_that_do_not_fit_together_take_turns() {
        let totals = ClaimTotals::default();
        let [mut first, mut second] = [ClaimKind::Manual, ClaimKind::Automatic].map(|kind| totals.claim(kind));
        assert!(first.try_resize(60, 100) && first.try_resize(70, 100));
        assert!(!second.try_resize(31, 100) && second.try_resize(0, 10));
        assert_eq!((first.room(100), second.room(100)), (100, 30));
        drop(first);
        assert!(second.try_resize(100, 100));
        assert_eq!((totals.total(), totals.total_of(ClaimKind::Manual)), (100, 0));
    }
}
