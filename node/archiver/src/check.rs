//! Compares what the leader knows about its archive with the bucket, at a bounded cost (H2).
//!
//! A *check* asks for a few single objects. A *listing* covers the whole archive, runs beside the uploads, and also
//! applies retention. After any difference, the archiver finds its position again, which repairs the archive.

use std::time::Duration;

use archive::{History, Point};
use tokio::time::Instant;
use tracing::{Instrument, warn};

use super::base_snapshot::put_keyspace_descriptor;
use super::error::ArchiverError;
use super::mutant::{ArchiverMutant, mutated};
use super::position::Position;
use super::retention::{self, Listing, purged};
use super::scrub::{ScrubCursor, ScrubObject, ScrubOutcome, ScrubPass, Scrubber};
use super::task::{Archiver, ArchiverRole, JobResult};

/// The number of objects that one request lists.
const OBJECTS_PER_PAGE: usize = 1000;
/// The archive is listed at least once in this many checks.
const MAX_CHECKS_PER_LISTING: u32 = 60;
/// An archive that has not changed for some time is listed after this fraction of that time.
const IDLE_TIME_PER_LISTING: u32 = 4;

/// When the archive was last compared with the bucket. `None` means that the work is due.
#[derive(Default)]
pub(super) struct CheckSchedule {
    checked: Option<Instant>,
    listed: Option<Instant>,
    pages: u32,
    changed: Option<Instant>,
    is_job_running: bool,
    is_scrub_running: bool,
    scrub_cursor: ScrubCursor,
    /// The errors of the last listing, and of the last run for purged keyspaces.
    errors: (Option<String>, Option<String>),
    /// The number of purged keyspaces at the last run for their archives, and its time if some of them remain.
    purges: (u64, Option<Instant>),
}

impl CheckSchedule {
    pub(super) fn record_change(&mut self) {
        self.changed = Some(Instant::now());
    }

    pub(super) fn request_listing(&mut self) {
        self.listed = None;
    }

    /// Allows one page for each check on average, and fewer in an idle keyspace.
    fn is_listing_due(&mut self, check_interval: Duration, longest: Duration) -> bool {
        let idle = self.changed.get_or_insert_with(Instant::now).elapsed();
        let delay = (check_interval * self.pages.max(1)).max(idle / IDLE_TIME_PER_LISTING);
        self.listed.is_none_or(|at| at.elapsed() >= delay.min(longest))
    }
}

impl Archiver {
    /// Returns `false` if a check is due, and finds that the newest base or the chain has changed.
    pub(super) async fn check(&mut self, history: &History) -> Result<bool, ArchiverError> {
        let is_recent = |at: Instant| at.elapsed() < self.destination.check_interval();
        if self.role != ArchiverRole::Leader || self.schedule.checked.is_some_and(is_recent) {
            return Ok(true);
        }
        let mut is_intact = self.chain.is_current(history).await?;
        if let Some(window) = self.report.position.as_ref().and_then(|position| position.window) {
            is_intact = is_intact && self.check_base(history, window.base.into(), window.base_bytes).await?;
        }
        if is_intact && self.destination.is_own() {
            self.chain.answer_claim(&self.source, history).await?;
        }
        self.schedule.checked = Some(Instant::now());
        Ok(is_intact)
    }

    /// Returns whether the newest base has its size. H9: also finds out whether it can be read, and repairs its descriptors.
    async fn check_base(&mut self, history: &History, base: Point, bytes: u64) -> Result<bool, ArchiverError> {
        let (key, descriptor) = (history.base_key(base), self.source.descriptor(history.directory()));
        match history.bucket().size(&key).await {
            Ok(size) if size != Some(bytes) => return Ok(false),
            Err(error) if history.is_unreadable(&key).await != Ok(true) => return Err(error.into()),
            _ => {}
        }
        if history.is_unreadable(&key).await? || !history.put_base_descriptor(base, &descriptor).await? {
            self.record_unreadable(base);
        }
        put_keyspace_descriptor(&self.source, history).await;
        Ok(true)
    }

    fn record_unreadable(&mut self, base: Point) {
        if self.uploader.unreadable_base.replace(base) != Some(base) {
            warn!(slot = %base.slot, "the newest base or an object that it needs cannot be read, uploading a new base");
        }
    }

