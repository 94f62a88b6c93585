//! Metrics for the events of the consensus core.

use parking_lot::Mutex;
use paxos::effect::{Record, Write};
use paxos::{Ballot, Event, Time};
use prometheus::{Histogram, HistogramOpts, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Registry};
use quorum::{Configuration, Epoch};
use status::{NodeStatus, Role};

use super::commits::{CommitRecord, CommitTracker};
use super::late_voters::LateVoters;
use super::local_reads::LocalReadMetrics;
use super::{counters, gauge, gauges, geo_histograms, registered};

/// Powers of two, up to beyond the default of `alpha`, which limits the slots in flight.
const SLOT_BUCKETS: [f64; 11] = [1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0];

/// Counts the core's events. The driver passes them on.
pub struct ConsensusMetrics {
    phase1: Histogram,
    phase2: Histogram,
    slots_in_flight: Histogram,
    quorum_wait: prometheus::CounterVec,
    late_voters: LateVoters,
    /// The configuration whose members and regions have series.
    epoch: Mutex<Option<Epoch>>,
    elections: IntCounter,
    hand_offs: IntCounter,
    events: IntCounterVec,
    reluctance: IntGauge,
    clocks: IntGaugeVec,
    lending: LocalReadMetrics,
    ballots: Mutex<SeenBallots>,
    commits: CommitTracker,
}

#[derive(Default)]
struct SeenBallots {
    /// The ballot of the last leader that this node has followed.
    last: Ballot,
    /// The last ballot that was started by a leadership transfer.
    transferred: Ballot,
}

impl ConsensusMetrics {
    /// Registers the metrics.
    #[must_use]
    pub fn new(registry: &Registry) -> ConsensusMetrics {
        let phases = geo_histograms(
            registry,
            "synod_phase_duration_seconds",
            "Time to collect a quorum, by phase.",
            &["phase"],
        );
        let changes = counters(
            registry,
            "synod_leader_changes_total",
            "Leader changes seen by this node, by cause.",
            &["cause"],
        );
        let wait = prometheus::Opts::new(
            "synod_quorum_wait_seconds_total",
            "Time spent waiting for the vote that completed a quorum, by that vote's region.",
        );
        let slots = HistogramOpts::new(
            "synod_slots_in_flight",
            "Slots that are proposed but not yet chosen, sampled whenever the leader proposes.",
        );
        let events = counters(
            registry,
            "synod_consensus_events_total",
            "Consensus events by kind, such as pre-votes (canvass), campaigns (candidacy), step-downs, lost quorums and misaddressed messages.",
            &["event"],
        );
        // Create the series at 0. A series that starts at 1 shows no increase, so an alert would miss the first lost
        // quorum.
        events.with_label_values(&["quorum_lost"]);
        ConsensusMetrics {
            phase1: phases.with_label_values(&["1"]),
            phase2: phases.with_label_values(&["2"]),
            slots_in_flight: registered(registry, Histogram::with_opts(slots.buckets(SLOT_BUCKETS.to_vec()))),
            quorum_wait: registered(registry, prometheus::CounterVec::new(wait, &["phase", "last_region"])),
            late_voters: LateVoters::new(registry),
            epoch: Mutex::default(),
            elections: changes.with_label_values(&["election"]),
            hand_offs: changes.with_label_values(&["handoff"]),
            reluctance: gauge(
                registry,
                "synod_leader_reluctance",
                "The leader's reluctance (inverse leader priority); 0 while this node is not the leader.",
            ),
            events,
            clocks: gauges(
                registry,
                "synod_peer_clock_difference_ppm",
                "Lower bound on a peer's clock drift relative to the leader, in ppm; positive if the peer is faster. Reported by the leader.",
                &["peer"],
            ),
            lending: LocalReadMetrics::new(registry),
            ballots: Mutex::default(),
            commits: CommitTracker::default(),
        }
    }

    /// Returns the tracker of the last commit.
    #[must_use]
    pub fn commits(&self) -> CommitTracker {
        self.commits.clone()
    }

    /// Counts an invalid frame from a peer.
    pub fn count_invalid_frame(&self) {
        self.events.with_label_values(&["garbage"]).inc();
    }

    /// Samples the slots in flight if `writes` contain a leader's votes for its new proposals.
    pub fn record_proposals(&self, writes: &[Write], slots_in_flight: usize) {
        let mut records = writes.iter().flat_map(|write| &write.records);
        if slots_in_flight > 0 && records.any(|record| matches!(record, Record::Voted { .. })) {
            self.slots_in_flight.observe(slots_in_flight as f64);
        }
    }

