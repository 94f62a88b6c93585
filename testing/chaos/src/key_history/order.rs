//! The revision check: revisions order all writes, and every response about a key must agree with that order.
//!
//! Each response carries the revision of its write or read, so this check needs no search. A key's writes are ordered
//! by revision, and a read at revision 40 must return the last write up to 40. A write with an unknown outcome gets its
//! revision as soon as a client reads its value.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::violation::Violation;
use crate::wire::StoredEntry;

const REVISION_ORDER: &str = "revisions agree with one order";

/// The state of a write.
#[derive(Clone, Debug, PartialEq, Eq)]
enum WriteOutcome {
    /// The write is in progress, or its outcome is unknown.
    Open,
    Done(i64),
    Refused,
}

/// The writes and reads of one key, by revision.
#[derive(Clone, Debug, Default)]
pub(crate) struct RevisionOrder {
    outcomes: HashMap<u64, WriteOutcome>,
    /// The value that each revision wrote, or `None` for a deletion.
    changes: BTreeMap<i64, Option<u64>>,
    /// The distinct reads. Each entry has the revision of the read and, if the key existed, the value that was returned
    /// and the revision that wrote it.
    reads: BTreeSet<(i64, Option<(u64, i64)>)>,
    /// Whether any deletion has an unknown outcome. Unlike a write, a deletion leaves no value from which a later read
    /// could learn its revision.
    perhaps_deleted: bool,
}

impl RevisionOrder {
    pub(crate) fn requested(&mut self, value: u64) {
        self.outcomes.insert(value, WriteOutcome::Open);
    }

    pub(crate) fn refused(&mut self, value: u64) {
        self.outcomes.insert(value, WriteOutcome::Refused);
    }

    pub(crate) fn written(&mut self, value: u64, revision: i64) {
        self.outcomes.insert(value, WriteOutcome::Done(revision));
        self.changes.insert(revision, Some(value));
    }

    pub(crate) fn deleted(&mut self, revision: i64) {
        self.changes.insert(revision, None);
    }

    pub(crate) fn perhaps_deleted(&mut self) {
        self.perhaps_deleted = true;
    }

    pub(crate) fn read(&mut self, revision: i64, found: Option<&StoredEntry>) {
        let shown = found.map(|entry| (entry.values.last().copied().unwrap_or(0), entry.modified));
        self.reads.insert((revision, shown));
    }

    /// Returns the values of the writes with an unknown outcome.
    pub(crate) fn open(&self) -> Vec<u64> {
        let open = self.outcomes.iter().filter(|(_, fate)| **fate == WriteOutcome::Open);
        open.map(|(value, _)| *value).collect()
    }

    pub(crate) fn is_perhaps_deleted(&self) -> bool {
        self.perhaps_deleted
    }

    /// Checks that the order of revisions explains all reads.
    pub(crate) fn check(mut self, key: &str) -> Result<(), Violation> {
        let wrong = |text: String| Err(Violation::new(REVISION_ORDER, format!("{key}: {text}")));
        for (at, shown) in &self.reads {
            let Some((value, modified)) = *shown else { continue };
            if modified > *at {
                return wrong(format!("a read at revision {at} shows a write of revision {modified}"));
            }
            match self.outcomes.get(&value) {
                None => return wrong(format!("a read at revision {at} shows {value}, which no client wrote")),
                Some(WriteOutcome::Refused) => {
                    return wrong(format!(
                        "a read at revision {at} shows {value}, whose write was refused as certainly not done"
                    ));
                }
                Some(WriteOutcome::Done(revision)) if *revision != modified => {
                    return wrong(format!(
                        "the write of {value} was done at revision {revision}; a read at {at} shows it at {modified}"
                    ));
                }
                Some(WriteOutcome::Open | WriteOutcome::Done(_)) => {}
            }
            if let Some(other) = self.changes.insert(modified, Some(value))
                && other != Some(value)
            {
                return wrong(format!(
                    "revision {modified} wrote {}, and a read at {at} shows that it wrote {value}",
                    name(other)
                ));
            }
        }
        for (at, shown) in &self.reads {
            let newest = self.changes.range(..=at).next_back();
            let (fits, newest) = match (shown, newest) {
                (Some((_, modified)), Some((revision, value))) => (modified == revision, (*revision, *value)),
                (None, Some((revision, Some(value)))) => (self.perhaps_deleted, (*revision, Some(*value))),
                (None, None | Some((_, None))) => continue,
                (Some(_), None) => unreachable!("what was read is among the changes"),
            };
            if !fits {
                let shown = shown.map_or_else(
                    || "nothing".to_owned(),
                    |(value, from)| format!("{value} of revision {from}"),
                );
                return wrong(format!(
                    "a read at revision {at} shows {shown}, although revision {} wrote {}",
                    newest.0,
                    name(newest.1)
                ));
            }
        }
        Ok(())
    }
}

fn name(value: Option<u64>) -> String {
    value.map_or_else(|| "nothing".to_owned(), |value| value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shows(value: u64, modified: i64) -> StoredEntry {
        StoredEntry {
            values: vec![value],
            version: 1,
            modified,
        }
    }

    /// Returns a history in which value 1 is written at revision 10 and value 2 at revision 20. The write of 3 was
    /// refused, and the write of 4 has an unknown outcome.
    fn order() -> RevisionOrder {
        let mut order = RevisionOrder::default();
        for value in 1..=4 {
            order.requested(value);
        }
        order.written(1, 10);
        order.written(2, 20);
        order.refused(3);
        order
    }

    fn with(reads: &[(i64, Option<StoredEntry>)]) -> Result<(), Violation> {
        let mut order = order();
        for (at, found) in reads {
            order.read(*at, found.as_ref());
        }
        order.check("k")
    }

    #[test]
    fn consistent_reads_pass() {
        assert_eq!(
            with(&[(5, None), (10, Some(shows(1, 10))), (19, Some(shows(1, 10)))]),
            Ok(())
        );
        assert_eq!(with(&[(25, Some(shows(2, 20))), (40, Some(shows(4, 30)))]), Ok(()));
        // Only a deletion with an unknown outcome can explain this read.
        let mut order = order();
        order.read(30, None);
        assert!(order.clone().check("k").is_err());
        order.perhaps_deleted();
        assert_eq!(order.check("k"), Ok(()));
    }

    #[test]
    fn inconsistent_reads_are_detected() {
        for (reads, text) in [
            (vec![(25, Some(shows(1, 10)))], "although revision 20 wrote 2"),
            (vec![(25, None)], "shows nothing, although revision 20 wrote 2"),
            (vec![(25, Some(shows(9, 22)))], "which no client wrote"),
            (vec![(25, Some(shows(3, 22)))], "refused as certainly not done"),
            (vec![(25, Some(shows(2, 22)))], "was done at revision 20"),
            (vec![(15, Some(shows(2, 20)))], "shows a write of revision 20"),
            (vec![(40, Some(shows(4, 20)))], "revision 20 wrote 2, and a read"),
            // Once a read has returned the unknown write, every later read must reflect it.
            (
                vec![(30, Some(shows(4, 25))), (40, Some(shows(2, 20)))],
                "although revision 25 wrote 4",
            ),
        ] {
            let violation = with(&reads).expect_err(text);
            assert!(violation.text.contains(text), "{violation}");
        }
    }
}
