//! Disk watermarks, with which peers detect a disk that has lost acknowledged records (rule A10).
//!
//! A disk that was restored from an older copy is consistent, but has lost the promises and votes made since. So has a
//! disk that acknowledged a sync without performing it. Nothing on the disk reveals the loss, but the other nodes know
//! its watermark: each node reports its own in heartbeat responses, the leader distributes it, and every node persists
//! it. A node that requests a vote includes the watermark that it remembers for the receiver. A process does not vote
//! until it has received such a watermark, and exits if its disk is behind it.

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

/// The minimum time between two writes of the peers' watermarks. A restored copy of a disk is assumed to be older than
/// this.
const NOTE_EVERY: Duration = Duration::from_secs(1);

/// How far a disk's journal has advanced. Neither field decreases within one incarnation.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Extent {
    /// The highest promised ballot.
    pub promised: Ballot,
    /// Every slot up to here is recorded as chosen.
    pub chosen: Slot,
}

impl Extent {
    /// Returns whether this watermark is at least `other` in both fields.
    #[must_use]
    pub fn covers(self, other: Extent) -> bool {
        self.promised >= other.promised && self.chosen >= other.chosen
    }

    /// Returns the watermark after `record` is written.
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

/// Whether this node's disk is known not to have lost records.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug)]
enum Trust {
    /// No peer has reported this disk's watermark yet. Holds the watermark at process start, because values learned
    /// since then must not mask a lost vote.
    Untold(Extent),
    /// A peer has reported a watermark, and the disk covers it.
    Told,
    /// The disk has lost records.
    Denied,
}

/// The watermarks of this node's disk and of its peers' disks.
#[derive(Clone, Debug)]
pub(crate) struct Extents {
    own: Extent,
    /// The writes that are not durable yet, each with the resulting watermark.
    growing: VecDeque<(WriteId, Extent)>,
    heard: BTreeMap<MemberId, Extent>,
    /// Whether a peer's watermark has advanced since the last journal record.
    news: bool,
    noted: Option<Time>,
    trust: Trust,
}

impl Extents {
    /// Creates the state from this disk's watermark and the recovered watermarks of the peers.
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

    /// Hashes the state for [`Replica::fingerprint`](crate::Replica::fingerprint). Write IDs are hashed relative to
    /// `persisted`.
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

    /// Returns this node's durable watermark.
    pub(crate) fn own(&self) -> Extent {
        self.own
    }

    /// Tracks a newly submitted write.
    pub(crate) fn note_growth(&mut self, write: WriteId, records: &[Record]) {
        let before = self.growing.back().map_or(self.own, |(_, extent)| *extent);
        let extent = records.iter().fold(before, Extent::with);
        if extent != before {
            self.growing.push_back((write, extent));
        }
    }

    /// Advances the durable watermark over the writes up to `persisted`.
    pub(crate) fn note_grown(&mut self, persisted: WriteId) {
        while let Some((write, extent)) = self.growing.front().copied() {
            if write > persisted {
                return;
            }
            self.own = extent;
            self.growing.pop_front();
        }
    }

    /// A10: checks this node's disk against the watermark that the peer `by` remembers for it.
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

    /// A10: returns whether this node may promise and vote. A node that is a quorum of both phases by itself has no
    /// peer to ask.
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

    /// Trusts the disk when this node campaigns, which it may do unconfirmed if it is a quorum by itself. The journal
    /// then grows beyond the watermark at process start, and a peer may report the newer watermark, which must not be
    /// mistaken for lost records.
    pub(crate) fn note_unasked(&mut self) {
        if matches!(self.trust, Trust::Untold(_)) {
            self.trust = Trust::Told;
        }
    }

    /// Returns the last known watermark of another member.
    pub(crate) fn remembered(&self, of: MemberId) -> Extent {
        self.heard.get(&of).copied().unwrap_or_default()
    }

    /// Returns whether a watermark is known for the member.
    pub(crate) fn remembers(&self, of: MemberId) -> bool {
        self.heard.contains_key(&of)
    }

    /// Returns all known watermarks, including this node's own.
    pub(crate) fn all_remembered(&self, cx: &Context) -> Vec<(MemberId, Extent)> {
        let others = self.heard.iter().map(|(member, extent)| (*member, *extent));
        others.chain([(cx.me(), self.own)]).collect()
    }

    /// Merges the watermarks that another node has forwarded.
    pub(crate) fn on_passed_on(&mut self, cx: &Context, extents: Vec<(MemberId, Extent)>) {
        for (of, extent) in extents {
            self.note_extent(cx, of, extent);
        }
    }

    /// Merges a member's watermark, reported by that member or forwarded by a peer.
    pub(crate) fn note_extent(&mut self, cx: &Context, of: MemberId, extent: Extent) {
        if of == cx.me() || !cx.keeps_extent(of) {
            return;
        }
        let heard = self.heard.entry(of).or_default();
        let joined = heard.joined(extent);
        self.news |= joined != *heard;
        *heard = joined;
    }

    /// Returns a record of the peers' watermarks, if one is due. It is only written along with other records, because
    /// without those there is no progress to protect.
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
    /// Returns whether the watermark of `of` is kept: it is a member, or a former member that must be recognized if a
    /// change names it again (R9).
    fn keeps_extent(&self, of: MemberId) -> bool {
        self.configurations.knows(of) || (self.is_ahead(of) && !mutated(Mutant::FormerForgotten))
    }
}
