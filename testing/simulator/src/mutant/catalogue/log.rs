//! Mutants of how a new leader recovers the log.

use super::ExpectedResult::{Elsewhere, Killed};
use super::{CatalogueEntry, Chapter};
use crate::verification::checker::Property::{Agreement, LateWrites};

pub(super) const RECOVERY: Chapter = Chapter {
    title: "Recovering a log",
    introduction: "A candidate asks once for all slots above the prefix that it knows to be chosen, and promises may be large and may leave \
out decided slots. Each shortcut in the report needs its counterpart at the candidate.",
    entries: &[
        CatalogueEntry {
            name: "prefix-unreported",
            title: "Decided, and not reported",
            change: "A promise names neither the chosen prefix of its sender nor the trimmed one.",
            outcome: "Votes in decided slots are left out of a promise. Without the prefix that explains the gap, they look like slots \
without votes, and the candidate fills them.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "decided-ignored",
            title: "Decided, reported, and not learned",
            change: "A candidate leads before it has fetched the slots that a promise reports as decided.",
            outcome: "The same, from the other side: it knows that a value was chosen there, and proposes a no-op anyway.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "partial-promise",
            title: "The first page, mistaken for the whole",
            change: "A promise that comes in pages counts when its first page is there.",
            outcome: "A missing page is not an empty page: the vote on it may be for a chosen value.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "learned-outranked",
            title: "A chosen value, reported as if it were an old vote",
            change: "A value that was learned as chosen above a gap is reported in the lowest ballot instead of the promised one.",
            outcome: "Learning a value replaces the acceptor's vote for it, so the report is the last trace of that vote. Reported too low, \
it loses against a vote for a value that was never chosen. This takes five nodes, a slow disk and a crash.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "old-window-open",
            title: "The old window stays open",
            change: "A new leader's horizon ends at the last vote that its phase 1 found.",
            outcome: "A later election can find a vote that this one missed. A write that timed out long ago then overwrites newer ones.",
            expected: Killed(LateWrites),
        },
        CatalogueEntry {
            name: "old-window-short",
            title: "One no-op too few",
            change: "A new leader's horizon is one slot short.",
            outcome: "The last proposal of a full window can still take effect later.",
            expected: Killed(LateWrites),
        },
        CatalogueEntry {
            name: "window-follows-learned",
            title: "A window that moves without votes",
            change: "A leader proposes new values up to a window above slots that it has only learned from peers.",
            outcome: "A deposed leader learns its successor's no-ops, which equal its own, and proposes commands beyond them.",
            expected: Elsewhere(LateWrites),
        },
    ],
};
