//! The keys that a tenant must find in its keyspace, and those that it may find.
//!
//! A keyspace that is buried and restored has a new log, which clients see as another cluster id. A node that is cut off may still serve
//! the old one: the operator has accepted that, so such answers do not count.

use std::collections::BTreeSet;

use crate::key_history::Violation;

const KEPT: &str = "a keyspace keeps what it acknowledged, or what its backup held";
const OWN: &str = "a keyspace has only its own keys";

/// What a keyspace or a backup holds.
#[derive(Clone, Debug, Default)]
pub(crate) struct Keys {
    /// Acknowledged, or read.
    certain: BTreeSet<String>,
    /// Those, and the writes with an unknown outcome.
    possible: BTreeSet<String>,
}

pub(crate) struct TenantHistory {
    name: &'static str,
    written: u64,
    keys: Keys,
    /// The logs that have answered since the last burial, and before it.
    present: BTreeSet<u64>,
    buried: BTreeSet<u64>,
}

impl TenantHistory {
    pub(crate) fn new(name: &'static str) -> TenantHistory {
        TenantHistory {
            name,
            written: 0,
            keys: Keys::default(),
            present: BTreeSet::new(),
            buried: BTreeSet::new(),
        }
    }

    pub(crate) fn keys(&self) -> Keys {
        self.keys.clone()
    }

    /// A key that was never written, and may be there from now on.
    pub(crate) fn next_key(&mut self) -> String {
        self.written += 1;
        let key = format!("{}/{}", self.name, self.written);
        self.keys.possible.insert(key.clone());
        key
    }

    /// Notes that `log` has acknowledged a key; returns whether that counts.
    pub(crate) fn acknowledged(&mut self, log: u64, key: String) -> bool {
        self.counts(log) && self.keys.certain.insert(key)
    }

    /// Judges a linearizable read of all keys; returns whether it counts.
    pub(crate) fn read(&mut self, log: u64, found: BTreeSet<String>) -> Result<bool, Violation> {
        if !self.counts(log) {
            return Ok(false);
        }
        if let Some(key) = self.keys.certain.difference(&found).next() {
            return Err(Violation::new(KEPT, format!("{key} is missing")));
        }
        if let Some(key) = found.difference(&self.keys.possible).next() {
            return Err(Violation::new(OWN, format!("{} has {key}", self.name)));
        }
        self.keys.certain = found;
        Ok(true)
    }

    /// From now on the keyspace is that of a backup.
    pub(crate) fn bury(&mut self, backup: Keys) {
        self.buried.append(&mut self.present);
        self.keys = backup;
    }

    fn counts(&mut self, log: u64) -> bool {
        let counts = !self.buried.contains(&log);
        if counts {
            self.present.insert(log);
        }
        counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restored_keyspace_has_the_keys_of_its_backup_and_no_others() {
        let mut history = TenantHistory::new("t");
        let saved = history.next_key();
        assert!(history.acknowledged(1, saved));
        let (_unknown, backup) = (history.next_key(), history.keys());
        let late = history.next_key();
        assert!(history.acknowledged(1, late));
        history.bury(backup);
        let mut read = |log, keys: &[&str]| {
            let judged = history.read(log, keys.iter().map(|key| (*key).to_owned()).collect());
            judged.map_err(|violation| violation.property)
        };
        assert_eq!(read(1, &["t/1", "t/3"]), Ok(false), "the buried one");
        assert_eq!(read(2, &[]), Err(KEPT));
        assert_eq!(read(2, &["t/1", "t/3"]), Err(OWN));
        assert_eq!(read(2, &["t/1", "other/1"]), Err(OWN));
        assert_eq!(read(2, &["t/1"]), Ok(true));
        assert_eq!(read(2, &["t/1", "t/2"]), Ok(true));
        assert_eq!(read(2, &["t/1"]), Err(KEPT), "it was read");
    }
}
