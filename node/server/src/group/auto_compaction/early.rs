//! Compacts before the retention ends, when this replica nearly reaches its disk reserve or its quota.
//!
//! Disks and stores differ between replicas, so every replica checks its own, and proposes compactions itself. It goes
//! through these steps, and stops as soon as it has enough space:
//!
//! 1. Release the space of versions that are already compacted, and wait for the effect.
//! 2. Measure the history that is older than [`MIN_AGE`].
//! 3. Compact its oldest part, if that [helps](super::shortage).

use std::time::{Duration, Instant};

use base::audit::{Event, Outcome};
use base::polling;
use base::space::{ByteSize, headroom};
use settings::Retention;
use settings::keyspace::DEFAULT;
use status::NodeStatus;
use storage::tables::{Tables as _, TablesError};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::warn;

use super::Compactor;
use super::history::{HistoryScan, HistorySizes};
use super::schedule::CompactionSchedule;
use super::shortage::{Shortage, SpaceLimit, resolved_alarms, scan_pause};
use crate::group::quota_alarm::encode_disarm;

/// The history that no shortage takes away, so that watches can resume and paginated reads can finish. Kubernetes
/// compacts at the revision of five minutes ago, which would fail if that revision were already compacted.
const MIN_AGE: Duration = Duration::from_secs(300);

/// How often the space is checked.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The time that RocksDB gets to delete files: the minimum, and the part of the store that adds a second.
const MIN_SETTLING_TIME: Duration = Duration::from_secs(10);
const SETTLING_BYTES_PER_SECOND: u64 = 128 << 20;

/// The pause after rewriting the store, as a multiple of the time that it took.
const PAUSE_FACTOR: u32 = 4;

pub(super) struct EarlyCompaction<'c> {
    compactor: &'c Compactor,
    /// The compacted revision up to which space was released.
    released: i64,
    /// Set between step 1 and step 2, to the time when the wait ends.
    settled_at: Option<Instant>,
    measurement: Option<Measurement>,
    /// The room that was left when the steps last ended without a compaction.
    room_when_finished: Option<i64>,
}

/// The latest scan.
struct Measurement {
    sizes: HistorySizes,
    /// The newest revision that it covers.
    newest: i64,
    room: i64,
    took: Duration,
    ended_at: Instant,
}

