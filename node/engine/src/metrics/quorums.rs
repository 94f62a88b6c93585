//! The current health of the quorums: how many failures they can tolerate, and the expected commit latency.
//!
//! The `quorum` crate computes these values from the voting members that this node can reach. That can be slow for a
//! large system, so the values are computed on demand, outside the driver, and cached until their inputs change.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus::{GaugeVec, IntGauge, IntGaugeVec, Opts, Registry};
use quorum::latency::commit_cost;
use quorum::resilience::FailureDomain;
use quorum::{Configuration, NodeId, Phase, Voters};
use serde::Serialize;
use status::{ConfigurationStatus, NodeStatus};

use super::{gauge, gauges, registered};

/// Returns the round-trip time to a peer, or `None` if it is not connected.
pub type RoundTripFn = Box<dyn Fn(NodeId) -> Option<Duration> + Send + Sync>;

/// Both phases, each with its label.
const PHASES: [(Phase, &str); 2] = [(Phase::One, "1"), (Phase::Two, "2")];

/// How many more nodes, zones or regions can fail, in the worst case, before a phase has no quorum. -1 means that the
/// phase already has no quorum.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FaultTolerance {
    /// The number of further nodes that may fail; `None` if there are too many combinations to compute it.
    pub node: Option<i64>,
    /// The number of further zones that may fail; `None` if there are too many combinations to compute it.
    pub zone: Option<i64>,
    /// The number of further regions that may fail; `None` if there are too many combinations to compute it.
    pub region: Option<i64>,
}

impl FaultTolerance {
    fn new(voters: &Voters, phase: Phase) -> FaultTolerance {
        let of = |domain| Some(voters.slack(phase, domain).ok()?.map_or(-1, i64::from));
        FaultTolerance {
            node: of(FailureDomain::Node),
            zone: of(FailureDomain::Zone),
            region: of(FailureDomain::Region),
        }
    }

    fn scopes(self) -> [(&'static str, Option<i64>); 3] {
        [("node", self.node), ("zone", self.zone), ("region", self.region)]
    }
}

/// The current health of the quorums of one phase.
#[derive(Copy, Clone, Debug, PartialEq, Serialize)]
pub struct PhaseHealth {
    /// Whether this node and the voting members that it can reach form a quorum.
    pub reachable: bool,
    /// The current fault tolerance.
    pub slack: FaultTolerance,
    /// The fault tolerance if all members were up.
    pub slack_of_all: FaultTolerance,
    /// The number of members in the smallest quorum.
    pub smallest_quorum: Option<u32>,
    /// The round-trip time from this node to the nearest quorum in milliseconds; `None` if no quorum is reachable.
    pub round_trip_ms: Option<f64>,
}

/// The health of both quorums as seen from this node: the field `outlook` of `/v1/status`.
#[derive(Copy, Clone, Debug, PartialEq, Serialize)]
pub struct QuorumHealth {
    /// The quorums for electing a leader.
    pub phase1: PhaseHealth,
    /// The quorums for committing.
    pub phase2: PhaseHealth,
}

/// The cache key: the configurations, and the reachable voting nodes.
type CacheKey = (Vec<ConfigurationStatus>, Vec<NodeId>);
/// The cached results for each phase: the current tolerance, the tolerance with all members, and the size of the
/// smallest quorum.
type PhaseResults = [(FaultTolerance, FaultTolerance, Option<u32>); 2];

struct CachedAnalysis {
    basis: CacheKey,
    voters: Voters,
    counted: PhaseResults,
}

/// Computes [`QuorumHealth`], and caches the parts that do not depend on round-trip times.
pub struct QuorumAnalyzer {
    reach: RoundTripFn,
    cache: Mutex<Option<CachedAnalysis>>,
}

impl QuorumAnalyzer {
    /// Creates an analyzer with an empty cache.
    #[must_use]
    pub fn new(reach: RoundTripFn) -> QuorumAnalyzer {
        QuorumAnalyzer {
            reach,
            cache: Mutex::new(None),
        }
    }

