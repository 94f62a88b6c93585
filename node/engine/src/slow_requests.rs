//! Logs a warning about a slow request, with a breakdown of its time.
//!
//! A request measures its own stages. Commits, fsyncs and applies are shared by a whole batch of requests, so the
//! driver records the slow ones for each log. The warning shows the longest commit, fsync and apply that finished
//! during the request.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use paxos::effect::Input;
use paxos::{Slot, WriteId};
use quorum::NodeId;
use settings::Settings;
use settings::keyspace::DEFAULT;
use tracing::warn;

use crate::client_connection::{ClientConnection, ClientName};
use crate::requests::RequestHandle;
use crate::trace_parent::TraceParent;

/// The minimum time between two warnings of one keyspace.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);

/// A step is recorded if it takes at least `threshold / RECORD_DIVISOR`.
const RECORD_DIVISOR: u32 = 10;

/// The number of slow steps that are kept.
const MAX_STEPS: usize = 256;

/// The maximum number of start times that are kept, separately for unfinished journal writes and for unapplied slots.
const MAX_PENDING: usize = 4096;

/// A step of the log that requests wait for.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum LogStep {
    /// The time from proposing a slot until its quorum is complete. The given node cast the last vote.
    Quorum(NodeId),
    /// From submitting a write to the journal until its fsync.
    Fsync,
    /// From choosing a slot until it is applied.
    Apply,
}

/// Records the slow steps of one log, and rate-limits its warnings.
pub struct SlowRequestLog {
    keyspace: String,
    /// The duration from which a request is slow. Zero disables the warning.
    threshold: Duration,
    state: Mutex<SlowLogState>,
}

#[derive(Default)]
struct SlowLogState {
    /// The slow steps with their end times and durations, oldest first.
    steps: VecDeque<(LogStep, Instant, Duration)>,
    warned: Option<Instant>,
    /// Slow requests since the last warning.
    suppressed: u64,
}

impl SlowRequestLog {
    /// Creates the recorder for the log with these settings.
    #[must_use]
    pub fn new(settings: &Settings) -> SlowRequestLog {
        SlowRequestLog {
            keyspace: settings.keyspace_name().unwrap_or(DEFAULT).to_owned(),
            threshold: settings.log.slow_request,
            state: Mutex::default(),
        }
    }

    /// Records the commit of a slot. `took` is the time since its proposal, and `last` is the node whose vote completed
    /// the quorum.
    pub(crate) fn record_quorum(&self, took: Duration, last: NodeId) {
        self.record(LogStep::Quorum(last), took);
    }

    fn record(&self, step: LogStep, took: Duration) {
        if self.threshold.is_zero() || took < self.threshold / RECORD_DIVISOR {
            return;
        }
        let mut state = self.state.lock();
        if state.steps.len() == MAX_STEPS {
            state.steps.pop_front();
        }
        state.steps.push_back((step, Instant::now(), took));
    }
}

impl SlowLogState {
    /// Returns the number of suppressed warnings if another warning may be logged now, and `None` otherwise.
    fn admit_warning(&mut self, now: Instant) -> Option<u64> {
        if self.warned.is_some_and(|warned| now < warned + WARNING_INTERVAL) {
            self.suppressed += 1;
            return None;
        }
        self.warned = Some(now);
        Some(std::mem::take(&mut self.suppressed))
    }

    /// Returns the longest step of a kind that finished at or after `since`.
    fn longest(&self, since: Instant, is_kind: impl Fn(LogStep) -> bool) -> Option<(LogStep, Duration)> {
        let steps = self
            .steps
            .iter()
            .filter(|(step, ended, _)| *ended >= since && is_kind(*step));
        steps
            .map(|(step, _, took)| (*step, *took))
            .max_by_key(|(_, took)| *took)
    }
}

/// The driver's measurement of fsyncs and applies.
#[derive(Default)]
pub struct StepTimer {
    writes: VecDeque<(WriteId, Instant)>,
    slots: VecDeque<(Slot, Instant)>,
}

impl StepTimer {
    /// Records that the writes starting at `first` were submitted to the journal.
    pub(crate) fn begin_write(&mut self, first: WriteId) {
        if self.writes.len() < MAX_PENDING {
            self.writes.push_back((first, Instant::now()));
        }
    }

    /// Records that a slot was passed to the applier.
    pub(crate) fn begin_apply(&mut self, slot: Slot) {
        if self.slots.len() < MAX_PENDING {
            self.slots.push_back((slot, Instant::now()));
        }
    }

    /// Records the step that `input` completes, if any.
    pub(crate) fn observe(&mut self, input: &Input, slow: &SlowRequestLog) {
        let ended = match input {
            Input::Persisted(write) => finish(&mut self.writes, *write).map(|took| (LogStep::Fsync, took)),
            Input::Applied(slot) => finish(&mut self.slots, *slot).map(|took| (LogStep::Apply, took)),
            _ => None,
        };
        if let Some((step, took)) = ended {
            slow.record(step, took);
        }
    }
}

