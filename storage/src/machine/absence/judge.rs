//! Whether every log can spare a node (V2, V3).
//!
//! The node that is asked reads the list, then asks each leader whom it hears (K2). So the state machine reads nothing outside its log. Of two
//! nodes that ask at once, one is judged again (V4).

use std::collections::BTreeSet;
use std::fmt;

use quorum::{Configuration, NodeId, NodeSet, Phase, Voters};

use super::{LeaveKind, Leaves};
use crate::machine::slip::{Slip, slips};

/// A log, and whom its leader hears.
#[derive(Clone, Debug)]
pub struct Hearing {
    /// The name of its keyspace.
    pub log: String,
    /// Its configurations that are not retired: each needs its quorums.
    pub configurations: Vec<Configuration>,
    /// The nodes whose votes the leader would get; `None` if no leader has answered.
    pub heard: Option<BTreeSet<NodeId>>,
}

impl Hearing {
    /// Whether the leader has answered, and would get the vote of this node.
    #[must_use]
    pub fn hears(&self, node: NodeId) -> bool {
        self.heard.as_ref().is_some_and(|heard| heard.contains(&node))
    }

    /// The members that can vote now; `None` if no leader has answered.
    #[must_use]
    pub fn voters(&self) -> Option<Voters> {
        let heard = self.heard.as_ref()?;
        Some(Voters::new(&self.configurations, |node| heard.contains(&node)))
    }
}

/// Why a node may not go now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Indispensable {
    /// Nothing is known about this log, in which it votes.
    Unanswered(String),
    /// A log needs it.
    Needed {
        /// The name of its keyspace.
        log: String,
        /// The phase that needs it.
        phase: Phase,
        /// Whether it is needed only if one more node fails.
        as_reserve: bool,
        /// The names of the voters whose absence is in the way.
        away: Vec<String>,
    },
}

impl fmt::Display for Indispensable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Indispensable::Unanswered(log) => write!(f, "no leader of {log} answers, so {log} may need it"),
            Indispensable::Needed {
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

impl Leaves {
    /// Whether the logs are asked before `node` gets a leave of this kind. One that stops in any case keeps its leave, or others would
    /// count on it.
    #[must_use]
    pub fn needs_judging(&self, node: NodeId, kind: LeaveKind) -> bool {
        let is_firm = self
            .nodes
            .get(&node)
            .is_some_and(|leave| leave.kind > LeaveKind::Granted);
        kind != LeaveKind::Forced && !is_firm
    }

    /// Checks that each of these logs can spare `node`. The first is that of `default`.
    ///
    /// # Errors
    /// The first log that cannot, or may not.
    pub fn judge(&self, node: NodeId, logs: &[Hearing]) -> Result<(), Indispensable> {
        let asked = if slips(Slip::KeyspacesUnasked) { 1 } else { logs.len() };
        logs.iter().take(asked).try_for_each(|log| {
            let voters = log.voters().unwrap_or_else(|| Voters::all(&log.configurations));
            let mut configurations = voters.iter();
            configurations.try_for_each(|(configuration, voting)| self.judge_by(node, log, configuration, voting))
        })
    }

    fn judge_by(
        &self,
        node: NodeId,
        log: &Hearing,
        configuration: &Configuration,
        voting: NodeSet,
    ) -> Result<(), Indispensable> {
        let members = || (0_u8..).zip(configuration.members());
        let Some((going, _)) = members().find(|(_, member)| member.node == node && member.role.votes()) else {
            return Ok(());
        };
        if log.heard.is_none() {
            return Err(Indispensable::Unanswered(log.log.clone()));
        }
        let on_leave =
            members().filter(|(_, member)| self.nodes.contains_key(&member.node) && !slips(Slip::LeavesIgnored));
        let Some(shortage) = configuration.shortage(going, voting, on_leave.map(|(index, _)| index).collect()) else {
            return Ok(());
        };
        let away = members().filter(|(index, _)| shortage.away.contains(*index));
        Err(Indispensable::Needed {
            log: log.log.clone(),
            phase: shortage.phase,
            as_reserve: shortage.of_reserve,
            away: away.map(|(_, member)| member.name.clone()).collect(),
        })
    }
}
