//! The plan of a round, which is derived from its seed: the nodes' regions, settings and round-trip times.
//!
//! Round trips are 4 to 50 ms, and clocks may drift by 0.1, 2 or 10 %. Six of ten rounds have leader leases of 300 to
//! 900 ms, and half of the rounds have local reads. Every third round has a survival goal that adapts.
//! Two of five rounds have no detours, so that the core itself meets partial partitions.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorum::NodeId;
use quorum::goal::Survive;
use test_common::random::{Random, RandomStream};

use crate::lifetime::LifetimePlan;

/// The clients' keyspace, in rounds where they do not use `default`.
pub(crate) const KEYSPACE: &str = "orders";
/// The keyspaces of the simulated tenants, which lose their quorums and are restored. They exist only in rounds where
/// the clients do not use `default`.
pub(crate) const TENANTS: [&str; 2] = ["billing", "stock"];
/// The keyspace into which an etcd is migrated, in rounds where the clients do not use `default`.
pub(crate) const MIGRATED_KEYSPACE: &str = "ledger";
/// The name of every cluster.
pub(crate) const CLUSTER: &str = "chaos";
/// The domain of the keyspaces' host names in the verdict drill.
pub(crate) const DOMAIN: &str = "chaos.test";
pub(crate) const REGIONS: [&str; 3] = ["east", "west", "south"];
/// The number of nodes that are not initial members, and may be added.
const SPARE_NODES: u64 = 2;

/// The cluster and the clients of one round.
#[derive(Clone, Debug)]
pub(crate) struct RoundPlan {
    pub(crate) seed: u64,
    pub(crate) initial_members: u64,
    pub(crate) system: String,
    /// The length of leader leases, if they are enabled.
    pub(crate) lease: Option<Duration>,
    /// The bound on clock drift in all nodes' settings, in parts per million.
    pub(crate) drift_ppm: u32,
    /// How long a preferred leader (a node with lower reluctance) must be healthy before leadership is transferred to
    /// it. `None` disables such transfers.
    pub(crate) hand_back: Option<Duration>,
    /// The number of journal slots kept for lagging members. A member that lags further fetches a snapshot.
    pub(crate) keep_slots: u64,
    pub(crate) clients: u64,
    /// Whether the clients use a keyspace other than `default`. That keyspace must adopt the cluster's membership
    /// changes, and the faults move its home region and delete its directories. Such rounds also have [`TENANTS`].
    pub(crate) in_keyspace: bool,
    /// Whether the clients' keyspace has local reads most of the time.
    pub(crate) read_everywhere: bool,
    /// The first survival goal of the clients' keyspace, which adapts.
    pub(crate) goal: Option<Survive>,
    /// Whether the administrator moves the clients' keyspace between regions.
    pub(crate) placements: bool,
    /// Whether nodes forward for peers whose link is down.
    pub(crate) detours: bool,
    /// Whether every network fault includes a partial partition.
    pub(crate) partial_partitions: bool,
    /// The number of changes, if the round consists only of the quorum change drill.
    pub(crate) quorum_changes: Option<u64>,
    /// The number of failures, if the round consists only of the verdict drill.
    pub(crate) verdicts: Option<u64>,
    /// The procedures, if the round is a lifetime drill.
    pub(crate) lifetime: Option<LifetimePlan>,
    /// The binary of an earlier release, in rounds with mixed versions.
    pub(crate) old_binary: Option<PathBuf>,
    /// For each region, whether its nodes share one zone, in rounds with zone labels.
    shared_zones: [bool; REGIONS.len()],
    round_trips: [[Duration; REGIONS.len()]; REGIONS.len()],
    reluctance: [u32; REGIONS.len()],
}

impl RoundPlan {
    pub(crate) fn from_seed(seed: u64) -> RoundPlan {
        let mut random = Random::new(seed, RandomStream::Swarm);
        let millis = Duration::from_millis;
        let initial_members = *random.pick(&[3, 5, 5]);
        let near = millis(1);
        let [a, b, c] = [(); 3].map(|()| random.duration_between(millis(4), millis(50)));
        let round_trips = [[near, a, b], [a, near, c], [b, c, near]];
        let systems = systems(initial_members);
        RoundPlan {
            seed,
            initial_members,
            system: random.pick(&systems).clone(),
            lease: random
                .chance(600)
                .then(|| random.duration_between(millis(300), millis(900))),
            drift_ppm: *random.pick(&[1_000, 20_000, 100_000]),
            hand_back: random.chance(500).then_some(Duration::from_secs(3)),
            keep_slots: *random.pick(&[50, 500, 5000]),
            clients: random.between(6, 12),
            in_keyspace: !seed.is_multiple_of(2),
            read_everywhere: matches!(seed % 4, 0 | 3),
            goal: seed.is_multiple_of(3).then_some(if seed.is_multiple_of(9) {
                Survive::Region
            } else {
                Survive::Zone
            }),
            placements: false,
            detours: !matches!(seed % 5, 2 | 4),
            partial_partitions: false,
            quorum_changes: None,
            verdicts: None,
            lifetime: None,
            old_binary: None,
            round_trips,
            reluctance: [0, 1, 2].map(|region| if random.chance(500) { region } else { 0 }),
            shared_zones: REGIONS.map(|_| random.chance(400)),
        }
    }

