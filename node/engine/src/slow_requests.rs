//! Logs a warning about a slow read, with the duration of its stages. Writes have [their own](crate::slow_writes).

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use settings::Settings;
use settings::keyspace::DEFAULT;
use tracing::warn;

use crate::client_connection::{ClientConnection, ClientName};
use crate::requests::RequestHandle;
use crate::trace_parent::TraceParent;

/// The minimum time between two warnings of one keyspace.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);

/// Rate-limits the warnings of one log.
pub struct SlowRequestLog {
    keyspace: String,
    /// The duration from which a request is slow. Zero disables the warning.
    threshold: Duration,
    state: Mutex<SlowLogState>,
}

#[derive(Default)]
struct SlowLogState {
    warned: Option<Instant>,
    /// Slow requests since the last warning.
    suppressed: u64,
}

impl SlowRequestLog {
    /// Creates the state for the log with these settings.
    #[must_use]
    pub fn new(settings: &Settings) -> SlowRequestLog {
        SlowRequestLog {
            keyspace: settings.keyspace_name().unwrap_or(DEFAULT).to_owned(),
            threshold: settings.log.slow_request,
            state: Mutex::default(),
        }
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
}

/// The stages of a request, in their order.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum RequestStage {
    /// The request waits for throttling.
    Queue,
    /// The request waits for the read barrier of a linearizable read.
    Consensus,
    /// The state is read.
    Read,
}

/// Identifies the user of a request. That takes time, so it is done only for a slow one.
pub trait RequestUser: Sync {
    /// Returns the user of the request's token, if it has a valid one.
    fn user(&self) -> Option<String>;
}

/// Measures one read. Dropping it logs a warning if the read was slow, even if its client has disconnected.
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
        // With local reads, a read may wait for a write that is delayed on purpose by up to `write_within`.
        if now - self.begun < slow.threshold + Duration::from_millis(status.reads.write_within_ms) {
            return;
        }
        let Some(suppressed) = slow.state.lock().admit_warning(now) else {
            return;
        };

        let read = self.stages[1].unwrap_or(now);
        let consensus = self.stages[0].unwrap_or(read);
        let name = |node| status.member(node).map(|member| member.name.as_str());
        let remote_leader = status.leader.filter(|leader| *leader != status.node);
        let remote_leader = remote_leader.filter(|_| self.stages[0].is_some());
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
