//! Mutants of maintenance permits.

use super::ExpectedResult::Elsewhere;
use super::{CatalogueEntry, Chapter};
use crate::verification::checker::Property::Liveness;

pub(super) const MAINTENANCE: Chapter = Chapter {
    title: "Maintenance permits",
    introduction: "Upgrades and reboots may begin everywhere at once. Each node first requests a maintenance permit, so that planned restarts never \
cost a log its quorum.",
    entries: &[
        CatalogueEntry {
            name: "leaves-ignored",
            title: "Counting on a node that is about to stop",
            change: "The quorum check counts every node that responds to the leader, with or without a permit.",
            outcome: "A node with a permit votes until it stops. So the next node also gets a permit, and both stop.",
            expected: Elsewhere(Liveness),
        },
        CatalogueEntry {
            name: "keyspaces-unasked",
            title: "Only one log is checked",
            change: "Only the log of `default` is checked.",
            outcome: "It can spare two nodes, and a keyspace with another quorum system cannot.",
            expected: Elsewhere(Liveness),
        },
        CatalogueEntry {
            name: "version-ignored",
            title: "Two concurrent requests",
            change: "A permit takes effect although the list of permits has changed since the request was checked.",
            outcome: "Each of two nodes is checked while the other has no permit, and both get one.",
            expected: Elsewhere(Liveness),
        },
        CatalogueEntry {
            name: "back-before-gone",
            title: "A permit returned before the restart",
            change: "A node that is caught up returns its permit, no matter when it was granted.",
            outcome: "The node is caught up until it stops. So its permit ends immediately, and another node gets one.",
            expected: Elsewhere(Liveness),
        },
    ],
};
