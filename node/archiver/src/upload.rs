//! The uploader's part of a round: finding the end of the archive, extending it, and starting bases.

use std::sync::Arc;
use std::time::Duration;

use archive::{Damage, History, HistoryId, Import, Mark, Point, StoredObject, Timeline};
use paxos::Slot;
use storage::journal::LoadError;
use tokio::time::Instant;
use tracing::{Instrument, info, warn};

use super::error::ArchiverError;
use super::handover::EntryWait;
use super::mutant::{ArchiverMutant, mutated};
use super::position::Position;
use super::resume::Resumption;
use super::source::mark_of;
use super::task::{Archiver, ArchiverRole, JobResult};
use super::{base_snapshot, encryption, resume, segment};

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
    /// The history that was last located in the bucket, and the cluster ID of its directory.
    located: Option<(HistoryId, u64)>,
    /// Whether the archive must be listed even if there is nothing to upload.
    is_position_distrusted: bool,
    /// Whether objects were missing, and no base was uploaded since.
    is_repairing: bool,
    /// Whether a follower needs the idle slots to be uploaded.
    is_flush_wanted: bool,
    /// A base that cannot be restored from, because it or one of its later segments cannot be read.
    pub(super) unreadable_base: Option<Point>,
    pub(super) entry_wait: Option<EntryWait>,
    is_base_wanted: bool,
    is_base_running: bool,
    /// The earliest time for the next base after a failure, and the delay that led to it.
    base_retry: Option<(Instant, Duration)>,
    base_error: Option<String>,
}

impl UploaderState {
    /// Forgets what another uploader makes outdated.
    pub(super) fn resign(&mut self) {
        (self.has_listed, self.base_retry, self.base_error) = (false, None, None);
        (self.is_base_wanted, self.is_repairing) = (false, false);
        (self.unreadable_base, self.entry_wait, self.located) = (None, None, None);
    }

    /// Makes the next round find the position in the bucket.
    pub(super) fn distrust_position(&mut self) {
        (self.has_listed, self.is_position_distrusted) = (false, true);
    }

    pub(super) fn has_listed(&self) -> bool {
        self.has_listed
    }

    pub(super) fn is_base_running(&self) -> bool {
        self.is_base_running
    }
}

impl Archiver {
    /// Uploads the changes that this node has applied. Without any, it only checks the archive now and then.
    /// With `flush`, idle entries count as changes.
    pub(super) async fn upload(&mut self, flush: bool) -> Result<(), ArchiverError> {
        self.source.check_destination(&self.destination)?;
        if self.source.is_suspect() {
            self.lagging_since.get_or_insert_with(Instant::now);
            return Err(ArchiverError::SuspectState);
        }
        if !self.may_use_url() {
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
            self.chain = Arc::default();
        }
        let history = self.open_history(id).await?;
        self.uploader.is_flush_wanted = flush;
        self.extend_or_fork(&history, newest).await?;
        if self.uploader.entry_wait.is_some() || mutated(ArchiverMutant::BucketNotChecked) {
            return Ok(());
        }
        let checked = self.check(&history).await;
        if !checked.inspect_err(|_| self.source.count_error("list"))? {
            self.uploader.distrust_position();
            self.extend_or_fork(&history, newest).await?;
        }
        self.start_listing(&history);
        Ok(())
    }

    /// Returns the history with this ID. Its directory is looked up once, until another node has uploaded.
    pub(super) async fn open_history(&mut self, id: HistoryId) -> Result<History, ArchiverError> {
        let bucket = self.destination.bucket().await?;
        if let Some((_, directory)) = self.uploader.located.as_ref().filter(|(known, _)| *known == id) {
            return Ok(History::new(bucket, id).stored_under(*directory));
        }
        let located = self.source.locate_for_upload(bucket, id.clone()).await;
        let history = located.inspect_err(|_| self.source.count_error("list"))?;
        self.uploader.located = Some((id, history.directory().cluster_id));
        Ok(history)
    }

    /// H7: if another cluster has extended the history, leaves it to that cluster. Nothing on the disks or in the bucket
    /// tells which of the two is the original, so both must end up with an archive.
    async fn extend_or_fork(&mut self, history: &History, newest: Slot) -> Result<(), ArchiverError> {
        let Err(error) = self.extend(history, newest).await else {
            return Ok(());
        };
        self.note_failure(&error);
        if matches!(error, ArchiverError::Diverged(_)) && !mutated(ArchiverMutant::HistoryIdKept) {
            history.record_fork().await?;
            self.source.default.replace_history_id(history.id().cluster_id).await?;
            warn!(history = %history.id(), "the archive has another history, continuing under a new cluster ID");
            self.source.metrics.gaps.inc();
        }
        Err(error)
    }

