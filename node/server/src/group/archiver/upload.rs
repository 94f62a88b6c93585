//! The uploader's part of a round: finding the end of the archive, extending it, and starting bases and retention.

use std::sync::Arc;
use std::time::{Duration, Instant};

use backup::{History, Mark, Point, StoredObject, Timestamp};
use paxos::Slot;
use storage::journal::LoadError;
use tracing::{Instrument, info, warn};

use super::error::ArchiverError;
use super::position::Position;
use super::resume::Resumption;
use super::retention::{self, RetentionOutcome, purged};
use super::task::{Archiver, ArchiverRole, JobResult};
use super::{base_snapshot, resume, segment};

/// Entries that change nothing are uploaded once there are this many, so that they do not fill the journal.
const MAX_IDLE_SLOTS: u64 = 50_000;
/// An upper bound on the size of such an entry.
const IDLE_SLOT_BYTES: u64 = 256;

/// The delay after a failed base, which doubles with each failure.
const BASE_RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_BASE_RETRY_DELAY: Duration = Duration::from_secs(600);

/// A leader outside the placement reports an error after this lag, which a move without problems does not reach.
const OUTSIDE_LEADER_ERROR_DELAY: Duration = Duration::from_secs(30);

/// What an archiver remembers only while it uploads.
#[derive(Default)]
pub(super) struct UploaderState {
    /// Whether this node has listed the archive. A position from another node's report is not enough to continue
    /// from: it may be outdated, and a `file://` URL may name another directory here.
    has_listed: bool,
    /// Whether a follower needs the idle slots to be uploaded.
    is_flush_wanted: bool,
    is_base_wanted: bool,
    is_base_running: bool,
    /// The earliest time for the next base after a failure, and the delay that led to it.
    base_retry: Option<(Instant, Duration)>,
    pub(super) base_error: Option<String>,
    is_retention_running: bool,
    /// The number of purged keyspaces at the last run for their archives, and when the next is due.
    purges: (u64, Option<Timestamp>),
}

impl UploaderState {
    /// Forgets what another uploader makes outdated.
    pub(super) fn resign(&mut self) {
        (self.has_listed, self.base_retry, self.base_error) = (false, None, None);
        self.is_base_wanted = false;
    }

    pub(super) fn is_base_running(&self) -> bool {
        self.is_base_running
    }
}

impl Archiver {
    /// Uploads the changes that this node has applied. Makes no request if there are none.
    pub(super) async fn upload(&mut self) -> Result<(), ArchiverError> {
        self.source.check_destination(&self.destination)?;
        if self.destination.is_own() && self.source.is_outside_placement() {
            return self.wait_for_inside_leader();
        }
        let (Some(id), Some(newest)) = (self.source.history_id(), self.source.newest_slot()) else {
            if self.role != ArchiverRole::Leader {
                self.role = ArchiverRole::Waiting;
            }
            return Ok(());
        };
        if self
            .report
            .position
            .take_if(|known| known.history != id.cluster_id)
            .is_some()
        {
            self.uploader.resign();
        }
        let history = History::new(self.destination.bucket().await?, id);
        self.uploader.is_flush_wanted = self.source.progress.take_flush_request();
        let needs_base = self.report.position.as_ref().is_none_or(Position::lacks_base);
        if !self.uploader.has_listed && (needs_base || self.has_backlog(newest).await?) {
            self.lagging_since.get_or_insert_with(Instant::now);
            self.publish();
            self.resume(&history).await?;
        }
        if self.uploader.has_listed {
            self.start_base(&history);
            if self.has_backlog(newest).await? {
                self.upload_segments(&history).await?;
                self.start_base(&history);
            }
        }
        self.update_lag();
        self.start_retention(&history);
        Ok(())
    }

    /// Leaves the keyspace's own URL to the nodes in its regions. Others may lack access, and a `file://` URL would
    /// name a directory outside those regions.
    fn wait_for_inside_leader(&mut self) -> Result<(), ArchiverError> {
        self.uploader.resign();
        if self.role != ArchiverRole::Leader {
            self.role = ArchiverRole::Waiting;
        } else if self.lagging_since.get_or_insert_with(Instant::now).elapsed() > OUTSIDE_LEADER_ERROR_DELAY {
            return Err(ArchiverError::LeaderOutsidePlacement);
        }
        Ok(())
    }

