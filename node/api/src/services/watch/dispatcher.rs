//! The thread that sends events to watches.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use engine::metrics::WatchMetrics;
use settings::TimingSettings;
use storage::machine::watch::{CloseReason, WatchHub, Mailbox, OpenWatches, HistoryScan, WatchSpec};
use storage::tables::{Tables, TablesError};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tonic::Status;

use super::of_closed;

/// The maximum number of queued client commands. The thread handles about a million per second.
const MOST_COMMANDS: usize = 1 << 16;

/// The number of catch-up steps for lagging watches before the thread checks for new events.
const TURNS: usize = 8;

/// The number of versions that a history scan visits in one step, before other scans get to run.
const STRIDE: usize = 20_000;

/// The timing settings that watch clients can observe.
#[derive(Copy, Clone, Debug)]
pub struct Intervals {
    /// The interval of progress notifications on idle watches that request them. Jitter adds up to a tenth.
    pub progress: Duration,
    /// How long a node may have no leader before it closes the streams that require one.
    pub leaderless: Duration,
}

impl Intervals {
    /// Derives the intervals from the node's settings.
    #[must_use]
    pub fn new(timing: &TimingSettings) -> Intervals {
        Intervals {
            progress: timing.watch_progress_interval,
            leaderless: 3 * timing.election_timeout,
        }
    }
}

/// The handle through which client tasks reach the dispatcher thread. It stays valid when that thread is replaced.
/// Cheap to clone.
#[derive(Clone)]
pub struct Watches {
    inbox: Arc<Inbox>,
    intervals: Intervals,
}

/// Owns the dispatcher thread. Dropping it stops the thread and closes all watches.
pub struct Dispatcher {
    inbox: Arc<Inbox>,
    thread: Option<JoinHandle<OpenWatches>>,
}

/// A stream's registration with the dispatcher. Dropping it closes the stream's watches.
pub(super) struct Seat {
    pub(super) number: u64,
    /// The events for the client.
    pub(super) mailbox: Arc<Mailbox>,
    inbox: Arc<Inbox>,
}

impl Drop for Seat {
    fn drop(&mut self) {
        self.inbox.tell(Command::Close(self.number));
    }
}

/// A command for the dispatcher thread.
pub(super) enum Command {
    Open(bool, oneshot::Sender<Seat>),
    Close(u64),
    Watch(u64, WatchSpec),
    Deny(u64),
    Cancel(u64, i64),
    Progress(u64),
    Remind(u64),
    Room(u64),
    Dismiss(CloseReason),
}

#[derive(Default)]
struct Inbox {
    waiting: Mutex<Waiting>,
    changed: Condvar,
}

/// The work that is pending for the dispatcher thread.
#[derive(Default)]
struct Waiting {
    commands: Vec<Command>,
    /// Whether there are new events, or a history scan has finished a step.
    news: bool,
    /// Whether the thread must release the state and exit, leaving pending work to its successor.
    leave: bool,
    stop: bool,
}

impl Inbox {
    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn nudge(&self) {
        self.waiting().news = true;
        self.changed.notify_one();
    }

    fn tell(&self, command: Command) {
        let mut waiting = self.waiting();
        if waiting.stop {
            // The command will never be handled. Dropping it after the lock is released notifies a waiting client.
            drop(waiting);
            return;
        }
        waiting.commands.push(command);
        drop(waiting);
        self.changed.notify_one();
    }
}

impl Watches {
    /// Creates the handle. Commands are queued until the thread is started.
    #[must_use]
    pub fn new(intervals: Intervals) -> Watches {
        Watches {
            inbox: Arc::default(),
            intervals,
        }
    }

    /// Starts the dispatcher thread. A previous thread must have been [detached](WatchDispatcher::detach). `failed` is
    /// called if the tables cannot be read, and must stop the node. History scans run on the blocking threads of the
    /// current runtime.
    ///
    /// # Errors
    /// Fails if the OS cannot create a thread.
    pub fn serve<T: Tables>(
        &self,
        hub: WatchHub<T>,
        metrics: WatchMetrics,
        failed: impl Fn(&TablesError) + Send + 'static,
    ) -> std::io::Result<Dispatcher> {
        let inbox = self.inbox.clone();
        let news = inbox.clone();
        hub.set_waker(move || news.nudge());
        let work = DispatcherThread {
            hub,
            inbox: inbox.clone(),
            returned: Arc::default(),
            runtime: Handle::current(),
            metrics,
            shut: false,
        };
        let run = move || {
            work.run().unwrap_or_else(|error| {
                if error != TablesError::Closing {
                    failed(&error);
                }
                OpenWatches::default()
            })
        };
        let thread = std::thread::Builder::new().name("watches".to_owned()).spawn(run)?;
        Ok(Dispatcher {
            inbox,
            thread: Some(thread),
        })
    }

    pub(crate) fn intervals(&self) -> Intervals {
        self.intervals
    }

    /// Registers a new stream.
    pub(super) async fn open(&self, needs_leader: bool) -> Result<Seat, Status> {
        let (sender, opened) = oneshot::channel();
        self.ask(Command::Open(needs_leader, sender))?;
        opened.await.map_err(|_ended| of_closed(CloseReason::Stopping))
    }

