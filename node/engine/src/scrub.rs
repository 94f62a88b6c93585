//! The scrub: slowly and continuously reads all data on disk, to find damage while other nodes still have the data.
//!
//! One thread reads the journal's entries and then the state's rows, bypassing the caches, at a low rate and with a
//! pause between passes. Every checksum is verified. The node's reaction depends on the kind of damage:
//!
//! * **The journal is damaged**: the node stops, and no later start opens the journal, because a start might not notice
//!   the damaged block. Promises may be lost, so the node must not vote (A6). This also applies to slots that all
//!   members have applied and nobody will read again: RocksDB's next compaction would fail at the same block and stop
//!   all writes. It is better to stop now, with an explanation.
//! * **The state is damaged**: it is marked as unusable, and the node stops. At the next start the node moves the state
//!   aside and fetches a snapshot. Promises and votes are in the journal, so the node continues to vote. A node without
//!   peers keeps its state.
//! * **A row has invalid content but a correct checksum**: this is only logged and counted. All nodes would have the
//!   same row, and if all of them discarded their states, no node could serve a snapshot.

use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use base::clock::unix_time;
use base::worker::Worker;
use paxos::Slot;
use settings::ScrubSettings;
use status::ScrubStatus;
use storage::journal::{Journal, LoadError};
use storage::tables::TablesError;
use tracing::{error, info};

use crate::current_state::StateHandle;
use crate::guard::{JournalErrorHandler, StateErrorHandler};
use crate::metrics::ScrubMetrics;

/// The number of bytes read in one step, after which the thread waits for the rate limit.
const STEP_BYTES: u64 = 256 << 10;

/// The delay before the first pass, because a starting node has more urgent reads.
const STARTUP_DELAY: Duration = Duration::from_secs(60);

/// While the state is being replaced, how often the scrub checks whether the new state is open.
const STATE_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Everything that the scrub reads from and reports to.
pub struct ScrubContext {
    /// The journal.
    pub journal: Arc<Journal>,
    /// The state.
    pub state: Arc<StateHandle>,
    /// Handles a damaged journal.
    pub journal_guard: JournalErrorHandler,
    /// Handles a damaged state.
    pub guard: StateErrorHandler,
    /// The rate limit and the pause between passes.
    pub settings: ScrubSettings,
    /// The counters.
    pub metrics: ScrubMetrics,
    /// The progress, for the status.
    pub progress: Arc<ScrubProgress>,
}

/// The scrub's progress, shared between its thread and the status publisher.
#[derive(Default)]
pub struct ScrubProgress(Mutex<ScrubStatus>);

impl ScrubProgress {
    /// Returns the current progress.
    #[must_use]
    pub fn get(&self) -> ScrubStatus {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn change(&self, change: impl FnOnce(&mut ScrubStatus)) {
        change(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner));
    }
}

/// The handle of the scrub thread, if the scrub is enabled. Dropping it stops the thread after the current step.
pub struct ScrubHandle {
    _worker: Option<Worker>,
}

/// The reason why a pass ended early.
enum PassError {
    /// The node is stopping.
    Stopped,
    /// The journal is damaged.
    Journal(String),
    /// The journal cannot be read, but may be undamaged.
    Unreadable(String),
    /// The state is damaged, or cannot be read.
    State(TablesError),
}

impl ScrubHandle {
    /// Starts the scrub thread, unless the scrub is disabled.
    pub fn start(parts: ScrubContext) -> std::io::Result<ScrubHandle> {
        let worker = match parts.settings.rate_limit {
            None => None,
            Some(_) => Some(Worker::start("scrub", move |stopped| {
                ScrubThread { parts, stopped }.run()
            })?),
        };
        Ok(ScrubHandle { _worker: worker })
    }
}

struct ScrubThread<'s> {
    parts: ScrubContext,
    stopped: &'s Receiver<()>,
}

