//! The times at which this node has seen the messages of recent slots, in all logs.

use std::collections::VecDeque;
use std::time::Duration;

use control::write_path::{ProposalRecord, SlotRecord};
use paxos::{ClusterId, Slot, Time};
use quorum::NodeId;

/// The number of marks that are kept at most. They take 2.5 MiB, and a slot has about as many as it has voters, plus 5.
const MAX_MARKS: usize = 1 << 16;
/// For how long marks are kept at most.
pub(super) const MAX_AGE: Duration = Duration::from_secs(30);

/// Returns a time in the unit of [`control::write_path`].
pub(super) fn micros(time: Time) -> u64 {
    time.0 / 1000
}

/// Returns a duration in the unit of [`control::write_path`].
pub(super) fn as_micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

/// Something that has happened in a log.
#[derive(Copy, Clone, Debug)]
pub(super) struct Mark {
    pub(super) at: Time,
    pub(super) log: ClusterId,
    pub(super) step: Step,
}

/// The subject of a [`Mark`]. Commands are given by their first sequence number and their count.
#[derive(Copy, Clone, Debug)]
pub(super) enum Step {
    ForwardSent {
        to: NodeId,
        first: u64,
        count: u32,
    },
    ForwardReceived {
        from: NodeId,
        first: u64,
        count: u32,
    },
    /// A proposal has arrived, or was made by this node.
    Proposal {
        slot: Slot,
        from: NodeId,
        bytes: u32,
    },
    VoteWritten(Slot),
    VoteSent(Slot),
    VoteReceived {
        slot: Slot,
        from: NodeId,
    },
    Chosen(Slot),
    /// A chosen slot contains commands of this process.
    OwnCommands {
        slot: Slot,
        first: u64,
        count: u32,
    },
    NewLeader,
}

/// What the marks of a request's own node tell about it.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RequestMarks {
    pub(super) forwarded: Option<(NodeId, u64)>,
    pub(super) has_leader_changed: bool,
    /// The command's slot, and when this node learned that it was chosen.
    pub(super) chosen: Option<(u64, Time)>,
}

/// The latest marks. They are in the order of their times, except for the duration of one batch of a driver.
#[derive(Default)]
pub(super) struct MarkRing(VecDeque<Mark>);

impl MarkRing {
    #[inline]
    pub(super) fn push(&mut self, mark: Mark) {
        if self.0.len() == MAX_MARKS {
            self.0.pop_front();
        }
        self.0.push_back(mark);
    }

    /// Drops old marks, so that the ring of a quiet node stays small.
    pub(super) fn expire(&mut self, now: Time) {
        let old = self.0.partition_point(|mark| mark.at + MAX_AGE < now);
        self.0.drain(..old);
    }

    /// Finds this node's command `sequence`, for which a client has waited from `begun` until `ended`. If the client
    /// gave up, the command may have been chosen later.
    pub(super) fn find_request(&self, log: ClusterId, sequence: u64, begun: Time, ended: Time) -> RequestMarks {
        let mut found = RequestMarks::default();
        for mark in self.0.iter().filter(|mark| mark.log == log) {
            if mark.at > ended && found.chosen.is_some() {
                break;
            }
            match mark.step {
                Step::ForwardSent { to, first, count } if covers(first, count, sequence) && mark.at >= begun => {
                    found.forwarded.get_or_insert((to, micros(mark.at)));
                }
                Step::OwnCommands { slot, first, count } if covers(first, count, sequence) && mark.at >= begun => {
                    found.chosen.get_or_insert((slot.0, mark.at));
                }
                Step::NewLeader if mark.at >= begun => found.has_leader_changed = true,
                _ => {}
            }
        }
        found
    }

