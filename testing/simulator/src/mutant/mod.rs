//! Mutants: deliberate bugs, each of which breaks one protocol rule. Some are in the parts that the simulator
//! implements (disk, recovery, state machine, replies). With the feature `mutants`, others are in the core itself.
//!
//! Tests verify that a checker kills each of them, because a checker that cannot fail proves nothing.

mod book;
mod catalogue;
mod error;
mod matrix;
mod search_profiles;
mod sketches;

pub use book::{book, page, page_file};
pub use catalogue::{
    BUGS_WITHOUT_MUTANTS, BugWithoutMutant, CATALOGUE, CatalogueEntry, Chapter, ExpectedResult, entries,
    transition_entries,
};
pub use error::CatalogueError;
pub use matrix::{MutantKill, MutantResult, RecordedKill, record, recorded};

use control::mutant::ControlMutant;
use storage::machine::mutant::StorageMutant;

/// A deliberate bug that is enabled on every node of a run.
#[derive(Copy, Clone, Eq, PartialEq, Debug)]
pub enum Mutant {
    /// Breaks A3: messages are sent when their write is queued, not when it is durable.
    AcknowledgeBeforeSync,
    /// Breaks A3: a sync also sends the messages that wait for the next write, which is not yet durable.
    SyncOffByOne,
    /// Breaks A1: recovery forgets the promise, but keeps the votes.
    ForgetPromise,
    /// Breaks A2: recovery forgets some votes, as if it treated damaged entries as absent.
    ForgetVotes,
    /// Breaks C4: the state machine reports its changes as durable when they are not.
    ClaimFlushed,
    /// Breaks C2: the applied slot is not stored atomically with the entry's changes, so the last entry before a flush
    /// is applied again after a restart.
    ApplyTwice,
    /// Breaks C2: a restarted state machine skips its first entry.
    SkipEntry,
    /// Breaks D1: reads are served immediately from the local state.
    ReadLocally,
    /// Breaks X2: an unknown outcome is reported to the client as a refusal.
    UnknownIsRefused,
    /// Breaks X1: a command that is chosen again is applied again.
    RepeatApplied,
    /// Breaks X1: a command that its origin node submitted before a restart is applied, and starts a new session.
    EarlierProcessApplied,
    /// Breaks A2 and A3: the disk loses synced writes in a crash.
    LoseSynced,
    /// Breaks A6: a node that lost its disk starts on an empty one with its old identity.
    Amnesia,
    /// Breaks A16: the ID of a cluster follows from its name.
    NamesakeSharesId,
    /// Breaks C3: a snapshot claims a later slot than its rows reflect.
    SnapshotBehind,
    /// Breaks C3: the checksums of snapshot chunks are ignored.
    PieceUnverified,
    /// Breaks A7: installing a snapshot resets the promise.
    InstallResetsPromise,
    /// Breaks A7: installing a snapshot drops all votes, including those in later slots.
    InstallDropsVotes,
    /// Breaks D5: a resumed process handles its queued inputs with the time that it read before the pause.
    ClockReadEarly,
    /// Breaks D5: the process uses the wall clock, which is sometimes set back.
    WallClock,
    /// Departs from D5 without causing harm: a read is served long after the lease was checked.
    ReadServedLate,
    /// Breaks G1: the weights are adapted to the nodes that are left, without regard to the goal.
    GoalForLivingOnly,
    /// Breaks G2: a member that is in maintenance counts as voting.
    GoalCountsMaintenance,
    /// A mutant of the core.
    Core(paxos::mutant::Mutant),
    /// A mutant of the state machine.
    Store(StorageMutant),
    /// A mutant of the control plane.
    Control(ControlMutant),
}