impl ScrubThread<'_> {
    fn run(self) {
        let mut rest = STARTUP_DELAY.min(self.parts.settings.pause);
        loop {
            if self.wait(rest).is_err() {
                return;
            }
            let begun = Instant::now();
            match self.pass() {
                Ok(bytes) => {
                    self.completed();
                    info!(
                        bytes,
                        seconds = begun.elapsed().as_secs(),
                        "scrub pass complete, no damage found"
                    );
                }
                Err(PassError::Stopped) => return,
                Err(pass_error) => return self.report_failure(pass_error),
            }
            rest = self.parts.settings.pause;
        }
    }

    fn wait(&self, time: Duration) -> Result<(), PassError> {
        match self.stopped.recv_timeout(time) {
            Err(RecvTimeoutError::Timeout) => Ok(()),
            _ => Err(PassError::Stopped),
        }
    }

    fn pass(&self) -> Result<u64, PassError> {
        Ok(self.pass_journal()? + self.pass_state()?)
    }

    /// Counts read bytes, and waits until the rate allows more.
    fn throttle(&self, store: &'static str, bytes: u64) -> Result<(), PassError> {
        self.parts.metrics.bytes.with_label_values(&[store]).inc_by(bytes);
        self.parts.progress.change(|status| status.bytes += bytes);
        let (now, limit) = (Instant::now(), self.parts.settings.rate_limit.as_ref());
        let turn = limit.map_or(now, |limit| limit.reserve(bytes, now));
        self.wait(turn - now)
    }

    /// Verifies the journal up to the applied slot. Later slots are still in memory.
    fn pass_journal(&self) -> Result<u64, PassError> {
        let journal = &self.parts.journal;
        let trimmed = || {
            journal
                .trimmed()
                .map_err(|error| PassError::Unreadable(error.to_string()))
        };
        let end = self.parts.state.applied();
        let mut next = trimmed()?.next();
        let mut sum = 0;
        while next <= end {
            match journal.load(next, end, STEP_BYTES as usize) {
                Ok(values) => {
                    let bytes = values.iter().map(|value| value.size() as u64).sum::<u64>();
                    next = Slot(next.0 + values.len() as u64);
                    sum += bytes;
                    // Count at least one byte per slot, so that empty slots are rate-limited too.
                    self.throttle("journal", bytes.max(values.len() as u64))?;
                }
                // The slot may have been trimmed in the meantime.
                Err(LoadError::Missing { slot }) => match trimmed()?.next() {
                    begin if begin > next => next = begin,
                    _ => return Err(PassError::Journal(format!("slot {slot} is missing from the journal"))),
                },
                Err(error @ LoadError::Damaged { .. }) => return Err(PassError::Journal(error.to_string())),
                Err(error @ LoadError::Engine(_)) => return Err(PassError::Unreadable(error.to_string())),
            }
        }
        Ok(sum)
    }

    fn pass_state(&self) -> Result<u64, PassError> {
        let state = &self.parts.state;
        let (mut from, mut sum, mut count) = (Vec::new(), 0, 0);
        loop {
            if std::mem::replace(&mut count, state.generation()) != count {
                // The state was replaced, so start again from its first row.
                from.clear();
            }
            let Some(stretch) = state.examine(&from, STEP_BYTES).map_err(PassError::State)? else {
                self.wait(STATE_POLL_INTERVAL)?;
                continue;
            };
            if let Some(fault) = stretch.fault {
                error!(fault, "scrub found invalid rows in the state, leaving them in place");
                self.fault("state");
            }
            sum += stretch.bytes;
            self.throttle("state", stretch.bytes)?;
            match stretch.next {
                Some(next) => from = next,
                None => return Ok(sum),
            }
        }
    }

    fn fault(&self, store: &'static str) {
        self.parts.metrics.faults.with_label_values(&[store]).inc();
        self.parts.progress.change(|status| status.faults += 1);
    }

    fn completed(&self) {
        let now = unix_time().as_secs();
        self.parts.metrics.last_pass.set(i64::try_from(now).unwrap_or(i64::MAX));
        self.parts.progress.change(|status| {
            status.passes += 1;
            status.last_pass_unix_seconds = now;
        });
    }

    fn report_failure(&self, pass_error: PassError) {
        let who = "scrub";
        match pass_error {
            PassError::Stopped => {}
            PassError::Journal(what) => {
                self.fault("journal");
                self.parts.journal_guard.report_damaged(who, &what);
            }
            PassError::Unreadable(what) => self.parts.journal_guard.report_unreadable(who, &what),
            PassError::State(error) => {
                if matches!(error, TablesError::Damaged { .. }) {
                    self.fault("state");
                }
                self.parts.guard.report(who, &error);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::mpsc::sync_channel;

    use base::rate_limit::RateLimit;
    use paxos::{Batch, ClusterId, Command as Logged, CommandId, Entry, Record, Value, Write, WriteId};
    use prometheus::Registry;
    use quorum::{Incarnation, NodeId};
    use storage::journal::{Identity, JournalHooks};
    use storage::machine::{Command, Put};
    use storage::{Store, StoreSettings};
    use tokio::sync::mpsc;

    use super::*;

    const SLOTS: u64 = 200;

    /// Creates a store in which all slots are applied and flushed. Returns a scrub context for the store, and the
    /// channel that receives fatal errors.
    fn node(dir: &Path, has_peers: bool) -> (ScrubContext, mpsc::Receiver<String>) {
        let identity = Identity {
            cluster: "test".to_owned(),
            cluster_id: ClusterId(1),
            node: NodeId(1),
            incarnation: Incarnation(1),
        };
        Store::create(dir, &identity).expect("an empty directory");
        let (persisted, heard) = sync_channel(1000);
        let hooks = JournalHooks {
            release: Box::new(drop),
            persisted: Box::new(move |id| _ = persisted.send(id)),
            failed: Box::new(|error| panic!("{error}")),
        };
        let mut settings = StoreSettings::default();
        // A small memtable puts most entries into SST files.
        settings.journal.memtable_bytes = 64 << 10;
        let mut store = Store::open(dir, &identity, settings, hooks, &Registry::new()).expect("a fresh store");
        for slot in 1..=SLOTS {
            let put = Put {
                key: format!("key {slot}").into(),
                value: slot.to_le_bytes().repeat(200).into(),
                ..Put::default()
            };
            let id = CommandId {
                origin: NodeId(1),
                boot: 1,
                sequence: slot,
            };
            let payload = Command::Put(put).encode();
            let value = Value::Commands(Batch::pack(&[Logged { id, payload }]));
            let slot = Slot(slot);
            let learned = Record::Learned {
                slot,
                value: value.clone(),
            };
            let write = Write {
                id: WriteId(slot.0),
                records: vec![learned, Record::Chosen(slot)],
                then: Vec::new(),
            };
            store.journal.submit(vec![write]).expect("a short queue");
            while heard.recv().expect("the journal lives").0 < slot.0 {}
            let entry = Entry { slot, value };
            store
                .machine
                .apply(&[entry], |_| false, |_, _| {})
                .expect("a healthy disk");
        }
        store.machine.flusher().flush().expect("a healthy disk");
        let (ends, failures) = mpsc::channel(1);
        let state = StateHandle::default();
        state.set(store.machine.reader(), Slot::ZERO);
        let parts = ScrubContext {
            journal: Arc::new(store.journal),
            state: Arc::new(state),
            journal_guard: JournalErrorHandler::new(NodeId(1), dir, ends.clone()),
            guard: StateErrorHandler::new(dir, move || has_peers, ends),
            settings: ScrubSettings {
                rate_limit: Some(RateLimit::new(1 << 40)),
                pause: Duration::from_secs(1),
            },
            metrics: ScrubMetrics::new(&Registry::new()),
            progress: Arc::default(),
        };
        (parts, failures)
    }

    /// Calls `scrub` with a `ScrubThread` on the current thread.
    fn scrubbing<R>(parts: ScrubContext, scrub: impl FnOnce(ScrubThread<'_>) -> R) -> R {
        let (_stop, stopped) = sync_channel(1);
        scrub(ScrubThread {
            parts,
            stopped: &stopped,
        })
    }

    /// Runs a pass that must fail, and returns its error.
    fn failing_pass(work: &ScrubThread<'_>) -> PassError {
        work.pass()
            .map_or_else(|pass_error| pass_error, |_| panic!("the pass missed the damage"))
    }

    /// Corrupts the middle of every SST file in a directory, while the store has it open.
    fn corrupt_files(dir: &Path) {
        use std::os::unix::fs::FileExt;
        let mut spoilt = 0;
        for file in std::fs::read_dir(dir).expect("the directory") {
            let path = file.expect("a file").path();
            if path.extension().is_some_and(|extension| extension == "sst") {
                let file = std::fs::File::options().write(true).open(&path).expect("a file");
                let middle = file.metadata().expect("a file").len() / 2;
                file.write_all_at(&[0x5a; 64], middle).expect("writable");
                spoilt += 1;
            }
        }
        assert!(spoilt > 0, "there are sorted files in {}", dir.display());
    }

    #[test]
    fn a_pass_reads_the_whole_disk() {
        let dir = tempfile::tempdir().expect("a directory");
        let (parts, mut failures) = node(dir.path(), true);
        scrubbing(parts, |work| {
            let Ok(bytes) = work.pass() else {
                panic!("the pass found damage on an intact disk")
            };
            assert!(bytes > 2 * SLOTS * 1600, "journal and state were read: {bytes}");
            work.completed();
            let status = work.parts.progress.get();
            assert_eq!((status.passes, status.bytes >= bytes, status.faults), (1, true, 0));
        });
        assert!(failures.try_recv().is_err());
    }

    #[test]
    fn a_corrupt_state_or_journal_is_condemned() {
        let dir = tempfile::tempdir().expect("a directory");
        let (parts, mut failures) = node(dir.path(), true);
        scrubbing(parts, |work| {
            corrupt_files(&dir.path().join("state"));
            work.report_failure(failing_pass(&work));
            let said = failures.try_recv().expect("the failure is reported");
            assert!(
                said.contains("the state in") && said.contains("fetches a peer's"),
                "{said}"
            );
            assert!(dir.path().join("state.condemned").exists());
            corrupt_files(&dir.path().join("journal"));
            work.report_failure(failing_pass(&work));
            let said = failures.try_recv().expect("the failure is reported");
            assert!(said.contains("must not vote any more"), "{said}");
            let kept = std::fs::read_to_string(dir.path().join("journal.condemned")).expect("the next start knows");
            assert!(said.contains(&kept), "{kept}");
            assert_eq!(work.parts.progress.get().faults, 2);
        });
    }

    #[test]
    fn a_state_without_peers_is_kept() {
        let dir = tempfile::tempdir().expect("a directory");
        let (parts, mut failures) = node(dir.path(), false);
        scrubbing(parts, |work| {
            corrupt_files(&dir.path().join("state"));
            work.report_failure(failing_pass(&work));
        });
        assert!(
            failures
                .try_recv()
                .expect("the failure is reported")
                .contains("no peer")
        );
        assert!(!dir.path().join("state.condemned").exists());
    }

    #[test]
    fn it_ends_when_the_node_stops() {
        let dir = tempfile::tempdir().expect("a directory");
        let (mut parts, _failures) = node(dir.path(), true);
        let (stop, stopped) = sync_channel(1);
        drop(stop);
        let work = ScrubThread {
            parts,
            stopped: &stopped,
        };
        assert!(matches!(work.pass(), Err(PassError::Stopped)));
        parts = work.parts;
        parts.settings.rate_limit = None;
        drop(ScrubHandle::start(parts).expect("nothing to start"));
    }
}