impl<'c> EarlyCompaction<'c> {
    pub(super) fn new(compactor: &'c Compactor) -> EarlyCompaction<'c> {
        EarlyCompaction {
            compactor,
            released: 0,
            settled_at: None,
            measurement: None,
            room_when_finished: None,
        }
    }

    pub(super) async fn run(mut self) {
        let Compactor {
            settings,
            clock,
            reader,
            requests,
            ..
        } = self.compactor;
        let mut schedule = CompactionSchedule::new(Retention::Age(MIN_AGE));
        let (resumed_at, started_at) = (schedule.load(&settings.data_dir), clock.now());
        loop {
            let newest = schedule.observe(resumed_at + clock.now().since(started_at), reader.revision().0);
            let status = requests.status();
            self.disarm_resolved_alarms(&status).await;
            match self.relieve(&status, newest).await {
                Ok(()) => {}
                Err(TablesError::Closing) => return,
                Err(error) => {
                    warn!(%error, "early compaction failed, will retry");
                    self.settled_at = Some(Instant::now() + MIN_AGE);
                }
            }
            sleep(polling::scale(POLL_INTERVAL)).await;
        }
    }

    /// Takes the next step against a shortage, if there is one. `newest` is the latest revision that is old enough.
    async fn relieve(&mut self, status: &NodeStatus, newest: Option<i64>) -> Result<(), TablesError> {
        let (reader, shortages) = (&self.compactor.reader, Shortage::find_all(status));
        if self.settled_at.is_some_and(|at| Instant::now() < at) {
            return Ok(());
        }
        let Some(room) = shortages.iter().map(|shortage| shortage.room).min() else {
            (self.settled_at, self.room_when_finished) = (None, None);
            return Ok(());
        };
        let is_stable = |before| shortages.iter().all(|shortage| shortage.is_stable_since(before));
        if self.room_when_finished.is_some_and(is_stable) {
            return Ok(());
        }
        self.room_when_finished = None;
        let compacted = reader.progress().compacted;
        if reader.collected_revision() < compacted {
            return Ok(());
        }

        // Step 2 follows even after another compaction, or frequent ones would keep it from ever running.
        if self.settled_at.take().is_none() && self.released < compacted {
            self.released = compacted;
            return self.release_space(status, &shortages).await;
        }
        let Some(newest) = newest.filter(|newest| *newest > compacted) else {
            self.room_when_finished = Some(room);
            return Ok(());
        };
        let is_outdated = |last: &Measurement| {
            last.newest < newest && last.ended_at.elapsed() >= scan_pause(last.took, last.room, room)
        };
        if self.measurement.as_ref().is_none_or(is_outdated) {
            self.measurement = Some(self.measure(compacted, newest, room).await?);
        }
        self.compact_if_helpful(compacted).await;
        Ok(())
    }

    /// RocksDB frees the space of removed versions only as further writes arrive, and a limit can stop those.
    async fn release_space(&mut self, status: &NodeStatus, shortages: &[Shortage]) -> Result<(), TablesError> {
        // Without space for a second copy, the garbage collector decides which files can be rewritten.
        let rewrites = shortages.iter().all(|shortage| shortage.limit == SpaceLimit::Quota)
            && headroom(status.disk.free_bytes, status.disk.reserve_bytes) > status.store_bytes;
        let (reader, begun) = (self.compactor.reader.clone(), Instant::now());
        run_blocking(move || {
            reader.tables().flush()?;
            if rewrites { reader.reclaim() } else { Ok(()) }
        })
        .await?;

        let settling = Duration::from_secs(status.store_bytes / SETTLING_BYTES_PER_SECOND).max(MIN_SETTLING_TIME);
        self.settled_at = Some(Instant::now() + settling.max(begun.elapsed() * PAUSE_FACTOR));
        Ok(())
    }

    async fn measure(&self, compacted: i64, newest: i64, room: i64) -> Result<Measurement, TablesError> {
        let (mut scan, mut has_more, begun) = (HistoryScan::new(compacted, newest), true, Instant::now());
        while has_more {
            let reader = self.compactor.reader.clone();
            (has_more, scan) = run_blocking(move || Ok((scan.step(reader.tables())?, scan))).await?;
        }
        Ok(Measurement {
            sizes: scan.finish(self.compactor.reader.size()),
            newest,
            room,
            took: begun.elapsed(),
            ended_at: Instant::now(),
        })
    }

    async fn compact_if_helpful(&mut self, compacted: i64) {
        // The status is read again, because a scan takes time. If another replica has compacted meanwhile, step 1 comes
        // first.
        let status = self.compactor.requests.status();
        let is_current = self.compactor.reader.progress().compacted == compacted;
        let Some(measurement) = self.measurement.as_ref().filter(|_| is_current) else {
            return;
        };
        let choose = |it: Shortage| Some((it.choose_revision(&measurement.sizes, compacted)?, it));
        let choices = Shortage::find_all(&status).into_iter().filter_map(choose);
        let Some((revision, shortage)) = choices.max_by_key(|(revision, _)| *revision) else {
            self.room_when_finished = Some(measurement.room);
            return;
        };
        match self.compactor.compact(revision).await {
            Ok(true) => warn!(
                revision, limit = ?shortage.limit, store = %ByteSize(status.store_bytes),
                "compacted early for lack of space: add space, or lower compaction.keep"
            ),
            Ok(false) => self.settled_at = Some(Instant::now() + MIN_SETTLING_TIME),
            // The next check repeats the proposal.
            Err(_) => {}
        }
    }

    async fn disarm_resolved_alarms(&self, status: &NodeStatus) {
        let Compactor {
            settings,
            reader,
            requests,
            ..
        } = self.compactor;
        for member in resolved_alarms(status, &reader.alarms()) {
            // If this fails, the next check repeats it.
            let command = encode_disarm(member, &reader.auth());
            let applied = requests.propose(command, settings.timing.request_timeout).await;
            if applied.is_ok_and(|applied| applied.result.is_ok()) {
                Event::automatic("alarm.change", "the store is below its quota again")
                    .keyspace(settings.keyspace_name().unwrap_or(DEFAULT))
                    .target(member)
                    .detail("alarm", status::NO_SPACE)
                    .detail("change", "DEACTIVATE")
                    .record(Outcome::Succeeded);
            }
        }
    }
}

async fn run_blocking<R: Send + 'static>(
    work: impl FnOnce() -> Result<R, TablesError> + Send + 'static,
) -> Result<R, TablesError> {
    spawn_blocking(work).await.unwrap_or(Err(TablesError::Closing))
}
