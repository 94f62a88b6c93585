//! Gives new voters the positions of those that leave in the same change, in a quorum system that depends on node
//! numbers.

use std::collections::BTreeMap;

use quorum::{Clause, Configuration, GridLayout, Member, NodeId, SystemSpec};

/// Returns the system of `current` with each leaving voter replaced by a new one. Returns `None` unless `members` has
/// as many new voters as leaving ones.
pub(super) fn exchanged_system(current: &Configuration, members: &[Member]) -> Option<SystemSpec> {
    let successors = pair_voters(current.members(), members)?;
    let successor = |node: NodeId| successors.get(&node).copied().unwrap_or(node);
    let mut system = current.spec().clone();
    match &mut system {
        SystemSpec::Grid { cells, .. } => {
            for node in cells.iter_mut().flatten().flatten() {
                *node = successor(*node);
            }
        }
        // This grid is filled in the order of node numbers, so other voters could change their rows and columns.
        SystemSpec::GridOf {
            layout: GridLayout::Size { columns, .. },
            phase1,
            phase2,
        } => {
            let voters = current.members().iter().filter(|member| member.role.votes());
            let cells = Vec::from_iter(voters.map(|member| Some(successor(member.node))));
            if !cells.is_sorted() {
                return Some(SystemSpec::Grid {
                    cells: cells.chunks(*columns as usize).map(Vec::from).collect(),
                    phase1: *phase1,
                    phase2: *phase2,
                });
            }
        }
        SystemSpec::Rules { phase1, phase2 } => {
            for clause in phase1.iter_mut().chain([phase2]) {
                replace_nodes(clause, &successor);
            }
        }
        SystemSpec::Weighted { of, .. } => of.iter_mut().for_each(|(_, clause)| replace_nodes(clause, &successor)),
        SystemSpec::Majority | SystemSpec::Counts { .. } | SystemSpec::Zones { .. } | SystemSpec::GridOf { .. } => {}
    }
    Some(system)
}

fn replace_nodes(clause: &mut Clause, successor: &dyn Fn(NodeId) -> NodeId) {
    match clause {
        Clause::Node(node) => *node = successor(*node),
        Clause::Of { of, .. } => of.iter_mut().for_each(|(_, clause)| replace_nodes(clause, successor)),
        Clause::Within { .. } => {}
    }
}

/// Maps each leaving voter to a new one: of its zone if possible, otherwise of its region, otherwise any.
fn pair_voters(before: &[Member], after: &[Member]) -> Option<BTreeMap<NodeId, NodeId>> {
    let (mut leaving, mut joining) = (voters_only_in(before, after), voters_only_in(after, before));
    if leaving.is_empty() || leaving.len() != joining.len() {
        return None;
    }
    let criteria: [fn(&Member, &Member) -> bool; 3] = [
        |old, new| old.region == new.region && old.zone == new.zone,
        |old, new| old.region == new.region,
        |_, _| true,
    ];
    let mut successors = BTreeMap::new();
    for is_match in criteria {
        leaving.retain(|old| {
            let found = joining.iter().position(|new| is_match(old, new));
            successors.extend(found.map(|position| (old.node, joining.remove(position).node)));
            found.is_none()
        });
    }
    Some(successors)
}

fn voters_only_in<'m>(members: &'m [Member], others: &[Member]) -> Vec<&'m Member> {
    let votes_in_others = |node| others.iter().any(|other| other.node == node && other.role.votes());
    let voters = members.iter().filter(|member| member.role.votes());
    voters.filter(|member| !votes_in_others(member.node)).collect()
}

#[cfg(test)]
mod tests {
    use quorum::Role;

    use super::*;
    use crate::test_clusters::cluster;

    /// Promotes the learners n5 in `eu` and n6 in `us`, and removes the nodes in `removed`.
    fn exchange(system: &str, removed: &[u64]) -> Option<String> {
        let current = cluster(system, "us eu us eu eu? us?");
        let mut members = current.members().to_vec();
        members.retain(|member| !removed.contains(&member.node.0));
        members.iter_mut().for_each(|member| member.role = Role::Voter);
        exchanged_system(&current, &members).map(|system| system.to_string())
    }

    #[test]
    fn a_new_voter_takes_the_position_of_one_in_its_region() {
        for (system, expected) in [
            ("grid [1 2 | 3 4] columns/rows", "grid [6 5 | 3 4] columns/rows"),
            ("grid 2x2 columns/rows", "grid [6 5 | 3 4] columns/rows"),
            ("grid regions rows/each-row", "grid regions rows/each-row"),
            ("weighted 3/3 of (1=2, 2, 3, 4)", "weighted 3/3 of (6=2, 5, 3, 4)"),
            ("2 of (all of (1, 2), 3, 4)", "2 of (all of (6, 5), 3, 4)"),
        ] {
            let expected: SystemSpec = expected.parse().expect("a system");
            assert_eq!(exchange(system, &[1, 2]), Some(expected.to_string()));
        }
    }

    #[test]
    fn other_regions_are_paired_last_and_unequal_numbers_not_at_all() {
        let grid = "grid [1 2 | 3 4] columns/rows";
        assert_eq!(
            exchange(grid, &[1, 3]).expect("paired"),
            "grid [6 2 | 5 4] columns/rows"
        );
        assert_eq!(exchange(grid, &[1]), None);
    }
}
