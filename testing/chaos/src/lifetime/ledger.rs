//! The writes of one keyspace, through its rollbacks, restores and recoveries. Write N creates key N.

use std::collections::BTreeMap;

use crate::key_history::Violation;

const DURABILITY: &str = "no acknowledged write is lost unless a verdict announces it";
const UNIQUE_REVISIONS: &str = "no revision has two values";
const RISING_REVISIONS: &str = "revisions never go back";
const NO_OTHER_DATA: &str = "a keyspace has only what was written to it and not rolled back";

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum Key {
    /// It was acknowledged or read with this revision.
    Present(i64),
    Absent,
    Unknown,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Ledger {
    keys: Vec<Key>,
    /// The key that each revision has written, including those that were discarded later.
    revisions: BTreeMap<i64, usize>,
    /// The number of writes whose acknowledgement proves nothing, because they began before a loss or rollback ended.
    doubtful: usize,
    /// A revision from which on the archive is known to have every state.
    pub(super) restorable_from: Option<i64>,
}

impl Ledger {
    /// Returns the highest revision that a client has seen.
    pub(super) fn highest(&self) -> i64 {
        self.revisions.last_key_value().map_or(0, |(revision, _)| *revision)
    }

    /// Returns the number of the next key.
    pub(super) fn begin_write(&mut self) -> usize {
        self.keys.push(Key::Unknown);
        self.keys.len() - 1
    }

    /// Records an acknowledgement. `floor` is the highest revision from before the request.
    pub(super) fn acknowledge(&mut self, key: usize, revision: i64, floor: i64) -> Result<(), Violation> {
        self.record_revision(key, revision)?;
        if revision <= floor {
            let text = format!("key {key} has got revision {revision}, after a client had seen {floor}");
            return Err(Violation::new(RISING_REVISIONS, text));
        }
        if key >= self.doubtful {
            self.keys[key] = Key::Present(revision);
        }
        Ok(())
    }

    fn record_revision(&mut self, key: usize, revision: i64) -> Result<(), Violation> {
        match self.revisions.insert(revision, key) {
            Some(other) if other != key => {
                let text = format!("revision {revision} has written both key {other} and key {key}");
                Err(Violation::new(UNIQUE_REVISIONS, text))
            }
            _ => Ok(()),
        }
    }

    /// Checks a linearizable read at `revision`. `found` has the revision of each key that has its right value, and
    /// `foreign` describes any other entry.
    pub(super) fn check_read(
        &mut self,
        (revision, floor): (i64, i64),
        found: &BTreeMap<usize, i64>,
        foreign: Option<String>,
    ) -> Result<(), Violation> {
        let unwritten = found.range(self.keys.len()..).next();
        if let Some(entry) = foreign.or(unwritten.map(|(key, _)| format!("key {key}"))) {
            return Err(Violation::new(NO_OTHER_DATA, format!("no client has written {entry}")));
        }
        for key in 0..self.keys.len() {
            match (self.keys[key], found.get(&key).copied()) {
                (Key::Present(written), read) if written <= revision.max(floor) && read != Some(written) => {
                    let text = format!("key {key} had revision {written}, and has {read:?} at revision {revision}");
                    return Err(Violation::new(DURABILITY, text));
                }
                (Key::Absent, Some(read)) => {
                    let text = format!("key {key} was rolled back, and is there with revision {read}");
                    return Err(Violation::new(NO_OTHER_DATA, text));
                }
                (Key::Unknown, Some(read)) => {
                    self.record_revision(key, read)?;
                    self.keys[key] = Key::Present(read);
                }
                _ => {}
            }
        }
        if revision < floor {
            let text = format!("a read has revision {revision}, after a client had seen {floor}");
            return Err(Violation::new(RISING_REVISIONS, text));
        }
        Ok(())
    }

    /// Returns the revisions of the present keys to which the archive can return.
    pub(super) fn restore_points(&self) -> Vec<i64> {
        let revisions = self.keys.iter().filter_map(|key| match key {
            Key::Present(revision) if *revision >= self.restorable_from? => Some(*revision),
            _ => None,
        });
        revisions.collect()
    }

    /// Records that the writes after `point` are discarded up to `certain`, and that later ones may be.
    pub(super) fn discard_after(&mut self, point: i64, certain: i64) {
        self.doubtful = self.keys.len();
        for key in &mut self.keys {
            match *key {
                Key::Present(revision) if revision > point && revision <= certain => *key = Key::Absent,
                Key::Present(revision) if revision > point => *key = Key::Unknown,
                _ => {}
            }
        }
    }

    /// Returns the ledger of a new keyspace with the state at `point`.
    pub(super) fn copy_at(&self, point: i64) -> Ledger {
        let mut copy = self.clone();
        copy.discard_after(point, i64::MAX);
        copy.revisions.retain(|revision, _| *revision <= point);
        copy.restorable_from = None;
        copy
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a ledger whose keys 0, 1 and 2 have the revisions 2, 3 and 4.
    fn written() -> Ledger {
        let mut ledger = Ledger::default();
        for revision in 2..=4 {
            let key = ledger.begin_write();
            assert_eq!(ledger.acknowledge(key, revision, revision - 1), Ok(()));
        }
        ledger
    }

    fn read(ledger: &Ledger, revision: i64, found: &[(usize, i64)]) -> Result<(), &'static str> {
        let found = BTreeMap::from_iter(found.iter().copied());
        let result = ledger.clone().check_read((revision, ledger.highest()), &found, None);
        result.map_err(|violation| violation.property)
    }

    #[test]
    fn only_announced_writes_may_be_lost_and_their_revisions_are_not_reused() {
        let mut ledger = written();
        assert_eq!(read(&ledger, 4, &[(0, 2), (1, 3), (2, 4)]), Ok(()));
        assert_eq!(read(&ledger, 3, &[(0, 2), (1, 3)]), Err(DURABILITY));
        assert_eq!(read(&ledger, 4, &[(0, 2), (1, 3), (2, 4), (3, 5)]), Err(NO_OTHER_DATA));
        let late = ledger.begin_write();
        ledger.discard_after(3, 3);
        assert_eq!(read(&ledger, 9, &[(0, 2), (1, 3), (late, 9)]), Ok(()));
        assert_eq!(read(&ledger, 9, &[(0, 2)]), Err(DURABILITY));
        assert_eq!(read(&ledger, 9, &[(0, 2), (1, 3), (late, 4)]), Err(UNIQUE_REVISIONS));
        assert_eq!(read(&ledger, 3, &[(0, 2), (1, 3)]), Err(RISING_REVISIONS));
    }

    #[test]
    fn a_rollback_discards_the_writes_before_it_and_may_discard_those_during_it() {
        let mut ledger = written();
        ledger.discard_after(2, 3);
        assert_eq!(read(&ledger, 6, &[(0, 2)]), Ok(()));
        assert_eq!(read(&ledger, 6, &[(0, 2), (2, 4)]), Ok(()));
        assert_eq!(read(&ledger, 6, &[(0, 2), (1, 3)]), Err(NO_OTHER_DATA));
        let copy = written().copy_at(3);
        assert_eq!(read(&copy, 3, &[(0, 2), (1, 3)]), Ok(()));
        assert_eq!(read(&copy, 4, &[(0, 2), (1, 3), (2, 4)]), Err(NO_OTHER_DATA));
    }
}
