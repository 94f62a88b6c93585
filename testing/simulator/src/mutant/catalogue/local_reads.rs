//! Mutants of local reads.

use super::ExpectedResult::{Elsewhere, Killed, Stuck, Survives};
use super::{CatalogueEntry, Chapter};
use crate::verification::checker::Property::{Liveness, RealTime};

pub(super) const LOCAL_READS: Chapter = Chapter {
    title: "Local reads",
    introduction: "With a read lease the leader tells a node that nothing above a slot is applied anywhere for a while. The node serves reads \
locally in that time, so no later slot may become visible anywhere until the lease ends.",
    entries: &[
        CatalogueEntry {
            name: "lent-shown",
            title: "Chosen, and visible at once",
            change: "A leader extends its chosen prefix as soon as it has the votes, although active read leases do not cover the slot.",
            outcome: "The write is acknowledged, and a node that has not heard of it still serves the state before it.",
            expected: Killed(RealTime),
        },
        CatalogueEntry {
            name: "read-lease-from-arrival",
            title: "A read lease that counts from its arrival",
            change: "A node counts a read lease from when it arrives.",
            outcome: "It was delayed, and has already ended at the leader. Only a time that the node had read before the leader \
counted is certainly early enough.",
            expected: Killed(RealTime),
        },
        CatalogueEntry {
            name: "read-drift-ignored",
            title: "A reader with a slow clock",
            change: "A leader gives a node the whole length of a read lease, without allowing for clocks that run at different rates.",
            outcome: "The node's clock is slow and the leader's fast, so the lease ends at the leader first.",
            expected: Killed(RealTime),
        },
        CatalogueEntry {
            name: "read-lease-of-chosen",
            title: "The same slot for ever",
            change: "A leader grants read leases for its chosen prefix, and not for the last slot that it has proposed.",
            outcome: "Each read lease begins before the last one ends, and all name the same slot. The next slot never becomes visible.",
            expected: Stuck,
        },
        CatalogueEntry {
            name: "read-lease-outlasts",
            title: "A read lease that outlasts the leader's lease",
            change: "A leader grants read leases beyond the end of its own lease.",
            outcome: "Another leader is elected, knows nothing of the read lease, and applies its writes at once.",
            expected: Killed(RealTime),
        },
        CatalogueEntry {
            name: "lender-unbound",
            title: "A grantor that promises a rival",
            change: "The acceptor of a leader that has granted read leases promises a higher ballot at once.",
            outcome: "The leader's lease counts the leader itself among the grantors. That is enough for its own reads, which end when it \
steps down. The read leases of others continue.",
            expected: Killed(RealTime),
        },
        CatalogueEntry {
            name: "lending-forgotten",
            title: "A restart that forgets the read leases",
            change: "A restarted node promises at once, if its settings have no leases.",
            outcome: "Its last process has still granted a lease, because the keyspace has local reads. The new one learns that from \
its state, too late.",
            expected: Killed(RealTime),
        },
        CatalogueEntry {
            name: "implicit-lease-forgotten",
            title: "A restart with a shorter lease",
            change: "A restarted node waits for the lease in its settings, although its last process had none and granted the longer implicit one.",
            outcome: "It may promise while its grant still counts, and a read may be stale. Simulated nodes never change their settings, so a \
script covers it.",
            expected: Survives(&[]),
        },
        CatalogueEntry {
            name: "handed-over-lending",
            title: "A leadership transfer during read leases",
            change: "A leader returns its leases to a successor while read leases are active.",
            outcome: "The successor is elected within a round trip, and applies its writes while nodes still read under the old leader's read leases.",
            expected: Killed(RealTime),
        },
        CatalogueEntry {
            name: "changed-lending",
            title: "New members during read leases",
            change: "A leader proposes a change of configuration while read leases are active, and keeps granting them.",
            outcome: "A candidate that learns of the change needs only the new members, and they have granted no lease.",
            expected: Elsewhere(RealTime),
        },
        CatalogueEntry {
            name: "reads-lent-early",
            title: "Granted before the horizon is known",
            change: "A new leader grants read leases before it knows whether a change that phase 1 found is chosen.",
            outcome: "The new members may have continued without the old ones, and applied slots of which this leader knows nothing.",
            expected: Elsewhere(RealTime),
        },
        CatalogueEntry {
            name: "borrowed-unapplied",
            title: "Served before it is applied",
            change: "A node with a read lease serves reads from its present state.",
            outcome: "The lease says that nothing above its slot is applied anywhere. The slot itself may be, and this node may be behind.",
            expected: Killed(RealTime),
        },
        CatalogueEntry {
            name: "read-lease-inherited",
            title: "The read lease of an earlier process",
            change: "A node accepts a read lease that counts from the clock of its last process.",
            outcome: "The clock of the new process starts over, so the lease seems to last much longer.",
            expected: Killed(RealTime),
        },
        CatalogueEntry {
            name: "late-lease-serves",
            title: "A late read lease for a read that waits",
            change: "A node serves its waiting reads from the slot of any read lease that arrives, even if that lease has ended.",
            outcome: "A lower slot is enough only if its lease is active at some moment after the read has arrived. This one had ended before, \
and a later write has become visible since.",
            expected: Killed(RealTime),
        },
        CatalogueEntry {
            name: "level-outlived",
            title: "A slot that has been passed",
            change: "To batch writes, a leader grants a read lease for the same slot again although its chosen prefix has passed it.",
            outcome: "Its read leases had ended for a moment, and the waiting writes became visible. The new lease is false from the start.",
            expected: Killed(RealTime),
        },
        CatalogueEntry {
            name: "own-votes-heard",
            title: "Late votes for a leader that has stepped down",
            change: "A node that has granted read leases counts the votes for its own proposals as a witness does, after it has stepped down.",
            outcome: "Only a leader holds its chosen prefix back. As a witness it applies the slot, and tells its client.",
            expected: Killed(RealTime),
        },
        CatalogueEntry {
            name: "witness-while-lending",
            title: "A witness despite a read lease",
            change: "A leader names witnesses as soon as its keyspace is read at the leader again.",
            outcome: "The last read leases are still active, and the witness applies the slot without waiting for the leader.",
            expected: Killed(RealTime),
        },
        CatalogueEntry {
            name: "commit-detoured",
            title: "A `Commit` sent through a relay",
            change: "A leader that grants read leases sends its `Commit`s to far regions through another region.",
            outcome: "No read is wrong, but those in the far region wait for the longer route after every write.",
            expected: Elsewhere(Liveness),
        },
    ],
};
