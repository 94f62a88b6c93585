//! The archiver's loop. In each round it uploads if this node leads, and otherwise asks the leader for its report.

use std::sync::Arc;
use std::time::Duration;

use archive::{BucketUrl, History, Point, StoredObject};
use engine::backup::{BackupProgress, FLUSH_QUERY, REPORT_QUERY};
use paxos::Slot;
use serde::{Deserialize, Serialize};
use status::{BackupStatus, NodeStatus, Role};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use tracing::{info, warn};

use super::chain::{Chain, Link};
use super::check::CheckSchedule;
use super::clock_check::ClockCheck;
use super::destination::Destination;
use super::error::ArchiverError;
use super::position::Position;
use super::retention::Listing;
use super::retention::ages::ObjectAges;
use super::routing::wait_for_stop;
use super::scrub::ScrubOutcome;
use super::source::{LogSource, instant_before};
use super::upload::UploaderState;
use super::url_change::{Backfill, BackfillState};

/// Two nodes whose times for one slot differ by more than this do not date the log alike.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(4);
/// A follower uploads its own entries if it has had no report for this long.
const TAKEOVER_DELAY: Duration = Duration::from_secs(3);
/// It reports an error after this long, which a leader that is only slow or stopping does not reach.
const UNANSWERED_ERROR_DELAY: Duration = Duration::from_secs(15);
/// How often a follower asks for a report although nothing has changed.
const IDLE_QUERY_INTERVAL: Duration = Duration::from_secs(30);
/// The longest delay between two rounds that fail, unless `backup.interval` is longer.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(10);

/// What the leader tells its followers. Nodes of different builds exchange it as JSON.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Report {
    /// The URL of the archive.
    url: String,
    /// Has the URL while the leader lacks entries. `url` may then be empty.
    awaits_entries_at: Option<String>,
    pub(super) backfill: Option<BackfillState>,
    /// The end of the archive; `None` until the bucket was listed.
    pub(super) position: Option<Position>,
    /// The newest link of the chain.
    head: Option<Link>,
    /// No slot between the end of the archive and this one has changed anything.
    pub(super) idle_until: u64,
    pub(super) error: Option<String>,
    pub(super) retention_error: Option<String>,
    clock_error: Option<String>,
}

/// The result of work that runs beside the rounds.
pub(super) enum JobResult {
    /// A base for this history ID.
    Base(u64, Result<StoredObject<Point>, ArchiverError>),
    Listing(Box<History>, Result<Listing, ArchiverError>),
    Scrub(ScrubOutcome),
    PurgedRetention(Result<bool, ArchiverError>),
}

/// What a follower learns from a query.
enum LeaderAnswer {
    /// The leader archives to this node's URL.
    Archives,
    /// It would, but lacks the next entries.
    AwaitsEntries,
    /// It does not respond, or has another URL.
    None,
}

/// How this node took part in the last round.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum ArchiverRole {
    /// It uploads segments and bases, and applies retention.
    Leader,
    /// It repeats the leader's report.
    Follower,
    /// No leader reports, so it uploads segments that continue the archive.
    Substitute,
    /// No leader reports, and it cannot continue the archive.
    Waiting,
}

/// The archiver of one log on one node.
pub(super) struct Archiver {
    pub(super) source: LogSource,
    pub(super) destination: Arc<Destination>,
    pub(super) stopping: watch::Receiver<bool>,
    pub(super) role: ArchiverRole,
    /// This node's knowledge, or the leader's last report.
    pub(super) report: Report,
    pub(super) uploader: UploaderState,
    pub(super) chain: Arc<Chain>,
    pub(super) clock: Arc<ClockCheck>,
    pub(super) schedule: CheckSchedule,
    pub(super) ages: Arc<ObjectAges>,
    /// Whether this node cannot date the period between the archive's last mark and its own next one.
    pub(super) is_next_mark_late: bool,
    /// When the oldest change that cannot be restored was made.
    pub(super) lagging_since: Option<Instant>,
    pub(super) jobs: JoinSet<JobResult>,
    /// When the last report arrived, and the leader's ballot at that time.
    reported: Option<(Instant, String)>,
    unanswered_since: Option<Instant>,
    /// Whether this node has been inside the placement while the keyspace had this destination.
    was_inside: bool,
    /// Whether this node has uploaded its last entries after its removal.
    has_left: bool,
    pub(super) backfill: Option<Backfill>,
    /// The number of rounds that have failed since the archive last advanced.
    pub(super) failed_rounds: u32,
    /// The error of the last round.
    pub(super) error: Option<String>,
}

