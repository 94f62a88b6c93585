//! Describes why keyspaces do not work, in a sentence whose length does not depend on their number.

use std::collections::{BTreeMap, BTreeSet};

use quorum::{Member, NodeId};

use super::State;

/// A sentence names at most this many nodes and regions, and this many causes.
const MAX_NAMES: usize = 4;
const MAX_CAUSES: usize = 2;

/// The causes for one keyspace, or for several.
#[derive(Clone, Debug, Default)]
pub(super) struct Causes {
    /// The voters that are down, with their names.
    pub(super) down: BTreeMap<NodeId, String>,
    pub(super) others: BTreeSet<String>,
}

impl Causes {
    pub(super) fn add(&mut self, other: &Causes) {
        self.down.extend(other.down.clone());
        self.others.extend(other.others.clone());
    }

    /// Returns the causes as text. A region of several nodes that are all down is named in their place.
    pub(super) fn describe(&self, cluster: &[Member]) -> String {
        let is_down = |region: &&str| {
            let mut members = cluster.iter().filter(|member| member.region == *region);
            members.clone().count() > 1 && members.all(|member| self.down.contains_key(&member.node))
        };

        let mut names = Vec::new();
        for (node, name) in &self.down {
            let member = cluster.iter().find(|member| member.node == *node);
            let region = member.map(|member| member.region.as_str()).filter(is_down);
            let name = region.unwrap_or(name);
            if !names.contains(&name) {
                names.push(name);
            }
        }

        let down = match names.as_slice() {
            [] => None,
            [name] => Some(format!("{name} is down")),
            _ if names.len() > MAX_NAMES => Some(format!("{} nodes are down", self.down.len())),
            [names @ .., last] => Some(format!("{} and {last} are down", names.join(", "))),
        };

        let mut parts: Vec<String> = down.into_iter().chain(self.others.iter().cloned()).collect();
        if parts.len() > MAX_CAUSES {
            let omitted = parts.split_off(MAX_CAUSES).len();
            parts.push(format!("and {omitted} more"));
        }
        parts.join(", ")
    }
}

/// Returns the sentence for `count` of `total` keyspaces in `state`.
pub(super) fn summary(state: State, count: usize, total: usize, cause: &str) -> String {
    match (state, count, total) {
        (State::Working, _, 1) => "writes work".to_owned(),
        (State::Working, ..) if count < total => {
            format!(
                "{count} of {total} keyspaces work; the rest are closed for a restore or a deletion, or after a rollback"
            )
        }
        (State::Working, ..) => format!("all {total} keyspaces work"),
        (State::Unknown, _, 1) => format!("it is unknown whether writes work: {cause}"),
        (State::Unknown, ..) => format!("the state of {count} of {total} keyspaces is unknown: {cause}"),
        (State::Stopped, _, 1) => format!("writes have stopped: {cause}"),
        (State::Stopped, 1, _) => format!("1 of {total} keyspaces has stopped: {cause}"),
        (State::Stopped, ..) => format!("{count} of {total} keyspaces have stopped: {cause}"),
    }
}
