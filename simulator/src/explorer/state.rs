//! The global state of the cluster, as a few numbers that refer to interned values, and the actions that change it.

use std::hash::Hash;

use crate::explorer::fingerprint::{Fingerprint, fingerprint_of};
use crate::node_index::NodeIndex;

/// The maximum number of nodes in an exploration.
pub(super) const MAX_NODES: usize = 3;

/// The number of events of each kind that may still occur.
#[derive(Copy, Clone, Eq, PartialEq, Hash, Debug)]
pub(super) struct Budget {
    pub(super) ballots: u8,
    pub(super) crashes: u8,
    pub(super) duplicates: u8,
    pub(super) reminders: u8,
    pub(super) fetches: u8,
}

/// The state of all nodes and the network, with the history and the remaining budget.
#[derive(Clone, Hash)]
pub(super) struct GlobalState {
    pub(super) nodes: [u32; MAX_NODES],
    pub(super) history: u32,
    /// The messages in flight, sorted. Loss needs no action of its own, because any message may never be delivered.
    pub(super) network: Vec<u32>,
    pub(super) budget: Budget,
}

/// One step of an execution.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub(super) enum Action {
    /// A message is delivered.
    Deliver(u32),
    /// A message is delivered, and a duplicate stays in the network.
    Duplicate(u32),
    /// A node's oldest write becomes durable.
    Sync(NodeIndex),
    /// A node campaigns, with the pre-votes of the peers in this bit mask.
    Campaign(NodeIndex, u8),
    /// A leader retransmits unanswered messages.
    Retransmit(NodeIndex),
    /// A node fetches the slots that it missed.
    Fetch(NodeIndex),
    /// A node crashes and restarts.
    Crash(NodeIndex),
}

impl GlobalState {
    pub(super) fn fingerprint(&self) -> Fingerprint {
        fingerprint_of(|into| self.hash(into))
    }
}
