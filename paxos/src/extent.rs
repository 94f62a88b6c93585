//! The extent of a disk's record, and the other nodes' memory of it (rule A10).
//!
//! A disk that was restored to an earlier day is whole, but has lost the promises and votes given since; so has a disk that
//! reported a sync without doing it. Nothing on the disk shows this. But the other nodes know its extent: a node reports it when it
//! answers heartbeats, its leader passes it on, and each node stores it on its own disk. A node that asks another for its vote
//! tells it the remembered extent. A process does not vote before it has been told, and ends if its disk holds less.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};
use core::time::Duration;

use quorum::Phase;

use crate::ballot::{Ballot, Slot};
use crate::context::Context;
use crate::effect::{Output, Record, WriteId};
use crate::message::MemberId;
use crate::mutant::{Mutant, mutated};
use crate::time::Time;

/// Shortest time between two records of what others said: a copy that was put back is older than that.
const NOTE_EVERY: Duration = Duration::from_secs(1);

/// How far the record on a disk reaches. Neither part gets less in one life of the disk.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Extent {
    /// The highest ballot that is promised.
    pub promised: Ballot,
    /// Every slot up to here is recorded as chosen.
    pub chosen: Slot,
}

impl Extent {
    /// Whether a disk that reaches so far may have reached as far as `other`.
    #[must_use]
    pub fn covers(self, other: Extent) -> bool {
        self.promised >= other.promised && self.chosen >= other.chosen
    }

    /// How far it reaches with one record more.
    fn with(self, record: &Record) -> Extent {
        let more = match record {
            Record::Promised(promised) => Extent {
                promised: *promised,
                ..self
            },
            Record::Chosen(chosen) => Extent {
                chosen: *chosen,
                ..self
            },
            _ => self,
        };
        self.joined(more)
    }

    fn joined(self, other: Extent) -> Extent {
        Extent {
            promised: self.promised.max(other.promised),
            chosen: self.chosen.max(other.chosen),
        }
    }
}

/// Whether this node's disk may speak for it.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug)]
enum Trust {
    /// No other node has told yet what it remembers. This is the extent that the process found: values that it has learned since must
    /// not hide a forgotten vote.
    Untold(Extent),
    /// A peer has, and the disk holds as much.
    Told,
    /// The disk held more once.
    Denied,
}

/// A node's knowledge of its own disk and of the others'.
#[derive(Clone, Debug)]
pub(crate) struct Extents {
    own: Extent,
    /// Writes that are not durable yet, and how far the record reaches with them.
    growing: VecDeque<(WriteId, Extent)>,
    heard: BTreeMap<MemberId, Extent>,
    /// Something was heard since the journal was told last.
    news: bool,
    noted: Option<Time>,
    trust: Trust,
}

impl Extents {
    /// For a process that finds a record of this extent on its disk, and there what others had said.
    pub(crate) fn new(own: Extent, heard: Vec<(MemberId, Extent)>) -> Extents {
        Extents {
            own,
            growing: VecDeque::new(),
            heard: heard.into_iter().collect(),
            news: false,
            noted: None,
            trust: Trust::Untold(own),
        }
    }

    /// For [`Replica::fingerprint`](crate::Replica::fingerprint): of a write, how far it is from being durable.
    pub(crate) fn fingerprint(&self, persisted: WriteId, into: &mut impl Hasher) {
        let Extents {
            own,
            growing,
            heard,
            news,
            noted,
            trust,
        } = self;
        (own, heard, news, noted.is_some(), trust).hash(into);
        for (write, extent) in growing {
            (write.0.saturating_sub(persisted.0), extent).hash(into);
        }
    }

    /// How far this node's record durably reaches.
    pub(crate) fn own(&self) -> Extent {
        self.own
    }

    /// A write is made.
    pub(crate) fn note_growth(&mut self, write: WriteId, records: &[Record]) {
        let before = self.growing.back().map_or(self.own, |(_, extent)| *extent);
        let extent = records.iter().fold(before, Extent::with);
        if extent != before {
            self.growing.push_back((write, extent));
        }
    }

