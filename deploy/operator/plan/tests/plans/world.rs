//! Three Kubernetes clusters and a Synod, in ticks. It does whatever an operator asks for, and only notes the harm.

use std::collections::{BTreeMap, BTreeSet};

use plan::{Bytes, Claim, Ledger, Log, Pod, Seen, State, Step, Synod};
use quorum::resilience::Domain;
use quorum::{Configuration, Member, NodeId, Phase, QuorumSystem, Role};

use crate::{REGIONS, log, member, node};

/// An image with which no node starts.
pub(crate) const BROKEN: &str = "broken";

pub(crate) struct Dice(pub(crate) u64);

impl Dice {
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

/// A pod. Times are ticks.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Process {
    /// When the pod was made, which tells it from others of its name.
    pub(crate) made: u64,
    /// Image and settings.
    pub(crate) template: (String, u32),
    pub(crate) runs_from: u64,
    /// A pod that is deleted votes on for a while.
    stops_at: Option<u64>,
    /// Whether it is away, or about to be, because somebody chose to stop a running node.
    planned: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Set {
    pub(crate) template: (String, u32),
    /// The template that the controller has read.
    observed: (String, u32),
    pub(crate) replicas: u32,
    on_delete: bool,
    /// In the status of the resource.
    pub(crate) ran: Option<String>,
    pub(crate) pods: BTreeMap<u32, Process>,
    pub(crate) claims: BTreeMap<u32, Bytes>,
    /// The region reaches no other until then.
    pub(crate) cut_until: u64,
}

pub(crate) struct World {
    pub(crate) dice: Dice,
    pub(crate) now: u64,
    pub(crate) sets: [Set; 3],
    /// `default` first. Who is present is filled in for each view.
    pub(crate) logs: Vec<Log>,
    /// Worlds remove only founders, and a removed node stays out.
    founders: BTreeSet<NodeId>,
    /// Nodes of older builds give none.
    gives_leave: bool,
    /// By node: when it was asked for.
    pub(crate) leaves: BTreeMap<NodeId, u64>,
    pub(crate) ledger: Ledger,
    pub(crate) revision: u64,
    pub(crate) harm: Vec<String>,
}

impl World {
    pub(crate) fn new(dice: Dice, nodes: [u32; 3], configurations: Vec<Configuration>, gives_leave: bool) -> World {
        let template = ("old".to_owned(), 0);
        let set = |replicas| Set {
            template: template.clone(),
            observed: template.clone(),
            replicas,
            ..Set::default()
        };
        let founders = configurations[0].members().iter().map(|member| member.node).collect();
        let logs = ["default", "orders"].into_iter().zip(configurations);
        let mut world = World {
            dice,
            now: 0,
            sets: nodes.map(set),
            logs: logs.map(|(name, newest)| log(name, newest)).collect(),
            founders,
            gives_leave,
            leaves: BTreeMap::new(),
            ledger: Ledger::default(),
            revision: 0,
            harm: Vec::new(),
        };
        (0..20).for_each(|_| world.tick());
        world
    }

    pub(crate) fn tick(&mut self) {
        self.now += 1;
        let now = self.now;
        for set in &mut self.sets {
            if self.dice.below(2) == 0 {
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
                set.claims.entry(index).or_insert(Bytes(1));
                let pod = set.pods.entry(index).or_insert_with(|| Process {
                    made: now,
                    template: set.observed.clone(),
                    runs_from: if set.observed.0 == BROKEN {
                        u64::MAX
                    } else {
                        now + 1 + self.dice.below(6)
                    },
                    stops_at: None,
                    planned: planned.contains(&index),
                });
                pod.planned &= pod.stops_at.is_some() || now < pod.runs_from;
            }
        }
        let is_new = |node, pod: &Process| self.leaves.get(&node).is_some_and(|asked| pod.made > *asked);
        let back = self.nodes(|node, pod| is_new(node, pod) && self.state(pod) == State::Ready);
        self.leaves
            .retain(|node, asked| now < *asked + 200 && !back.contains(node));
        if self.dice.below(3) == 0 {
            self.follow();
        }
    }

