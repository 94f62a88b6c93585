//! Tests the checks against a fake store with deliberate bugs.

use simulator::random::RandomStream;

use super::*;

/// An in-memory store that responds immediately, with an optional bug.
#[derive(Default)]
struct Store {
    revision: i64,
    entries: BTreeMap<String, Entry>,
    lie: Option<Lie>,
    told: u64,
}

#[derive(Copy, Clone, PartialEq)]
enum Lie {
    LostWrite,
    DoubledAppend,
    StaleRead,
    ReusedRevision,
    RefusedAndDone,
}

impl Store {
    fn put(&mut self, key: &str, values: Vec<u64>) {
        self.revision += 1;
        let version = self.entries.get(key).map_or(0, |entry| entry.version) + 1;
        let modified = self.revision;
        let entry = Entry {
            values,
            version,
            modified,
        };
        self.entries.insert(key.to_owned(), entry);
    }

    fn answer(&mut self, ask: &Ask) -> Outcome {
        self.told += 1;
        // Trigger the bug often enough that later operations cannot hide it, and not at the very beginning.
        let lie = self.lie.filter(|_| self.told > 300 && self.told.is_multiple_of(7));
        let said = match ask {
            Ask::Get { key, .. } if lie == Some(Lie::StaleRead) => {
                let revision = self.revision - 50;
                let entry = self.entries.get(key).filter(|entry| entry.modified <= revision);
                let said = Said::Found(vec![entry.cloned()]);
                return Outcome::Done(Told { revision, said });
            }
            Ask::Get { key, .. } => Said::Found(vec![self.entries.get(key).cloned()]),
            Ask::GetAll(keys) => Said::Found(keys.iter().map(|key| self.entries.get(key).cloned()).collect()),
            Ask::Put { .. } if lie == Some(Lie::LostWrite) => {
                self.revision += 1;
                Said::Put
            }
            Ask::Put { key, values } => {
                self.put(key, values.clone());
                match lie {
                    Some(Lie::RefusedAndDone) => return Outcome::Refused("no leader".to_owned()),
                    Some(Lie::ReusedRevision) => self.revision -= 1,
                    _ => {}
                }
                Said::Put
            }
            Ask::PutIf { key, is, values } => {
                let entry = self.entries.get(key);
                let holds = match is {
                    crate::wire::If::Version(version) => entry.map_or(0, |entry| entry.version) == *version,
                    crate::wire::If::Value(value) => entry.is_some_and(|entry| entry.values == [*value]),
                    crate::wire::If::Modified(at) => entry.is_some_and(|entry| entry.modified == *at),
                };
                if holds {
                    let mut values = values.clone();
                    if lie == Some(Lie::DoubledAppend) && key.starts_with('l') {
                        values.extend(values.last().copied());
                    }
                    self.put(key, values);
                }
                Said::Compared(holds)
            }
            Ask::Delete(key) => {
                let there = self.entries.remove(key).is_some();
                self.revision += i64::from(there);
                Said::Deleted(there)
            }
        };
        let revision = self.revision;
        Outcome::Done(Told { revision, said })
    }
}

/// Returns the properties that are violated after a few thousand operations on a store with this bug.
fn violated(lie: Option<Lie>) -> Vec<&'static str> {
    let (history, mut store) = (KeyHistory::empty(), Store::default());
    store.lie = lie;
    let mut random = Random::new(7, RandomStream::Workload);
    for count in 0_u64.. {
        if count == 4000 {
            history.finish();
        }
        match history.begin(count % 5, 1, &mut random) {
            Next::Do(job) => {
                let outcome = store.answer(&job.ask);
                // Occasionally lose a response.
                let outcome = if count.is_multiple_of(41) && !job.last {
                    Outcome::Unknown("lost".to_owned())
                } else {
                    outcome
                };
                if let Some(closed) = history.end(&job, &outcome) {
                    history.absorb(closed.judge());
                }
            }
            Next::Wait => panic!("no other operation is open"),
            Next::Finished => break,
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
fn an_honest_store_is_acquitted_and_every_lie_is_found() {
    assert_eq!(violated(None), <[&str; 0]>::default());
    for (lie, expected) in [
        (Lie::LostWrite, "linearizable"),
        (Lie::DoubledAppend, "appends happen once"),
        (Lie::StaleRead, REAL_TIME),
        (Lie::ReusedRevision, UNIQUE),
        (Lie::RefusedAndDone, "revisions agree with one order"),
    ] {
        let found = violated(Some(lie));
        assert!(found.contains(&expected), "{expected}: {found:?}");
    }
}

#[test]
fn lost_keys_and_invented_keys_are_found() {
    let (history, mut store) = (KeyHistory::empty(), Store::default());
    let mut random = Random::new(8, RandomStream::Workload);
    for count in 0_u64.. {
        if count == 500 {
            history.finish();
        }
        let Next::Do(job) = history.begin(1, 1, &mut random) else {
            break;
        };
        if let Some(closed) = history.end(&job, &store.answer(&job.ask)) {
            history.absorb(closed.judge());
        }
    }
    let mut content: Vec<_> = store.entries.into_iter().collect();
    history.compare(&content);
    assert!(!history.is_spoilt());
    content[0].0 = "other".to_owned();
    history.compare(&content);
    let (_, violations) = history.close();
    assert!(violations.len() == 2 && violations.iter().all(|violation| violation.property == KEPT));
}
