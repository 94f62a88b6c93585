//! Mutants of client leases.

use super::ExpectedResult::Killed;
use super::{CatalogueEntry, Chapter};
use crate::verification::checker::Property::ClientLease;

pub(super) const CLIENT_LEASES: Chapter = Chapter {
    title: "Client leases",
    introduction: "A client holds a lease as long as it keeps it alive, and its keys are deleted when it ends: locks and registrations \
depend on that. Only the leader knows the remaining time of a lease, and keep-alives are not logged. So a new leader must keep \
the promises of the old one without knowing them.",
    entries: &[
        CatalogueEntry {
            name: "answer-unconfirmed",
            title: "Kept alive by a deposed leader",
            change: "A leader acknowledges keep-alives without a round that confirms that it still leads.",
            outcome: "It was deposed and does not know it. Its successor gave every lease its full time at the start, has seen no keep-alive \
since, and ends the lease, although the client has just got an acknowledgement.",
            expected: Killed(ClientLease),
        },
        CatalogueEntry {
            name: "rest-armed",
            title: "The remaining time",
            change: "A new leader counts the time of each lease from its grant.",
            outcome: "The lease was kept alive again and again, and only the old leader knew. A new leader cannot know the remaining time, so \
each lease gets its full time again.",
            expected: Killed(ClientLease),
        },
        CatalogueEntry {
            name: "old-term-heeded",
            title: "A late expiry of an earlier leader",
            change: "A lease ends when any leader has found it expired, also an earlier one.",
            outcome: "The earlier leader found it expired when the client could not reach that leader, but its command was not chosen. The client kept its lease alive at the next \
leader. Then the old command is tried again, like every command in doubt, and takes effect.",
            expected: Killed(ClientLease),
        },
        CatalogueEntry {
            name: "term-unlogged",
            title: "Keep-alives acknowledged too early",
            change: "A new leader acknowledges keep-alives before its term is in the log.",
            outcome: "Until then the expiries of the leader before it still take effect, and one may still be chosen.",
            expected: Killed(ClientLease),
        },
        CatalogueEntry {
            name: "ending-renewed",
            title: "Between expiry and deletion",
            change: "A lease is kept alive although its expiry is proposed.",
            outcome: "The keep-alive arrives after the lease expired, and before its expiry is chosen. A moment later the lease ends.",
            expected: Killed(ClientLease),
        },
    ],
};
