//! Disk watermarks, with which peers detect a disk that has lost acknowledged records (rules A10, A13).
//!
//! A disk that was restored from an older copy is consistent, but has lost the promises and votes made since. So has a
//! disk that acknowledged a sync without performing it. Nothing on the disk reveals the loss, but the other nodes know
//! how far the disk had advanced: its watermark. Each node reports its watermark in heartbeat responses, the leader
//! distributes the watermarks, and every node persists them. A node that requests a vote includes the watermark that it
//! remembers for the receiver. A process does not vote until it has received such a watermark, and exits if its disk is
//! behind that watermark.
//!
//! A new member knows no watermarks, and would confirm any disk (A13). So it stores a peer's watermarks before it
//! fetches the log, and while its log is empty it confirms no disk that is older than its admission.
//!
//! The check also matters after a member has left this log, because it may still be a member of a keyspace, where it
//! starts as soon as its disk is confirmed here (S3). Nodes do contact former members: retirement is not recorded in the
//! journal, so a restarted node has the previous configuration again. Therefore nodes keep the watermarks of former
//! members, and report nothing to a former member whose watermark they lack.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};
use core::time::Duration;

use quorum::Phase;

use crate::ballot::{Ballot, Slot};
use crate::configurations::index_of;
use crate::context::Context;
use crate::effect::{Output, Record, WriteId};
use crate::message::{Canvass, CanvassReply, MemberId};
use crate::mutant::{Mutant, mutated, wrong};
use crate::time::Time;

/// The minimum time between two writes of the peers' watermarks. A restored copy of a disk is assumed to be older than
/// this.
const PERSIST_INTERVAL: Duration = Duration::from_secs(1);

/// How many watermarks of former members a node keeps and forwards, besides those that R9 needs. A former member whose
/// watermark was dropped gets no confirmation from this node.
const MAX_FORMER_MEMBERS: usize = 16;

/// How far a disk's journal has advanced. Neither field decreases within one incarnation.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct DiskWatermark {
    /// The highest promised ballot.
    pub promised: Ballot,
    /// Every slot up to here is recorded as chosen.
    pub chosen: Slot,
}

impl DiskWatermark {
    /// Returns whether this watermark is at least `other` in both fields.
    #[must_use]
    pub fn covers(self, other: DiskWatermark) -> bool {
        self.promised >= other.promised && self.chosen >= other.chosen
    }

    /// Returns the watermark after `record` is written.
    fn with(self, record: &Record) -> DiskWatermark {
        let more = match record {
            Record::Promised(promised) => DiskWatermark {
                promised: *promised,
                ..self
            },
            Record::Chosen(chosen) => DiskWatermark {
                chosen: *chosen,
                ..self
            },
            _ => self,
        };
        self.merged(more)
    }

    fn merged(self, other: DiskWatermark) -> DiskWatermark {
        DiskWatermark {
            promised: self.promised.max(other.promised),
            chosen: self.chosen.max(other.chosen),
        }
    }
}

/// Whether this node's disk is known not to have lost records.
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug)]
enum DiskTrust {
    /// No peer has reported this disk's watermark yet. The field is the watermark at process start. A report is
    /// compared with that value, so that slots learned since the start cannot hide a lost vote.
    Unconfirmed(DiskWatermark),
    /// A peer has reported a watermark, and the disk covers it.
    Confirmed,
    /// The disk has lost records.
    Stale,
}

/// The watermarks of this node's disk and of its peers' disks.
#[derive(Clone, Debug)]
pub(crate) struct Watermarks {
    own: DiskWatermark,
    /// The writes that are not durable yet, each with the resulting watermark.
    pending: VecDeque<(WriteId, DiskWatermark)>,
    peers: BTreeMap<MemberId, DiskWatermark>,
    /// Whether a peer's watermark has advanced since the last journal record.
    dirty: bool,
    persisted_at: Option<Time>,
    trust: DiskTrust,
}