    /// Returns the current quorum health, or `None` before the node knows a configuration. The first call may be slow.
    #[must_use]
    pub fn health(&self, status: &NodeStatus) -> Option<QuorumHealth> {
        let me = status.node;
        let reach = |node: NodeId| {
            if status.abstention(node).is_some() {
                None
            } else if node == me {
                Some(Duration::ZERO)
            } else {
                (self.reach)(node)
            }
        };
        let mut nodes: Vec<NodeId> = (status.configurations.iter())
            .flat_map(|entry| entry.configuration.members.iter().map(|member| member.node))
            .filter(|node| reach(*node).is_some())
            .collect();
        nodes.sort_unstable();
        nodes.dedup();
        let basis = (status.configurations.clone(), nodes);
        let mut cache = self.cache.lock();
        if cache.as_ref().is_none_or(|cache| cache.basis != basis) {
            *cache = analyze(basis);
        }
        let cache = cache.as_ref()?;
        let phase =
            |phase: Phase, (slack, slack_of_all, smallest_quorum): (FaultTolerance, FaultTolerance, Option<u32>)| {
                let costs = cache
                    .voters
                    .iter()
                    .map(|(configuration, _)| cost(configuration, phase, me, reach));
                let cost = costs
                    .collect::<Option<Vec<u64>>>()
                    .and_then(|costs| costs.into_iter().max());
                PhaseHealth {
                    reachable: cache.voters.has_quorum(phase),
                    slack,
                    slack_of_all,
                    smallest_quorum,
                    round_trip_ms: cost.map(|micros| micros as f64 / 1000.0),
                }
            };
        let [one, two] = cache.counted;
        Some(QuorumHealth {
            phase1: phase(Phase::One, one),
            phase2: phase(Phase::Two, two),
        })
    }
}

fn analyze(basis: CacheKey) -> Option<CachedAnalysis> {
    let configurations: Result<Vec<_>, _> = (basis.0.iter())
        .map(|entry| Configuration::new(entry.configuration.clone()))
        .collect();
    let configurations = configurations.expect("a configuration in force was checked when it was proposed");
    if configurations.is_empty() {
        return None;
    }
    let voters = Voters::new(&configurations, |node| basis.1.contains(&node));
    let all = Voters::all(&configurations);
    let counted = PHASES.map(|(phase, _)| {
        let smallest = configurations
            .iter()
            .map(|configuration| configuration.smallest_quorum(phase).ok());
        let smallest = smallest
            .collect::<Option<Vec<u32>>>()
            .and_then(|sizes| sizes.into_iter().max());
        (
            FaultTolerance::new(&voters, phase),
            FaultTolerance::new(&all, phase),
            smallest,
        )
    });
    Some(CachedAnalysis { basis, voters, counted })
}

/// Returns the round-trip time to the nearest quorum, in microseconds.
fn cost(
    configuration: &Configuration,
    phase: Phase,
    me: NodeId,
    reach: impl Fn(NodeId) -> Option<Duration>,
) -> Option<u64> {
    let micros = |span: Duration| u64::try_from(span.as_micros()).unwrap_or(u64::MAX);
    let members = configuration.members();
    let costs: Vec<u64> = members
        .iter()
        .map(|member| reach(member.node).map_or(u64::MAX, micros))
        .collect();
    // A node that is not a member gets index 255, which no member has.
    let from = members.iter().position(|member| member.node == me);
    let from = from.and_then(|index| u8::try_from(index).ok()).unwrap_or(u8::MAX);
    commit_cost(configuration, phase, from, &costs)
}

/// [`QuorumHealth`] as gauges.
pub struct QuorumGauges {
    quorums: Arc<QuorumAnalyzer>,
    reachable: IntGaugeVec,
    slack: IntGaugeVec,
    slack_of_all: IntGaugeVec,
    smallest: IntGaugeVec,
    round_trip: GaugeVec,
    info: IntGaugeVec,
    changing: IntGauge,
}

impl QuorumGauges {
    /// Registers the gauges.
    #[must_use]
    pub fn new(registry: &Registry, quorums: Arc<QuorumAnalyzer>) -> QuorumGauges {
        let predicted = Opts::new(
            "synod_quorum_round_trip_seconds",
            "Round-trip time to the nearest quorum of the phase. For phase 2 at the leader, this is the commit latency without disk time.",
        );
        QuorumGauges {
            quorums,
            reachable: gauges(
                registry,
                "synod_quorum_reachable",
                "Whether the voting members that this node can reach, including itself, form a quorum of the phase.",
                &["phase"],
            ),
            slack: gauges(
                registry,
                "synod_quorum_slack",
                "How many more nodes, zones or regions can fail, in the worst case, before the phase has no quorum; -1 if it has none now.",
                &["phase", "scope"],
            ),
            slack_of_all: gauges(
                registry,
                "synod_quorum_slack_of_all",
                "The value of synod_quorum_slack with all voters up: the fault tolerance of the quorum system itself.",
                &["phase", "scope"],
            ),
            smallest: gauges(
                registry,
                "synod_quorum_size_nodes",
                "Number of nodes in the smallest quorum of the phase.",
                &["phase"],
            ),
            round_trip: registered(registry, GaugeVec::new(predicted, &["phase"])),
            info: gauges(
                registry,
                "synod_quorum_config_info",
                "Epoch and quorum system of each configuration that is not retired.",
                &["epoch", "system"],
            ),
            changing: gauge(
                registry,
                "synod_reconfiguration_in_progress",
                "Whether a configuration change is committed and the previous configuration is not retired yet.",
            ),
        }
    }

