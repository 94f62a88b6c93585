//! The objects at an archive's previous URL.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::Bucket;
use crate::HistoryId;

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
            renamed: None,
            ..bucket
        })
    }

    /// H16: looks for the objects of the directory `own` in the directory `stored` at the previous URL.
    pub(crate) fn with_previous_directory(self, own: &HistoryId, stored: &HistoryId) -> Bucket {
        let Some(mut previous) = self.previous.as_ref().map(|previous| previous.bucket.clone()) else {
            return self;
        };
        previous.renamed = Some(Arc::new((own.to_string(), stored.clone())));
        self.with_previous(previous)
    }

    /// Returns that directory, if the object was found at the previous URL.
    pub(crate) fn previous_owner(&self, key: &str) -> Option<&HistoryId> {
        let previous = self.previous.as_ref().filter(|previous| previous.keys().contains(key));
        previous?.bucket.renamed.as_deref().map(|(_, stored)| stored)
    }

    /// Returns the key under which this bucket stores an object.
    pub(super) fn stored_key(&self, key: &str) -> String {
        let rename = |(own, stored): &(String, HistoryId)| Some(format!("{stored}{}", key.strip_prefix(own)?));
        let renamed = self.renamed.as_deref().and_then(rename);
        renamed.unwrap_or_else(|| key.to_owned())
    }

    /// Returns the URL at which an object was listed or read, which may be the previous one.
    pub(crate) fn location_of(&self, key: &str) -> String {
        let previous = self.previous.as_ref().filter(|previous| previous.keys().contains(key));
        previous.map_or(self, |previous| &previous.bucket).url_of(key)
    }
}
