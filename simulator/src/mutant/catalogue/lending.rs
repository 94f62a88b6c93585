//! Reads at every node.

use super::Expected::{Elsewhere, Killed, Stuck, Survives};
use super::{Chapter, Entry};
use crate::judge::checker::Property::{Liveness, RealTime};

pub(super) const LENDING: Chapter = Chapter {
    title: "Reads at every node",
    introduction: "With a read lease the leader tells a node that nothing above a slot is applied anywhere for a while. The node serves reads \
alone meanwhile, so every way in which a later slot could show must stay closed until then.",
    entries: &[
        Entry {
            name: "lent-shown",
            title: "Chosen, and shown at once",
            change: "A leader extends its chosen prefix as soon as it has the votes, although read leases run that miss the slot.",
            outcome: "The write is acknowledged, and a node that has not heard of it still serves the state before it.",
            expected: Killed(RealTime),
        },
        Entry {
            name: "read-lease-from-arrival",
            title: "A read lease that counts from its arrival",
            change: "A node counts a read lease from when it arrives.",
            outcome: "It was under way for a while, and has ended at the leader. Only a time that the node had read before the leader \
counted is certainly early enough.",
            expected: Killed(RealTime),
        },
        Entry {
            name: "read-drift-ignored",
            title: "A reader with a slow clock",
            change: "A leader gives a node the whole length of a read lease, without allowing for clocks that run at different rates.",
            outcome: "The node's clock is slow and the leader's fast, so the lease ends at the leader first.",
            expected: Killed(RealTime),
        },
        Entry {
            name: "read-lease-of-chosen",
            title: "The same slot for ever",
            change: "A leader lends its chosen prefix, and not the last slot that it has proposed.",
            outcome: "Each read lease begins before the last one ends, and all name the same slot. The next slot never shows.",
            expected: Stuck,
        },
        Entry {
            name: "read-lease-outlasts",
            title: "Lent for longer than held",
            change: "A leader lends reads beyond the end of its own lease.",
            outcome: "Another leader is elected, knows nothing of the read lease, and shows its writes at once.",
            expected: Killed(RealTime),
        },
        Entry {
            name: "lender-unbound",
            title: "A lender that promises a rival",
            change: "The acceptor of a leader that has lent reads promises a higher ballot at once.",
            outcome: "The leader's lease counts the leader itself among the grantors. That is enough for its own reads, which end when it \
gives way. The read leases of others go on.",
            expected: Killed(RealTime),
        },
        Entry {
            name: "lending-forgotten",
            title: "A restart that forgets the lending",
            change: "A restarted node promises at once, if its settings have no leases.",
            outcome: "Its last process has granted a lease all the same, because the keyspace is read everywhere. The new one learns that from \
its state, too late.",
            expected: Killed(RealTime),
        },
        Entry {
            name: "implicit-lease-forgotten",
            title: "A restart with a shorter lease",
            change: "A restarted node waits for the lease in its settings, although its last process had none and granted the longer implicit one.",
            outcome: "It may promise while its grant still counts, and a read may be stale. Simulated nodes never change their settings, so a \
script covers it.",
            expected: Survives(&[]),
        },
        Entry {
            name: "handed-over-lending",
            title: "A hand-over while reads are lent",
            change: "A leader returns its leases to a successor while read leases run.",
            outcome: "The successor is elected within a round trip, and shows its writes while nodes still read under the old leader's word.",
            expected: Killed(RealTime),
        },
        Entry {
            name: "changed-lending",
            title: "New members while reads are lent",
            change: "A leader proposes a change of configuration while read leases run, and goes on lending.",
            outcome: "A candidate that learns of the change needs only the new members, and they have granted no lease.",
            expected: Elsewhere(RealTime),
        },
        Entry {
            name: "reads-lent-early",
            title: "Lent before the horizon is known",
            change: "A new leader lends reads before it knows whether a change that phase 1 found is chosen.",
            outcome: "The new members may have gone on without the old ones, and shown slots of which this leader knows nothing.",
            expected: Elsewhere(RealTime),
        },
        Entry {
            name: "borrowed-unapplied",
            title: "Served before it is applied",
            change: "A node with a read lease serves reads from its present state.",
            outcome: "The lease says that nothing above its slot is applied anywhere. The slot itself may be, and this node may be behind.",
            expected: Killed(RealTime),
        },
        Entry {
            name: "read-lease-inherited",
            title: "The read lease of an earlier process",
            change: "A node takes a read lease that counts from the clock of its last process.",
            outcome: "The clock of the new process begins anew, so the lease seems to last for long.",
            expected: Killed(RealTime),
        },
        Entry {
            name: "late-lease-serves",
            title: "A late read lease for a read that waits",
            change: "A node serves its waiting reads from the slot of any read lease that arrives, even if that lease has ended.",
            outcome: "A lower slot is enough only if its lease runs at some moment after the read has arrived. This one had ended before, \
and a later write has shown since.",
            expected: Killed(RealTime),
        },
        Entry {
            name: "level-outlived",
            title: "A slot that has been passed",
            change: "To gather writes, a leader lends the same slot again although its chosen prefix has passed it.",
            outcome: "Its read leases had ended for a moment, and the waiting writes showed. The new lease is false from the start.",
            expected: Killed(RealTime),
        },
        Entry {
            name: "own-votes-heard",
            title: "Late votes for a leader that has given way",
            change: "A node that has lent reads counts the votes for its own proposals as a witness does, once it leads no more.",
            outcome: "Only a leader holds its chosen prefix back. As a witness it applies the slot, and tells its client.",
            expected: Killed(RealTime),
        },
        Entry {
            name: "witness-while-lending",
            title: "A witness beside a read lease",
            change: "A leader names witnesses as soon as its keyspace is read at the leader again.",
            outcome: "The last read leases still run, and the witness applies the slot without a word from the leader.",
            expected: Killed(RealTime),
        },
        Entry {
            name: "commit-detoured",
            title: "News by a detour",
            change: "A leader that lends reads sends its `Commit`s to far regions through another region.",
            outcome: "No read is wrong, but those in the far region wait for the longer way after every write.",
            expected: Elsewhere(Liveness),
        },
    ],
};
