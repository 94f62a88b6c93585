//! Randomised tests: all nodes are upgraded at once and machines are drained, while nodes crash and leaders are
//! partitioned from some members.
//!
//! The list of permits and its check are the real ones. Everything around them is delayed: a request reads the list,
//! queries one log after the other, and its command is queued among others. A node with a permit continues to vote for
//! a while.

use std::collections::BTreeSet;
use std::sync::Arc;

use paxos::Slot;
use proptest::prelude::Rng as _;
use proptest::test_runner::{RngAlgorithm, TestRng};
use quorum::{Configuration, NodeId, NodeSet, Phase, QuorumSystem};

use super::super::keyspaces::testing::{configuration, member};
use super::super::mutant::{self, StorageMutant};
use super::super::testing::apply;
use super::super::{Command, Machine, Reply};
use super::{Hearing, LeaveChange, LeaveKind, Leaves};
use crate::tables::MemoryTables;

const WORLDS: u64 = 300;
/// The number of steps with faults, and the maximum number of steps without faults that the upgrade may need to finish.
const STORM: usize = 1500;
const CALM: usize = 100_000;

/// Cluster sizes, each with the quorum systems that its logs may use.
const SYSTEMS: [(u8, &[&str]); 4] = [
    (3, &["majority", "counts 3/1"]),
    (5, &["majority", "counts 4/2", "counts 5/1"]),
    (7, &["majority", "counts 5/3", "counts 6/2"]),
    (9, &["majority", "grid 3x3 columns/rows", "counts 7/3", "counts 8/2"]),
];

#[derive(Copy, Clone, PartialEq, Eq, Debug)]
enum Life {
    Running,
    /// The node has taken its permit and is about to stop, but still votes.
    Going,
    Stopped,
    Dead,
}

struct Node {
    life: Life,
    /// The slot of the first read of the node's process, once it has made one.
    begun: Option<Slot>,
    /// While the node wants to stop: the kind of permit that it requests next.
    wants: Option<LeaveKind>,
    is_upgraded: bool,
}

/// A pending request for a permit.
struct Request {
    node: u8,
    kind: LeaveKind,
    /// Whether the node itself waits for the response.
    is_own: bool,
    leaves: Arc<Leaves>,
    hearings: Vec<Hearing>,
    /// The nodes that have been down ever since the request began.
    down: NodeSet,
}

struct World {
    random: TestRng,
    machine: Machine<MemoryTables>,
    /// The logs, each with the nodes that its leader cannot reach.
    logs: Vec<(Configuration, NodeSet)>,
    nodes: Vec<Node>,
    requests: Vec<Request>,
    /// Commands that end permits and are not chosen yet.
    ends: Vec<LeaveChange>,
    most_absent: usize,
}

fn id(node: u8) -> NodeId {
    NodeId(u64::from(node) + 1)
}

