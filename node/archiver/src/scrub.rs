//! Reads the archive back at a limited rate, and marks the objects whose content has changed (H6).

use std::sync::Arc;

use archive::{Content, Damage, FormatError, History, Point, Segment, SegmentName, StoredObject, Timeline};
use backup::encryption::is_encrypted;
use backup::{DecodeError, Decoder};
use base::random::Random;
use bytes::Bytes;
use paxos::Slot;
use status::Role;
use tracing::warn;

use super::destination::Destination;
use super::error::ArchiverError;
use super::source::LogSource;

/// The bytes that are read for each check, on average. A base is read in ranges of this size.
const BYTES_PER_CHECK: u32 = 1 << 20;
/// A smaller read counts as this many bytes, which limits the number of requests.
const MIN_READ_BYTES: u64 = 32 << 10;
/// A larger base is read faster, in the time of this size, because a new leader must begin it again.
const MAX_PACED_BASE_BYTES: u64 = 64 << 20;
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

impl ScrubObject {
    /// Returns the bytes that reading the object takes from the budget.
    fn cost(&self) -> u64 {
        self.bytes.max(MIN_READ_BYTES)
    }

    /// Returns the bytes that are read ahead of the budget.
    fn bytes_ahead(&self) -> u64 {
        match self.name {
            ObjectName::Base(_) => self.bytes - self.bytes / base_speedup(self.bytes),
            ObjectName::Segment(_) => 0,
        }
    }
}

/// Returns how many times faster than the average rate a base of this size is read.
fn base_speedup(size: u64) -> u64 {
    let max_speedup = u64::from(BYTES_PER_CHECK) / MIN_READ_BYTES;
    size.div_ceil(MAX_PACED_BASE_BYTES).clamp(1, max_speedup)
}

