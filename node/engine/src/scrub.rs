//! The scrub: slowly and continuously reads all data on disk, to find damage while other nodes still have the data.
//!
//! A task reads the journal's entries and then the state's rows, bypassing the caches, at a low rate and with a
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

use std::sync::Arc;
use std::time::{Duration, Instant};

use base::clock::unix_time;
use base::task_pool::{TaskHandle, TaskPool};
use parking_lot::Mutex;
use paxos::Slot;
use settings::ScrubSettings;
use status::ScrubStatus;
use storage::journal::{Journal, LoadError};
use storage::tables::TablesError;
use tracing::{error, info};

use crate::current_state::StateHandle;
use crate::guard::{JournalErrorHandler, StateErrorHandler};
use crate::metrics::ScrubMetrics;

/// The number of bytes read in one step, after which the scrub waits for the rate limit.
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

/// The scrub's progress, shared between its task and the status publisher.
#[derive(Default)]
pub struct ScrubProgress(Mutex<ScrubStatus>);

impl ScrubProgress {
    /// Returns the current progress.
    #[must_use]
    pub fn get(&self) -> ScrubStatus {
        self.0.lock().clone()
    }

    fn change(&self, change: impl FnOnce(&mut ScrubStatus)) {
        change(&mut self.0.lock());
    }
}

/// The reason why a pass ended early.
enum PassError {
    /// The journal is damaged.
    Journal(String),
    /// The journal cannot be read, but may be undamaged.
    Unreadable(String),
    /// The state is damaged, or cannot be read.
    State(TablesError),
}

/// Starts the scrub, unless it is disabled. Dropping the handle stops it after the current step.
#[must_use]
pub fn start(pool: &TaskPool, parts: ScrubContext) -> Option<TaskHandle> {
    parts.settings.rate_limit.as_ref()?;
    let delay = STARTUP_DELAY.min(parts.settings.pause);
    let (scrubber, mut pass) = (Scrubber { parts }, None);
    Some(pool.spawn(delay, move || {
        let rest = scrubber.step(&mut pass);
        rest.map_err(|pass_error| scrubber.report_failure(pass_error)).ok()
    }))
}

/// A pass that has begun.
struct Pass {
    begun: Instant,
    /// The number of bytes read so far.
    bytes: u64,
    position: Position,
}

/// What the next step of a pass reads.
enum Position {
    /// The slots from `next` to `end`, which was the applied slot when the pass began. Later slots are still in memory.
    Journal {
        next: Slot,
        end: Slot,
    },
    /// The rows from the table key `from`, in the state that has this [generation](StateHandle::generation).
    State {
        from: Vec<u8>,
        generation: u64,
    },
    Done,
}

struct Scrubber {
    parts: ScrubContext,
}

impl Scrubber {
    /// Runs one step of the `current` pass, or of a new one. Returns the delay until the next step.
    fn step(&self, current: &mut Option<Pass>) -> Result<Duration, PassError> {
        let mut pass = match current.take() {
            Some(pass) => pass,
            None => self.begin_pass()?,
        };
        let rest = match std::mem::replace(&mut pass.position, Position::Done) {
            Position::Journal { next, end } if next <= end => self.read_journal(&mut pass, next, end)?,
            Position::Journal { .. } => self.read_state(&mut pass, Vec::new(), 0)?,
            Position::State { from, generation } => self.read_state(&mut pass, from, generation)?,
            Position::Done => {
                self.completed();
                let (bytes, seconds) = (pass.bytes, pass.begun.elapsed().as_secs());
                info!(bytes, seconds, "scrub pass complete, no damage found");
                return Ok(self.parts.settings.pause);
            }
        };
        *current = Some(pass);
        Ok(rest)
    }

    fn begin_pass(&self) -> Result<Pass, PassError> {
        let (end, next) = (self.parts.state.applied(), self.first_slot()?);
        Ok(Pass {
            begun: Instant::now(),
            bytes: 0,
            position: Position::Journal { next, end },
        })
    }