    async fn extend(&mut self, history: &History, newest: Slot) -> Result<(), ArchiverError> {
        // New recipients need a base even if the keyspace is idle.
        let checks_recipients = self.role == ArchiverRole::Leader && self.destination.settings.recipients.is_some();
        let must_list = self.uploader.is_position_distrusted
            || self.is_base_distrusted()
            || self.uploader.entry_wait.is_some()
            || self.is_base_unreadable()
            || self.lacks_unarchived_slots(&self.source.replica.status())
            || checks_recipients
            || self
                .report
                .position
                .as_ref()
                .is_none_or(|position| position.lacks_base() || position.restorable_window().is_none());
        if !self.uploader.has_listed && (must_list || self.has_backlog(newest).await?) {
            self.lagging_since.get_or_insert_with(Instant::now);
            self.publish();
            let resumed = self.resume(history).await;
            resumed.inspect_err(|_| self.source.count_error("list"))?;
        }
        if self.uploader.has_listed {
            self.record_import(history).await?;
            if self.is_base_unreadable()
                && self.uploader.unreadable_base.map(|base| base.slot) == Some(self.source.replica.applied())
            {
                // The next base must sort after this one, whatever the clocks say. It also gets a new link.
                self.source.append_empty_command().await?;
            }
            self.start_base(history);
            if self.has_backlog(newest).await? {
                let marks = self.source.marks_after(self.archived());
                // This must follow the choice of the slots, which may include a new placement.
                self.source.check_destination(&self.destination)?;
                self.upload_segments(history, marks).await?;
                self.start_base(history);
            }
        }
        self.update_lag();
        Ok(())
    }

    /// Drops what a failure has shown to be wrong.
    fn note_failure(&mut self, error: &ArchiverError) {
        match error {
            ArchiverError::Diverged(_) => {
                self.uploader.entry_wait = None;
                self.uploader.distrust_position();
                if let Some(position) = &mut self.report.position {
                    position.window = None;
                }
            }
            ArchiverError::Behind
            | ArchiverError::OtherRecipients
            | ArchiverError::ObjectsMissing
            | ArchiverError::Journal(LoadError::Missing { .. }) => {
                self.uploader.distrust_position();
            }
            _ => {}
        }
    }

    /// Records in the archive that an import has begun or finished, so that its states are not shown as restorable.
    async fn record_import(&mut self, history: &History) -> Result<(), ArchiverError> {
        let (Some(position), Some(newest)) = (&mut self.report.position, self.source.progress.newest_sample()) else {
            return Ok(());
        };
        let import = match position.import() {
            Import::None if newest.is_importing => Import::Unfinished,
            Import::Unfinished if !newest.is_importing && newest.progress.applied >= position.archived() => {
                let samples = self.source.progress.samples_after(position.archived());
                let finished = samples.into_iter().rev().take_while(|sample| !sample.is_importing);
                Import::Finished(mark_of(finished.last().unwrap_or(newest)).point)
            }
            _ => return Ok(()),
        };
        self.chain
            .extend(&self.source, history, newest.progress.applied)
            .await?;
        history.put_import(import).await?;
        position.set_import(import);
        Ok(())
    }

    /// Leaves the keyspace's own URL to the nodes in its regions. Others may lack access, and a `file://` URL would
    /// name a directory outside those regions. The journal keeps the entries, which those nodes fetch (H14).
    fn wait_for_inside_leader(&mut self) -> Result<(), ArchiverError> {
        self.uploader.resign();
        if self.role == ArchiverRole::Leader
            && self.lagging_since.get_or_insert_with(Instant::now).elapsed() > OUTSIDE_LEADER_ERROR_DELAY
        {
            return Err(ArchiverError::LeaderOutsidePlacement);
        }
        Ok(())
    }

    /// Finds the head of the chain. Returns whether the archive needs a base with this node's keys.
    async fn attach(&self, history: &History, recent: &Timeline) -> Result<bool, ArchiverError> {
        let has_new_recipients =
            encryption::have_recipients_changed(&self.source, &self.destination, history, recent).await?;
        let last_segment = recent
            .segments
            .last()
            .map(|segment| Slot(segment.name.first.0.saturating_sub(1)));
        let bases = recent.bases.iter().rev().take(2).map(|base| base.name.slot);
        let offsets = last_segment.into_iter().chain(bases).collect();
        self.chain
            .attach(&self.source, &self.destination, history, offsets)
            .await?;
        self.chain.check_recipients(&self.source, history, has_new_recipients)?;
        Ok(has_new_recipients)
    }

