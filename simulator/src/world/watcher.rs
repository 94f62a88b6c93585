//! Simulated watchers. Each watches some keys through a random node. If that node fails, the watcher resumes at another
//! one from its next revision.
//!
//! Watchers schedule no events and have their own random stream, so they do not change a run. They act only when a node
//! has applied an entry.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use storage::machine::watch::{WatchLimits, CloseReason, MailboxDelivery, WatchHub, WatchMessage, Mailbox, WatchSpec, WatchPayload, EventFilter};

use crate::judge::checker::{Verdict, watches};
use crate::judge::coverage::{CoveragePoint, Tally};
use crate::judge::reference::Reference;
use crate::node_index::NodeIndex;
use crate::random::{Concern, Random};
use crate::world::tables::DiskTables;

/// Limits that are so low that watches constantly fall behind.
pub(crate) const BOUNDS: WatchLimits = WatchLimits {
    stream_watches: 8,
    watches: 64,
    mailbox_bytes: 2500,
    portion_bytes: 1500,
    recent_bytes: 6000,
    pass_bytes: 4000,
    passes: 2,
};

/// The number of versions that a pass over the tables reads in one step.
const STRIDE: usize = 9;

/// The watched key ranges.
const TOPICS: [(&str, &str); 5] = [("\0", "\0"), ("k00", "k02"), ("k00", ""), ("k01", ""), ("k03", "\0")];

/// All watchers of a run.
pub(crate) struct Watchers {
    random: Random,
    all: Vec<Watcher>,
}

struct Watcher {
    request: WatchSpec,
    at: Option<Connection>,
}

/// A watch at one process.
struct Connection {
    host: NodeIndex,
    boot: u64,
    stream: u64,
    mailbox: Arc<Mailbox>,
}

/// The process that serves watches, with the data needed to check its events.
pub(crate) struct Teller<'t> {
    pub(crate) host: NodeIndex,
    pub(crate) boot: u64,
    pub(crate) hub: &'t mut WatchHub<DiskTables>,
    pub(crate) reference: &'t Reference,
    pub(crate) tally: &'t mut Tally,
}

impl Watchers {
    pub(crate) fn new(seed: u64) -> Watchers {
        let watcher = |(key, range_end): &(&'static str, &'static str)| Watcher {
            request: WatchSpec {
                key: Bytes::from_static(key.as_bytes()),
                range_end: Bytes::from_static(range_end.as_bytes()),
                start: 1,
                watch: 0,
                wants: EventFilter {
                    previous: range_end.is_empty(),
                    ..EventFilter::CHANGES
                },
                progress: false,
                fragment: false,
            },
            at: None,
        };
        Watchers {
            random: Random::new(seed, Concern::Watches),
            all: TOPICS.iter().map(watcher).collect(),
        }
    }

    /// Lets the watchers act after a process has applied entries. `lives` returns whether a process is still running.
    pub(crate) fn on_applied(&mut self, mut teller: Teller<'_>, lives: impl Fn(NodeIndex, u64) -> bool) -> Verdict {
        for watcher in &mut self.all {
            if watcher.at.as_ref().is_some_and(|at| !lives(at.host, at.boot)) {
                teller.tally.coverage.hit(CoveragePoint::WatchResumed);
                watcher.at = None;
            }
            if watcher.at.is_none() && self.random.chance(300) {
                if self.random.chance(50) {
                    let now = teller.reference.revision().0;
                    watcher.request.start = watcher.request.start.max(now + self.random.between(1, 3) as i64);
                }
                watcher.come(&mut teller);
            }
        }
        for _ in 0..self.random.index(5) {
            match self.random.index(4) {
                0 | 1 => teller.hub.process_changes().expect("tables in memory do not fail"),
                2 => _ = teller.hub.catch_up().expect("tables in memory do not fail"),
                _ => teller.read(),
            }
        }
        for watcher in &mut self.all {
            let letters = self.random.index(4);
            for _ in 0..letters {
                if !watcher.take(&mut teller)? {
                    break;
                }
            }
            let here = watcher
                .at
                .as_ref()
                .is_some_and(|at| (at.host, at.boot) == (teller.host, teller.boot));
            if here && self.random.chance(15) {
                watcher.leave(&mut teller);
            }
            if let Some(at) = watcher.at.as_ref().filter(|_| here && self.random.chance(30)) {
                teller.hub.request_progress(at.stream);
            }
        }
        Ok(())
    }