    fn first_slot(&self) -> Result<Slot, PassError> {
        match self.parts.journal.trimmed() {
            Ok(trimmed) => Ok(trimmed.next()),
            Err(error) => Err(PassError::Unreadable(error.to_string())),
        }
    }

    /// Counts read bytes, and returns the delay after which the rate allows more.
    fn throttle(&self, store: &'static str, bytes: u64) -> Duration {
        self.parts.metrics.bytes.with_label_values(&[store]).inc_by(bytes);
        self.parts.progress.change(|status| status.bytes += bytes);
        let (now, limit) = (Instant::now(), self.parts.settings.rate_limit.as_ref());
        limit.map_or(now, |limit| limit.reserve(bytes, now)) - now
    }

    /// Verifies some slots of the journal, and sets the next position of the pass.
    fn read_journal(&self, pass: &mut Pass, from: Slot, end: Slot) -> Result<Duration, PassError> {
        let (next, rest) = match self.parts.journal.load(from, end, STEP_BYTES as usize) {
            Ok(values) => {
                let bytes = values.iter().map(|value| value.size() as u64).sum::<u64>();
                let slots = values.len() as u64;
                pass.bytes += bytes;
                // Count at least one byte per slot, so that empty slots are rate-limited too.
                (Slot(from.0 + slots), self.throttle("journal", bytes.max(slots)))
            }
            // The slot may have been trimmed in the meantime.
            Err(LoadError::Missing { slot }) => match self.first_slot()? {
                first if first > from => (first, Duration::ZERO),
                _ => return Err(PassError::Journal(format!("slot {slot} is missing from the journal"))),
            },
            Err(error @ LoadError::Damaged { .. }) => return Err(PassError::Journal(error.to_string())),
            Err(error @ LoadError::Engine(_)) => return Err(PassError::Unreadable(error.to_string())),
        };
        pass.position = Position::Journal { next, end };
        Ok(rest)
    }

