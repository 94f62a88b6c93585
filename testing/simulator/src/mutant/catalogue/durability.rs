//! Mutants of the durability of promises and votes.

use super::ExpectedResult::{Elsewhere, Killed};
use super::{CatalogueEntry, Chapter};
use crate::verification::checker::Property::{Acknowledged, Agreement, Ballots, PromisesGrow};

pub(super) const DISKS: Chapter = Chapter {
    title: "Durable promises and votes",
    introduction: "Nodes crash and come back. Agreement depends on the promises and votes of acceptors, so an acceptor must \
remember them after a crash: every message that depends on a record waits until the record is on disk. For that reason answers are attached to writes. In the diagrams \
a disk may be slow: its last writes are not durable yet, and a crash loses them.",
    entries: &[
        CatalogueEntry {
            name: "promise-before-write",
            title: "A promise that is not durable yet",
            change: "An acceptor sends its promise while its disk is still writing it.",
            outcome: "It crashes, has promised nothing when it comes back, and votes in the lower ballot that it had promised to refuse.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "vote-before-write",
            title: "A vote that is not durable yet",
            change: "An acceptor answers `Accepted` while its disk is still writing the vote.",
            outcome: "The leader counts the vote and a client is told that its command is done. After the crash only the leader \
remembers it.",
            expected: Killed(Acknowledged),
        },
        CatalogueEntry {
            name: "own-vote-early",
            title: "The leader's own vote is not durable yet",
            change: "A leader counts itself as soon as it proposes.",
            outcome: "A leader may send its proposals while its own disk works, and it need not be part of the quorum. But as long as its \
vote is not durable it is not a vote.",
            expected: Killed(Acknowledged),
        },
        CatalogueEntry {
            name: "answer-overtakes",
            title: "A repeated answer that overtakes the first",
            change: "An answer that changes nothing is sent at once instead of queueing behind earlier writes.",
            outcome: "The second copy of an `Accept` changes nothing, so its answer needs no write of its own. It does need the first \
one: the vote that it repeats is not on the disk yet.",
            expected: Killed(Acknowledged),
        },
        CatalogueEntry {
            name: "acknowledge-before-sync",
            title: "No waiting for the disk at all",
            change: "The driver around the core sends every message when its write is queued.",
            outcome: "All of the above at once, at the interface of the core: a driver that ignores the order of `Write::then` \
does this.",
            expected: Killed(Acknowledged),
        },
        CatalogueEntry {
            name: "sync-off-by-one",
            title: "A sync that confirms one write too many",
            change: "When a group of writes is durable, the messages of the next write, which came too late for the group, are sent as well.",
            outcome: "Group commit makes many writes durable with one sync. A write that arrives after the sync has begun is not part \
of the group.",
            expected: Killed(Acknowledged),
        },
        CatalogueEntry {
            name: "lose-synced",
            title: "A disk that forgets what it synced",
            change: "After a crash the disk holds an older state: a failed sync was retried, or a cache reported writes that it had not done.",
            outcome: "A later sync that succeeds proves nothing about an earlier one that failed. The first failure must be the last, and if \
more disks do this than the cluster may lose, data is lost.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "forget-promise",
            title: "Recovery that forgets the promise",
            change: "A restarting node takes the highest ballot among its votes as its promise; the promise itself is not read back.",
            outcome: "A promise given without a vote is forgotten.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "forget-votes",
            title: "A damaged vote reported as none",
            change: "Recovery drops votes that it cannot read, and the node continues to vote.",
            outcome: "\"I do not know\" is not \"nothing\". A node whose journal is damaged must not take part until it is repaired; \
only a torn tail, which was never acknowledged, may be cut off.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "amnesia",
            title: "A node that lost its disk and does not say so",
            change: "A node starts on an empty disk under its old name.",
            outcome: "It still counts as a member, but has forgotten every promise and every vote.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "namesake-shares-id",
            title: "A cluster ID that follows from the name",
            change: "A wiped node that is bootstrapped again creates a second cluster with the same ID.",
            outcome: "Its leader uses the same ballots and slots, and the first cluster's members accept its values.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "memory-ignored",
            title: "A rolled-back disk that keeps voting",
            change: "Another node tells it that its disk once held more, and it takes part anyway.",
            outcome: "A disk that was restored to yesterday's content is intact, but has lost the promises and votes given \
since. Nothing on the disk shows it. The other nodes know, and the node must believe them.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "untold-votes",
            title: "A vote before any peer was asked",
            change: "A process that has just started promises and votes before another node has told it the last known watermark of its disk.",
            outcome: "The disk may have been rolled back. The next heartbeat reveals that, but by then the vote has been counted.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "judged-late",
            title: "A rolled-back disk that catches up before it is checked",
            change: "The disk watermark that others remember is compared with the disk's present content, not with its content at the start of the process.",
            outcome: "Meanwhile the node has fetched all chosen values, so its record is as long as before. But its votes for values that \
were not chosen yet are gone, and cannot be fetched.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "fetched-without-watermarks",
            title: "A new member with the log, but without watermarks",
            change: "A new member fetches the log before it has stored the watermarks of its peers.",
            outcome: "If the leader fails before it passes them on, the new member reports them as zero, which confirms any disk.",
            expected: Elsewhere(PromisesGrow),
        },
        CatalogueEntry {
            name: "empty-member-confirms",
            title: "A rolled-back disk that an empty member confirms",
            change: "A new member with an empty log confirms a disk that is older than its admission.",
            outcome: "The rolled-back node learns of the new member while it catches up, and then accepts a watermark of zero from it.",
            expected: Elsewhere(PromisesGrow),
        },
        CatalogueEntry {
            name: "earlier-lives-counted",
            title: "A new disk, counted as the old member",
            change: "Members are identified by node id alone, so that a node with a new disk counts as the old member.",
            outcome: "The incarnation in every message exists for this: a node with a new disk is a new member, which must be added first.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "ballot-reused",
            title: "A ballot used by two processes",
            change: "A restarted node campaigns with the ballot that it finds on its disk instead of a larger one.",
            outcome: "It no longer knows what it proposed under that ballot, and proposes something else. Messages of both processes look the \
same, so both values get a quorum.",
            expected: Killed(Agreement),
        },
        CatalogueEntry {
            name: "prepare-before-write",
            title: "A campaign that is not durable yet",
            change: "A `Prepare` is sent before the candidate's own promise is on its disk.",
            outcome: "After a crash the candidate may choose the same ballot again, as in the mutant before. The pre-vote (E1) hides most \
of it, because it asks the others for the highest ballot they promised before it picks one; so no short scenario shows it, and only \
the checker of L1 in the simulated cluster notices.",
            expected: Killed(Ballots),
        },
    ],
};