    /// Starts a listing, or the retention of purged keyspaces, if one is due.
    pub(super) fn start_listing(&mut self, history: &History) {
        let is_settled = |position: &&Position| position.window.is_some() && !position.is_incomplete();
        let Some(position) = self.report.position.as_ref().filter(is_settled) else {
            return;
        };
        let schedule = &mut self.schedule;
        if self.role != ArchiverRole::Leader || schedule.is_job_running || self.uploader.entry_wait.is_some() {
            return;
        }
        let (source, destination, history) = (self.source.clone(), self.destination.clone(), history.clone());
        let (ages, purges) = (self.ages.clone(), purged::count(&source, &destination));
        let longest = (destination.check_interval() * MAX_CHECKS_PER_LISTING).min(destination.settings.keep);
        // If both are always due, they take turns.
        let is_purge_due = |at: Instant| at.elapsed() >= longest && schedule.listed >= Some(at);
        if purges > schedule.purges.0 || schedule.purges.1.is_some_and(is_purge_due) {
            schedule.purges = (purges, None);
            let job =
                async move { JobResult::PurgedRetention(purged::apply(&source, &destination, &history, &ages).await) };
            self.jobs.spawn(job.in_current_span());
        } else if schedule.is_listing_due(destination.check_interval(), longest) {
            schedule.listed = Some(Instant::now());
            let known = position.clone();
            let job = async move {
                JobResult::Listing(
                    Box::new(history.clone()),
                    retention::apply(&destination, &history, &ages, &known).await,
                )
            };
            self.jobs.spawn(job.in_current_span());
        } else {
            return;
        }
        schedule.is_job_running = true;
    }

    pub(super) fn finish_listing(&mut self, history: History, result: Result<Listing, ArchiverError>) {
        let error = match result {
            Ok(Listing::Differs) => {
                self.uploader.distrust_position();
                None
            }
            Ok(Listing::Matches {
                window,
                objects,
                has_lost_start,
                error,
            }) => {
                self.schedule.pages = u32::try_from(objects.len().div_ceil(OBJECTS_PER_PAGE)).unwrap_or(u32::MAX);
                if has_lost_start {
                    warn!(restorable_from = %window.from.time, "older objects are missing from the archive");
                    self.source.metrics.gaps.inc();
                }
                if let Some(position) = &mut self.report.position {
                    position.set_window_start(&window);
                }
                self.start_scrub(history, &objects);
                error
            }
            Err(error) => {
                // The window is unconfirmed, so the next attempt does not wait for longer than one check.
                (self.schedule.pages, self.schedule.changed) = (1, None);
                Some(error)
            }
        };
        self.schedule.errors.0 = error.as_ref().map(ToString::to_string);
        self.finish_retention(error);
    }

    /// Starts to read back the listed objects, unless the previous pass still runs.
    fn start_scrub(&mut self, history: History, objects: &[ScrubObject]) {
        if self.schedule.is_scrub_running || mutated(ArchiverMutant::ContentNotChecked) {
            return;
        }
        self.schedule.is_scrub_running = true;
        let ballot_round = self.source.replica.status().ballot_round;
        let pass = ScrubPass::plan(objects, &mut self.schedule.scrub_cursor, ballot_round);
        let (source, destination) = (self.source.clone(), self.destination.clone());
        let scrubber = Scrubber {
            source,
            destination,
            history,
        };
        self.jobs
            .spawn(async move { JobResult::Scrub(scrubber.run(pass).await) }.in_current_span());
    }

    pub(super) fn finish_scrub(&mut self, outcome: ScrubOutcome) {
        self.schedule.is_scrub_running = false;
        match outcome {
            ScrubOutcome::Unchanged => {}
            ScrubOutcome::MarkerChanged => {
                self.uploader.distrust_position();
                self.schedule.record_change();
            }
            ScrubOutcome::Cold(base) => self.record_unreadable(base),
        }
    }

    /// Takes the result of a run for purged keyspaces: whether all their archives are removed.
    pub(super) fn finish_purges(&mut self, result: Result<bool, ArchiverError>) {
        self.schedule.purges.1 = (!matches!(result, Ok(true))).then(Instant::now);
        self.schedule.errors.1 = result.as_ref().err().map(ToString::to_string);
        self.finish_retention(result.err());
    }

    fn finish_retention(&mut self, error: Option<ArchiverError>) {
        self.schedule.is_job_running = false;
        if let Some(error) = error {
            warn!(%error, "failed to delete expired objects from the archive, will retry");
            self.source.count_error("retention");
        }
        let (own, purged) = self.schedule.errors.clone();
        self.report.retention_error = own.or(purged);
    }
}
