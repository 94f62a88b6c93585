//! The thread that sends events to watches.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use base::reserved_thread::ReservedThread;
use engine::metrics::WatchMetrics;
use parking_lot::{Condvar, Mutex};
use settings::TimingSettings;
use storage::machine::watch::{CloseReason, HistoryScan, Mailbox, OpenWatches, WatchHub, WatchSpec};
use storage::tables::{Tables, TablesError};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tonic::Status;

use super::closed_status;
use super::memory::WatchReserve;

/// The maximum number of queued client commands. The thread handles about a million per second.
const MAX_QUEUED_COMMANDS: usize = 1 << 16;

/// The number of catch-up steps that the thread performs for lagging watches before it checks for new events again.
const CATCH_UP_STEPS: usize = 8;

/// The number of versions that a history scan visits in one step, before other scans get to run.
const SCAN_STEP_VERSIONS: usize = 20_000;

/// The timing settings that watch clients can observe.
#[derive(Copy, Clone, Debug)]
pub struct WatchIntervals {
    /// The interval of progress notifications on idle watches that request them. Jitter adds up to a tenth.
    pub progress: Duration,
    /// How long a node may have no leader before it closes the streams that require one.
    pub leaderless: Duration,
}

impl WatchIntervals {
    /// Derives the intervals from the node's settings.
    #[must_use]
    pub fn new(timing: &TimingSettings) -> WatchIntervals {
        WatchIntervals {
            progress: timing.watch_progress_interval,
            leaderless: 3 * timing.election_timeout,
        }
    }
}

/// The handle through which client tasks reach the dispatcher thread. It stays valid when that thread is replaced.
/// Cheap to clone.
#[derive(Clone)]
pub struct WatchHandle {
    inbox: Arc<Inbox>,
    intervals: WatchIntervals,
    pub(super) reserve: WatchReserve,
}

/// Owns the dispatcher thread. Dropping it stops the thread and closes all watches.
pub struct WatchDispatcher {
    inbox: Arc<Inbox>,
    thread: Option<JoinHandle<OpenWatches>>,
}

/// A stream's registration with the dispatcher. Dropping it closes the stream's watches.
pub(super) struct StreamRegistration {
    pub(super) stream_id: u64,
    /// The events for the client.
    pub(super) mailbox: Arc<Mailbox>,
    inbox: Arc<Inbox>,
}

impl Drop for StreamRegistration {
    fn drop(&mut self) {
        self.inbox.push(WatchCommand::Close(self.stream_id));
    }
}

/// A command for the dispatcher thread.
pub(super) enum WatchCommand {
    Open(bool, oneshot::Sender<StreamRegistration>),
    Close(u64),
    Watch(u64, WatchSpec),
    Deny(u64),
    Cancel(u64, i64),
    Progress(u64),
    ProgressTick(u64),
    MailboxDrained(u64),
    CloseAll(CloseReason),
    RejectNewStreams,
}

#[derive(Default)]
struct Inbox {
    pending: Mutex<PendingWork>,
    changed: Condvar,
}

/// The work that is pending for the dispatcher thread.
#[derive(Default)]
struct PendingWork {
    commands: Vec<WatchCommand>,
    /// Whether there are new events, or a history scan has finished a step.
    has_updates: bool,
    /// Whether the thread must release its reference to the store and exit. Pending work is left to the next dispatcher
    /// thread.
    detach: bool,
    stop: bool,
}

impl Inbox {
    fn notify_updates(&self) {
        if !std::mem::replace(&mut self.pending.lock().has_updates, true) {
            self.changed.notify_one();
        }
    }

    fn push(&self, command: WatchCommand) {
        let mut pending = self.pending.lock();
        if pending.stop {
            // The thread has stopped, so the command is dropped, which wakes a client that is waiting for it. The lock
            // must be released before the command is dropped.
            drop(pending);
            return;
        }
        pending.commands.push(command);
        drop(pending);
        self.changed.notify_one();
    }
}

