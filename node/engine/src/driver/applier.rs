//! The applier: a thread that applies chosen entries to the state machine and responds to their clients.
//!
//! Entries that arrive while one batch is being applied form the next batch, which is one atomic write.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;

use base::reserved_thread::ReservedThread;
use paxos::effect::Input;
use paxos::{Entry, MemberId, RequestId, Slot, Time};
use storage::journal::AppliedMark;
use storage::machine::{ApplyError, KvError, StateMachine};
use storage::tables::Tables;
use tokio::sync::mpsc;
use tracing::Span;

use super::DriverError;
use super::apply_batch::ApplyBatch;
use super::core_sender::send_blocking;
use crate::leases::LeaseTable;
use crate::requests::PendingRequests;

/// The maximum number of entries in one write. It bounds how long the first entry waits for the last.
const MAX_ENTRIES: usize = 64;

/// The driver's handle to the applier.
pub struct Applier {
    /// The slot of the last queued entry, or zero before the first.
    last_queued: Slot,
    batch: ApplyBatch,
    entries: Sender<Vec<Entry>>,
    thread: JoinHandle<()>,
}

/// The reason why the applier thread exited on its own.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ApplierError {
    /// The state machine failed.
    Failed(ApplyError),
    /// X1: a command of this process had no effect, because the log contains commands from a newer process with the
    /// same node ID.
    Superseded,
}

impl ApplierError {
    /// The error message for [`ApplierError::Superseded`].
    pub const SUPERSEDED: &str = "a client's write took no effect, because the cluster has seen a later process of this node: \
                                  another node runs under its name, or its disk has been \
                                  replaced. Make sure that no other node runs under its name, and start it again";
}

/// The state of the applier thread.
struct ApplierThread<T: Tables> {
    machine: StateMachine<T>,
    mark: Option<AppliedMark>,
    entries: Receiver<Vec<Entry>>,
    me: MemberId,
    boot: u64,
    waiters: Arc<PendingRequests>,
    leases: Arc<LeaseTable>,
    core: mpsc::Sender<Input>,
    failed: Box<dyn Fn(ApplierError) + Send>,
}

impl Applier {
    /// Starts the thread. `failed` is called once if a write to the state machine fails or a newer process has
    /// superseded this one. The node must then stop.
    pub fn start<T: Tables>(
        thread: ReservedThread,
        (mut machine, mark): (StateMachine<T>, Option<AppliedMark>),
        (me, boot): (MemberId, u64),
        waiters: Arc<PendingRequests>,
        leases: Arc<LeaseTable>,
        core: mpsc::Sender<Input>,
        failed: impl Fn(ApplierError) + Send + 'static,
    ) -> Applier {
        #[expect(
            clippy::disallowed_methods,
            reason = "the driver must never wait here; the core's window and its limit of bytes in memory are the bound"
        )]
        let (sender, entries) = channel();

        machine.defer_reads(waiters.clone());
        let work = ApplierThread {
            machine,
            mark,
            entries,
            me,
            boot,
            waiters,
            leases,
            core,
            failed: Box::new(failed),
        };

        let span = Span::current();
        Applier {
            last_queued: Slot::ZERO,
            batch: ApplyBatch::default(),
            entries: sender,
            thread: thread.run(move || span.in_scope(|| work.run())),
        }
    }

    /// Queues the next chosen entry for [`Applier::submit`].
    pub(super) fn push(&mut self, entry: Entry) {
        // C2: entries are applied in order, each once. A snapshot skips slots, but starts a new applier.
        let last = self.last_queued;
        assert!(
            last == Slot::ZERO || entry.slot == last.next(),
            "slot {} is queued for the applier after slot {last}",
            entry.slot
        );

        self.last_queued = entry.slot;
        self.batch.push(entry);
    }

    /// Returns when the queued entries must be submitted even if no client waits, or `None` if there are none.
    pub(super) fn deadline(&self) -> Option<Time> {
        self.batch.deadline()
    }

    /// Passes the queued entries to the thread, unless they can wait. Fails with [`DriverError::ApplierStopped`] if the
    /// thread has exited.
    pub(super) fn submit(&mut self, now: Time, is_awaited: impl FnOnce() -> bool) -> Result<(), DriverError> {
        match self.batch.take_due(now, is_awaited) {
            Some(entries) => self.entries.send(entries).map_err(|_| DriverError::ApplierStopped),
            None => Ok(()),
        }
    }

    /// Returns the slot of the last entry that was queued.
    pub(super) fn last_queued(&self) -> Slot {
        self.last_queued
    }

    /// Applies all submitted entries and joins the thread.
    pub fn finish(self) {
        drop(self.entries);
        // A panic in the applier has already aborted the process.
        let _ = self.thread.join();
    }
}

