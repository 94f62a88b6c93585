//! Which node should lead a log (rule E13).
//!
//! Every reason not to lead raises one number, the node's *reluctance*. The core sends it to the leader, and picks the
//! successor. An automatic transfer only goes to a less reluctant node, so no two reasons can undo each other.
//! [`quorum::succession`] has the order that results.
//!
//! | the node | its reluctance | as the leader, it transfers |
//! |---|---|---|
//! | is in the home region | 0 | |
//! | is outside it | its setting + 4 | after the failback delay; at once if the home is new |
//! | is slow | one more than itself and its replacement | at once |
//! | has a full disk | + 1,000,000 | at once |
//! | has a maintenance permit | + 1,000,000 | after the failback delay |
//! | is drained | + 2,000,000 | at once |
//! | is removed from the cluster | + 3,000,000 | at once |
//!
//! The controller repeats its request in every step. The core checks the successor (E11), and backs off (E12).

mod misplaced;
mod successors;
#[cfg(test)]
mod tests;

use std::time::Duration;

use paxos::{MAINTENANCE_RELUCTANCE, MemberId};
use quorum::succession::base_reluctance;
use quorum::{Member, NodeId};

pub use self::misplaced::MisplacedLeader;
pub use self::successors::Successors;

const DRAINED_RELUCTANCE: u32 = 2 * MAINTENANCE_RELUCTANCE;
const REMOVED_RELUCTANCE: u32 = 3 * MAINTENANCE_RELUCTANCE;

/// For how many step intervals a home region is new. After that, only the failback moves leadership there.
const NEW_HOME_INTERVALS: u32 = 10;

/// Returns whether the node with `disk` is removed from the cluster, whose newest known members are `members`.
#[must_use]
pub fn is_removed(disk: MemberId, members: &[Member], may_stop: bool) -> bool {
    may_stop || members.iter().all(|member| MemberId::of(member) != disk)
}

/// How fast a node is, compared with its peers.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub enum Speed {
    /// No peer would be much faster.
    #[default]
    Normal,
    /// A peer would be much faster.
    Slow {
        /// The lowest base reluctance of such a peer.
        replacement_reluctance: u32,
    },
    /// The node was slow recently.
    Recovering,
}

/// The reasons for a node not to lead, apart from its region.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeCondition {
    /// How fast the node is.
    pub speed: Speed,
    /// Whether its disk is full. It then leads only on its reserve, and the log accepts no puts.
    pub is_disk_full: bool,
    /// Whether its state has diverged from a majority's. A leader expires leases from its own state.
    pub is_quarantined: bool,
    /// Whether it has a maintenance permit.
    pub has_permit: bool,
    /// Whether a drain has begun.
    pub is_draining: bool,
    /// Whether it is removed from the cluster, although it may still be a member of this log.
    pub is_removed: bool,
}

/// What a node knows about one log.
#[derive(Clone, Debug)]
pub struct LeadershipView<'a> {
    /// This node.
    pub node: NodeId,
    /// Its region.
    pub region: &'a str,
    /// Its `reluctance` setting.
    pub configured_reluctance: u32,
    /// Its condition.
    pub condition: NodeCondition,
    /// The leader, if there is one that reaches a phase-2 quorum.
    pub leader: Option<NodeId>,
    /// The log's home region, or an empty string.
    pub home: &'a str,
    /// The members of all configurations that are not retired.
    pub members: Vec<&'a Member>,
    /// The members of the cluster. A move sets the new home before it adds them to the log.
    pub cluster: &'a [Member],
    /// Whether the log is `default`, which needs no home region.
    pub is_default: bool,
}

impl<'a> LeadershipView<'a> {
    /// Returns the home that this node should propose, if it leads and the present home has no member left.
    #[must_use]
    pub fn replacement_home(&self) -> Option<&'a str> {
        let mut members = self.members.iter().copied().chain(self.cluster);
        let is_vacant = !self.home.is_empty() && members.all(|member| member.region != self.home);
        if !self.leads() || !is_vacant {
            return None;
        }

        Some(if self.is_default { "" } else { self.region })
    }

    fn leads(&self) -> bool {
        self.leader == Some(self.node)
    }

    fn is_led_from_home(&self) -> bool {
        let leads_from_home = |member: &&Member| Some(member.node) == self.leader && member.region == self.home;
        self.home.is_empty() || self.members.iter().any(leads_from_home)
    }
}

