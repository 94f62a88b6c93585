//! Keeps every point restorable when a log gets another URL (H13).
//!
//! The previous archive must get no write after the change, and the new one begins with a base of a later state. So the
//! entries in between are *backfilled*: uploaded to the new URL as segments, which continue a base at the previous one.

use std::sync::Arc;
use std::time::Duration;

use archive::{History, Mark, Point, Timeline, Timestamp};
use paxos::Slot;
use serde::{Deserialize, Serialize};
use storage::journal::LoadError;
use tokio::time::Instant;
use tracing::{info, warn};

use super::error::ArchiverError;
use super::handover::WAIT;
use super::mutant::{ArchiverMutant, mutated};
use super::position::Position;
use super::source::{LogSource, mark_of};
use super::task::{Archiver, ArchiverRole};
use crate::relay::messages::{PeerState, PreviousEnd};

/// How long the previous URL may delay the new archive. What is not uploaded by then is backfilled.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Another node's base may be dated this much earlier than this node's change of the URL, although it is later.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(4);

/// The entries that a node keeps until it knows whether the archive needs them.
#[derive(Copy, Clone, Debug)]
pub(super) struct Backfill {
    /// The last slot that needs no upload. `None` after a restart, when the journal still has all unarchived slots.
    pub(super) after: Option<Slot>,
    /// A window that begins at this slot or before this time is not the result of the change.
    changed: (Slot, Timestamp),
    /// The slot of the first base, once a listing has shown that the entries before it are missing.
    until: Option<Slot>,
    /// The number of consecutive rounds in which no replica had the next entry.
    misses: u32,
}

/// What a leader reports about its backfill. Without one, its followers upload the entries.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum BackfillState {
    Pending,
    Done,
}

impl Backfill {
    /// Returns the slot after which entries are missing. A snapshot since the restart may have replaced some of them.
    fn start(self, trimmed: Slot) -> Slot {
        self.after.unwrap_or(trimmed.min(self.changed.0))
    }

    /// Returns the backfill of a log that starts, because `backup.url` may have changed with the restart.
    pub(super) fn at_start(source: &LogSource) -> Option<Backfill> {
        let applied = source.replica.applied();
        let was_archived = applied > Slot::ZERO && source.default.history_id().is_some();
        was_archived.then(|| Backfill {
            after: None,
            changed: (applied, source.now()),
            until: None,
            misses: 0,
        })
    }
}

impl Archiver {
    /// Uploads the entries from before the new placement. Returns the backfill for the next destination.
    pub(super) async fn close_archive(&mut self, is_uploader: bool) -> Option<Backfill> {
        let now = self.source.now();
        if is_uploader && self.report.position.is_some() {
            self.role = ArchiverRole::Substitute;
            if let Ok(Err(error)) = tokio::time::timeout(CLOSE_TIMEOUT, self.upload_before_placement()).await {
                info!(%error, "failed to archive the last log entries to the previous URL");
            }
        }
        let end = self
            .report
            .position
            .as_ref()
            .filter(|position| position.window.is_some())
            .map(Position::archived);
        // An unfinished backfill is left to the next archive.
        let unfinished = self
            .backfill
            .filter(|backfill| backfill.after.is_some() || end.is_none());
        let next = unfinished.or(end.map(|end| Backfill {
            after: Some(end),
            changed: (end, now),
            until: None,
            misses: 0,
        }));
        next.map(|next| Backfill { until: None, ..next })
    }

    async fn upload_before_placement(&mut self) -> Result<(), ArchiverError> {
        let last = self
            .source
            .progress
            .last_sample_for(&self.destination.choice)
            .map(mark_of);
        let last = last.filter(|last| last.point.slot > self.archived() && self.may_use_url());
        let (Some(last), Some(history)) = (last, self.open_known_history().await?) else {
            return Ok(());
        };
        if !self.uploader.has_listed() {
            self.resume(&history).await?;
        }
        if self.uploader.has_listed() {
            let mut marks = self.source.marks_after(self.archived());
            // The sample may have been merged with a later one, which must not reach this URL.
            let before = marks.partition_point(|mark| mark.point.slot < last.point.slot);
            let late = marks.get(before).is_none_or(|merged| merged.late);
            marks.truncate(before);
            marks.push(Mark { late, ..last });
            self.upload_segments(&history, marks).await?;
        }
        Ok(())
    }

    /// Returns the history that the position describes, unless the cluster has left it or the marks may be wrong.
    async fn open_known_history(&mut self) -> Result<Option<History>, ArchiverError> {
        let is_known = self.current_position().is_some() && !self.source.is_suspect();
        match self.source.history_id().filter(|_| is_known) {
            Some(id) => Ok(Some(self.open_history(id).await?)),
            None => Ok(None),
        }
    }

    /// H14: takes over the backfill of other replicas. This one may have joined after the change of the URL.
    async fn adopt_backfill(&mut self, archived: Slot, trimmed: Slot) {
        let start = |peer: PeerState| match peer.previous_end? {
            PreviousEnd::AtOrAfter(end) => (end >= peer.trimmed && end > archived.0).then_some(Slot(end)),
            PreviousEnd::Unknown => (archived == Slot::ZERO).then_some(Slot(peer.trimmed)),
        };
        let first = self.source.discover_peers().await.into_iter().filter_map(start).min();
        let is_earlier = |after: &Slot| {
            self.backfill
                .is_none_or(|own| own.after.is_none() && *after < own.start(trimmed))
        };
        if let Some(after) = first.filter(is_earlier) {
            self.backfill = Some(Backfill {
                after: Some(after),
                changed: (after, Timestamp(0)),
                until: None,
                misses: 0,
            });
        }
    }