/// Returns the index of the object that holds a random byte, or 0 if there are no objects.
fn pick_index<'o>(mut objects: impl Iterator<Item = &'o ScrubObject> + Clone, random: &mut Random) -> usize {
    let total: u64 = objects.clone().map(ScrubObject::cost).sum();
    let (offset, mut end) = (random.below(total.max(1)), 0);
    let found = objects.position(|object| {
        end += object.cost();
        end > offset
    });
    found.unwrap_or(0)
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

/// Where the next pass continues.
#[derive(Default)]
pub(super) struct ScrubCursor {
    /// The round of the ballot in which the previous pass was planned.
    ballot_round: Option<u64>,
    next_older: Option<ScrubObject>,
}

/// The objects of one pass: all that the newest state needs, and a part of the older ones.
pub(super) struct ScrubPass {
    newest: Vec<ScrubObject>,
    older: Vec<ScrubObject>,
    /// The index of the object that is read first, counted through both lists.
    first: usize,
}

impl ScrubPass {
    /// Selects from the result of [`list_objects`].
    ///
    /// A new leader does not know how far its predecessor has read, so its first pass starts at a random position.
    /// Otherwise frequent elections would keep the same objects from ever being read.
    pub(super) fn plan(objects: &[ScrubObject], cursor: &mut ScrubCursor, ballot_round: u64) -> ScrubPass {
        let is_new_leader = cursor.ballot_round.replace(ballot_round) != Some(ballot_round);
        let mut random = is_new_leader.then(|| Random::new(ballot_round));
        let is_usable_base = |object: &ScrubObject| matches!(object.name, ObjectName::Base(_)) && !object.is_damaged;
        let (newest, rest) = objects.split_at(objects.iter().position(is_usable_base).map_or(0, |base| base + 1));
        let mut budget = newest.iter().map(ScrubObject::cost).sum::<u64>().max(MIN_OLDER_BYTES);
        let start = match &mut random {
            Some(random) => pick_index(rest.iter(), random),
            None => rest.partition_point(|object| cursor.next_older.is_some_and(|next| *object > next)),
        };
        let (mut rest, mut older) = (rest[start..].iter(), Vec::new());
        while budget > 0
            && let Some(object) = rest.next()
        {
            budget = budget.saturating_sub(object.cost());
            older.push(*object);
        }
        cursor.next_older = rest.next().copied();
        let newest: Vec<_> = newest.iter().rev().copied().collect();
        let first = random.map_or(0, |mut random| pick_index(newest.iter().chain(&older), &mut random));
        ScrubPass { newest, older, first }
    }

    /// Returns the objects in the order of reading, each with whether the newest state needs it.
    fn list_in_order(&self) -> Vec<(ScrubObject, bool)> {
        let newest = self.newest.iter().map(|object| (*object, true));
        let mut all: Vec<_> = newest.chain(self.older.iter().map(|object| (*object, false))).collect();
        all.rotate_left(self.first);
        all
    }
}

/// The result of a pass.
#[derive(Copy, Clone)]
pub(super) enum ScrubOutcome {
    Unchanged,
    /// An object was found to be damaged or repaired.
    MarkerChanged,
    /// This base, which was the newest, or one of its later segments is in cold storage.
    Cold(Point),
}

/// What reading an object has shown.
#[derive(Copy, Clone, PartialEq, Eq)]
enum Condition {
    Intact,
    Damaged,
    /// It gets no marker, because it can be retrieved, and must expire like any other.
    Cold,
    /// This build cannot check it, or it is missing. The next listing tells whether it has expired.
    Unknown,
}

impl Condition {
    fn of_check(is_intact: Option<bool>) -> Condition {
        match is_intact {
            Some(true) => Condition::Intact,
            Some(false) => Condition::Damaged,
            None => Condition::Unknown,
        }
    }

    /// Returns the bytes to check, or else the condition of an object without any.
    fn extract_bytes(content: Content) -> Result<Bytes, Condition> {
        match content {
            Content::Readable(bytes) => Ok(bytes),
            Content::Missing => Err(Condition::Unknown),
            Content::Cold => Err(Condition::Cold),
            Content::Refused => Err(Condition::Damaged),
        }
    }
}

/// Reads the objects of one history.
pub(super) struct Scrubber {
    pub(super) source: LogSource,
    pub(super) destination: Arc<Destination>,
    pub(super) history: History,
}

impl Scrubber {
    /// A problem with the newest state ends the pass, so that the repair begins.
    pub(super) async fn run(&self, pass: ScrubPass) -> ScrubOutcome {
        let (mut outcome, mut bytes_ahead) = (ScrubOutcome::Unchanged, 0);
        for (object, is_newest) in pass.list_in_order() {
            match self.update_marker(object).await {
                Ok((_, true)) if is_newest => return ScrubOutcome::MarkerChanged,
                Ok((_, true)) => outcome = ScrubOutcome::MarkerChanged,
                Ok((Condition::Cold, _)) if is_newest => {
                    if let ObjectName::Base(base) = pass.newest[0].name {
                        return ScrubOutcome::Cold(base);
                    }
                }
                Ok((Condition::Intact | Condition::Damaged, _)) => bytes_ahead += object.bytes_ahead(),
                Ok(_) => {}
                Err(ArchiverError::Interrupted) => return outcome,
                Err(error) => {
                    warn!(%error, "failed to read back an object of the archive");
                    self.source.count_error("scrub");
                    tokio::time::sleep(self.destination.settings.interval).await;
                }
            }
        }
        // This pause restores the average rate.
        while bytes_ahead >= MIN_READ_BYTES && matches!(outcome, ScrubOutcome::Unchanged) {
            let bytes = bytes_ahead.min(BYTES_PER_CHECK.into());
            bytes_ahead -= bytes;
            if self.wait_for_budget(bytes).await.is_err() {
                break;
            }
        }
        outcome
    }

    /// Reads an object, and returns its condition and whether that has changed its marker.
    async fn update_marker(&self, object: ScrubObject) -> Result<(Condition, bool), ArchiverError> {
        let (history, bucket) = (&self.history, self.history.bucket());
        let (key, condition) = match object.name {
            ObjectName::Base(name) => (history.base_key(name), self.check_base(name, object.bytes).await?),
            ObjectName::Segment(name) => (history.segment_key(name), self.check_segment(name, object.bytes).await?),
        };
        let marker = Damage::marker_key(history, &key);
        match (condition, object.is_damaged) {
            (Condition::Damaged, false) => {
                warn!(object = key, "an object of the archive is damaged");
                bucket.create(&marker, Bytes::new()).await?;
            }
            (Condition::Intact, true) => bucket.delete(&marker).await?,
            _ => return Ok((condition, false)),
        }
        Ok((condition, true))
    }

    async fn check_segment(&self, name: SegmentName, size: u64) -> Result<Condition, ArchiverError> {
        self.wait_for_budget(size).await?;
        let _permit = self.destination.limits.scrubs.acquire().await;
        let (history, key) = (&self.history, self.history.segment_key(name));
        let bytes = match Condition::extract_bytes(history.read_content(&key, None).await?) {
            Ok(bytes) => bytes,
            Err(condition) => return Ok(condition),
        };
        if is_encrypted(&bytes) {
            return Ok(Condition::of_check(
                history.matches_checksum(&key, crc32c::crc32c(&bytes)).await?,
            ));
        }
        Ok(match Segment::decode(history.directory(), name, &bytes) {
            Err(FormatError::Newer(_)) => Condition::Unknown,
            Err(_) => Condition::Damaged,
            Ok(_) => Condition::Intact,
        })
    }

    async fn check_base(&self, name: Point, size: u64) -> Result<Condition, ArchiverError> {
        let (history, key) = (&self.history, self.history.base_key(name));
        let (mut decoder, mut checksum) = (Decoder::default(), None);
        for start in (0..size).step_by(BYTES_PER_CHECK as usize) {
            let end = size.min(start + u64::from(BYTES_PER_CHECK));
            self.wait_for_budget((end - start) / base_speedup(size)).await?;
            let _permit = self.destination.limits.scrubs.acquire().await;
            let bytes = match Condition::extract_bytes(history.read_content(&key, Some(start..end)).await?) {
                Ok(bytes) => bytes,
                Err(condition) => return Ok(condition),
            };
            if checksum.is_some() || (start == 0 && is_encrypted(&bytes)) {
                checksum = Some(crc32c::crc32c_append(checksum.unwrap_or(0), &bytes));
                continue;
            }
            match decoder.feed(&bytes, &mut |_| Ok(()), &mut |_, _| Ok(())) {
                Ok(()) => {}
                Err(DecodeError::UnsupportedVersion { found }) if found.is_ascii_digit() => {
                    return Ok(Condition::Unknown);
                }
                Err(_) => return Ok(Condition::Damaged),
            }
        }
        Ok(Condition::of_check(match checksum {
            Some(checksum) => history.matches_checksum(&key, checksum).await?,
            None => Some(decoder.finish().is_ok()),
        }))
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
    use std::collections::BTreeSet;

    use archive::Timestamp;

    use super::*;

    #[test]
    fn a_large_base_takes_the_time_of_a_small_one() {
        let paced = |mebibytes: u64| {
            let bytes = mebibytes << 20;
            (bytes - ScrubObject { bytes, ..base(1) }.bytes_ahead()) >> 20
        };
        assert_eq!([10, 64, 1024, 2048, 8192].map(paced), [10, 64, 64, 64, 256]);
    }

    fn base(slot: u64) -> ScrubObject {
        ScrubObject {
            last_slot: Slot(slot),
            name: ObjectName::Base(Point {
                slot: Slot(slot),
                revision: 1,
                time: Timestamp(0),
            }),
            bytes: MIN_OLDER_BYTES / 2,
            is_damaged: false,
        }
    }

    #[test]
    fn each_pass_has_the_newest_state_and_the_older_objects_take_turns() {
        let objects = [4, 3, 2, 1].map(base);
        let mut cursor = ScrubCursor {
            ballot_round: Some(1),
            next_older: None,
        };
        for older in [&objects[1..3], &objects[3..], &objects[1..3]] {
            let pass = ScrubPass::plan(&objects, &mut cursor, 1);
            assert_eq!(
                (&pass.newest[..], &pass.older[..], pass.first),
                (&objects[..1], older, 0)
            );
        }
    }

    #[test]
    fn leaders_that_read_only_one_object_each_still_cover_the_archive() {
        let mut objects = [8, 7, 6, 5, 4, 3, 2, 1].map(base);
        // The newest state then begins with the second object.
        objects[0].is_damaged = true;
        let mut read = BTreeSet::new();
        for ballot_round in 1..200 {
            let order = ScrubPass::plan(&objects, &mut ScrubCursor::default(), ballot_round).list_in_order();
            assert!(order.contains(&(objects[0], true)) && order.contains(&(objects[1], true)));
            read.insert(order[0].0);
        }
        assert_eq!(read, BTreeSet::from(objects));
        assert_eq!(ScrubPass::plan(&[], &mut ScrubCursor::default(), 1).list_in_order(), []);
    }
}
