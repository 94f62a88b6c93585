//! Mutants of leader leases and leadership transfer.

use super::ExpectedResult::{Elsewhere, Killed, Survives};
use super::{CatalogueEntry, Chapter};
use crate::verification::checker::Property::{RealTime, Stale};

pub(super) const LEASES: Chapter = Chapter {
    title: "Leases",
    introduction: "A leader that is granted leases need not contact other nodes for each read: the nodes that granted them elect no other leader for a while. \
Only here do clocks matter, and only for the age of reads.",
    entries: &[
        CatalogueEntry {
            name: "lease-from-receipt",
            title: "Counted from the answer",
            change: "A leader counts its lease from when the grant arrives, not from when it asked.",
            outcome: "The grant was delayed, and the acceptor counts from when it gave it.",
            expected: Killed(RealTime),
        },
        CatalogueEntry {
            name: "lease-by-heads",
            title: "A majority of grants",
            change: "A lease holds when more than half of the nodes have granted it, in any quorum system.",
            outcome: "Of five with quorums of 2 and 4, the two without a grant elect a leader. It takes a phase-2 quorum to intersect every \
rival's phase-1 quorum.",
            expected: Killed(RealTime),
        },
        CatalogueEntry {
            name: "grant-ignored",
            title: "A grant without effect",
            change: "An acceptor that has granted a lease promises higher ballots as before.",
            outcome: "The holder does not ask other nodes, because it believes that no other leader can be elected; but one is.",
            expected: Killed(RealTime),
        },
        CatalogueEntry {
            name: "grant-outvoted",
            title: "A vote despite a lease",
            change: "An acceptor that has granted a lease votes for another leader, and so promises its ballot.",
            outcome: "That leader was elected for the last slots of an old configuration, without this acceptor. With its promise it continues to those \
of the new one.",
            expected: Elsewhere(RealTime),
        },
        CatalogueEntry {
            name: "grant-replaced",
            title: "A lease in the place of another",
            change: "An acceptor that has granted a lease grants one to another leader, and forgets the first.",
            outcome: "It promises the other leader's ballot at once, while the first still serves reads.",
            expected: Elsewhere(RealTime),
        },
        CatalogueEntry {
            name: "grant-forgotten",
            title: "A grant that a restart forgets",
            change: "A restarted acceptor promises at once.",
            outcome: "The lease depends on its grant. It need not remember its grants: it is enough to wait as \
long as any grant may last. The restart, the rival's election timeout and the end of the rival's own grant must all fall within one lease, so this mutant \
is tested in runs with long leases where leaders are cut off and others restarted, and little else happens.",
            expected: Killed(RealTime),
        },
        CatalogueEntry {
            name: "drift-ignored",
            title: "Clock drift that is ignored",
            change: "A holder counts the whole of its lease, without allowing for clocks that run at different rates.",
            outcome: "Its own clock is slow and that of an acceptor fast, and the grant is over before the lease.",
            expected: Killed(RealTime),
        },
        CatalogueEntry {
            name: "wrong-clock-trusted",
            title: "A clock that is known to be wrong",
            change: "A holder counts the grants of a member whose clock it has found to run faster or slower than leases allow for.",
            outcome: "This is safe while clocks stay within their bound. Beyond it the grant may expire before the lease, and a read may be stale. The \
checkers allow that (D7), so a script covers it.",
            expected: Survives(&[]),
        },
        CatalogueEntry {
            name: "wrong-clock-forgotten",
            title: "A wrong clock that is forgotten",
            change: "The comparison of two clocks begins without prior knowledge under each new leader, and after each restart.",
            outcome: "This is safe while clocks stay within their bound. Beyond it the node uses leases until the difference is proven again, and a read \
may be stale. The checkers allow that (D7), so a script covers it.",
            expected: Survives(&[]),
        },
        CatalogueEntry {
            name: "wall-clock",
            title: "The wall clock",
            change: "Nodes read a clock that is set back now and then.",
            outcome: "For the holder time stands still, or runs twice, and its lease does not expire.",
            expected: Killed(RealTime),
        },
        CatalogueEntry {
            name: "clock-read-early",
            title: "An old reading of the clock",
            change: "A process that was paused serves the reads that arrived meanwhile by the time that it had read before.",
            outcome: "The lease held then. The read arrived later, and another leads by now. The clock must be read after the read has \
arrived, and must run through any pause.",
            expected: Killed(RealTime),
        },
        CatalogueEntry {
            name: "read-served-late",
            title: "Allowed now, served later",
            change: "A read that is allowed under a lease is served a good while later, when the lease may have passed.",
            outcome: "The lease was checked after the read had arrived, and the state that is read later is no older than it was then. \
The read takes effect at the moment of that check.",
            expected: Survives(&[]),
        },
        CatalogueEntry {
            name: "lease-kept",
            title: "Reads after a leadership transfer",
            change: "A leader that transfers leadership continues to serve reads under the leases that it has returned.",
            outcome: "The successor tells the acceptors that those leases are returned, and is elected; but the old leader still uses them.",
            expected: Killed(RealTime),
        },
        CatalogueEntry {
            name: "release-for-ever",
            title: "Once returned, always returned",
            change: "An acceptor treats the return of some leases as the return of all leases of that ballot, even later ones.",
            outcome: "The transfer had failed, and the leader continued with new leases. Then the late request to campaign reaches the successor.",
            expected: Killed(RealTime),
        },
        CatalogueEntry {
            name: "fresh-from-arrival",
            title: "As fresh as the last message",
            change: "A node counts the age of its state from the arrival of the heartbeat with the chosen prefix.",
            outcome: "The heartbeat was delayed, and its leader had been deposed when it was sent. The age must count from a time \
at which a phase-2 quorum certainly still followed the leader, expressed in the receiver's own clock.",
            expected: Killed(Stale),
        },
        CatalogueEntry {
            name: "horizon-claimed",
            title: "Fresh, as far as the old members know",
            change: "A new leader tells the others how fresh they are before it knows whether a change that phase 1 found is chosen.",
            outcome: "The new members may have continued without any of the old ones. What the old ones know of is not all that is chosen.",
            expected: Elsewhere(Stale),
        },
        CatalogueEntry {
            name: "lease-of-old-configuration",
            title: "The old members alone",
            change: "A lease holds when a phase-2 quorum of the configuration of the next slot has granted it, even if another configuration governs later \
slots.",
            outcome: "As long as members and quorums never change, that is the same. While a change is in progress, a node that knows all slots of the old \
configuration as chosen is elected by the new members alone. A leader that still works on the old slots then serves stale reads.",
            expected: Killed(RealTime),
        },
    ],
};
