//! Mutants of counting quorums.

use super::ExpectedResult::Killed;
use super::{CatalogueEntry, Chapter};
use crate::verification::checker::Property::{Acknowledged, Agreement, Applied, Claims};

pub(super) const COUNTING: Chapter = Chapter {
    title: "Counting quorums",
    introduction: "Every phase-1 quorum intersects every phase-2 quorum; that common acceptor tells the new leader of the values chosen under the \
old one. Majorities do this, and so do 3 and 2 of 4, or the rows and columns of a grid: two quorums of the same phase need not intersect. A miscounted \
quorum destroys this.",
    entries: &[
        CatalogueEntry {
            name: "phase-1-skipped",
            title: "No phase 1",
            change: "A candidate leads without waiting for promises.",
            outcome: "It has stopped no older leader and knows no votes.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "phase-2-twice",
            title: "Quorums that do not intersect",
            change: "A candidate accepts a phase-2 quorum as a phase-1 quorum; here two of four, where three must promise.",
            outcome: "Two of four promise, and the two others had chosen a value. The sizes in a configuration are not a preference: 2 and 3 of 4 \
intersect, 2 and 2 do not.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "promise-counted-twice",
            title: "One promise, counted twice",
            change: "A candidate counts promises instead of the members that gave them, and the network delivers one of them twice.",
            outcome: "Two of five count as three. Every message may be duplicated, so quorums are sets of members.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "old-promise-counted",
            title: "A promise of another ballot",
            change: "A candidate counts a promise that answers its earlier campaign.",
            outcome: "The acceptor promised less than the candidate believes, and votes in the ballots between.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "chosen-by-one",
            title: "Chosen at the first vote",
            change: "A leader treats a slot as chosen when the first vote is in, its own included.",
            outcome: "It tells its client that the command is done, and no other disk has it.",
            expected: Killed(Acknowledged),
        },
        CatalogueEntry {
            name: "duplicates-counted",
            title: "One vote, counted twice",
            change: "A leader counts `Accepted` messages instead of the members that sent them, and the network delivers one twice.",
            outcome: "Two votes of five count as three. The client is told that its command is done; the three others elect a leader and \
choose another value.",
            expected: Killed(Acknowledged),
        },
        CatalogueEntry {
            name: "ballots-summed",
            title: "Votes of two ballots added up",
            change: "A leader counts an `Accepted` of an earlier ballot for the one under which it leads now.",
            outcome: "One vote in ballot 1 and one in ballot 3 are no quorum, even for the same value: a candidate that sees a vote of \
ballot 2 beside that of ballot 1 takes the former, and rightly.",
            expected: Killed(Applied),
        },
        CatalogueEntry {
            name: "prefix-over-gaps",
            title: "A prefix with gaps",
            change: "A leader announces everything up to its last chosen slot as chosen.",
            outcome: "Slots are chosen in any order. A prefix that reaches over a gap declares chosen what is still being voted on.",
            expected: Killed(Claims),
        },
    ],
};