    /// Makes the clients use a keyspace whose placement changes.
    pub(crate) fn enable_placements(&mut self) {
        (self.placements, self.in_keyspace) = (true, true);
    }

    /// Makes every network fault a partial partition, under a survival goal and with local reads.
    pub(crate) fn enable_partial_partitions(&mut self) {
        (self.partial_partitions, self.read_everywhere) = (true, true);
        self.goal = self.goal.or(Some(Survive::Zone));
    }

    /// Returns whether the clients' keyspace is created with a placement.
    pub(crate) fn starts_placed(&self) -> bool {
        self.placements && self.seed.is_multiple_of(2)
    }

    /// Makes the round a drill of verdicts, with two nodes in each region and no clients.
    pub(crate) fn enable_verdicts(&mut self, failures: u64) {
        (self.verdicts, self.in_keyspace, self.goal) = (Some(failures), false, None);
        (self.initial_members, self.clients, self.system) = (6, 0, "majority".to_owned());
        self.shared_zones = [false, false, true];
    }

    /// Makes the round a lifetime drill, which uses only the seed and the earlier release of this plan.
    pub(crate) fn enable_lifetime(&mut self, lifetime: LifetimePlan) {
        (self.lifetime, self.lease, self.read_everywhere) = (Some(lifetime), None, false);
    }

    /// Returns whether the cluster has keyspaces besides `default`.
    pub(crate) fn has_keyspaces(&self) -> bool {
        self.in_keyspace || self.verdicts.is_some()
    }

    /// Makes the round a drill of quorum changes in `default`, with three nodes and two clients in each region.
    pub(crate) fn enable_quorum_changes(&mut self, changes: u64) {
        (self.quorum_changes, self.in_keyspace, self.goal) = (Some(changes), false, None);
        (self.initial_members, self.clients, self.system) = (9, 6, "majority".to_owned());
    }

    /// Runs some nodes with the binary of an earlier release.
    pub(crate) fn enable_mixed_versions(&mut self, old_binary: PathBuf) {
        self.old_binary = Some(old_binary);
    }

    /// Returns the earlier release's binary if `node` runs it. Every other node does, and two rounds later the rest.
    pub(crate) fn old_binary(&self, node: NodeId) -> Option<&Path> {
        let is_old = node.0 % 2 == self.seed / 2 % 2;
        self.old_binary.as_deref().filter(|_| is_old)
    }

    /// Returns whether a key-value client may use a node. In the quorum change drill, each client stays in one region.
    pub(crate) fn may_connect(&self, client: u64, node: NodeId) -> bool {
        self.quorum_changes.is_none() || RoundPlan::region_index(node) == client as usize % REGIONS.len()
    }

    /// Returns the main settings, as text.
    pub(crate) fn describe(&self) -> String {
        if let Some(lifetime) = &self.lifetime {
            return format!("{} procedures", lifetime.procedures);
        }
        format!(
            "{} nodes, {}, leases {}, {} clients{}{}{}",
            self.initial_members,
            self.system,
            (self.lease).map_or("off".to_owned(), |lease| format!("{} ms", lease.as_millis())),
            self.clients,
            if self.read_everywhere { ", local reads" } else { "" },
            if self.detours { "" } else { ", no detours" },
            self.goal.map_or(String::new(), |survive| format!(", goal {survive}"))
        )
    }

    /// Returns the flags that reproduce this plan together with its seed, each after a space.
    pub(crate) fn flags(&self) -> String {
        let flags = [
            self.read_everywhere.then(|| " --read-everywhere".to_owned()),
            self.placements.then(|| " --placements".to_owned()),
            self.partial_partitions.then(|| " --partial-partitions".to_owned()),
            self.quorum_changes
                .map(|changes| format!(" --quorum-changes {changes}")),
            self.verdicts.map(|failures| format!(" --verdicts {failures}")),
            self.lifetime.as_ref().map(LifetimePlan::flags),
            self.old_binary
                .as_ref()
                .map(|binary| format!(" --old {}", binary.display())),
        ];
        flags.into_iter().flatten().collect()
    }