    /// Counts one event. `region` returns the region of a node.
    pub fn record<'a>(&self, event: &Event, now: Time, region: impl Fn(quorum::NodeId) -> &'a str) {
        let name = match event {
            Event::ChosenAt {
                slot,
                proposed,
                bytes,
                last,
                voters,
            } => {
                let took = now.since(*proposed);
                let seconds = took.as_secs_f64();
                self.commits.record(CommitRecord {
                    slot: *slot,
                    took,
                    last: *last,
                    voters: *voters,
                });
                self.phase2.observe(seconds);
                self.late_voters.record(*proposed, now, *bytes, *voters, *last);
                self.quorum_wait
                    .with_label_values(&["2", region(*last)])
                    .inc_by(seconds);
                return;
            }
            Event::ReadsTaken { reads, by } => return self.lending.count(*reads, *by),
            Event::PhaseOne { took } => {
                self.phase1.observe(took.as_secs_f64());
                return;
            }
            Event::Leading(ballot) | Event::Following(ballot) => {
                let mut ballots = self.ballots.lock();
                if *ballot > ballots.last {
                    ballots.last = *ballot;
                    let handed = ballots.transferred == *ballot;
                    if handed { &self.hand_offs } else { &self.elections }.inc();
                }
                return;
            }
            Event::Called(ballot) => {
                self.ballots.lock().transferred = *ballot;
                return;
            }
            Event::Canvassing => "canvass",
            Event::Preparing(_) => "candidacy",
            Event::SteppedDown { .. } => "step_down",
            Event::HandingOver { .. } => "hand_over_begun",
            Event::HandedOver { .. } => "handed_over",
            Event::HandOverFailed { .. } => "hand_over_failed",
            Event::PrepareWithheld { .. } => "prepare_withheld",
            Event::ClockBeyond { .. } => "clock_beyond",
            Event::ClockWithin { .. } => "clock_within",
            Event::QuorumLost => "quorum_lost",
            Event::QuorumRegained => "quorum_regained",
            Event::Misaddressed(_) => "misaddressed",
            Event::RelayBypassed { .. } => "relay_bypassed",
            Event::Rejected { .. } => "rejected",
            Event::Overtaken { .. } => "overtaken",
            Event::OutOfReach { .. } => "out_of_reach",
            Event::SpaceExhausted => "space_exhausted",
            Event::SpaceRegained => "space_regained",
            Event::ReaderLetGo { .. } => "reader_let_go",
            Event::Stalled { .. } => "stalled",
            Event::SnapshotBegun { .. } => "snapshot_begun",
            Event::SnapshotAbandoned { .. } => "snapshot_abandoned",
            Event::ChangeChosen { .. } => "change_chosen",
            Event::ChangeVoid { .. } => "change_void",
            Event::ConfigurationOpened { .. } => "configuration_opened",
            Event::InForce { .. } => "configuration_in_force",
            Event::ConfigurationRetired { .. } => "configuration_retired",
            Event::MayStop { .. } => "may_stop",
            Event::LeftOut { .. } => "left_out",
        };
        self.events.with_label_values(&[name]).inc();
    }

    /// Updates the metrics from the node's own status, and the configuration in force.
    pub fn update(&self, status: &NodeStatus, configuration: &Configuration) {
        // Members and regions come and go, so their series start again with each configuration.
        if self.epoch.lock().replace(configuration.epoch()) != Some(configuration.epoch()) {
            self.quorum_wait.reset();
            self.late_voters.set_members(configuration);
        }
        self.late_voters.update(status, configuration);

        let leads = status.role == Role::Leader;
        self.reluctance
            .set(if leads { i64::from(status.reluctance) } else { 0 });
        self.lending.update(&status.reads);
        self.clocks.reset();
        for member in &status.members {
            if let Some(parts) = member.clock_difference_ppm {
                self.clocks.with_label_values(&[&member.node.to_string()]).set(parts);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use quorum::NodeId;

    use super::*;

    /// A rolling upgrade transfers leadership once per node, which must not fire an alert.
    #[test]
    fn a_leadership_transfer_is_not_counted_as_an_election() {
        let metrics = ConsensusMetrics::new(&Registry::new());
        let ballot = |round, leader| Ballot {
            round,
            leader: NodeId(leader),
        };
        let record = |event| metrics.record(&event, Time::ZERO, |_| "");
        record(Event::Following(ballot(1, 1)));
        record(Event::Called(ballot(2, 3)));
        record(Event::Following(ballot(2, 3)));
        record(Event::Following(ballot(2, 3)));
        record(Event::Leading(ballot(3, 2)));
        assert_eq!((metrics.elections.get(), metrics.hand_offs.get()), (2, 1));
    }
}