impl Watermarks {
    /// Creates the state from this disk's watermark and the recovered watermarks of the peers.
    pub(crate) fn new(own: DiskWatermark, peers: Vec<(MemberId, DiskWatermark)>) -> Watermarks {
        Watermarks {
            own,
            pending: VecDeque::new(),
            peers: peers.into_iter().collect(),
            dirty: false,
            persisted_at: None,
            trust: DiskTrust::Unconfirmed(own),
        }
    }

    /// Hashes the state for [`Replica::fingerprint`](crate::Replica::fingerprint). Write IDs are hashed relative to
    /// `persisted`.
    pub(crate) fn fingerprint(&self, persisted: WriteId, into: &mut impl Hasher) {
        let Watermarks {
            own,
            pending,
            peers,
            dirty,
            persisted_at,
            trust,
        } = self;
        (own, peers, dirty, persisted_at.is_some(), trust).hash(into);
        for (write, watermark) in pending {
            (write.0.saturating_sub(persisted.0), watermark).hash(into);
        }
    }

    /// Returns this node's durable watermark.
    pub(crate) fn own(&self) -> DiskWatermark {
        self.own
    }

    /// Tracks a newly submitted write.
    pub(crate) fn on_write(&mut self, write: WriteId, records: &[Record]) {
        if let Some((last, _)) = self.pending.back() {
            assert!(
                *last < write,
                "A4: write {} is submitted after write {}",
                write.0,
                last.0
            );
        }

        let before = self.pending.back().map_or(self.own, |(_, watermark)| *watermark);
        let watermark = records.iter().fold(before, DiskWatermark::with);
        if watermark != before {
            self.pending.push_back((write, watermark));
        }
    }

    /// Advances the durable watermark over the writes up to `persisted`.
    pub(crate) fn on_persisted(&mut self, persisted: WriteId) {
        while let Some((write, watermark)) = self.pending.front().copied() {
            if write > persisted {
                return;
            }
            self.own = watermark;
            self.pending.pop_front();
        }
    }

    /// A10: checks this node's disk against the watermark that the peer `by` remembers for it.
    pub(crate) fn on_remembered(&mut self, cx: &mut Context, by: MemberId, remembered: DiskWatermark) {
        if by == cx.me() {
            return;
        }

        let held = match self.trust {
            DiskTrust::Unconfirmed(found) if !mutated(Mutant::JudgedLate) => found,
            DiskTrust::Unconfirmed(_) | DiskTrust::Confirmed => self.own,
            DiskTrust::Stale => return,
        };
        if held.covers(remembered) || mutated(Mutant::MemoryIgnored) {
            self.trust = DiskTrust::Confirmed;
        } else {
            // The disk may have lost promises or votes that a quorum has counted. If this node voted again, a second
            // value could be chosen.
            self.trust = DiskTrust::Stale;
            cx.output(Output::Condemn { by, remembered, held });
        }
    }

    /// A10, A13: checks this node's disk against the watermark in a pre-vote. A new member probes peers that may have a
    /// better informed leader, so its request confirms nothing.
    pub(crate) fn on_pre_vote(&mut self, cx: &mut Context, by: MemberId, request: &Canvass) {
        if is_informed(request.chosen, request.remembered) || cx.is_admitted_by(by, Slot::ZERO) {
            self.on_remembered(cx, by, request.remembered);
        }
    }

    /// A10, A13: checks this node's disk against the watermark in the response to a pre-vote.
    pub(crate) fn on_pre_vote_reply(&mut self, cx: &mut Context, by: MemberId, reply: &CanvassReply) {
        // The recorded prefix does not advance before the disk is confirmed.
        if is_informed(reply.chosen, reply.remembered) || cx.is_admitted_by(by, self.own.chosen) {
            self.on_remembered(cx, by, reply.remembered);
        }
    }

    /// A13: returns whether this node is a new member that has not received any watermarks yet.
    pub(crate) fn are_awaited(&self, cx: &Context) -> bool {
        self.peers.is_empty() && cx.is_new_and_empty()
    }

