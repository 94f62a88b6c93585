//! Mutants of the recovery from a lost quorum.

use super::ExpectedResult::Killed;
use super::{CatalogueEntry, Chapter};
use crate::verification::checker::Property::RecoveryVerdict;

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
    ],
};
