//! A simulation of three Kubernetes clusters and a Synod cluster, in ticks. It executes every step that an operator
//! requests, and records safety violations.

use std::collections::{BTreeMap, BTreeSet};

use plan::{ByteSize, ClaimState, ClusterState, KeyspaceState, Pod, PodState, SharedState, Step, WorkloadState};
use quorum::resilience::FailureDomain;
use quorum::{Configuration, Member, NodeId, Phase, QuorumSystem, Role};

use crate::{REGIONS, log, member, node};

/// An image with which no node starts.
pub(crate) const BROKEN: &str = "broken";

pub(crate) struct Rng(pub(crate) u64);

impl Rng {
    /// SplitMix64.
    pub(crate) fn below(&mut self, sides: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % sides
    }

    pub(crate) fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.below(from.len() as u64) as usize]
    }
}

/// A simulated pod. Times are in ticks.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SimulatedPod {
    /// When the pod was created, which distinguishes it from other pods with the same name.
    pub(crate) created_at: u64,
    /// Image and settings.
    pub(crate) template: (String, u32),
    pub(crate) runs_from: u64,
    /// A deleted pod keeps voting until this time.
    stops_at: Option<u64>,
    /// Whether the node is down, or about to be, because it was stopped on purpose while it was running.
    planned: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct SimulatedStatefulSet {
    pub(crate) template: (String, u32),
    /// The template that the StatefulSet controller has observed.
    observed: (String, u32),
    pub(crate) replicas: u32,
    on_delete: bool,
    /// The image in the resource's status.
    pub(crate) last_ready_image: Option<String>,
    pub(crate) pods: BTreeMap<u32, SimulatedPod>,
    pub(crate) claims: BTreeMap<u32, ByteSize>,
    /// The region is partitioned from the others until this time.
    pub(crate) partitioned_until: u64,
}

pub(crate) struct World {
    pub(crate) rng: Rng,
    pub(crate) now: u64,
    pub(crate) sets: [SimulatedStatefulSet; 3],
    /// The keyspaces, `default` first. `present` is filled in for each observation.
    pub(crate) keyspaces: Vec<KeyspaceState>,
    /// Scenarios remove only initial members, and a removed node does not rejoin.
    initial_members: BTreeSet<NodeId>,
    /// Whether the operator gets maintenance permits, which needs an admin token.
    issues_permits: bool,
    /// When each node's maintenance permit was requested.
    pub(crate) permits: BTreeMap<NodeId, u64>,
    pub(crate) shared_state: SharedState,
    pub(crate) revision: u64,
    pub(crate) violations: Vec<String>,
}

impl World {
    pub(crate) fn new(rng: Rng, nodes: [u32; 3], configurations: Vec<Configuration>, issues_permits: bool) -> World {
        let template = ("old".to_owned(), 0);
        let set = |replicas| SimulatedStatefulSet {
            template: template.clone(),
            observed: template.clone(),
            replicas,
            ..SimulatedStatefulSet::default()
        };
        let initial_members = configurations[0].members().iter().map(|member| member.node).collect();
        let keyspaces = ["default", "orders"].into_iter().zip(configurations);
        let mut world = World {
            rng,
            now: 0,
            sets: nodes.map(set),
            keyspaces: keyspaces.map(|(name, newest)| log(name, newest)).collect(),
            initial_members,
            issues_permits,
            permits: BTreeMap::new(),
            shared_state: SharedState::default(),
            revision: 0,
            violations: Vec::new(),
        };
        (0..20).for_each(|_| world.tick());
        world
    }

