//! Collects chosen entries for which no client of this node waits.
//!
//! Applying one small entry costs less than waking the applier, and then the driver again. So during a long sequence of
//! writes, a follower without requests and watches wakes its applier only once per [`INTERVAL`]. To the protocol, this
//! is a slower applier. Only writes of keys are delayed, so a change of permissions takes effect at once.

use std::time::Duration;

use paxos::{Entry, Time, Value};
use storage::machine::{Command, LogCommand};

/// The shortest time between two batches, and so the longest delay of an entry.
const INTERVAL: Duration = Duration::from_millis(5);

/// Entries are delayed only after this many have followed each other within [`MAX_PAUSE`].
const MIN_SEQUENCE: u32 = 128;
const MAX_PAUSE: Duration = Duration::from_millis(20);

/// A batch with this many entries or bytes is not delayed.
const MAX_ENTRIES: usize = 16;
const MAX_BYTES: usize = 16 << 10;

/// The entries that the applier has not received yet.
#[derive(Default)]
pub(super) struct ApplyBatch {
    entries: Vec<Entry>,
    bytes: usize,
    /// How many of `entries` are known to write only keys.
    checked: usize,
    /// The number of entries since the last pause.
    sequence: u32,
    taken_at: Time,
}

impl ApplyBatch {
    pub(super) fn push(&mut self, entry: Entry) {
        self.bytes += entry.value.size();
        self.sequence = self.sequence.saturating_add(1);
        self.entries.push(entry);
    }

    /// Returns when the entries are due at the latest, or `None` if there are none.
    pub(super) fn deadline(&self) -> Option<Time> {
        (!self.entries.is_empty()).then(|| self.taken_at + INTERVAL)
    }

    /// Returns the entries, unless they can wait. `is_awaited` returns whether a client may be waiting for them.
    pub(super) fn take_due(&mut self, now: Time, is_awaited: impl FnOnce() -> bool) -> Option<Vec<Entry>> {
        let deadline = self.deadline()?;

        // The cheap conditions come first: `is_awaited` takes locks, and the last one decodes commands.
        let can_wait = now < deadline
            && self.sequence > MIN_SEQUENCE
            && self.entries.len() < MAX_ENTRIES
            && self.bytes < MAX_BYTES
            && !is_awaited()
            && self.entries[self.checked..].iter().all(writes_only_keys);
        if can_wait {
            self.checked = self.entries.len();
            return None;
        }

        if now.since(self.taken_at) > MAX_PAUSE {
            self.sequence = 0;
        }
        self.bytes = 0;
        self.checked = 0;
        self.taken_at = now;
        Some(std::mem::take(&mut self.entries))
    }
}

fn writes_only_keys(entry: &Entry) -> bool {
    let Value::Commands(batch) = &entry.value else {
        return false;
    };
    batch.iter().all(|command| {
        matches!(
            LogCommand::decode(&command.payload),
            Ok(LogCommand::Store(
                Command::Put(_) | Command::DeleteRange(_) | Command::Txn(_)
            ))
        )
    })
}

#[cfg(test)]
mod tests {
    use paxos::{Batch, CommandId, Slot};
    use quorum::NodeId;
    use storage::machine::{Compact, Put};

    use super::*;

    fn entry(command: &Command) -> Entry {
        let id = CommandId {
            origin: NodeId(1),
            boot: 1,
            sequence: 1,
        };
        let payload = command.encode();
        Entry {
            slot: Slot(1),
            value: Value::Commands(Batch::pack(&[paxos::Command { id, payload }])),
        }
    }

    fn put(bytes: usize) -> Command {
        Command::Put(Put {
            value: vec![0; bytes].into(),
            ..Put::default()
        })
    }

    /// Adds an entry, and returns the number of entries that are due.
    fn add(batch: &mut ApplyBatch, command: &Command, after: Duration, is_awaited: bool) -> usize {
        batch.push(entry(command));
        batch
            .take_due(Time::ZERO + after, || is_awaited)
            .map_or(0, |entries| entries.len())
    }

    fn with_one_delayed_entry() -> ApplyBatch {
        let mut batch = ApplyBatch::default();
        for count in 0..=MIN_SEQUENCE {
            assert_eq!(
                add(&mut batch, &put(1), Duration::ZERO, false),
                usize::from(count < MIN_SEQUENCE)
            );
        }
        assert_eq!(batch.deadline(), Some(Time::ZERO + INTERVAL));
        batch
    }

    #[test]
    fn the_deadline_a_client_a_large_entry_or_another_command_ends_the_delay() {
        for (command, after, is_awaited, due) in [
            (put(1), INTERVAL / 2, false, 0),
            (put(1), INTERVAL, false, 2),
            (put(1), Duration::ZERO, true, 2),
            (put(MAX_BYTES), Duration::ZERO, false, 2),
            (Command::Compact(Compact { revision: 1 }), Duration::ZERO, false, 2),
        ] {
            assert_eq!(add(&mut with_one_delayed_entry(), &command, after, is_awaited), due);
        }
    }

    #[test]
    fn entries_after_a_pause_are_not_delayed() {
        let mut batch = with_one_delayed_entry();
        assert_eq!([(); 2].map(|()| add(&mut batch, &put(1), MAX_PAUSE * 2, false)), [2, 1]);
    }
}
