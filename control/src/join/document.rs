//! A14: whether a node with an empty disk may use a join document.
//!
//! If the document's incarnation has run on another disk, the node has forgotten that disk's promises. A10 does not
//! catch that, because it trusts a disk once one peer confirms it, and that peer may have been down meanwhile. A
//! missing response proves nothing, so the node waits for members that would have learned of the earlier disk.

use std::collections::BTreeMap;
use std::slice;

use quorum::{Configuration, NodeId, Phase, Voters};
use serde::{Deserialize, Serialize};

use crate::mutant::{ControlMutant, mutated};

/// What a member knows of the start of another node's incarnation.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StartReport {
    /// That incarnation, or a later one, has started.
    Started,
    /// It has not, according to a member that knows the incarnation, and is up to date with a leader that has a quorum.
    NotStarted,
    /// The member has no record of a start, but may have missed it.
    NoRecord,
    /// The member has not read its disk yet, or has a new one itself.
    #[serde(other)]
    Uninformed,
}

/// Whether a join document has been used.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum DocumentVerdict {
    /// The node may start.
    Unused,
    /// This member knows of an earlier start.
    Used(NodeId),
    /// More members must respond.
    Unknown,
}

/// Judges the document of the node `me`, which has the configuration `introduced`, by the other members' reports.
#[must_use]
pub fn judge_document(
    introduced: &Configuration,
    me: NodeId,
    reports: &BTreeMap<NodeId, StartReport>,
) -> DocumentVerdict {
    let find = |wanted| reports.iter().find(|(_, report)| **report == wanted);
    if let Some((witness, _)) = find(StartReport::Started) {
        return DocumentVerdict::Used(*witness);
    }

    let is_silent = |node| node != me && reports.get(&node) != Some(&StartReport::NoRecord);
    let have_all_responded = !introduced.members().iter().any(|member| is_silent(member.node));
    // An earlier disk may have voted with these members, without the knowledge of the others.
    let unchecked = Voters::new(slice::from_ref(introduced), |node| node == me || is_silent(node));
    let may_hide_quorum =
        Phase::BOTH.iter().any(|phase| unchecked.has_quorum(*phase)) && !mutated(ControlMutant::SilenceMeansUnused);

    if find(StartReport::NotStarted).is_some() || have_all_responded || !may_hide_quorum {
        DocumentVerdict::Unused
    } else {
        DocumentVerdict::Unknown
    }
}

#[cfg(test)]
mod tests {
    use super::DocumentVerdict::{Unknown, Unused, Used};
    use super::StartReport::{NoRecord, NotStarted, Started, Uninformed};
    use super::*;
    use crate::mutant;
    use crate::permits::testing::cluster;

    #[test]
    fn a_document_is_unused_only_if_no_quorum_can_have_seen_it_unnoticed() {
        for (system, reports, expected) in [
            ("majority", &[][..], Unknown),
            ("majority", &[NoRecord, NoRecord], Unknown),
            ("majority", &[NoRecord, NoRecord, Uninformed], Unknown),
            ("majority", &[NoRecord, NoRecord, NoRecord], Unused),
            ("majority", &[NotStarted], Unused),
            ("majority", &[NotStarted, Started], Used(NodeId(2))),
            ("counts 4/2", &[NoRecord, NoRecord, NoRecord], Unknown),
            ("counts 2/4", &[NoRecord, NoRecord, NoRecord], Unknown),
            ("counts 5/1", &[NoRecord, NoRecord, NoRecord, NoRecord], Unused),
        ] {
            let view = cluster(system, "abcde");
            let reports = BTreeMap::from_iter((1..).map(NodeId).zip(reports.iter().copied()));
            let verdict = judge_document(view.default.newest().expect("it has one"), NodeId(5), &reports);
            assert_eq!(verdict, expected, "{system}: {reports:?}");
        }
    }

    #[test]
    #[should_panic(expected = "left: Unused")]
    fn a_document_that_passes_without_responses_is_detected() {
        mutant::set(Some(ControlMutant::SilenceMeansUnused));
        a_document_is_unused_only_if_no_quorum_can_have_seen_it_unnoticed();
    }
}