    async fn resume(&mut self, history: &History) -> Result<(), ArchiverError> {
        let (known, is_leader) = (self.report.position.as_ref(), self.role == ArchiverRole::Leader);
        let found = resume::find_position(&self.source, &self.destination, history, known, is_leader).await;
        match found.inspect_err(|_| self.source.count_error("list"))? {
            Resumption::Continue(position) => {
                (self.report.position, self.report.idle_until) = (Some(position), 0);
                self.uploader.has_listed = true;
            }
            Resumption::Behind(position) => self.report.position = Some(position),
            Resumption::NeedsLeader => self.role = ArchiverRole::Waiting,
        }
        Ok(())
    }

    fn archived(&self) -> Slot {
        self.report.position.as_ref().map_or(Slot::ZERO, Position::archived)
    }

    /// Returns whether the slots up to `newest` must be uploaded.
    async fn has_backlog(&mut self, newest: Slot) -> Result<bool, ArchiverError> {
        let is_behind_base = self.report.position.as_ref().is_some_and(Position::is_behind_base);
        if (is_behind_base || self.uploader.is_flush_wanted) && self.archived() < newest {
            return Ok(true);
        }
        let checked = self.archived().max(Slot(self.report.idle_until));
        if checked >= newest {
            self.report.idle_until = checked.0;
            return Ok(false);
        }
        let scan = move |source: &_| segment::last_idle_slot(source, checked, newest);
        let idle = self.source.run_blocking(scan).await?;
        self.report.idle_until = idle.0;
        if idle < newest {
            self.lagging_since.get_or_insert(self.source.time_of_next(idle));
            return Ok(true);
        }
        let limits = &self.source.settings.limits;
        let fitting = limits.max_log_slots.min(limits.max_log_bytes as u64 / IDLE_SLOT_BYTES);
        if newest.0 - self.archived().0 < MAX_IDLE_SLOTS.min(fitting / 2) {
            return Ok(false);
        }
        // The next call must come to the same result.
        self.report.idle_until = checked.0;
        Ok(true)
    }

    /// Ends the lag if every known change can be restored.
    fn update_lag(&mut self) {
        let position = self.report.position.as_ref();
        if self.role != ArchiverRole::Waiting && position.is_some_and(|position| !position.lacks_base()) {
            self.lagging_since = None;
        }
    }

    /// Uploads all slots up to the newest mark.
    async fn upload_segments(&mut self, history: &History) -> Result<(), ArchiverError> {
        let marks: Arc<[Mark]> = self.source.marks_after(self.archived()).into();
        // This must follow the choice of the slots, which may include a new placement.
        self.source.check_destination(&self.destination)?;
        let to = marks.last().map_or(Slot::ZERO, |mark| mark.point.slot);
        let has_changed = self.lagging_since.is_some();
        while self.archived() < to {
            self.publish();
            let upload = segment::upload(&self.source, &self.destination, history, self.archived(), marks.clone());
            let segment = upload.await.inspect_err(|error| {
                self.source.count_error("segment");
                if matches!(error, ArchiverError::Journal(LoadError::Missing { .. })) {
                    self.uploader.has_listed = false;
                }
            })?;
            let Some(position) = &mut self.report.position else {
                break;
            };
            position.add_segment(segment.name.last, segment.name.point, segment.raw_bytes);
            if !position.lacks_base() {
                self.lagging_since = Some(self.source.time_of_next(segment.name.last));
            }
            let keep = self.destination.settings.keep;
            self.uploader.is_base_wanted |= has_changed && position.is_base_due(Timestamp::now(), keep);
        }
        self.report.idle_until = to.0;
        Ok(())
    }

