//! Runs that lose a quorum, and recover from that with the procedure of [`control::recovery`] (R11 to R24).
//!
//! | module | content |
//! |---|---|
//! | [`commands`] | the administrator, who repeats the command, and the executor of each coordinator |
//! | [`survivors`] | the executor of each participant |
//! | [`fence`] | the partition, and the handshakes between generations |
//! | [`proof`] | the confirmation of a recovery, with which a new member fences |
//! | [`rehearsal`] | a recovery on a copy of a disk, before the outage |
//! | [`verdict`] | compares the recovered log with the ledger, which then follows it |
//! | [`revisions`] | compares the revisions of all histories |
//! | [`offline`] | merges the disks of both sides |
//! | [`rejoin`] | the return of the lost nodes |

mod commands;
mod fence;
mod offline;
mod proof;
mod rehearsal;
mod rejoin;
mod revisions;
mod survivors;
mod verdict;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use control::recovery::{NodeReport, Participant, Request};
use paxos::Slot;
use quorum::NodeSet;
use test_common::random::{Random, RandomStream};

use self::commands::Attempt;
use self::revisions::ServedRevisions;
use self::verdict::PlannedLog;
use super::event::{Event, NodeEvent};
use super::{Cluster, RunPhase};
use crate::node_index::NodeIndex;
use crate::plan::recovery::RecoveryPlan;
use crate::plan::swarm::{CLUSTER, Plan};
use crate::verification::checker::{CheckResult, Violation};
use crate::verification::coverage::CoveragePoint;

/// The ID of the only log.
const LOG: u64 = CLUSTER.0;
/// The maximum number of events for each stage of a run.
const MAX_STAGE_EVENTS: u64 = 2_000_000;
/// The share of ordinary faults that occur before a command has succeeded, per mille. A command needs all survivors.
const FAULT_SHARE: u32 = 100;

/// An event of a recovery. The numbers are the IDs of attempts.
#[derive(Clone, Debug)]
pub(crate) enum OutageEvent {
    /// The administrator repeats the command, unless it is running.
    Repeat,
    /// Another administrator runs the command.
    ConcurrentCommand,
    /// A request, or the rest of an installation, reaches a survivor.
    Request(u64, NodeIndex, Request),
    /// A response reaches the coordinator.
    Response(u64, NodeIndex, Box<Option<NodeReport>>),
    /// A call has failed or timed out.
    Failure(u64),
    /// The coordinator's wait has ended.
    Waited(u64),
    /// Two random nodes connect.
    Handshake,
    /// The partition ends.
    Heal,
}

/// The state of the outage, and of the recovery from it.
pub(super) struct Outage {
    random: Random,
    /// The faults that still occur.
    faults: RecoveryPlan,
    participants: Vec<Participant>,
    lost: NodeSet,
    /// The lost nodes that never start again on their disks.
    halted: NodeSet,
    /// The nodes that run without their core.
    sealed: NodeSet,
    /// The nodes whose journals a recovery with possible loss has written, but not released yet.
    overwritten: NodeSet,
    is_partitioned: bool,
    /// The latest messages from lost nodes, which arrive when the partition heals.
    held: VecDeque<Event>,
    /// The number of messages that the partition has stopped.
    pub(super) dropped_messages: u64,
    attempts: BTreeMap<u64, Attempt>,
    last_attempt: u64,
    planned: BTreeMap<u64, PlannedLog>,
    /// The generation whose log the ledger follows.
    released: Vec<u64>,
    /// The highest slot that each node has applied in the outage.
    applied: Vec<Slot>,
    served: ServedRevisions,
    /// The lowest revision after which a recovery since the last rejoin may have lost writes.
    possible_loss_after: Option<i64>,
    has_succeeded: bool,
    /// Whether no survivor has a complete copy.
    is_hopeless: bool,
}

