//! A change of one key, as watches receive it.

use std::ops::ControlFlow;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use super::feed::FeedChange;
use crate::machine::progress::SharedState;
use crate::machine::record::VersionRecord;
use crate::machine::reply::KeyValue;
use crate::machine::view::{ReadView, ValueRequirement};
use crate::tables::{RowFinder, Tables, TablesError};

/// A change of one key, shared by all watches that receive it.
#[derive(Debug)]
pub struct WatchEvent {
    /// The key after the change. For a deleted key, only `key` and `mod_revision` are set.
    pub kv: KeyValue,
    /// Whether the key was deleted.
    pub deleted: bool,
    /// The key before the change, once a watch has asked for it.
    previous: OnceLock<Option<KeyValue>>,
    /// The encoded event for clients, without and with the previous version.
    encoded: [OnceLock<Bytes>; 2],
}

impl WatchEvent {
    /// Creates the event for a change. Copies the key, because a slice would keep the whole log entry in memory.
    pub(super) fn new(change: FeedChange) -> Result<WatchEvent, TablesError> {
        WatchEvent::read(&change.key, change.revision, change.record.into())
    }

    /// Returns the event of a version in the tables.
    pub(super) fn read(key: &[u8], revision: i64, record: Bytes) -> Result<WatchEvent, TablesError> {
        let mut kv = KeyValue {
            key: Bytes::copy_from_slice(key),
            mod_revision: revision,
            ..KeyValue::default()
        };
        let deleted = match VersionRecord::decode(&record) {
            Some(VersionRecord::Deleted) => true,
            Some(VersionRecord::Put {
                create_revision,
                version,
                lease,
                value,
            }) => {
                (kv.create_revision, kv.version, kv.lease) = (create_revision, version, lease);
                kv.value = record.slice_ref(value);
                false
            }
            None => {
                return Err(TablesError::Damaged {
                    what: format!("the version of \"{}\" in revision {revision}", key.escape_ascii()),
                });
            }
        };
        Ok(WatchEvent {
            kv,
            deleted,
            previous: OnceLock::new(),
            encoded: [OnceLock::new(), OnceLock::new()],
        })
    }

    /// Returns the revision of the change.
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.kv.mod_revision
    }

    /// Returns the key before the change: `None` if the change has created it, or if the previous version is compacted.
    #[must_use]
    pub fn previous(&self) -> Option<&KeyValue> {
        self.previous.get()?.as_ref()
    }

    /// Returns the encoded event. The first call encodes it with `encode`, and later calls reuse the result.
    pub fn encoded(&self, with_previous: bool, encode: impl FnOnce(&WatchEvent, bool) -> Bytes) -> Bytes {
        self.encoded[usize::from(with_previous)]
            .get_or_init(|| encode(self, with_previous))
            .clone()
    }

    /// Returns the approximate size in memory. The key and the value count twice, because the encoded event contains
    /// them again.
    #[must_use]
    pub fn size(&self) -> usize {
        2 * (self.kv.key.len() + self.kv.value.len()) + 256
    }

    /// Reads the previous version, unless it is already known. Versions below `compacted` are ignored, because garbage
    /// collection may have removed them.
    pub(super) fn load_previous<T: Tables>(
        &self,
        shared: &Arc<SharedState<T>>,
        finder: &mut RowFinder<'_>,
        compacted: i64,
    ) -> Result<(), TablesError> {
        if self.previous.get().is_some() {
            return Ok(());
        }
        let mut previous = None;
        let created = !self.deleted && self.kv.version == 1;
        if !created && self.revision() > compacted {
            let before = self.revision() - 1;
            ReadView::new(&shared.tables, None, before).look_up(
                &self.kv.key,
                before,
                ValueRequirement::Needed,
                finder,
                &mut |found| {
                    previous = Some(found.to_key_value(true));
                    ControlFlow::Break(())
                },
            )?;
        }
        // Another thread may have set the same value.
        let _ = self.previous.set(previous);
        Ok(())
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