    /// A10: returns whether this node may promise and vote. A node that is a quorum of both phases by itself has no
    /// peer to ask.
    pub(crate) fn is_trusted(&self, cx: &Context) -> bool {
        let alone = [cx.me()];
        match self.trust {
            DiskTrust::Confirmed => true,
            DiskTrust::Stale => false,
            DiskTrust::Unconfirmed(_) => {
                let is_quorum = |phase| cx.have_quorum(phase, &alone);
                is_quorum(Phase::One) && is_quorum(Phase::Two) || mutated(Mutant::UntoldVotes)
            }
        }
    }

    /// Marks the disk as trusted when this node campaigns or answers a pre-vote. A node that is a quorum by itself does
    /// both without a peer's confirmation. Its peers then learn a watermark beyond that at process start, and their
    /// report of it must not be mistaken for lost records.
    pub(crate) fn confirm_self(&mut self) {
        if matches!(self.trust, DiskTrust::Unconfirmed(_)) {
            self.trust = DiskTrust::Confirmed;
        }
    }

    /// Returns the last known watermark of another member.
    pub(crate) fn remembered(&self, of: MemberId) -> DiskWatermark {
        self.peers.get(&of).copied().unwrap_or_default()
    }

    /// Returns the watermark to send to a member, or `None` if no message with a watermark may be sent to it.
    ///
    /// An unknown watermark is sent as zero, which confirms any disk. A new member needs that to cast its first vote.
    /// S3: a former member must not get it, and no quorum of this log needs that member.
    pub(crate) fn report_for(&self, cx: &Context, to: MemberId) -> Option<DiskWatermark> {
        let is_withheld = to != cx.me()
            && !self.remembers(to)
            && cx.has_left(to)
            && !mutated(Mutant::RemovedForgotten)
            && !mutated(Mutant::UnknownConfirmed);
        if is_withheld { None } else { Some(self.remembered(to)) }
    }

    /// S3: returns whether a probe may go to this member. A member whose removal is chosen may have left already,
    /// although this node has not caught up that far. No quorum needs a probe, so it must not confirm that disk.
    pub(crate) fn may_probe(&self, cx: &Context, to: MemberId) -> bool {
        self.remembers(to)
            || cx.configurations.knows_newest(to)
            || cx.join_configuration().is_some()
            || mutated(Mutant::RemovedForgotten)
            || mutated(Mutant::UnknownConfirmed)
    }

    /// Returns whether a watermark is known for the member.
    pub(crate) fn remembers(&self, of: MemberId) -> bool {
        self.peers.contains_key(&of)
    }

    /// Returns all known watermarks, including this node's own.
    pub(crate) fn all_remembered(&self, cx: &Context) -> Vec<(MemberId, DiskWatermark)> {
        let others = self.peers.iter().map(|(member, watermark)| (*member, *watermark));
        others.chain([(cx.me(), self.own)]).collect()
    }

    /// Merges the watermarks that another node has forwarded.
    pub(crate) fn merge_all(&mut self, cx: &Context, watermarks: Vec<(MemberId, DiskWatermark)>) {
        for (of, watermark) in watermarks {
            self.merge(cx, of, watermark);
        }
    }

    /// Merges a member's watermark, reported by that member or forwarded by a peer.
    pub(crate) fn merge(&mut self, cx: &Context, of: MemberId, watermark: DiskWatermark) {
        if of == cx.me() || cx.is_forgotten_by_mutant(of) {
            return;
        }

        let known = self.peers.entry(of).or_default();
        let merged = known.merged(watermark);
        self.dirty |= merged != *known;
        *known = merged;
    }

    /// Returns a record of the peers' watermarks, if one is due. The record is only added to writes that have other
    /// records, so an idle cluster does not write for it.
    pub(crate) fn take_record(&mut self, cx: &Context) -> Option<Record> {
        let due = self
            .persisted_at
            .is_none_or(|persisted_at| cx.now.since(persisted_at) >= PERSIST_INTERVAL);
        if due && self.dirty { Some(self.record(cx)) } else { None }
    }

