//! S9: measures how long each keyspace has been deleted.
//!
//! A wall clock may be wrong by days in either direction, so none is read. Each node adds up the monotonic time during
//! which its processes have known of the deletion. The sum is never more than the true age.

use std::time::Duration;

use storage::machine::Keyspaces;

use crate::mutant::{ControlMutant, mutated};

/// How long a node has known of a deletion.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct DeletionAge {
    /// The number of the keyspace.
    pub number: u64,
    /// The timestamp in the catalogue. It only distinguishes this deletion from others of the same keyspace.
    pub deleted: u64,
    /// The running time of this node since it learned of the deletion.
    pub age: Duration,
}

#[derive(Clone, Debug)]
pub(super) struct DeletionTimers {
    /// Sorted by number.
    ages: Vec<DeletionAge>,
    advanced_at: Option<Duration>,
    saved_count: usize,
    saved_at: Duration,
}

impl DeletionTimers {
    pub(super) fn new(mut ages: Vec<DeletionAge>) -> DeletionTimers {
        ages.sort_by_key(|age| age.number);
        DeletionTimers {
            saved_count: ages.len(),
            ages,
            advanced_at: None,
            saved_at: Duration::ZERO,
        }
    }

    /// Adds the time since the last call to the deletions that are still in the catalogue, and forgets the others.
    pub(super) fn advance(&mut self, now: Duration, keyspaces: &Keyspaces) {
        let elapsed = now.saturating_sub(self.advanced_at.unwrap_or(now));
        self.advanced_at = Some(now);

        let previous = std::mem::take(&mut self.ages);
        for row in keyspaces.catalogue.values() {
            let number = row.number;
            let Some(deleted) = row.deleted else {
                continue;
            };

            // S9: a keyspace that was undeleted and deleted again gets a new grace period.
            let index = previous.binary_search_by_key(&number, |age| age.number);
            let age = match index.map(|index| previous[index]) {
                Ok(known) if known.deleted == deleted || mutated(ControlMutant::DeletionAgeInherited) => {
                    known.age.saturating_add(elapsed)
                }
                _ => Duration::ZERO,
            };
            self.ages.push(DeletionAge { number, deleted, age });
        }

        self.ages.sort_by_key(|age| age.number);
    }

    /// Returns the ages if it is time to save them. A node without deleted keyspaces writes nothing.
    pub(super) fn take_unsaved(&mut self, now: Duration, interval: Duration) -> Option<Vec<DeletionAge>> {
        if self.ages.len() == self.saved_count && (self.ages.is_empty() || now < self.saved_at + interval) {
            return None;
        }

        self.saved_count = self.ages.len();
        self.saved_at = now;
        Some(self.ages.clone())
    }

    /// Returns a deletion whose grace period is over.
    pub(super) fn find_expired(&self, grace_period: Duration) -> Option<DeletionAge> {
        self.ages.iter().find(|age| age.age >= grace_period).copied()
    }
}
