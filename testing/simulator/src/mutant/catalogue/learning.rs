//! Mutants of learning chosen values, and of trimming the journal.

use super::ExpectedResult::{Elsewhere, Killed, Stuck, Survives};
use super::{CatalogueEntry, Chapter};
use crate::verification::checker::Property::{Applied, Claims, Trimming};

pub(super) const LEARNING: Chapter = Chapter {
    title: "Learning chosen values",
    introduction: "A value is chosen when enough disks have it; a node learns that later. A node applies the values that it believes to be \
chosen, answers its clients and serves them to its peers, so a mistake here is as bad as two chosen values.",
    entries: &[
        CatalogueEntry {
            name: "any-vote-blessed",
            title: "A vote of another ballot, mistaken for the chosen value",
            change: "When a leader announces a prefix, a follower treats its own votes there as the chosen values, even votes of other \
ballots.",
            outcome: "A vote of an older ballot may be for a value that lost. Only a vote of exactly the announcing ballot is for the \
announced value, because a ballot has one value in a slot.",
            expected: Killed(Applied),
        },
        CatalogueEntry {
            name: "votes-mixed",
            title: "Votes of two ballots, added up",
            change: "A node that hears votes for its client's command counts them in whatever ballot they were cast.",
            outcome: "Each ballot may have a value of its own in the slot. Votes prove something only together with votes for the same value.",
            expected: Killed(Claims),
        },
        CatalogueEntry {
            name: "retired-counted",
            title: "Old votes, counted by the new rule",
            change: "A node hears that the old configuration is retired before it has learned the last slots of it, and counts the votes that it \
heard there by the new one.",
            outcome: "The new configuration may need fewer votes, or count them by other members.",
            expected: Elsewhere(Claims),
        },
        CatalogueEntry {
            name: "votes-served",
            title: "Votes, served as chosen values",
            change: "A peer that is asked for chosen values sends its votes as well.",
            outcome: "The node that asked cannot see the difference.",
            expected: Killed(Applied),
        },
        CatalogueEntry {
            name: "hole-skipped",
            title: "A skipped slot",
            change: "A follower that lacks the value of a slot in the announced prefix continues with the next.",
            outcome: "Its state lacks a command for ever, and it never finds out.",
            expected: Killed(Applied),
        },
        CatalogueEntry {
            name: "applied-before-durable",
            title: "Applied, and not in the journal",
            change: "An entry is applied before this node's own copy of it is durable.",
            outcome: "The state machine survives the crash, the journal's copy does not, and an old vote reappears in its place. The \
node knows that slot to be applied, so it serves the old vote to a peer as the chosen value.",
            expected: Killed(Applied),
        },
        CatalogueEntry {
            name: "apply-twice",
            title: "Applied twice",
            change: "The state machine makes its effects durable without the slot that they belong to.",
            outcome: "After a crash it asks for the entry again.",
            expected: Killed(Applied),
        },
        CatalogueEntry {
            name: "skip-entry",
            title: "Assumed to be applied",
            change: "After a restart the first entry is assumed to be applied already.",
            outcome: "The effects of one entry are missing at one node.",
            expected: Killed(Applied),
        },
        CatalogueEntry {
            name: "chosen-overwritten",
            title: "A vote over a chosen value",
            change: "An acceptor votes in slots that it knows to be chosen, and the vote replaces the value there.",
            outcome: "A leader that was deposed by a ballot which this acceptor was not asked to promise still sends its old proposals. \
They are below no promise here, but they are still wrong.",
            expected: Killed(Applied),
        },
        CatalogueEntry {
            name: "learned-contradicted",
            title: "Yes to a value that is known to be wrong",
            change: "An acceptor that has learned another value above a gap answers `Accepted`, and keeps what it has learned.",
            outcome: "This is safe, though only just. A quorum that this answer completes would have to intersect the phase-1 quorum of the \
ballot that superseded the proposer: either in an acceptor that voted for the old value in time, and then the new leader would have \
adopted it; or in this one, and then it would have refused. Not answering is easier to verify.",
            expected: Survives(&[]),
        },
        CatalogueEntry {
            name: "overtaken-unnoticed",
            title: "A deposed leader that does not notice",
            change: "A leader that learns another value than its own in a slot continues as before.",
            outcome: "It announces the slot as chosen, which is true, under its own ballot; and followers that voted for its value there \
treat that value as the chosen one, by the rule on announcements above.",
            expected: Killed(Applied),
        },
    ],
};

pub(super) const TRIMMING: Chapter = Chapter {
    title: "Trimming the journal",
    introduction: "Journals do not grow for ever. A slot may be trimmed when its effects are durable on every member, and once the log has reached its limits, \
when they are durable on this node.",
    entries: &[
        CatalogueEntry {
            name: "trimmed-unflushed",
            title: "Trimmed before the state is durable",
            change: "A node trims entries that its state machine has applied, durable or not.",
            outcome: "A crash rolls the state machine back, and the entries that it needs to recover are gone.",
            expected: Killed(Trimming),
        },
        CatalogueEntry {
            name: "claim-flushed",
            title: "A flush that did not happen",
            change: "The state machine reports a flush that did not happen.",
            outcome: "The same from outside the core: the core relies on the reports about the disk.",
            expected: Killed(Trimming),
        },
        CatalogueEntry {
            name: "trimmed-alone",
            title: "Trimmed without regard to the others",
            change: "A node trims its journal behind its own state machine, whether or not every member has got that far.",
            outcome: "Safety is not affected, and no member is left behind, because a late one gets a snapshot (C3). But a member \
that is only slow then fetches the whole state because of a few entries. The wait saves network traffic, and its limits save disk space.",
            expected: Survives(&[]),
        },
        CatalogueEntry {
            name: "trimmed-untold",
            title: "No answer about trimmed slots",
            change: "A node that is asked for trimmed slots does not answer.",
            outcome: "Safety is not affected, but a member that is behind every log never learns that it needs a snapshot, and stays behind.",
            expected: Stuck,
        },
    ],
};
