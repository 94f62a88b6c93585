//! What can be restored, computed from the names of objects.

use paxos::Slot;

use crate::{Point, SegmentName};

/// An object in a listing.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct StoredObject<N> {
    /// The parsed name.
    pub name: N,
    /// The size.
    pub bytes: u64,
}

/// The bases and segments of one keyspace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Timeline {
    /// The bases, ordered by slot.
    pub bases: Vec<StoredObject<Point>>,
    /// The segments, ordered by their first slots. Those of different uploaders may overlap.
    pub segments: Vec<StoredObject<SegmentName>>,
    /// Whether the keyspace was filled by a restore or migration.
    pub import: Import,
}

/// A restore or migration into a keyspace. Its entries are archived, but the states before its end are incomplete.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Import {
    /// The archive records none.
    #[default]
    None,
    /// It has begun.
    Unfinished,
    /// It had finished by this point.
    Finished(Point),
}

/// A part of a history in which every state can be restored.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Window {
    /// The oldest base, or the end of an import.
    pub from: Point,
    /// The newest mark or base.
    pub to: Point,
    /// The last slot. It is after that of `to` if the last segment does not end with a mark.
    pub last_slot: Slot,
}

impl Timeline {
    /// Sorts the objects of a listing.
    #[must_use]
    pub fn new(mut bases: Vec<StoredObject<Point>>, mut segments: Vec<StoredObject<SegmentName>>) -> Timeline {
        bases.sort_by_key(|base| base.name);
        segments.sort_by_key(|segment| segment.name);
        Timeline {
            bases,
            segments,
            import: Import::None,
        }
    }

    /// Returns the windows, oldest first. Between two windows is a gap, in which entries are missing.
    #[must_use]
    pub fn windows(&self) -> Vec<Window> {
        let usable = |window: Window| match self.import {
            Import::None => Some(window),
            Import::Finished(end) if end.slot <= window.to.slot => Some(Window {
                from: window.from.max(end).min(window.to),
                ..window
            }),
            Import::Unfinished | Import::Finished(_) => None,
        };
        self.archived_ranges().into_iter().filter_map(usable).collect()
    }

    /// Like [`Timeline::windows`], including the states during an import.
    #[must_use]
    pub fn archived_ranges(&self) -> Vec<Window> {
        let mut windows: Vec<Window> = Vec::new();
        let mut segments = self.segments.iter().map(|segment| segment.name).peekable();
        for base in self.bases.iter().map(|base| base.name) {
            if let Some(window) = windows.last_mut().filter(|window| base.slot <= window.last_slot) {
                window.to = window.to.max(base);
                continue;
            }
            let (mut to, mut last_slot) = (base, base.slot);
            while let Some(segment) = segments.next_if(|segment| segment.first <= last_slot.next()) {
                last_slot = last_slot.max(segment.last);
                to = segment.point.map_or(to, |point| point.max(to));
            }
            let from = base;
            windows.push(Window { from, to, last_slot });
        }
        windows
    }

    /// Returns the first segment after the last window. Such a segment cannot be restored until the slots before it
    /// or a newer base arrive.
    #[must_use]
    pub fn first_detached(&self) -> Option<SegmentName> {
        let end = self.archived_ranges().last().map(|window| window.last_slot);
        let mut names = self.segments.iter().map(|segment| segment.name);
        names.find(|name| end.is_none_or(|end| name.last > end))
    }

    /// Returns segments that continue the log after `slot` as far as it has no gap. Each ends after the previous one.
    #[must_use]
    pub fn chain_after(&self, slot: Slot) -> Vec<StoredObject<SegmentName>> {
        let (mut chain, mut reached) = (Vec::new(), slot);
        let mut segments = self.segments.iter().peekable();
        loop {
            let adjacent = std::iter::from_fn(|| segments.next_if(|segment| segment.name.first <= reached.next()));
            match adjacent.max_by_key(|segment| (segment.name.last, segment.name.point)) {
                Some(longest) if longest.name.last > reached => {
                    reached = longest.name.last;
                    chain.push(*longest);
                }
                _ => return chain,
            }
        }
    }

    /// Returns the total size of the objects.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let bases = self.bases.iter().map(|base| base.bytes);
        bases.chain(self.segments.iter().map(|segment| segment.bytes)).sum()
    }
}
