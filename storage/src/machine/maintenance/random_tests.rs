//! Randomised tests: all nodes are upgraded at once and machines are drained, while nodes crash and leaders are
//! partitioned from some members.
//!
//! The tests use the production code for the list of permits and its check. Everything else is simulated with delays: a
//! request reads the list, then queries the logs one by one, and its command is then queued among other commands. A
//! node with a permit continues to vote for a while.

use std::collections::BTreeSet;
use std::sync::Arc;

use paxos::Slot;
use proptest::prelude::Rng as _;
use proptest::test_runner::{RngAlgorithm, TestRng};
use quorum::{Configuration, NodeId, NodeSet, Phase, QuorumSystem};

use super::super::keyspaces::testing::{configuration, member};
use super::super::mutant::{self, StorageMutant};
use super::super::reply::Reply;
use super::super::testing::apply;
use super::super::{Command, StateMachine};
use super::{LogAvailability, MaintenancePermits, PermitChange, PermitKind};
use crate::tables::MemoryTables;

const SEEDS: u64 = 300;
/// The number of steps during which faults are injected. After those, the upgrade must finish within
/// `MAX_RECOVERY_STEPS` steps.
const FAULT_STEPS: usize = 1500;
const MAX_RECOVERY_STEPS: usize = 100_000;

/// Cluster sizes, each with the quorum systems that its logs may use.
const SYSTEMS: [(u8, &[&str]); 4] = [
    (3, &["majority", "counts 3/1"]),
    (5, &["majority", "counts 4/2", "counts 5/1"]),
    (7, &["majority", "counts 5/3", "counts 6/2"]),
    (9, &["majority", "grid 3x3 columns/rows", "counts 7/3", "counts 8/2"]),
];

#[derive(Copy, Clone, PartialEq, Eq, Debug)]
enum NodeState {
    Running,
    /// The node has taken its permit and is about to stop, but still votes.
    Stopping,
    Stopped,
    Dead,
}

struct Node {
    state: NodeState,
    /// The slot of the node's first read since it last started, or `None` before that read.
    begun: Option<Slot>,
    /// While the node wants to stop: the kind of permit that it requests next.
    wants: Option<PermitKind>,
    is_upgraded: bool,
}

/// A pending request for a permit.
struct PermitRequest {
    node: u8,
    kind: PermitKind,
    /// Whether the node itself waits for the response.
    is_own: bool,
    permits: Arc<MaintenancePermits>,
    responses: Vec<LogAvailability>,
    /// The nodes that have been down ever since the request began.
    down: NodeSet,
}

struct MaintenanceSimulation {
    random: TestRng,
    machine: StateMachine<MemoryTables>,
    /// The logs, each with the nodes that its leader cannot reach.
    logs: Vec<(Configuration, NodeSet)>,
    nodes: Vec<Node>,
    requests: Vec<PermitRequest>,
    /// Commands that end permits and are not chosen yet.
    ends: Vec<PermitChange>,
    most_absent: usize,
}

fn id(node: u8) -> NodeId {
    NodeId(u64::from(node) + 1)
}

