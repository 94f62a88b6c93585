//! The global state of the cluster, and the actions that change it. A state is small because it stores only the IDs of
//! interned values.

use std::hash::Hash;

use crate::explorer::fingerprint::{Fingerprint, fingerprint_of};
use crate::node_index::NodeIndex;

/// The maximum number of nodes in an exploration.
pub(super) const MAX_NODES: usize = 3;

/// The number of events of each kind that may still occur.
#[derive(Copy, Clone, Eq, PartialEq, Hash, Debug)]
pub(super) struct EventBudget {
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
    /// The IDs of the messages in flight, sorted. There is no action for losing a message, because a lost message is
    /// equivalent to one that is never delivered.
    pub(super) network: Vec<u32>,
    pub(super) budget: EventBudget,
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
    /// A node campaigns after requesting pre-votes from the peers in this bit mask.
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