/// Removes all entries up to `last`, and returns the age of the oldest one.
fn finish<T: Ord + Copy>(pending: &mut VecDeque<(T, Instant)>, last: T) -> Option<Duration> {
    let done = pending.partition_point(|(id, _)| *id <= last);
    pending.drain(..done).next().map(|(_, begun)| begun.elapsed())
}

/// The stages of a request, in their order.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum RequestStage {
    /// The request waits for the write rate limit or for throttling.
    Queue,
    /// The request waits for its write to be committed and applied, or for the read barrier of a linearizable read.
    Consensus,
    /// The state is read.
    Read,
}

/// Identifies the user of a request. That takes time, so it is done only for a slow one.
pub trait RequestUser: Sync {
    /// Returns the user of the request's token, if it has a valid one.
    fn user(&self) -> Option<String>;
}

/// Measures one request. Dropping it logs a warning if the request was slow, even if its client has disconnected.
pub struct RequestTimer<'r> {
    slow: Option<&'r SlowRequestLog>,
    requests: &'r RequestHandle,
    user: &'r dyn RequestUser,
    method: &'static str,
    bytes: usize,
    begun: Instant,
    /// When each stage after the first began.
    stages: [Option<Instant>; 2],
}

impl<'r> RequestTimer<'r> {
    /// Starts timing a request of `bytes` bytes in [`RequestStage::Queue`].
    #[must_use]
    pub fn start(
        slow: Option<&'r SlowRequestLog>,
        requests: &'r RequestHandle,
        user: &'r dyn RequestUser,
        method: &'static str,
        bytes: usize,
    ) -> RequestTimer<'r> {
        RequestTimer {
            slow: slow.filter(|slow| !slow.threshold.is_zero()),
            requests,
            user,
            method,
            bytes,
            begun: Instant::now(),
            stages: [None; 2],
        }
    }

    /// Records that the request enters `stage`.
    pub fn enter(&mut self, stage: RequestStage) {
        match stage {
            RequestStage::Queue => {}
            RequestStage::Consensus => self.stages[0] = Some(Instant::now()),
            RequestStage::Read => self.stages[1] = Some(Instant::now()),
        }
    }

    fn warn(&self, slow: &SlowRequestLog, now: Instant) {
        let status = self.requests.status();
        // With local reads, writes may be delayed on purpose by up to `write_within`, so that time does not count as
        // slow.
        if now - self.begun < slow.threshold + Duration::from_millis(status.reads.write_within_ms) {
            return;
        }
        let mut state = slow.state.lock();
        let Some(suppressed) = state.admit_warning(now) else {
            return;
        };
        let quorum = state.longest(self.begun, |step| matches!(step, LogStep::Quorum(_)));
        let [fsync, apply] =
            [LogStep::Fsync, LogStep::Apply].map(|kind| state.longest(self.begun, |step| step == kind));
        drop(state);

        let read = self.stages[1].unwrap_or(now);
        let consensus = self.stages[0].unwrap_or(read);
        let took = |step: Option<(LogStep, Duration)>| step.map(|(_, took)| took);
        let name = |node| status.member(node).map(|member| member.name.as_str());
        let waited_for = match quorum {
            Some((LogStep::Quorum(node), _)) => name(node),
            _ => None,
        };
        let remote_leader = status.leader.filter(|leader| *leader != status.node);
        let remote_leader = remote_leader.filter(|_| self.stages[0].is_some());
        let forwarding = (read - consensus).saturating_sub(took(apply).unwrap_or_default());
        let connection = ClientConnection::current();
        let client_name = ClientName::of(self.user.user(), connection.as_ref());
        warn!(
            keyspace = %slow.keyspace,
            method = %self.method,
            client = connection.map(|connection| tracing::field::display(connection.address)),
            client_name = client_name.map(|name| tracing::field::display(name.escaped())),
            traceparent = TraceParent::current().map(tracing::field::display),
            request_bytes = self.bytes,
            took_ms = millis(now - self.begun),
            queue_ms = millis(consensus - self.begun),
            consensus_ms = millis(read - consensus),
            read_ms = self.stages[1].map(|read| millis(now - read)),
            forwarded_to = remote_leader.and_then(name),
            forwarding_ms = remote_leader.map(|_| millis(forwarding)),
            quorum_ms = took(quorum).map(millis),
            waited_for,
            fsync_ms = took(fsync).map(millis),
            apply_ms = took(apply).map(millis),
            has_quorum = status.can_commit(),
            suppressed,
            "slow request"
        );
    }
}

impl Drop for RequestTimer<'_> {
    fn drop(&mut self) {
        let now = Instant::now();
        if let Some(slow) = self.slow.filter(|slow| now - self.begun >= slow.threshold) {
            self.warn(slow, now);
        }
    }
}

fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_are_rate_limited_and_count_the_suppressed_ones() {
        let (mut state, begun) = (SlowLogState::default(), Instant::now());
        let seconds = [0, 1, 4, 5, 6, 60];
        let admitted = seconds.map(|second| state.admit_warning(begun + Duration::from_secs(second)));
        assert_eq!(admitted, [Some(0), None, None, Some(2), None, Some(1)]);
    }
}
