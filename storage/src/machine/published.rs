//! Lock-free publication of the progress to readers.
//!
//! Low-priority threads also read the progress, and may get no CPU for seconds at any point. Instead of a lock there
//! are therefore two buffers, and the applier writes to the one that is not published.

use std::sync::atomic::{AtomicU64, Ordering, fence};

use paxos::Slot;

use super::progress::ApplyProgress;
use super::reply::Revision;

/// The progress, written by one thread and read by any.
pub(super) struct PublishedProgress {
    /// The number of publications. The latest one is in the first buffer if this is even.
    sequence: AtomicU64,
    buffers: [[AtomicU64; 4]; 2],
}

impl PublishedProgress {
    pub(super) fn new(progress: ApplyProgress) -> PublishedProgress {
        PublishedProgress {
            sequence: AtomicU64::new(0),
            buffers: [numbers(progress), [0; 4]].map(|numbers| numbers.map(AtomicU64::new)),
        }
    }

    /// Publishes the progress. Only one thread may call this.
    pub(super) fn publish(&self, progress: ApplyProgress) {
        let sequence = self.sequence.load(Ordering::Relaxed) + 1;
        // This publication overwrites the older buffer, which a slow reader may still be reading. If that reader sees
        // one of the new values, the fence ensures that it also sees that `sequence` has changed, and retries.
        fence(Ordering::Release);
        for (place, number) in self.buffers[sequence as usize % 2].iter().zip(numbers(progress)) {
            place.store(number, Ordering::Relaxed);
        }
        self.sequence.store(sequence, Ordering::Release);
    }

    /// Returns the last published progress.
    pub(super) fn get(&self) -> ApplyProgress {
        loop {
            let sequence = self.sequence.load(Ordering::Acquire);
            let place = &self.buffers[sequence as usize % 2];
            let [applied, revision, digest, compacted] = place.each_ref().map(|number| number.load(Ordering::Relaxed));
            fence(Ordering::Acquire);
            if self.sequence.load(Ordering::Relaxed) == sequence {
                return ApplyProgress {
                    applied: Slot(applied),
                    revision: Revision(revision.cast_signed()),
                    digest,
                    compacted: compacted.cast_signed(),
                };
            }
        }
    }
}

fn numbers(progress: ApplyProgress) -> [u64; 4] {
    [
        progress.applied.0,
        progress.revision.0.cast_unsigned(),
        progress.digest,
        progress.compacted.cast_unsigned(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(number: u64) -> ApplyProgress {
        ApplyProgress {
            applied: Slot(number),
            revision: Revision(number.cast_signed()),
            digest: number,
            compacted: number.cast_signed(),
        }
    }

    #[test]
    fn readers_see_one_progress_at_a_time_and_never_an_earlier_one() {
        let published = PublishedProgress::new(at(0));
        std::thread::scope(|scope| {
            for _ in 0..2 {
                scope.spawn(|| {
                    let mut last = 0;
                    while last < 100_000 {
                        let now = published.get();
                        assert_eq!(now, at(now.applied.0), "a mix of several publications");
                        assert!(now.applied.0 >= last, "{now:?} after {last}");
                        last = now.applied.0;
                    }
                });
            }
            (1..=100_000).for_each(|number| published.publish(at(number)));
        });
    }
}
