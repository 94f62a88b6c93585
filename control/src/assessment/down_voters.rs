//! M20: judges a change with the voters that are down now.
//!
//! A change that ends the survival of any one node, zone or region waits until those voters are back, unless its risk
//! is accepted. Any other new fatal failure is a warning, so that a log that has no spare node can still be repaired.

use std::slice;

use quorum::resilience::{FailureDomain, FailureUnit};
use quorum::{Configuration, Member, NodeId, Voters};

use super::{AddedRisk, Risk};
use crate::fatal_failures::stopping_units;
use crate::mutant::{ControlMutant, mutated};
use crate::view::is_new;

/// The failures that a change makes fatal only for as long as some voters are down.
pub(super) struct DownVoterRisk {
    risk: Risk,
    /// The description, without advice.
    description: String,
    /// The names of the voters that are down and stay.
    down: String,
    /// Whether the change has to wait.
    must_wait: bool,
}

impl DownVoterRisk {
    /// Returns the risk of the smallest domain. A new voter counts as up, because its promotion waits for it.
    pub(super) fn find([before, after]: [&Configuration; 2], down: &[NodeId]) -> Option<DownVoterRisk> {
        let is_down = |member: &Member| down.contains(&member.node) && has_vote(before, member.node);
        let staying = Vec::from_iter(voters(after).filter(|it| is_down(it)).map(|it| it.name.as_str()));
        if staying.is_empty() || mutated(ControlMutant::DownVotersIgnored) {
            return None;
        }

        // M3: a node does not vote from the replacement of its disk until the new one has caught up.
        let is_replaced = |member: &Member| has_vote(before, member.node) && is_new(before, after, member.node);
        let is_absent = |member: &Member| is_down(member) || is_replaced(member);

        // A change that waits must not pass because one of the voters that it gives up restarts for a moment.
        let is_repair = is_repair([before, after], down);
        let was_down = |member: &Member| is_down(member) && (is_repair || has_vote(after, member.node));

        FailureDomain::ALL.into_iter().find_map(|domain| {
            let earlier = stopping_units(before, domain, was_down);
            // M17 covers the units that are fatal with all voters up.
            let permanent = stopping_units(after, domain, |_| false);
            let mut units = stopping_units(after, domain, is_absent);
            units.retain(|unit| earlier.iter().chain(&permanent).all(|known| known.name != unit.name));
            units.retain(|unit| {
                unit.members
                    .iter()
                    .any(|index| !is_absent(&after.members()[usize::from(index)]))
            });
            if units.is_empty() {
                return None;
            }

            // A configuration that has no quorum now is not adopted before more voters return (M10).
            let votes = |node| after.member(node).is_some_and(|member| !is_absent(member));
            let can_run = Voters::new(slice::from_ref(after), votes).missing_quorum().is_none();

            Some(DownVoterRisk {
                risk: Risk::outage(domain),
                description: describe(&staying, domain, &units),
                down: staying.join(", "),
                must_wait: earlier.is_empty() && can_run && !is_repair,
            })
        })
    }

    /// Returns the risk, if the change has to wait for it.
    pub(super) fn to_finding(&self) -> Option<AddedRisk> {
        let DownVoterRisk { description, down, .. } = self;
        self.must_wait.then(|| AddedRisk {
            description: format!("{description}. Start, replace or remove {down} first"),
            risk: self.risk,
            is_checked_by_leader: false,
        })
    }

    /// Returns the risk and the description for a warning.
    pub(super) fn into_warning(self) -> (Risk, String) {
        (self.risk, self.description)
    }
}

/// Returns whether a change gives up voters that are down, and no others.
fn is_repair([before, after]: [&Configuration; 2], down: &[NodeId]) -> bool {
    let nodes = voters(before).map(|member| member.node);
    let given_up = Vec::from_iter(nodes.filter(|node| !has_vote(after, *node) || is_new(before, after, *node)));
    !given_up.is_empty() && given_up.iter().all(|node| down.contains(node))
}

fn describe(down: &[&str], domain: FailureDomain, units: &[FailureUnit]) -> String {
    let (verb, down) = (if down.len() == 1 { "is" } else { "are" }, down.join(", "));
    let units = Vec::from_iter(units.iter().map(|unit| unit.name.as_str())).join(" or ");
    format!("while {down} {verb} down, the loss of one more {domain} ({units}) would stop elections or writes")
}

fn voters(configuration: &Configuration) -> impl Iterator<Item = &Member> {
    configuration.members().iter().filter(|member| member.role.votes())
}

fn has_vote(configuration: &Configuration, node: NodeId) -> bool {
    configuration.member(node).is_some_and(|member| member.role.votes())
}
