//! Checks whether every log keeps its quorums if a node stops (V2, V3).
//!
//! The node that receives the request reads the list of permits, and then asks each leader which members it can reach
//! (K2). The state machine therefore reads nothing outside its own log. If two nodes request a permit concurrently, one
//! of the requests is checked again (V4).

use std::collections::BTreeSet;
use std::fmt;

use quorum::{Configuration, NodeId, NodeSet, Phase, Voters};

use super::{MaintenancePermits, PermitKind};
use crate::machine::mutant::{StorageMutant, mutated};

/// The configurations of a log, and the members that its leader can reach.
#[derive(Clone, Debug)]
pub struct LogAvailability {
    /// The name of the log's keyspace.
    pub log: String,
    /// The log's configurations that are not retired. Each of them needs its own quorums.
    pub configurations: Vec<Configuration>,
    /// The nodes whose votes the leader would get, or `None` if no leader has responded.
    pub heard: Option<BTreeSet<NodeId>>,
}

impl LogAvailability {
    /// Returns whether the leader has responded, and would get the vote of this node.
    #[must_use]
    pub fn is_reachable(&self, node: NodeId) -> bool {
        self.heard.as_ref().is_some_and(|heard| heard.contains(&node))
    }

    /// Returns the members that can vote now, or `None` if no leader has responded.
    #[must_use]
    pub fn voters(&self) -> Option<Voters> {
        let heard = self.heard.as_ref()?;
        Some(Voters::new(&self.configurations, |node| heard.contains(&node)))
    }
}

/// The reason why a node may not stop now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PermitRejection {
    /// No leader has responded for this log, in which the node votes.
    Unanswered(String),
    /// A log needs the node's vote.
    Needed {
        /// The name of the log's keyspace.
        log: String,
        /// The phase whose quorum needs the node.
        phase: Phase,
        /// Whether the node is needed only if one more node fails.
        as_reserve: bool,
        /// The names of the unavailable voters that make the node necessary.
        away: Vec<String>,
    },
}

impl fmt::Display for PermitRejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PermitRejection::Unanswered(log) => write!(f, "no leader of {log} answers, so {log} may need it"),
            PermitRejection::Needed {
                log,
                phase,
                as_reserve,
                away,
            } => {
                let (names, are) = (away.join(", "), if away.len() == 1 { "is" } else { "are" });
                let lacks = if *as_reserve {
                    "no node to spare for"
                } else {
                    "no quorum of"
                };
                write!(f, "{log} has {lacks} {phase} without it while {names} {are} away")
            }
        }
    }
}

impl MaintenancePermits {
    /// Returns whether the logs must be checked before `node` gets a permit of this kind. No check is needed for a
    /// forced permit, or if the node has already committed to stopping. Such a node must keep its permit, because
    /// checks for other nodes would otherwise assume that it stays available.
    #[must_use]
    pub fn needs_check(&self, node: NodeId, kind: PermitKind) -> bool {
        let is_firm = self
            .nodes
            .get(&node)
            .is_some_and(|leave| leave.kind > PermitKind::Granted);
        kind != PermitKind::Forced && !is_firm
    }

    /// Checks that each of these logs keeps its quorums without `node`. The first log must be that of `default`.
    ///
    /// # Errors
    /// Returns the rejection of the first log that needs the node, or whose leader has not responded.
    pub fn check(&self, node: NodeId, logs: &[LogAvailability]) -> Result<(), PermitRejection> {
        let asked = if mutated(StorageMutant::KeyspacesUnasked) {
            1
        } else {
            logs.len()
        };
        logs.iter().take(asked).try_for_each(|log| {
            let voters = log.voters().unwrap_or_else(|| Voters::all(&log.configurations));
            let mut configurations = voters.iter();
            configurations
                .try_for_each(|(configuration, voting)| self.check_configuration(node, log, configuration, voting))
        })
    }

    fn check_configuration(
        &self,
        node: NodeId,
        log: &LogAvailability,
        configuration: &Configuration,
        voting: NodeSet,
    ) -> Result<(), PermitRejection> {
        let members = || (0_u8..).zip(configuration.members());
        let Some((stopping, _)) = members().find(|(_, member)| member.node == node && member.role.votes()) else {
            return Ok(());
        };
        if log.heard.is_none() {
            return Err(PermitRejection::Unanswered(log.log.clone()));
        }
        let in_maintenance = members()
            .filter(|(_, member)| self.nodes.contains_key(&member.node) && !mutated(StorageMutant::LeavesIgnored));
        let Some(shortage) =
            configuration.shortfall_without(stopping, voting, in_maintenance.map(|(index, _)| index).collect())
        else {
            return Ok(());
        };
        let away = members().filter(|(index, _)| shortage.away.contains(*index));
        Err(PermitRejection::Needed {
            log: log.log.clone(),
            phase: shortage.phase,
            as_reserve: shortage.of_reserve,
            away: away.map(|(_, member)| member.name.clone()).collect(),
        })
    }
}
