//! Reads the archive back at a limited rate, and marks the objects whose content has changed (H6).

use std::sync::Arc;

use archive::{BucketErrorKind, Damage, FormatError, History, Point, Segment, SegmentName, StoredObject, Timeline};
use backup::encryption::is_encrypted;
use backup::{DecodeError, Decoder};
use bytes::Bytes;
use paxos::Slot;
use status::Role;
use tracing::warn;

use super::destination::{Destination, with_timeout};
use super::error::ArchiverError;
use super::source::LogSource;

/// The bytes that are read for each check, on average. A base is read in ranges of this size.
const BYTES_PER_CHECK: u32 = 1 << 20;
/// A smaller read counts as this many bytes, which limits the number of requests.
const MIN_READ_BYTES: u64 = 32 << 10;
/// A pass reads as many bytes of older objects as the newest state has, but at least this many.
const MIN_OLDER_BYTES: u64 = 4 << 20;

#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ObjectName {
    Segment(SegmentName),
    Base(Point),
}

/// A base or a segment. The order is that of the log.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ScrubObject {
    last_slot: Slot,
    name: ObjectName,
    bytes: u64,
    /// Whether the object counts as damaged. It is read all the same, because it may have been repaired.
    is_damaged: bool,
}

/// Returns the objects of a listing, newest first.
pub(super) fn list_objects(intact: &Timeline, damage: &Damage) -> Vec<ScrubObject> {
    let mut objects = Vec::new();
    for (timeline, is_damaged) in [(intact, false), (&damage.objects, true)] {
        let bases = timeline
            .bases
            .iter()
            .map(|&StoredObject { name, bytes }| (name.slot, ObjectName::Base(name), bytes));
        let segments = timeline
            .segments
            .iter()
            .map(|&StoredObject { name, bytes }| (name.last, ObjectName::Segment(name), bytes));
        objects.extend(bases.chain(segments).map(|(last_slot, name, bytes)| ScrubObject {
            last_slot,
            name,
            bytes,
            is_damaged,
        }));
    }
    objects.sort_unstable_by(|a, b| b.cmp(a));
    objects
}

/// The objects of one pass: all that the newest state needs, and a part of the older ones.
pub(super) struct ScrubPass {
    newest: Vec<ScrubObject>,
    older: Vec<ScrubObject>,
}

impl ScrubPass {
    /// Selects from the result of [`list_objects`]. `cursor` is the older object with which a pass continues.
    pub(super) fn plan(objects: &[ScrubObject], cursor: &mut Option<ScrubObject>) -> ScrubPass {
        let cost = |object: &ScrubObject| object.bytes.max(MIN_READ_BYTES);
        let is_usable_base = |object: &ScrubObject| matches!(object.name, ObjectName::Base(_)) && !object.is_damaged;
        let (newest, rest) = objects.split_at(objects.iter().position(is_usable_base).map_or(0, |base| base + 1));
        let mut budget = newest.iter().map(cost).sum::<u64>().max(MIN_OLDER_BYTES);
        let start = rest.partition_point(|object| cursor.is_some_and(|cursor| *object > cursor));
        let (mut rest, mut older) = (rest[start..].iter(), Vec::new());
        while budget > 0
            && let Some(object) = rest.next()
        {
            budget = budget.saturating_sub(cost(object));
            older.push(*object);
        }
        *cursor = rest.next().copied();
        let newest = newest.iter().rev().copied().collect();
        ScrubPass { newest, older }
    }
}

/// Reads the objects of one history.
pub(super) struct Scrubber {
    pub(super) source: LogSource,
    pub(super) destination: Arc<Destination>,
    pub(super) history: History,
}

impl Scrubber {
    /// Returns whether it has changed a marker. Damage to the newest state ends the pass, so that the repair begins.
    pub(super) async fn run(&self, pass: ScrubPass) -> bool {
        let mut has_changed = false;
        for (index, object) in pass.newest.iter().chain(&pass.older).enumerate() {
            match self.update_marker(*object).await {
                Ok(true) if index < pass.newest.len() => return true,
                Ok(is_changed) => has_changed |= is_changed,
                Err(ArchiverError::Interrupted) => break,
                // The next listing tells whether a missing object has expired.
                Err(ArchiverError::Bucket(error))
                    if matches!(error.kind, BucketErrorKind::NotFound | BucketErrorKind::ColdStorage) => {}
                Err(error) => {
                    warn!(%error, "failed to read back an object of the archive");
                    self.source.count_error("scrub");
                    tokio::time::sleep(self.destination.settings.interval).await;
                }
            }
        }
        has_changed
    }

