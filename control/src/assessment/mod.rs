//! The assessment of a change: which logs it affects, and what each of them would lose.
//!
//! | rule | what could happen without it |
//! |---|---|
//! | M1: a change is assessed for every log that it affects, including deleted keyspaces | a change of the cluster's members takes the quorum of a keyspace, and nobody has accepted that |
//! | M2: a finding names a log that the change makes worse | a keyspace that has failed blocks repairs in other regions |
//! | M3: a disk that is replaced does not count, not even for its own replacement | a keyspace waits forever for a vote from a disk that is gone |
//! | M14: a running node is given up only while its keyspaces are settled | a step needs a replica that never starts |
//! | M15: etcd's `MemberRemove` counts the node as lost, and waits for its keyspaces | it is destroyed while needed |
//! | M17: each new fatal failure is a finding or a warning | a second region becomes indispensable unnoticed |
//! | M20: a change is also judged with the voters that are down | the next failure stops writes, unannounced |
//!
//! Callers do not select logs or checks. They only state which risks they accept.

mod deletion;
mod down_voters;
mod finding;
mod following;
mod keyspace;
mod links;
mod node;
mod readiness;
mod reconfiguration;
mod release;
mod removal;
mod replicas;
mod report;
mod risk;
#[cfg(test)]
mod tests;
mod tolerance;
mod warning;

use std::collections::BTreeSet;

use quorum::goal::SurvivalGoal;
use quorum::{Configuration, NodeId};
use storage::machine::PlacementRule;

pub use deletion::{DeletionError, SEAL_COMMITS, check_deletion};
pub use finding::{Assessment, Finding, FollowError, MissingQuorum, PlannedChange, Problem, Refusal};
pub(crate) use links::find_separation_by;
pub(crate) use readiness::MemberVotes;
pub use readiness::assess_creation;
pub use reconfiguration::{adopt_current_region, find_outsider, may_affect};
pub use release::Removal;
pub use removal::{LocalReplica, is_complete, logs_needing_node};
pub use report::{AssessmentReport, FindingReport, FollowingReport, WarningReport};
pub use risk::Risk;
pub use tolerance::{AddedRisk, added_risks, risks_of_new_keyspace};
pub use warning::Warning;

use crate::view::{ClusterView, LogView};

/// A change that an administrator or a node requests.
#[derive(Clone, Debug)]
pub enum Change {
    /// The node stops for maintenance, and returns with its disk (V2, V3).
    Stop(NodeId),
    /// The node joins by itself with an empty disk (V7). It may be new to the cluster.
    ReplaceDisk(NodeId),
    /// A learner of the cluster promotes itself (V7).
    Promote {
        /// The learner.
        node: NodeId,
        /// The configuration of `default` in which it votes.
        next: Configuration,
    },
    /// An administrator changes the members or the quorum system of a log.
    Reconfigure(Reconfiguration),
    /// A keyspace gets a new placement.
    Place {
        /// The name of the keyspace.
        log: String,
        /// The new rule.
        rule: PlacementRule,
    },
    /// A log gets a survival goal.
    SetGoal {
        /// The name of the keyspace.
        log: String,
        /// The goal. Without a home region, the log keeps its own.
        goal: SurvivalGoal,
    },
}

/// An administrator's change of a configuration. The keyspaces follow a change of the members of `default`.
#[derive(Clone, Debug)]
pub struct Reconfiguration {
    /// The name of the keyspace.
    pub log: String,
    /// The requested configuration.
    pub next: Configuration,
    /// Whether the change ends the log's survival goal.
    pub ends_goal: bool,
    /// M15: whether the removed nodes count as lost, as for etcd's `MemberRemove`, whose client may give up waiting
    /// for the keyspaces. Otherwise they keep running until all keyspaces have retired them.
    pub destroys_removed: bool,
    /// If the change alters a peer address: the members that do not respond at their addresses in `next`.
    pub unreachable: BTreeSet<NodeId>,
}

impl Reconfiguration {
    /// Returns a reconfiguration that keeps the log's goal and the removed nodes, and whose peer addresses all work.
    #[must_use]
    pub fn new(log: &str, next: Configuration) -> Reconfiguration {
        Reconfiguration {
            log: log.to_owned(),
            next,
            ends_goal: false,
            destroys_removed: false,
            unreachable: BTreeSet::new(),
        }
    }
}

impl Change {
    /// Returns the change for [`Reconfiguration::new`].
    #[must_use]
    pub fn reconfigure(log: &str, next: Configuration) -> Change {
        Change::Reconfigure(Reconfiguration::new(log, next))
    }
}

/// Returns what the change would do to each log that it affects.
///
/// A change of one keyspace reads only that keyspace, and the members of `default`. A change of `default` that keeps
/// the members reads no keyspace.
#[must_use]
pub fn assess(view: &ClusterView, change: &Change) -> Assessment {
    let mut assessment = Assessment::default();
    let name = match change {
        Change::Reconfigure(Reconfiguration { log, .. }) | Change::Place { log, .. } | Change::SetGoal { log, .. } => {
            log
        }
        Change::Stop(_) | Change::ReplaceDisk(_) | Change::Promote { .. } => view.default.name(),
    };
    let Some(mut subject) = Subject::find(view, name) else {
        assessment.add(name, Problem::NoLeader);
        return assessment;
    };
    subject.is_automatic = matches!(change, Change::Promote { .. });

    match change {
        Change::Stop(node) => node::assess_stop(&subject, *node, &mut assessment),
        Change::ReplaceDisk(node) => node::assess_new_disk(&subject, *node, &mut assessment),
        Change::Promote { node, next } => node::assess_promotion(&subject, *node, next, &mut assessment),
        Change::Reconfigure(change) => reconfiguration::assess(&subject, change, &mut assessment),
        Change::Place { rule, .. } => keyspace::assess_placement(&subject, rule, &mut assessment),
        Change::SetGoal { goal, .. } => keyspace::assess_goal(&subject, goal, &mut assessment),
    }
    assessment
}

/// A log under assessment.
struct Subject<'a> {
    view: &'a ClusterView,
    log: &'a LogView,
    /// The newest configuration of the log.
    present: &'a Configuration,
    /// The newest configuration of `default`.
    cluster: &'a Configuration,
    /// Whether a node makes the change by itself.
    is_automatic: bool,
}

impl<'a> Subject<'a> {
    fn of(view: &'a ClusterView, log: &'a LogView) -> Option<Subject<'a>> {
        Some(Subject {
            view,
            log,
            present: log.newest()?,
            cluster: view.default.newest()?,
            is_automatic: false,
        })
    }

    fn find(view: &'a ClusterView, name: &str) -> Option<Subject<'a>> {
        Subject::of(view, view.log(name)?)
    }

    fn name(&self) -> &'a str {
        self.log.name()
    }
}
