//! The administrators' changes that this node has announced to its peers. See [`control::change_lock`].

use std::collections::BTreeSet;
use std::sync::Arc;

use control::change_lock::{Announcement, LockHistory};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// What a node tells its peers about its changes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct LockReport {
    /// The changes that hold the lock or wait for it.
    pub(crate) announced: BTreeSet<Announcement>,
    pub(crate) history: LockHistory,
}

/// The announcements of the requests that this node is handling. Clones share the same data.
#[derive(Clone, Default)]
pub(crate) struct Announcements(Arc<Mutex<LockReport>>);

/// Withdraws an announcement when it is dropped.
pub(crate) struct AnnouncementGuard(Announcements, Announcement);

impl Announcements {
    pub(crate) fn report(&self) -> LockReport {
        self.0.lock().clone()
    }

    pub(crate) fn record_acquired(&self, announcement: &Announcement) {
        self.0.lock().history.record(announcement.clone());
    }

    pub(crate) fn add(&self, announcement: &Announcement) -> AnnouncementGuard {
        self.0.lock().announced.insert(announcement.clone());
        AnnouncementGuard(self.clone(), announcement.clone())
    }
}

impl Drop for AnnouncementGuard {
    fn drop(&mut self) {
        self.0.0.lock().announced.remove(&self.1);
    }
}