    /// Returns the flag that a restore or a migration into a new keyspace needs once any keyspace has a placement.
    pub(crate) fn placement_flag(&self) -> Option<&'static str> {
        self.placements.then_some("--all-nodes")
    }

    /// Returns the arguments of `synod keyspace reads` that set the read mode of the clients' keyspace.
    pub(crate) fn reads_command(&self, how: &[&str]) -> Vec<String> {
        let command = ["keyspace", "reads", self.client_keyspace()];
        command.iter().chain(how).map(|word| (*word).to_owned()).collect()
    }

    /// Returns the arguments of `synod keyspace goal` that give the clients' keyspace this goal.
    pub(crate) fn goal_command(&self, survive: Survive, home: &str) -> Vec<String> {
        let name = self.client_keyspace();
        let command = format!("keyspace goal {name} --survive {survive} --home {home} --accept-risk one-zone");
        command.split(' ').map(str::to_owned).collect()
    }

    /// Returns the name of the clients' keyspace.
    pub(crate) fn client_keyspace(&self) -> &'static str {
        if self.in_keyspace { KEYSPACE } else { "default" }
    }

    /// Returns a node's initial zone. In rounds without goals, that is its region.
    pub(crate) fn zone(&self, node: NodeId) -> String {
        let region = RoundPlan::region(node);
        if self.goal.is_none() && self.verdicts.is_none() {
            region.to_owned()
        } else if self.shared_zones[RoundPlan::region_index(node)] {
            format!("{region}-1")
        } else {
            format!("{region}-{}", node.0.div_ceil(REGIONS.len() as u64))
        }
    }

    /// Returns all nodes, including the spare ones.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeId> + use<> {
        (1..=self.initial_members + SPARE_NODES).map(NodeId)
    }

    pub(crate) fn region(node: NodeId) -> &'static str {
        REGIONS[RoundPlan::region_index(node)]
    }

    fn region_index(node: NodeId) -> usize {
        (node.0 as usize - 1) % REGIONS.len()
    }

    pub(crate) fn round_trip(&self, from: NodeId, to: NodeId) -> Duration {
        self.round_trips[RoundPlan::region_index(from)][RoundPlan::region_index(to)]
    }

    /// Draws the clock drift of a process, in parts per million. It is often the maximum allowed.
    pub(crate) fn clock_rate(&self, random: &mut Random) -> i32 {
        let most = self.drift_ppm as i32;
        match random.below(4) {
            0 => most,
            1 => -most,
            2 => 0,
            _ => random.below(2 * u64::from(self.drift_ppm) + 1) as i32 - most,
        }
    }

    pub(crate) fn reluctance(&self, node: NodeId) -> u32 {
        self.reluctance[RoundPlan::region_index(node)]
    }
}

/// Returns the quorum systems for this number of voters that survive the loss of any one node in both phases.
pub(crate) fn systems(voters: u64) -> Vec<String> {
    let mut systems = vec!["majority".to_owned()];
    if voters >= 4 {
        systems.push(format!("counts {}/2", voters - 1));
        systems.push(format!("counts 2/{}", voters - 1));
    }
    match voters {
        4 => systems.push("grid 2x2 columns/rows".to_owned()),
        6 => {
            systems.push("grid 2x3 columns/rows".to_owned());
            systems.push("grid 3x2 columns/rows".to_owned());
            systems.push("counts 4/3".to_owned());
        }
        _ => {}
    }
    systems
}

#[cfg(test)]
mod tests {
    use quorum::Configuration;

    use super::*;

    #[test]
    fn every_system_that_is_drawn_is_safe() {
        for voters in 3..=7 {
            for system in systems(voters) {
                let mut text = format!("system = \"{system}\"\n");
                for node in 1..=voters {
                    text += &format!(
                        "[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"{}\"\naddress = \"h:{node}\"\n",
                        RoundPlan::region(NodeId(node))
                    );
                }
                let proposal = toml::from_str(&text).expect("a proposal");
                Configuration::new(proposal).unwrap_or_else(|faults| panic!("{system} of {voters}: {faults}"));
            }
        }
    }

    #[test]
    fn a_seed_determines_its_plan() {
        assert_eq!(
            format!("{:?}", RoundPlan::from_seed(7)),
            format!("{:?}", RoundPlan::from_seed(7))
        );
        let leases = (0..50)
            .filter(|seed| RoundPlan::from_seed(*seed).lease.is_some())
            .count();
        assert!((15..45).contains(&leases), "leases in {leases} of 50 plans");
    }
}
