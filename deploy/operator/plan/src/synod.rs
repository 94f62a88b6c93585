//! What the nodes of one region say about their cluster, and whom it can spare.

use std::collections::BTreeSet;

use quorum::{Configuration, Member, NodeId, NodeSet, Phase, QuorumSystem};

/// A cluster. It must be read after the [`Ledger`](crate::Ledger), and at the same node: then it is at least as new.
#[derive(Clone, Debug)]
pub struct Synod {
    /// The log of `default`, whose members are those of the cluster.
    pub default: Log,
    /// The logs of the other keyspaces, as far as a node of this region serves them.
    pub others: Vec<Log>,
    /// The names of the nodes that have leave of absence.
    pub leaves: Vec<String>,
    /// Whether a node of this region has a token for operators. Without one it takes changes only from its own pod.
    pub takes_changes: bool,
}

/// The log of a keyspace.
#[derive(Clone, Debug)]
pub struct Log {
    /// The keyspace.
    pub name: String,
    /// Its newest configuration.
    pub newest: Configuration,
    /// The earlier ones that are not retired: they need their quorums too.
    pub earlier: Vec<Configuration>,
    /// The members that answer and do not abstain.
    pub present: BTreeSet<NodeId>,
    /// The leader.
    pub leader: Option<NodeId>,
    /// Whether the leader has a phase 2 quorum.
    pub commits: bool,
    /// Whether a member abstains because its disk is full.
    pub disk_full: bool,
}

impl Synod {
    /// All logs.
    pub fn logs(&self) -> impl Iterator<Item = &Log> {
        std::iter::once(&self.default).chain(&self.others)
    }

    /// The member of the cluster with this name.
    #[must_use]
    pub fn member(&self, name: &str) -> Option<&Member> {
        self.default.newest.members().iter().find(|member| member.name == name)
    }

    /// Whether any member of the cluster answers there.
    pub(crate) fn hears(&self, region: &str) -> bool {
        let mut members = self.default.newest.members().iter();
        members.any(|member| member.region == region && self.default.present.contains(&member.node))
    }

    /// Whether every log keeps its quorums without this node, those that are absent or on leave, and the one that is `leaving`.
    ///
    /// Synod judges again when the node asks for leave. This judgement finds the node that is worth asking for, and is the only one
    /// while nodes give no leave: those of older builds, and those without a token.
    pub(crate) fn spares(&self, name: &str, leaving: Option<&str>) -> Result<(), String> {
        for log in self.logs() {
            let is_away = |member: &Member| {
                !log.present.contains(&member.node)
                    || self.leaves.contains(&member.name)
                    || leaving == Some(&member.name)
            };
            for configuration in log.configurations() {
                let voters = || configuration.members().iter().filter(|member| member.role.votes());
                if !voters().any(|member| member.name == name && log.present.contains(&member.node)) {
                    continue;
                }
                let away = voters().filter(|member| member.name != name && is_away(member));
                let away: Vec<&str> = away.map(|member| member.name.as_str()).collect();
                // With nobody else away, waiting would not help.
                if !away.is_empty()
                    && let Some(lacking) = lacks(configuration, |member| member.name != name && !is_away(member))
                {
                    let (log, verb, away) = (&log.name, if away.len() == 1 { "is" } else { "are" }, away.join(", "));
                    return Err(format!(
                        "{log} has no {lacking} without {name} while {away} {verb} away"
                    ));
                }
            }
        }
        Ok(())
    }
}

impl Log {
    /// The configurations that are not retired.
    pub fn configurations(&self) -> impl Iterator<Item = &Configuration> {
        self.earlier.iter().chain([&self.newest])
    }

    /// The leader's name.
    #[must_use]
    pub fn leader_name(&self) -> Option<&str> {
        let leader = self
            .configurations()
            .find_map(|configuration| configuration.member(self.leader?));
        leader.map(|member| member.name.as_str())
    }
}

/// The members for which `counts` holds.
pub(crate) fn those(configuration: &Configuration, counts: impl Fn(&Member) -> bool) -> NodeSet {
    let members = (0..).zip(configuration.members());
    members
        .filter(|(_, member)| counts(member))
        .map(|(index, _)| index)
        .collect()
}

/// What the members that stay lack for elections and commits.
pub(crate) fn lacks(configuration: &Configuration, stays: impl Fn(&Member) -> bool) -> Option<String> {
    let staying = those(configuration, stays);
    match Phase::BOTH
        .into_iter()
        .find(|phase| !configuration.is_quorum(*phase, staying))
    {
        Some(phase) => Some(format!("quorum of {phase}")),
        None => (staying & configuration.leaders())
            .is_empty()
            .then(|| "node that may lead".to_owned()),
    }
}
