//! Runs [`LeadershipController`] on every node, while nodes are drained, slow or in maintenance and the home region
//! moves. Two checks follow the recovery phase: leadership comes to rest (E13), and no leader gives way to a successor
//! that lacks a quorum (E11).
//!
//! With keyspaces, the home region is in the log, and drains, permits and removals are those of the whole node.

use std::collections::BTreeMap;
use std::time::Duration;

use control::leadership::{LeadershipController, LeadershipView, NodeCondition, Speed};
use paxos::effect::Input;
use paxos::{PREFERRED_SUCCESSOR, ReplicaRole, RequestId, Status};
use quorum::NodeSet;
use quorum::succession::base_reluctance;
use storage::machine::{Command, KeyspaceChange};
use test_common::random::{Random, RandomStream};

use super::control_requests::LogRequest;
use super::event::Event;
use super::{Cluster, RunPhase};
use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, Violation, ensure};
use crate::world::clock::TrueTime;

/// In election timeouts: how long leadership must rest, beyond the failback delay.
const QUIET_TIMEOUTS: u32 = 12;
/// In election timeouts: how long it may take to come to rest. This allows for several of the longest backoffs (E12).
const SETTLING_TIMEOUTS: u32 = 1000;
/// In election timeouts: how long the leader tries to transfer leadership under lasting faults.
const DRILL_TIMEOUTS: u32 = 12;

pub(super) struct LeadershipState {
    random: Random,
    pub(super) home: String,
    /// The controller and the condition of each process, by its boot number. A restart ends a drain.
    processes: BTreeMap<u64, (LeadershipController, NodeCondition)>,
    /// In a keyspace: the configuration of `default` that each node knows.
    clusters: BTreeMap<NodeIndex, quorum::Configuration>,
}

impl LeadershipState {
    pub(super) fn new(seed: u64) -> LeadershipState {
        LeadershipState {
            random: Random::new(seed, RandomStream::Leadership),
            home: String::new(),
            processes: BTreeMap::new(),
            clusters: BTreeMap::new(),
        }
    }
}

impl Cluster {
    /// Returns a node's `reluctance` setting.
    pub(super) fn configured_reluctance(&self, host: NodeIndex) -> u32 {
        u32::from(self.plan.tuning.reluctant) * u32::from(host.0)
    }

    fn controls_leadership(&self) -> bool {
        (self.plan.controls_leadership || self.plan.keyspaces > 0) && !self.plan.targets_transitions()
    }

    /// Starts the controllers, if the plan has them.
    pub(super) fn start_leadership(&mut self) {
        if self.controls_leadership() {
            for host in NodeIndex::all(self.nodes.len()) {
                let offset = self
                    .leadership
                    .random
                    .duration_between(Duration::ZERO, self.plan.tuning.election_timeout);
                self.schedule_in(offset, Event::Leadership { host });
            }
        }
    }

    fn replica_status(&self, host: NodeIndex) -> Option<Status> {
        Some(self.nodes[host.index()].process.as_ref()?.replica.status())
    }

    pub(crate) fn condition(&mut self, host: NodeIndex) -> Option<&mut NodeCondition> {
        let (_, condition) = self.leadership.processes.get_mut(&self.nodes[host.index()].boot()?)?;
        Some(condition)
    }

    pub(crate) fn set_known_cluster(&mut self, host: NodeIndex, cluster: &quorum::Configuration) {
        self.leadership.clusters.insert(host, cluster.clone());
    }

