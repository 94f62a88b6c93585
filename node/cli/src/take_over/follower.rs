//! Keeps a mirror at the old etcd's revision, in one turn.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use archive::shown;
use status::TakeOver;
use storage::machine::{CopiedVersion, CopyStep, Mirror, MirrorChange, MirrorStep, Objection, Origin, Sighting};
use storage::snapshot::PIECE_BYTES;

use super::etcd::Etcd;
use super::feed::{End, Feed, payload, portion};
use super::rounds::Rounds;
use crate::copy::{ANSWER, PATIENCE, PAUSE, Sender, Trouble, terms};

/// Interval of the looks at the old etcd's revision and alarms. Each is reported to the mirror.
pub(super) const CHECK: Duration = Duration::from_secs(3);

/// Interval in which changes are sent, unless somebody waits for them.
const GATHER: Duration = Duration::from_millis(50);

/// A watch from further back costs the old etcd much memory, and a round less.
const FAR_BEHIND: i64 = 100_000;

/// The number of watches in a row that may fail to bring a revision, before it counts as lost.
const STALLS: u32 = 3;

/// Bytes that a put has besides its key and value, for `limits.max_request_bytes`.
const PUT: usize = 16;

pub(super) struct Follower<'a> {
    pub(super) etcd: &'a Etcd,
    pub(super) sender: Sender<'a>,
    /// The cluster's `limits.max_request_bytes`.
    pub(super) largest: usize,
    /// Timeout for each step at each node.
    pub(super) timeout: Duration,
    /// For how long a watch may be silent while somebody waits for its changes.
    pub(super) silence: Duration,
    /// The mirror after the last step with an answer.
    pub(super) mirror: Mirror,
    pub(super) revision: i64,
    /// The old etcd's newest known revision.
    pub(super) seen: i64,
    pub(super) rounds: Rounds,
    /// What keeps it from following, and since when.
    pub(super) trouble: Option<(String, Instant)>,
    feed: Option<Feed>,
    /// The time of the last check, and the old etcd's revision then; `None` if a step may have taken effect unseen.
    checked: Option<(Instant, i64)>,
    /// When the last change arrived, or the watch began.
    fed: Instant,
    stalls: u32,
}

impl<'a> Follower<'a> {
    /// It has no turn yet.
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

    /// Approximate size of a step.
    pub(super) fn step_bytes(&self) -> usize {
        self.largest.min(PIECE_BYTES)
    }

    /// Proposes a step in this turn.
    pub(super) fn send(&mut self, step: MirrorStep) -> Result<(), Trouble> {
        let (time, revision, turn) = (TakeOver::now(), self.seen, self.mirror.turn);
        let sighting = Sighting { time, revision };
        let step = CopyStep::Mirror(Box::new(MirrorChange { turn, sighting, step }));
        let copied = self.sender.send(self.etcd.cluster, step, self.timeout)?;
        self.revision = copied.revision;
        self.mirror = copied.mirror.ok_or(Trouble::Refused(Objection::OtherSource))?;
        Ok(())
    }

    /// Proposes a step that ends the present turn, whoever has it.
    pub(super) fn end_turn(&mut self, step: &MirrorStep) -> Result<(), Trouble> {
        let begun = Instant::now();
        self.forget();
        loop {
            let terms = terms(&self.sender.endpoints, CHECK).map_err(Trouble::Passing);
            let ended = terms.and_then(|terms| {
                self.mirror = terms.copied.and_then(|copied| copied.mirror).unwrap_or_default();
                self.send(step.clone())
            });
            match ended {
                Err(Trouble::Passing(_) | Trouble::Refused(Objection::OtherTurn)) if begun.elapsed() < PATIENCE => {}
                ended => return ended,
            }
            std::thread::sleep(PAUSE);
        }
    }

    /// Begins a turn of its own.
    pub(super) fn claim(&mut self, origin: &Origin) -> Result<(), Trouble> {
        self.end_turn(&MirrorStep::Claim(origin.clone()))
    }

    /// Follows for a moment. The error is never a passing one.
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

    /// Notes a trouble after which it can go on; returns whether there was none.
    fn bear(&mut self, result: Result<(), Trouble>) -> Result<bool, Trouble> {
        match result {
            Ok(()) => return Ok(true),
            // A step whose answer was lost has taken effect.
            Err(Trouble::Refused(Objection::Misplaced)) => {}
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

    /// Sends changes and nothing else, until the mirror has this revision; returns false if it is too late.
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

    /// From time to time: learns both revisions, removes the fences of commands that have died, and replaces a watch that hangs.
    fn check(&mut self) -> Result<(), Trouble> {
        let before = match self.checked {
            Some((time, _)) if time.elapsed() < CHECK => return Ok(()),
            checked => checked.map_or(0, |(_, revision)| revision),
        };
        self.seen = self.etcd.revision()?;
        if self.seen < self.revision {
            return Err(Trouble::Refused(Objection::Diverged));
        }
        self.report()?;
        self.lift_fences()?;
        if self.revision < before && self.fed.elapsed() > CHECK.max(self.silence) {
            self.stalls += 1;
            self.watch_elsewhere();
        }
        self.compact()
    }

    /// B11.
    pub(super) fn lift_fences(&self) -> Result<(), Trouble> {
        if self.etcd.disarm(|alarm| self.mirror.has_outlived(alarm))? {
            eprintln!("the fence of an unfinished switch is removed from the old etcd");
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
            // etcd's watch may lose revisions.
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
        fits(version, self.largest).map_err(Trouble::Final)
    }
}

/// Checks that the mirror can take a version. What goes through the log has the limit of a put.
pub(super) fn fits(version: &CopiedVersion, largest: usize) -> Result<(), String> {
    if !version.is_possible(i64::MAX) {
        let key = shown(&version.key);
        return Err(format!(
            "the old etcd has impossible revisions or an impossible version for the key {key}: delete it, and put it again"
        ));
    }
    let size = payload(version) + PUT;
    if size <= largest {
        return Ok(());
    }
    Err(format!(
        "the key {} is too large: it takes {size} bytes, and limits.max_request_bytes of this cluster is {largest}. Raise that limit on \
         every node, and repeat the command",
        shown(&version.key)
    ))
}
