//! Mutants of the recovery from a lost quorum.

use super::ExpectedResult::Killed;
use super::{CatalogueEntry, Chapter};
use crate::verification::checker::Property::{
    Claims, RecoveryJump, RecoveryProbe, RecoveryVerdict, RevisionValue, Stale,
};

pub(super) const DISASTER_RECOVERY: Chapter = Chapter {
    title: "Recovery from a lost quorum",
    introduction: "The remaining disks are merged, and a verdict says which acknowledged writes the result is certain to have.",
    entries: &[
        CatalogueEntry {
            name: "recovery-counts-phase-one",
            title: "Lost nodes that could not elect",
            change: "A recovery reports no loss if the lost members form no phase-1 quorum.",
            outcome: "They form a phase-2 quorum, and have committed writes that no survivor has seen.",
            expected: Killed(RecoveryVerdict),
        },
        CatalogueEntry {
            name: "recovery-trusts-votes",
            title: "A vote taken for a decision",
            change: "A recovery relies on a survivor's vote although the lost members form a phase-2 quorum.",
            outcome: "They have chosen another value in a higher ballot.",
            expected: Killed(RecoveryVerdict),
        },
        CatalogueEntry {
            name: "recovery-trusts-damage",
            title: "A damaged journal as evidence",
            change: "A recovery takes the absence of a vote in a damaged journal as evidence.",
            outcome: "That vote was part of the quorum of an acknowledged write.",
            expected: Killed(RecoveryVerdict),
        },
        CatalogueEntry {
            name: "recovery-ignores-change",
            title: "A change among the votes",
            change: "A recovery ignores a configuration change that no survivor has recorded as chosen.",
            outcome: "Under the new configuration, the lost members have committed by themselves.",
            expected: Killed(RecoveryVerdict),
        },
        CatalogueEntry {
            name: "recovery-adopts-lowest",
            title: "The oldest vote recovered",
            change: "A recovery keeps the vote with the lowest ballot.",
            outcome: "An acknowledged write is replaced by an earlier proposal.",
            expected: Killed(RecoveryVerdict),
        },
        CatalogueEntry {
            name: "recovery-drops-votes",
            title: "Only the chosen prefix recovered",
            change: "A recovery discards the votes after the longest chosen prefix.",
            outcome: "One of them belongs to a write that a lost leader has acknowledged.",
            expected: Killed(RecoveryVerdict),
        },
        CatalogueEntry {
            name: "recovery-seal-unchecked",
            title: "A plan from outdated reports",
            change: "A survivor executes an attempt that no longer holds its seal.",
            outcome: "It has restarted and voted since its report, and the plan overwrites a chosen value.",
            expected: Killed(RecoveryVerdict),
        },
        CatalogueEntry {
            name: "recovery-unfenced",
            title: "No fence",
            change: "The survivors keep exchanging messages with the lost nodes.",
            outcome: "The partition heals, and survivors confirm the old leader, whose reads miss the recovered slots.",
            expected: Killed(Stale),
        },
        CatalogueEntry {
            name: "recovery-forgets-loss",
            title: "A loss hidden by the first attempt",
            change: "A repeated recovery does not inherit the possible loss of an unfinished one.",
            outcome: "The installed entries look chosen, so it reports that nothing is lost.",
            expected: Killed(RecoveryVerdict),
        },
        CatalogueEntry {
            name: "recovery-hides-loss",
            title: "A loss that nobody has seen",
            change: "A recovery does not report the possible loss of a finished one.",
            outcome: "The first command has failed before it printed its verdict, and the second one says that nothing is lost.",
            expected: Killed(RecoveryVerdict),
        },
        CatalogueEntry {
            name: "recovery-seal-volatile",
            title: "A seal that a restart removes",
            change: "A survivor that restarts during a recovery runs the sealed logs.",
            outcome: "It uses entries that another attempt may still replace.",
            expected: Killed(Claims),
        },
        CatalogueEntry {
            name: "recovery-releases-early",
            title: "Released before all have the plan",
            change: "A recovery releases a log when only one survivor has its new entries.",
            outcome: "That survivor uses them, and is lost too. The next recovery puts other values into those slots.",
            expected: Killed(RecoveryVerdict),
        },
        CatalogueEntry {
            name: "recovery-ignores-leases",
            title: "Recovered during a lease",
            change: "A recovery does not wait for the leases that the survivors have granted.",
            outcome: "A lost node still serves reads while the survivors apply later slots. D4 delays only their election, and only on the nodes that grant leases.",
            expected: Killed(Stale),
        },
        CatalogueEntry {
            name: "recovery-keeps-revision",
            title: "Revisions used twice",
            change: "Revisions do not jump after a recovery that may lose writes.",
            outcome: "Clients have seen revisions that now name other writes, so their watches and comparisons miss changes.",
            expected: Killed(RecoveryJump),
        },
        CatalogueEntry {
            name: "recovery-ignores-returned",
            title: "A working majority is fenced",
            change: "A recovery ignores a lost node that responds from another generation.",
            outcome: "The lost nodes have returned after an interrupted attempt, and the repeated command discards their writes.",
            expected: Killed(RecoveryProbe),
        },
        CatalogueEntry {
            name: "recovery-mixes-histories",
            title: "Disks from both sides",
            change: "A recovery merges disks that an earlier one has separated.",
            outcome: "They have different values in the same slots.",
            expected: Killed(RecoveryVerdict),
        },
        CatalogueEntry {
            name: "recovery-trusts-excluded",
            title: "A fenced disk as evidence",
            change: "A recovery takes the absence of a vote on an excluded disk as evidence.",
            outcome: "The cluster has committed without that disk since its last recovery.",
            expected: Killed(RecoveryVerdict),
        },
        CatalogueEntry {
            name: "recovery-trusts-empty",
            title: "An empty disk as evidence",
            change: "A recovery takes the absence of a vote on an empty disk as evidence.",
            outcome: "The node has voted on the disk that it has lost.",
            expected: Killed(RecoveryVerdict),
        },
        CatalogueEntry {
            name: "recovery-ignores-pending",
            title: "Unaffected until the next election",
            change: "A log counts as unaffected although its survivors have voted for a configuration in which they lack a quorum.",
            outcome: "That change is chosen, so the log stops, and the lost nodes may have committed by themselves.",
            expected: Killed(RecoveryVerdict),
        },
        CatalogueEntry {
            name: "recovery-reuses-revisions",
            title: "One revision with two values",
            change: "A recovery applies uncertain votes before the revision jumps.",
            outcome: "The lost nodes have acknowledged another write under the same revision, so a compare-and-swap overwrites a value that its client has never seen.",
            expected: Killed(RevisionValue),
        },
    ],
};
