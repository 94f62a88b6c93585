//! Delays between attempts to dial a peer.

use std::time::Duration;

use base::random::random_u64;

/// Exponential backoff with ±50 % jitter, so that peers do not dial in lockstep.
#[derive(Debug)]
pub(super) struct Backoff {
    min: Duration,
    max: Duration,
    pub(super) failures: u32,
}

impl Backoff {
    pub(super) fn new(min: Duration, max: Duration) -> Self {
        Self { min, max, failures: 0 }
    }

    pub(super) fn reset(&mut self) {
        self.failures = 0;
    }

    pub(super) fn next(&mut self) -> Duration {
        let middle = self.min.saturating_mul(1 << self.failures.min(16)).min(self.max);
        self.failures = self.failures.saturating_add(1);
        let random = random_u64() % 1024;
        middle / 2 + middle * (random as u32) / 1024
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_maximum() {
        let ms = Duration::from_millis;
        let mut backoff = Backoff::new(ms(50), ms(2000));
        for middle in [50, 100, 200, 400, 800, 1600, 2000, 2000] {
            let pause = backoff.next();
            assert!(
                pause >= ms(middle) / 2 && pause <= ms(middle) * 3 / 2,
                "{pause:?} around {middle} ms"
            );
        }
        for _ in 0..100 {
            backoff.next();
        }
        backoff.reset();
        assert!(backoff.next() <= ms(75));
    }
}
