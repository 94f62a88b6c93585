//! What all logs of a node share: its power, its disk, and the process that runs the controllers.

use std::collections::BTreeSet;
use std::sync::Arc;

use control::assessment::{LocalReplica, logs_needing_node};
use control::change_lock::LockHistory;
use control::join::MemberHistory;
use control::permits::PermitTimers;
use control::replicas::DeletionAge;
use paxos::{MemberId, Slot, Time};
use quorum::{Configuration, NodeId};
use storage::machine::Keyspaces;

use super::controllers::LogExecutor;
use super::faults::WholeDiskCopy;
use super::replicas::ReplicaExecutor;
use super::{DEFAULT_LOG, MultiLogCluster, keyspace_name};
use crate::node_index::NodeIndex;
use crate::plan::keyspaces::ControlFeature;
use crate::verification::checker::CheckResult;
use crate::world::clock::TrueTime;
use crate::world::cluster::logs::ProcessView;

/// The mean number of rounds between the admission of a new disk and its start.
const PROVISIONING_ROUNDS: u64 = 4;

#[derive(Default)]
pub(super) struct Machine {
    pub(super) power: Power,
    /// S2: for each log, the identity with which this disk has joined it. `default` has no entry.
    pub(super) roster: Vec<Option<MemberId>>,
    /// The controller of each log. It is boxed, because every round moves it out and back.
    pub(super) executors: Vec<Option<Box<LogExecutor>>>,
    pub(super) deletion_ages: Vec<DeletionAge>,
    pub(super) is_promotion_due: bool,
    /// Whether self-join has told the node to wait for an administrator.
    pub(super) is_join_rejected: bool,
    pub(super) copy: Option<WholeDiskCopy>,
    pub(super) process: NodeProcess,
}

#[derive(Copy, Clone, Default)]
pub(super) enum Power {
    #[default]
    On,
    DrainingUntil(TrueTime),
    OffUntil(TrueTime),
    /// The machine is off until it gets a new disk.
    Failed,
}

/// The state that is lost when the process of `default` exits.
#[derive(Default)]
pub(super) struct NodeProcess {
    boot: u64,
    pub(super) replicas: Option<ReplicaExecutor>,
    pub(super) permit_timers: PermitTimers,
    pub(super) history: MemberHistory,
    pub(super) start_slot: Option<Slot>,
    pub(super) locks: LockHistory,
    pub(super) published: PublishedCluster,
}

/// What a node's keyspaces know from its replica of `default`. The parts are delayed independently.
#[derive(Clone, Default)]
pub(super) struct PublishedCluster {
    pub(super) cluster: Option<Configuration>,
    pub(super) may_stop: bool,
    pub(super) keyspaces: Arc<Keyspaces>,
    pub(super) in_maintenance: BTreeSet<NodeId>,
}

impl Machine {
    pub(super) fn is_off(&self) -> bool {
        matches!(self.power, Power::OffUntil(_) | Power::Failed)
    }
}

impl MultiLogCluster {
    /// Runs one round of everything that exists once per node.
    pub(super) fn run_machine(&mut self, host: NodeIndex) -> CheckResult {
        self.switch_power(host)?;
        if self.logs[DEFAULT_LOG].is_lost(host) {
            self.lose_keyspaces(host)?;
        }
        if self.random.below(PROVISIONING_ROUNDS) == 0 {
            self.install_new_disk(host)?;
        }
        if self.plan.uses(ControlFeature::SelfJoin) {
            self.run_self_join(host)?;
        }
        let Some(default) = self.logs[DEFAULT_LOG].view(host) else {
            return Ok(());
        };
        self.observe_cluster(host, &default);
        self.run_replica_controller(host, &default)?;
        if self.plan.uses(ControlFeature::Permits) {
            self.run_maintenance(host, &default)?;
        }
        // S3: a node that has returned from an old disk runs for a while.
        if default.status.may_stop.is_some()
            && (self.offline_removal.is_none() || self.random.below(PROVISIONING_ROUNDS) == 0)
        {
            self.decommission(host)?;
        }
        Ok(())
    }

    /// Returns the logs that need a removed node, as that node reports them.
    pub(super) fn logs_needing(&self, host: NodeIndex) -> Vec<String> {
        let open = (0..self.logs.len()).filter(|log| self.logs[*log].is_open(host));
        let replicas = open.map(|log| LocalReplica {
            log: keyspace_name(log).to_owned(),
            is_retired: (self.logs[log].view(host)).is_some_and(|own| own.status.may_stop.is_some()),
        });
        logs_needing_node(replicas)
    }

    /// Destroys the disk of a removed node as soon as the node reports that no log needs it.
    fn decommission(&mut self, host: NodeIndex) -> CheckResult {
        if !self.logs_needing(host).is_empty() {
            return Ok(());
        }
        self.log_control(|| format!("{host} is decommissioned"));
        self.destroy_disk(host)
    }