    /// Records the backfill before the base that follows `archived`, so that a restart does not forget it.
    pub(super) async fn record_backfill(&mut self, history: &History, archived: Slot) -> Result<(), ArchiverError> {
        let trimmed = Slot(self.source.replica.status().trimmed);
        if trimmed > Slot::ZERO || self.source.progress.placement().is_some() {
            self.adopt_backfill(archived, trimmed).await;
        }
        if let Some(backfill) = self
            .backfill
            .filter(|backfill| archived == Slot::ZERO || backfill.after > Some(archived))
        {
            history.record_backfill(backfill.start(trimmed)).await?;
        }
        Ok(())
    }

    /// Returns the rest of a backfill that an earlier process has recorded for the window that begins at `start`.
    async fn find_recorded_backfill(&mut self, start: Point) -> Result<Option<Backfill>, ArchiverError> {
        let Some(history) = self.open_known_history().await? else {
            return Ok(None);
        };
        let recorded = history.list_backfills().await?.into_iter();
        let Some(recorded) = recorded.filter(|after| *after < start.slot).max() else {
            return Ok(None);
        };
        let uploaded = Timeline::new(Vec::new(), history.segments_after(recorded).await?).chain_after(recorded);
        let after = uploaded.last().map_or(recorded, |segment| segment.name.last);
        Ok((after < start.slot).then_some(Backfill {
            after: Some(after),
            changed: (after, start.time),
            until: None,
            misses: 0,
        }))
    }

    /// Uploads a part of the backfill, once the archive has its first base.
    pub(super) async fn continue_backfill(&mut self) -> Result<(), ArchiverError> {
        if !self.may_use_url() {
            // A replica inside the placement fetches the entries.
            self.backfill
                .take_if(|_| self.report.backfill == Some(BackfillState::Done));
            return Ok(());
        }
        let position = self.current_position().filter(|position| !position.lacks_base());
        let window = position
            .and_then(|position| position.window)
            .filter(|_| self.uploader.entry_wait.is_none());
        let (Some(backfill), Some(window)) = (self.backfill, window) else {
            return Ok(());
        };
        let (start, trimmed) = (Point::from(window.start), Slot(self.source.replica.status().trimmed));
        let after = backfill.start(trimmed);
        let is_new =
            start.slot > backfill.changed.0.max(after) && backfill.changed.1.since(start.time) <= MAX_CLOCK_SKEW;
        if !is_new && backfill.after.is_none() && trimmed < start.slot {
            self.backfill = self.find_recorded_backfill(start).await?;
            return Ok(());
        }
        let is_needed = is_new && self.report.backfill != Some(BackfillState::Done);
        if !is_needed || (after < trimmed && backfill.after.is_none()) || mutated(ArchiverMutant::NothingBackfilled) {
            self.backfill = None;
            return Ok(());
        }
        let is_left_to_leader = self.role != ArchiverRole::Leader && self.report.backfill.is_some();
        let is_ready = self.source.newest_slot() >= Some(start.slot) && self.chain.last_slot() >= start.slot;
        let Some(history) = self
            .open_known_history()
            .await?
            .filter(|_| is_ready && !is_left_to_leader)
        else {
            return Ok(());
        };
        if backfill.until.is_none() && reaches(&history, after, start.slot).await? {
            self.backfill = None;
            return Ok(());
        }
        let until = backfill.until.unwrap_or(start.slot);
        match self.upload_backfill(&history, backfill, after, until).await {
            Err(ArchiverError::Journal(LoadError::Missing { slot })) => {
                self.look_for_entry(slot).await;
                Ok(())
            }
            uploaded => uploaded,
        }
    }

    /// Prepares the next attempt to fetch `slot` from another replica, or gives up the backfill.
    async fn look_for_entry(&mut self, slot: Slot) {
        self.source.discover_peers().await;
        match &mut self.backfill {
            Some(backfill) if self.destination.settings.interval * backfill.misses < WAIT => backfill.misses += 1,
            _ => {
                warn!(%slot, "no replica has the entries between the previous archive and the first base");
                self.backfill = None;
            }
        }
    }

    /// Stops after one interval, so that new changes do not wait.
    async fn upload_backfill(
        &mut self,
        history: &History,
        mut backfill: Backfill,
        mut after: Slot,
        until: Slot,
    ) -> Result<(), ArchiverError> {
        let marks: Arc<[Mark]> = self.source.marks_after(after).into();
        self.source.check_destination(&self.destination)?;
        self.check_recipients(history).await?;
        let deadline = Instant::now() + self.destination.settings.interval;
        while after < until {
            if Instant::now() > deadline {
                return Ok(());
            }
            after = self
                .upload_segment(history, after, until, marks.clone())
                .await?
                .name
                .last;
            (backfill.after, backfill.until, backfill.misses) = (Some(after), Some(until), 0);
            self.backfill = Some(backfill);
        }
        info!(%until, "archived the log entries between the previous archive and the first base");
        (self.backfill, self.report.backfill) = (None, Some(BackfillState::Done));
        Ok(())
    }

    /// H8: a follower has not compared its keys with the archive yet.
    async fn check_recipients(&self, history: &History) -> Result<(), ArchiverError> {
        let bases = Timeline::new(history.bases().await?, Vec::new());
        let differ =
            super::encryption::have_recipients_changed(&self.source, &self.destination, history, &bases).await?;
        self.chain.check_recipients(&self.source, history, differ)
    }
}

/// Returns whether a window that begins before `start` reaches `slot`. Then the log has been archived to this URL all
/// along, and the objects before a gap may belong to another history (H1).
async fn reaches(history: &History, slot: Slot, start: Slot) -> Result<bool, ArchiverError> {
    let windows = history.timeline().await?.archived_ranges();
    Ok(windows
        .iter()
        .any(|window| window.from.slot < start && window.last_slot >= slot))
}
