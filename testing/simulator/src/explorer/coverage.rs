//! Counts the significant events that an exploration reaches. An exploration that finds no violation is only meaningful
//! if these events occurred.

use paxos::{Ballot, Event, Slot};

use crate::explorer::checker::{ConfigurationPair, HistoryChecker};
use crate::explorer::node::Observation;
use crate::verification::coverage::{Counts, counted};

counted! {
    /// An event that an exploration must reach if its bounds allow it.
    CoverageGoal {
        /// A phase-2 quorum has voted for a value.
        Chosen = "something is chosen",
        /// A node applies a chosen value.
        Applied = "a node applies a chosen value",
        /// Two ballots have proposals in the same slot.
        Contended = "two ballots propose in one slot",
        /// A ballot proposes what a lower ballot had proposed.
        Adopted = "a ballot proposes the value of a lower one",
        /// Two ballots propose different values in one slot.
        Differed = "two ballots propose different values in one slot",
        /// A leader or candidate steps down for a higher ballot.
        SteppedDown = "a proposer gives way to a higher ballot",
        /// A leader discovers that it was deposed because it learns that a value other than its proposal was chosen.
        Overtaken = "a leader learns that it was overtaken",
        /// A crash loses records that were written but not yet synced.
        LostWrites = "a crash loses writes",
        /// A node crashes after a value is chosen.
        CrashedAfter = "a node crashes after something is chosen",
        /// A configuration change is chosen.
        Changed = "a change of configuration is chosen",
        /// The new configuration chooses a value.
        NewConfigurationChose = "the new configuration chooses",
        /// The old configuration is retired.
        Retired = "the old configuration is retired",
        /// A value is learned from a peer.
        Learned = "a chosen value is fetched from a peer",
    }
}

/// Counts the goals that are reached by the step from history `before` to history `after`.
pub(super) fn count_goals(
    counts: &mut Counts,
    facts: &[Observation],
    asked: ConfigurationPair<'_>,
    before: &HistoryChecker,
    after: &HistoryChecker,
) {
    if after.chosen().len() > before.chosen().len() {
        counts.hit(CoverageGoal::Chosen);
    }
    if after.has_changed() && !before.has_changed() {
        counts.hit(CoverageGoal::Changed);
    }
    let moved = |judge: &HistoryChecker| judge.has_changed() && judge.chosen().contains_key(&asked.next_from());
    if moved(after) && !moved(before) {
        counts.hit(CoverageGoal::NewConfigurationChose);
    }
    for fact in facts {
        match fact {
            Observation::Reported(Event::ConfigurationRetired { .. }) => counts.hit(CoverageGoal::Retired),
            Observation::Applied(..) => counts.hit(CoverageGoal::Applied),
            Observation::Reported(Event::SteppedDown { .. }) => counts.hit(CoverageGoal::SteppedDown),
            Observation::Reported(Event::Overtaken { .. }) => counts.hit(CoverageGoal::Overtaken),
            Observation::Crashed(lost) => {
                if *lost > 0 {
                    counts.hit(CoverageGoal::LostWrites);
                }
                if !before.chosen().is_empty() {
                    counts.hit(CoverageGoal::CrashedAfter);
                }
            }
            Observation::Durable(paxos::Record::Learned { .. }) => counts.hit(CoverageGoal::Learned),
            _ => {}
        }
    }
    let new = after
        .proposed()
        .iter()
        .filter(|(at, _)| !before.proposed().contains_key(at));
    for ((slot, ballot), value) in new {
        let others = after
            .proposed()
            .range((*slot, Ballot::ZERO)..(Slot(slot.0 + 1), Ballot::ZERO));
        for ((_, other), proposed) in others.filter(|((_, other), _)| other != ballot) {
            counts.hit(CoverageGoal::Contended);
            if proposed != value {
                counts.hit(CoverageGoal::Differed);
            } else if other < ballot {
                counts.hit(CoverageGoal::Adopted);
            }
        }
    }
}
