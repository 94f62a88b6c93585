//! Tracks which keys must exist in a tenant's keyspace, and which keys may exist.
//!
//! A keyspace that is deleted and restored has a new log, which clients see as a different cluster ID. An isolated node
//! may still serve the old log. The administrator has accepted that risk, so such responses are ignored.

use std::collections::BTreeSet;

use crate::key_history::Violation;

const TENANT_DURABILITY: &str = "a keyspace keeps what it acknowledged, or what its backup held";
const TENANT_ISOLATION: &str = "a keyspace has only its own keys";

/// The expected contents of a keyspace or a backup.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExpectedKeys {
    /// The keys that were acknowledged or read.
    certain: BTreeSet<String>,
    /// The certain keys, and those whose writes had an unknown outcome.
    possible: BTreeSet<String>,
}

pub(crate) struct TenantHistory {
    name: &'static str,
    written: u64,
    keys: ExpectedKeys,
    /// The IDs of the logs that have responded since the keyspace was last deleted. `deleted_logs` has the IDs from
    /// before that.
    current_logs: BTreeSet<u64>,
    deleted_logs: BTreeSet<u64>,
}

impl TenantHistory {
    pub(crate) fn new(name: &'static str) -> TenantHistory {
        TenantHistory {
            name,
            written: 0,
            keys: ExpectedKeys::default(),
            current_logs: BTreeSet::new(),
            deleted_logs: BTreeSet::new(),
        }
    }

    pub(crate) fn keys(&self) -> ExpectedKeys {
        self.keys.clone()
    }

    /// Returns a new key to write, and records that the key may exist from now on.
    pub(crate) fn next_key(&mut self) -> String {
        self.written += 1;
        let key = format!("{}/{}", self.name, self.written);
        self.keys.possible.insert(key.clone());
        key
    }

    /// Records that `log` has acknowledged a key. Returns false if that log was deleted.
    pub(crate) fn acknowledged(&mut self, log: u64, key: String) -> bool {
        self.counts(log) && self.keys.certain.insert(key)
    }

    /// Checks a linearizable read of all keys. Returns false if the log was deleted, in which case the read is ignored.
    pub(crate) fn read(&mut self, log: u64, found: BTreeSet<String>) -> Result<bool, Violation> {
        if !self.counts(log) {
            return Ok(false);
        }
        if let Some(key) = self.keys.certain.difference(&found).next() {
            return Err(Violation::new(TENANT_DURABILITY, format!("{key} is missing")));
        }
        if let Some(key) = found.difference(&self.keys.possible).next() {
            return Err(Violation::new(TENANT_ISOLATION, format!("{} has {key}", self.name)));
        }
        self.keys.certain = found;
        Ok(true)
    }

    /// Marks the current logs as deleted, and expects the contents of the backup from now on.
    pub(crate) fn restore_from(&mut self, backup: ExpectedKeys) {
        self.deleted_logs.append(&mut self.current_logs);
        self.keys = backup;
    }

    fn counts(&mut self, log: u64) -> bool {
        let counts = !self.deleted_logs.contains(&log);
        if counts {
            self.current_logs.insert(log);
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
        history.restore_from(backup);
        let mut read = |log, keys: &[&str]| {
            let judged = history.read(log, keys.iter().map(|key| (*key).to_owned()).collect());
            judged.map_err(|violation| violation.property)
        };
        assert_eq!(read(1, &["t/1", "t/3"]), Ok(false), "the deleted log");
        assert_eq!(read(2, &[]), Err(TENANT_DURABILITY));
        assert_eq!(read(2, &["t/1", "t/3"]), Err(TENANT_ISOLATION));
        assert_eq!(read(2, &["t/1", "other/1"]), Err(TENANT_ISOLATION));
        assert_eq!(read(2, &["t/1"]), Ok(true));
        assert_eq!(read(2, &["t/1", "t/2"]), Ok(true));
        assert_eq!(read(2, &["t/1"]), Err(TENANT_DURABILITY), "it was read");
    }
}