    /// Reads an object, and returns whether that has changed its marker.
    async fn update_marker(&self, object: ScrubObject) -> Result<bool, ArchiverError> {
        let (history, bucket) = (&self.history, self.history.bucket());
        let (key, is_intact) = match object.name {
            ObjectName::Base(name) => (history.base_key(name), self.check_base(name, object.bytes).await?),
            ObjectName::Segment(name) => (history.segment_key(name), self.check_segment(name, object.bytes).await?),
        };
        let marker = Damage::marker_key(history, &key);
        match (is_intact, object.is_damaged) {
            (Some(false), false) => {
                warn!(object = key, "an object of the archive is damaged");
                with_timeout(0, bucket.create(&marker, Bytes::new())).await?;
            }
            (Some(true), true) => with_timeout(0, bucket.delete(&marker)).await?,
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Returns whether a segment is intact, or `None` if this build cannot tell.
    async fn check_segment(&self, name: SegmentName, size: u64) -> Result<Option<bool>, ArchiverError> {
        self.wait_for_budget(size).await?;
        let _permit = self.destination.limits.scrubs.acquire().await;
        let (history, key) = (&self.history, self.history.segment_key(name));
        let bytes = with_timeout(usize::try_from(size).unwrap_or(usize::MAX), history.bucket().get(&key)).await?;
        if is_encrypted(&bytes) {
            return with_timeout(0, history.matches_checksum(&key, crc32c::crc32c(&bytes))).await;
        }
        Ok(match Segment::decode(history.id(), name, &bytes) {
            Err(FormatError::Newer(_)) => None,
            decoded => Some(decoded.is_ok()),
        })
    }

    /// Returns whether a base is intact, or `None` if this build cannot tell.
    async fn check_base(&self, name: Point, size: u64) -> Result<Option<bool>, ArchiverError> {
        let (history, key) = (&self.history, self.history.base_key(name));
        let (mut decoder, mut checksum) = (Decoder::default(), None);
        for start in (0..size).step_by(BYTES_PER_CHECK as usize) {
            let end = size.min(start + u64::from(BYTES_PER_CHECK));
            self.wait_for_budget(end - start).await?;
            let _permit = self.destination.limits.scrubs.acquire().await;
            let bytes = with_timeout(BYTES_PER_CHECK as usize, history.bucket().get_range(&key, start..end)).await?;
            if checksum.is_some() || (start == 0 && is_encrypted(&bytes)) {
                checksum = Some(crc32c::crc32c_append(checksum.unwrap_or(0), &bytes));
                continue;
            }
            match decoder.feed(&bytes, &mut |_| Ok(()), &mut |_, _| Ok(())) {
                Ok(()) => {}
                Err(DecodeError::UnsupportedVersion { found }) if found.is_ascii_digit() => return Ok(None),
                Err(_) => return Ok(Some(false)),
            }
        }
        match checksum {
            Some(checksum) => with_timeout(0, history.matches_checksum(&key, checksum)).await,
            None => Ok(Some(decoder.finish().is_ok())),
        }
    }

    /// Waits until `bytes` more may be read. Fails if this node no longer leads.
    async fn wait_for_budget(&self, bytes: u64) -> Result<(), ArchiverError> {
        let bytes = u32::try_from(bytes.max(MIN_READ_BYTES)).unwrap_or(u32::MAX);
        tokio::time::sleep(self.destination.check_interval().saturating_mul(bytes) / BYTES_PER_CHECK).await;
        if self.source.replica.status().role != Role::Leader {
            return Err(ArchiverError::Interrupted);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use archive::Timestamp;

    use super::*;

    #[test]
    fn each_pass_has_the_newest_state_and_the_older_objects_take_turns() {
        let base = |slot| ScrubObject {
            last_slot: Slot(slot),
            name: ObjectName::Base(Point {
                slot: Slot(slot),
                revision: 1,
                time: Timestamp(0),
            }),
            bytes: MIN_OLDER_BYTES / 2,
            is_damaged: false,
        };
        let (objects, mut cursor) = ([4, 3, 2, 1].map(base), None);
        for older in [&objects[1..3], &objects[3..], &objects[1..3]] {
            let pass = ScrubPass::plan(&objects, &mut cursor);
            assert_eq!((&pass.newest[..], &pass.older[..]), (&objects[..1], older));
        }
    }
}
