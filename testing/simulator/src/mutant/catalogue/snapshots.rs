//! Mutants of snapshots.

use super::ExpectedResult::{Killed, Stuck};
use super::{CatalogueEntry, Chapter};
use crate::verification::checker::Property::{Evidence, IdenticalState, PromisesGrow};

pub(super) const SNAPSHOTS: Chapter = Chapter {
    title: "Snapshots",
    introduction: "A node that is behind every log gets a snapshot, a copy of a peer's state. It replaces the state machine and nothing else: the \
promises and votes of an acceptor are not in it.",
    entries: &[
        CatalogueEntry {
            name: "snapshot-source-pinned",
            title: "Always the nearest source",
            change: "Once all available peers have failed to supply a snapshot, only the nearest is asked again.",
            outcome: "If that peer has no state, the node never catches up.",
            expected: Stuck,
        },
        CatalogueEntry {
            name: "no-snapshot",
            title: "No snapshot",
            change: "A node that is behind every log does not ask for a snapshot.",
            outcome: "Safety is not affected, but logs have limits, so a member that was down for a long time stays behind for ever.",
            expected: Stuck,
        },
        CatalogueEntry {
            name: "snapshot-behind",
            title: "A snapshot that is older than it says",
            change: "The rows of a snapshot are read before the applied slot is, and entries are applied between the two.",
            outcome: "The receiver never applies those entries, because it believes that they are in the snapshot.",
            expected: Killed(IdenticalState),
        },
        CatalogueEntry {
            name: "piece-unverified",
            title: "A damaged piece, accepted unchecked",
            change: "The checksum of a piece is ignored.",
            outcome: "One state differs from all others, and serves data that no client wrote.",
            expected: Killed(IdenticalState),
        },
        CatalogueEntry {
            name: "install-resets-promise",
            title: "A snapshot that resets the promise",
            change: "The installation also resets the acceptor's promise.",
            outcome: "The same as a promise that was never durable: an older ballot is accepted again.",
            expected: Killed(PromisesGrow),
        },
        CatalogueEntry {
            name: "install-drops-votes",
            title: "A snapshot that clears the log",
            change: "The installation drops the whole journal, also the votes above the snapshot.",
            outcome: "A value may have been chosen by those votes. The next candidate does not hear of them.",
            expected: Killed(Evidence),
        },
    ],
};
