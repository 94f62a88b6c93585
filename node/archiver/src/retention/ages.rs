//! Decides whether an object is older than `backup.keep`, without trusting a single wall clock (H3).
//!
//! The monotonic clock is enough for an object that this process has written, or has known for that long. Otherwise the
//! node's wall clock, less its jumps ahead, and the clock of the object store must both say so.
//!
//! A directory may have the node's own clock, so no wall clock counts there. Instead, leaders store the ages that they have
//! measured, and their successors count on from those.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use archive::{Content, History, Timestamp};
use engine::steady_clock::ClockReading;
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::warn;

use crate::error::ArchiverError;
use crate::mutant::{ArchiverMutant, mutated};
use crate::replica::Replica;
use crate::source::timestamp;

/// Returns the key of the empty object that older releases have left in the archive.
pub(super) fn probe_key(history: &History) -> String {
    format!("{}/clock", history.directory())
}

/// Returns the key of the object in a directory that has the measured age of each key.
pub(super) fn ages_key(history: &History) -> String {
    format!("{}/ages.json", history.directory())
}

/// A lower bound on the age of an object.
#[derive(Copy, Clone)]
struct KnownAge {
    /// The age at the time `at`.
    initial: Duration,
    at: Instant,
    /// Whether this process has written the object.
    is_exact: bool,
}

impl KnownAge {
    fn new(initial: Duration, is_exact: bool) -> KnownAge {
        let at = Instant::now();
        KnownAge { initial, at, is_exact }
    }

    fn current(self) -> Duration {
        self.initial.saturating_add(self.at.elapsed())
    }
}

/// What an archiver knows about the ages of bases and of records of purges.
pub(crate) struct ObjectAges {
    replica: Arc<dyn Replica>,
    started: ClockReading,
    keep: Duration,
    seen: Mutex<BTreeMap<String, KnownAge>>,
}

impl ObjectAges {
    pub(crate) fn new(replica: Arc<dyn Replica>, keep: Duration) -> ObjectAges {
        ObjectAges {
            started: replica.clocks(),
            replica,
            keep,
            seen: Mutex::default(),
        }
    }

    pub(crate) fn record_write(&self, key: String) {
        self.seen.lock().insert(key, KnownAge::new(Duration::ZERO, true));
    }

    /// Records that `keys` are all the objects of `history` whose age matters.
    pub(super) async fn record_listing(&self, history: &History, keys: &[String]) {
        let prefix = history.directory().to_string();
        // A young object may have been written after the listing.
        self.seen
            .lock()
            .retain(|key, age| !key.starts_with(&prefix) || age.current() < self.keep || keys.contains(key));
        for key in keys {
            self.raise(key, Duration::ZERO);
        }
        // A full disk must not prevent the deletions that free it.
        if history.bucket().url().is_local()
            && !keys.is_empty()
            && let Err(error) = self.merge_stored(history, keys).await
        {
            warn!(%error, "failed to store the ages of the archive's objects");
        }
    }

    /// Records that `key` is at least `age` old, and returns its known age.
    fn raise(&self, key: &str, age: Duration) -> Duration {
        let (mut seen, given) = (self.seen.lock(), KnownAge::new(age, false));
        let known = seen.entry(key.to_owned()).or_insert(given);
        if !known.is_exact && known.current() < age {
            *known = given;
        }
        known.current()
    }

    /// Adopts the stored ages, and stores the current ones. A lost or outdated object only delays retention.
    async fn merge_stored(&self, history: &History, keys: &[String]) -> Result<(), ArchiverError> {
        let (bucket, object) = (history.bucket(), ages_key(history));
        let stored: BTreeMap<String, u64> = match history.read_content(&object, None).await? {
            Content::Readable(json) => serde_json::from_slice(&json).unwrap_or_default(),
            _ => BTreeMap::new(),
        };
        let mut current = BTreeMap::new();
        for key in keys {
            let age = Duration::from_secs(stored.get(key).copied().unwrap_or(0));
            current.insert(key.clone(), self.raise(key, age).as_secs());
        }
        let json = serde_json::to_vec(&current).expect("texts and numbers always serialize");
        Ok(bucket.put(&object, json.into()).await?)
    }

    /// Returns whether `time` is older than `backup.keep` according to this node alone.
    pub(super) fn seems_expired(&self, time: Timestamp) -> bool {
        let now = self.replica.clocks();
        timestamp(now.wall.min(self.started.project(now))).since(time) >= self.keep
    }

    /// Returns whether the object `key`, which its writer has dated `time`, is certainly older than `backup.keep`.
    /// `history` is that of this log.
    pub(super) async fn is_expired(
        &self,
        history: &History,
        key: &str,
        time: Timestamp,
    ) -> Result<bool, ArchiverError> {
        if mutated(ArchiverMutant::WallClockTrusted) {
            return Ok(timestamp(self.replica.clocks().wall).since(time) >= self.keep);
        }
        let seen = self.seen.lock().get(key).copied();
        let has_own_clock = !history.bucket().url().is_local() || mutated(ArchiverMutant::DirectoryClockTrusted);
        match seen {
            Some(age) if age.current() >= self.keep => return Ok(true),
            Some(age) if !age.is_exact && has_own_clock && self.seems_expired(time) => {}
            _ => return Ok(false),
        }
        let now = history
            .read_store_clock(self.replica.applied(), timestamp(self.replica.clocks().wall))
            .await?;
        let is_expired = now.since(history.bucket().modified(key).await?) >= self.keep;
        if is_expired {
            // The base that stays needs no further probe.
            self.raise(key, self.keep);
        }
        Ok(is_expired)
    }
}