    /// Makes this process deliver all remaining events to every watcher, at the end of a run.
    pub(crate) fn finish(&mut self, mut teller: Teller<'_>) -> Verdict {
        teller.hub.close_streams(CloseReason::Stopping);
        self.all.iter_mut().for_each(|watcher| watcher.at = None);
        let mut busy = true;
        while busy {
            teller.hub.process_changes().expect("tables in memory do not fail");
            busy = teller.hub.catch_up().expect("tables in memory do not fail");
            teller.read();
            for watcher in &mut self.all {
                if watcher.at.is_none() {
                    watcher.come(&mut teller);
                    busy = true;
                }
                while watcher.take(&mut teller)? {
                    busy = true;
                }
            }
            busy |= teller.hub.counts().behind > 0;
        }
        for watcher in &mut self.all {
            watches::on_end(teller.host, &watcher.request, teller.reference)?;
            watcher.leave(&mut teller);
        }
        Ok(())
    }
}

impl Teller<'_> {
    /// Runs one step of a pass over the tables.
    fn read(&mut self) {
        if let Some(mut pass) = self.hub.next_scan() {
            pass.step(STRIDE).expect("tables in memory do not fail");
            self.hub.return_scan(pass);
        }
    }
}

impl Watcher {
    fn come(&mut self, teller: &mut Teller<'_>) {
        let (stream, mailbox) = teller.hub.open(false);
        teller.hub.watch(stream, self.request.clone());
        self.at = Some(Connection {
            host: teller.host,
            boot: teller.boot,
            stream,
            mailbox,
        });
    }

    fn leave(&mut self, teller: &mut Teller<'_>) {
        if let Some(at) = self.at.take() {
            teller.hub.close(at.stream);
        }
    }

    /// Receives one response from this process. Returns whether there was one.
    fn take(&mut self, teller: &mut Teller<'_>) -> Result<bool, crate::judge::checker::Violation> {
        let here = |at: &&Connection| (at.host, at.boot) == (teller.host, teller.boot);
        let Some(at) = self.at.as_ref().filter(here) else {
            return Ok(false);
        };
        let Poll::Ready(Ok(MailboxDelivery { letter, room })) = at.mailbox.poll(&mut Context::from_waker(Waker::noop()))
        else {
            return Ok(false);
        };
        if room {
            teller.tally.coverage.hit(CoveragePoint::WatchSlow);
            teller.hub.on_mailbox_space(at.stream);
        }
        self.judge(&letter, teller)?;
        Ok(true)
    }

    fn judge(&mut self, letter: &WatchMessage, teller: &mut Teller<'_>) -> Verdict {
        match &letter.told {
            WatchPayload::Events { events, .. } => {
                watches::on_events(teller.host, &self.request, events, teller.reference)?;
                self.request.start = events.list.last().map_or(0, |event| event.revision()) + 1;
            }
            WatchPayload::Progress(_) => {
                watches::on_progress(teller.host, &self.request, letter.revision, teller.reference)?;
                self.request.start = self.request.start.max(letter.revision + 1);
            }
            // A real client would read the current state here, and watch from that revision.
            WatchPayload::Compacted { revision, .. } => {
                watches::on_compacted(teller.host, &self.request, *revision, teller.reference)?;
                teller.tally.coverage.hit(CoveragePoint::WatchCompacted);
                self.request.start = *revision;
                self.leave(teller);
            }
            _ => {}
        }
        Ok(())
    }
}