    pub(crate) fn tick(&mut self) {
        self.now += 1;
        let now = self.now;
        for set in &mut self.sets {
            if self.rng.below(2) == 0 {
                set.observed = set.template.clone();
            }
            let planned: BTreeSet<u32> = set
                .pods
                .iter()
                .filter(|(_, pod)| pod.planned)
                .map(|(index, _)| *index)
                .collect();
            set.pods
                .retain(|index, pod| *index < set.replicas && pod.stops_at.is_none_or(|stop| now < stop));
            for index in 0..set.replicas {
                set.claims.entry(index).or_insert(ByteSize(1));
                let pod = set.pods.entry(index).or_insert_with(|| SimulatedPod {
                    created_at: now,
                    template: set.observed.clone(),
                    runs_from: if set.observed.0 == BROKEN {
                        u64::MAX
                    } else {
                        now + 1 + self.rng.below(6)
                    },
                    stops_at: None,
                    planned: planned.contains(&index),
                });
                pod.planned &= pod.stops_at.is_some() || now < pod.runs_from;
            }
        }
        let is_new = |node, pod: &SimulatedPod| self.permits.get(&node).is_some_and(|asked| pod.created_at > *asked);
        let back = self.nodes(|node, pod| is_new(node, pod) && self.state(pod) == PodState::Ready);
        self.permits
            .retain(|node, asked| now < *asked + 200 && !back.contains(node));
        if self.rng.below(3) == 0 {
            self.follow();
        }
    }

    /// Simulates Synod's automatic changes: it retires configurations, admits new pods as learners, and makes keyspaces
    /// follow the cluster's membership.
    fn follow(&mut self) {
        let reachable = self.reachable();
        let mut cluster = self.keyspaces[0].newest.members().to_vec();
        let is_new =
            |node: &&NodeId| !self.initial_members.contains(node) && self.keyspaces[0].newest.member(**node).is_none();
        let new = reachable
            .iter()
            .find(is_new)
            .map(|node| member(node.0 as usize / 10, node.0 as u32 % 10 - 1, Role::Learner));
        for (number, log) in self.keyspaces.iter_mut().enumerate().rev() {
            cluster.extend(new.clone().filter(|_| number == 0));
            if !log
                .configurations()
                .all(|configuration| works(configuration, &reachable, 0))
            {
                continue;
            }
            let role = |member: &Member| (member.node, member.role);
            if !log.earlier.is_empty() {
                log.earlier.clear();
            } else if cluster.iter().map(role).ne(log.newest.members().iter().map(role)) {
                let mut proposal = log.newest.proposal().clone();
                proposal.members.clone_from(&cluster);
                let next = log
                    .newest
                    .followed_by(proposal)
                    .expect("worlds have systems that follow");
                log.earlier.push(std::mem::replace(&mut log.newest, next));
            }
        }
    }

    fn pods(&self) -> impl Iterator<Item = (NodeId, &SimulatedPod)> {
        let sets = self.sets.iter().enumerate();
        sets.flat_map(|(region, set)| set.pods.iter().map(move |(index, pod)| (node(region, *index), pod)))
    }

    fn nodes(&self, chosen: impl Fn(NodeId, &SimulatedPod) -> bool) -> BTreeSet<NodeId> {
        self.pods()
            .filter(|(node, pod)| chosen(*node, pod))
            .map(|(node, _)| node)
            .collect()
    }

    fn state(&self, pod: &SimulatedPod) -> PodState {
        match pod.stops_at {
            Some(_) => PodState::Stopping,
            None if self.now < pod.runs_from => PodState::Dead,
            None if self.now < pod.runs_from + 2 => PodState::Unready,
            None => PodState::Ready,
        }
    }

    /// Returns the running nodes of the regions that are not partitioned.
    fn reachable(&self) -> BTreeSet<NodeId> {
        self.nodes(|node, pod| {
            pod.runs_from <= self.now && self.sets[node.0 as usize / 10].partitioned_until <= self.now
        })
    }

