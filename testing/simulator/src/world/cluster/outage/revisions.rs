//! R20: checks that no revision names different changes in the histories before and after recoveries.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::verification::checker::{CheckResult, ensure};
use crate::verification::reference::ReferenceStore;

/// The keys that one revision changes, each with its new value, or `None` if it is deleted.
type Changes = Vec<(Bytes, Option<Bytes>)>;

/// Every revision that was chosen in any history of a run.
#[derive(Default)]
pub(super) struct ServedRevisions(BTreeMap<i64, Changes>);

impl ServedRevisions {
    /// Adds the revisions of the present history.
    pub(super) fn add(&mut self, store: &ReferenceStore) -> CheckResult {
        let mut present = BTreeMap::<i64, Changes>::new();
        for change in store.changes(b"\0", b"\0", 0, store.revision().0) {
            let value = change.kv.map(|kv| kv.value.clone());
            present
                .entry(change.revision)
                .or_default()
                .push((change.key.clone(), value));
        }
        for (revision, changes) in present {
            let first = self.0.entry(revision).or_insert_with(|| changes.clone());
            ensure!(
                *first == changes,
                RevisionValue,
                "revision {revision} was {first:?} before a recovery, and is {changes:?} after it"
            );
        }
        Ok(())
    }
}