    /// Queues a client's command, or rejects it if the queue is full.
    pub(super) fn ask(&self, command: Command) -> Result<(), Status> {
        if self.inbox.waiting().commands.len() >= MOST_COMMANDS {
            return Err(Status::resource_exhausted("etcdserver: too many requests"));
        }
        self.tell(command);
        Ok(())
    }

    /// Queues a command regardless of the limit. Only for commands that a client cannot trigger more often than it
    /// receives responses.
    pub(super) fn tell(&self, command: Command) {
        self.inbox.tell(command);
    }

    pub(super) fn dismiss(&self, why: CloseReason) {
        self.tell(Command::Dismiss(why));
    }
}

impl Dispatcher {
    /// Stops the thread and releases the state. Clients stay connected, and a new hub can [resume their
    /// watches](WatchHub::take_over).
    #[must_use]
    pub fn leave(mut self) -> OpenWatches {
        self.inbox.waiting().leave = true;
        self.join()
    }

    fn join(&mut self) -> OpenWatches {
        self.inbox.changed.notify_one();
        // A panic in the thread would already have aborted the process.
        let left = self.thread.take().and_then(|thread| thread.join().ok());
        left.unwrap_or_default()
    }
}

impl Drop for Dispatcher {
    fn drop(&mut self) {
        if self.thread.is_some() {
            self.inbox.waiting().stop = true;
            self.join();
        }
    }
}

/// History scans that have finished a step or failed.
type Returned<T> = Arc<Mutex<Vec<Result<Box<HistoryScan<T>>, TablesError>>>>;

struct DispatcherThread<T: Tables> {
    hub: WatchHub<T>,
    inbox: Arc<Inbox>,
    returned: Returned<T>,
    runtime: Handle,
    metrics: WatchMetrics,
    /// Whether all streams were closed and no new ones are accepted.
    shut: bool,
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
            ended = self.round(commands).map(|more| busy = more);
        }
        if ended.is_ok() && std::mem::take(&mut self.inbox.waiting().leave) {
            return Ok(self.hub.detach());
        }
        // Reject further commands, so that no client waits forever.
        self.inbox.waiting().stop = true;
        let late = std::mem::take(&mut self.inbox.waiting().commands);
        drop(late);
        self.hub.close_streams(CloseReason::Stopping);
        self.metrics.set(self.hub.counts());
        ended.map(|()| OpenWatches::default())
    }

    /// Waits for work and returns the queued commands, or `None` if the thread must exit.
    fn wait(&self, busy: bool) -> Option<Vec<Command>> {
        let idle = |waiting: &mut Waiting| {
            !busy && !waiting.news && !waiting.leave && !waiting.stop && waiting.commands.is_empty()
        };
        let waiting = self.inbox.changed.wait_while(self.inbox.waiting(), idle);
        let mut waiting = waiting.unwrap_or_else(PoisonError::into_inner);
        waiting.news = false;
        (!waiting.leave && !waiting.stop).then(|| std::mem::take(&mut waiting.commands))
    }

    /// Does all urgent work and part of the catch-up work. Returns whether more work is left.
    fn round(&mut self, commands: Vec<Command>) -> Result<bool, TablesError> {
        self.hub.process_changes()?;
        commands.into_iter().for_each(|command| self.obey(command));
        let returned = std::mem::take(&mut *self.returned.lock().unwrap_or_else(PoisonError::into_inner));
        for pass in returned {
            self.hub.return_scan(pass?);
        }
        let mut busy = true;
        for _ in 0..TURNS {
            busy = busy && self.hub.catch_up()?;
        }
        while let Some(pass) = self.hub.next_scan() {
            self.read(pass);
        }
        self.metrics.set(self.hub.counts());
        Ok(busy)
    }

    fn obey(&mut self, command: Command) {
        match command {
            // Dropping the sender notifies the caller.
            Command::Open(..) if self.shut => {}
            Command::Open(needs_leader, opened) => {
                let (number, mailbox) = self.hub.open(needs_leader);
                // If the client has disconnected, the registration is dropped, which closes the stream.
                let _ = opened.send(Seat {
                    number,
                    mailbox,
                    inbox: self.inbox.clone(),
                });
            }
            Command::Close(stream) => self.hub.close(stream),
            Command::Watch(stream, request) => self.hub.watch(stream, request),
            Command::Deny(stream) => self.hub.deny(stream),
            Command::Cancel(stream, watch) => self.hub.cancel(stream, watch),
            Command::Progress(stream) => self.hub.request_progress(stream),
            Command::Remind(stream) => self.hub.send_periodic_progress(stream),
            Command::Room(stream) => self.hub.on_mailbox_space(stream),
            Command::Dismiss(why) => {
                self.shut |= why == CloseReason::Stopping;
                self.hub.close_streams(why);
            }
        }
    }

    /// Runs the next step of a history scan on a blocking thread.
    fn read(&self, mut pass: Box<HistoryScan<T>>) {
        let (returned, inbox) = (self.returned.clone(), self.inbox.clone());
        self.runtime.spawn_blocking(move || {
            let read = pass.step(STRIDE).map(|()| pass);
            returned.lock().unwrap_or_else(PoisonError::into_inner).push(read);
            inbox.nudge();
        });
    }
}