    /// What Synod does by itself: it retires configurations, takes new pods in as learners, and has keyspaces follow the cluster.
    fn follow(&mut self) {
        let heard = self.heard();
        let mut cluster = self.logs[0].newest.members().to_vec();
        let is_new = |node: &&NodeId| !self.founders.contains(node) && self.logs[0].newest.member(**node).is_none();
        let new = heard
            .iter()
            .find(is_new)
            .map(|node| member(node.0 as usize / 10, node.0 as u32 % 10 - 1, Role::Learner));
        for (number, log) in self.logs.iter_mut().enumerate().rev() {
            cluster.extend(new.clone().filter(|_| number == 0));
            if !log
                .configurations()
                .all(|configuration| works(configuration, &heard, 0))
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

    fn pods(&self) -> impl Iterator<Item = (NodeId, &Process)> {
        let sets = self.sets.iter().enumerate();
        sets.flat_map(|(region, set)| set.pods.iter().map(move |(index, pod)| (node(region, *index), pod)))
    }

    fn nodes(&self, chosen: impl Fn(NodeId, &Process) -> bool) -> BTreeSet<NodeId> {
        self.pods()
            .filter(|(node, pod)| chosen(*node, pod))
            .map(|(node, _)| node)
            .collect()
    }

    fn state(&self, pod: &Process) -> State {
        match pod.stops_at {
            Some(_) => State::Stopping,
            None if self.now < pod.runs_from => State::Dead,
            None if self.now < pod.runs_from + 2 => State::Unready,
            None => State::Ready,
        }
    }

    /// The nodes that run, in regions that are not cut off.
    fn heard(&self) -> BTreeSet<NodeId> {
        self.nodes(|node, pod| pod.runs_from <= self.now && self.sets[node.0 as usize / 10].cut_until <= self.now)
    }

    /// What the nodes of a region say, if they can read the ledger.
    pub(crate) fn synod(&self, region: usize) -> Option<Synod> {
        let present = self.heard();
        let cluster = &self.logs[0];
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
        let mut logs = self.logs.iter().map(|log| Log {
            present: present.clone(),
            ..log.clone()
        });
        let leaves = self.leaves.keys().filter_map(|node| cluster.newest.member(*node));
        Some(Synod {
            default: logs.next()?,
            others: logs.collect(),
            leaves: leaves.map(|member| member.name.clone()).collect(),
            takes_changes: true,
        })
    }

    pub(crate) fn seen(&self, region: usize) -> Seen {
        let set = &self.sets[region];
        let pod = |pod: &Process| Pod {
            outdated: pod.template != set.observed,
            state: self.state(pod),
        };
        let claim = |size: Bytes| Claim::Bound {
            requested: size,
            capacity: size,
        };
        Seen {
            region: REGIONS[region].to_owned(),
            image: set.template.0.clone(),
            ran: set.ran.clone(),
            replicas: set.replicas,
            on_delete: set.on_delete,
            observed: set.observed == set.template,
            pods: set.pods.iter().map(|(index, process)| (*index, pod(process))).collect(),
            claims: set.claims.iter().map(|(index, size)| (*index, claim(*size))).collect(),
        }
    }

    /// Takes a step that was planned when the set, the pods' states and the ledger's revision were these.
    pub(crate) fn take(&mut self, region: usize, step: Step, (then, seen, revision): (&Set, &Seen, u64)) {
        let is_same = |world: &World, index| {
            world.sets[region]
                .pods
                .get(&index)
                .is_some_and(|pod| pod.made == then.pods[&index].made)
        };
        match step {
            Step::TakeOver => self.sets[region].on_delete = true,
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
                        .logs
                        .iter()
                        .flat_map(Log::configurations)
                        .any(|configuration| configuration.member(node).is_some())
                    {
                        self.harm.push(format!("the pod of the member {node} is taken away"));
                    }
                }
                self.sets[region].replicas = replicas;
            }
            Step::Enlarge(index, size) => _ = self.sets[region].claims.insert(index, size),
            Step::Renew(index)
                if is_same(self, index) && self.state(&self.sets[region].pods[&index]) == seen.pods[&index].state =>
            {
                self.delete(region, index)
            }
            Step::Restart(index) if is_same(self, index) => self.stop_with_leave(region, index),
            Step::Reconfigure(goal) => self.reconfigure(region, &goal),
            Step::Record(ledger) if revision == self.revision && self.synod(region).is_some() => {
                (self.ledger, self.revision) = (ledger, revision + 1)
            }
            Step::Renew(_) | Step::Restart(_) | Step::Record(_) => {}
        }
    }

