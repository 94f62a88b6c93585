//! Mutants of configuration changes.

use super::ExpectedResult::{Elsewhere, Killed, Stuck, Survives};
use super::{CatalogueEntry, Chapter};
use crate::verification::checker::Property::{Configurations, Evidence};

pub(super) const CHANGES: Chapter = Chapter {
    title: "Changing members and quorums",
    introduction: "A new configuration, members and quorums together, is a value like any other: it is chosen in a slot `r` and governs the slots \
from `r + α` on. So every slot has one configuration that never changes, and a leader that may propose in the slot knows it. The quorums of the old one and \
of the new one need not intersect.",
    entries: &[
        CatalogueEntry {
            name: "in-force-at-once",
            title: "From the next slot on",
            change: "A configuration governs the slots starting directly after the slot in which it is chosen.",
            outcome: "Slots up to `r + α` are already in flight, under the old configuration: some are chosen by its quorums, and other quorums now count them again.",
            expected: Killed(Configurations),
        },
        CatalogueEntry {
            name: "in-force-when-voted",
            title: "Proposed is not chosen",
            change: "An acceptor that votes for a change treats it as chosen.",
            outcome: "Another leader may get another value chosen in that slot. Then some nodes count by a configuration that was never chosen.",
            expected: Killed(Configurations),
        },
        CatalogueEntry {
            name: "pending-ignored",
            title: "Two changes at a time",
            change: "A change takes effect although another one is chosen and not in force yet.",
            outcome: "More than two configurations would govern the window, and the promises of a leader would have to hold for each. Every node keeps at \
most two, and forgets the third.",
            expected: Killed(Configurations),
        },
        CatalogueEntry {
            name: "change-judged-locally",
            title: "A change that only some nodes apply",
            change: "A node that does not know yet that an old configuration is retired ignores the next change.",
            outcome: "Other nodes know it, and apply the change. The decision must depend on the log before the change and on nothing else, or nodes come to \
different answers about the same value.",
            expected: Killed(Configurations),
        },
        CatalogueEntry {
            name: "newcomers-unasked",
            title: "Promises of the old members for the new",
            change: "A leader continues in the slots of a new configuration without a phase 1 with its members.",
            outcome: "An earlier leader may have gone as far, and the new members may have voted for its values. No member of the old configuration knows.",
            expected: Killed(Evidence),
        },
        CatalogueEntry {
            name: "newcomers-left-alone",
            title: "Promises that are never requested",
            change: "A leader waits for the promises of a new configuration's members, and does not ask for them.",
            outcome: "Its heartbeats are answered, so it stays the leader, but its log ends where the new configuration begins.",
            expected: Stuck,
        },
        CatalogueEntry {
            name: "window-unfilled",
            title: "A change that waits for commands",
            change: "A leader does not fill the slots between a change and its configuration.",
            outcome: "Without writes the old configuration stays in force for ever, and with it the machines that were to be shut down.",
            expected: Stuck,
        },
        CatalogueEntry {
            name: "learner-counted",
            title: "A learner's vote",
            change: "A learner, which copies the log and has no vote, counts in quorums like a voter.",
            outcome: "Too few voters hold the value: a rival's phase-1 quorum needs none of them.",
            expected: Killed(Configurations),
        },
        CatalogueEntry {
            name: "behind-accepted",
            title: "New members without the log",
            change: "A change is proposed whether or not a phase-2 quorum of its members has caught up.",
            outcome: "Nothing is lost: the log waits until they have. The refusal only saves clients from that wait.",
            expected: Survives(&[]),
        },
        CatalogueEntry {
            name: "retired-when-chosen",
            title: "Retired too early",
            change: "The old members are told that they may stop as soon as the new configuration is chosen.",
            outcome: "The slots before the new configuration are chosen by the old members, and part of what is chosen may be on their disks alone.",
            expected: Killed(Configurations),
        },
        CatalogueEntry {
            name: "retired-unkept",
            title: "Known, but not durable",
            change: "The old members are told that they may stop when a phase-2 quorum of the new ones knows all of their slots, in memory.",
            outcome: "Those new members lose power. Their disks have the values that they voted for, but not the knowledge which were chosen, and the old members that knew are gone.",
            expected: Killed(Configurations),
        },
        CatalogueEntry {
            name: "frail-accepted",
            title: "A quorum on one disk",
            change: "A change is proposed although one disk or one zone would hold a phase-2 quorum, and the administrator has not accepted that risk.",
            outcome: "The protocol stays correct, but the disk may be lost. The simulated cluster never damages the only disk of an \
acknowledged write, so it loses nothing. The script `a_change_that_could_lose_data_is_refused` tests the rule.",
            expected: Survives(&[]),
        },
        CatalogueEntry {
            name: "left-out-leads",
            title: "A leader that is not a member",
            change: "A leader without a vote in the configuration in force continues to lead.",
            outcome: "That is safe: it counts the votes of others. But it is about to be shut down, and then all clients wait for an election.",
            expected: Survives(&[]),
        },
        CatalogueEntry {
            name: "member-returns",
            title: "A removed member with its old identity",
            change: "A removed member is added again with the same node number and incarnation.",
            outcome: "The others forgot its disk watermark when it was removed, so they cannot detect a rolled-back disk. That disk knows a configuration that has \
long ended, and not its own votes there. If it is a phase-1 quorum of that one, it elects itself and proposes a second value in a chosen slot.",
            expected: Killed(Configurations),
        },
        CatalogueEntry {
            name: "former-forgotten",
            title: "An incarnation above the epoch",
            change: "The disk watermark of a removed member is forgotten, although an administrator gave it an incarnation above the epoch.",
            outcome: "Its number looks unused, so the same file adds it again. The script `a_member_ahead_of_the_epoch_is_remembered` tests the rule.",
            expected: Elsewhere(Configurations),
        },
    ],
};
