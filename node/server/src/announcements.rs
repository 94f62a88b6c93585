//! The administrators' changes that this node has announced to its peers. See [`control::change_lock`].

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use control::change_lock::Announcement;

/// The announcements of the requests that this node is handling. Clones share the same data.
#[derive(Clone, Default)]
pub(crate) struct Announcements(Arc<Mutex<BTreeSet<Announcement>>>);

/// Withdraws an announcement when it is dropped.
pub(crate) struct AnnouncementGuard(Announcements, Announcement);

impl Announcements {
    pub(crate) fn list(&self) -> Vec<Announcement> {
        self.lock().iter().cloned().collect()
    }

    pub(crate) fn add(&self, announcement: &Announcement) -> AnnouncementGuard {
        self.lock().insert(announcement.clone());
        AnnouncementGuard(self.clone(), announcement.clone())
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<Announcement>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for AnnouncementGuard {
    fn drop(&mut self) {
        self.0.lock().remove(&self.1);
    }
}