    fn reconfigure(&mut self, region: usize, goal: &Configuration) {
        if self.synod(region).is_none() || !self.logs[0].earlier.is_empty() {
            return;
        }
        // V6: Synod counts nodes on leave as away. Older builds know nothing of a node that is about to stop.
        if works(goal, &self.nodes(|node, _| !self.leaves.contains_key(&node)), 0) {
            let log = &mut self.logs[0];
            let next = log.newest.followed_by(goal.proposal().clone()).expect("it was valid");
            log.earlier.push(std::mem::replace(&mut log.newest, next));
            self.judge_planned();
        }
    }

    /// Deletes a pod, unless Synod refuses it leave (V2).
    pub(crate) fn stop_with_leave(&mut self, region: usize, index: u32) {
        let node = node(region, index);
        if self.gives_leave {
            let (heard, others) = (self.heard(), self.leaves.keys().any(|other| *other != node));
            let staying = heard
                .iter()
                .copied()
                .filter(|one| *one != node && !self.leaves.contains_key(one))
                .collect();
            let spares = |configuration: &Configuration| {
                let is_alone = configuration
                    .members()
                    .iter()
                    .all(|member| member.node == node || heard.contains(&member.node));
                is_alone && !others || works(configuration, &staying, others.into())
            };
            if self.synod(region).is_none() || !self.logs.iter().flat_map(Log::configurations).all(spares) {
                return;
            }
            self.leaves.insert(node, self.now);
        }
        self.delete(region, index);
    }

    fn delete(&mut self, region: usize, index: u32) {
        let (now, lingers) = (self.now, 1 + self.dice.below(8));
        let pod = self.sets[region].pods.get_mut(&index).expect("it was seen");
        let runs = pod.runs_from <= now;
        pod.stops_at.get_or_insert(if runs { now + lingers } else { now });
        pod.planned |= runs;
        self.judge_planned();
    }

    /// Planned absences never add up: with two or more of them every log still works, had nothing else happened.
    fn judge_planned(&mut self) {
        let (planned, staying) = (self.nodes(|_, pod| pod.planned), self.nodes(|_, pod| !pod.planned));
        let suffers = self.logs.iter().find(|log| {
            !log.configurations()
                .all(|configuration| works(configuration, &staying, 0))
        });
        if let Some(log) = suffers.filter(|_| planned.len() > 1) {
            self.harm.push(format!("{} cannot spare {planned:?}", log.name));
        }
    }

    /// A log that would stop without this running node, as others are away now.
    pub(crate) fn needs(&self, region: usize, index: u32) -> Option<&str> {
        let (node, heard) = (node(region, index), self.heard());
        let staying = self.nodes(|other, pod| heard.contains(&other) && !pod.planned && other != node);
        let needs = |configuration: &Configuration| {
            let mut voters = configuration.members().iter().filter(|member| member.role.votes());
            let votes = heard.contains(&node) && voters.clone().any(|member| member.node == node);
            votes
                && voters.any(|member| member.node != node && !staying.contains(&member.node))
                && !works(configuration, &staying, 0)
        };
        self.logs
            .iter()
            .find(|log| log.configurations().any(needs))
            .map(|log| log.name.as_str())
    }
}

/// Whether these nodes can elect and commit, also if `spare` more of them fail.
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
        && (spare == 0 || configuration.slack(phase, Domain::Node, alive).expect("few nodes") >= Some(spare))
}
