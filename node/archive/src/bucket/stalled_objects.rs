//! Remembers the objects whose reads have stalled, because each further attempt takes a whole timeout (H9).

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

const MAX_OBJECTS: usize = 1024;

/// The keys, each with the time until which its object counts as unreadable.
#[derive(Default)]
pub(crate) struct StalledObjects(Mutex<BTreeMap<String, Instant>>);

impl StalledObjects {
    /// Records a stall, after which the object is not read for `pause`. Returns whether its previous read stalled too.
    pub(crate) fn record(&self, key: &str, pause: Duration) -> bool {
        let mut objects = self.0.lock();
        if objects.len() >= MAX_OBJECTS && !objects.contains_key(key) {
            objects.pop_first();
        }
        objects.insert(key.to_owned(), Instant::now() + pause).is_some()
    }

    pub(crate) fn is_paused(&self, key: &str) -> bool {
        self.0.lock().get(key).is_some_and(|until| Instant::now() < *until)
    }

    /// Forgets an object that was read or replaced.
    pub(crate) fn forget(&self, key: &str) {
        self.0.lock().remove(key);
    }
}