    /// Returns what a region's nodes report, if they can read the shared state.
    pub(crate) fn synod(&self, region: usize) -> Option<ClusterState> {
        let present = self.reachable();
        let cluster = &self.keyspaces[0];
        let answers = cluster
            .newest
            .members()
            .iter()
            .any(|member| member.region == REGIONS[region] && present.contains(&member.node));
        if !answers
            || !cluster
                .configurations()
                .all(|configuration| works_in(Phase::Two, configuration, &present, 0))
        {
            return None;
        }
        let mut keyspaces = self.keyspaces.iter().map(|log| KeyspaceState {
            present: present.clone(),
            ..log.clone()
        });
        let permits = self.permits.keys().filter_map(|node| cluster.newest.member(*node));
        Some(ClusterState {
            default: keyspaces.next()?,
            others: keyspaces.collect(),
            placements: BTreeMap::new(),
            permits: permits.map(|member| member.name.clone()).collect(),
            has_admin_token: true,
            recovery: None,
        })
    }

    pub(crate) fn seen(&self, region: usize) -> WorkloadState {
        let set = &self.sets[region];
        let pod = |pod: &SimulatedPod| Pod {
            outdated: pod.template != set.observed,
            state: self.state(pod),
        };
        let claim = |size: ByteSize| ClaimState::Bound {
            requested: size,
            capacity: size,
        };
        WorkloadState {
            region: REGIONS[region].to_owned(),
            image: set.template.0.clone(),
            last_ready_image: set.last_ready_image.clone(),
            replicas: set.replicas,
            on_delete: set.on_delete,
            observed: set.observed == set.template,
            pods: set.pods.iter().map(|(index, process)| (*index, pod(process))).collect(),
            claims: set.claims.iter().map(|(index, size)| (*index, claim(*size))).collect(),
        }
    }

    /// Executes a step that was planned from the given StatefulSet, pod states and shared state revision.
    pub(crate) fn take(
        &mut self,
        region: usize,
        step: Step,
        (then, seen, revision): (&SimulatedStatefulSet, &WorkloadState, u64),
    ) {
        let is_same = |world: &World, index| {
            world.sets[region]
                .pods
                .get(&index)
                .is_some_and(|pod| pod.created_at == then.pods[&index].created_at)
        };
        match step {
            Step::UseOnDeleteStrategy => self.sets[region].on_delete = true,
            Step::SetImage(image) => {
                assert!(
                    self.sets[region].on_delete,
                    "Kubernetes would restart the pods by itself"
                );
                self.sets[region].template.0 = image;
            }
            Step::Scale(replicas) => {
                for index in replicas..self.sets[region].replicas {
                    let node = node(region, index);
                    if self
                        .keyspaces
                        .iter()
                        .flat_map(KeyspaceState::configurations)
                        .any(|configuration| configuration.member(node).is_some())
                    {
                        self.violations
                            .push(format!("the pod of the member {node} was removed"));
                    }
                }
                self.sets[region].replicas = replicas;
            }
            Step::ExpandVolume(index, size) => _ = self.sets[region].claims.insert(index, size),
            Step::DeleteDeadPod(index)
                if is_same(self, index) && self.state(&self.sets[region].pods[&index]) == seen.pods[&index].state =>
            {
                self.delete(region, index)
            }
            Step::Restart(index) if is_same(self, index) => self.stop_with_permit(region, index),
            Step::Reconfigure(goal) => self.reconfigure(region, &goal),
            Step::SetGoal(goal) => self.violations.push(format!("no resource requests {goal:?}")),
            Step::Record(shared_state) if revision == self.revision && self.synod(region).is_some() => {
                (self.shared_state, self.revision) = (shared_state, revision + 1)
            }
            Step::DeleteDeadPod(_) | Step::Restart(_) | Step::Record(_) => {}
        }
    }

    fn reconfigure(&mut self, region: usize, goal: &Configuration) {
        if self.synod(region).is_none() || !self.keyspaces[0].earlier.is_empty() {
            return;
        }
        // V6: Synod counts nodes in maintenance as unavailable. Without permits it does not know that a node is about
        // to stop.
        if works(goal, &self.nodes(|node, _| !self.permits.contains_key(&node)), 0) {
            let log = &mut self.keyspaces[0];
            let next = log.newest.followed_by(goal.proposal().clone()).expect("it was valid");
            log.earlier.push(std::mem::replace(&mut log.newest, next));
            self.check_planned_outages();
        }
    }

