//! Mutants of the two phases: promises and votes, and the value that a leader proposes.

use super::ExpectedResult::{Elsewhere, Killed, Stuck, Survives};
use super::{CatalogueEntry, Chapter};
use crate::verification::checker::Property::{
    Acknowledged, Agreement, Evidence, LateWrites, NoPanic, NoVoteBelow, PromisesGrow,
};

pub(super) const VOTES: Chapter = Chapter {
    title: "Promise and vote",
    introduction: "An acceptor does two things. In phase 1 it promises a ballot, which means that it will vote in no lower one, and \
tells the candidate its votes so far. In phase 2 it votes for a leader's proposal. Each phase depends on one comparison, and \
both comparisons are easy to get wrong.",
    entries: &[
        CatalogueEntry {
            name: "promise-lowered",
            title: "A promise that can be withdrawn",
            change: "An acceptor grants a late `Prepare` of a lower ballot, and from then on its promise is the lower one.",
            outcome: "The higher candidate was told that no node in its quorum would vote below its ballot again. It sees no votes and \
proposes a value of its own; the lower leader, admitted again by mistake, gets another value chosen in the same slot.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "rounds-only",
            title: "Ballots without their leader",
            change: "Two ballots of the same round count as equal, as if the number alone were the ballot.",
            outcome: "Two candidates campaign in the same round, and an acceptor promises both and votes for both: neither outranks the \
other. This is why a ballot is a pair of round and leader, so that no two leaders ever share one.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "votes-unreported",
            title: "A promise that does not report votes",
            change: "An acceptor promises, and does not report its votes.",
            outcome: "The candidate believes the slot to be free, though a value is already chosen there. The promise alone only stops \
older leaders; the report tells the new one of their values.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "only-last-reported",
            title: "A report of the highest slot only",
            change: "An acceptor reports its vote in the highest slot and leaves out the others.",
            outcome: "One promise speaks for all slots, so its report must too. The new leader mistakes the slot below for a hole and fills \
it with a no-op, over a value that was chosen there.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "accept-unchecked",
            title: "A vote below the promise",
            change: "An acceptor votes for every proposal, also below its promise.",
            outcome: "The promise has no effect: a late `Accept` completes a quorum of the old ballot after the \
new leader had found the slot free.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "vote-compared",
            title: "An `Accept` compared with the vote instead of the promise",
            change: "An acceptor refuses an `Accept` only if it has voted in a higher ballot in that slot; it ignores its promise.",
            outcome: "An acceptor that has promised and not voted yet has nothing to compare with, so it votes below its promise, as in \
the mutant before.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "vote-unpromised",
            title: "A vote that promises nothing",
            change: "An acceptor that votes in a ballot higher than its promise keeps the old promise.",
            outcome: "It may then vote again in a lower ballot, and because it keeps one vote for each slot, the lower vote replaces the \
higher one. The next candidate reads the lower vote and revives a value that had lost.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "vote-kept",
            title: "A vote that promises nothing, but is not replaced by a lower one",
            change: "As before, a vote does not raise the promise; but an `Accept` below the vote in its slot is refused.",
            outcome: "This is safe: it is enough that no lower vote hides a higher one, and that promises given in phase 1 are kept. \
Raising the promise is the simpler way to the same end, and it lets one number describe the whole acceptor. (The checkers of the \
rule itself are left out here.)",
            expected: Survives(&[NoVoteBelow, PromisesGrow, Evidence]),
        },
        CatalogueEntry {
            name: "accept-strict",
            title: "The swapped comparison",
            change: "An acceptor votes only in ballots strictly higher than its promise.",
            outcome: "Nothing wrong can be chosen, because nothing can be: every acceptor that promised the leader's ballot refuses the \
leader's proposals. A model or a simulator that checks only safety finds no fault. So both must also show that \
values are chosen.",
            expected: Stuck,
        },
        CatalogueEntry {
            name: "higher-ballot-ignored",
            title: "A leader that promises a higher ballot and continues",
            change: "A node that promises another candidate's ballot does not step down, although it is itself the leader or a candidate.",
            outcome: "Its own acceptor would have to vote below its promise. The replica refuses: it stops at an assertion before a \
wrong message is sent.",
            expected: Killed(NoPanic),
        },
    ],
};

