//! Mutants of survival goals.

use super::ExpectedResult::Killed;
use super::{CatalogueEntry, Chapter};
use crate::verification::checker::Property::{Goal, GoalChange};

pub(super) const GOALS: Chapter = Chapter {
    title: "Survival goals",
    introduction: "A leader may change the weights of the votes while nodes are lost, so that the next loss is survived too. \
Such a change is always consistent, but it must not weaken what the administrator has asked for.",
    entries: &[
        CatalogueEntry {
            name: "goal-for-living-only",
            title: "A majority of the nodes that are left",
            change: "The leader gives the lost nodes so little weight that any majority of the others is a quorum.",
            outcome: "Most of the remaining nodes may be in one region. Writes are then acknowledged within that region, and are \
lost with it, although the goal is to survive its loss.",
            expected: Killed(Goal),
        },
        CatalogueEntry {
            name: "goal-counts-maintenance",
            title: "A change that needs a node in maintenance",
            change: "The leader counts a node that is in maintenance as voting when it checks the quorums of a change.",
            outcome: "That node may stop at any moment. The change may then never finish, or leave the log unable to elect a \
leader.",
            expected: Killed(GoalChange),
        },
    ],
};
