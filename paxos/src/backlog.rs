//! The bytes that wait for this node's disk, or in its memory to be chosen and applied (rule E6).
//!
//! A disk may hang for long and come back. Its node cannot vote meanwhile, and need not: the others choose without it. So a node
//! whose disk has too much to do takes no more values: it neither votes for them, nor learns them, nor proposes. To their proposer it
//! is as if the messages had been lost: it sends them again until a quorum has voted, and never waits for more than that. When the
//! disk comes back the node fetches the missing values.

use alloc::collections::VecDeque;

use crate::ballot::{Ballot, Slot};
use crate::context::Context;
use crate::effect::{Record, Write, WriteId};
use crate::message::Envelope;
use crate::mutant::{Mutant, mutated};

/// Writes that are not durable yet.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Backlog {
    /// Each with its size, oldest first.
    writes: VecDeque<(WriteId, usize)>,
    bytes: usize,
}

impl Backlog {
    /// A write of so many bytes goes to the disk.
    pub(crate) fn push(&mut self, id: WriteId, bytes: usize) {
        self.writes.push_back((id, bytes));
        self.bytes += bytes;
    }

    /// Every write up to this one is durable.
    pub(crate) fn finish(&mut self, id: WriteId) {
        while let Some((_, bytes)) = self.writes.pop_front_if(|(write, _)| *write <= id) {
            self.bytes -= bytes;
        }
    }
}

impl Write {
    /// Memory that it takes, about. Values in messages are the ones in records, or small.
    #[must_use]
    pub fn size(&self) -> usize {
        let values = self.records.iter().map(|record| match record {
            Record::Voted { value, .. } | Record::Learned { value, .. } => value.size(),
            Record::Configurations(_) => 4096,
            Record::Heard(heard) => size_of_val(heard.as_slice()),
            Record::Promised(_) | Record::Chosen(_) => 0,
        });
        let (records, then) = (self.records.as_slice(), self.then.as_slice());
        size_of::<Write>() + size_of_val::<[Record]>(records) + size_of_val::<[Envelope]>(then) + values.sum::<usize>()
    }
}

impl Context {
    /// E6: whether this node's disk has so much to do that nothing more is taken which it must hold.
    pub(crate) fn is_behind(&self) -> bool {
        self.backlog.bytes >= self.options.max_backlog_bytes && !mutated(Mutant::BacklogIgnored)
    }

    /// E6: whether the values in memory have reached their limit.
    pub(crate) fn is_full(&self) -> bool {
        self.log.bytes() >= self.memory_limit()
    }

    /// E6: whether a value of this ballot is taken for this slot. Only values that are applied before it count against it: the others
    /// cannot leave memory until this slot is chosen. The next slot is always taken.
    pub(crate) fn has_memory(&self, ballot: Ballot, slot: Slot) -> bool {
        !self.is_full() || slot == self.log.chosen().next() || self.log.bytes_before(ballot, slot) < self.memory_limit()
    }

    fn memory_limit(&self) -> usize {
        self.options.max_backlog_bytes.saturating_add(self.options.cache_bytes)
    }
}