    /// Returns a record of the peers' watermarks.
    pub(crate) fn record(&mut self, cx: &Context) -> Record {
        self.peers.retain(|member, _| !cx.is_forgotten_by_mutant(*member));
        self.prune(|member| cx.needs_watermark(member));

        self.dirty = false;
        self.persisted_at = Some(cx.now);
        let peers = self.peers.iter().map(|(member, watermark)| (*member, *watermark));
        Record::Heard(peers.collect())
    }

    /// Keeps the watermarks that are needed, and the [`MAX_FORMER_MEMBERS`] most advanced of the others. All nodes use
    /// the same order, so they do not keep forwarding dropped watermarks to each other.
    fn prune(&mut self, is_needed: impl Fn(MemberId) -> bool) {
        let mut former: Vec<MemberId> = self
            .peers
            .keys()
            .copied()
            .filter(|member| !is_needed(*member))
            .collect();
        former.sort_by_key(|member| self.remembered(*member).chosen);
        for member in former.iter().rev().skip(MAX_FORMER_MEMBERS) {
            self.peers.remove(member);
        }
    }
}

/// A13: returns whether a peer with this chosen prefix, which reports `remembered`, has received any watermarks.
fn is_informed(chosen: Slot, remembered: DiskWatermark) -> bool {
    chosen > Slot::ZERO || remembered != DiskWatermark::default() || mutated(Mutant::EmptyMemberConfirms)
}

impl Context {
    /// A13: returns whether this node is not an initial member, and has not learned any slot.
    pub(crate) fn is_new_and_empty(&self) -> bool {
        self.log.chosen() == Slot::ZERO
            && index_of(&self.options.genesis, self.me()).is_none()
            && !mutated(Mutant::FetchedWithoutWatermarks)
    }

    /// Returns whether the slots up to `prefix` are known to make `member` a member.
    fn is_admitted_by(&self, member: MemberId, prefix: Slot) -> bool {
        let latest_start = prefix.plus(self.configurations.alpha());
        let known = self.configurations.entries().iter();
        known
            .filter_map(|(from, configuration)| (*from <= latest_start).then_some(configuration))
            .chain([&self.options.genesis])
            .any(|configuration| index_of(configuration, member).is_some())
    }

    /// Returns whether this log needs the watermark of `of`. It does for members, and for former members that must be
    /// recognized if a change tries to add them again (R9).
    fn needs_watermark(&self, of: MemberId) -> bool {
        self.configurations.knows(of) || self.is_ahead(of)
    }

    /// Returns whether `member` is only in a configuration that is not retired, but whose slots are all chosen.
    fn has_left(&self, member: MemberId) -> bool {
        self.is_newest_in_force() && !self.configurations.knows_newest(member) && self.configurations.knows(member)
    }

    fn is_forgotten_by_mutant(&self, of: MemberId) -> bool {
        wrong!(FormerForgotten if !self.configurations.knows(of) && self.is_ahead(of) => return true);
        wrong!(RemovedForgotten if !self.needs_watermark(of) => return true);
        false
    }
}

#[cfg(test)]
mod tests {
    use quorum::{Incarnation, NodeId};

    use super::*;

    #[test]
    fn pruning_keeps_members_and_the_most_advanced_former_members() {
        let peer = |node: u64| {
            let member = MemberId {
                node: NodeId(node),
                incarnation: Incarnation(1),
            };
            let watermark = DiskWatermark {
                promised: Ballot::ZERO,
                chosen: Slot(100 - node),
            };
            (member, watermark)
        };
        let mut watermarks = Watermarks::new(DiskWatermark::default(), (1..=100).map(peer).collect());
        watermarks.prune(|member| member.node.0 > 70);
        let expected = (1..=MAX_FORMER_MEMBERS as u64).chain(71..=100).map(peer);
        assert_eq!(watermarks.peers, expected.collect());
    }
}
