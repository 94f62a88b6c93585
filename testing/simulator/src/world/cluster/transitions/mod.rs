//! The fault phase of a run that aims at transitions.
//!
//! A *step* is an event that changes a node's [abstract state](abstract_state): it campaigns, learns a change, records
//! it, starts a snapshot, and so on. The run is ordinary except for a few [faults] directly after steps. It also enters
//! the recovery phase directly after a step, so that no later fault can free a cluster that is stuck.

mod abstract_state;
mod faults;
pub(super) mod message_filters;
pub(super) mod replacements;
pub(super) mod waiting;

use bytes::Bytes;
use paxos::wire::{Envelope, Message};
use test_common::random::{Random, RandomStream};

use self::abstract_state::NodeState;
use super::Cluster;
use crate::node_index::NodeIndex;
use crate::plan::fault_scheduler::FaultScheduler;
use crate::plan::transitions::Branch;
use crate::verification::checker::CheckResult;

pub(crate) use self::abstract_state::Visit;

/// The maximum number of events between the last branch and the recovery phase.
const MAX_SEGMENT_EVENTS: u64 = 1_000;

/// The probability that a client starts an operation after a step of a change or transfer, per mille. Otherwise a
/// light load would rarely reach, for example, the first slots of a new configuration while the old ones are open.
const REQUEST_RATE: u32 = 300;

/// The part of a run from its start, or from a branch, to the next branch or the recovery phase.
struct Segment {
    random: Random,
    steps_left: u64,
    last_event: u64,
    /// The probability of a fault after a step, per mille.
    fault_rate: u32,
}

impl Segment {
    fn new(Branch { event, seed }: Branch) -> Segment {
        let mut random = Random::new(seed, RandomStream::Transitions).fork();
        Segment {
            steps_left: if event == 0 {
                random.between(16, 192)
            } else {
                random.magnitude(1, 128)
            },
            last_event: event + MAX_SEGMENT_EVENTS,
            fault_rate: *random.pick(&[0, 20, 50, 150]),
            random,
        }
    }
}

impl Cluster {
    /// Runs the fault phase. Returns the abstract states that it has reached after the last branch.
    pub(super) fn run_transitions(&mut self, branches: &[Branch]) -> Result<Vec<Visit>, crate::Violation> {
        let mut branches = branches.iter().peekable();
        let mut segment = Segment::new(Branch {
            event: 0,
            seed: self.plan.seed,
        });
        let mut states: Vec<_> = NodeIndex::all(self.nodes.len())
            .map(|host| self.node_state(host))
            .collect();
        let mut visits = Vec::new();
        while segment.steps_left > 0 && self.trace.events() < segment.last_event {
            self.next()?;
            let Some(host) = self.last_active.take() else { continue };
            self.check_staleness(host)?;
            self.check_staleness_growth(host)?;
            self.check_full_disk_trims(host)?;
            self.check_requests_forwarded(host)?;
            if !self.update_state(host, &mut states) {
                continue;
            }
            self.check_change_known_to_leader(host)?;
            if branches.peek().is_none() {
                visits.extend(abstract_state::visits(self.trace.events(), host, &states));
            }
            let branch = branches.next_if(|branch| branch.event <= self.trace.events());
            if let Some(branch) = branch {
                segment = Segment::new(*branch);
                self.fault_scheduler = FaultScheduler::new(branch.seed, self.plan.omitted.clone());
                if segment.random.chance(300) {
                    // The link faults that have led to this state may prevent every further step.
                    self.filters.clear();
                }
                self.random.faults = segment.random.fork();
                self.random.workload = segment.random.fork();
                self.random.process = segment.random.fork();
            }
            if states[host.index()].needs_requests() && segment.random.chance(REQUEST_RATE) {
                let client = segment.random.index(self.clients.len());
                self.start_operation(client);
            }
            segment.steps_left -= 1;
            if segment
                .random
                .chance(if branch.is_some() { 800 } else { segment.fault_rate })
            {
                self.inject_faults_after_step(host, &mut segment.random, &mut states)?;
            }
        }
        Ok(visits)
    }

    /// Records what the checks, the abstract state and the faults need to know about a message that `host` receives.
    pub(super) fn record_delivery(&mut self, host: NodeIndex, envelope: &Envelope, frame: Bytes) {
        let node = &mut self.nodes[host.index()];
        if let Some(process) = &mut node.process {
            process.received.on_deliver(envelope);
        }
        if let Message::Heartbeat(heartbeat) = &envelope.message {
            node.last_heartbeats
                .insert(NodeIndex::of(envelope.from.node), (heartbeat.ballot, frame));
        }
    }

    fn inject_faults_after_step(
        &mut self,
        host: NodeIndex,
        random: &mut Random,
        states: &mut [NodeState],
    ) -> CheckResult {
        for _ in 0..*random.pick(&[1, 1, 2, 2, 3]) {
            let any = NodeIndex(random.index(states.len()) as u8);
            let target = *random.pick(&abstract_state::targets(host, any, states));
            self.inject_step_fault(target, random)?;
        }
        for host in NodeIndex::all(self.nodes.len()) {
            // The start of a process stays unrecorded, so that its first event is a step.
            if self.nodes[host.index()].process.is_none() {
                self.update_state(host, states);
            }
        }
        Ok(())
    }

    /// Updates a node's entry in `states`. Returns whether the node has taken a step.
    fn update_state(&self, host: NodeIndex, states: &mut [NodeState]) -> bool {
        let before = std::mem::replace(&mut states[host.index()], self.node_state(host));
        states[host.index()].is_step_from(&before)
    }
}