impl MaintenanceSimulation {
    fn new(seed: u64) -> MaintenanceSimulation {
        let mut random = TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4));
        let mut below = |bound: usize| random.next_u32() as usize % bound;
        let (count, systems) = SYSTEMS[below(SYSTEMS.len())];
        let logs = (0..=below(3)).map(|_| {
            let members = (1..=count.into()).map(member).collect();
            (configuration(systems[below(systems.len())], members), NodeSet::EMPTY)
        });
        let node = |_| Node {
            state: NodeState::Running,
            begun: None,
            wants: None,
            is_upgraded: false,
        };
        MaintenanceSimulation {
            logs: logs.collect(),
            random,
            machine: StateMachine::open(MemoryTables::new(), 0).expect("empty tables"),
            nodes: (0..count).map(node).collect(),
            requests: Vec::new(),
            ends: Vec::new(),
            most_absent: 0,
        }
    }

    fn below(&mut self, bound: usize) -> usize {
        self.random.next_u32() as usize % bound
    }

    fn nodes_in(&self, lives: &[NodeState]) -> NodeSet {
        let found = (0..).zip(&self.nodes).filter(|(_, node)| lives.contains(&node.state));
        found.map(|(index, _)| index).collect()
    }

    fn permits(&self) -> Arc<MaintenancePermits> {
        self.machine.reader().maintenance_permits()
    }

    fn step(&mut self, with_faults: bool) -> Result<(), String> {
        let node = self.below(self.nodes.len()) as u8;
        match self.below(100) {
            0..3 if with_faults => self.inject_fault(node),
            3..20 => self.step_node(node),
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
        let absent = self.nodes_in(&[NodeState::Stopping, NodeState::Stopped]);
        self.most_absent = self.most_absent.max(absent.len());
        self.check_quorums_without(absent)
    }

    /// Checks that every log has its quorums without these nodes. A single absent node is always allowed.
    fn check_quorums_without(&self, absent: NodeSet) -> Result<(), String> {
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

    fn inject_fault(&mut self, node: u8) {
        let log = self.below(self.logs.len());
        match self.below(6) {
            0 => self.stop(node, NodeState::Dead),
            1 => self.logs[log].1 = NodeSet::single(node),
            2 => self.logs[log].1 = NodeSet::EMPTY,
            3 => _ = self.nodes[usize::from(node)].wants.get_or_insert(PermitKind::Granted),
            // An administrator requests a permit, which the node may never use.
            4 => self.request_permit(node, PermitKind::Granted, false),
            _ => self.expire(node),
        }
    }

    /// Expires the node's permit. A node that is still absent then counts as crashed.
    fn expire(&mut self, node: u8) {
        let Some(end) = self.permits().end(id(node)) else {
            return;
        };
        if self.nodes_in(&[NodeState::Stopping, NodeState::Stopped]).contains(node) {
            self.stop(node, NodeState::Dead);
        }
        self.ends.push(end);
    }

    fn stop(&mut self, node: u8, state: NodeState) {
        let stopped = &mut self.nodes[usize::from(node)];
        (stopped.state, stopped.begun, stopped.wants) = (state, None, None);
        for request in self.requests.iter_mut().filter(|request| request.node == node) {
            request.is_own = false;
        }
    }

    /// Lets a node take its next action.
    fn step_node(&mut self, index: u8) {
        let (permits, now) = (self.permits(), self.machine.progress().applied);
        let is_asking = self
            .requests
            .iter()
            .any(|request| request.node == index && request.is_own);
        let is_delayed = self.below(4) > 0;
        let node = &mut self.nodes[usize::from(index)];
        if matches!(node.state, NodeState::Running | NodeState::Stopping) {
            self.ends
                .extend(permits.end_after_restart(id(index), *node.begun.get_or_insert(now)));
        }
        match node.state {
            NodeState::Running => {
                let upgrade = (!node.is_upgraded).then_some(PermitKind::Granted);
                if let Some(kind) = node.wants.or(upgrade).filter(|_| !is_asking) {
                    self.request_permit(index, kind, true);
                }
            }
            _ if is_delayed => {}
            NodeState::Stopping => self.stop(index, NodeState::Stopped),
            NodeState::Stopped | NodeState::Dead => {
                node.is_upgraded |= node.state == NodeState::Stopped;
                node.state = NodeState::Running;
                self.requests
                    .iter_mut()
                    .for_each(|request| _ = request.down.remove(index));
            }
        }
    }

    fn request_permit(&mut self, node: u8, kind: PermitKind, is_own: bool) {
        self.requests.push(PermitRequest {
            node,
            kind,
            is_own,
            permits: self.permits(),
            responses: Vec::new(),
            down: self.nodes_in(&[NodeState::Stopped, NodeState::Dead]),
        });
    }

    /// Queries a log. Its leader responds only if it can reach a phase 2 quorum.
    fn query_log(&self, log: usize) -> LogAvailability {
        let (configuration, cut) = &self.logs[log];
        let down = self.nodes_in(&[NodeState::Stopped, NodeState::Dead]);
        let heard = configuration.universe().minus(down | *cut);
        let nodes: BTreeSet<NodeId> = heard.iter().map(id).collect();
        LogAvailability {
            log: format!("log-{log}"),
            configurations: vec![configuration.clone()],
            heard: configuration.is_phase2_quorum(heard).then_some(nodes),
        }
    }

    fn advance(&mut self, mut request: PermitRequest) -> Result<(), String> {
        if request.responses.len() < self.logs.len() {
            request.responses.push(self.query_log(request.responses.len()));
            self.requests.push(request);
            return Ok(());
        }
        let (node, permits) = (id(request.node), &request.permits);
        let is_judged = permits.needs_check(node, request.kind);
        if is_judged && permits.check(node, &request.responses).is_err() {
            self.ends.extend(permits.end(node));
            return Ok(());
        }
        let applied = apply(
            &mut self.machine,
            &Command::Leave(permits.grant(node, 600, request.kind)),
        );
        if applied.result != Ok(Reply::Permit { changed: true }) {
            return Ok(());
        }
        if request.is_own {
            let requester = &mut self.nodes[usize::from(request.node)];
            requester.wants = Some(PermitKind::Taken);
            if request.kind == PermitKind::Taken {
                requester.state = NodeState::Stopping;
            }
        }
        if !is_judged || !request.responses.iter().all(|response| response.is_reachable(node)) {
            return Ok(());
        }
        // Granting a permit to a working node must not break a quorum, counting as unavailable the nodes in maintenance
        // and those that were already down when the request began.
        self.check_quorums_without(
            self.nodes_in(&[NodeState::Stopping, NodeState::Stopped]) | request.down | NodeSet::single(request.node),
        )
    }

    /// Runs the scenario. Returns the highest number of nodes that were absent at once.
    fn run(mut self) -> Result<usize, String> {
        (0..FAULT_STEPS).try_for_each(|_| self.step(true))?;
        self.logs.iter_mut().for_each(|(_, cut)| *cut = NodeSet::EMPTY);
        // Permits that administrators requested expire now. Every later permit must end when its node returns.
        self.requests.retain(|request| request.is_own);
        (0..self.nodes.len() as u8).for_each(|node| self.expire(node));
        for _ in 0..MAX_RECOVERY_STEPS {
            self.step(false)?;
            let is_done = |node: &Node| node.is_upgraded && node.wants.is_none() && node.state == NodeState::Running;
            if self.nodes.iter().all(is_done) && self.permits().nodes.is_empty() {
                return Ok(self.most_absent);
            }
        }
        Err(format!("the upgrade does not finish: {:?}", self.permits()))
    }
}

#[test]
fn no_log_loses_a_quorum_to_planned_absences_and_every_upgrade_ends() {
    let run = |seed| {
        MaintenanceSimulation::new(seed)
            .run()
            .unwrap_or_else(|violation| panic!("seed {seed}: {violation}"))
    };
    let most_absent = (0..SEEDS).map(run).max();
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
        let violation = (0..SEEDS).find_map(|seed| MaintenanceSimulation::new(seed).run().err());
        mutant::set(None);
        assert!(
            violation
                .as_ref()
                .is_some_and(|violation| violation.contains("has no quorum")),
            "{broken:?}: {violation:?}"
        );
    }
}
