//! The bounds of an exploration.

use quorum::{Configuration, ConfigurationErrors, Epoch, Incarnation, Member, NodeId, Proposal, Role, SystemSpec};

use crate::mutant::Mutant;
use crate::verification::checker::Property;

/// The kinds of events that an exploration includes, and a limit for each. Every execution within these bounds is
/// checked; the result says nothing about executions beyond them.
#[derive(Clone, Debug)]
pub struct Bounds {
    /// The number of nodes: 2 or 3.
    pub nodes: usize,
    /// The quorum system.
    pub system: SystemSpec,
    /// The number of nodes that may campaign for leadership. These are the nodes with the lowest indexes.
    pub proposers: usize,
    /// The maximum number of campaigns, over all nodes.
    pub ballots: u8,
    /// The number of slots in the log. Without a configuration change, this is also the window α.
    pub slots: u64,
    /// Whether each new leader is asked to remove the first node. With three nodes, the last one is promoted from
    /// learner to voter in its place. The change is chosen in slot 1, and the window is sized so that the new
    /// configuration governs the last slot (R1 to R6).
    pub change: bool,
    /// The maximum number of crashes, over all nodes. A crashed node loses its unsynced writes and restarts.
    pub crashes: u8,
    /// The maximum number of duplicated messages.
    pub duplicates: u8,
    /// The maximum number of times that a leader retransmits unanswered messages.
    pub reminders: u8,
    /// The maximum number of times that a node fetches missed slots.
    pub fetches: u8,
    /// Whether each page of a promise is limited to one vote, so that promises span several messages (L9).
    pub pages: bool,
    /// Whether heartbeats and rejections are delivered. Safety does not depend on them, so they are dropped by default.
    pub courtesies: bool,
    /// Whether all state-space reductions are disabled. This is slow, and exists to test the reductions.
    pub plain: bool,
    /// The maximum number of steps from the initial state.
    pub depth: Option<u32>,
    /// The maximum number of distinct states. A state takes about 60 bytes, or 150 bytes while it is queued.
    pub states: u32,
    /// The mutant to enable on every node.
    pub mutant: Option<Mutant>,
    /// The only property to check, or `None` to check all.
    pub only: Option<Property>,
}

/// An error for [`Bounds`] that do not describe a valid cluster.
#[derive(Debug, thiserror::Error)]
pub enum BoundsError {
    /// The number of nodes is not 2 or 3.
    #[error("cannot explore {0} nodes; use 2 or 3")]
    NodeCount(usize),
    /// The log is too short.
    #[error("{0} slots are too few; use at least 1, or at least 2 with a configuration change")]
    TooFewSlots(u64),
    /// The number of slots does not fit into the window size.
    #[error("{0} slots are too many")]
    TooManySlots(u64),
    /// The quorum system does not fit the nodes.
    #[error("{0}")]
    InvalidConfiguration(ConfigurationErrors),
}

impl Bounds {
    /// Returns the smallest bounds for `nodes` nodes: two proposers compete for one slot.
    #[must_use]
    pub fn smallest(nodes: usize) -> Bounds {
        Bounds {
            nodes,
            system: SystemSpec::Majority,
            proposers: 2,
            ballots: 2,
            slots: 1,
            change: false,
            crashes: 0,
            duplicates: 0,
            reminders: 0,
            fetches: 0,
            pages: false,
            courtesies: false,
            plain: false,
            depth: None,
            states: 30_000_000,
            mutant: None,
            only: None,
        }
    }

    /// Returns the initial configuration.
    ///
    /// # Errors
    /// [`BoundsError`] if the number of nodes or slots is out of range, or the quorum system does not fit the nodes.
    pub fn configuration(&self) -> Result<Configuration, BoundsError> {
        if !(2..=3).contains(&self.nodes) {
            return Err(BoundsError::NodeCount(self.nodes));
        }
        if self.slots < if self.change { 2 } else { 1 } {
            return Err(BoundsError::TooFewSlots(self.slots));
        }
        let learns = |node: u64| self.change && node > 2;
        let members = (1..=self.nodes as u64)
            .map(|node| Member {
                node: NodeId(node),
                incarnation: Incarnation(1),
                name: format!("n{node}"),
                region: format!("r{node}"),
                zone: format!("z{node}"),
                address: format!("n{node}:1"),
                client_url: String::new(),
                role: if learns(node) { Role::Learner } else { Role::Voter },
            })
            .collect();
        let window = if self.change { self.slots - 1 } else { self.slots };
        let proposal = Proposal {
            epoch: Epoch(1),
            alpha: u32::try_from(window).map_err(|_| BoundsError::TooManySlots(self.slots))?,
            system: self.system.clone(),
            members,
        };
        Configuration::new(proposal).map_err(BoundsError::InvalidConfiguration)
    }

    /// Returns the configuration that leaders are asked to change to, if the bounds include a change.
    ///
    /// # Errors
    /// [`BoundsError`] if the initial or the new configuration is invalid.
    pub fn next_configuration(&self) -> Result<Option<Configuration>, BoundsError> {
        let mut proposal = self.configuration()?.proposal().clone();
        proposal.epoch = Epoch(2);
        proposal.members.remove(0);
        proposal.members.iter_mut().for_each(|member| member.role = Role::Voter);
        let next = self.change.then(|| Configuration::new(proposal)).transpose();
        next.map_err(BoundsError::InvalidConfiguration)
    }
}
