//! Which members of a log can vote now, and whether the log keeps its quorums without one of them.
//!
//! Every decision that depends on the current state of members goes through [`Voters`]: self-join, maintenance permits,
//! automatic membership changes, the cluster's status and the slack metrics. So they cannot disagree about a quorum.

use alloc::vec::Vec;

use crate::minimal::TooManySetsError;
use crate::resilience::FailureDomain;
use crate::{Configuration, Member, NodeId, NodeSet, Phase, QuorumSystem};

/// The members that can vote now, for each of a log's configurations that is not retired. The log needs a quorum in
/// every one of these configurations.
#[derive(Clone, PartialEq, Debug)]
pub struct Voters(Vec<(Configuration, NodeSet)>);

impl Voters {
    /// Creates the set from `votes`, which returns whether a node's process would vote now. A running process is always
    /// the node's newest incarnation. So if an older configuration lists an earlier incarnation of the node, that
    /// member counts as unavailable.
    #[must_use]
    pub fn new(configurations: &[Configuration], votes: impl Fn(NodeId) -> bool) -> Voters {
        let is_replaced = |member: &Member| {
            let mut incarnations = configurations.iter().filter_map(|other| other.member(member.node));
            incarnations.any(|other| other.incarnation > member.incarnation)
        };
        let voting = |configuration: &Configuration| {
            let members = (0_u8..).zip(configuration.members());
            let voting = members.filter(|(_, member)| votes(member.node) && !is_replaced(member));
            let voting: NodeSet = voting.map(|(index, _)| index).collect();
            (configuration.clone(), voting & configuration.universe())
        };
        Voters(configurations.iter().map(voting).collect())
    }

    /// Returns the voters under the assumption that every member is available.
    #[must_use]
    pub fn all(configurations: &[Configuration]) -> Voters {
        let all = |configuration: &Configuration| (configuration.clone(), configuration.universe());
        Voters(configurations.iter().map(all).collect())
    }

    /// Returns the voters that remain if this node stops.
    #[must_use]
    pub fn without(mut self, node: NodeId) -> Voters {
        for (configuration, voting) in &mut self.0 {
            let mut members = (0_u8..).zip(configuration.members());
            if let Some((index, _)) = members.find(|(_, member)| member.node == node) {
                *voting = voting.minus(NodeSet::single(index));
            }
        }
        self
    }

    /// Each configuration, with its members that vote.
    pub fn iter(&self) -> impl Iterator<Item = (&Configuration, NodeSet)> {
        self.0.iter().map(|(configuration, voting)| (configuration, *voting))
    }

    /// Returns whether the voters hold a quorum of this phase in every configuration.
    #[must_use]
    pub fn has_quorum(&self, phase: Phase) -> bool {
        self.iter()
            .all(|(configuration, voting)| configuration.is_quorum(phase, voting))
    }

    /// Returns a phase for which the voters have no quorum, or `None` if the log can both commit and elect a leader.
    #[must_use]
    pub fn missing_quorum(&self) -> Option<Phase> {
        self.iter()
            .find_map(|(configuration, voting)| configuration.missing_quorum(voting))
    }

    /// Returns the voting members that cannot vote now, each node once.
    #[must_use]
    pub fn unavailable(&self) -> Vec<&Member> {
        let mut unavailable: Vec<&Member> = Vec::new();
        for (configuration, voting) in self.iter() {
            for index in configuration.universe().minus(voting).iter() {
                let member = &configuration.members()[usize::from(index)];
                if unavailable.iter().all(|known| known.node != member.node) {
                    unavailable.push(member);
                }
            }
        }
        unavailable
    }

    /// Returns the smallest [`Configuration::slack`] of the configurations; `None` if one has no quorum of the phase.
    ///
    /// # Errors
    /// [`TooManySetsError`] if there are too many combinations of quorums and failure domains.
    pub fn slack(&self, phase: Phase, domain: FailureDomain) -> Result<Option<u32>, TooManySetsError> {
        let mut least: Option<u32> = None;
        for (configuration, voting) in self.iter() {
            let Some(slack) = configuration.slack(phase, domain, voting)? else {
                return Ok(None);
            };
            least = Some(least.map_or(slack, |least| least.min(slack)));
        }
        Ok(least)
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;

    /// Builds a configuration with one member for each of the given incarnations.
    fn configuration(system: &str, incarnations: &[u64]) -> Configuration {
        let mut text = format!("system = \"{system}\"\n");
        for (node, incarnation) in (1..).zip(incarnations) {
            text += &format!(
                "[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"r\"\naddress = \"h:{node}\"\nincarnation = {incarnation}\n"
            );
        }
        toml::from_str(&text).expect("safe")
    }

    #[test]
    fn a_log_can_do_without_a_node_only_if_it_still_commits_and_elects() {
        let voters = Voters::new(&[configuration("counts 4/2", &[1; 5])], |node| node != NodeId(5));
        assert_eq!(voters.missing_quorum(), None);
        assert_eq!(voters.clone().without(NodeId(5)), voters);
        assert_eq!(voters.clone().without(NodeId(9)), voters);

        let three = voters.without(NodeId(4));
        assert_eq!(three.missing_quorum(), Some(Phase::One));
        assert!(three.has_quorum(Phase::Two));
        let slack = |phase| three.slack(phase, FailureDomain::Node).expect("few nodes");
        assert_eq!(Phase::BOTH.map(slack), [None, Some(1)]);
        let unavailable: Vec<u64> = three.unavailable().iter().map(|member| member.node.0).collect();
        assert_eq!(unavailable, [4, 5]);

        let one = three.without(NodeId(3)).without(NodeId(2));
        assert_eq!(one.missing_quorum(), Some(Phase::Two));
    }

    #[test]
    fn a_new_disk_does_not_vote_for_the_one_that_it_replaces() {
        let during = [[1, 1, 1], [1, 1, 2]].map(|incarnations| configuration("majority", &incarnations));
        let voters = Voters::new(&during, |node| node != NodeId(2));
        assert_eq!(voters.missing_quorum(), Some(Phase::Two));
        let after = Voters::new(&during[1..], |node| node != NodeId(2));
        assert_eq!(after.missing_quorum(), None);
        assert_eq!(Voters::all(&during).missing_quorum(), None);
    }
}