    pub(super) async fn resume(&mut self, history: &History) -> Result<(), ArchiverError> {
        let mut timeline = history.recent_timeline().await?;
        let damage = Damage::exclude(history, &mut timeline).await?;
        let intact = timeline.bases.last().map(|base| base.name.slot);
        let damaged = damage.objects.bases.last().filter(|base| Some(base.name.slot) > intact);
        if let Some(base) = damaged {
            warn!(
                object = history.base_key(base.name),
                "the newest base is not what was uploaded"
            );
            timeline.segments = history.segments_after(intact.unwrap_or(Slot::ZERO)).await?;
            Damage::exclude(history, &mut timeline).await?;
        }
        let has_new_recipients = self.attach(history, &timeline).await?;
        let is_leader = self.role == ArchiverRole::Leader;
        let known = self.report.position.as_ref();
        let has_lost_objects = damaged.is_some() || known.is_some_and(|known| known.has_lost_objects(&timeline));
        // A new base is needed anyway after a loss, or after a decision to leave a gap.
        let may_wait = !has_lost_objects && !self.uploader.is_repairing && !known.is_some_and(Position::lacks_base);
        let found = resume::find_position(
            &self.source,
            &self.destination,
            history,
            &self.chain,
            &timeline,
            known,
            is_leader,
        )
        .await?;
        let (position, has_gap) = match found {
            Resumption::Continue(position) => (position, false),
            Resumption::Behind(position) => {
                self.report.position = Some(position);
                return Ok(());
            }
            Resumption::Blocked { .. } if !is_leader => {
                self.role = ArchiverRole::Waiting;
                return Ok(());
            }
            Resumption::Blocked { position, obstacle } => {
                if may_wait && obstacle.is_local() && self.wait_for_entries(position.archived()).await? {
                    self.report.position = Some(position);
                    return Ok(());
                }
                let has_gap = position.window.is_some();
                self.record_backfill(history, position.archived()).await?;
                (
                    resume::leave_gap(&self.source, history, position, obstacle).await?,
                    has_gap,
                )
            }
        };
        if (has_lost_objects && !self.uploader.is_repairing) || has_gap {
            self.source.metrics.gaps.inc();
        }
        if has_lost_objects {
            warn!("objects are missing from the archive, which needs a new base");
            self.uploader.is_repairing = true;
        }
        self.uploader.is_base_wanted |= has_new_recipients || has_lost_objects || timeline.first_detached().is_some();
        self.continue_at(position, timeline.bases.len());
        Ok(())
    }

    /// Takes the position from a listing with this many bases.
    fn continue_at(&mut self, position: Position, bases: usize) {
        self.uploader.entry_wait = None;
        self.is_next_mark_late |= self.has_other_time(&position) == Some(true);
        self.is_next_mark_late = position
            .window
            .is_some_and(|window| self.is_next_mark_late || window.end.slot < position.archived().0);
        // This listing does not show how far back the window reaches.
        if bases > 1 && position.window.is_some_and(|window| window.start == window.base) {
            self.schedule.request_listing();
        }
        (self.report.position, self.report.idle_until) = (Some(position), 0);
        (self.uploader.has_listed, self.uploader.is_position_distrusted) = (true, false);
    }

    pub(super) fn archived(&self) -> Slot {
        self.report.position.as_ref().map_or(Slot::ZERO, Position::archived)
    }

    /// Returns whether the slots up to `newest` must be uploaded.
    async fn has_backlog(&mut self, newest: Slot) -> Result<bool, ArchiverError> {
        let is_incomplete = self.report.position.as_ref().is_some_and(Position::is_incomplete);
        if (is_incomplete || self.uploader.is_flush_wanted) && self.archived() < newest {
            return Ok(true);
        }
        let checked = self.archived().max(Slot(self.report.idle_until));
        // Even an idle entry makes a revision if it follows the commit of a rollback.
        if let (Some(position), Some(sample)) = (&self.report.position, self.source.progress.newest_sample())
            && position.archived() < newest
            && position.lacks_revision(sample.progress.revision.0)
        {
            self.lagging_since.get_or_insert(self.source.time_of_next(checked));
            return Ok(true);
        }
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
        let is_waiting = self.role == ArchiverRole::Waiting || self.uploader.entry_wait.is_some();
        if !is_waiting && position.is_some_and(|position| !position.lacks_base()) {
            self.lagging_since = None;
        }
    }