impl WatchHandle {
    /// Creates the handle. Commands are queued until the thread is started.
    #[must_use]
    pub fn new(intervals: WatchIntervals) -> WatchHandle {
        WatchHandle {
            reserve: WatchReserve::default(),
            inbox: Arc::default(),
            intervals,
        }
    }

    /// Starts the dispatcher thread. A previous thread must have been [detached](WatchDispatcher::detach). `failed` is
    /// called if the tables cannot be read, and must stop the node. History scans run on the blocking threads of the
    /// current runtime.
    pub fn start_dispatcher<T: Tables>(
        &self,
        thread: ReservedThread<OpenWatches>,
        hub: WatchHub<T>,
        metrics: WatchMetrics,
        failed: impl Fn(&TablesError) + Send + 'static,
    ) -> WatchDispatcher {
        let inbox = self.inbox.clone();
        let news = inbox.clone();
        hub.set_waker(move || news.notify_updates());
        let work = DispatcherThread {
            hub,
            inbox: inbox.clone(),
            finished_scans: Arc::default(),
            runtime: Handle::current(),
            metrics,
            closed: false,
        };
        let run = move || {
            work.run().unwrap_or_else(|error| {
                if error != TablesError::Closing {
                    failed(&error);
                }
                OpenWatches::default()
            })
        };
        WatchDispatcher {
            inbox,
            thread: Some(thread.run(run)),
        }
    }

    pub(crate) fn intervals(&self) -> WatchIntervals {
        self.intervals
    }

    /// Registers a new stream.
    pub(super) async fn open(&self, needs_leader: bool) -> Result<StreamRegistration, Status> {
        let (sender, opened) = oneshot::channel();
        self.try_send(WatchCommand::Open(needs_leader, sender))?;
        opened.await.map_err(|_ended| closed_status(CloseReason::Stopping))
    }

    /// Queues a client's command, or rejects it if the queue is full.
    pub(super) fn try_send(&self, command: WatchCommand) -> Result<(), Status> {
        if self.inbox.pending.lock().commands.len() >= MAX_QUEUED_COMMANDS {
            return Err(Status::resource_exhausted("etcdserver: too many requests"));
        }
        self.send(command);
        Ok(())
    }

    /// Queues a command even if the queue is full. Use this only for commands that a client can trigger at most once
    /// per response that it receives.
    pub(super) fn send(&self, command: WatchCommand) {
        self.inbox.push(command);
    }

    pub(super) fn close_all(&self, why: CloseReason) {
        self.send(WatchCommand::CloseAll(why));
    }
}

impl WatchDispatcher {
    /// Stops the thread and releases its reference to the store. Clients stay connected, and a new hub can [resume
    /// their watches](WatchHub::attach).
    #[must_use]
    pub fn detach(mut self) -> OpenWatches {
        self.inbox.pending.lock().detach = true;
        self.join()
    }

    fn join(&mut self) -> OpenWatches {
        self.inbox.changed.notify_one();
        // A panic in the thread would already have aborted the process.
        let left = self.thread.take().and_then(|thread| thread.join().ok());
        left.unwrap_or_default()
    }
}

impl Drop for WatchDispatcher {
    fn drop(&mut self) {
        if self.thread.is_some() {
            self.inbox.pending.lock().stop = true;
            self.join();
        }
    }
}

/// History scans that have finished a step or failed.
type FinishedScans<T> = Arc<Mutex<Vec<Result<Box<HistoryScan<T>>, TablesError>>>>;

struct DispatcherThread<T: Tables> {
    hub: WatchHub<T>,
    inbox: Arc<Inbox>,
    finished_scans: FinishedScans<T>,
    runtime: Handle,
    metrics: WatchMetrics,
    /// Whether all streams were closed and no new ones are accepted.
    closed: bool,
}

