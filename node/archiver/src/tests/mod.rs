//! Runs the real archiver against a faulty store in memory, in simulated time.

mod buckets;
mod cluster;
mod keys;
mod moves;
mod planned;
mod recoveries;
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

async fn wait(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}
