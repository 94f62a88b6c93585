//! The objects at an archive's previous URL.

use std::collections::BTreeSet;

use parking_lot::{Mutex, MutexGuard};

use super::Bucket;

pub(super) struct PreviousBucket {
    pub(super) bucket: Bucket,
    /// The keys that a listing or a read has found only here.
    keys: Mutex<BTreeSet<String>>,
}

impl PreviousBucket {
    pub(super) fn new(bucket: Bucket) -> PreviousBucket {
        PreviousBucket {
            bucket,
            keys: Mutex::default(),
        }
    }

    pub(super) fn keys(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.keys.lock()
    }
}

impl Bucket {
    /// Returns the objects at the previous URL alone.
    pub(crate) fn only_previous(&self) -> Option<Bucket> {
        let bucket = self.previous.as_ref()?.bucket.clone();
        Some(Bucket {
            identities: self.identities.clone(),
            ..bucket
        })
    }

    /// Returns the URL at which an object was listed or read, which may be the previous one.
    pub(crate) fn location_of(&self, key: &str) -> String {
        let previous = self.previous.as_ref().filter(|previous| previous.keys().contains(key));
        previous.map_or(self, |previous| &previous.bucket).url_of(key)
    }
}
