//! The kinds of faults, and their timing.
//!
//! Each kind of fault has its own random stream, and each individual fault gets a new stream forked from that one.
//! Omitting one fault therefore leaves all others unchanged, which shrinking relies on.

use std::collections::BTreeSet;
use std::time::Duration;

use test_common::random::{Random, RandomStream};

use crate::verification::coverage::counted;

counted! {
    /// A kind of fault that begins at a scheduled time. The names appear in reductions and traces.
    FaultKind {
        /// A process crashes between two events.
        Crash = "crash",
        /// A process crashes at a crash point.
        CrashAtStep = "crash at a step",
        /// A process crashes repeatedly, soon after each start.
        CrashLoop = "crash loop",
        /// A process is paused for a while.
        Pause = "pause",
        /// A clock jumps forward.
        ClockJump = "clock jump",
        /// A clock changes its rate.
        ClockRate = "clock rate",
        /// One node is cut off in both directions.
        Isolate = "isolate",
        /// One direction of one node's links is cut.
        OneWay = "one way",
        /// The cluster is split in two.
        Split = "split",
        /// The cluster is split in two, except for one node that can reach both sides.
        Bridge = "bridge",
        /// Every node can reach a majority of the nodes, but each node reaches a different majority.
        Ring = "ring",
        /// One region is cut off, in one direction or both.
        Region = "region",
        /// A random subset of the links is cut.
        Scramble = "scramble",
        /// A link goes down and up again, many times.
        Flap = "flap",
        /// Links are blocked one by one, and then unblocked in a different order.
        Swizzle = "swizzle",
        /// All messages in flight between two nodes are lost.
        Reset = "reset",
        /// One node's links become slow and lossy.
        Degrade = "degrade",
        /// A disk becomes slow.
        SlowDisk = "slow disk",
        /// A disk is full.
        FullDisk = "full disk",
        /// The next sync of a disk fails.
        SyncError = "sync error",
        /// Data on a disk is corrupted.
        BitRot = "bit rot",
        /// A disk is replaced by an empty one.
        Wipe = "wipe",
        /// The state is restored from a backup, while the journal stays as it is.
        OldState = "old state",
        /// The state is lost, while the journal stays intact.
        LostState = "lost state",
        /// An administrator changes the members or the quorum system.
        Change = "change",
        /// An administrator requests a leadership transfer. This is not a fault, but it can also happen at any time.
        LeadershipTransfer = "hand-over",
        /// A whole disk, with journal and state, is rolled back to earlier contents.
        OldDisk = "old disk",
    }
}

impl FaultKind {
    /// Returns whether the fault loses or corrupts data that was synced.
    pub(crate) fn loses_synced_data(self) -> bool {
        use FaultKind::{BitRot, LostState, OldDisk, OldState, Wipe};
        matches!(self, BitRot | Wipe | OldState | LostState | OldDisk)
    }
}

/// Decides when faults occur, and gives each its own random stream.
pub(crate) struct FaultScheduler {
    streams: Vec<Random>,
    /// The number of faults so far, including omitted ones.
    fired: u64,
    /// The numbers of the faults to omit.
    omitted: BTreeSet<u64>,
}

impl FaultScheduler {
    pub(crate) fn new(seed: u64, omitted: BTreeSet<u64>) -> FaultScheduler {
        let mut random = Random::new(seed, RandomStream::Faults);
        FaultScheduler {
            streams: FaultKind::ALL.iter().map(|_| random.fork()).collect(),
            fired: 0,
            omitted,
        }
    }

    /// Returns the time until the next fault of a kind.
    pub(crate) fn next_delay(&mut self, kind: FaultKind, mean: Duration) -> Duration {
        self.streams[kind as usize].exponential(mean)
    }

    /// Fires the next fault of a kind. Returns its number and its random stream, or `None` if it is omitted.
    pub(crate) fn fire(&mut self, kind: FaultKind) -> Option<(u64, Random)> {
        let random = self.streams[kind as usize].fork();
        self.fired += 1;
        (!self.omitted.contains(&self.fired)).then_some((self.fired, random))
    }

    /// Returns the number of faults so far, including omitted ones.
    pub(crate) fn fired(&self) -> u64 {
        self.fired
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn omitting_a_fault_does_not_change_the_others() {
        let draw = |omitted: &[u64]| {
            let mut adversary = FaultScheduler::new(7, omitted.iter().copied().collect());
            [FaultKind::Crash, FaultKind::Pause, FaultKind::Crash, FaultKind::Crash].map(|kind| {
                let span = adversary.next_delay(kind, Duration::from_millis(1));
                (
                    span,
                    adversary
                        .fire(kind)
                        .map(|(number, mut random)| (number, random.next_u64())),
                )
            })
        };
        let (all, some) = (draw(&[]), draw(&[1, 3]));
        for at in 0..4 {
            assert_eq!(all[at].0, some[at].0, "fault {at} occurs at a different time");
        }
        assert_eq!((some[0].1, some[2].1), (None, None));
        assert_eq!((all[1].1, all[3].1), (some[1].1, some[3].1));
    }
}
