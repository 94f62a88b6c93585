//! Keeps a mirror up to date with the old etcd. Writers take *turns*: only the `synod migrate` process that claimed the
//! mirror's current turn may write to the mirror.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use backup::quote_key;
use client::admin::calls::STEP_TIMEOUT;
use client::admin::import::{CopyError, ImportStepSender, STEP_RETRY_TIMEOUT};
use client::admin::{RETRY_DELAY, calls};
use proto::etcdserverpb::RangeRequest;
use status::MigrationStatus;
use storage::machine::{
    CopiedVersion, CopyStep, Mirror, MirrorChange, MirrorOrigin, MirrorRejection, MirrorStep, SourceObservation,
};
use storage::snapshot::CHUNK_BYTES;

use super::Reporter;
use super::etcd::EtcdClient;
use super::feed::{ChangeFeed, WatchEnd, payload, take_batch, version};
use super::scan::KeyScanner;

/// How often the old etcd's revision and alarms are checked. Each check is reported to the mirror.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// How often buffered changes are sent, unless a switch is waiting for them.
const BATCH_INTERVAL: Duration = Duration::from_millis(50);

/// The largest lag, in revisions, for which the mirror catches up through a watch. With a larger lag, a watch would use
/// more memory in the old etcd than a scan of all keys.
const MAX_WATCH_LAG: i64 = 100_000;

/// After this many consecutive watches have failed to deliver a revision, the revision counts as lost.
const MAX_WATCH_STALLS: u32 = 3;

/// The size of a put beyond its key and value, as counted for `limits.max_request_bytes`.
const PUT_OVERHEAD_BYTES: usize = 16;

pub(super) struct Replicator<'a> {
    pub(super) etcd: &'a EtcdClient,
    pub(super) sender: ImportStepSender<'a>,
    pub(super) reporter: &'a dyn Reporter,
    /// The cluster's `limits.max_request_bytes`.
    pub(super) max_request_bytes: usize,
    /// Timeout for each step at each node.
    pub(super) timeout: Duration,
    /// How long a watch may deliver nothing while a cutover is waiting for changes. After that, the watch moves to
    /// another member.
    pub(super) watch_timeout: Duration,
    /// The mirror's state after the last step that got a response.
    pub(super) mirror: Mirror,
    pub(super) revision: i64,
    /// The old etcd's newest known revision.
    pub(super) source_revision: i64,
    pub(super) rounds: KeyScanner,
    /// The error that currently blocks replication, and when it began.
    pub(super) last_error: Option<(String, Instant)>,
    feed: Option<ChangeFeed>,
    /// The time of the last check, and the old etcd's revision at that time. `None` if the mirror's state must be
    /// refreshed, because a step may have taken effect although no response arrived.
    checked: Option<(Instant, i64)>,
    /// When the last change arrived, or else when the watch started.
    last_change_at: Instant,
    stalls: u32,
}