impl<T: Tables> DispatcherThread<T> {
    /// Runs until the thread is stopped or detached. Returns the open watches if it was detached.
    fn run(mut self) -> Result<OpenWatches, TablesError> {
        // Watches that were resumed from a previous thread may have to catch up.
        let mut busy = true;
        let mut ended = Ok(());
        while ended.is_ok()
            && let Some(commands) = self.wait(busy)
        {
            ended = self.run_once(commands).map(|more| busy = more);
        }
        if ended.is_ok() && std::mem::take(&mut self.inbox.pending.lock().detach) {
            return Ok(self.hub.detach());
        }
        // Reject further commands, so that no client waits forever.
        self.inbox.pending.lock().stop = true;
        let late = std::mem::take(&mut self.inbox.pending.lock().commands);
        drop(late);
        self.hub.close_streams(CloseReason::Stopping);
        self.metrics.set(self.hub.counts());
        ended.map(|()| OpenWatches::default())
    }

    /// Waits for work and returns the queued commands, or `None` if the thread must exit.
    fn wait(&self, busy: bool) -> Option<Vec<WatchCommand>> {
        let idle = |waiting: &mut PendingWork| {
            !busy && !waiting.has_updates && !waiting.detach && !waiting.stop && waiting.commands.is_empty()
        };
        let mut waiting = self.inbox.pending.lock();
        self.inbox.changed.wait_while(&mut waiting, idle);
        waiting.has_updates = false;
        (!waiting.detach && !waiting.stop).then(|| std::mem::take(&mut waiting.commands))
    }

    /// Does all urgent work and part of the catch-up work. Returns whether more work is left.
    fn run_once(&mut self, commands: Vec<WatchCommand>) -> Result<bool, TablesError> {
        self.hub.process_changes()?;
        commands.into_iter().for_each(|command| self.handle_command(command));
        let finished_scans = std::mem::take(&mut *self.finished_scans.lock());
        for pass in finished_scans {
            self.hub.return_scan(pass?);
        }
        let mut busy = true;
        for _ in 0..CATCH_UP_STEPS {
            busy = busy && self.hub.catch_up()?;
        }
        while let Some(pass) = self.hub.next_scan() {
            self.spawn_scan_step(pass);
        }
        self.metrics.set(self.hub.counts());
        Ok(busy)
    }

    fn handle_command(&mut self, command: WatchCommand) {
        match command {
            // Dropping the sender notifies the caller.
            WatchCommand::Open(..) if self.closed => {}
            WatchCommand::Open(needs_leader, opened) => {
                let (number, mailbox) = self.hub.open(needs_leader);
                // If the client has disconnected, the registration is dropped, which closes the stream.
                let _ = opened.send(StreamRegistration {
                    stream_id: number,
                    mailbox,
                    inbox: self.inbox.clone(),
                });
            }
            WatchCommand::Close(stream) => self.hub.close(stream),
            WatchCommand::Watch(stream, request) => self.hub.watch(stream, request),
            WatchCommand::Deny(stream) => self.hub.deny(stream),
            WatchCommand::Cancel(stream, watch) => self.hub.cancel(stream, watch),
            WatchCommand::Progress(stream) => self.hub.request_progress(stream),
            WatchCommand::ProgressTick(stream) => self.hub.send_periodic_progress(stream),
            WatchCommand::MailboxDrained(stream) => self.hub.on_mailbox_space(stream),
            WatchCommand::CloseAll(why) => self.hub.close_streams(why),
            WatchCommand::RejectNewStreams => self.closed = true,
        }
    }

    /// Runs the next step of a history scan on a blocking thread.
    fn spawn_scan_step(&self, mut pass: Box<HistoryScan<T>>) {
        let (finished_scans, inbox) = (self.finished_scans.clone(), self.inbox.clone());
        self.runtime.spawn_blocking(move || {
            let spawn_scan_step = pass.step(SCAN_STEP_VERSIONS).map(|()| pass);
            finished_scans.lock().push(spawn_scan_step);
            inbox.notify_updates();
        });
    }
}
