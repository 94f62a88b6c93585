//! Whether a configuration can spare one more member (rule V2).
//!
//! Deaths cannot be planned, but planned absences need not add up to one another, or to a death that is known.
//!
//! One leave may use up the last reserve, so a dead node does not block upgrades. If no node is away, waiting would not help. The stop of a
//! node that the leader does not hear changes nothing, so it is judged only beside those on leave, which may have counted on it.

use crate::{Configuration, NodeSet, Phase, QuorumSystem};

/// Why a configuration cannot spare a member now.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub struct Shortage {
    /// The phase that needs it.
    pub phase: Phase,
    /// Whether a quorum would be left, but none after one more failure.
    pub of_reserve: bool,
    /// The voters whose absence is in the way.
    pub away: NodeSet,
}

impl Configuration {
    /// The objection to the absence of the member `going`, while the leader hears the members `heard` and those `on_leave` may stop at
    /// any moment.
    ///
    /// Only one leave may use up the last reserve, so that a dead member does not block upgrades. While no other voter is away there
    /// is no objection, because waiting would not help.
    #[must_use]
    pub fn shortage(&self, going: u8, heard: NodeSet, on_leave: NodeSet) -> Option<Shortage> {
        let others = self.universe().minus(NodeSet::single(going));
        // Stopping a member that is down changes nothing. But it may be back in a moment, and other leaves may have counted on it.
        let is_up = heard.contains(going);
        let staying = if is_up { others & heard } else { others }.minus(on_leave);
        if !self.is_voter(going) || staying == others {
            return None;
        }
        let shortage = |of_reserve, phase| Shortage {
            phase,
            of_reserve,
            away: others.minus(staying),
        };
        if let Some(phase) = self.lacking(staying) {
            return Some(shortage(false, phase));
        }
        if !is_up || others.is_disjoint(on_leave) {
            return None;
        }
        let mut next_failures = staying.iter().map(|index| staying.minus(NodeSet::single(index)));
        let phase = next_failures.find_map(|left| self.lacking(left))?;
        Some(shortage(true, phase))
    }

    /// A phase that these members cannot carry out. An election also needs one of them that may lead.
    pub(crate) fn lacking(&self, members: NodeSet) -> Option<Phase> {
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

    /// A member for each letter: `v`oter, `a`cceptor or `l`earner.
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

    /// The first member wants to go. The others are `+` there, `-` down, or on `L`eave.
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
            let found = configuration(system, roles).shortage(0, those("+L"), those("L"));
            let found = found.map(|found| (found.phase, found.of_reserve));
            assert_eq!(found, objection, "{system} of {roles}: {members}");
        }
    }
}