    /// Steps a node's controller, and executes its actions.
    pub(super) fn step_leadership(&mut self, host: NodeIndex) -> CheckResult {
        let interval = self.plan.tuning.election_timeout;
        self.schedule_in(interval, Event::Leadership { host });
        if self.phase == RunPhase::Faults && self.plan.controls_leadership && self.leadership.random.chance(100) {
            self.change_condition(host);
        }
        let node = &self.nodes[host.index()];
        let (Some(boot), Some(status), false) = (node.boot(), self.replica_status(host), node.paused) else {
            return Ok(());
        };
        let configured_reluctance = self.configured_reluctance(host);
        let LeadershipState {
            home,
            processes,
            clusters,
            ..
        } = &mut self.leadership;
        if let Some(process) = node.process.as_ref().filter(|_| self.plan.keyspaces > 0) {
            home.clone_from(&process.machine.keyspaces().home);
        }
        let start = || (LeadershipController::new(interval, home), NodeCondition::default());
        let (controller, condition) = processes.entry(boot).or_insert_with(start);
        let (me, entries) = (
            status.configurations.newest().member(host.node()),
            status.configurations.entries(),
        );
        let view = LeadershipView {
            node: host.node(),
            region: me.map_or("", |member| &member.region),
            configured_reluctance,
            condition: *condition,
            leader: status.leader.filter(|_| status.healthy).map(|ballot| ballot.leader),
            home,
            members: entries
                .iter()
                .flat_map(|(_, configuration)| configuration.members())
                .collect(),
            cluster: clusters.get(&host).map_or(&[][..], quorum::Configuration::members),
            is_default: self.plan.keyspaces > 0 && self.plan.keyspace_genesis.is_none(),
        };
        let actions = controller.step(self.now.since(TrueTime::START), &view);
        let new_home = view
            .replacement_home()
            .filter(|_| actions.reassign_home)
            .map(str::to_owned);
        if let Some(reluctance) = actions.reluctance {
            self.step(host, Input::Reluctance(reluctance));
        }
        if actions.transfer.is_some() {
            let (id, to) = (RequestId::non_command(0), Some(PREFERRED_SUCCESSOR));
            self.step(host, Input::TransferLeadership { id, to });
        }
        self.drain(host)?;
        match new_home {
            Some(region) if self.plan.keyspaces > 0 => {
                let command = Command::Keyspace(KeyspaceChange::Home { region });
                self.submit(host, LogRequest::Propose(command.encode()))?;
            }
            Some(region) => self.leadership.home = region,
            None => {}
        }
        Ok(())
    }

    /// Changes the condition of a node, or the home region.
    fn change_condition(&mut self, host: NodeIndex) {
        let LeadershipState { random, home, .. } = &mut self.leadership;
        let region = random.pick(self.plan.genesis().members()).region.clone();
        let (replacement_reluctance, choice) = (base_reluctance(0, &region, home), random.below(10));
        let Some(condition) = self.condition(host) else { return };
        match choice {
            0 => condition.is_draining = true,
            1 => condition.has_permit = !condition.has_permit,
            2 | 3 => condition.speed = Speed::Slow { replacement_reluctance },
            4 => condition.speed = Speed::Recovering,
            5..=7 => condition.speed = Speed::Normal,
            _ => self.leadership.home = region,
        }
    }

    /// Runs both checks. This leaves faults behind, so it must come last.
    pub(super) fn check_leadership(&mut self) -> CheckResult {
        if self.controls_leadership()
            && let Some(leader) = self.await_lasting_leader()?
        {
            match self.plan.driver.has_lasting_faults {
                true if self.plan.driver.fills_any_disks => self.check_full_disks(leader)?,
                true if self.random.driver.chance(700) => self.check_commit_quorum_suffices(leader)?,
                true => self.check_stalled_leader_replaced(leader)?,
                false => self.drain_leader_under_faults(leader)?,
            }
        }
        Ok(())
    }

    /// E13: runs until no ballot has begun for a while, although the controllers continue. Returns the leader.
    fn await_lasting_leader(&mut self) -> Result<Option<NodeIndex>, Violation> {
        let timeout = self.plan.tuning.election_timeout;
        let quiet = timeout * QUIET_TIMEOUTS + self.plan.leader_leases.hand_back.unwrap_or_default();
        let limit = self.now + timeout * SETTLING_TIMEOUTS;
        while self.now < limit {
            let (ballots, end) = (self.oracle.ledger().ballot_count(), self.now + quiet);
            while self.now < end {
                self.next()?;
            }
            if ballots == self.oracle.ledger().ballot_count()
                && let Some(leader) = self.settled_leader()
            {
                return Ok(Some(leader));
            }
        }
        let what = "ballots stop changing, and no drained node leads in place of another";
        self.oracle.filter(self.liveness_violation(what)).map(|()| None)
    }