    /// Verifies some rows of the state, and sets the next position of the pass.
    fn read_state(&self, pass: &mut Pass, mut from: Vec<u8>, last_generation: u64) -> Result<Duration, PassError> {
        let state = &self.parts.state;
        let generation = state.generation();
        if generation != last_generation {
            // The state was replaced, so start again from its first row.
            from.clear();
        }
        let Some(stretch) = state.examine(&from, STEP_BYTES).map_err(PassError::State)? else {
            pass.position = Position::State { from, generation };
            return Ok(STATE_POLL_INTERVAL);
        };
        if let Some(fault) = stretch.fault {
            error!(fault, "scrub found invalid rows in the state, leaving them in place");
            self.fault("state");
        }
        pass.bytes += stretch.bytes;
        pass.position = (stretch.next).map_or(Position::Done, |from| Position::State { from, generation });
        Ok(self.throttle("state", stretch.bytes))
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
    use paxos::effect::Write;
    use paxos::{Batch, ClusterId, Command as Logged, CommandId, Entry, Record, Value, WriteId};
    use prometheus::Registry;
    use quorum::{Incarnation, NodeId};
    use storage::journal::{Identity, WriterHooks};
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
        let hooks = WriterHooks {
            release: Box::new(drop),
            persisted: Box::new(move |id| _ = persisted.send(id)),
            failed: Box::new(|error| panic!("{error}")),
        };
        let mut settings = StoreSettings::default();
        // A small memtable puts most entries into SST files.
        settings.journal.memtable_bytes = 64 << 10;
        settings.journal.large_value_bytes = usize::MAX;
        let mut store = Store::start(dir, &identity, settings, hooks, &Registry::new()).expect("a fresh store");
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
            store.journal.append(vec![write]).expect("a short queue");
            while heard.recv().expect("the journal lives").0 < slot.0 {}
            let entry = Entry { slot, value };
            store
                .machine
                .apply_entries(&[entry], |_| false, |_, _| {})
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

    /// Runs the steps of one pass without their delays.
    fn run_pass(work: &Scrubber) -> Result<(), PassError> {
        let mut pass = None;
        loop {
            work.step(&mut pass)?;
            if pass.is_none() {
                return Ok(());
            }
        }
    }

    /// Runs a pass that must fail, and returns its error.
    fn failing_pass(work: &Scrubber) -> PassError {
        run_pass(work).expect_err("the pass finds the damage")
    }

    /// Corrupts the middle of every SST file in a directory, while the store has it open.
    fn corrupt_files(dir: &Path) {
        use std::os::unix::fs::FileExt;
        let mut corrupted = 0;
        for file in std::fs::read_dir(dir).expect("the directory") {
            let path = file.expect("a file").path();
            if path.extension().is_some_and(|extension| extension == "sst") {
                let file = std::fs::File::options().write(true).open(&path).expect("a file");
                let middle = file.metadata().expect("a file").len() / 2;
                file.write_all_at(&[0x5a; 64], middle).expect("writable");
                corrupted += 1;
            }
        }
        assert!(corrupted > 0, "there are sorted files in {}", dir.display());
    }

    #[test]
    fn a_pass_reads_the_whole_disk() {
        let dir = tempfile::tempdir().expect("a directory");
        let (parts, mut failures) = node(dir.path(), true);
        let work = Scrubber { parts };
        assert!(run_pass(&work).is_ok(), "the pass found damage on an intact disk");
        for store in ["journal", "state"] {
            let bytes = work.parts.metrics.bytes.with_label_values(&[store]).get();
            assert!(bytes > SLOTS * 1600, "the {store} was read: {bytes}");
        }
        let status = work.parts.progress.get();
        assert_eq!((status.passes, status.faults), (1, 0));
        assert!(failures.try_recv().is_err());
    }

    #[test]
    fn a_corrupt_state_or_journal_is_condemned() {
        let dir = tempfile::tempdir().expect("a directory");
        let (parts, mut failures) = node(dir.path(), true);
        let work = Scrubber { parts };
        corrupt_files(&dir.path().join("state"));
        work.report_failure(failing_pass(&work));
        let message = failures.try_recv().expect("the failure is reported");
        assert!(
            message.contains("the state in") && message.contains("fetches a peer's"),
            "{message}"
        );
        assert!(dir.path().join("state.condemned").exists());
        corrupt_files(&dir.path().join("journal"));
        work.report_failure(failing_pass(&work));
        let message = failures.try_recv().expect("the failure is reported");
        assert!(message.contains("must not vote any more"), "{message}");
        let kept = std::fs::read_to_string(dir.path().join("journal.condemned")).expect("the next start knows");
        assert!(message.contains(&kept), "{kept}");
        assert_eq!(work.parts.progress.get().faults, 2);
    }

    #[test]
    fn a_state_without_peers_is_kept() {
        let dir = tempfile::tempdir().expect("a directory");
        let (parts, mut failures) = node(dir.path(), false);
        let work = Scrubber { parts };
        corrupt_files(&dir.path().join("state"));
        work.report_failure(failing_pass(&work));
        assert!(
            failures
                .try_recv()
                .expect("the failure is reported")
                .contains("no peer")
        );
        assert!(!dir.path().join("state.condemned").exists());
    }

    #[test]
    fn a_pass_waits_while_no_state_is_open() {
        let dir = tempfile::tempdir().expect("a directory");
        let (parts, _failures) = node(dir.path(), true);
        let reader = parts.state.reader(&|| false).expect("the state is open");
        let work = Scrubber {
            parts: ScrubContext {
                state: Arc::default(),
                ..parts
            },
        };
        let mut pass = None;
        for _ in 0..3 {
            assert_eq!(work.step(&mut pass).ok(), Some(STATE_POLL_INTERVAL));
        }
        work.parts.state.set(reader, Slot::ZERO);
        while pass.is_some() {
            assert!(work.step(&mut pass).is_ok());
        }
        let status = work.parts.progress.get();
        assert!(status.passes == 1 && status.bytes > SLOTS * 1600, "{status:?}");
    }

    #[test]
    fn a_disabled_scrub_does_not_start() {
        let dir = tempfile::tempdir().expect("a directory");
        let (mut parts, _failures) = node(dir.path(), true);
        parts.settings.rate_limit = None;
        assert!(start(&TaskPool::start("test").expect("threads"), parts).is_none());
    }
}