    pub(super) fn destroy_disk(&mut self, host: NodeIndex) -> CheckResult {
        if !self.logs[DEFAULT_LOG].is_lost(host) {
            self.in_log(DEFAULT_LOG, |default| default.lose_directory(host))?;
        }
        self.lose_keyspaces(host)
    }

    fn observe_cluster(&mut self, host: NodeIndex, default: &ProcessView) {
        let process = &mut self.machines[host.index()].process;
        if process.boot != default.boot {
            *process = NodeProcess {
                boot: default.boot,
                ..NodeProcess::default()
            };
        }
        let (published, status) = (&mut process.published, &default.status);
        let is_current = published.cluster.is_none() || self.is_recovering;
        if is_current || self.random.below(self.control.members_lag) == 0 {
            (published.cluster, published.may_stop) = (Some(default.newest().clone()), status.may_stop.is_some());
        }
        if is_current || self.random.below(self.control.catalogue_lag) == 0 {
            published.keyspaces = default.keyspaces.clone();
        }
        published.in_maintenance = default.permits.nodes.keys().copied().collect();
        let has_started = |node| status.remembered.iter().any(|member| member.node == node);
        let (now, has_caught_up) = (
            Time::ZERO + default.now,
            status.healthy && status.chosen >= status.known,
        );
        (process.history).update(now, default.newest().members(), has_caught_up, has_started);
    }

    /// M9: ends the delay of what a node's keyspaces know about `default`.
    pub(super) fn publish_cluster(&mut self, host: NodeIndex, default: &ProcessView) {
        let published = &mut self.machines[host.index()].process.published;
        published.cluster = Some(default.newest().clone());
        published.keyspaces = default.keyspaces.clone();
    }

    fn switch_power(&mut self, host: NodeIndex) -> CheckResult {
        match self.machines[host.index()].power {
            Power::DrainingUntil(end) if self.now >= end || self.is_recovering => {
                let downtime = self.random.exponential(self.plan.faults.mean_duration);
                self.power_off(host, self.now + downtime)
            }
            Power::OffUntil(end) if self.now >= end || self.is_recovering => self.power_on(host),
            _ => Ok(()),
        }
    }

    pub(super) fn power_off(&mut self, host: NodeIndex, until: TrueTime) -> CheckResult {
        self.log_control(|| format!("{host} is switched off"));
        self.machines[host.index()].power = Power::OffUntil(until);
        (0..self.logs.len()).try_for_each(|log| self.in_log(log, |cluster| cluster.stop_replica(host)))
    }

    pub(super) fn power_on(&mut self, host: NodeIndex) -> CheckResult {
        self.machines[host.index()].power = Power::On;
        self.in_log(DEFAULT_LOG, |default| default.reopen_replica(host))
    }

    /// Returns the configuration that gives a machine a new disk, if some node knows one. It stands for the join
    /// document.
    pub(super) fn admission_of(&self, host: NodeIndex) -> Option<Configuration> {
        let default = &self.logs[DEFAULT_LOG];
        let newest = default.newest_known()?;
        (newest.member(host.node())?.incarnation > default.id(host).incarnation).then(|| newest.clone())
    }

    /// Starts a machine with the empty disk that the cluster has admitted. Its old disk is destroyed.
    fn install_new_disk(&mut self, host: NodeIndex) -> CheckResult {
        let Some(admission) = self.admission_of(host) else {
            return Ok(());
        };
        let member = paxos::MemberId::of(admission.member(host.node()).expect("the node is admitted"));
        if !(0..self.logs.len()).all(|log| self.is_purged(log) || self.logs[log].may_start_empty(member)) {
            return Ok(());
        }
        self.log_control(|| format!("{host} starts with a new disk"));
        self.lose_keyspaces(host)?;
        if self.last_commands_end.is_some() {
            // No scheduled event ends a lasting fault, but the new disk is not full.
            (0..self.logs.len()).try_for_each(|log| self.in_log(log, |cluster| cluster.set_disk_space(host, true)))?;
        }
        let machine = &mut self.machines[host.index()];
        (machine.power, machine.copy, machine.is_join_rejected) = (Power::On, None, false);
        let incarnation = member.incarnation;
        self.in_log(DEFAULT_LOG, |default| default.start_as(host, incarnation, admission))
    }

    pub(super) fn lose_keyspaces(&mut self, host: NodeIndex) -> CheckResult {
        self.machines[host.index()].deletion_ages.clear();
        for log in self.keyspace_logs() {
            self.machines[host.index()].roster[log] = None;
            if !self.logs[log].is_lost(host) {
                self.in_log(log, |cluster| cluster.lose_directory(host))?;
            }
        }
        Ok(())
    }
}