    /// Returns this node's part in the command `sequence` of `origin`, which was chosen in `wanted`.
    pub(super) fn slot_record(&self, log: ClusterId, origin: NodeId, sequence: u64, wanted: Slot) -> SlotRecord {
        let mut record = SlotRecord::default();
        for (index, mark) in self.0.iter().enumerate().filter(|(_, mark)| mark.log == log) {
            let at = micros(mark.at);
            match mark.step {
                // The last one before the proposal counts, because an earlier process has used the same numbers.
                Step::ForwardReceived { from, first, count } if from == origin && covers(first, count, sequence) => {
                    if record.proposal.is_none() {
                        record.forward_received = Some(at);
                    }
                }
                Step::Proposal { slot, from, bytes } if slot == wanted && record.proposal.is_none() => {
                    record.proposal = Some(ProposalRecord {
                        at,
                        from,
                        bytes: bytes.into(),
                        recent_bytes: self.bytes_until(index, at.saturating_sub(ProposalRecord::RECENT)),
                    });
                }
                Step::VoteWritten(slot) if slot == wanted => record.is_vote_written = true,
                Step::VoteSent(slot) if slot == wanted => _ = record.vote_sent.get_or_insert(at),
                Step::VoteReceived { slot, from } if slot == wanted => {
                    if record.votes.iter().all(|(known, _)| *known != from) {
                        record.votes.push((from, at));
                    }
                }
                Step::Chosen(slot) if slot == wanted => _ = record.chosen.get_or_insert(at),
                _ => {}
            }
        }
        record
    }

    /// Returns the size of the proposals from the time `since` up to the mark at `index`.
    fn bytes_until(&self, index: usize, since: u64) -> u64 {
        let recent = self.0.range(..=index).rev().take_while(|mark| micros(mark.at) >= since);
        let size = |mark: &Mark| match mark.step {
            Step::Proposal { bytes, .. } => u64::from(bytes),
            _ => 0,
        };
        recent.map(size).sum()
    }
}

fn covers(first: u64, count: u32, sequence: u64) -> bool {
    sequence.wrapping_sub(first) < u64::from(count)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ring(marks: impl IntoIterator<Item = (u64, u64, Step)>) -> MarkRing {
        let mut ring = MarkRing::default();
        for (micros, log, step) in marks {
            let (at, log) = (Time(micros * 1000), ClusterId(log));
            ring.push(Mark { at, log, step });
        }
        ring
    }

    #[test]
    fn the_ring_is_bounded_in_size_and_age() {
        let mut ring = ring((0..3 * MAX_MARKS as u64).map(|slot| (slot, slot % 5000, Step::Chosen(Slot(slot)))));
        assert_eq!(ring.0.capacity() * size_of::<Mark>(), 5 << 19);
        ring.expire(Time((3 * MAX_MARKS as u64 - 10) * 1000) + MAX_AGE);
        assert_eq!(ring.0.len(), 10);
    }

    #[test]
    fn a_command_is_found_although_its_client_gave_up_before_it_was_chosen() {
        let (slot, first, count) = (Slot(7), 5, 1);
        let ring = ring([
            (300, 1, Step::OwnCommands { slot, first, count }),
            (400, 1, Step::NewLeader),
        ]);
        let found = ring.find_request(ClusterId(1), first, Time(0), Time(100_000));
        assert_eq!(
            (found.chosen, found.has_leader_changed),
            (Some((7, Time(300_000))), false)
        );
    }

    #[test]
    fn a_record_has_only_the_first_messages_of_its_log_and_slot() {
        let (slot, from) = (Slot(7), NodeId(2));
        let proposal = |slot, bytes| Step::Proposal { slot, from, bytes };
        let ring = ring([
            (0, 1, proposal(Slot(6), 1)),
            (200_000, 2, proposal(slot, 10)),
            (200_001, 1, proposal(slot, 100)),
            (200_002, 2, Step::VoteSent(slot)),
            (200_003, 1, Step::VoteReceived { slot, from }),
            (200_004, 1, proposal(slot, 100)),
            (200_005, 1, Step::VoteReceived { slot, from }),
        ]);
        let expected = SlotRecord {
            proposal: Some(ProposalRecord {
                at: 200_001,
                from,
                bytes: 100,
                recent_bytes: 110,
            }),
            votes: vec![(from, 200_003)],
            ..SlotRecord::default()
        };
        assert_eq!(ring.slot_record(ClusterId(1), NodeId(3), 1, slot), expected);
    }
}