    /// Starts a base if one is needed. Segments continue while it is uploaded.
    fn start_base(&mut self, history: &History) {
        let uploader = &mut self.uploader;
        let is_needed = uploader.is_base_wanted || self.report.position.as_ref().is_some_and(Position::lacks_base);
        let must_wait = uploader.is_base_running || uploader.base_retry.is_some_and(|(at, _)| Instant::now() < at);
        if self.role != ArchiverRole::Leader || !is_needed || must_wait {
            return;
        }
        let descriptor = self.source.descriptor(history.id());
        uploader.is_base_running = true;
        let (source, destination) = (self.source.clone(), self.destination.clone());
        let (history, stopping) = (history.clone(), self.stopping.clone());
        let job = async move {
            let uploaded = base_snapshot::upload(&source, &destination, &history, &descriptor, stopping).await;
            JobResult::Base(history.id().cluster_id, uploaded)
        };
        self.jobs.spawn(job.in_current_span());
    }

    /// Starts retention if something has expired.
    fn start_retention(&mut self, history: &History) {
        let (now, uploader) = (Timestamp::now(), &mut self.uploader);
        let position = self.report.position.as_ref();
        let Some(position) = position.filter(|position| !position.is_behind_base()) else {
            return;
        };
        if self.role != ArchiverRole::Leader || uploader.is_retention_running {
            return;
        }
        let (source, destination, history) = (self.source.clone(), self.destination.clone(), history.clone());
        let purges = purged::count(&source, &destination);
        if position.is_retention_due(now) {
            let base = position.base();
            let job = async move { JobResult::Retention(base, retention::apply(&destination, &history).await) };
            self.jobs.spawn(job.in_current_span());
        } else if purges > uploader.purges.0 || uploader.purges.1.is_some_and(|due| due <= now) {
            uploader.purges = (purges, None);
            let job = async move { JobResult::PurgedRetention(purged::apply(&source, &destination, &history).await) };
            self.jobs.spawn(job.in_current_span());
        } else {
            return;
        }
        uploader.is_retention_running = true;
    }

    /// Takes the result of a base or of retention.
    pub(super) fn finish_job(&mut self, result: JobResult) {
        match result {
            JobResult::Base(history, result) => self.finish_base(history, result),
            JobResult::Retention(base, outcome) => {
                // If a base was added meanwhile, the outcome is outdated, and retention stays due.
                if let Some(position) = self.report.position.as_mut().filter(|position| position.base() == base) {
                    position.schedule_retention(outcome.due);
                    if let Some(window) = &outcome.window {
                        position.set_window_start(window);
                    }
                }
                self.finish_retention(outcome);
            }
            JobResult::PurgedRetention(outcome) => {
                self.uploader.purges.1 = outcome.due;
                self.finish_retention(outcome);
            }
        }
    }

    fn finish_base(&mut self, history: u64, result: Result<StoredObject<Point>, ArchiverError>) {
        let uploader = &mut self.uploader;
        uploader.is_base_running = false;
        match result {
            Ok(base) => {
                info!(slot = %base.name.slot, revision = base.name.revision, bytes = base.bytes, "uploaded base snapshot");
                (uploader.is_base_wanted, uploader.base_retry, uploader.base_error) = (false, None, None);
                let position = self.report.position.as_mut();
                if let Some(position) = position.filter(|known| known.history == history && uploader.has_listed) {
                    position.add_base(&base, self.destination.settings.keep);
                    if self.error.is_none() {
                        self.update_lag();
                    }
                }
            }
            Err(ArchiverError::Interrupted | ArchiverError::Superseded) => {}
            Err(error) => {
                warn!(%error, "failed to upload base snapshot, will retry");
                self.source.count_error("base");
                let delay = uploader.base_retry.map_or(BASE_RETRY_DELAY, |(_, delay)| delay * 2);
                let delay = delay.min(MAX_BASE_RETRY_DELAY);
                uploader.base_retry = Some((Instant::now() + delay, delay));
                uploader.base_error = Some(format!("cannot upload a base snapshot: {error}"));
            }
        }
    }

    fn finish_retention(&mut self, outcome: RetentionOutcome) {
        self.uploader.is_retention_running = false;
        if let Some(error) = &outcome.error {
            warn!(%error, "failed to delete expired objects from the archive, will retry");
            self.source.count_error("retention");
        }
        self.report.retention_error = outcome.error.map(|error| error.to_string());
    }
}