    /// Deletes a pod, unless Synod denies the maintenance permit (V2).
    pub(crate) fn stop_with_permit(&mut self, region: usize, index: u32) {
        let node = node(region, index);
        if self.issues_permits {
            let (reachable, others) = (self.reachable(), self.permits.keys().any(|other| *other != node));
            let staying = reachable
                .iter()
                .copied()
                .filter(|one| *one != node && !self.permits.contains_key(one))
                .collect();
            let check_may_stop = |configuration: &Configuration| {
                let is_alone = configuration
                    .members()
                    .iter()
                    .all(|member| member.node == node || reachable.contains(&member.node));
                is_alone && !others || works(configuration, &staying, others.into())
            };
            if self.synod(region).is_none()
                || !self
                    .keyspaces
                    .iter()
                    .flat_map(KeyspaceState::configurations)
                    .all(check_may_stop)
            {
                return;
            }
            self.permits.insert(node, self.now);
        }
        self.delete(region, index);
    }

    fn delete(&mut self, region: usize, index: u32) {
        let (now, lingers) = (self.now, 1 + self.rng.below(8));
        let pod = self.sets[region].pods.get_mut(&index).expect("it was seen");
        let runs = pod.runs_from <= now;
        pod.stops_at.get_or_insert(if runs { now + lingers } else { now });
        pod.planned |= runs;
        self.check_planned_outages();
    }

    /// Checks that two or more planned outages alone never cost a keyspace its quorums.
    fn check_planned_outages(&mut self) {
        let (planned, staying) = (self.nodes(|_, pod| pod.planned), self.nodes(|_, pod| !pod.planned));
        let suffers = self.keyspaces.iter().find(|log| {
            !log.configurations()
                .all(|configuration| works(configuration, &staying, 0))
        });
        if let Some(log) = suffers.filter(|_| planned.len() > 1) {
            self.violations.push(format!("{} cannot spare {planned:?}", log.name));
        }
    }

    /// Returns a keyspace that would lose a quorum without this running node, given the nodes that are already
    /// unavailable.
    pub(crate) fn needs(&self, region: usize, index: u32) -> Option<&str> {
        let (node, reachable) = (node(region, index), self.reachable());
        let staying = self.nodes(|other, pod| reachable.contains(&other) && !pod.planned && other != node);
        let needs = |configuration: &Configuration| {
            let mut voters = configuration.members().iter().filter(|member| member.role.votes());
            let votes = reachable.contains(&node) && voters.clone().any(|member| member.node == node);
            votes
                && voters.any(|member| member.node != node && !staying.contains(&member.node))
                && !works(configuration, &staying, 0)
        };
        self.keyspaces
            .iter()
            .find(|log| log.configurations().any(needs))
            .map(|log| log.name.as_str())
    }
}

/// Returns whether these nodes can elect and commit, even if `spare` more of them fail.
fn works(configuration: &Configuration, nodes: &BTreeSet<NodeId>, spare: u32) -> bool {
    Phase::BOTH
        .into_iter()
        .all(|phase| works_in(phase, configuration, nodes, spare))
}

fn works_in(phase: Phase, configuration: &Configuration, nodes: &BTreeSet<NodeId>, spare: u32) -> bool {
    let members = (0..).zip(configuration.members());
    let alive = members
        .filter(|(_, member)| nodes.contains(&member.node))
        .map(|(index, _)| index)
        .collect();
    configuration.rule(phase).is_satisfied(alive)
        && (spare == 0
            || configuration
                .slack(phase, FailureDomain::Node, alive)
                .expect("few nodes")
                >= Some(spare))
}
