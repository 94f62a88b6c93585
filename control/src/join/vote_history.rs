//! Whether a learner has been a voter in a configuration that it has missed.
//!
//! A log keeps no retired configurations, and a node that was down may skip several. So every process remembers those
//! that it has seen. A learner promotes itself only if each epoch since its admission is known to some node, and none
//! of them gave it a vote.

use std::collections::{BTreeMap, BTreeSet};

use paxos::MemberId;
use quorum::{Epoch, Member, Proposal};
use serde::{Deserialize, Serialize};

use super::is_promoted;

/// The number of configurations that a process remembers.
const MAX_EPOCHS: usize = 256;

/// The members in the latest configurations of `default` that one process has seen.
#[derive(Clone, Debug, Default)]
pub struct VoteHistory(BTreeMap<Epoch, Vec<Member>>);

/// What one process knows about the role of a disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoteReport {
    /// The epochs that the report covers.
    pub epochs: BTreeSet<Epoch>,
    /// Whether the disk had a vote in one of them.
    pub has_voted: bool,
}

/// What the reports prove about a learner.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum VoteVerdict {
    /// It has been a voter, so it never promotes itself.
    Voted,
    /// It had no vote up to and including this epoch. No report covers the next one.
    NoVoteUntil(Epoch),
}

impl VoteHistory {
    /// Records a chosen configuration.
    pub fn record(&mut self, configuration: &Proposal) {
        let entry = self.0.entry(configuration.epoch);
        entry.or_insert_with(|| configuration.members.clone());
        if self.0.len() > MAX_EPOCHS {
            self.0.pop_first();
        }
    }

    /// Returns the report about `disk` for the epochs after `checked`.
    #[must_use]
    pub fn report(&self, disk: MemberId, checked: Epoch) -> VoteReport {
        let later = || self.0.iter().filter(|(epoch, _)| **epoch > checked);
        VoteReport {
            epochs: later().map(|(epoch, _)| *epoch).collect(),
            has_voted: later().any(|(_, members)| is_promoted(members, disk)),
        }
    }
}

/// Combines the reports about a learner that is known to have had no vote until `checked`.
#[must_use]
pub fn judge_votes(mut checked: Epoch, reports: &[VoteReport]) -> VoteVerdict {
    if reports.iter().any(|report| report.has_voted) {
        return VoteVerdict::Voted;
    }

    let is_covered = |epoch: Epoch| reports.iter().any(|report| report.epochs.contains(&epoch));
    while is_covered(Epoch(checked.0 + 1)) {
        checked.0 += 1;
    }
    VoteVerdict::NoVoteUntil(checked)
}

#[cfg(test)]
mod tests {
    use quorum::SystemSpec;

    use super::*;
    use crate::permits::testing::member;

    /// Returns the report about node 2 of a process that has seen these epochs. The node votes only in epoch 5.
    fn report(seen: impl IntoIterator<Item = u64>, checked: u64) -> VoteReport {
        let mut history = VoteHistory::default();
        for epoch in seen {
            history.record(&Proposal {
                epoch: Epoch(epoch),
                alpha: 16,
                system: SystemSpec::Majority,
                members: vec![member(1, 'a'), member(2, if epoch == 5 { 'b' } else { 'B' })],
            });
        }
        history.report(MemberId::of(&member(2, 'B')), Epoch(checked))
    }

    #[test]
    fn a_learner_is_cleared_only_for_the_epochs_that_some_node_has_seen() {
        for (own, peer, expected) in [
            (&[2, 3, 4][..], &[][..], VoteVerdict::NoVoteUntil(Epoch(4))),
            (&[2, 4], &[], VoteVerdict::NoVoteUntil(Epoch(2))),
            (&[2, 4], &[3], VoteVerdict::NoVoteUntil(Epoch(4))),
            (&[2, 6], &[3, 4, 6], VoteVerdict::NoVoteUntil(Epoch(4))),
            (&[2, 6], &[5], VoteVerdict::Voted),
            (&[5, 6], &[], VoteVerdict::Voted),
        ] {
            let reports = [own, peer].map(|seen| report(seen.iter().copied(), 2));
            assert_eq!(judge_votes(Epoch(2), &reports), expected, "{own:?}, {peer:?}");
        }
    }

    #[test]
    fn a_forgotten_vote_does_not_clear_a_learner() {
        let report = report(1..=1000, 2);
        assert_eq!(report.epochs.len(), MAX_EPOCHS);
        assert_eq!(judge_votes(Epoch(2), &[report]), VoteVerdict::NoVoteUntil(Epoch(2)));
    }
}