impl Archiver {
    pub(super) fn new(
        source: LogSource,
        destination: Arc<Destination>,
        backfill: Option<Backfill>,
        stopping: watch::Receiver<bool>,
    ) -> Archiver {
        Archiver {
            report: Report::default(),
            chain: Arc::default(),
            clock: Arc::new(ClockCheck::new(destination.check_interval())),
            schedule: CheckSchedule::default(),
            ages: Arc::new(ObjectAges::new(source.replica.clone(), destination.settings.keep)),
            is_next_mark_late: false,
            was_inside: !source.is_outside_placement(),
            has_left: false,
            failed_rounds: 0,
            backfill,
            source,
            destination,
            stopping,
            role: ArchiverRole::Follower,
            uploader: UploaderState::default(),
            lagging_since: Some(Instant::now()),
            jobs: JoinSet::new(),
            reported: None,
            unanswered_since: None,
            error: None,
        }
    }

    /// Runs until the log stops, or gets another destination. Returns the backfill for that destination.
    pub(super) async fn run(mut self) -> Option<Backfill> {
        let mut stopping = self.stopping.clone();
        tokio::select! {
            () = wait_for_stop(&mut stopping) => {}
            () = self.run_rounds() => {}
        }
        let was_uploading = matches!(self.role, ArchiverRole::Leader | ArchiverRole::Substitute);
        let status = self.source.replica.status();
        let is_uploader = was_uploading || self.uploader.has_listed() || status.role == Role::Leader;
        let is_leaving = status.may_stop.is_some() || self.source.is_outside_placement();
        let mut backfill = None;
        if self.source.check_destination(&self.destination).is_err() {
            backfill = self.close_archive(is_uploader && self.error.is_none()).await;
        } else if is_leaving {
            self.hand_over_journal(&status).await;
        } else if is_uploader
            && self.error.is_none()
            && let Some(error) = failure(self.upload_last_entries(&status, false).await)
        {
            warn!(%error, "failed to archive the last log entries");
        }
        // A base in progress aborts its upload when it sees the stop signal.
        while self.uploader.is_base_running()
            && let Some(Ok(result)) = self.jobs.join_next().await
        {
            self.finish_job(result);
        }
        backfill
    }

    pub(super) async fn upload_last_entries(&mut self, status: &NodeStatus, flush: bool) -> Result<(), ArchiverError> {
        self.upload_for_leader(status, flush).await?;
        // A stopping node cannot wait for the leader, which it may have been itself.
        self.report.backfill.take_if(|state| *state == BackfillState::Pending);
        self.continue_backfill().await
    }

    async fn run_rounds(&mut self) {
        let interval = self.destination.settings.interval;
        let mut delay = interval;
        self.publish();
        self.source.replica.wait_for_recovery().await;
        let mut history = None;
        loop {
            let begun = Instant::now();
            let previous = std::mem::replace(&mut history, self.source.default.history_id());
            if previous.is_some() && previous != history {
                // Nothing that is known or in progress applies to the new directory.
                *self = Archiver::new(
                    self.source.clone(),
                    self.destination.clone(),
                    None,
                    self.stopping.clone(),
                );
            }
            // Reading the clock in each round lets a correction settle in an idle keyspace, too.
            self.clock.observe(&self.source);
            let progress = self.handover_progress();
            let error = failure(self.run_round().await);
            delay = match &error {
                Some(_) => (delay * 2).min(MAX_RETRY_DELAY).max(interval),
                None => interval,
            };
            match (&self.error, &error) {
                (None, Some(error)) => warn!(%error, "continuous backup failed, will retry"),
                (Some(_), None) => info!("continuous backup has resumed"),
                _ => {}
            }
            self.error = error;
            self.count_round(progress);
            let replica = self.source.replica.clone();
            loop {
                self.publish();
                tokio::select! {
                    biased;
                    Some(Ok(result)) = self.jobs.join_next() => self.finish_job(result),
                    () = sleep_until(begun + delay) => break,
                    () = replica.wait_for_step_down(), if self.role == ArchiverRole::Leader => break,
                }
            }
        }
    }

