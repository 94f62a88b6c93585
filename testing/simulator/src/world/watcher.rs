//! Simulated watchers. Each watches some keys through a random node. If that node fails, the watcher resumes at another
//! one from its next revision.
//!
//! Watchers schedule no events and have their own random stream, so they do not change a run. They act only when a node
//! has applied an entry.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use storage::machine::watch::{
    CloseReason, EventFilter, Mailbox, MailboxDelivery, WatchHub, WatchLimits, WatchMessage, WatchPayload, WatchSpec,
};
use test_common::random::{Random, RandomStream};

use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, watches};
use crate::verification::coverage::{CoveragePoint, RunCounters};
use crate::verification::reference::ReferenceStore;
use crate::world::tables::SimulatedTables;

/// Limits that are so low that watches constantly fall behind.
pub(crate) const WATCH_LIMITS: WatchLimits = WatchLimits {
    stream_watches: 8,
    watches: 64,
    mailbox_bytes: 2500,
    portion_bytes: 1500,
    recent_bytes: 6000,
    pass_bytes: 4000,
    passes: 2,
};

/// The number of key versions that a catch-up scan of the tables reads in one step.
const VERSIONS_PER_STEP: usize = 9;

/// The watched key ranges.
const WATCHED_RANGES: [(&str, &str); 5] = [("\0", "\0"), ("k00", "k02"), ("k00", ""), ("k01", ""), ("k03", "\0")];

/// All watchers of a run.
pub(crate) struct Watchers {
    random: Random,
    all: Vec<Watcher>,
}

struct Watcher {
    request: WatchSpec,
    connection: Option<Connection>,
}

/// A watch at one process.
struct Connection {
    host: NodeIndex,
    boot: u64,
    stream: u64,
    mailbox: Arc<Mailbox>,
}

/// A process that serves watches, together with the reference store against which its events are checked.
pub(crate) struct WatchServer<'t> {
    pub(crate) host: NodeIndex,
    pub(crate) boot: u64,
    pub(crate) hub: &'t mut WatchHub<SimulatedTables>,
    pub(crate) reference: &'t ReferenceStore,
    pub(crate) tally: &'t mut RunCounters,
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
            connection: None,
        };
        Watchers {
            random: Random::new(seed, RandomStream::Watches),
            all: WATCHED_RANGES.iter().map(watcher).collect(),
        }
    }

    /// Lets the watchers act after a process has applied entries. `lives` returns whether a process is still running.
    pub(crate) fn on_applied(
        &mut self,
        mut server: WatchServer<'_>,
        lives: impl Fn(NodeIndex, u64) -> bool,
    ) -> CheckResult {
        for watcher in &mut self.all {
            if watcher.connection.as_ref().is_some_and(|at| !lives(at.host, at.boot)) {
                server.tally.coverage.hit(CoveragePoint::WatchResumed);
                watcher.connection = None;
            }
            if watcher.connection.is_none() && self.random.chance(300) {
                if self.random.chance(50) {
                    let now = server.reference.revision().0;
                    watcher.request.start = watcher.request.start.max(now + self.random.between(1, 3) as i64);
                }
                watcher.connect(&mut server);
            }
        }
        for _ in 0..self.random.index(5) {
            match self.random.index(4) {
                0 | 1 => server.hub.process_changes().expect("tables in memory do not fail"),
                2 => _ = server.hub.catch_up().expect("tables in memory do not fail"),
                _ => server.step_pass(),
            }
        }
        for watcher in &mut self.all {
            let letters = self.random.index(4);
            for _ in 0..letters {
                if !watcher.receive(&mut server)? {
                    break;
                }
            }
            let here = watcher
                .connection
                .as_ref()
                .is_some_and(|at| (at.host, at.boot) == (server.host, server.boot));
            if here && self.random.chance(15) {
                watcher.disconnect(&mut server);
            }
            if let Some(at) = watcher.connection.as_ref().filter(|_| here && self.random.chance(30)) {
                server.hub.request_progress(at.stream);
            }
        }
        Ok(())
    }

    /// Makes this process deliver all remaining events to every watcher, at the end of a run.
    pub(crate) fn finish(&mut self, mut server: WatchServer<'_>) -> CheckResult {
        server.hub.close_streams(CloseReason::Stopping);
        self.all.iter_mut().for_each(|watcher| watcher.connection = None);
        let mut busy = true;
        while busy {
            server.hub.process_changes().expect("tables in memory do not fail");
            busy = server.hub.catch_up().expect("tables in memory do not fail");
            server.step_pass();
            for watcher in &mut self.all {
                if watcher.connection.is_none() {
                    watcher.connect(&mut server);
                    busy = true;
                }
                while watcher.receive(&mut server)? {
                    busy = true;
                }
            }
            busy |= server.hub.counts().behind > 0;
        }
        for watcher in &mut self.all {
            watches::on_end(server.host, &watcher.request, server.reference)?;
            watcher.disconnect(&mut server);
        }
        Ok(())
    }
}

impl WatchServer<'_> {
    /// Runs one step of a scan of the tables, through which lagging watches catch up.
    fn step_pass(&mut self) {
        if let Some(mut pass) = self.hub.next_scan() {
            pass.step(VERSIONS_PER_STEP).expect("tables in memory do not fail");
            self.hub.return_scan(pass);
        }
    }
}

impl Watcher {
    fn connect(&mut self, server: &mut WatchServer<'_>) {
        let (stream, mailbox) = server.hub.open(false);
        server.hub.watch(stream, self.request.clone());
        self.connection = Some(Connection {
            host: server.host,
            boot: server.boot,
            stream,
            mailbox,
        });
    }

    fn disconnect(&mut self, server: &mut WatchServer<'_>) {
        if let Some(connection) = self.connection.take() {
            server.hub.close(connection.stream);
        }
    }

    /// Receives one response from this process. Returns whether there was one.
    fn receive(&mut self, server: &mut WatchServer<'_>) -> Result<bool, crate::verification::checker::Violation> {
        let here = |connection: &&Connection| (connection.host, connection.boot) == (server.host, server.boot);
        let Some(connection) = self.connection.as_ref().filter(here) else {
            return Ok(false);
        };
        let Poll::Ready(Ok(MailboxDelivery { letter, room })) =
            connection.mailbox.poll(&mut Context::from_waker(Waker::noop()))
        else {
            return Ok(false);
        };
        if room {
            server.tally.coverage.hit(CoveragePoint::WatchSlow);
            server.hub.on_mailbox_space(connection.stream);
        }
        self.check(&letter, server)?;
        Ok(true)
    }

    fn check(&mut self, letter: &WatchMessage, server: &mut WatchServer<'_>) -> CheckResult {
        match &letter.told {
            WatchPayload::Events { events, .. } => {
                watches::on_events(server.host, &self.request, events, server.reference)?;
                self.request.start = events.list.last().map_or(0, |event| event.revision()) + 1;
            }
            WatchPayload::Progress(_) => {
                watches::on_progress(server.host, &self.request, letter.revision, server.reference)?;
                self.request.start = self.request.start.max(letter.revision + 1);
            }
            // A real client would read the current state here, and watch from that revision.
            WatchPayload::Compacted { revision, .. } => {
                watches::on_compacted(server.host, &self.request, *revision, server.reference)?;
                server.tally.coverage.hit(CoveragePoint::WatchCompacted);
                self.request.start = *revision;
                self.disconnect(server);
            }
            _ => {}
        }
        Ok(())
    }
}