impl<'a> Replicator<'a> {
    /// Creates a replicator that has not claimed a turn yet.
    pub(super) fn new(
        etcd: &'a EtcdClient,
        sender: ImportStepSender<'a>,
        reporter: &'a dyn Reporter,
        max_request_bytes: usize,
        rounds: KeyScanner,
    ) -> Replicator<'a> {
        Replicator {
            etcd,
            sender,
            reporter,
            max_request_bytes,
            timeout: STEP_TIMEOUT,
            watch_timeout: etcd.timeout(),
            mirror: Mirror::default(),
            revision: 0,
            source_revision: 0,
            rounds,
            last_error: None,
            feed: None,
            checked: None,
            last_change_at: Instant::now(),
            stalls: 0,
        }
    }

    /// Returns the approximate size of one step.
    pub(super) fn step_bytes(&self) -> usize {
        self.max_request_bytes.min(CHUNK_BYTES)
    }

    /// Proposes a step under the current turn number, and stores the mirror's resulting state.
    pub(super) fn send(&mut self, step: MirrorStep) -> Result<(), CopyError> {
        let (time, revision, turn) = (MigrationStatus::now(), self.source_revision, self.mirror.turn);
        let sighting = SourceObservation { time, revision };
        let step = CopyStep::Mirror(Box::new(MirrorChange { turn, sighting, step }));
        let copied = self.sender.send(self.etcd.cluster, step, self.timeout)?;
        self.revision = copied.revision;
        self.mirror = copied.mirror.ok_or(CopyError::Rejected(MirrorRejection::OtherSource))?;
        Ok(())
    }

    /// Proposes a step that ends the current turn, even if another process owns that turn.
    pub(super) fn end_turn(&mut self, step: &MirrorStep) -> Result<(), CopyError> {
        let started_at = Instant::now();
        self.reset_feed();
        loop {
            let call = calls::read_import_info().with_timeout(CHECK_INTERVAL);
            let terms = self.sender.client().send(&call).map_err(CopyError::transient);
            let ended = terms.and_then(|terms| {
                self.mirror = terms.copied.and_then(|copied| copied.mirror).unwrap_or_default();
                self.send(step.clone())
            });
            match ended {
                Err(CopyError::Transient(_) | CopyError::Rejected(MirrorRejection::OtherTurn))
                    if started_at.elapsed() < STEP_RETRY_TIMEOUT => {}
                ended => return ended,
            }
            std::thread::sleep(RETRY_DELAY);
        }
    }

    /// Starts a new turn that this process owns.
    pub(super) fn claim(&mut self, origin: &MirrorOrigin) -> Result<(), CopyError> {
        self.end_turn(&MirrorStep::Claim(origin.clone()))
    }

    /// Runs one iteration of replication. Transient errors are recorded and never returned.
    pub(super) fn tick(&mut self) -> Result<(), CopyError> {
        let ticked = self.check().and_then(|()| {
            if self.is_page_due() {
                self.forward_changes(Duration::ZERO)?;
                self.scan_page()
            } else {
                std::thread::sleep(BATCH_INTERVAL);
                self.forward_changes(Duration::ZERO)
            }
        });
        match self.absorb_error(ticked)? {
            true => self.last_error = None,
            false => std::thread::sleep(RETRY_DELAY),
        }
        Ok(())
    }

    /// Records a recoverable error, and returns whether `result` was a success. Other errors are returned.
    fn absorb_error(&mut self, result: Result<(), CopyError>) -> Result<bool, CopyError> {
        match result {
            Ok(()) => return Ok(true),
            // An earlier step took effect although its response was lost.
            Err(CopyError::Rejected(MirrorRejection::Misplaced)) => {}
            Err(CopyError::Transient(reason)) => {
                let since = self.last_error.take().map_or_else(Instant::now, |(_, since)| since);
                self.last_error = Some((reason, since));
            }
            Err(last_error) => return Err(last_error),
        }
        self.reset_feed();
        Ok(false)
    }

    fn reset_feed(&mut self) {
        (self.feed, self.checked) = (None, None);
    }

    /// Forwards changes from the watch, without scanning, until the mirror has reached `revision`. Returns false if the
    /// deadline passes first.
    pub(super) fn catch_up(&mut self, revision: i64, deadline: Instant) -> Result<bool, CopyError> {
        self.source_revision = self.source_revision.max(revision);
        self.last_change_at = Instant::now();
        while self.checked.is_none() || self.revision < revision || self.mirror.part > 0 {
            if Instant::now() > deadline {
                return Ok(false);
            }
            if self.last_change_at.elapsed() > self.watch_timeout {
                self.switch_watch_member();
            }
            let pumped = if self.checked.is_none() {
                self.report()
            } else {
                self.forward_changes(BATCH_INTERVAL)
            };
            if !self.absorb_error(pumped)? {
                std::thread::sleep(BATCH_INTERVAL);
            }
        }
        Ok(true)
    }

    fn report(&mut self) -> Result<(), CopyError> {
        self.send(MirrorStep::Report)?;
        self.checked = Some((Instant::now(), self.source_revision));
        Ok(())
    }

    /// Runs the periodic checks: refreshes the revisions of the old etcd and the mirror, lifts fences that terminated
    /// processes left behind, and replaces a stalled watch.
    fn check(&mut self) -> Result<(), CopyError> {
        let before = match self.checked {
            Some((time, _)) if time.elapsed() < CHECK_INTERVAL => return Ok(()),
            checked => checked.map_or(0, |(_, revision)| revision),
        };
        self.source_revision = self.etcd.revision()?;
        if self.source_revision < self.revision {
            return Err(CopyError::Rejected(MirrorRejection::Diverged));
        }
        self.report()?;
        self.lift_fences()?;
        if self.revision < before && self.last_change_at.elapsed() > CHECK_INTERVAL.max(self.watch_timeout) {
            self.stalls += 1;
            self.switch_watch_member();
        }
        self.compact()
    }

    /// Lifts the fences of turns that have ended (B11).
    pub(super) fn lift_fences(&self) -> Result<(), CopyError> {
        if self.etcd.disarm(|alarm| self.mirror.is_obsolete_fence(alarm))? {
            self.reporter
                .note("removed the alarms of an unfinished switch from the old etcd");
        }
        Ok(())
    }

    fn switch_watch_member(&mut self) {
        if let Some(feed) = self.feed.take().filter(|feed| feed.member == self.etcd.preferred()) {
            self.etcd.prefer(feed.member + 1);
        }
    }

    /// Forwards the changes that the watch has delivered to the mirror.
    fn forward_changes(&mut self, wait: Duration) -> Result<(), CopyError> {
        if self.feed.is_none() {
            let is_blank = !self.mirror.covers(b"");
            if is_blank || self.source_revision - self.revision > MAX_WATCH_LAG || self.stalls >= MAX_WATCH_STALLS {
                self.skip(self.source_revision)?;
            }
            self.last_change_at = Instant::now();
        }
        let (etcd, start, known) = (self.etcd, self.revision + 1, self.mirror.part);
        let feed = self.feed.get_or_insert_with(|| ChangeFeed::open(etcd, start, known));
        match feed.take(etcd, wait) {
            Ok(versions) => self.send_changes(versions),
            Err(WatchEnd::Compacted) => self.skip_to_present(),
            Err(WatchEnd::Broken(reason)) => {
                self.switch_watch_member();
                Err(CopyError::Transient(reason))
            }
        }
    }

    /// Continues at the old etcd's current revision. The next scan repairs the keys that have changed meanwhile.
    fn skip_to_present(&mut self) -> Result<(), CopyError> {
        self.feed = None;
        self.source_revision = self.etcd.revision()?;
        self.skip(self.source_revision)
    }

    fn skip(&mut self, revision: i64) -> Result<(), CopyError> {
        let after = self.revision;
        self.stalls = 0;
        if revision > after {
            self.send(MirrorStep::Skip { after, revision })?;
        }
        Ok(())
    }

    fn send_changes(&mut self, mut waiting: VecDeque<CopiedVersion>) -> Result<(), CopyError> {
        if self.skip_unstorable(&waiting)? {
            return Ok(());
        }
        self.source_revision = self.source_revision.max(waiting.back().map_or(0, |last| last.revision));
        while let Some(next) = waiting.front().map(|next| next.revision) {
            // etcd's watch may omit revisions.
            self.skip(next - 1)?;
            let versions = take_batch(&mut waiting, self.step_bytes(), |a, b| b.revision <= a.revision + 1);
            let revision = |version: &CopiedVersion| version.revision;
            self.send(MirrorStep::Changes {
                after: self.revision,
                part: self.mirror.part,
                more: waiting.front().map(revision) == versions.last().map(revision),
                versions,
            })?;
            self.last_change_at = Instant::now();
        }
        Ok(())
    }

    /// Checks that the mirror can store `versions`. One that it cannot store is an error only while the key's current
    /// version is such a one, which is what a dry run checks. Otherwise the mirror skips to the present, as after a
    /// compaction, and the result is true: the caller must then drop `versions`.
    pub(super) fn skip_unstorable(&mut self, versions: &VecDeque<CopiedVersion>) -> Result<bool, CopyError> {
        let limit = self.max_request_bytes;
        let Some(unstorable) = versions.iter().find(|version| check_storable(version, limit).is_err()) else {
            return Ok(false);
        };
        let current = self.etcd.read(&RangeRequest {
            key: unstorable.key.clone(),
            ..RangeRequest::default()
        })?;
        for kv in current.into_iter().flat_map(|response| response.kvs) {
            check_storable(&version(kv, true), limit)?;
        }
        self.skip_to_present()?;
        self.reporter.note(&format!(
            "warning: an earlier version of the key {} cannot be stored, so the history before revision {} is not copied",
            quote_key(&unstorable.key),
            self.revision
        ));
        Ok(true)
    }
}

/// Checks that the mirror can store a version. Data that goes through the log has the same size limit as a put.
pub(super) fn check_storable(version: &CopiedVersion, max_request_bytes: usize) -> Result<(), CopyError> {
    if !version.is_possible(i64::MAX) {
        let key = quote_key(&version.key);
        return Err(CopyError::Fatal(format!(
            "the old etcd has impossible revisions or an impossible version for the key {key}: delete it, and put it again"
        )));
    }
    let size = payload(version) + PUT_OVERHEAD_BYTES;
    if size <= max_request_bytes {
        return Ok(());
    }
    Err(CopyError::Fatal(format!(
        "the key {} is too large: it takes {size} bytes, and limits.max_request_bytes of this cluster is {max_request_bytes}. Raise that limit on \
         every node, or shrink or delete the key, and repeat the command",
        quote_key(&version.key)
    )))
}