    async fn run_round(&mut self) -> Result<(), ArchiverError> {
        let status = self.source.replica.status();
        self.was_inside |= !self.source.is_outside_placement();
        if status.role == Role::Leader {
            (self.role, self.unanswered_since) = (ArchiverRole::Leader, None);
            if self.source.is_default() && self.source.history_id().is_none() {
                self.source.default.create_history_id().await?;
            }
            self.upload(self.source.progress.take_flush_request()).await?;
            return self.continue_backfill().await;
        }
        if self.role == ArchiverRole::Leader {
            (self.role, self.reported, self.uploader.entry_wait) = (ArchiverRole::Follower, None, None);
            // H12: the next leader may lack these entries, or their times.
            if self.error.is_none() {
                self.upload_for_leader(&status, false).await?;
            }
        }
        if status.may_stop.is_some() {
            if !self.has_left {
                self.upload_for_leader(&status, true).await?;
                self.has_left = true;
            }
            return Ok(());
        }
        if self.is_report_current(&status) {
            self.check_access();
            return Ok(());
        }
        match self.fetch_report(&status).await {
            LeaderAnswer::Archives => {
                self.check_access();
                self.continue_backfill().await
            }
            LeaderAnswer::AwaitsEntries => self.upload_for_leader(&status, true).await,
            LeaderAnswer::None => self.substitute_for_leader(&status).await,
        }
    }

    /// Returns whether this node may write to the destination. During a move that keeps a keyspace's own URL, the
    /// replicas that leave are the only ones with some of the entries. A directory may be outside the new regions, so
    /// they write there only to hand over.
    pub(super) fn may_use_url(&self) -> bool {
        let is_directory = self.destination.url.parse().is_ok_and(|url: BucketUrl| url.is_local());
        let continues = self.was_inside && !(is_directory && self.role == ArchiverRole::Leader);
        !self.destination.is_own() || continues || !self.source.is_outside_placement()
    }

    async fn substitute_for_leader(&mut self, status: &NodeStatus) -> Result<(), ArchiverError> {
        let unanswered = self.unanswered_since.get_or_insert_with(Instant::now).elapsed();
        if unanswered < TAKEOVER_DELAY {
            return Ok(());
        }
        if self.role == ArchiverRole::Follower {
            self.role = ArchiverRole::Substitute;
        }
        if self.role == ArchiverRole::Substitute {
            self.upload(false).await?;
        }
        let now = self.source.replica.status();
        if unanswered >= UNANSWERED_ERROR_DELAY && now.has_healthy_leader() && now.ballot == status.ballot {
            return Err(ArchiverError::LeaderDoesNotArchive);
        }
        Ok(())
    }

    /// Returns whether the last report covers everything that this node has applied, and has nothing pending.
    fn is_report_current(&self, status: &NodeStatus) -> bool {
        let is_recent =
            |(at, ballot): &(Instant, String)| at.elapsed() < IDLE_QUERY_INTERVAL && *ballot == status.ballot;
        self.reported.as_ref().is_some_and(is_recent)
            && self.current_position().is_some()
            && self.backfill.is_none()
            && self.lagging_since.is_none()
            && self.report.error.is_none()
            && !self.lacks_unarchived_slots(status)
            && self.source.newest_slot() <= Some(Slot(self.report.idle_until))
    }

    /// Returns the end of the archive, unless it is that of another history ID than this node knows.
    pub(super) fn current_position(&self) -> Option<&Position> {
        let (id, position) = (self.source.default.history_id(), self.report.position.as_ref());
        position.filter(|position| id.is_none_or(|id| id == position.history))
    }

    /// Returns whether this node could not continue the archive from its journal.
    pub(super) fn lacks_unarchived_slots(&self, status: &NodeStatus) -> bool {
        let position = self.report.position.as_ref();
        position.is_some_and(|position| position.archived().0 < status.trimmed)
    }

    /// Asks the leader for its report.
    async fn fetch_report(&mut self, status: &NodeStatus) -> LeaderAnswer {
        let asked = Instant::now();
        let query = if self.lacks_unarchived_slots(status) {
            FLUSH_QUERY
        } else {
            REPORT_QUERY
        };
        let answer = self.source.replica.query_leader(query).await;
        let parsed = answer.as_deref().and_then(BackupProgress::parse_answer);
        let parsed = parsed.and_then(|(lag, json)| Some((lag, serde_json::from_slice::<Report>(json).ok()?)));
        let url = &self.destination.url;
        let (lag, report) = match parsed {
            Some((_, report)) if report.awaits_entries_at.as_ref() == Some(url) => {
                (self.reported, self.unanswered_since) = (None, None);
                return LeaderAnswer::AwaitsEntries;
            }
            Some((lag, report)) if report.url == *url => (lag, report),
            other => {
                // During a rolling change of `backup.url`, the leader still extends the previous archive.
                let window = other.and_then(|(_, report)| report.position?.window);
                if let (Some(backfill), Some(window)) = (&mut self.backfill, window) {
                    backfill.after = backfill.after.max(Some(Slot(window.end.slot)));
                }
                self.reported = None;
                self.unanswered_since.get_or_insert(asked);
                return LeaderAnswer::None;
            }
        };
        if let Some(differs) = report
            .position
            .as_ref()
            .and_then(|position| self.has_other_time(position))
        {
            self.is_next_mark_late = differs;
        }
        if let Some(head) = report.head {
            self.chain.adopt(head);
        }
        // A leader that has not listed the bucket yet knows less than an earlier report.
        let position = report.position.or(self.report.position.take());
        self.report = Report { position, ..report };
        self.lagging_since = (!lag.is_zero()).then(|| instant_before(lag));
        (self.reported, self.unanswered_since) = (Some((asked, status.ballot.clone())), None);
        self.role = ArchiverRole::Follower;
        self.uploader.resign();
        LeaderAnswer::Archives
    }

