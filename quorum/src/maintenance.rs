//! Decides whether one more member may stop for maintenance (rule V2).
//!
//! Failures cannot be planned, but maintenance can. It must not cause the loss of a quorum, even in combination with
//! other maintenance or with a known failure.
//!
//! A single maintenance permit may use up the last slack, so that a failed node does not block upgrades. If all other
//! voters are available, the permit is always granted, because waiting would not help. Stopping a node that the leader
//! cannot reach changes nothing. So such a node is checked only against the members in maintenance, whose permits may
//! have been granted on the assumption that this node is up.

use crate::{Configuration, NodeSet, Phase, QuorumSystem};

/// Why a member cannot stop for maintenance now.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub struct QuorumShortfall {
    /// The phase that needs the member.
    pub phase: Phase,
    /// Whether a quorum would remain, but would not survive one more failure.
    pub of_reserve: bool,
    /// The other voters that are unavailable or in maintenance.
    pub away: NodeSet,
}

impl Configuration {
    /// Returns why the member `going` must not stop, or `None` if it may. `heard` are the members that respond to the
    /// leader, and `on_leave` are the members in maintenance, which may stop at any moment.
    ///
    /// Only one maintenance permit may use up the last slack, so that a failed member does not block upgrades. While
    /// all other voters are available the result is `None`, because waiting would not help.
    #[must_use]
    pub fn shortfall_without(&self, going: u8, heard: NodeSet, on_leave: NodeSet) -> Option<QuorumShortfall> {
        let others = self.universe().minus(NodeSet::single(going));
        // Stopping a member that is down changes nothing. But the member may return soon, and other maintenance permits
        // may have been granted on the assumption that it is up.
        let is_up = heard.contains(going);
        let staying = if is_up { others & heard } else { others }.minus(on_leave);
        if !self.is_voter(going) || staying == others {
            return None;
        }
        let shortfall_without = |of_reserve, phase| QuorumShortfall {
            phase,
            of_reserve,
            away: others.minus(staying),
        };
        if let Some(phase) = self.missing_quorum(staying) {
            return Some(shortfall_without(false, phase));
        }
        if !is_up || others.is_disjoint(on_leave) {
            return None;
        }
        let mut next_failures = staying.iter().map(|index| staying.minus(NodeSet::single(index)));
        let phase = next_failures.find_map(|left| self.missing_quorum(left))?;
        Some(shortfall_without(true, phase))
    }

    /// Returns a phase for which `members` have no quorum. An election also needs a member that may lead.
    pub(crate) fn missing_quorum(&self, members: NodeSet) -> Option<Phase> {
        if !self.is_phase2_quorum(members) {
            return Some(Phase::Two);
        }
        (!self.is_phase1_quorum(members) || members.is_disjoint(self.leaders())).then_some(Phase::One)
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;

    /// Builds a configuration with a member for each letter: `v`oter, `a`cceptor or `l`earner.
    fn configuration(system: &str, roles: &str) -> Configuration {
        let mut text = format!("system = \"{system}\"\n");
        for (node, letter) in (1..).zip(roles.chars()) {
            let mut roles = ["voter", "acceptor", "learner"].into_iter();
            let role = roles.find(|role| role.starts_with(letter)).expect("a role");
            text += &format!(
                "[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"r\"\naddress = \"h:{node}\"\nrole = \"{role}\"\n"
            );
        }
        toml::from_str(&text).expect("safe")
    }

    /// The first member requests maintenance. Each member is up (`+`), down (`-`) or in maintenance (`L`).
    #[test]
    fn a_member_may_go_if_the_rest_can_work() {
        let (lacks, is_last_reserve) = (|phase| Some((phase, false)), |phase| Some((phase, true)));
        for (system, roles, members, objection) in [
            ("majority", "v", "+", None),
            ("counts 3/1", "vvv", "+++", None),
            ("majority", "vvv", "+-+", lacks(Phase::Two)),
            ("majority", "vvv", "+L+", lacks(Phase::Two)),
            ("counts 4/2", "vvvvv", "+-+++", lacks(Phase::One)),
            ("majority", "vvvvv", "+-+++", None),
            ("majority", "vvvvv", "+L+++", is_last_reserve(Phase::Two)),
            ("majority", "vvvvvvv", "+L+++++", None),
            ("majority", "vvaaa", "+-+++", lacks(Phase::One)),
            ("majority", "lvvv", "+L-+", None),
            ("counts 2/1", "vvl", "++L", None),
            ("majority", "vvv", "--+", None),
            ("majority", "vvvvv", "-L-++", None),
            ("majority", "vvv", "-L+", lacks(Phase::Two)),
        ] {
            let those = |signs: &str| -> NodeSet {
                let marked = (0..).zip(members.chars()).filter(|(_, sign)| signs.contains(*sign));
                marked.map(|(index, _)| index).collect()
            };
            let found = configuration(system, roles).shortfall_without(0, those("+L"), those("L"));
            let found = found.map(|found| (found.phase, found.of_reserve));
            assert_eq!(found, objection, "{system} of {roles}: {members}");
        }
    }
}
