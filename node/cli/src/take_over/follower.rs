//! Keeps a mirror up to date with the old etcd. Only the command that holds the mirror's current turn may write to it.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail};
use archive::quote_key;
use status::MigrationStatus;
use storage::machine::{CopiedVersion, CopyStep, Mirror, MirrorChange, MirrorStep, MirrorRejection, MirrorOrigin, SourceObservation};
use storage::snapshot::PIECE_BYTES;

use super::etcd::Etcd;
use super::feed::{End, Feed, payload, portion};
use super::rounds::Rounds;
use crate::copy::{ANSWER, PATIENCE, PAUSE, Sender, Trouble, terms};

/// How often the old etcd's revision and alarms are checked. Each check is reported to the mirror.
pub(super) const CHECK: Duration = Duration::from_secs(3);

/// How often buffered changes are sent, unless a switch is waiting for them.
const GATHER: Duration = Duration::from_millis(50);

/// The largest lag, in revisions, that a watch catches up. Beyond it, a watch costs the old etcd more memory than a
/// scan.
const FAR_BEHIND: i64 = 100_000;

/// After this many consecutive watches have failed to deliver a revision, the revision counts as lost.
const STALLS: u32 = 3;

/// The size of a put beyond its key and value, as counted for `limits.max_request_bytes`.
const PUT: usize = 16;

pub(super) struct Follower<'a> {
    pub(super) etcd: &'a Etcd,
    pub(super) sender: Sender<'a>,
    /// The cluster's `limits.max_request_bytes`.
    pub(super) largest: usize,
    /// Timeout for each step at each node.
    pub(super) timeout: Duration,
    /// How long a watch may be silent while a switch is waiting for its changes.
    pub(super) silence: Duration,
    /// The mirror's state after the last step that got a response.
    pub(super) mirror: Mirror,
    pub(super) revision: i64,
    /// The old etcd's newest known revision.
    pub(super) seen: i64,
    pub(super) rounds: Rounds,
    /// The error that currently blocks replication, and when it began.
    pub(super) trouble: Option<(String, Instant)>,
    feed: Option<Feed>,
    /// The time of the last check, and the old etcd's revision at that time. `None` if a step may have taken effect
    /// without a response.
    checked: Option<(Instant, i64)>,
    /// When the last change arrived, or else when the watch started.
    fed: Instant,
    stalls: u32,
}

