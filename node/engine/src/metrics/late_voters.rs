//! Counts the commits that a voter has delayed.
//!
//! The last vote of a quorum does not identify the voter that was late: if a near voter is slow, a healthy far one
//! completes the quorum. So a slow commit is counted for the members of the nearest quorum for which it had to wait.

use std::time::Duration;

use control::write_path::transfer_time;
use parking_lot::Mutex;
use paxos::Time;
use prometheus::{IntCounter, IntCounterVec, Registry};
use quorum::{Configuration, Member, NodeId, NodeSet, Phase, QuorumSystem as _};
use status::{NodeStatus, Role};

use super::counters;

/// A commit is late if it exceeds the round trip to the nearest quorum by a quarter, and by at least this much, which
/// allows for a healthy fsync.
const MIN_DELAY: Duration = Duration::from_millis(20);

/// `synod_quorum_late_total`.
pub(super) struct LateVoters {
    late: IntCounterVec,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The counters by member index; `None` for a learner.
    voters: Vec<Option<(NodeId, IntCounter)>>,
    nearest: Option<NearestQuorum>,
    /// When healthy voters would have received the last batch, without the round trip. Later batches wait for it.
    transferred: Option<Time>,
}

/// The quorum that should commit.
#[derive(Copy, Clone)]
struct NearestQuorum {
    members: NodeSet,
    round_trip: Duration,
}

impl LateVoters {
    pub(super) fn new(registry: &Registry) -> LateVoters {
        LateVoters {
            late: counters(
                registry,
                "synod_quorum_late_total",
                "Commits that took longer than the round trips predict, by the member of the nearest quorum whose \
                 vote was late. Counted by the leader.",
                &["peer", "peer_name"],
            ),
            state: Mutex::default(),
        }
    }

    /// Replaces all series with one for each voter of `configuration`.
    pub(super) fn set_members(&self, configuration: &Configuration) {
        self.late.reset();
        let voter = |(member, index): (&Member, u8)| {
            let labels = [&member.node.to_string(), &member.name];
            let is_voter = configuration.universe().contains(index);
            is_voter.then(|| (member.node, self.late.with_label_values(&labels)))
        };
        *self.state.lock() = State {
            voters: configuration.members().iter().zip(0..).map(voter).collect(),
            ..State::default()
        };
    }

    /// Finds the nearest quorum from the current round trips.
    pub(super) fn update(&self, status: &NodeStatus, configuration: &Configuration) {
        // During a change, the voters of a commit may be indexes into another configuration.
        let is_counting = status.role == Role::Leader && !status.is_changing();
        let nearest = is_counting.then(|| NearestQuorum::find(status, configuration));
        self.state.lock().nearest = nearest.flatten();
    }

    /// Records a commit whose quorum `voters` was completed by `last`.
    pub(super) fn record(&self, proposed: Time, chosen: Time, bytes: usize, voters: NodeSet, last: NodeId) {
        let mut state = self.state.lock();
        let Some(nearest) = state.nearest else {
            return;
        };
        let started = state.transferred.map_or(proposed, |previous| previous.max(proposed));
        let transferred = chosen.min(started + transfer_time(bytes as u64, nearest.round_trip));
        state.transferred = Some(transferred);
        if chosen.since(transferred) <= nearest.round_trip + MIN_DELAY.max(nearest.round_trip / 4) {
            return;
        }
        for index in nearest.members {
            if let Some(Some((node, late))) = state.voters.get(usize::from(index))
                && (*node == last || !voters.contains(index))
            {
                late.inc();
            }
        }
    }
}

impl NearestQuorum {
    /// Returns `None` if the members that are connected and vote form no quorum.
    fn find(status: &NodeStatus, configuration: &Configuration) -> Option<NearestQuorum> {
        let round_trip_micros = |node| {
            if status.abstention(node).is_some() {
                return None;
            }
            if node == status.node {
                return Some(0);
            }
            let member = status.member(node).filter(|member| member.connected)?;
            Some((member.round_trip_ms? * 1000.0) as u64)
        };
        let members = configuration.members().iter();
        let costs = Vec::from_iter(members.map(|member| round_trip_micros(member.node).unwrap_or(u64::MAX)));
        let members = configuration.pick(Phase::Two, &costs)?;
        let round_trip = Duration::from_micros(members.iter().map(|index| costs[usize::from(index)]).max()?);
        Some(NearestQuorum { members, round_trip })
    }
}

#[cfg(test)]
mod tests {
    use quorum::{Epoch, Incarnation, Proposal};
    use status::MemberStatus;

    use super::*;

