//! The node's pauses and CPU waits, and the round trips and losses of its links.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use control::write_path::{LinkSample, NodeRecord, Pause, UsualRoundTrips};
use paxos::Time;
use quorum::NodeId;
use transport::{PathMeasurement, Transport};

use super::marks::{MAX_AGE, as_micros, micros};

/// The time between two measurements of the links that are kept.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// For how long measurements are kept.
const MAX_SAMPLE_AGE: Duration = Duration::from_secs(12);
/// The number of pauses that are kept at most.
const MAX_PAUSES: usize = 128;

/// The number of timers whose lateness is kept, and the lateness that a timer has on an idle node.
const MAX_TIMERS: usize = 12;
const TIMER_RESOLUTION: Duration = Duration::from_millis(2);

/// The recent conditions at this node.
#[derive(Default)]
pub(super) struct Conditions {
    pub(super) round_trips: UsualRoundTrips,
    pauses: VecDeque<Pause>,
    /// How late the last timers of a task were handled.
    lateness: VecDeque<Duration>,
    samples: VecDeque<LinkSample>,
    /// The newest measurement since the last of `samples`. It shows a delay that has only just begun.
    latest: Vec<LinkSample>,
    /// The numbers of sent and lost packets of each link at the last of `samples`.
    counts: BTreeMap<NodeId, (u64, u64)>,
    sampled_at: Option<Time>,
}

impl Conditions {
    pub(super) fn record_pause(&mut self, now: Time, duration: Duration) {
        if self.pauses.len() == MAX_PAUSES {
            self.pauses.pop_front();
        }
        let (start, end) = (micros(now.before(duration)), micros(now));
        self.pauses.push_back(Pause { start, end });
    }

    pub(super) fn record_timer(&mut self, lateness: Duration) {
        if self.lateness.len() == MAX_TIMERS {
            self.lateness.pop_front();
        }
        self.lateness.push_back(lateness.saturating_sub(TIMER_RESOLUTION));
    }

    /// Returns the median lateness, which single pauses do not affect.
    fn task_delay(&self) -> Duration {
        let mut sorted = Vec::from_iter(self.lateness.iter().copied());
        sorted.sort_unstable();
        sorted
            .get(sorted.len().saturating_sub(1) / 2)
            .copied()
            .unwrap_or_default()
    }

    /// Measures the links of the node `me`.
    pub(super) fn sample(&mut self, now: Time, me: NodeId, transport: &Transport) {
        self.pauses.retain(|pause| pause.end >= micros(now.before(MAX_AGE)));

        // A link that has just lost its connection reports zero.
        let links = transport.links();
        let measured = links.iter().filter_map(|link| {
            let round_trip = link.round_trip.filter(|round_trip| !round_trip.is_zero())?;
            Some((link.from, link.to, as_micros(round_trip)))
        });
        self.round_trips.record(micros(now), measured);

        let peers = links.iter().filter(|link| link.from == me).map(|link| link.to);
        let paths = Vec::from_iter(peers.filter_map(|peer| Some((peer, transport.measure_path(peer)?))));
        self.record_paths(now, &paths);
    }

    fn record_paths(&mut self, now: Time, paths: &[(NodeId, PathMeasurement)]) {
        let to_sample = |(peer, path): &(NodeId, PathMeasurement)| {
            // A new connection counts from zero.
            let before = self.counts.get(peer).filter(|(sent, _)| *sent <= path.sent_packets);
            let (sent, lost) = before.copied().unwrap_or_default();
            LinkSample {
                at: micros(now),
                peer: *peer,
                round_trip: as_micros(path.round_trip),
                sent_packets: path.sent_packets - sent,
                lost_packets: path.lost_packets.saturating_sub(lost),
            }
        };
        self.latest = paths.iter().map(to_sample).collect();
        if self.sampled_at.is_some_and(|at| now < at + SAMPLE_INTERVAL) {
            return;
        }

        self.sampled_at = Some(now);
        self.samples
            .retain(|sample| sample.at >= micros(now.before(MAX_SAMPLE_AGE)));
        self.samples.extend(self.latest.drain(..));
        let counts = |(peer, path): &(NodeId, PathMeasurement)| (*peer, (path.sent_packets, path.lost_packets));
        self.counts = paths.iter().map(counts).collect();
    }

    /// Returns the pauses, and the samples of the links to the selected peers.
    pub(super) fn to_record(&self, now: Time, is_selected: impl Fn(NodeId) -> bool) -> NodeRecord {
        NodeRecord {
            now: micros(now),
            pauses: self.pauses.iter().copied().collect(),
            task_delay: as_micros(self.task_delay()),
            links: self
                .samples
                .iter()
                .chain(&self.latest)
                .filter(|sample| is_selected(sample.peer))
                .copied()
                .collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_has_the_newest_measurement_and_counts_each_packet_once() {
        let mut conditions = Conditions::default();
        for tick in 0..7 {
            let path = PathMeasurement {
                round_trip: Duration::from_millis(70 + tick),
                sent_packets: 10 * tick,
                lost_packets: tick,
            };
            let now = Time::ZERO + Duration::from_millis(250 * tick);
            conditions.record_paths(now, &[(NodeId(2), path)]);
        }

        let links = conditions.to_record(Time::ZERO, |_| true).links;
        let figures = |sample: &LinkSample| (sample.round_trip, sample.sent_packets, sample.lost_packets);
        assert_eq!(
            Vec::from_iter(links.iter().map(figures)),
            [(70_000, 0, 0), (74_000, 40, 4), (76_000, 20, 2)]
        );
    }
}
