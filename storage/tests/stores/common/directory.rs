//! Helpers that open, fill and copy a node's data directory.

use std::fs;
use std::io::ErrorKind;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::mpsc::Receiver;

use paxos::{Batch, Command as Logged, CommandId, Entry, Record, Slot, Value};
use prometheus::Registry;
use quorum::NodeId;
use storage::machine::{Command, Put};
use storage::{Store, StoreError, StoreSettings};

use super::{JournalEvent, await_write, hooks, identity, write};

/// Opens a store, and returns it with the events of its journal.
pub(crate) fn open(dir: &Path, settings: StoreSettings) -> Result<(Store, Receiver<JournalEvent>), StoreError> {
    let (hooks, events) = hooks();
    Store::start(dir, &identity(), settings, hooks, &Registry::new()).map(|store| (store, events))
}

/// Returns a log entry with one command.
pub(crate) fn entry_with(slot: u64, command: &Command) -> Entry {
    let id = CommandId {
        origin: NodeId(1),
        boot: 1,
        sequence: slot,
    };
    let payload = command.encode();
    Entry {
        slot: Slot(slot),
        value: Value::Commands(Batch::pack(&[Logged { id, payload }])),
    }
}

/// Returns a log entry that puts one key.
pub(crate) fn entry_of(slot: u64, key: String, value: impl Into<Vec<u8>>) -> Entry {
    let put = Put {
        key: key.into(),
        value: value.into().into(),
        ..Put::default()
    };
    entry_with(slot, &Command::Put(put))
}

/// Returns a log entry that puts one of ten keys, selected by the slot number.
pub(crate) fn entry(slot: u64) -> Entry {
    entry_of(slot, format!("key {}", slot % 10), slot.to_string().repeat(20))
}

/// Writes these slots to the journal as chosen, and applies them.
pub(crate) fn run(store: &mut Store, events: &Receiver<JournalEvent>, slots: RangeInclusive<u64>) {
    for slot in slots {
        let Entry { value, .. } = entry(slot);
        let learned = Record::Learned {
            slot: Slot(slot),
            value,
        };
        let records = vec![learned, Record::Chosen(Slot(slot))];
        store.journal.append(vec![write(slot, records)]).expect("a short queue");
        await_write(events, slot);
        apply(store, slot);
    }
}

/// Applies one slot.
pub(crate) fn apply(store: &mut Store, slot: u64) {
    store
        .machine
        .apply_entries(&[entry(slot)], |_| false, |_, _| {})
        .expect("a healthy disk");
}

/// Copies a directory recursively, as a crash would leave it. The store may be open, and may delete obsolete files
/// during the copy.
pub(crate) fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a directory");
    for file in fs::read_dir(from).expect("the directory") {
        let file = file.expect("a file");
        let target = to.join(file.file_name());
        if file.file_type().expect("a type").is_dir() {
            copy(&file.path(), &target);
        } else {
            match fs::copy(file.path(), target) {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                copied => drop(copied.expect("a copy")),
            }
        }
    }
}