    fn majority(nodes: &[u64]) -> Configuration {
        let members = nodes.iter().map(|node| Member {
            node: NodeId(*node),
            incarnation: Incarnation(1),
            name: format!("n{node}"),
            region: format!("r{node}"),
            zone: format!("r{node}"),
            address: format!("10.0.0.{node}:7400"),
            client_url: String::new(),
            role: quorum::Role::Voter,
        });
        let proposal = Proposal {
            epoch: Epoch(1),
            alpha: 16,
            system: "majority".parse().expect("a system"),
            members: members.collect(),
        };
        Configuration::new(proposal).expect("a valid configuration")
    }

    fn counts(registry: &Registry) -> Vec<(String, u64)> {
        let families = registry.gather();
        let series = families.iter().flat_map(|family| family.get_metric());
        let count = |series: &prometheus::proto::Metric| {
            let name = series.get_label()[1].value().to_owned();
            (name, series.get_counter().get_value() as u64)
        };
        series.map(count).collect()
    }

    /// n1 leads, n2 is 10 ms away, and n3 100 ms.
    fn leader(is_n2_connected: bool) -> (Registry, LateVoters) {
        let peer = |node, round_trip_ms, connected| MemberStatus {
            node: NodeId(node),
            round_trip_ms: Some(round_trip_ms),
            connected,
            ..MemberStatus::default()
        };
        let status = NodeStatus {
            node: NodeId(1),
            role: Role::Leader,
            members: vec![peer(2, 10.0, is_n2_connected), peer(3, 100.0, true)],
            ..NodeStatus::default()
        };
        let (registry, configuration) = (Registry::new(), majority(&[1, 2, 3]));
        let metrics = LateVoters::new(&registry);
        metrics.set_members(&configuration);
        metrics.update(&status, &configuration);
        (registry, metrics)
    }

    fn at(millis: u64) -> Time {
        Time::ZERO + Duration::from_millis(millis)
    }

    /// Returns the voters that one small commit is counted for.
    fn late(is_n2_connected: bool, millis: u64, voters: [u8; 2], last: u64) -> Vec<String> {
        let (registry, metrics) = leader(is_n2_connected);
        metrics.record(at(0), at(millis), 100, voters.into_iter().collect(), NodeId(last));
        let counted = counts(&registry).into_iter().filter(|(_, count)| *count > 0);
        counted.map(|(name, _)| name).collect()
    }

    /// Returns how often n2 is late. A commit has the times of its proposal and of n2's vote, and its size.
    fn late_commits(commits: &[(u64, u64, usize)]) -> u64 {
        let (registry, metrics) = leader(true);
        for &(proposed, chosen, bytes) in commits {
            metrics.record(at(proposed), at(chosen), bytes, [0, 1].into_iter().collect(), NodeId(2));
        }
        counts(&registry)[1].1
    }

    #[test]
    fn a_large_batch_is_late_only_if_its_size_does_not_explain_the_commit() {
        assert_eq!(late_commits(&[(0, 120, 1 << 20)]), 0);
        assert_eq!(late_commits(&[(0, 300, 1 << 20)]), 1);
        assert_eq!(late_commits(&[(0, 100, 100_000)]), 1);
    }

    #[test]
    fn waiting_for_an_earlier_batch_is_not_late() {
        assert_eq!(late_commits(&[(0, 120, 1 << 20), (1, 121, 100)]), 0);
        assert_eq!(late_commits(&[(0, 120, 100), (1, 121, 100)]), 2);
        assert_eq!(
            late_commits(&[(0, 15, 1 << 20), (20, 100, 100)]),
            1,
            "the large batch had committed"
        );
    }

    #[test]
    fn a_slow_commit_counts_for_the_late_voter_and_not_for_the_last() {
        assert_eq!(late(true, 102, [0, 2], 3), ["n2"], "the far voter has replaced it");
        assert_eq!(
            late(true, 60, [0, 1], 2),
            ["n2"],
            "it was still faster than the far voter"
        );
        assert_eq!(late(true, 102, [1, 2], 3), ["n1"], "the leader's own vote");
    }

    #[test]
    fn nobody_is_late_if_the_round_trips_explain_the_commit() {
        assert_eq!(late(true, 15, [0, 1], 2), [""; 0]);
        assert_eq!(late(false, 102, [0, 2], 3), [""; 0]);
    }

    #[test]
    fn a_removed_member_leaves_no_series() {
        let registry = Registry::new();
        let metrics = LateVoters::new(&registry);
        metrics.set_members(&majority(&[1, 2, 3]));
        metrics.set_members(&majority(&[1, 3, 4]));
        let names = Vec::from_iter(counts(&registry).into_iter().map(|(name, _)| name));
        assert_eq!(names, ["n1", "n3", "n4"]);
    }
}