/// Why a leader does not wait for the failback delay.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum TransferReason {
    /// It is removed from the cluster, so its catalogue gets no more updates.
    Removed,
    /// It is drained.
    Drained,
    /// Its disk is full.
    DiskFull,
    /// Its state has diverged.
    Diverged,
    /// It is slow.
    Slow,
    /// It is outside a new home region.
    NewHome,
}

/// What the executor must do, in the order of the fields.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct LeadershipActions {
    /// Give the core this reluctance.
    pub reluctance: Option<u32>,
    /// Request a transfer to [`paxos::PREFERRED_SUCCESSOR`].
    pub transfer: Option<TransferReason>,
    /// Read the latest state, and propose its [`LeadershipView::replacement_home`], if there still is one.
    pub reassign_home: bool,
}

/// Decides one node's part in the leadership of one log. Followers run it too.
#[derive(Clone, Debug)]
pub struct LeadershipController {
    interval: Duration,
    home: String,
    /// When the home region changed, until a leader is there.
    home_changed_at: Option<Duration>,
    /// While this node is slow or recovers: the reluctance of its latest replacement.
    replacement_reluctance: Option<u32>,
    /// The reluctance that the core was given.
    reluctance: Option<u32>,
}

impl LeadershipController {
    /// Creates the controller of a log whose home region is `home`. All nodes must step theirs once per `interval`.
    #[must_use]
    pub fn new(interval: Duration, home: &str) -> LeadershipController {
        LeadershipController {
            interval,
            home: home.to_owned(),
            home_changed_at: None,
            replacement_reluctance: None,
            reluctance: None,
        }
    }

    /// Returns what to do at the monotonic time `now`.
    pub fn step(&mut self, now: Duration, view: &LeadershipView) -> LeadershipActions {
        self.observe(now, view);

        let reluctance = self.rank(view);
        let has_changed = self.reluctance != Some(reluctance);
        self.reluctance = Some(reluctance);

        let transfer = if view.leads() {
            self.transfer_reason(now, view.condition)
        } else {
            None
        };
        LeadershipActions {
            reluctance: has_changed.then_some(reluctance),
            transfer,
            reassign_home: view.replacement_home().is_some(),
        }
    }

    fn observe(&mut self, now: Duration, view: &LeadershipView) {
        if self.home != view.home {
            view.home.clone_into(&mut self.home);
            self.home_changed_at = Some(now);
        }

        let period = self.interval * NEW_HOME_INTERVALS;
        self.home_changed_at
            .take_if(|at| now > *at + period || view.is_led_from_home());

        match view.condition.speed {
            Speed::Normal => self.replacement_reluctance = None,
            Speed::Slow { replacement_reluctance } => self.replacement_reluctance = Some(replacement_reluctance),
            Speed::Recovering => {}
        }
    }

    fn rank(&self, view: &LeadershipView) -> u32 {
        let mut reluctance = base_reluctance(view.configured_reluctance, view.region, view.home);
        // E13: a transfer goes only to a less reluctant node, so a slow node must rank behind its replacement.
        if let Some(other) = self.replacement_reluctance {
            reluctance = reluctance.max(other).saturating_add(1);
        }

        let condition = view.condition;
        let penalty = if condition.is_removed {
            REMOVED_RELUCTANCE
        } else if condition.is_draining || condition.is_quarantined {
            DRAINED_RELUCTANCE
        } else if condition.has_permit || condition.is_disk_full {
            MAINTENANCE_RELUCTANCE
        } else {
            0
        };
        reluctance.saturating_add(penalty)
    }

    fn transfer_reason(&self, now: Duration, condition: NodeCondition) -> Option<TransferReason> {
        if condition.is_removed {
            Some(TransferReason::Removed)
        } else if condition.is_draining {
            Some(TransferReason::Drained)
        } else if condition.is_quarantined {
            Some(TransferReason::Diverged)
        } else if condition.is_disk_full {
            Some(TransferReason::DiskFull)
        } else if matches!(condition.speed, Speed::Slow { .. }) {
            Some(TransferReason::Slow)
        } else {
            // Until their next step, the other nodes report their reluctance for the old home.
            let is_known_to_all = now >= self.home_changed_at? + self.interval;
            is_known_to_all.then_some(TransferReason::NewHome)
        }
    }
}