impl Outage {
    pub(super) fn new(plan: &Plan) -> Outage {
        Outage {
            random: Random::new(!plan.seed, RandomStream::Operator),
            faults: plan.recovery.unwrap_or_default(),
            participants: vec![Participant::default(); plan.nodes()],
            lost: NodeSet::EMPTY,
            halted: NodeSet::EMPTY,
            sealed: NodeSet::EMPTY,
            overwritten: NodeSet::EMPTY,
            is_partitioned: false,
            held: VecDeque::new(),
            dropped_messages: 0,
            attempts: BTreeMap::new(),
            last_attempt: 0,
            planned: BTreeMap::new(),
            released: Vec::new(),
            applied: vec![Slot::ZERO; plan.nodes()],
            served: ServedRevisions::default(),
            possible_loss_after: None,
            has_succeeded: false,
            is_hopeless: false,
        }
    }

    /// Returns whether nodes are lost, and have not rejoined.
    pub(super) fn is_active(&self) -> bool {
        !self.lost.is_empty()
    }

    fn survivors(&self) -> NodeSet {
        NodeSet::first(self.participants.len() as u8).minus(self.lost)
    }

    fn pick(&mut self, nodes: NodeSet) -> NodeIndex {
        *self.random.pick(&Vec::from_iter(hosts(nodes)))
    }
}

fn hosts(nodes: NodeSet) -> impl Iterator<Item = NodeIndex> {
    nodes.iter().map(NodeIndex)
}

impl Cluster {
    /// Executes the rest of a run after its first faults.
    pub(super) fn run_outage(&mut self) -> CheckResult {
        let faults = self.outage.faults;
        let mut has_rejoined = self.recover_and_rejoin()?;
        if has_rejoined && faults.has_second_outage {
            self.resume_faults(faults)?;
            has_rejoined = self.recover_and_rejoin()?;
        }
        if has_rejoined {
            self.repeat_rejoin()?;
        }
        if self.outage.is_hopeless {
            self.tally.coverage.hit(CoveragePoint::NoCopySurvived);
            return Ok(());
        }
        self.check_revisions()?;
        self.run_final_checks()
    }

    /// Starts the clients and the faults again after a rejoin.
    fn resume_faults(&mut self, faults: RecoveryPlan) -> CheckResult {
        self.tally.coverage.hit(CoveragePoint::SecondOutage);
        self.outage.faults = RecoveryPlan {
            faulty_commands: self.outage.last_attempt + faults.faulty_commands,
            ..faults
        };
        (self.phase, self.outage.has_succeeded) = (RunPhase::Faults, false);
        self.outage.overwritten = NodeSet::EMPTY;
        self.outage.held.clear();
        self.outage.applied.fill(Slot::ZERO);
        (0..self.plan.load.clients).for_each(|_| self.add_random_client());
        self.start_faults();
        self.run_under_faults()
    }

    /// Runs one outage. Returns whether lost nodes have rejoined at its end.
    fn recover_and_rejoin(&mut self) -> Result<bool, Violation> {
        self.begin_outage()?;
        self.run_stage("a recovery has succeeded", |cluster| cluster.outage.has_succeeded)?;
        self.run_under_faults()?;
        self.outage.faults = RecoveryPlan::default();
        self.stop_faults(RunPhase::Recovery, self.outage.survivors())?;
        self.outage.has_succeeded = false;
        let is_recovered = |cluster: &Cluster| {
            cluster.outage.has_succeeded && cluster.live_members().next().is_some() && cluster.is_settled()
        };
        self.run_stage("all survivors have the same state", is_recovered)?;
        self.probe();
        self.run_stage("every survivor has served a write and a read", is_recovered)?;
        if self.outage.is_hopeless {
            return Ok(false);
        }
        self.rejoin_lost()
    }