    /// Every write up to this one is durable.
    pub(crate) fn note_grown(&mut self, persisted: WriteId) {
        while let Some((write, extent)) = self.growing.front().copied() {
            if write > persisted {
                return;
            }
            self.own = extent;
            self.growing.pop_front();
        }
    }

    /// A10: `by` remembers that this node's record reached so far.
    pub(crate) fn on_remembered(&mut self, cx: &mut Context, by: MemberId, remembered: Extent) {
        if by == cx.me() {
            return;
        }
        let held = match self.trust {
            Trust::Untold(found) if !mutated(Mutant::JudgedLate) => found,
            Trust::Untold(_) | Trust::Told => self.own,
            Trust::Denied => return,
        };
        if held.covers(remembered) || mutated(Mutant::MemoryIgnored) {
            self.trust = Trust::Told;
        } else {
            self.trust = Trust::Denied;
            cx.output(Output::Condemn { by, remembered, held });
        }
    }

    /// A10: whether this node may promise and vote. A node that is a quorum of both phases by itself has no peer to ask.
    pub(crate) fn is_trusted(&self, cx: &Context) -> bool {
        let alone = [cx.me()];
        match self.trust {
            Trust::Told => true,
            Trust::Denied => false,
            Trust::Untold(_) => {
                let is_quorum = |phase| cx.have_quorum(phase, &alone);
                is_quorum(Phase::One) && is_quorum(Phase::Two) || mutated(Mutant::UntoldVotes)
            }
        }
    }

    /// This node stands. If it is a quorum by itself, it may do so untold. Its record then grows beyond the extent that the process found,
    /// and a peer may hear of the longer record before it tells what it remembers.
    pub(crate) fn note_unasked(&mut self) {
        if matches!(self.trust, Trust::Untold(_)) {
            self.trust = Trust::Told;
        }
    }

    /// How far another node's record is known to have reached.
    pub(crate) fn remembered(&self, of: MemberId) -> Extent {
        self.heard.get(&of).copied().unwrap_or_default()
    }

    /// Whether anything is known of that disk.
    pub(crate) fn remembers(&self, of: MemberId) -> bool {
        self.heard.contains_key(&of)
    }

    /// All that is known of disks, this node's own included.
    pub(crate) fn all_remembered(&self, cx: &Context) -> Vec<(MemberId, Extent)> {
        let others = self.heard.iter().map(|(member, extent)| (*member, *extent));
        others.chain([(cx.me(), self.own)]).collect()
    }

    /// Another node says what it knows of all members' disks.
    pub(crate) fn on_passed_on(&mut self, cx: &Context, extents: Vec<(MemberId, Extent)>) {
        for (of, extent) in extents {
            self.note_extent(cx, of, extent);
        }
    }

    /// Another node's record reaches so far, as it says itself or as a peer has heard.
    pub(crate) fn note_extent(&mut self, cx: &Context, of: MemberId, extent: Extent) {
        if of == cx.me() || !cx.keeps_extent(of) {
            return;
        }
        let heard = self.heard.entry(of).or_default();
        let joined = heard.joined(extent);
        self.news |= joined != *heard;
        *heard = joined;
    }

    /// The record with the known extents of other disks, if it is due. It is written together with other records: without
    /// those, there is nothing important to forget.
    pub(crate) fn heard_record(&mut self, cx: &Context) -> Option<Record> {
        let due = self.noted.is_none_or(|noted| cx.now.since(noted) >= NOTE_EVERY);
        if !due || !self.news {
            return None;
        }
        let mut heard = core::mem::take(&mut self.heard);
        heard.retain(|member, _| cx.keeps_extent(*member));
        self.heard = heard;
        self.news = false;
        self.noted = Some(cx.now);
        let heard = self.heard.iter().map(|(member, extent)| (*member, *extent));
        Some(Record::Heard(heard.collect()))
    }
}

impl Context {
    /// Whether the extent of that disk is kept: it is a member's, or one that must be recognised if a change names it again (R9).
    fn keeps_extent(&self, of: MemberId) -> bool {
        self.configurations.knows(of) || (self.is_ahead(of) && !mutated(Mutant::FormerForgotten))
    }
}
