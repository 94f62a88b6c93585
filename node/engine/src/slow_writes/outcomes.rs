//! Keeps the explanations of slow writes, and logs some of them.

use std::collections::VecDeque;
use std::time::Duration;

use control::write_path::{CauseHistory, ExplainedWrite, Stage};
use paxos::Time;
use tracing::{Level, event};

use super::marks::micros;
use super::queue::FinishedWrite;

/// The number of explanations that are kept.
const MAX_RECENT: usize = 100;
/// The minimum time after an event until a warning, and until an event that is none.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);
const INFO_INTERVAL: Duration = Duration::from_secs(60);

/// The explained slow writes of a node.
#[derive(Default)]
pub(super) struct Outcomes {
    pub(super) recent: VecDeque<ExplainedWrite>,
    pub(super) history: CauseHistory,
    logged_at: Option<Time>,
    warned_at: Option<Time>,
    /// The explanations since the last event.
    suppressed: u64,
}

impl Outcomes {
    pub(super) fn record(&mut self, now: Time, write: &ExplainedWrite, is_often_slow: bool) {
        if self.recent.len() == MAX_RECENT {
            self.recent.pop_front();
        }
        self.recent.push_back(write.clone());
        self.history.record(micros(now), write, is_often_slow);
    }

    /// Returns the number of suppressed events if another one may be logged now, and `None` otherwise.
    pub(super) fn admit_event(&mut self, now: Time, is_warning: bool) -> Option<u64> {
        let (last, interval) = match is_warning {
            true => (self.warned_at, WARNING_INTERVAL),
            false => (self.logged_at, INFO_INTERVAL),
        };
        if last.is_some_and(|last| now < last + interval) {
            self.suppressed += 1;
            return None;
        }

        self.logged_at = Some(now);
        if is_warning {
            self.warned_at = Some(now);
        }
        Some(std::mem::take(&mut self.suppressed))
    }
}

/// Logs the event `slow write`.
pub(super) fn log(request: &FinishedWrite, write: &ExplainedWrite, is_warning: bool, suppressed: u64) {
    let explanation = &write.explanation;
    let stages = Vec::from_iter(explanation.stages.iter().map(describe)).join(", ");
    let last_voter = explanation.voters.iter().find(|voter| voter.completed_quorum);

    // The level of an event must be a constant.
    macro_rules! log_at {
        ($level:expr) => {
            event!(
                $level,
                keyspace = %write.keyspace,
                method = %write.method,
                client = request.client.map(display),
                client_name = request.client_name.as_ref().map(|name| display(name.escaped())),
                traceparent = request.parent.map(display),
                request_bytes = write.request_bytes,
                took_ms = explanation.took_us / 1000,
                expected_ms = explanation.expected_us / 1000,
                cause = explanation.cause.as_ref().map(ToString::to_string),
                cause_ms = explanation.cause.as_ref().map(|_| explanation.cause_us / 1000),
                slot = explanation.slot,
                leader = explanation.leader,
                completed_by = last_voter.map(|voter| voter.node.as_str()),
                stages,
                has_quorum = request.has_quorum,
                suppressed,
                "slow write"
            )
        };
    }
    if is_warning {
        log_at!(Level::WARN);
    } else {
        log_at!(Level::INFO);
    }
}

fn describe(stage: &Stage) -> String {
    let (node, kind, millis) = (&stage.node, stage.kind.name(), stage.duration_us / 1000);
    match &stage.to {
        Some(to) => format!("{node}->{to} {kind} {millis}"),
        None => format!("{node} {kind} {millis}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_rate_limited_and_only_a_warning_delays_a_warning() {
        let mut outcomes = Outcomes::default();
        let events = [
            (0, false),
            (1, true),
            (2, true),
            (30, false),
            (31, true),
            (90, false),
            (91, false),
        ];
        let admitted =
            events.map(|(second, is_warning)| outcomes.admit_event(Time(second * 1_000_000_000), is_warning));
        assert_eq!(admitted, [Some(0), Some(0), None, None, Some(2), None, Some(1)]);
    }
}
