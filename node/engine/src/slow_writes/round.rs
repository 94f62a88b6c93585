//! Some writes of one log, for which the members are asked together.

use std::collections::BTreeMap;
use std::time::Duration;

use control::write_path::{Evidence, ExplainedWrite, Report, RequestRecord, UsualRoundTrips, explain};
use paxos::ClusterId;
use quorum::{Configuration, Member, NodeId};

use super::marks::micros;
use super::messages::{TimingQuery, TimingReport};
use super::outcomes;
use super::queue::FinishedWrite;
use super::store::{LogWrites, SlowWrites};

/// For how long writes are collected for one round.
const COLLECT_TIME: Duration = Duration::from_millis(750);
/// How long the last write of a round waits for its late votes.
const SETTLE_TIME: Duration = Duration::from_millis(250);

/// The writes of one log that wait for the timings of its members.
pub struct Round {
    writes: LogWrites,
    configuration: Configuration,
    requests: Vec<(FinishedWrite, RequestRecord)>,
    /// Each node's report, and when it arrived.
    reports: BTreeMap<NodeId, (TimingReport, u64)>,
}

impl SlowWrites {
    /// Waits until writes need an explanation, and returns them by log. Takes at least a second.
    pub async fn next_rounds(&self) -> Vec<Round> {
        self.0.has_queued.notified().await;
        tokio::time::sleep(COLLECT_TIME).await;
        let mut by_log = BTreeMap::<ClusterId, Vec<FinishedWrite>>::new();
        for write in self.0.queue.lock().take() {
            by_log.entry(write.log).or_default().push(write);
        }

        tokio::time::sleep(SETTLE_TIME).await;
        let rounds = by_log
            .into_iter()
            .filter_map(|(log, writes)| Round::new(self, log, writes));
        rounds.collect()
    }
}

impl Round {
    /// Looks the writes up in this node's marks. Returns `None` if their log has stopped.
    fn new(node: &SlowWrites, log: ClusterId, finished: Vec<FinishedWrite>) -> Option<Round> {
        let writes = node.find_log(log)?;
        let (me, configuration) = (writes.log.me, writes.log.configuration.lock().clone()?);
        let locate = |write: FinishedWrite| {
            let marks = node
                .0
                .marks
                .lock()
                .find_request(log, write.sequence, write.begun, write.ended);
            let request = RequestRecord {
                origin: me,
                bytes: write.bytes,
                begun: micros(write.begun),
                admitted: micros(write.admitted),
                forwarded: marks.forwarded,
                leader: write.leader,
                has_leader_changed: marks.has_leader_changed,
                slot: marks.chosen.map(|(slot, _)| slot),
                ended: micros(marks.chosen.map_or(write.ended, |(_, chosen)| chosen.max(write.ended))),
            };
            (write, request)
        };

        let mut round = Round {
            writes,
            configuration,
            requests: finished.into_iter().map(locate).collect(),
            reports: BTreeMap::new(),
        };
        round.add_report(me, node.report(me, &round.query()).unwrap_or_default());
        Some(round)
    }

    /// Returns the members to ask. Learners are among them, because they can be relays.
    #[must_use]
    pub fn members(&self) -> &[Member] {
        self.configuration.members()
    }

    /// Returns the question for them.
    #[must_use]
    pub fn query(&self) -> TimingQuery {
        let writes = self
            .requests
            .iter()
            .map(|(write, request)| (write.sequence, request.slot));
        TimingQuery {
            log: self.writes.log.id.0,
            writes: writes.collect(),
        }
    }

    /// Adds the report of `node`, which has just arrived.
    pub fn add_report(&mut self, node: NodeId, report: TimingReport) {
        let now = micros(self.writes.node.clock.now());
        self.reports.insert(node, (report, now));
    }

    /// Explains the writes with the reports that have arrived, and publishes the results.
    pub fn finish(self) {
        let LogWrites { node, log } = &self.writes;
        let round_trips = node.conditions.lock().round_trips.clone();
        for (index, (write, request)) in self.requests.iter().enumerate() {
            let explained = ExplainedWrite {
                started_unix_us: write.started_unix_us,
                keyspace: log.keyspace.clone(),
                method: write.method.to_owned(),
                request_bytes: write.bytes,
                explanation: explain(&self.evidence(index, *request, &round_trips)),
            };
            if write.purposes.is_slow {
                self.publish(write, &explained);
            }
            if let (true, Some(parent), Some(observer)) = (write.purposes.is_sampled, write.parent, node.observer.get())
            {
                observer(parent, &explained);
            }
        }
    }

    fn evidence<'a>(&'a self, index: usize, request: RequestRecord, round_trips: &'a UsualRoundTrips) -> Evidence<'a> {
        let reports = self.reports.iter().filter_map(|(from, (report, arrived))| {
            let (node, slot, arrived) = (&report.node, report.writes.get(index)?, *arrived);
            Some((*from, Report { node, slot, arrived }))
        });
        let log = &self.writes.log;
        let earlier_latency = |leader| log.baseline.lock().earlier_latency(request.ended, leader);
        Evidence {
            request,
            configuration: &self.configuration,
            round_trips,
            reports: reports.collect(),
            earlier_latency: request.leader.and_then(earlier_latency),
            read_lease_wait: log.read_lease_wait(),
        }
    }

    fn publish(&self, write: &FinishedWrite, explained: &ExplainedWrite) {
        let (LogWrites { node, log }, cause) = (&self.writes, explained.explanation.cause.as_ref());
        let (now, is_often_slow) = (node.clock.now(), log.baseline.lock().is_often_slow());
        let mut outcomes = node.outcomes.lock();
        if cause.is_some() {
            outcomes.record(now, explained, is_often_slow);
        }

        let persists = outcomes
            .history
            .persistent(micros(now))
            .iter()
            .any(|known| Some(&known.cause) == cause);
        let is_warning = persists || log.deserves_warning(explained.explanation.took_us);
        if log.is_logged()
            && (is_warning || cause.is_some())
            && let Some(suppressed) = outcomes.admit_event(now, is_warning)
        {
            drop(outcomes);
            outcomes::log(write, explained, is_warning, suppressed);
        }
    }
}
