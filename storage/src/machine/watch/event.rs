//! A change of one key, as watches receive it.

use std::sync::Arc;

use super::memory::MemoryCharge;
use crate::machine::reply::KeyValue;
use crate::memory::MemoryAccount;

/// An estimate of the memory that an event needs besides its key and values.
const EVENT_OVERHEAD_BYTES: usize = 352;

/// A change of one key, shared by all watches that receive it.
#[derive(Debug)]
pub struct WatchEvent {
    /// The key after the change. For a deleted key, only `key` and `mod_revision` are set.
    pub kv: KeyValue,
    /// Whether the key was deleted.
    pub deleted: bool,
    /// The key before the change, if a watch has asked for it.
    previous: Option<KeyValue>,
    charge: MemoryCharge,
}

impl WatchEvent {
    /// Creates an event, which counts against `account` until it is dropped.
    pub(super) fn new(
        kv: KeyValue,
        deleted: bool,
        previous: Option<KeyValue>,
        account: &Arc<MemoryAccount>,
    ) -> WatchEvent {
        let values = kv.value.len() + previous.as_ref().map_or(0, |previous| previous.value.len());
        WatchEvent {
            charge: MemoryCharge::new(account, kv.key.len() + values + EVENT_OVERHEAD_BYTES),
            kv,
            deleted,
            previous,
        }
    }

    /// Returns the revision of the change.
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.kv.mod_revision
    }

    /// Returns the key before the change: `None` if the change has created it, or if the previous version is compacted.
    #[must_use]
    pub fn previous(&self) -> Option<&KeyValue> {
        self.previous.as_ref()
    }

    /// Returns the approximate size in memory, with the previous version.
    #[must_use]
    pub fn size(&self) -> usize {
        self.charge.bytes()
    }
}

/// A list of events in revision order. A revision is never split between two lists.
#[derive(Debug)]
pub struct EventBatch {
    /// The events; at least one.
    pub list: Vec<Arc<WatchEvent>>,
    /// The approximate size of the events in memory, in bytes.
    pub size: usize,
}

impl EventBatch {
    pub(super) fn new(list: Vec<Arc<WatchEvent>>) -> EventBatch {
        let size = list.iter().map(|event| event.size()).sum();
        EventBatch { list, size }
    }

    /// Returns the revision of the first event.
    pub(super) fn first(&self) -> i64 {
        self.list.first().map_or(0, |event| event.revision())
    }
}