    /// Uploads all slots up to the last of the `marks`.
    pub(super) async fn upload_segments(
        &mut self,
        history: &History,
        mut marks: Vec<Mark>,
    ) -> Result<(), ArchiverError> {
        if let Some(first) = marks.first_mut() {
            first.late |= self.is_next_mark_late;
        }
        if mutated(ArchiverMutant::MarksNeverLate) {
            marks.iter_mut().for_each(|mark| mark.late = false);
        }
        let marks: Arc<[Mark]> = marks.into();
        let to = marks.last().map_or(Slot::ZERO, |mark| mark.point.slot);
        let has_changed = self.lagging_since.is_some();
        while self.archived() < to {
            self.publish();
            let upload = self.upload_segment(history, self.archived(), to, marks.clone());
            let segment = upload.await.inspect_err(|_| self.source.count_error("segment"))?;
            self.is_next_mark_late &= segment.name.point.is_none();
            self.schedule.record_change();
            let Some(position) = &mut self.report.position else {
                break;
            };
            if !segment.is_usable {
                warn!(
                    object = history.segment_key(segment.name),
                    "cannot replace an unusable segment, uploading a new base"
                );
                position.skip_to(segment.name.last);
                continue;
            }
            position.add_segment(segment.name.last, segment.name.point, segment.raw_bytes);
            if !position.lacks_base() {
                self.lagging_since = Some(self.source.time_of_next(segment.name.last));
            }
            let keep = self.destination.settings.keep;
            self.uploader.is_base_wanted |= has_changed && position.is_base_due(self.source.now(), keep);
        }
        self.report.idle_until = to.0;
        Ok(())
    }

    /// C14: returns whether the newest base may come from a diverged replica, and this node can upload a later one.
    fn is_base_distrusted(&self) -> bool {
        let trusted = self.source.replica.status().comparison.trusted_slot;
        let base = self.report.position.as_ref().and_then(Position::base);
        self.role == ArchiverRole::Leader
            && base.is_some_and(|base| base.slot < trusted)
            && self.source.replica.applied().0 >= trusted
    }

    /// H9: returns whether the leader knows that the newest state needs an object that cannot be read.
    fn is_base_unreadable(&self) -> bool {
        let base = self.report.position.as_ref().and_then(Position::base);
        self.role == ArchiverRole::Leader
            && base.is_some_and(|base| Some(base.into()) == self.uploader.unreadable_base)
            && !mutated(ArchiverMutant::ColdObjectsIgnored)
    }

    /// Returns the problem that lasts until a base is uploaded.
    pub(super) fn base_problem(&self) -> Option<String> {
        let missing = self.uploader.is_repairing.then_some(ArchiverError::ObjectsMissing);
        let problem = missing.or(self.is_base_unreadable().then_some(ArchiverError::Unreadable));
        self.uploader
            .base_error
            .clone()
            .or(problem.map(|problem| problem.to_string()))
    }

    /// Starts a base if one is needed. Segments continue while it is uploaded.
    fn start_base(&mut self, history: &History) {
        self.uploader.is_base_wanted |= self.is_base_distrusted() || self.is_base_unreadable();
        let uploader = &mut self.uploader;
        let is_needed = uploader.is_base_wanted || self.report.position.as_ref().is_some_and(Position::lacks_base);
        if !is_needed {
            // An upload that timed out may have completed after all.
            (uploader.base_retry, uploader.base_error) = (None, None);
        }
        let must_wait = uploader.is_base_running || uploader.base_retry.is_some_and(|(at, _)| Instant::now() < at);
        if self.role != ArchiverRole::Leader || !is_needed || must_wait {
            return;
        }
        uploader.is_base_running = true;
        let (source, destination) = (self.source.clone(), self.destination.clone());
        let (history, stopping) = (history.clone(), self.stopping.clone());
        let (chain, clock, ages) = (self.chain.clone(), self.clock.clone(), self.ages.clone());
        let job = async move {
            let uploaded = base_snapshot::upload(&source, &destination, &history, &chain, &clock, stopping).await;
            if let Ok(base) = &uploaded {
                ages.record_write(history.base_key(base.name));
            }
            JobResult::Base(history.id().cluster_id, uploaded)
        };
        self.jobs.spawn(job.in_current_span());
    }

    /// Takes the result of work that ran beside the rounds.
    pub(super) fn finish_job(&mut self, result: JobResult) {
        match result {
            JobResult::Base(history, result) => self.finish_base(history, result),
            JobResult::Listing(history, result) => self.finish_listing(*history, result),
            JobResult::Scrub(outcome) => self.finish_scrub(outcome),
            JobResult::PurgedRetention(result) => self.finish_purges(result),
        }
    }

    fn finish_base(&mut self, history: u64, result: Result<StoredObject<Point>, ArchiverError>) {
        let uploader = &mut self.uploader;
        uploader.is_base_running = false;
        match result {
            Ok(base) => {
                info!(slot = %base.name.slot, revision = base.name.revision, bytes = base.bytes, "uploaded base snapshot");
                (uploader.is_base_wanted, uploader.base_retry, uploader.base_error) = (false, None, None);
                uploader.is_repairing = false;
                let position = self.report.position.as_mut();
                if let Some(position) = position.filter(|known| known.history == history && uploader.has_listed) {
                    position.add_base(&base);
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
                self.note_failure(&error);
            }
        }
    }
}
