//! Nodes that ask before they stop.

use super::Expected::Elsewhere;
use super::{Chapter, Entry};
use crate::judge::checker::Property::Liveness;

pub(super) const ABSENCE: Chapter = Chapter {
    title: "Nodes that ask before they stop",
    introduction: "Upgrades and reboots may begin everywhere at once. Each node asks for leave first, so that planned absences never \
cost a log its quorum.",
    entries: &[
        Entry {
            name: "leaves-ignored",
            title: "Counting on a node that is about to go",
            change: "The judge counts every node that the leader hears, with or without leave.",
            outcome: "A node with leave votes until it stops. So the next one gets leave, too, and both stop.",
            expected: Elsewhere(Liveness),
        },
        Entry {
            name: "keyspaces-unasked",
            title: "Spared by one log",
            change: "Only the log of `default` is asked.",
            outcome: "It can spare two nodes, and a keyspace with another quorum system cannot.",
            expected: Elsewhere(Liveness),
        },
        Entry {
            name: "version-ignored",
            title: "Two that ask at once",
            change: "A leave takes effect although the list has changed since it was judged.",
            outcome: "Each of two nodes is judged while the other has no leave, and both get it.",
            expected: Elsewhere(Liveness),
        },
        Entry {
            name: "back-before-gone",
            title: "Back before it has gone",
            change: "A node that is level ends its leave, whenever that was granted.",
            outcome: "It is level until it stops. Its leave ends at once, and another node gets the place.",
            expected: Elsewhere(Liveness),
        },
    ],
};