    /// H4: returns whether this node dates the end of the archive differently, or `None` if it knew that end already, or
    /// cannot date it. The samples themselves show a restart.
    pub(super) fn has_other_time(&self, position: &Position) -> Option<bool> {
        let known = self.report.position.as_ref().and_then(|known| Some(known.window?.end));
        let end = Point::from(Some(position.window?.end).filter(|end| Some(*end) != known)?);
        let marks = self.source.marks_after(Slot(end.slot.0.saturating_sub(1)));
        let own = marks.first().filter(|mark| !mark.late)?.point.time;
        // A base may have been taken long after its last entry.
        let is_base = position.base() == Some(end.into());
        Some(own.since(end.time) > MAX_CLOCK_SKEW || (!is_base && end.time.since(own) > MAX_CLOCK_SKEW))
    }

    /// Publishes the status and the report, and releases the archived part of the journal.
    pub(super) fn publish(&mut self) {
        let (settings, progress) = (&self.destination.settings, &self.source.progress);
        if self.role != ArchiverRole::Follower {
            self.report.error = self.error.clone().or_else(|| self.base_problem());
            self.report.clock_error = self.clock.error().map(|error| error.to_string());
        }
        self.report.head = self.chain.proven_head();
        let url = self.destination.url.clone();
        self.report.awaits_entries_at = self.uploader.entry_wait.map(|_| url.clone());
        self.report.url = url;
        self.publish_demand();
        if self.role == ArchiverRole::Leader && self.report.backfill != Some(BackfillState::Done) {
            self.report.backfill = self.backfill.map(|_| BackfillState::Pending);
        }
        let position = self.current_position();
        let archived = position.map_or(Slot::ZERO, Position::archived);
        let needed = self.chain.needs_slots_after(archived);
        let backfilled = self
            .backfill
            .map_or(Slot(u64::MAX), |backfill| backfill.after.unwrap_or(Slot::ZERO));
        progress.retain_after(match self.role {
            ArchiverRole::Waiting => self.backfill.and_then(|backfill| backfill.after),
            _ => Some(needed.min(backfilled)),
        });
        progress.drop_samples_up_to(archived.min(backfilled));
        let window = position.and_then(Position::restorable_window);
        let could_take_over = self.role != ArchiverRole::Leader && self.source.may_lead();
        let status = BackupStatus {
            url: self.destination.url.clone(),
            endpoint: settings.endpoint.clone(),
            region: settings.region.clone(),
            recipients: settings.recipients.iter().flat_map(|keys| keys.key_ids()).collect(),
            history: self
                .source
                .history_id()
                .map(|history| format!("{:016x}", history.cluster_id)),
            archived_slot: archived.0,
            covered_slot: window.map(|_| archived.0.max(self.report.idle_until)),
            archived_revision: window.map_or(0, |window| window.end.revision),
            lag_seconds: 0.0,
            window_start: window.map(|window| window.unix_seconds().0),
            window_end: window.map(|window| window.unix_seconds().1),
            last_base: window.map(|window| window.base.unix_seconds()),
            error: self.error.clone().or_else(|| self.report.error.clone()),
            access_error: self.destination.access.error().filter(|_| could_take_over),
            retention_error: self.report.retention_error.clone(),
            clock_error: self.report.clock_error.clone(),
        };
        let report = serde_json::to_vec(&self.report).expect("a report always serializes");
        progress.publish(status, self.lagging_since, report.into());
    }
}

/// Returns the text of an error, unless it only says that this archiver is about to be replaced or has nothing to add.
pub(super) fn failure(result: Result<(), ArchiverError>) -> Option<String> {
    match result {
        Ok(()) | Err(ArchiverError::Superseded | ArchiverError::Behind) => None,
        Err(error) => Some(error.to_string()),
    }
}