    /// Updates the gauges.
    pub fn update(&self, status: &NodeStatus) {
        self.changing.set(i64::from(status.is_changing()));
        // Epochs only grow, so the series of retired configurations must be removed.
        self.info.reset();
        for entry in &status.configurations {
            let configuration = &entry.configuration;
            let labels = [configuration.epoch.to_string(), configuration.system.to_string()];
            self.info.with_label_values(&[&labels[0], &labels[1]]).set(1);
        }
        let Some(outlook) = self.quorums.health(status) else {
            return;
        };
        for (label, phase) in [("1", outlook.phase1), ("2", outlook.phase2)] {
            self.reachable
                .with_label_values(&[label])
                .set(i64::from(phase.reachable));
            for (gauge, slack) in [(&self.slack, phase.slack), (&self.slack_of_all, phase.slack_of_all)] {
                for (scope, value) in slack.scopes() {
                    match value {
                        Some(value) => gauge.with_label_values(&[label, scope]).set(value),
                        // Remove the series for an unknown value. The error for a series that does not exist is
                        // ignored.
                        None => drop(gauge.remove_label_values(&[label, scope])),
                    }
                }
            }
            if let Some(size) = phase.smallest_quorum {
                self.smallest.with_label_values(&[label]).set(i64::from(size));
            }
            let seconds = phase.round_trip_ms.map_or(f64::NAN, |millis| millis / 1000.0);
            self.round_trip.with_label_values(&[label]).set(seconds);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use quorum::{Epoch, Incarnation, Member, Proposal, Role};

    use super::*;

    fn proposal(epoch: u64, regions: &[&str], system: &str) -> Proposal {
        let members = (1..).zip(regions).map(|(node, region)| Member {
            node: NodeId(node),
            incarnation: Incarnation(1),
            name: format!("n{node}"),
            region: (*region).to_owned(),
            zone: (*region).to_owned(),
            address: format!("10.0.0.{node}:7400"),
            client_url: String::new(),
            role: Role::Voter,
        });
        Proposal {
            epoch: Epoch(epoch),
            alpha: 16,
            system: system.parse().expect("a system"),
            members: members.collect(),
        }
    }

    fn status(configurations: Vec<Proposal>) -> NodeStatus {
        NodeStatus {
            node: NodeId(1),
            configurations: (configurations.into_iter())
                .map(|configuration| ConfigurationStatus {
                    from_slot: 1,
                    configuration,
                })
                .collect(),
            ..NodeStatus::default()
        }
    }

    /// Returns an analyzer with simulated peers. Node `n` is reachable if bit `n` of `up` is set, and its round-trip
    /// time is `10 * n` milliseconds.
    fn quorums(up: &Arc<AtomicU64>) -> Arc<QuorumAnalyzer> {
        let up = up.clone();
        Arc::new(QuorumAnalyzer::new(Box::new(move |node| {
            let there = up.load(Ordering::Relaxed) >> node.0 & 1 == 1;
            there.then(|| Duration::from_millis(10 * node.0))
        })))
    }

    const FIVE: [&str; 5] = ["us", "us", "eu", "eu", "ap"];

    #[test]
    fn slack_shrinks_with_every_peer_that_is_gone_and_comes_back() {
        let up = Arc::new(AtomicU64::new(0b11_1100));
        let quorums = quorums(&up);
        let status = status(vec![proposal(1, &FIVE, "majority")]);
        let seen = || {
            let outlook = quorums.health(&status).expect("there is a configuration").phase2;
            let slack = outlook.slack;
            (outlook.reachable, slack.node, slack.region, outlook.round_trip_ms)
        };
        assert_eq!(seen(), (true, Some(2), Some(1), Some(30.0)));
        up.store(0b11_0100, Ordering::Relaxed);
        assert_eq!(seen(), (true, Some(1), Some(0), Some(40.0)));
        up.store(0b01_0000, Ordering::Relaxed);
        assert_eq!(seen(), (false, Some(-1), Some(-1), None));
        up.store(0b11_1100, Ordering::Relaxed);
        assert_eq!(seen(), (true, Some(2), Some(1), Some(30.0)));
    }

    #[test]
    fn while_a_change_is_under_way_the_worse_configuration_counts() {
        let quorums = quorums(&Arc::new(AtomicU64::new(0b11_1110)));
        let (old, new) = (proposal(1, &FIVE, "majority"), proposal(2, &FIVE, "counts 4/2"));
        let both = quorums.health(&status(vec![old, new])).expect("there are two");
        assert_eq!((both.phase1.slack.node, both.phase2.slack.node), (Some(1), Some(2)));
        assert_eq!(
            (both.phase1.smallest_quorum, both.phase2.smallest_quorum),
            (Some(4), Some(3))
        );
        assert_eq!(quorums.health(&NodeStatus::default()), None);
    }

    #[test]
    fn a_retired_configuration_leaves_no_series_behind() {
        let registry = Registry::new();
        let quorums = quorums(&Arc::new(AtomicU64::new(0b11_1110)));
        let gauges = QuorumGauges::new(&registry, quorums);
        let text = || {
            let families = registry.gather();
            prometheus::TextEncoder::new()
                .encode_to_string(&families)
                .expect("it encodes")
        };
        let (old, new) = (proposal(1, &FIVE, "majority"), proposal(2, &FIVE, "counts 4/2"));
        gauges.update(&status(vec![old, new.clone()]));
        assert!(text().contains("synod_reconfiguration_in_progress 1"), "{}", text());
        gauges.update(&status(vec![new]));
        let after = text();
        for line in [
            "synod_quorum_config_info{epoch=\"2\",system=\"counts 4/2\"} 1",
            "synod_quorum_slack{phase=\"1\",scope=\"node\"} 1",
            "synod_quorum_slack{phase=\"2\",scope=\"node\"} 3",
            "synod_quorum_slack{phase=\"1\",scope=\"region\"} 0",
            "synod_quorum_round_trip_seconds{phase=\"2\"} 0.02",
            "synod_reconfiguration_in_progress 0",
        ] {
            assert!(after.contains(line), "{line} is missing in\n{after}");
        }
        assert!(!after.contains("epoch=\"1\""), "{after}");
    }
}
