//! Decides whether an object is older than `backup.keep`, without trusting a single wall clock (H3).
//!
//! The monotonic clock is enough for an object that this process has written, or has known for that long. Otherwise the
//! node's wall clock, less its jumps ahead, and the clock of the object store must both say so.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use backup::{History, Timestamp};
use bytes::Bytes;
use engine::steady_clock::ClockReading;
use tokio::time::Instant;

use crate::group::archiver::destination::with_timeout;
use crate::group::archiver::error::ArchiverError;
use crate::group::archiver::mutant::{ArchiverMutant, mutated};
use crate::group::archiver::replica::Replica;
use crate::group::archiver::source::timestamp;

/// Returns the key of the empty object that is written to read the store's clock.
pub(super) fn probe_key(history: &History) -> String {
    format!("{}/clock", history.id())
}

/// What an archiver knows about the ages of bases and of records of purges.
pub(in crate::group::archiver) struct ObjectAges {
    replica: Arc<dyn Replica>,
    started: ClockReading,
    keep: Duration,
    /// When each key was first seen, and whether it was written at that time.
    seen: Mutex<BTreeMap<String, (Instant, bool)>>,
}

impl ObjectAges {
    pub(in crate::group::archiver) fn new(replica: Arc<dyn Replica>, keep: Duration) -> ObjectAges {
        ObjectAges {
            started: replica.clocks(),
            replica,
            keep,
            seen: Mutex::default(),
        }
    }

    pub(in crate::group::archiver) fn record_write(&self, key: String) {
        self.lock().insert(key, (Instant::now(), true));
    }

    /// Records that `keys` are all the objects of `history` whose age matters.
    pub(super) fn record_listing(&self, history: &History, keys: &[String]) {
        let (prefix, mut seen) = (history.id().to_string(), self.lock());
        // A young object may have been written after the listing.
        seen.retain(|key, (at, _)| !key.starts_with(&prefix) || at.elapsed() < self.keep || keys.contains(key));
        for key in keys {
            seen.entry(key.clone()).or_insert((Instant::now(), false));
        }
    }

    /// Returns whether `time` is older than `backup.keep` according to this node alone.
    pub(super) fn seems_expired(&self, time: Timestamp) -> bool {
        let now = self.replica.clocks();
        timestamp(now.wall.min(self.started.project(now))).since(time) >= self.keep
    }

    /// Returns whether the object `key`, which its writer has dated `time`, is certainly older than `backup.keep`.
    pub(super) async fn is_expired(
        &self,
        history: &History,
        key: &str,
        time: Timestamp,
    ) -> Result<bool, ArchiverError> {
        if mutated(ArchiverMutant::WallClockTrusted) {
            return Ok(timestamp(self.replica.clocks().wall).since(time) >= self.keep);
        }
        let seen = self.lock().get(key).copied();
        match seen {
            Some((at, _)) if at.elapsed() >= self.keep => return Ok(true),
            Some((_, false)) if self.seems_expired(time) => {}
            _ => return Ok(false),
        }
        // A store reveals its clock only in the time of an object. Some buckets refuse to overwrite one.
        let (bucket, probe) = (history.bucket(), probe_key(history));
        with_timeout(0, bucket.delete(&probe)).await?;
        with_timeout(0, bucket.put(&probe, Bytes::new())).await?;
        let now = with_timeout(0, bucket.modified(&probe)).await?;
        Ok(now.since(with_timeout(0, bucket.modified(key)).await?) >= self.keep)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, (Instant, bool)>> {
        // No code under this lock can leave the data inconsistent.
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
