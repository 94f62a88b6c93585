//! Mutants of the recovery from a lost quorum.

use super::ExpectedResult::Killed;
use super::{CatalogueEntry, Chapter};
use crate::verification::checker::Property::{Claims, RecoveryJump, RecoveryVerdict, Stale};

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
    ],
};