impl<T: Tables> ApplierThread<T> {
    fn run(mut self) {
        let mut waiting = VecDeque::new();
        let mut batch = Vec::with_capacity(MAX_ENTRIES);
        loop {
            if waiting.is_empty() {
                let Ok(entries) = self.entries.recv() else { return };
                waiting = entries.into();
            }
            waiting.extend(self.entries.try_iter().flatten());
            batch.extend(waiting.drain(..waiting.len().min(MAX_ENTRIES)));
            let Some(last) = batch.last().map(|entry| entry.slot) else {
                continue;
            };

            if let Some(mark) = &mut self.mark {
                // The error can be ignored: a disk that fails this write will also fail a journal write, which stops
                // the node. Until then, the old mark is still a valid lower bound on the applied slot.
                let _ = mark.raise(last);
            }
            if let Err(error) = self.apply(&mut batch) {
                return (self.failed)(error);
            }

            if !send_blocking(&self.core, Input::Applied(last)) {
                return;
            }
        }
    }

    /// Empties `batch` into the state machine, and responds to the clients of this process.
    fn apply(&mut self, batch: &mut Vec<Entry>) -> Result<(), ApplierError> {
        let mut late = Vec::new();
        let result = self.machine.apply_entries(
            batch.iter(),
            // X1: every process numbers its requests from 1, so only the process number tells whose they are.
            |id| id.origin == self.me.node && id.boot == self.boot,
            |id, applied| {
                let id = RequestId(id.sequence);
                if matches!(applied.result, Err(KvError::TooLate)) && self.waiters.is_waiting(id) {
                    late.push((id, applied));
                } else {
                    self.waiters.applied(id, applied);
                }
            },
        );
        batch.clear();
        self.leases.apply_changes(&self.machine.take_lease_events());
        result.map_err(ApplierError::Failed)?;

        // X1: a command fails with `TooLate` for one of two reasons. Either a newer process of this node exists, or the
        // command was delayed until too many later commands had been applied. Only the first reason is fatal.
        if !late.is_empty() && self.machine.newest_process(self.me.node) != self.boot {
            return Err(ApplierError::Superseded);
        }
        for (id, applied) in late {
            self.waiters.applied(id, applied);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use base::clock::Clock;
    use bytes::Bytes;
    use paxos::{Batch, CommandId, Value};
    use prometheus::Registry;
    use quorum::{Incarnation, NodeId};
    use status::NodeStatus;
    use storage::machine::reply::CommandResult;
    use storage::machine::{Command, Put};
    use storage::tables::MemoryTables;

    use super::*;
    use crate::metrics::LeaseMetrics;
    use crate::requests::{self, RequestError};

    const BOOT: u64 = 5;

    /// Applies the `earlier` commands, given as (process number, sequence number), and then this process's first
    /// command. Returns the response to that command's client, and the applier's error if it stopped.
    async fn first_after(
        earlier: impl Iterator<Item = (u64, u64)>,
    ) -> (Result<CommandResult, RequestError>, Option<ApplierError>) {
        let (requests, mut inbox) = requests::open(Clock::start(), 8, NodeStatus::default());
        let payload = Command::Put(Put::default()).encode();
        let client = tokio::spawn({
            let (requests, payload) = (requests.clone(), payload.clone());
            async move { requests.propose(payload, Duration::from_secs(60)).await }
        });
        assert!(matches!(inbox.inputs.recv().await, Some(Input::Propose { .. })));
        let me = MemberId {
            node: NodeId(1),
            incarnation: Incarnation(1),
        };
        let metrics = LeaseMetrics::new(&Registry::new());
        let (core, mut applied) = mpsc::channel(1024);
        let (failed, stopped) = std::sync::mpsc::sync_channel(1);
        let mut applier = Applier::start(
            ReservedThread::start("applier").expect("a thread"),
            (
                StateMachine::open(MemoryTables::new(), 1 << 10).expect("memory does not fail"),
                None,
            ),
            (me, BOOT),
            inbox.waiters.clone(),
            Arc::new(LeaseTable::new(Clock::start(), 0, std::iter::empty(), metrics)),
            core,
            move |why| failed.send(why).expect("the test holds the receiver"),
        );
        for (slot, (boot, sequence)) in (1..).zip(earlier.chain([(BOOT, 1)])) {
            let id = CommandId {
                origin: me.node,
                boot,
                sequence,
            };
            let payload: Bytes = payload.clone();
            let value = Value::Commands(Batch::pack(&[paxos::Command { id, payload }]));
            let slot = Slot(slot);
            applier.push(Entry { slot, value });
        }
        applier.submit(Time::ZERO, || true).expect("it runs");
        applier.finish();
        while applied.try_recv().is_ok() {}
        requests.close();
        (client.await.expect("no panic"), stopped.try_recv().ok())
    }

    #[tokio::test]
    async fn a_command_that_many_later_ones_overtook_is_refused_and_the_node_goes_on() {
        let (answer, stopped) = first_after((1..=300).map(|number| (BOOT, 2 * number))).await;
        assert_eq!(answer.expect("an answer").result, Err(KvError::TooLate));
        assert_eq!(stopped, None);
    }

    #[tokio::test]
    async fn a_node_exits_when_the_cluster_knows_a_later_process_of_it() {
        let (answer, stopped) = first_after([(BOOT + 1, 1)].into_iter()).await;
        assert_eq!(
            (answer, stopped),
            (Err(RequestError::Stopping), Some(ApplierError::Superseded))
        );
    }
}