impl<'a> Follower<'a> {
    /// Creates a replicator that does not hold a turn yet.
    pub(super) fn new(etcd: &'a Etcd, sender: Sender<'a>, largest: usize, rounds: Rounds) -> Follower<'a> {
        Follower {
            etcd,
            sender,
            largest,
            timeout: ANSWER,
            silence: etcd.timeout(),
            mirror: Mirror::default(),
            revision: 0,
            seen: 0,
            rounds,
            trouble: None,
            feed: None,
            checked: None,
            fed: Instant::now(),
            stalls: 0,
        }
    }

    /// Returns the approximate size of one step.
    pub(super) fn step_bytes(&self) -> usize {
        self.largest.min(PIECE_BYTES)
    }

    /// Proposes a step in this turn.
    pub(super) fn send(&mut self, step: MirrorStep) -> Result<(), Trouble> {
        let (time, revision, turn) = (MigrationStatus::now(), self.seen, self.mirror.turn);
        let sighting = SourceObservation { time, revision };
        let step = CopyStep::Mirror(Box::new(MirrorChange { turn, sighting, step }));
        let copied = self.sender.send(self.etcd.cluster, step, self.timeout)?;
        self.revision = copied.revision;
        self.mirror = copied.mirror.ok_or(Trouble::Refused(MirrorRejection::OtherSource))?;
        Ok(())
    }

    /// Proposes a step that ends the current turn, whichever command holds it.
    pub(super) fn end_turn(&mut self, step: &MirrorStep) -> Result<(), Trouble> {
        let started_at = Instant::now();
        self.forget();
        loop {
            let terms = terms(&self.sender.endpoints, CHECK).map_err(Trouble::transient);
            let ended = terms.and_then(|terms| {
                self.mirror = terms.copied.and_then(|copied| copied.mirror).unwrap_or_default();
                self.send(step.clone())
            });
            match ended {
                Err(Trouble::Passing(_) | Trouble::Refused(MirrorRejection::OtherTurn))
                    if started_at.elapsed() < PATIENCE => {}
                ended => return ended,
            }
            std::thread::sleep(PAUSE);
        }
    }

    /// Starts a new turn that this command holds.
    pub(super) fn claim(&mut self, origin: &MirrorOrigin) -> Result<(), Trouble> {
        self.end_turn(&MirrorStep::Claim(origin.clone()))
    }

    /// Runs one iteration of replication. Transient errors are recorded and never returned.
    pub(super) fn tick(&mut self) -> Result<(), Trouble> {
        let ticked = self.check().and_then(|()| {
            if self.is_page_due() {
                self.pump(Duration::ZERO)?;
                self.page()
            } else {
                std::thread::sleep(GATHER);
                self.pump(Duration::ZERO)
            }
        });
        match self.bear(ticked)? {
            true => self.trouble = None,
            false => std::thread::sleep(PAUSE),
        }
        Ok(())
    }

    /// Records a recoverable error, and returns whether `result` was a success. Other errors are returned.
    fn bear(&mut self, result: Result<(), Trouble>) -> Result<bool, Trouble> {
        match result {
            Ok(()) => return Ok(true),
            // An earlier step took effect although its response was lost.
            Err(Trouble::Refused(MirrorRejection::Misplaced)) => {}
            Err(Trouble::Passing(reason)) => {
                let since = self.trouble.take().map_or_else(Instant::now, |(_, since)| since);
                self.trouble = Some((reason, since));
            }
            Err(trouble) => return Err(trouble),
        }
        self.forget();
        Ok(false)
    }

    fn forget(&mut self) {
        (self.feed, self.checked) = (None, None);
    }

    /// Sends only changes until the mirror has reached `revision`. Returns false if the deadline passes first.
    pub(super) fn catch_up(&mut self, revision: i64, deadline: Instant) -> Result<bool, Trouble> {
        self.seen = self.seen.max(revision);
        self.fed = Instant::now();
        while self.checked.is_none() || self.revision < revision || self.mirror.part > 0 {
            if Instant::now() > deadline {
                return Ok(false);
            }
            if self.fed.elapsed() > self.silence {
                self.watch_elsewhere();
            }
            let pumped = if self.checked.is_none() {
                self.report()
            } else {
                self.pump(GATHER)
            };
            if !self.bear(pumped)? {
                std::thread::sleep(GATHER);
            }
        }
        Ok(true)
    }

    fn report(&mut self) -> Result<(), Trouble> {
        self.send(MirrorStep::Report)?;
        self.checked = Some((Instant::now(), self.seen));
        Ok(())
    }

    /// Periodically refreshes both revisions, lifts the fences that dead commands left behind, and replaces a stalled
    /// watch.
    fn check(&mut self) -> Result<(), Trouble> {
        let before = match self.checked {
            Some((time, _)) if time.elapsed() < CHECK => return Ok(()),
            checked => checked.map_or(0, |(_, revision)| revision),
        };
        self.seen = self.etcd.revision()?;
        if self.seen < self.revision {
            return Err(Trouble::Refused(MirrorRejection::Diverged));
        }
        self.report()?;
        self.lift_fences()?;
        if self.revision < before && self.fed.elapsed() > CHECK.max(self.silence) {
            self.stalls += 1;
            self.watch_elsewhere();
        }
        self.compact()
    }

    /// Lifts the fences of turns that have ended (B11).
    pub(super) fn lift_fences(&self) -> Result<(), Trouble> {
        if self.etcd.disarm(|alarm| self.mirror.is_obsolete_fence(alarm))? {
            eprintln!("removed the fence of an unfinished switch from the old etcd");
        }
        Ok(())
    }

    fn watch_elsewhere(&mut self) {
        if let Some(feed) = self.feed.take().filter(|feed| feed.member == self.etcd.preferred()) {
            self.etcd.prefer(feed.member + 1);
        }
    }

    /// Sends the changes that have arrived.
    fn pump(&mut self, wait: Duration) -> Result<(), Trouble> {
        if self.feed.is_none() {
            let is_blank = !self.mirror.covers(b"");
            if is_blank || self.seen - self.revision > FAR_BEHIND || self.stalls >= STALLS {
                self.skip(self.seen)?;
            }
            self.fed = Instant::now();
        }
        let (etcd, start, known) = (self.etcd, self.revision + 1, self.mirror.part);
        let feed = self.feed.get_or_insert_with(|| Feed::open(etcd, start, known));
        match feed.take(etcd, wait) {
            Ok(versions) => self.send_changes(versions),
            Err(End::Compacted) => {
                self.feed = None;
                self.seen = etcd.revision()?;
                self.skip(self.seen)
            }
            Err(End::Broken(reason)) => {
                self.watch_elsewhere();
                Err(Trouble::Passing(reason))
            }
        }
    }

    fn skip(&mut self, revision: i64) -> Result<(), Trouble> {
        let after = self.revision;
        self.stalls = 0;
        if revision > after {
            self.send(MirrorStep::Skip { after, revision })?;
        }
        Ok(())
    }

    fn send_changes(&mut self, mut waiting: VecDeque<CopiedVersion>) -> Result<(), Trouble> {
        waiting.iter().try_for_each(|version| self.admit(version))?;
        self.seen = self.seen.max(waiting.back().map_or(0, |last| last.revision));
        while let Some(next) = waiting.front().map(|next| next.revision) {
            // etcd's watch may omit revisions.
            self.skip(next - 1)?;
            let versions = portion(&mut waiting, self.step_bytes(), |a, b| b.revision <= a.revision + 1);
            let revision = |version: &CopiedVersion| version.revision;
            self.send(MirrorStep::Changes {
                after: self.revision,
                part: self.mirror.part,
                more: waiting.front().map(revision) == versions.last().map(revision),
                versions,
            })?;
            self.fed = Instant::now();
        }
        Ok(())
    }

    pub(super) fn admit(&self, version: &CopiedVersion) -> Result<(), Trouble> {
        fits(version, self.largest).map_err(Trouble::fatal)
    }
}

/// Checks that the mirror can store a version. Data that goes through the log has the same size limit as a put.
pub(super) fn fits(version: &CopiedVersion, largest: usize) -> Result<()> {
    if !version.is_possible(i64::MAX) {
        let key = quote_key(&version.key);
        bail!(
            "the old etcd has impossible revisions or an impossible version for the key {key}: delete it, and put it again"
        );
    }
    let size = payload(version) + PUT;
    if size <= largest {
        return Ok(());
    }
    Err(anyhow!(
        "the key {} is too large: it takes {size} bytes, and limits.max_request_bytes of this cluster is {largest}. Raise that limit on \
         every node, and repeat the command",
        quote_key(&version.key)
    ))
}
