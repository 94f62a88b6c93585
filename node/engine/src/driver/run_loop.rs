//! The driver's loop: waits for inputs, and passes them to the core in batches.

use std::time::Duration;

use futures_util::StreamExt;
use paxos::effect::Input;
use paxos::{DiskSpace, Slot, Time};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};
use transport::{FailureHint, InboundFrames};

use super::signals::Signal;
use super::{Driver, DriverError, ExitReason};

/// The maximum number of inputs per channel that are passed to the core before its outputs are executed. This bounds
/// the delay of outputs.
const MAX_STEPS: usize = 2048;

/// After this many inputs, the driver lets other tasks run even if more inputs are ready.
const MAX_UNYIELDED_INPUTS: usize = 8;

/// For how long after concurrent requests the driver expects more of them.
const BATCHING_DURATION: Duration = Duration::from_millis(100);

/// The inputs that the core gets before its next outputs are executed.
struct InputBatch {
    internal: Vec<Input>,
    frames: Vec<InboundFrames>,
    requests: Vec<Input>,
    failure_hint: Option<FailureHint>,
}

impl InputBatch {
    fn new() -> InputBatch {
        InputBatch {
            internal: Vec::with_capacity(MAX_STEPS),
            frames: Vec::with_capacity(MAX_STEPS),
            requests: Vec::with_capacity(MAX_STEPS),
            failure_hint: None,
        }
    }
}

impl Driver {
    pub(super) async fn run_loop(&mut self, stop: watch::Receiver<bool>) -> Result<ExitReason, DriverError> {
        let mut signals = self.subscribe(stop);
        let mut batch = InputBatch::new();

        // The core must know what the archiver needs before its first outputs, which may trim the log.
        self.sample_backup_progress();
        self.update_log_retention();
        if let Some(slot) = self.drain_outputs()? {
            return Ok(ExitReason::Install(slot));
        }

        let mut timer = std::pin::pin!(sleep_until(Instant::now()));
        let mut armed_for = None;
        let mut batches_until = None;
        let mut unyielded = 0;
        loop {
            // Most batches leave the deadline unchanged, so they need not reset the timer.
            let deadline = self.deadline();
            if armed_for != Some(deadline) || timer.is_elapsed() {
                armed_for = Some(deadline);
                timer.as_mut().reset(self.instant(deadline));
            }

            let exit_if_closed = |count: usize| (count == 0).then_some(ExitReason::Stopped);
            let exit = tokio::select! {
                biased;
                Some(signal) = signals.next() => self.on_signal(signal, &mut batch),
                count = self.internal_inputs.recv_many(&mut batch.internal, MAX_STEPS) => exit_if_closed(count),
                count = self.frames.recv_many(&mut batch.frames, MAX_STEPS) => exit_if_closed(count),
                count = self.requests.recv_many(&mut batch.requests, MAX_STEPS) => exit_if_closed(count),
                () = &mut timer => None,
            };
            if let Some(reason) = exit {
                return Ok(reason);
            }

            // Let ready tasks run first, so that the requests of other clients join this batch.
            batches_until.take_if(|until| *until <= self.clock.now());
            if !batch.requests.is_empty() || unyielded >= MAX_UNYIELDED_INPUTS || batches_until.is_some() {
                unyielded = 0;
                tokio::task::yield_now().await;
            }
            receive_available(&mut self.internal_inputs, &mut batch.internal);
            receive_available(&mut self.frames, &mut batch.frames);
            receive_available(&mut self.requests, &mut batch.requests);
            self.report_cancellations();

            let now = self.clock.now();
            unyielded += batch.internal.len() + batch.frames.iter().map(|inbound| inbound.frames.len()).sum::<usize>();
            if batch.requests.len() > 1 {
                batches_until = Some(now + BATCHING_DURATION);
            }

            if let Some(reason) = self.process_batch(now, &mut batch)? {
                return Ok(reason);
            }
        }
    }

    /// Returns when the driver must wake up even if no input arrives.
    fn deadline(&self) -> Time {
        let others = [
            self.vote_checks.deadline(),
            self.commit_notices.deadline(),
            self.applier.deadline(),
        ];
        others.into_iter().flatten().fold(self.replica.deadline().0, Time::min)
    }

