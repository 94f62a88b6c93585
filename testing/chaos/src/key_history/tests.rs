//! Tests the checks against a fake store with deliberate bugs.

use test_common::random::RandomStream;

use super::*;

/// An in-memory store that responds immediately, with an optional bug.
#[derive(Default)]
struct FakeStore {
    revision: i64,
    entries: BTreeMap<String, StoredEntry>,
    bug: Option<StoreBug>,
    responses: u64,
}

#[derive(Copy, Clone, PartialEq)]
enum StoreBug {
    LostWrite,
    DoubledAppend,
    StaleRead,
    ReusedRevision,
    RefusedAndDone,
}

impl FakeStore {
    fn put(&mut self, key: &str, values: Vec<u64>) {
        self.revision += 1;
        let version = self.entries.get(key).map_or(0, |entry| entry.version) + 1;
        let modified = self.revision;
        let entry = StoredEntry {
            values,
            version,
            modified,
        };
        self.entries.insert(key.to_owned(), entry);
    }

    fn answer(&mut self, ask: &KvRequest) -> KvOutcome {
        self.responses += 1;
        // Trigger the bug often enough that later operations cannot hide it, and not at the very beginning.
        let bug = self
            .bug
            .filter(|_| self.responses > 300 && self.responses.is_multiple_of(7));
        let response = match ask {
            KvRequest::Get { key, .. } if bug == Some(StoreBug::StaleRead) => {
                let revision = self.revision - 50;
                let entry = self.entries.get(key).filter(|entry| entry.modified <= revision);
                let response = ResponseBody::Found(vec![entry.cloned()]);
                return KvOutcome::Done(KvResponse {
                    revision,
                    body: response,
                });
            }
            KvRequest::Get { key, .. } => ResponseBody::Found(vec![self.entries.get(key).cloned()]),
            KvRequest::GetAll(keys) => {
                ResponseBody::Found(keys.iter().map(|key| self.entries.get(key).cloned()).collect())
            }
            KvRequest::Put { .. } if bug == Some(StoreBug::LostWrite) => {
                self.revision += 1;
                ResponseBody::Put
            }
            KvRequest::Put { key, values } => {
                self.put(key, values.clone());
                match bug {
                    Some(StoreBug::RefusedAndDone) => return KvOutcome::Refused("no leader".to_owned()),
                    Some(StoreBug::ReusedRevision) => self.revision -= 1,
                    _ => {}
                }
                ResponseBody::Put
            }
            KvRequest::PutIf { key, is, values } => {
                let entry = self.entries.get(key);
                let holds = match is {
                    crate::wire::WriteCondition::Version(version) => entry.map_or(0, |entry| entry.version) == *version,
                    crate::wire::WriteCondition::Value(value) => entry.is_some_and(|entry| entry.values == [*value]),
                    crate::wire::WriteCondition::Modified(at) => entry.is_some_and(|entry| entry.modified == *at),
                };
                if holds {
                    let mut values = values.clone();
                    if bug == Some(StoreBug::DoubledAppend) && key.starts_with('l') {
                        values.extend(values.last().copied());
                    }
                    self.put(key, values);
                }
                ResponseBody::Compared(holds)
            }
            KvRequest::Delete(key) => {
                let there = self.entries.remove(key).is_some();
                self.revision += i64::from(there);
                ResponseBody::Deleted(there)
            }
        };
        let revision = self.revision;
        KvOutcome::Done(KvResponse {
            revision,
            body: response,
        })
    }
}

/// Returns the properties that are violated after a few thousand operations on a store with this bug.
fn violated(bug: Option<StoreBug>) -> Vec<&'static str> {
    let (history, mut store) = (KeyHistory::empty(), FakeStore::default());
    store.bug = bug;
    let mut random = Random::new(7, RandomStream::Workload);
    for count in 0_u64.. {
        if count == 4000 {
            history.finish();
        }
        match history.begin(count % 5, 1, &mut random) {
            KvClientAction::Do(job) => {
                let outcome = store.answer(&job.request);
                // Occasionally lose a response.
                let outcome = if count.is_multiple_of(41) && !job.last {
                    KvOutcome::Unknown("lost".to_owned())
                } else {
                    outcome
                };
                if let Some(closed) = history.end(&job, &outcome) {
                    history.record_result(closed.check());
                }
            }
            KvClientAction::Wait => panic!("no other operation is open"),
            KvClientAction::Finished => break,
        }
    }
    let content: Vec<_> = store.entries.clone().into_iter().collect();
    history.compare(&content);
    let (tally, violations) = history.close();
    assert!(tally.keys > 20 && tally.undecided == 0, "{tally:?}");
    let mut properties: Vec<_> = violations.iter().map(|violation| violation.property).collect();
    properties.sort_unstable();
    properties.dedup();
    properties
}

#[test]
fn a_correct_store_passes_and_every_bug_is_detected() {
    assert_eq!(violated(None), <[&str; 0]>::default());
    for (bug, expected) in [
        (StoreBug::LostWrite, "linearizable"),
        (StoreBug::DoubledAppend, "appends happen once"),
        (StoreBug::StaleRead, REAL_TIME),
        (StoreBug::ReusedRevision, UNIQUE_REVISIONS),
        (StoreBug::RefusedAndDone, "revisions agree with one order"),
    ] {
        let found = violated(Some(bug));
        assert!(found.contains(&expected), "{expected}: {found:?}");
    }
}

#[test]
fn lost_keys_and_invented_keys_are_found() {
    let (history, mut store) = (KeyHistory::empty(), FakeStore::default());
    let mut random = Random::new(8, RandomStream::Workload);
    for count in 0_u64.. {
        if count == 500 {
            history.finish();
        }
        let KvClientAction::Do(job) = history.begin(1, 1, &mut random) else {
            break;
        };
        if let Some(closed) = history.end(&job, &store.answer(&job.request)) {
            history.record_result(closed.check());
        }
    }
    let mut content: Vec<_> = store.entries.into_iter().collect();
    history.compare(&content);
    assert!(!history.has_violation());
    content[0].0 = "other".to_owned();
    history.compare(&content);
    let (_, violations) = history.close();
    assert!(violations.len() == 2 && violations.iter().all(|violation| violation.property == DURABILITY));
}
