//! Slack: the fault tolerance that remains while some members are down.
//!
//! A health check is not enough, because a cluster that cannot survive another failure looks just as healthy as one
//! without any failure. The slack is the fault tolerance of the quorum rule after the members that are down are removed
//! from it.

use crate::minimal::TooManySetsError;
use crate::resilience::{FailureDomain, survives};
use crate::{Configuration, NodeSet, Phase, QuorumSystem, Rule};
use alloc::vec::Vec;

impl Rule {
    /// Returns the rule restricted to the members in `alive`, which is satisfied by the same subsets of `alive`.
    /// Returns `None` if the rule can no longer be satisfied.
    #[must_use]
    pub fn restricted(&self, alive: NodeSet) -> Option<Rule> {
        match self {
            Rule::Node(index) => alive.contains(*index).then_some(Rule::Node(*index)),
            Rule::Threshold { k, of } => {
                let left = |(weight, rule): &(u32, Rule)| rule.restricted(alive).map(|rule| (*weight, rule));
                let of: Vec<_> = of.iter().filter_map(left).collect();
                let reach = crate::rule::total_weight(&of);
                (reach >= u64::from(*k)).then_some(Rule::Threshold { k: *k, of })
            }
        }
    }
}

impl Configuration {
    /// Returns how many more arbitrary units of `domain` may fail while the members in `alive` still have a quorum of
    /// `phase` and a possible leader. Returns `None` if they have none now. Only voters count.
    ///
    /// # Errors
    /// [`TooManySetsError`] if there are too many combinations of quorums and units.
    pub fn slack(&self, phase: Phase, domain: FailureDomain, alive: NodeSet) -> Result<Option<u32>, TooManySetsError> {
        let Some(left) = self.availability(phase).restricted(alive & self.universe()) else {
            return Ok(None);
        };
        let units: Vec<NodeSet> = self.units(domain).into_iter().map(|unit| unit.members).collect();
        survives(&left, &units).map(Some)
    }
}
