//! Small objects that describe the bases and segments of a history.

use std::ops::RangeInclusive;

use bytes::Bytes;
use paxos::Slot;

use crate::{BucketError, Content, History, Timestamp};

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
        format!("{}/chain/forked", self.directory())
    }

    /// Records that a recovery with possible loss has left the history with this cluster ID, and continues here.
    pub async fn record_replacement_of(&self, cluster_id: u64) -> Result<(), BucketError> {
        self.bucket()
            .create(&self.replacement_key(cluster_id), Bytes::new())
            .await
            .map(drop)
    }

    /// Returns whether [`History::record_replacement_of`] was called for this cluster ID.
    pub(crate) async fn has_replaced(&self, cluster_id: u64) -> Result<bool, BucketError> {
        Ok(self.bucket().size(&self.replacement_key(cluster_id)).await?.is_some())
    }

    fn replacement_key(&self, cluster_id: u64) -> String {
        format!("{}/replaces-{cluster_id:016x}", self.chain_directory())
    }

    /// Records that the objects up to `end` may belong to another history, so that nobody fills the gap after them.
    pub async fn record_unproven_end(&self, end: Slot) -> Result<(), BucketError> {
        self.bucket()
            .create(&self.unproven_key(end), Bytes::new())
            .await
            .map(drop)
    }

    /// Returns whether [`History::record_unproven_end`] was called for this slot.
    pub async fn is_unproven_end(&self, end: Slot) -> Result<bool, BucketError> {
        Ok(self.bucket().size(&self.unproven_key(end)).await?.is_some())
    }

    fn unproven_key(&self, end: Slot) -> String {
        format!("{}/sizes/{:020}.unproven", self.directory(), end.0)
    }

    /// Records that the entries between `after` and the next base are to be uploaded, because the URL has changed.
    pub async fn record_backfill(&self, after: Slot) -> Result<(), BucketError> {
        self.bucket()
            .create(&self.backfill_key(after), Bytes::new())
            .await
            .map(drop)
    }

    /// Lists the slots for which [`History::record_backfill`] was called.
    pub async fn list_backfills(&self) -> Result<Vec<Slot>, BucketError> {
        let parse = |name: &str| name.strip_suffix(".backfill")?.parse().ok().map(Slot);
        let records = self
            .bucket()
            .list(&format!("{}/bases", self.directory()), "", parse)
            .await?;
        Ok(records.into_iter().map(|record| record.name).collect())
    }

    /// Returns the key of such a record.
    #[must_use]
    pub fn backfill_key(&self, after: Slot) -> String {
        format!("{}/bases/{:020}.backfill", self.directory(), after.0)
    }

    /// Reads the store's clock, which it reveals only in the time of an object. The caller's `slot` and `time` give each
    /// probe a new name, because some buckets refuse to overwrite or delete a young object.
    pub async fn read_store_clock(&self, slot: Slot, time: Timestamp) -> Result<Timestamp, BucketError> {
        let key = self.probe_key(slot, time);
        self.bucket().create(&key, Bytes::new()).await?;
        self.bucket().modified(&key).await
    }

    pub(crate) fn probe_key(&self, slot: Slot, time: Timestamp) -> String {
        format!("{}/clocks/{:020}-{}.probe", self.directory(), slot.0, time.0)
    }

    /// Records that the times of `slots` are from a clock that other clocks contradict.
    pub async fn record_clock_skew(&self, slots: RangeInclusive<Slot>) -> Result<(), BucketError> {
        let key = format!(
            "{}/clocks/{:020}-{:020}.skew",
            self.directory(),
            slots.end().0,
            slots.start().0
        );
        self.bucket().create(&key, Bytes::new()).await.map(drop)
    }

    /// Returns whether [`History::record_clock_skew`] was called for any of `slots`.
    pub(crate) async fn has_clock_skew(&self, slots: RangeInclusive<Slot>) -> Result<bool, BucketError> {
        let parse_first = |name: &str| name.strip_suffix(".skew")?.split_once('-')?.1.parse().ok().map(Slot);
        let (directory, offset) = (
            format!("{}/clocks", self.directory()),
            format!("{:020}", slots.start().0),
        );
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

    /// Returns whether `checksum` was recorded for the object `key`, or `None` if there is no readable record.
    pub async fn matches_checksum(&self, key: &str, checksum: u32) -> Result<Option<bool>, BucketError> {
        let (record, text) = (self.checksum_key(key), format!("{checksum:08x}"));
        match self.read_content(&record, None).await? {
            Content::Readable(first) if first == text => Ok(Some(true)),
            Content::Readable(_) => Ok(Some(self.bucket().size(&format!("{record}-{text}")).await?.is_some())),
            Content::Missing | Content::Cold | Content::Refused => Ok(None),
        }
    }

    pub(crate) fn checksum_key(&self, key: &str) -> String {
        let name = key.rsplit('/').next().unwrap_or(key);
        format!("{}/checksums/{name}.crc", self.directory())
    }
}
