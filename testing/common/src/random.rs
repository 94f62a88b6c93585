//! Random numbers that are the same on every machine. Each subsystem has its own stream, so shrinking one part of a run
//! does not change the others.

use std::time::Duration;

/// Identifies an independent stream of random numbers within a run.
#[derive(Copy, Clone, Debug)]
pub enum RandomStream {
    /// The plan of a run.
    Swarm,
    /// Message loss, duplication and delay.
    Network,
    /// Sync times and disk behaviour.
    Disk,
    /// Clock rates and jumps.
    Clock,
    /// The clients' requests.
    Workload,
    /// The times and targets of faults.
    Faults,
    /// Process crashes and restarts.
    Process,
    /// An administrator's changes of quorum system, members and leader.
    Operator,
    /// Whether leases are enabled, and their length.
    Leases,
    /// The limit on the bytes queued for a disk.
    Backlog,
    /// The actions of watchers.
    Watches,
    /// Local reads.
    Lending,
    /// Survival goals.
    Goals,
    /// The placement of keyspaces.
    Placements,
    /// The search over transitions.
    Transitions,
    /// Drains, slow nodes and home regions.
    Leadership,
}

/// A xoshiro256++ generator, seeded with SplitMix64.
#[derive(Clone, Debug)]
pub struct Random {
    state: [u64; 4],
}

impl Random {
    /// Creates the generator of one stream in the run of `seed`.
    pub fn new(seed: u64, concern: RandomStream) -> Random {
        let mut mix = seed ^ (concern as u64 + 1).wrapping_mul(0xA076_1D64_78BD_642F);
        let mut next_u64 = || {
            mix = mix.wrapping_add(0x9E37_79B9_7F4A_7C15);
            let mut z = mix;
            z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
            z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
            z ^ (z >> 31)
        };
        Random {
            state: [next_u64(), next_u64(), next_u64(), next_u64()],
        }
    }

    /// Creates an independent generator, seeded with this one's next output.
    pub fn fork(&mut self) -> Random {
        Random::new(self.next_u64(), RandomStream::Swarm)
    }

    /// Shuffles a slice.
    pub fn shuffle<T>(&mut self, things: &mut [T]) {
        for last in (1..things.len()).rev() {
            things.swap(last, self.index(last + 1));
        }
    }

    /// Returns the next 64 random bits.
    pub fn next_u64(&mut self) -> u64 {
        let s = &mut self.state;
        let result = s[0].wrapping_add(s[3]).rotate_left(23).wrapping_add(s[0]);
        let shifted = s[1] << 17;
        s[2] ^= s[0];
        s[3] ^= s[1];
        s[1] ^= s[2];
        s[0] ^= s[3];
        s[2] ^= shifted;
        s[3] = s[3].rotate_left(45);
        result
    }

    /// Returns a number below `bound`, which must be at least 1.
    pub fn below(&mut self, bound: u64) -> u64 {
        ((u128::from(self.next_u64()) * u128::from(bound)) >> 64) as u64
    }

    /// Returns an index into a slice of length `len`, which must be at least 1.
    pub fn index(&mut self, len: usize) -> usize {
        self.below(len as u64) as usize
    }

    /// Returns a number from `low` to `high`, inclusive.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high - low + 1)
    }

    /// Returns a roughly log-uniform number from `low` to `high`: 1 to 10 is as likely as 10 to 100.
    pub fn magnitude(&mut self, low: u64, high: u64) -> u64 {
        let doublings = u64::from(high.ilog2() - low.ilog2());
        let top = low.saturating_mul(1 << self.below(doublings + 1)).min(high);
        self.between((top / 2).max(low), top)
    }

    /// Returns true with a probability of `per_mille` in 1,000.
    pub fn chance(&mut self, per_mille: u32) -> bool {
        per_mille > 0 && self.below(1000) < u64::from(per_mille)
    }

    /// Returns a random element of a non-empty slice.
    pub fn pick<'a, T>(&mut self, from: &'a [T]) -> &'a T {
        &from[self.index(from.len())]
    }

    /// Returns a duration from `low` to `high`, inclusive.
    pub fn duration_between(&mut self, low: Duration, high: Duration) -> Duration {
        Duration::from_nanos(self.between(nanos(low), nanos(high).max(nanos(low))))
    }

    /// Returns an exponentially distributed duration with this mean. It uses only integers and approximates the
    /// logarithm's mantissa linearly, which is at most 9 % off and gives the same result on every machine.
    pub fn exponential(&mut self, mean: Duration) -> Duration {
        let next_u64 = self.next_u64() | 1;
        let zeros = next_u64.leading_zeros();
        let mantissa = (next_u64 << zeros) << 1 >> 32;
        let thousandths = (u64::from(zeros) + 1) * 1000 - ((mantissa * 1000) >> 32);
        Duration::from_nanos(((u128::from(nanos(mean)) * u128::from(thousandths) * 693) / 1_000_000) as u64)
    }
}

/// Converts a duration to nanoseconds. The duration must be far below 500 years.
pub fn nanos(span: Duration) -> u64 {
    span.as_secs() * 1_000_000_000 + u64::from(span.subsec_nanos())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_differ_by_concern_and_repeat_by_seed() {
        let words = |seed, concern| {
            let mut random = Random::new(seed, concern);
            [random.next_u64(), random.next_u64()]
        };
        assert_eq!(words(7, RandomStream::Disk), words(7, RandomStream::Disk));
        assert_ne!(words(7, RandomStream::Disk), words(7, RandomStream::Network));
        assert_ne!(words(7, RandomStream::Disk), words(8, RandomStream::Disk));
    }

    #[test]
    fn exponential_has_its_mean() {
        let mut random = Random::new(1, RandomStream::Network);
        let total: u64 = (0..100_000)
            .map(|_| nanos(random.exponential(Duration::from_micros(100))))
            .sum();
        let mean = total / 100_000;
        assert!(
            (95_000..107_000).contains(&mean),
            "mean of {mean} ns instead of 100 000"
        );
    }

    #[test]
    fn bounds_are_kept() {
        let mut random = Random::new(2, RandomStream::Workload);
        for _ in 0..10_000 {
            assert!((3..=9).contains(&random.between(3, 9)));
            assert!((1..=1000).contains(&random.magnitude(1, 1000)));
            assert!(!random.chance(0) && random.chance(1000));
        }
    }
}