    /// Converts a time of the core for the timer. A time that the clock cannot represent becomes a distant one.
    fn instant(&self, at: Time) -> Instant {
        match self.clock.instant(at) {
            Some(instant) => Instant::from_std(instant),
            None => Instant::now() + Duration::from_secs(3600),
        }
    }

    /// Handles a signal. Returns a reason if the driver must exit.
    fn on_signal(&mut self, signal: Signal, batch: &mut InputBatch) -> Option<ExitReason> {
        match signal {
            Signal::Exit(reason) => return Some(reason),
            Signal::PeerFailed(hint) => batch.failure_hint = Some(hint),
            Signal::PeriodicTasksDue(lateness) => {
                self.run_periodic_tasks(lateness);

                // C4: a repair trims the journal, which lacks the newest configuration while the disk is full.
                let is_full = self.publisher.core_space == DiskSpace::Exhausted || self.disk_on_reserve().is_some();
                if self.publisher.comparison.is_repair_requested() && !is_full {
                    return Some(ExitReason::Repair);
                }
            }
            Signal::Reconnected => self.report_losses(),
            Signal::Backlog(backlog) => self.report_backlog(backlog),
            Signal::StatusChanged => self.publish(),
            // X6: the loop reports the cancellations whenever it wakes.
            Signal::RequestCancelled => {}
        }
        None
    }

    /// Empties `batch` into the core, and executes the outputs. Returns a reason if the driver must exit.
    fn process_batch(&mut self, now: Time, batch: &mut InputBatch) -> Result<Option<ExitReason>, DriverError> {
        let space_before = self.publisher.core_space;
        let applied = self.process_internal_inputs(now, &mut batch.internal);
        self.update_pause(now, self.disk_on_reserve());

        for inbound in batch.frames.drain(..) {
            self.receive(now, inbound);
        }
        // The peer's last frames come first, because they would refute the hint.
        if let Some(hint) = batch.failure_hint.take() {
            self.report_failure_hint(now, hint);
        }

        for request in batch.requests.drain(..) {
            // X6: the core cannot cancel a request that it has not seen, so such a request is dropped here.
            if !self.waiters.is_cancelled_write(&request) {
                self.recorder.on_request(&request);
                self.replica.handle_input(now, request);
            }
        }

        // Timers come last, because the inputs may contain the responses for which they wait.
        if self.vote_checks.deadline().is_some_and(|deadline| deadline <= now) {
            self.answer_vote_checks(now);
        }
        if self.replica.deadline().0 <= now {
            self.replica.handle_input(now, Input::Tick);
        }

        if let Some(slot) = self.drain_outputs()? {
            return Ok(Some(ExitReason::Install(slot)));
        }

        if let Some(slot) = applied {
            self.leases.on_applied(slot);
            self.applied.notify_one();
        }

        // Building the status is too expensive for every batch, so other changes wait for the periodic tasks.
        let has_space_changed = self.publisher.core_space != space_before;
        if has_space_changed || (applied.is_some() && self.publisher.is_stale_after_apply()) {
            self.publish();
        }
        Ok(None)
    }

    /// Empties `inputs` into the core. Returns the last slot that they report as applied.
    fn process_internal_inputs(&mut self, now: Time, inputs: &mut Vec<Input>) -> Option<Slot> {
        let mut applied = None;
        for input in inputs.drain(..) {
            match input {
                Input::Receive(ref envelope) => self.recorder.on_received(now, envelope),
                Input::Space(level) => self.publisher.core_space = level,
                Input::Applied(slot) => {
                    let queued = self.applier.last_queued();
                    assert!(slot <= queued, "slot {slot} is applied, but only {queued} was queued");
                    applied = Some(slot);
                    self.sample_backup_progress();
                }
                Input::SnapshotRefused { snapshot } if self.snapshots.lacks_space() => {
                    self.replica.handle_input(now, Input::PostponeSnapshot(snapshot));
                }
                _ => {}
            }
            self.replica.handle_input(now, input);
        }
        applied
    }
}

/// Moves the inputs that are available without waiting into `to`, until `to` contains [`MAX_STEPS`] inputs.
fn receive_available<T>(from: &mut mpsc::Receiver<T>, to: &mut Vec<T>) {
    while to.len() < MAX_STEPS
        && let Ok(next) = from.try_recv()
    {
        to.push(next);
    }
}