pub(super) const VALUES: Chapter = Chapter {
    title: "The value that a leader proposes",
    introduction: "When a phase-1 quorum has promised, the candidate leads. The reported votes show which values may have been chosen already, and \
rule L3 (iii) tells the leader to propose the value of the highest ballot reported. It is the heart of Paxos, and each word of it \
has a mutant.",
    entries: &[
        CatalogueEntry {
            name: "adopt-none",
            title: "Ignored reports",
            change: "A new leader ignores all reported votes, and treats their slots as free.",
            outcome: "It overwrites a value with the votes of a quorum.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "adopt-any",
            title: "Any reported value",
            change: "A candidate takes the vote that arrived last, in any ballot.",
            outcome: "Two different values were voted for in different ballots, and only the higher can have been chosen after the lower \
failed. The violation needs three ballots; the model with two ballots does not find it.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "latecomer-believed",
            title: "The vote that is reported late",
            change: "A leader asks the members of a new configuration for their votes after those of the old one, and takes their votes \
instead, in whatever ballot they are.",
            outcome: "A late report may be of an old ballot. The highest ballot counts, whenever its vote is reported.",
            expected: Elsewhere(Agreement),
        },
        CatalogueEntry {
            name: "adopt-first",
            title: "The first value that is reported",
            change: "A candidate takes the vote that arrived first and ignores later ones.",
            outcome: "The order of arrival says nothing about chosen values. Here the first report is the candidate's own: C voted x at 1.C, \
long before B voted for a no-op at 2.B.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "adopt-lowest",
            title: "The oldest value that is reported",
            change: "A candidate takes the vote of the lowest ballot.",
            outcome: "The oldest value seems fair, and is wrong: an old vote may be for a value that lost, while another was chosen in the newer \
ballot.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "adopt-confirmed",
            title: "Only confirmed votes",
            change: "A candidate believes a vote only when a second acceptor of its quorum reports one for the slot as well.",
            outcome: "A phase-1 quorum need not contain the whole phase-2 quorum that chose; they intersect in one acceptor, and its report must \
be enough.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "adopt-by-acceptor",
            title: "One ballot for all slots of an acceptor",
            change: "Of each promise the candidate takes only the votes of that acceptor's highest ballot.",
            outcome: "Each slot is an instance of Paxos of its own. A vote of a newer ballot in one slot says nothing about another slot, \
where the older vote counts.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "prepared-from-last",
            title: "Asking only about empty slots",
            change: "A candidate asks for the votes in slots above its own last vote.",
            outcome: "Its own vote in a slot does not prove that the value is chosen, and others may have voted in slots of which it never \
heard. It must ask about all slots above the prefix that it knows to be chosen.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "two-values",
            title: "Two values under one ballot",
            change: "A leader that sends an `Accept` again sends a no-op instead of the value that it sent first.",
            outcome: "Votes are counted by ballot and slot, because under one ballot there is one value. With two, the leader counts votes for the second as votes for the first, and tells a client that its command is done.",
            expected: Killed(Acknowledged),
        },
        CatalogueEntry {
            name: "hole-filled",
            title: "Commands in holes",
            change: "A new leader fills a slot for which no vote was reported with a waiting command instead of a no-op.",
            outcome: "Agreement holds: where a whole phase-1 quorum reports no vote, nothing was chosen \
in a lower ballot, and any value is allowed. But L13 needs the no-ops. Without them, a leader answers clients \
while a later slot may still get the command of an earlier leader. \
(The checker of that rule is left out here.)",
            expected: Survives(&[LateWrites]),
        },
        CatalogueEntry {
            name: "holes-left",
            title: "Holes that stay",
            change: "A new leader begins above every reported vote and leaves the slots below as they are.",
            outcome: "The slots below may never be chosen, and entries are applied in order: the state machines of the whole cluster wait \
for ever. Filling holes is what L3 (iii) asks the leader for first.",
            expected: Stuck,
        },
        CatalogueEntry {
            name: "window-ignored",
            title: "No window",
            change: "A leader proposes in any slot, however far above the chosen prefix.",
            outcome: "As long as all slots have the same members this is safe. The window bounds the slots that a successor has to recover, and \
makes changes of the members safe: in a slot above it, the leader cannot know yet which members vote. So a checker \
compares every proposal with the window.",
            expected: Killed(crate::verification::checker::Property::Window),
        },
        CatalogueEntry {
            name: "machine-outrun",
            title: "A leader that outruns its state machine",
            change: "A leader continues to propose while its own state machine is many windows behind.",
            outcome: "Nothing wrong is chosen, but the queue of entries to apply grows without bound. A golden script of the core covers this rule.",
            expected: Survives(&[]),
        },
    ],
};
