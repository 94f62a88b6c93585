//! What `synod status` and the console say about a cluster: a headline, and the findings below it.
//!
//! Both collect a [`Survey`], the command from the admin ports and the console by calls between nodes. Everything here
//! is a pure function of it. A finding's text is a line of `synod status`. The console also shows its title and level.

pub mod backup;
mod backup_access;
pub mod data_loss;
mod failover;
mod headline;
pub mod keyspaces;
mod leaders;
mod nodes;
mod remedies;
pub mod slow_writes;
#[cfg(test)]
mod tests;
pub mod verdict;

use control::verdict::Verdict;
use serde::Serialize;
use settings::keyspace::DEFAULT;
use status::NodeStatus;
use status::settings_comparison::SettingsComparison;

use crate::admin_http::keyspace_of;
use crate::survey::availability::Availability;
use crate::survey::cluster_status::ClusterStatus;
use crate::survey::keyspaces::KeyspaceSummary;
use crate::survey::verdict::VerdictError;

/// What is known about a cluster.
pub struct Survey<'a> {
    /// The statuses of the selected log, which is usually `default`.
    pub live: &'a ClusterStatus,
    /// The availability according to `verdict`.
    pub now: &'a Availability,
    /// The verdict over all keyspaces, or why there is none.
    pub verdict: Result<&'a Verdict, &'a VerdictError>,
    /// All keyspaces, or nothing if there is only the selected one.
    pub keyspaces: &'a [KeyspaceSummary],
    /// The comparison of the members' settings.
    pub settings: Option<&'a SettingsComparison>,
    /// Where the statuses were collected.
    pub vantage: Vantage,
}

/// The place from which a survey has asked the nodes.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Vantage {
    /// A command, which may reach nodes that do not reach each other.
    Command,
    /// A node, which cannot tell the failure of all its peers from that of its own network.
    Node,
}

/// One statement about a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// How urgent it is.
    pub level: Level,
    /// A short sentence for its kind, without names.
    pub title: &'static str,
    /// The statement.
    pub text: String,
}

/// The urgency of a finding, ordered from the highest to the lowest.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    /// Clients or data are affected, or will be by the next failure.
    Bad,
    /// An administrator should act.
    Warn,
    /// A remedy for another finding.
    Advice,
    /// A fact that needs no action.
    Note,
    /// Something works.
    Good,
}

/// The state of one thing in a few words, such as a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Condition {
    /// How urgent it is.
    pub level: Level,
    /// The state.
    pub text: String,
}

impl Finding {
    /// Creates a finding.
    pub fn new(level: Level, title: &'static str, text: impl Into<String>) -> Finding {
        let text = text.into();
        Finding { level, title, text }
    }

    /// Creates a finding on which an administrator should act.
    pub fn warning(title: &'static str, text: impl Into<String>) -> Finding {
        Finding::new(Level::Warn, title, text)
    }

    /// Creates a finding that needs no action.
    pub fn note(title: &'static str, text: impl Into<String>) -> Finding {
        Finding::new(Level::Note, title, text)
    }
}

impl Condition {
    /// Creates a condition.
    pub fn new(level: Level, text: impl Into<String>) -> Condition {
        let text = text.into();
        Condition { level, text }
    }
}

impl Survey<'_> {
    /// Returns all findings, in the order in which `synod status` prints them.
    #[must_use]
    pub fn findings(&self) -> Vec<Finding> {
        let sources = [
            verdict::find,
            data_loss::find,
            nodes::find_differences,
            remedies::find,
            keyspaces::find,
            leaders::find,
            slow_writes::find,
            failover::find,
            backup::find,
            backup_access::find,
            nodes::find_warnings,
        ];
        sources.into_iter().flat_map(|find| find(self)).collect()
    }

    /// Returns the first line of `synod status`. Its title is that of the most urgent of `findings` if nothing is wrong
    /// with the quorums.
    #[must_use]
    pub fn headline(&self, findings: &[Finding]) -> Finding {
        headline::of(self, findings)
    }

    /// Returns the name of each keyspace that a replica has reported on, with that status: the leader's, if known.
    #[must_use]
    pub fn logs(&self) -> Vec<(&str, &NodeStatus)> {
        if self.keyspaces.is_empty() {
            return vec![(self.selected().unwrap_or(DEFAULT), self.live.most_current())];
        }
        let keyspaces = self.keyspaces.iter();
        keyspaces
            .filter_map(|keyspace| Some((keyspace.name.as_str(), keyspace.status.as_ref()?)))
            .collect()
    }

    /// Returns the keyspace that the endpoints name, if any.
    fn selected(&self) -> Option<&str> {
        keyspace_of(&self.live.nodes[0].0)
    }

    /// Returns the status of the node that has made the survey, if it has peers and reaches none of them.
    fn isolated_node(&self) -> Option<&NodeStatus> {
        let [(_, status)] = &self.live.nodes[..] else {
            return None;
        };
        let mut peers = status
            .members
            .iter()
            .filter(|member| member.node != status.node)
            .peekable();
        let is_alone = peers.peek().is_some() && peers.all(|peer| !peer.connected);
        // The lost nodes of a recovery are known to be gone.
        let is_in_service = status.may_stop.is_none() && status.recovery.is_none();
        (self.vantage == Vantage::Node && is_alone && is_in_service && !status.can_commit()).then_some(status)
    }
}