impl World {
    fn new(seed: u64) -> World {
        let mut random = TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4));
        let mut below = |bound: usize| random.next_u32() as usize % bound;
        let (count, systems) = SYSTEMS[below(SYSTEMS.len())];
        let logs = (0..=below(3)).map(|_| {
            let members = (1..=count.into()).map(member).collect();
            (configuration(systems[below(systems.len())], members), NodeSet::EMPTY)
        });
        let node = |_| Node {
            life: Life::Running,
            begun: None,
            wants: None,
            is_upgraded: false,
        };
        World {
            logs: logs.collect(),
            random,
            machine: Machine::open(MemoryTables::new(), 0).expect("empty tables"),
            nodes: (0..count).map(node).collect(),
            requests: Vec::new(),
            ends: Vec::new(),
            most_absent: 0,
        }
    }

    fn below(&mut self, bound: usize) -> usize {
        self.random.next_u32() as usize % bound
    }

    fn those(&self, lives: &[Life]) -> NodeSet {
        let found = (0..).zip(&self.nodes).filter(|(_, node)| lives.contains(&node.life));
        found.map(|(index, _)| index).collect()
    }

    fn leaves(&self) -> Arc<Leaves> {
        self.machine.reader().leaves()
    }

    fn step(&mut self, is_stormy: bool) -> Result<(), String> {
        let node = self.below(self.nodes.len()) as u8;
        match self.below(100) {
            0..3 if is_stormy => self.strike(node),
            3..20 => self.live(node),
            20..26 if !self.ends.is_empty() => {
                let at = self.below(self.ends.len());
                apply(&mut self.machine, &Command::Leave(self.ends.swap_remove(at)));
            }
            26.. if !self.requests.is_empty() => {
                let at = self.below(self.requests.len());
                let request = self.requests.swap_remove(at);
                self.advance(request)?;
            }
            _ => {}
        }
        let absent = self.those(&[Life::Going, Life::Stopped]);
        self.most_absent = self.most_absent.max(absent.len());
        self.check_spared(absent)
    }

    /// Checks that every log has its quorums without these nodes. A single absent node is always allowed.
    fn check_spared(&self, absent: NodeSet) -> Result<(), String> {
        for (configuration, _) in self.logs.iter().filter(|_| absent.len() > 1) {
            let rest = configuration.universe().minus(absent);
            if let Some(phase) = Phase::BOTH.iter().find(|phase| !configuration.is_quorum(**phase, rest)) {
                return Err(format!(
                    "{} has no quorum of {phase} without {absent:?}",
                    configuration.spec()
                ));
            }
        }
        Ok(())
    }

    fn strike(&mut self, node: u8) {
        let log = self.below(self.logs.len());
        match self.below(6) {
            0 => self.stop(node, Life::Dead),
            1 => self.logs[log].1 = NodeSet::single(node),
            2 => self.logs[log].1 = NodeSet::EMPTY,
            3 => _ = self.nodes[usize::from(node)].wants.get_or_insert(LeaveKind::Granted),
            // An administrator requests a permit, which the node may never use.
            4 => self.ask(node, LeaveKind::Granted, false),
            _ => self.expire(node),
        }
    }

    /// Expires the node's permit. A node that is still absent then counts as crashed.
    fn expire(&mut self, node: u8) {
        let Some(end) = self.leaves().end(id(node)) else { return };
        if self.those(&[Life::Going, Life::Stopped]).contains(node) {
            self.stop(node, Life::Dead);
        }
        self.ends.push(end);
    }

    fn stop(&mut self, node: u8, life: Life) {
        let stopped = &mut self.nodes[usize::from(node)];
        (stopped.life, stopped.begun, stopped.wants) = (life, None, None);
        for request in self.requests.iter_mut().filter(|request| request.node == node) {
            request.is_own = false;
        }
    }

    /// Advances a node by one step of its own.
    fn live(&mut self, index: u8) {
        let (leaves, now) = (self.leaves(), self.machine.progress().applied);
        let is_asking = self
            .requests
            .iter()
            .any(|request| request.node == index && request.is_own);
        let dawdles = self.below(4) > 0;
        let node = &mut self.nodes[usize::from(index)];
        if matches!(node.life, Life::Running | Life::Going) {
            self.ends
                .extend(leaves.come_back(id(index), *node.begun.get_or_insert(now)));
        }
        match node.life {
            Life::Running => {
                let upgrade = (!node.is_upgraded).then_some(LeaveKind::Granted);
                if let Some(kind) = node.wants.or(upgrade).filter(|_| !is_asking) {
                    self.ask(index, kind, true);
                }
            }
            _ if dawdles => {}
            Life::Going => self.stop(index, Life::Stopped),
            Life::Stopped | Life::Dead => {
                node.is_upgraded |= node.life == Life::Stopped;
                node.life = Life::Running;
                self.requests
                    .iter_mut()
                    .for_each(|request| _ = request.down.remove(index));
            }
        }
    }

    fn ask(&mut self, node: u8, kind: LeaveKind, is_own: bool) {
        self.requests.push(Request {
            node,
            kind,
            is_own,
            leaves: self.leaves(),
            hearings: Vec::new(),
            down: self.those(&[Life::Stopped, Life::Dead]),
        });
    }

    /// Queries a log. Its leader responds only if it can reach a phase 2 quorum.
    fn hear(&self, log: usize) -> Hearing {
        let (configuration, cut) = &self.logs[log];
        let down = self.those(&[Life::Stopped, Life::Dead]);
        let heard = configuration.universe().minus(down | *cut);
        let nodes: BTreeSet<NodeId> = heard.iter().map(id).collect();
        Hearing {
            log: format!("log-{log}"),
            configurations: vec![configuration.clone()],
            heard: configuration.is_phase2_quorum(heard).then_some(nodes),
        }
    }

    fn advance(&mut self, mut request: Request) -> Result<(), String> {
        if request.hearings.len() < self.logs.len() {
            request.hearings.push(self.hear(request.hearings.len()));
            self.requests.push(request);
            return Ok(());
        }
        let (node, leaves) = (id(request.node), &request.leaves);
        let is_judged = leaves.needs_judging(node, request.kind);
        if is_judged && leaves.judge(node, &request.hearings).is_err() {
            self.ends.extend(leaves.end(node));
            return Ok(());
        }
        let applied = apply(
            &mut self.machine,
            &Command::Leave(leaves.grant(node, 600, request.kind)),
        );
        if applied.result != Ok(Reply::Leave { changed: true }) {
            return Ok(());
        }
        if request.is_own {
            let asker = &mut self.nodes[usize::from(request.node)];
            asker.wants = Some(LeaveKind::Taken);
            if request.kind == LeaveKind::Taken {
                asker.life = Life::Going;
            }
        }
        if !is_judged || !request.hearings.iter().all(|hearing| hearing.hears(node)) {
            return Ok(());
        }
        // A working node must not get a permit that breaks a quorum together with the crashes before its request.
        self.check_spared(self.those(&[Life::Going, Life::Stopped]) | request.down | NodeSet::single(request.node))
    }

    /// Runs the scenario. Returns the highest number of nodes that were absent at once.
    fn run(mut self) -> Result<usize, String> {
        (0..STORM).try_for_each(|_| self.step(true))?;
        self.logs.iter_mut().for_each(|(_, cut)| *cut = NodeSet::EMPTY);
        // Permits that administrators requested expire now. Every later permit must end when its node returns.
        self.requests.retain(|request| request.is_own);
        (0..self.nodes.len() as u8).for_each(|node| self.expire(node));
        for _ in 0..CALM {
            self.step(false)?;
            let is_done = |node: &Node| node.is_upgraded && node.wants.is_none() && node.life == Life::Running;
            if self.nodes.iter().all(is_done) && self.leaves().nodes.is_empty() {
                return Ok(self.most_absent);
            }
        }
        Err(format!("the upgrade does not finish: {:?}", self.leaves()))
    }
}

#[test]
fn no_log_loses_a_quorum_to_planned_absences_and_every_upgrade_ends() {
    let run = |seed| {
        World::new(seed)
            .run()
            .unwrap_or_else(|harm| panic!("seed {seed}: {harm}"))
    };
    let most_absent = (0..WORLDS).map(run).max();
    assert!(
        most_absent >= Some(3),
        "nodes stop one by one although several could stop together"
    );
}

#[test]
fn each_mutant_costs_a_log_its_quorum() {
    for broken in [
        StorageMutant::LeavesIgnored,
        StorageMutant::KeyspacesUnasked,
        StorageMutant::VersionIgnored,
        StorageMutant::BackBeforeGone,
    ] {
        mutant::set(Some(broken));
        let harm = (0..WORLDS).find_map(|seed| World::new(seed).run().err());
        mutant::set(None);
        assert!(
            harm.as_ref().is_some_and(|harm| harm.contains("has no quorum")),
            "{broken:?}: {harm:?}"
        );
    }
}