/// The mutants that the simulator itself implements, each with its name and the rule that it breaks.
pub const MUTANTS: &[(&str, Mutant, &str)] = &[
    ("acknowledge-before-sync", Mutant::AcknowledgeBeforeSync, "A3"),
    ("sync-off-by-one", Mutant::SyncOffByOne, "A3"),
    ("forget-promise", Mutant::ForgetPromise, "A1"),
    ("forget-votes", Mutant::ForgetVotes, "A2"),
    ("claim-flushed", Mutant::ClaimFlushed, "C4"),
    ("apply-twice", Mutant::ApplyTwice, "C2"),
    ("skip-entry", Mutant::SkipEntry, "C2"),
    ("read-locally", Mutant::ReadLocally, "D1"),
    ("unknown-is-refused", Mutant::UnknownIsRefused, "X2"),
    ("repeat-applied", Mutant::RepeatApplied, "X1"),
    ("earlier-process-applied", Mutant::EarlierProcessApplied, "X1"),
    ("lose-synced", Mutant::LoseSynced, "A2"),
    ("amnesia", Mutant::Amnesia, "A6"),
    ("namesake-shares-id", Mutant::NamesakeSharesId, "A16"),
    ("snapshot-behind", Mutant::SnapshotBehind, "C3"),
    ("piece-unverified", Mutant::PieceUnverified, "C3"),
    ("install-resets-promise", Mutant::InstallResetsPromise, "A7"),
    ("install-drops-votes", Mutant::InstallDropsVotes, "A7"),
    ("clock-read-early", Mutant::ClockReadEarly, "D5"),
    ("wall-clock", Mutant::WallClock, "D5"),
    ("read-served-late", Mutant::ReadServedLate, "D5"),
    ("goal-for-living-only", Mutant::GoalForLivingOnly, "G1"),
    ("goal-counts-maintenance", Mutant::GoalCountsMaintenance, "G2"),
];

impl Mutant {
    /// Returns the mutant with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Mutant> {
        Mutant::all().find(|mutant| mutant.name() == name)
    }

    /// Returns every mutant in this build.
    pub fn all() -> impl Iterator<Item = Mutant> {
        let inner = paxos::MUTANTS_ENABLED.then(|| {
            let core = paxos::mutant::Mutant::ALL.iter().copied().map(Mutant::Core);
            core.chain(StorageMutant::ALL.iter().copied().map(Mutant::Store))
                .chain(ControlMutant::ALL.iter().copied().map(Mutant::Control))
        });
        let border = MUTANTS.iter().map(|(_, mutant, _)| *mutant);
        border.chain(inner.into_iter().flatten())
    }

    /// Enables this mutant, or none, in the core, the state machine and the control plane on the current thread.
    pub(crate) fn enable(mutant: Option<Mutant>) {
        #[cfg(feature = "mutants")]
        {
            paxos::mutant::set(match mutant {
                Some(Mutant::Core(core)) => Some(core),
                _ => None,
            });
            storage::machine::mutant::set(match mutant {
                Some(Mutant::Store(slip)) => Some(slip),
                _ => None,
            });
            control::mutant::set(match mutant {
                Some(Mutant::Control(control)) => Some(control),
                _ => None,
            });
        }
        #[cfg(not(feature = "mutants"))]
        assert!(
            !matches!(mutant, Some(Mutant::Core(_) | Mutant::Store(_) | Mutant::Control(_))),
            "build the simulator with `--features mutants` to use this mutant"
        );
    }

    /// Returns how often the mutated code has run on this thread since the last [`enable`](Mutant::enable).
    pub(crate) fn hits() -> u64 {
        #[cfg(feature = "mutants")]
        let hits = paxos::mutant::hits() + storage::machine::mutant::hits() + control::mutant::hits();
        #[cfg(not(feature = "mutants"))]
        let hits = 0;
        hits
    }

    /// Returns the mutant's name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Mutant::Core(core) => core.name(),
            Mutant::Store(slip) => slip.name(),
            Mutant::Control(control) => control.name(),
            border => border.table_entry().map_or("?", |(name, ..)| name),
        }
    }

    /// Returns whether the mutant has an effect only in runs with configuration changes.
    pub(crate) fn needs_changes(self) -> bool {
        use paxos::mutant::Mutant::{CanvassUntold, LeaseOfOldConfiguration};
        let besides = [CanvassUntold, LeaseOfOldConfiguration];
        matches!(self, Mutant::Core(core) if core.rule().starts_with('R') || besides.contains(&core))
    }

    /// Returns the number of the rule that the mutant breaks.
    #[must_use]
    pub fn rule(self) -> &'static str {
        match self {
            Mutant::Core(core) => core.rule(),
            Mutant::Store(slip) => slip.rule(),
            Mutant::Control(control) => control.rule(),
            border => border.table_entry().map_or("?", |(.., rule)| rule),
        }
    }

    fn table_entry(self) -> Option<&'static (&'static str, Mutant, &'static str)> {
        MUTANTS.iter().find(|(_, mutant, _)| *mutant == self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique_and_found() {
        for mutant in Mutant::all() {
            assert_eq!(Mutant::named(mutant.name()), Some(mutant), "{}", mutant.name());
        }
        assert_eq!(Mutant::named("none"), None);
    }
}
