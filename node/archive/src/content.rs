//! Tells an object that cannot be read from a store that cannot be read (H9).

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;

use crate::{BucketError, BucketErrorKind, History, Timestamp};

/// While all reads fail, at most one probe is written in this period.
const PROBE_PERIOD_MILLIS: i64 = 600_000;
/// A server error is usually transient. It concerns the object if this many reads of a probe succeed between failures.
const SERVER_ERROR_PROBES: u32 = 8;
/// The same for a read that stalls.
const STALL_PROBES: u32 = 3;
/// How long such an object is not read again.
const STALL_PAUSE: Duration = Duration::from_secs(3600);
/// The same for a file, each of whose stalled reads keeps a thread.
const FILE_STALL_PAUSE: Duration = Duration::from_secs(30 * 24 * 3600);

/// The result of reading an object from a store that works.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// The bytes that were asked for.
    Readable(Bytes),
    /// The object does not exist.
    Missing,
    /// The object must be retrieved from cold storage first.
    Cold,
    /// The store refuses this object, for example because its encryption key is disabled or its disk has a bad sector.
    Refused,
}

impl History {
    /// Reads an object or a part of it, for an uploader. Fails unless a problem concerns only existing objects, so that
    /// a new one would solve it.
    pub async fn read_content(&self, key: &str, range: Option<Range<u64>>) -> Result<Content, BucketError> {
        let (stalled, mut probes) = (&self.bucket().stalled, 0);
        if stalled.is_paused(key) {
            return Ok(Content::Refused);
        }
        loop {
            let error = match self.bucket().read(key, range.clone()).await {
                Ok(bytes) => {
                    stalled.forget(key);
                    return Ok(Content::Readable(bytes));
                }
                Err(error) => error,
            };
            let is_stall = error.stalled_url().is_some();
            let needed = match error.kind {
                BucketErrorKind::NotFound => return Ok(Content::Missing),
                BucketErrorKind::ColdStorage => return Ok(Content::Cold),
                BucketErrorKind::Denied | BucketErrorKind::Other => 1,
                BucketErrorKind::ServerError => SERVER_ERROR_PROBES,
                // The first stall is reported at once, because an outage is the more likely cause.
                _ if is_stall && stalled.record(key, Duration::ZERO) => STALL_PROBES,
                _ => return Err(error),
            };
            if probes >= needed {
                if is_stall {
                    let is_file = self.bucket().url().is_local();
                    stalled.record(key, if is_file { FILE_STALL_PAUSE } else { STALL_PAUSE });
                }
                return Ok(Content::Refused);
            }
            self.read_new_object().await.map_err(|_| error)?;
            probes += 1;
        }
    }

    /// Returns whether an object that is not empty exists, but cannot be read. Its metadata does not show that.
    pub async fn is_unreadable(&self, key: &str) -> Result<bool, BucketError> {
        Ok(matches!(
            self.read_content(key, Some(0..1)).await?,
            Content::Cold | Content::Refused
        ))
    }

    async fn read_new_object(&self) -> Result<Bytes, BucketError> {
        let now = Timestamp::now().0;
        let key = self.probe_key(paxos::Slot::ZERO, Timestamp(now - now % PROBE_PERIOD_MILLIS));
        self.bucket().create(&key, Bytes::from_static(b"\n")).await?;
        self.bucket().get(&key).await
    }
}
