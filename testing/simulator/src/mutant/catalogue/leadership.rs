//! Mutants of leader election and of flow control.

use super::ExpectedResult::{Elsewhere, Stuck, Survives};
use super::{CatalogueEntry, Chapter};
use crate::verification::checker::Property::{Bounds, Liveness};

const LIVENESS_ONLY: &str = "Rules with an E decide only which node leads when. Scripts of the core test this one.";

pub(super) const LEADERSHIP: Chapter = Chapter {
    title: "Leader election",
    introduction: "These rules cannot be broken unsafely, and that is worth showing: without any of them, the safety checkers find \
no violation in millions of events. Only stability and speed suffer. The first two are about other rules; one of them leaves a member behind, the other does no harm. Several later ones stop the whole cluster. Four more things that look like mistakes \
need no mutant, because the real protocol does them: a promise may be given twice to the same ballot, a torn tail that was never acknowledged \
may be cut off, phase 1 is done once for all slots, and quorums of the same phase need not meet.",
    entries: &[
        CatalogueEntry {
            name: "reject-ignored",
            title: "An ignored rejection",
            change: "A leader or candidate ignores rejections.",
            outcome: "Safety is not affected. But a candidate that failed has promised its own ballot, refuses the leader's messages from then on, and \
cannot campaign again while the others hear that leader. A leader that sees the rejection takes a higher ballot, and all follow.",
            expected: Stuck,
        },
        CatalogueEntry {
            name: "thrifty",
            title: "Sending to one quorum only",
            change: "A leader sends an `Accept` to one phase-2 quorum first, and to the others only when that does not answer.",
            outcome: "This is safe, and saves messages; the price is a delay whenever one of those nodes is slow. Sending to all is a \
choice for the sake of the slowest round trips.",
            expected: Survives(&[]),
        },
        CatalogueEntry {
            name: "canvass-skipped",
            title: "A campaign without a pre-vote",
            change: "A node that times out on its leader campaigns immediately.",
            outcome: LIVENESS_ONLY,
            expected: Survives(&[]),
        },
        CatalogueEntry {
            name: "canvass-granted",
            title: "Granting every pre-vote",
            change: "A node that hears a working leader grants pre-votes to others.",
            outcome: LIVENESS_ONLY,
            expected: Survives(&[]),
        },
        CatalogueEntry {
            name: "canvass-untold",
            title: "A pre-vote without the chosen prefix",
            change: "A pre-vote and its answers do not carry the chosen prefix.",
            outcome: "While there is no leader, no other message carries it. Two voters had not reached the slot of their new configuration; of the \
old one, too few members were left to elect a leader; and a learner beside them had the whole log.",
            expected: Stuck,
        },
        CatalogueEntry {
            name: "no-back-off",
            title: "No random wait",
            change: "A candidate that is refused campaigns again immediately, without a random wait.",
            outcome: "Duels last longer, but they end: the pre-vote between two campaigns and the differences between links and disks add enough randomness, so that in the simulated cluster even this mutant gets a leader. The random wait makes that fast and \
reliable.",
            expected: Survives(&[]),
        },
        CatalogueEntry {
            name: "ranks-ignored",
            title: "No order among successors",
            change: "All followers start their first pre-vote after the same silence.",
            outcome: LIVENESS_ONLY,
            expected: Survives(&[]),
        },
        CatalogueEntry {
            name: "transfer-without-pre-vote",
            title: "Heartbeats taken for votes",
            change: "A leader transfers leadership as soon as a phase-1 quorum answers its heartbeats.",
            outcome: "A member with a full disk answers too. The successor deposes the leader, and cannot win.",
            expected: Stuck,
        },
        CatalogueEntry {
            name: "pre-vote-skips-disk",
            title: "A pre-vote from memory",
            change: "A member answers a successor's pre-vote without writing to its disk.",
            outcome: "An idle disk that hangs is noticed only after the leader is deposed.",
            expected: Elsewhere(Liveness),
        },
        CatalogueEntry {
            name: "successor-cannot-commit",
            title: "A successor that can only win",
            change: "A successor's pre-vote needs no phase-2 quorum.",
            outcome: "A leader that commits is replaced by one that cannot.",
            expected: Stuck,
        },
        CatalogueEntry {
            name: "backoff-ends-with-term",
            title: "A backoff for one term",
            change: "A failed transfer is forgotten if it has ended the leader's term.",
            outcome: "The leader is elected again, and repeats the outage after every failback delay.",
            expected: Elsewhere(Liveness),
        },
        CatalogueEntry {
            name: "reluctant-successor-preferred",
            title: "Transfers against the ranking",
            change: "An automatic transfer may go to a member that is at least as reluctant as the leader.",
            outcome: "Drained or slow nodes pass leadership back and forth for ever.",
            expected: Stuck,
        },
        CatalogueEntry {
            name: "backlogged-successor",
            title: "A successor that cannot propose",
            change: "A node counts as fit to lead although its journal or its state machine could take no new value.",
            outcome: "Each failback to that node stops all writes.",
            expected: Stuck,
        },
        CatalogueEntry {
            name: "backlogged-leader-stays",
            title: "A leader that cannot propose",
            change: "A leader that waits for its storage gives way only if a write to its disk hangs.",
            outcome: "Its heartbeats prevent an election, so no node can write.",
            expected: Stuck,
        },
        CatalogueEntry {
            name: "takeover-request-kept",
            title: "A transfer long after its failure",
            change: "A successor keeps the request to take over for as long as it follows that leader.",
            outcome: "It campaigns without a pre-vote, and deposes a leader that no election can replace.",
            expected: Stuck,
        },
        CatalogueEntry {
            name: "hint-believed",
            title: "A closed port taken as proof",
            change: "A node grants a pre-vote that reports a closed port, although it has just heard from the leader.",
            outcome: LIVENESS_ONLY,
            expected: Survives(&[]),
        },
        CatalogueEntry {
            name: "false-hint-forgotten",
            title: "A false hint, again and again",
            change: "A node acts on every report of a closed port, although the leader has outlived the last one.",
            outcome: LIVENESS_ONLY,
            expected: Survives(&[]),
        },
        CatalogueEntry {
            name: "silent-host-hurried",
            title: "A short outage taken for a failure",
            change: "A node campaigns as soon after a silent host as after a closed port.",
            outcome: LIVENESS_ONLY,
            expected: Survives(&[]),
        },
        CatalogueEntry {
            name: "silent-leader-forgotten",
            title: "A leader forgotten too early",
            change: "A node forgets its leader when it starts a pre-vote because of a silent host.",
            outcome: LIVENESS_ONLY,
            expected: Survives(&[]),
        },
        CatalogueEntry {
            name: "silent-host-hint-kept",
            title: "A refuted hint that stays",
            change: "A message from the leader does not refute the report that its host is silent.",
            outcome: LIVENESS_ONLY,
            expected: Survives(&[]),
        },
        CatalogueEntry {
            name: "silent-host-mutes-ports",
            title: "One false hint hides another kind",
            change: "After a false report of a silent host, a node ignores closed ports.",
            outcome: LIVENESS_ONLY,
            expected: Survives(&[]),
        },
        CatalogueEntry {
            name: "unfit-node-takes-hint",
            title: "A hint at a node that cannot lead",
            change: "A node that is not fit to lead acts on the report of a silent host.",
            outcome: LIVENESS_ONLY,
            expected: Survives(&[]),
        },
        CatalogueEntry {
            name: "lost-leader-awaited",
            title: "A candidate that waits for the lost leader",
            change: "A candidate requests missing slots from the nearest peer, even if only others have responded.",
            outcome: LIVENESS_ONLY,
            expected: Survives(&[]),
        },
        CatalogueEntry {
            name: "ailing-unnoticed",
            title: "A leader without answers",
            change: "A leader that hears no phase-2 quorum continues to accept commands.",
            outcome: LIVENESS_ONLY,
            expected: Survives(&[]),
        },
        CatalogueEntry {
            name: "ailing-followed",
            title: "Followers of a leader that cannot commit",
            change: "A follower keeps waiting for a leader that reports that it hears no phase-2 quorum.",
            outcome: LIVENESS_ONLY,
            expected: Survives(&[]),
        },
        CatalogueEntry {
            name: "space-ignored",
            title: "Writing on a full disk",
            change: "A node that was told that its disk has no space continues as before.",
            outcome: "Its next write fails, and its process exits, again and again; and it cannot even trim its journal, which \
would free space.",
            expected: Survives(&[Bounds]),
        },
        CatalogueEntry {
            name: "overload-taken",
            title: "More commands than the links carry",
            change: "A node accepts new commands, however long its clients wait already.",
            outcome: "Every client waits a little longer with each, until the requests of all time out.",
            expected: Survives(&[]),
        },
        CatalogueEntry {
            name: "stuck-counted",
            title: "One stuck command",
            change: "A node refuses new commands as long as one has waited for long, although others get done quickly.",
            outcome: "One lost message closes the node to all of its clients, until that command is done or its deadline has passed.",
            expected: Survives(&[]),
        },
        CatalogueEntry {
            name: "backlog-ignored",
            title: "More votes than the disk can write",
            change: "A node votes for values and learns them without any bound on unwritten ones.",
            outcome: "No message is wrong: a vote is still sent only when it is durable. But a disk that hangs for half a minute fills the \
node's memory, and a node that could have waited crashes.",
            expected: Survives(&[Bounds]),
        },
        CatalogueEntry {
            name: "waiting-unbounded",
            title: "More values than fit into memory",
            change: "A leader proposes more, however many values wait in its memory for a lower slot.",
            outcome: "One slot is missing, and all later ones wait for it on every node, however large they are.",
            expected: Survives(&[Bounds]),
        },
    ],
};
