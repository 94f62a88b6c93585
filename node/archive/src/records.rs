//! Small objects that describe the bases and segments of a history.

use std::ops::RangeInclusive;

use bytes::Bytes;
use paxos::Slot;

use crate::{BucketError, BucketErrorKind, History};

impl History {
    /// Returns whether two clusters with copies of the same disks have tried to extend this history.
    pub async fn is_forked(&self) -> Result<bool, BucketError> {
        Ok(self.bucket().size(&self.fork_key()).await?.is_some())
    }

    /// Makes [`History::is_forked`] true.
    pub async fn record_fork(&self) -> Result<(), BucketError> {
        self.bucket().create(&self.fork_key(), Bytes::new()).await.map(drop)
    }

    fn fork_key(&self) -> String {
        format!("{}/chain/forked", self.id())
    }

    /// Records that the times of `slots` are from a clock that other clocks contradict.
    pub async fn record_clock_skew(&self, slots: RangeInclusive<Slot>) -> Result<(), BucketError> {
        let key = format!(
            "{}/clocks/{:020}-{:020}.skew",
            self.id(),
            slots.end().0,
            slots.start().0
        );
        self.bucket().create(&key, Bytes::new()).await.map(drop)
    }

    /// Returns whether [`History::record_clock_skew`] was called for any of `slots`.
    pub(crate) async fn has_clock_skew(&self, slots: RangeInclusive<Slot>) -> Result<bool, BucketError> {
        let parse_first = |name: &str| name.strip_suffix(".skew")?.split_once('-')?.1.parse().ok().map(Slot);
        let (directory, offset) = (format!("{}/clocks", self.id()), format!("{:020}", slots.start().0));
        let records = self.bucket().list(&directory, &offset, parse_first).await?;
        Ok(records.iter().any(|record| record.name <= *slots.end()))
    }

    /// Records the CRC-32C of the encrypted object `key` before it is written. Nodes cannot read the checksums inside.
    pub async fn record_checksum(&self, key: &str, checksum: u32) -> Result<(), BucketError> {
        let (record, text) = (self.checksum_key(key), format!("{checksum:08x}"));
        if !self.bucket().create(&record, text.clone().into()).await? {
            // Each attempt has another ciphertext, and any of them may reach the store last.
            self.bucket().create(&format!("{record}-{text}"), Bytes::new()).await?;
        }
        Ok(())
    }

    /// Returns whether `checksum` was recorded for the object `key`, or `None` if none was.
    pub async fn matches_checksum(&self, key: &str, checksum: u32) -> Result<Option<bool>, BucketError> {
        let (record, text) = (self.checksum_key(key), format!("{checksum:08x}"));
        match self.bucket().get(&record).await {
            Ok(first) if first == text => Ok(Some(true)),
            Ok(_) => Ok(Some(self.bucket().size(&format!("{record}-{text}")).await?.is_some())),
            Err(error) if error.kind == BucketErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn checksum_key(&self, key: &str) -> String {
        let name = key.rsplit('/').next().unwrap_or(key);
        format!("{}/checksums/{name}.crc", self.id())
    }
}