    fn run_stage(&mut self, what: &str, is_done: impl Fn(&Cluster) -> bool) -> CheckResult {
        let limit = (
            self.now + self.recovery_timeout() * 4,
            self.trace.events() + MAX_STAGE_EVENTS,
        );
        self.run_until(what, limit, |cluster| cluster.outage.is_hopeless || is_done(cluster))
    }

    /// Loses random nodes until the others lack a quorum, or only one is left.
    fn begin_outage(&mut self) -> CheckResult {
        self.rehearse_recovery()?;
        let lagging = self.let_node_lag()?;
        for host in hosts(self.nodes_where(|node| node.shut_down) | self.outage.halted) {
            self.lose(host)?;
        }
        while self.outage.survivors().len() > 1
            && (!self.outage.is_active() || self.can_make_progress(self.outage.survivors()))
        {
            let host = self.outage.pick(self.outage.survivors().minus(lagging));
            self.lose(host)?;
        }
        let delay = self.plan.tuning.election_timeout * *self.outage.random.pick(&[0, 0, 1, 8]);
        self.schedule_outage(delay, OutageEvent::Repeat);
        self.schedule_outage(delay, OutageEvent::Handshake);
        Ok(())
    }

    /// In some runs, keeps a node down for a while. Returns that node.
    fn let_node_lag(&mut self) -> Result<NodeSet, Violation> {
        if !self.outage.faults.has_lagging_survivor {
            return Ok(NodeSet::EMPTY);
        }
        let host = self.outage.pick(self.outage.survivors().minus(self.outage.halted));
        self.halt(host)?;
        self.run_under_faults()?;
        self.outage.halted = self.outage.halted.minus(host.set());
        self.restart(host)?;
        Ok(host.set())
    }

    fn run_under_faults(&mut self) -> CheckResult {
        (0..self.plan.events / 2).try_for_each(|_| self.next())
    }

    fn schedule_outage(&mut self, delay: Duration, event: OutageEvent) {
        self.schedule_in(delay, Event::Outage(Box::new(event)));
    }

    /// Returns whether the outage keeps an ordinary event from happening.
    pub(super) fn outage_intercepts(&mut self, event: &Event) -> Result<bool, Violation> {
        for (node, applied) in self.nodes.iter().zip(&mut self.outage.applied) {
            let now = node.process.as_ref().map(|process| process.machine.applied());
            *applied = now.unwrap_or(node.flushed).max(*applied);
        }
        match event {
            Event::At {
                host,
                what: NodeEvent::Deliver { from, .. },
                ..
            } => self.blocks_message(*from, *host, event),
            Event::Fault(kind) if self.phase == RunPhase::Faults => {
                let occurs = self.outage.has_succeeded || self.outage.random.chance(FAULT_SHARE);
                // Whether a state may be lost is decided as if the lost nodes could supply it.
                let is_skipped = !occurs || kind.loses_synced_data();
                if is_skipped {
                    self.schedule_fault(*kind);
                }
                Ok(is_skipped)
            }
            Event::Rejoin { .. } => Ok(true),
            _ => Ok(false),
        }
    }

    pub(super) fn on_outage_event(&mut self, event: OutageEvent) -> CheckResult {
        if !self.outage.is_active() || self.outage.is_hopeless {
            return Ok(());
        }
        self.trace.line(|| format!("{:?} recovery: {event:?}", self.now));
        match event {
            OutageEvent::Repeat => self.repeat_command(),
            OutageEvent::ConcurrentCommand => self.start_command(),
            OutageEvent::Request(attempt, host, request) => self.on_recovery_request(attempt, host, request),
            OutageEvent::Response(attempt, host, report) => self.on_recovery_response(attempt, host, *report),
            OutageEvent::Waited(attempt) => self.advance_attempt(attempt),
            OutageEvent::Handshake => self.connect_random_nodes(),
            OutageEvent::Failure(attempt) => {
                self.fail_attempt(attempt);
                Ok(())
            }
            OutageEvent::Heal => {
                self.heal_partition();
                Ok(())
            }
        }
    }
}
