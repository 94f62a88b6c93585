//! The names of objects. They carry all that is needed to plan a restore from a listing.

use std::fmt;

use paxos::Slot;

use crate::{Import, Timestamp};

/// Identifies the log of one keyspace. A keyspace or cluster that is created again under the same name has another ID.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HistoryId {
    /// The name of the cluster.
    pub cluster: String,
    /// A random number that the cluster chose when it began to archive.
    pub cluster_id: u64,
    /// The name of the keyspace.
    pub keyspace: String,
    /// The ID of the keyspace's log, as in the header of its backups.
    pub id: u64,
}

impl HistoryId {
    /// Returns the name of a cluster's or keyspace's directory.
    pub(crate) fn directory_name(name: &str, id: u64) -> String {
        format!("{name}-{id:016x}")
    }

    /// Parses the result of [`HistoryId::directory_name`].
    pub(crate) fn parse_directory_name(text: &str) -> Option<(&str, u64)> {
        let (name, id) = text.rsplit_once('-')?;
        let id = u64::from_str_radix(id, 16).ok()?;
        (HistoryId::directory_name(name, id) == text).then_some((name, id))
    }
}

/// Writes the history's directory, relative to the archive.
impl fmt::Display for HistoryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cluster = HistoryId::directory_name(&self.cluster, self.cluster_id);
        write!(f, "{cluster}/{}", HistoryId::directory_name(&self.keyspace, self.id))
    }
}

/// A state of a keyspace, and a time at which a node had that state.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Point {
    /// The last applied slot.
    pub slot: Slot,
    /// The revision after that slot.
    pub revision: i64,
    /// The time on the clock of the node that uploaded it.
    pub time: Timestamp,
}

impl Point {
    pub(crate) fn encode(self) -> String {
        format!("{:020}-{}-{}", self.slot.0, self.revision, self.time.compact())
    }

    fn parse(text: &str) -> Option<Point> {
        let mut parts = text.split('-');
        Some(Point {
            slot: parse_slot(parts.next()?)?,
            revision: parts.next()?.parse().ok()?,
            time: Timestamp::from_compact(parts.next()?)?,
        })
    }

    /// Returns the file name of the base with this state.
    pub(crate) fn base_name(self) -> String {
        format!("{}.snap", self.encode())
    }

    /// Returns the file name of the descriptor that belongs to that base.
    pub(crate) fn descriptor_name(self) -> String {
        format!("{}.descriptor", self.encode())
    }

    /// Parses the result of [`Point::descriptor_name`].
    pub(crate) fn parse_descriptor_name(text: &str) -> Option<Point> {
        Point::parse(text.strip_suffix(".descriptor")?).filter(|point| point.descriptor_name() == text)
    }

    /// Parses the result of [`Point::base_name`].
    pub(crate) fn parse_base_name(text: &str) -> Option<Point> {
        Point::parse(text.strip_suffix(".snap")?).filter(|point| point.base_name() == text)
    }
}

impl Import {
    /// Returns the name of the object that records this stage. It is among the bases, so it needs no request to find.
    pub(crate) fn marker_name(self) -> Option<String> {
        match self {
            Import::None => None,
            Import::Unfinished => Some("importing".to_owned()),
            Import::Finished(point) => Some(format!("{}.imported", point.encode())),
        }
    }

    /// Parses the result of [`Import::marker_name`].
    pub(crate) fn parse_marker_name(text: &str) -> Option<Import> {
        let end = text.strip_suffix(".imported").and_then(Point::parse);
        Some(end.map_or(Import::Unfinished, Import::Finished))
            .filter(|import| import.marker_name().as_deref() == Some(text))
    }
}

/// The name of a segment.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SegmentName {
    /// The first slot.
    pub first: Slot,
    /// The last slot.
    pub last: Slot,
    /// The last mark in the segment, if it has any.
    pub point: Option<Point>,
}

impl SegmentName {
    /// Returns the file name. It begins with the last slot, so that a listing can skip the segments before a base.
    #[must_use]
    pub fn file_name(self) -> String {
        let point = self.point.map(|point| format!("-{}", point.encode()));
        format!(
            "{:020}-{:020}{}.seg",
            self.last.0,
            self.first.0,
            point.unwrap_or_default()
        )
    }

    /// Returns a text that sorts before exactly the names of the segments that end after `slot`.
    pub(crate) fn listing_offset(slot: Slot) -> String {
        format!("{:020}", slot.next().0)
    }

    /// Parses the result of [`SegmentName::file_name`].
    #[must_use]
    pub fn parse(text: &str) -> Option<SegmentName> {
        let mut parts = text.strip_suffix(".seg")?.splitn(3, '-');
        let (last, first) = (parse_slot(parts.next()?)?, parse_slot(parts.next()?)?);
        let point = parts.next().and_then(Point::parse);
        let name = SegmentName { first, last, point };
        let is_ordered = first <= last && point.is_none_or(|point| (first..=last).contains(&point.slot));
        (is_ordered && name.file_name() == text).then_some(name)
    }
}

/// Parses a slot that has a successor.
fn parse_slot(text: &str) -> Option<Slot> {
    text.parse().ok().filter(|slot| *slot < u64::MAX).map(Slot)
}