    /// Returns the leader that all live members follow, unless it is drained and one of them could replace it.
    fn settled_leader(&mut self) -> Option<NodeIndex> {
        let hosts: Vec<NodeIndex> = self.live_members().collect();
        let ballot = self.replica_status(*hosts.first()?)?.leader?;
        let leader = NodeIndex::of(ballot.leader);
        let is_drained = self.condition(leader)?.is_draining;
        for host in hosts {
            let status = self.replica_status(host)?;
            let may_lead = status.configurations.newest().member(host.node())?.role.leads();
            let is_better = is_drained && may_lead && !self.condition(host)?.is_draining;
            if is_better || status.leader != Some(ballot) || status.handing_over.is_some() {
                return None;
            }
        }
        Some(leader)
    }

    /// E11: fills some followers' disks and cuts links between followers, none of which affects heartbeats. Then the
    /// leader is drained. A campaign deposes it, so every candidate must have both quorums.
    fn drain_leader_under_faults(&mut self, leader: NodeIndex) -> CheckResult {
        let followers: Vec<NodeIndex> = self.live_members().filter(|host| *host != leader).collect();
        for &host in &followers {
            if self.leadership.random.chance(250) {
                self.set_disk_space(host, false)?;
            }
            for &peer in followers.iter().filter(|peer| **peer != host) {
                if self.leadership.random.chance(250) {
                    self.network.cut(host, peer);
                }
            }
        }
        if let Some(condition) = self.condition(leader) {
            condition.is_draining = true;
        }
        let end = self.now + self.plan.tuning.election_timeout * DRILL_TIMEOUTS;
        while self.now < end {
            self.next()?;
            let is_candidate = |host: &NodeIndex| {
                self.replica_status(*host)
                    .is_some_and(|status| status.standing == ReplicaRole::Preparing)
            };
            if let Some(candidate) = self.last_active.filter(is_candidate) {
                self.oracle.filter(self.check_candidate(candidate))?;
            }
        }
        Ok(())
    }

    /// E15, E16: a successor campaigns only if it could propose, and only while the leader still waits for it.
    pub(super) fn check_takeover(&self, host: NodeIndex, event: &paxos::Event) -> CheckResult {
        let (paxos::Event::Called(ballot), Some(process)) = (event, &self.nodes[host.index()].process) else {
            return Ok(());
        };
        // An acceptor reports the event too, also for a ballot of its node's earlier disk.
        if ballot.leader != host.node() || process.replica.status().standing != ReplicaRole::Preparing {
            return Ok(());
        }
        let age = process.clock.read(self.now).since(process.takeover_requested);
        ensure!(
            !process.has_paused_values,
            Liveness,
            "{host} takes over with {ballot}, although it cannot propose"
        );
        ensure!(
            age <= self.plan.tuning.election_timeout,
            Liveness,
            "{host} takes over with {ballot}, {age:?} after the leader's last request"
        );
        Ok(())
    }

    fn check_candidate(&self, candidate: NodeIndex) -> CheckResult {
        let votes = |host: &NodeIndex| {
            let is_linked = self.network.is_open(candidate, *host) && self.network.is_open(*host, candidate);
            (is_linked || *host == candidate) && !self.nodes[host.index()].disk.low
        };
        let voters: NodeSet = self.live_members().filter(votes).map(|host| host.0).collect();
        let ledger = self.oracle.ledger();
        ensure!(
            ledger.unretired().any(|each| ledger.could_make_progress(each, voters)),
            Liveness,
            "{candidate} deposes the leader, although only {voters:?} can vote for it"
        );
        Ok(())
    }
}
