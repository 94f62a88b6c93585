//! The parent's model: all acknowledged writes, over all cycles.

use std::collections::{BTreeMap, HashMap};

/// The number of recent slots whose votes and digests are remembered across cycles. Older slots are forgotten.
const MAX_TRACKED_SLOTS: usize = 400_000;

/// The content that the store is expected to have, according to the reports of all children so far.
#[derive(Debug, Default)]
pub(crate) struct CrashModel {
    keys: HashMap<String, KeyHistory>,
    /// The key and value of each unacknowledged put of the current cycle.
    puts: HashMap<u64, (String, String)>,
    reported: HashMap<String, String>,
    /// The highest ballot for which the child has sent a promise or a vote.
    promised: u64,
    /// The voted value for each ballot and slot.
    votes: BTreeMap<(u64, u64), u64>,
    /// The known digests of the state after each slot.
    digests: BTreeMap<u64, u64>,
    flushed: u64,
    pub(crate) acknowledged: u64,
    pub(crate) votes_released: u64,
    pub(crate) comparisons: u64,
    /// The number of staged snapshots.
    pub(crate) staged: u64,
    /// The number of starts that installed a snapshot.
    pub(crate) installed: u64,
    /// The slot of the last installed snapshot.
    installed_slot: u64,
}

/// The known values of a key.
#[derive(Debug, Default)]
struct KeyHistory {
    /// The last acknowledged value. The store must contain either this value or one of the later, unacknowledged
    /// values.
    certain: Option<String>,
    /// Later values that were not acknowledged, oldest first.
    unacknowledged: Vec<String>,
}

impl CrashModel {
    /// Begins a new cycle. The unacknowledged puts of the previous one will never be acknowledged.
    pub(crate) fn begin(&mut self) {
        self.puts.clear();
        self.reported.clear();
    }

    /// Processes a line of the child's output. Returns an error if it contradicts an earlier acknowledgement.
    pub(crate) fn process_line(&mut self, line: &str) -> Result<(), String> {
        let words: Vec<&str> = line.split(' ').collect();
        let number = |text: &str| text.parse::<u64>().map_err(|_| format!("\"{line}\" is not understood"));
        match words.as_slice() {
            ["open", promised, applied, found] => self.opened(number(promised)?, number(applied)?, number(found)?),
            ["installed", slot] => {
                let slot = number(slot)?;
                if slot < self.installed_slot {
                    return Err(format!(
                        "a state of slot {} was installed, and is gone",
                        self.installed_slot
                    ));
                }
                self.installed += u64::from(slot > self.installed_slot);
                self.installed_slot = slot;
                Ok(())
            }
            ["staged", _] => {
                self.staged += 1;
                Ok(())
            }
            ["promise", round] => {
                self.promised = self.promised.max(number(round)?);
                Ok(())
            }
            ["vote", round, slot, hash] => self.voted(number(round)?, number(slot)?, number(hash)?),
            ["put", request, key, value] => {
                let put = ((*key).to_owned(), (*value).to_owned());
                self.keys
                    .entry(put.0.clone())
                    .or_default()
                    .unacknowledged
                    .push(put.1.clone());
                self.puts.insert(number(request)?, put);
                Ok(())
            }
            ["ack", request] => self.acknowledged(number(request)?),
            ["applied", slot, digest] => self.applied(number(slot)?, number(digest)?),
            ["flushed", slot] => {
                self.flushed = self.flushed.max(number(slot)?);
                Ok(())
            }
            ["kv", key, value] => {
                self.reported.insert((*key).to_owned(), (*value).to_owned());
                Ok(())
            }
            ["told"] => self.compare(),
            _ => Ok(()),
        }
    }

