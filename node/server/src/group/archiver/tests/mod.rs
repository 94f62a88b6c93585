//! Runs the real archiver against a faulty store in memory, in simulated time.

mod cluster;
mod scenarios;
mod seeded;
mod store;

use std::time::Duration;

use tokio::time::Instant;

/// The setting `backup.keep`. The interval is one second.
const KEEP: Duration = Duration::from_secs(200);
const MONTH_SECONDS: i64 = 30 * 86_400;

/// The correct Unix time in a simulation. It begins a day ago, because a restore distrusts times in the future.
#[derive(Copy, Clone, Debug)]
struct TrueClock(Duration, Instant);

impl TrueClock {
    fn start() -> TrueClock {
        TrueClock(
            Duration::from_secs(base::clock::unix_time().as_secs() - 86_400),
            Instant::now(),
        )
    }

    fn now(self) -> Duration {
        self.0 + self.1.elapsed()
    }
}

/// The generator `SplitMix64`.
#[derive(Debug, Default)]
struct Random(u64);

impl Random {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % limit
    }

    fn index(&mut self, length: usize) -> usize {
        usize::try_from(self.below(length as u64)).unwrap()
    }
}

async fn wait(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}
