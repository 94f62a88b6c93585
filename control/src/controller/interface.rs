//! The inputs and outputs of a [`LogController`](super::LogController).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use paxos::{MemberId, RiskWaivers};
use quorum::goal::{AdaptTimings, ChangeReason, Presence};
use quorum::latency::RoundTrips;
use quorum::{Configuration, Epoch, Incarnation, NodeId};
use storage::machine::{AdoptedPlacement, GoalRecord, GoalReport, Keyspace};

use crate::links::FailedLink;
use crate::mutant::{ControlMutant, mutated};
use crate::view::LogView;

/// The delays of a controller.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct ControllerTimings {
    /// The delays before a member counts as lost, and as back.
    pub adapt: AdaptTimings,
    /// The pause before a task that has succeeded runs again.
    pub step_interval: Duration,
    /// The pause before a task that has failed runs again. With local reads, every attempt makes reads wait (D13).
    pub retry_interval: Duration,
    /// How long a leader outside the home region leaves a change for the goal to its successor there, which knows the
    /// round trips from that region.
    pub transfer_wait: Duration,
}

impl Default for ControllerTimings {
    fn default() -> ControllerTimings {
        ControllerTimings {
            adapt: AdaptTimings {
                // A silent member is noticed one election timeout later than one that has closed its connection.
                lost_after: Duration::from_secs(4),
                ..AdaptTimings::default()
            },
            step_interval: Duration::from_millis(100),
            retry_interval: Duration::from_secs(1),
            transfer_wait: Duration::from_secs(3),
        }
    }
}

/// What the leader of a log knows without asking another node.
#[derive(Clone, Debug)]
pub struct LeaderView<'a> {
    /// The leader.
    pub node: NodeId,
    /// The log's newest configuration.
    pub present: &'a Configuration,
    /// Whether an earlier configuration is not retired yet.
    pub is_changing: bool,
    /// The members that have responded within an election timeout and do not abstain. That includes the learners and
    /// the leader.
    pub voting: BTreeSet<NodeId>,
    /// The nodes that have a maintenance permit.
    pub in_maintenance: BTreeSet<NodeId>,
    /// The links that are down although both of their nodes run.
    pub failed_links: Vec<FailedLink>,
    /// The goal in the log's applied state.
    pub goal: Option<&'a GoalRecord>,
    /// The home region in the log's applied state; empty if it has none.
    pub home: &'a str,
    /// The known round trips.
    pub round_trips: RoundTrips,
    /// The wall clock, in seconds since 1970. It only dates reports.
    pub unix_seconds: u64,
    /// Where the log's members come from.
    pub members: MemberSource<'a>,
}

/// Where the members of a log come from.
#[derive(Clone, Debug)]
pub enum MemberSource<'a> {
    /// The log is that of `default`, whose members the controller does not change.
    Administrator,
    /// The log is that of a keyspace, but this node lacks its row or the configuration of `default`.
    Unknown,
    /// The log is that of a keyspace.
    Catalogue(CatalogueView<'a>),
}

/// What the leader of a keyspace knows from its own replica of `default`. All of it may be stale.
#[derive(Clone, Debug)]
pub struct CatalogueView<'a> {
    /// The keyspace's row.
    pub row: &'a Keyspace,
    /// The placement in the applied state of the keyspace's own log.
    pub adopted: Option<&'a AdoptedPlacement>,
    /// M13: whether a deletion has sealed the keyspace's own log.
    pub is_sealed: bool,
    /// The newest configuration of `default`.
    pub cluster: &'a Configuration,
    /// The nodes that have started and vote in `default`.
    pub cluster_voting: BTreeSet<NodeId>,
    /// See [`LogView::excluded_disks`].
    pub excluded_disks: BTreeMap<NodeId, Incarnation>,
    /// This node's identity in `default`.
    pub disk: MemberId,
    /// R6: whether `default` has told this node that it may stop.
    pub may_stop: bool,
}

impl LeaderView<'_> {
    /// M13: returns whether the keyspace is deleted, or sealed for its deletion.
    pub(crate) fn is_being_deleted(&self) -> bool {
        let MemberSource::Catalogue(catalogue) = &self.members else {
            return false;
        };
        catalogue.row.deleted.is_some() || (catalogue.is_sealed && !mutated(ControlMutant::SealedReconfigured))
    }

    pub(crate) fn to_log_view(&self) -> LogView {
        let catalogue = match &self.members {
            MemberSource::Catalogue(catalogue) => Some(catalogue),
            MemberSource::Administrator | MemberSource::Unknown => None,
        };
        LogView {
            row: catalogue.map(|catalogue| catalogue.row.clone()),
            excluded_disks: catalogue
                .map(|catalogue| catalogue.excluded_disks.clone())
                .unwrap_or_default(),
            configurations: vec![self.present.clone()],
            goal: self.goal.cloned(),
            home: self.home.to_owned(),
            ..LogView::default()
        }
    }

    pub(crate) fn presence(&self, node: NodeId) -> Presence {
        if self.in_maintenance.contains(&node) {
            Presence::Maintenance
        } else if self.voting.contains(&node) {
            Presence::Voting
        } else {
            Presence::Silent
        }
    }
}

/// The result of a step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Actions {
    /// A request to the controller's own log.
    pub log: Option<Action>,
    /// A command to propose in the log of `default`.
    pub catalogue: Option<Bytes>,
}

/// One step of a task in the controller's own log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Wait until the state has applied everything that is committed. Each change for a goal begins with this.
    ReadBarrier,
    /// M9: wait until the [`CatalogueView`] has everything that `default` has committed.
    CatalogueBarrier,
    /// Run a vote check of these members. Succeeds with [`Outcome::Voters`].
    PollVoters(Vec<NodeId>),
    /// Propose this command. It has failed if the state machine rejects it.
    Propose(Bytes),
    /// Propose [`GoalCommand::Report`](storage::machine::GoalCommand::Report).
    Report(GoalReport),
    /// Propose a configuration.
    Reconfigure(Box<Reconfiguration>),
}

/// A change of the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reconfiguration {
    /// The next configuration.
    pub next: Configuration,
    /// The risks that an administrator has accepted.
    pub waivers: RiskWaivers,
    /// The reason for the change, for logs, metrics and checkers.
    pub purpose: Purpose,
}

/// The reason for a [`Reconfiguration`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// S4, S5: the members follow the cluster and the placement. If they stay the same, the change is a fence.
    Members {
        /// The epoch of the configuration of `default`.
        cluster: Epoch,
        /// The version of the placement.
        placement: Option<u64>,
    },
    /// The quorum system follows the goal.
    Goal {
        /// Why the new system is better.
        reason: ChangeReason,
        /// The nodes that it treats as lost.
        lost: Vec<NodeId>,
    },
}

/// The result of an [`Action`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The request has succeeded.
    Done,
    /// These members have answered the vote check.
    Voters(BTreeSet<NodeId>),
    /// R5: the configuration was rejected because members are behind.
    NotReady,
    /// The request was rejected, or its outcome is unknown. The text is only shown.
    Failed(String),
}