    fn opened(&mut self, promised: u64, applied: u64, found: u64) -> Result<(), String> {
        if promised < self.promised {
            return Err(format!(
                "a promise went back: ballot {} was promised or voted in, and the journal knows of {promised}",
                self.promised
            ));
        }
        if applied < self.flushed {
            return Err(format!(
                "slot {} was acknowledged as flushed, and {applied} is there",
                self.flushed
            ));
        }
        let last = self.digests.last_key_value().map_or(0, |(slot, _)| *slot);
        if found < last {
            return Err(format!(
                "slot {last} was applied and acknowledged, and the log ends at {found}"
            ));
        }
        Ok(())
    }

    fn voted(&mut self, round: u64, slot: u64, hash: u64) -> Result<(), String> {
        self.promised = self.promised.max(round);
        self.votes_released += 1;
        if let Some(other) = self.votes.insert((round, slot), hash)
            && other != hash
        {
            return Err(format!(
                "two values in slot {slot} of ballot {round}: after a promise went back"
            ));
        }
        while self.votes.len() > MAX_TRACKED_SLOTS {
            self.votes.pop_first();
        }
        Ok(())
    }

    fn acknowledged(&mut self, request: u64) -> Result<(), String> {
        let Some((key, value)) = self.puts.remove(&request) else {
            return Err(format!("request {request} was acknowledged, and no client made it"));
        };
        self.acknowledged += 1;
        let key = self.keys.entry(key).or_default();
        // Puts are applied in order, so earlier unacknowledged values of this key have been overwritten.
        if let Some(at) = key
            .unacknowledged
            .iter()
            .position(|unacknowledged| *unacknowledged == value)
        {
            key.unacknowledged.drain(..=at);
        }
        key.certain = Some(value);
        Ok(())
    }

    fn applied(&mut self, slot: u64, digest: u64) -> Result<(), String> {
        if let Some(other) = self.digests.insert(slot, digest)
            && other != digest
        {
            return Err(format!(
                "slot {slot} was acknowledged with another state: digest {other}, now {digest}"
            ));
        }
        while self.digests.len() > MAX_TRACKED_SLOTS {
            self.digests.pop_first();
        }
        Ok(())
    }

    /// Compares the model with the complete content that the child reported after the replay.
    fn compare(&mut self) -> Result<(), String> {
        self.comparisons += 1;
        for (name, key) in &mut self.keys {
            let found = self.reported.get(name).cloned();
            if found != key.certain && !found.as_ref().is_some_and(|value| key.unacknowledged.contains(value)) {
                return Err(format!(
                    "key {name} was acknowledged as {:?}, and {found:?} is there ({} more were put and not answered)",
                    key.certain,
                    key.unacknowledged.len()
                ));
            }
            key.certain = found;
            key.unacknowledged.clear();
        }
        if let Some(name) = self.reported.keys().find(|name| !self.keys.contains_key(*name)) {
            return Err(format!("key {name} is there, and no client put it"));
        }
        Ok(())
    }
}

#[test]
fn the_model_detects_lost_data() {
    let heard = |lines: &[&str]| {
        let mut model = CrashModel::default();
        lines.iter().try_for_each(|line| {
            if line.starts_with("open") {
                model.begin();
            }
            model.process_line(line)
        })
    };
    let life = [
        "open 0 0 0",
        "vote 1 1 77",
        "put 1 5 a",
        "put 2 5 b",
        "ack 1",
        "applied 1 9",
    ];
    let then = |more: &[&'static str]| heard(&[&life[..], more].concat());
    assert_eq!(then(&["open 1 0 1", "applied 1 9", "kv 5 a", "told"]), Ok(()));
    assert_eq!(then(&["open 1 0 1", "applied 1 9", "kv 5 b", "told"]), Ok(()));
    for lies in [
        &["open 0 0 1"][..],
        &["open 1 0 0"],
        &["open 1 0 1", "told"],
        &["open 1 0 1", "kv 5 c", "told"],
        &["open 1 0 1", "kv 5 a", "kv 6 x", "told"],
        &["open 1 0 1", "vote 1 1 78"],
        &["open 1 0 1", "applied 1 8"],
        &["open 1 0 1", "ack 1"],
    ] {
        assert!(then(lies).is_err(), "{lies:?}");
    }
}
