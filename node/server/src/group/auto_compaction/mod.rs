//! Automatic compaction, which keeps the history within the settings and within the available space.
//!
//! The leader compacts what the retention no longer covers. Every node tracks the age of revisions, so that a new
//! leader already has this information. If a client or another node has already compacted further, the state machine
//! rejects the command, which is harmless.
//!
//! | module | job |
//! |---|---|
//! | `schedule` | tracks the age of revisions |
//! | `early` | compacts before the retention ends, if `compaction.early` is set and this replica runs out of space |
//! | `shortage` | decides whether and how far to do that |
//! | `history` | measures what a compaction would free |

mod early;
mod history;
mod schedule;
mod shortage;

use std::sync::Arc;
use std::time::Duration;

use api::listen::stopped;
use base::clock::Clock;
use engine::requests::{RequestError, RequestHandle};
use engine::throttle::KeyspaceThrottle;
use settings::{Retention, Settings};
use status::Role;
use storage::machine::{Command, Compact, Reader};
use storage::tables::RocksTables;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tracing::{info, warn};

use self::early::EarlyCompaction;
use self::schedule::CompactionSchedule;

/// The pause after a compaction that was not committed, for example because the queues were full or no node led.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Compacts the history of one keyspace.
pub(super) struct Compactor {
    pub(super) settings: Arc<Settings>,
    pub(super) clock: Clock,
    pub(super) reader: Reader<RocksTables>,
    pub(super) requests: RequestHandle,
    pub(super) throttle: KeyspaceThrottle,
}

impl Compactor {
    /// Runs until `stop` becomes true.
    pub(super) async fn run(self, stop: watch::Receiver<bool>) {
        if self.settings.compaction.keep == Retention::Everything {
            return;
        }
        tokio::select! {
            () = stopped(stop) => {}
            () = self.enforce_retention() => {}
            () = EarlyCompaction::new(&self).run(), if self.settings.compaction.early => {}
        }
    }

    async fn enforce_retention(&self) {
        let (compaction, dir) = (self.settings.compaction, &self.settings.data_dir);
        let mut schedule = CompactionSchedule::new(compaction.keep);
        let (resumed_at, started_at) = (schedule.load(dir), self.clock.now());
        loop {
            let next_check = Instant::now() + compaction.interval;
            let progress = self.reader.progress();
            let sampled_at = schedule.sampled_at();
            let due = schedule.observe(resumed_at + self.clock.now().since(started_at), progress.revision.0);
            if schedule.sampled_at() != sampled_at && progress.revision.0 > progress.compacted {
                schedule.save(dir).await;
            }

            if let Some(revision) = due {
                self.compact_with_retries(revision, next_check).await;
            }
            sleep_until(next_check).await;
        }
    }

    /// Tries until the store is compacted at `revision`, or until `deadline`. A follower only waits, so that it
    /// continues at once if it is elected.
    async fn compact_with_retries(&self, revision: i64, deadline: Instant) {
        while self.reader.progress().compacted < revision {
            let status = self.requests.status();
            if status.role == Role::Leader && !status.is_quarantined() && self.compact(revision).await.is_ok() {
                return;
            }
            let retry_at = Instant::now() + RETRY_DELAY;
            if retry_at >= deadline {
                return;
            }
            sleep_until(retry_at).await;
        }
    }

    /// Proposes a compaction, and returns whether the state machine has accepted it.
    async fn compact(&self, revision: i64) -> Result<bool, RequestError> {
        let command = Command::Compact(Compact { revision }).encode();
        self.throttle.count_write();
        let applied = self
            .requests
            .propose(command, self.settings.timing.request_timeout)
            .await;
        let applied =
            applied.inspect_err(|error| warn!(revision, %error, "automatic compaction failed, will retry"))?;
        match &applied.result {
            Ok(_) => info!(revision, "automatic compaction complete"),
            Err(reason) => info!(revision, %reason, "automatic compaction skipped"),
        }
        Ok(applied.result.is_ok())
    }
}
