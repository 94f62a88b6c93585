//! Executes a log's [`LeadershipController`], on the leader and on followers.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use base::audit::{Event, Outcome};
use control::leadership::{
    LeadershipActions, LeadershipController, LeadershipView, NodeCondition, Speed, TransferReason, is_removed,
};
use engine::drain::TRANSFER_TIMEOUT;
use engine::requests::RequestHandle;
use engine::slow_node::{Candidate, SlowNodeMonitor};
use paxos::PREFERRED_SUCCESSOR;
use paxos::effect::Input;
use quorum::succession::base_reluctance;
use quorum::{Member, NodeId};
use settings::Settings;
use settings::keyspace::DEFAULT;
use status::{NodeStatus, Role};
use storage::machine::{Command, KeyspaceChange, Reader};
use storage::tables::RocksTables;
use tokio::sync::{mpsc, watch};
use tracing::{debug, info, warn};
use transport::Transport;

use super::{DefaultLog, IDLE_INTERVAL};
use crate::group::log::OpenLog;

pub(super) struct LeadershipExecutor {
    settings: Arc<Settings>,
    reader: Reader<RocksTables>,
    requests: RequestHandle,
    core: mpsc::Sender<Input>,
    monitor: SlowNodeMonitor,
    transport: Transport,
    draining: watch::Receiver<bool>,
    in_maintenance: watch::Receiver<BTreeSet<NodeId>>,
    default: Option<DefaultLog>,
}

impl LeadershipExecutor {
    pub(super) fn new(log: &OpenLog, reader: Reader<RocksTables>, core: mpsc::Sender<Input>) -> LeadershipExecutor {
        LeadershipExecutor {
            settings: log.settings.clone(),
            reader,
            requests: log.handles.requests.clone(),
            core,
            monitor: log.node.peers.slow_node.clone(),
            transport: log.node.transport.clone(),
            draining: log.node.draining.clone(),
            in_maintenance: log.node.in_maintenance.clone(),
            default: log.node.default.clone(),
        }
    }

    pub(super) fn new_controller(&self) -> LeadershipController {
        LeadershipController::new(IDLE_INTERVAL, self.settings.home(&self.reader.keyspaces().home))
    }

    /// Resolves when a drain has begun.
    pub(super) async fn await_drain(&self) {
        if self.draining.clone().wait_for(|draining| *draining).await.is_err() {
            pending::<()>().await;
        }
        self.monitor.stop_reports();
    }

    /// Steps the controller and sets the reluctance. Returns the actions if some remain for [`Self::perform`].
    pub(super) async fn step(&self, controller: &mut LeadershipController, now: Duration) -> Option<LeadershipActions> {
        let actions = self.with_view(|view| controller.step(now, view));
        if let Some(reluctance) = actions.reluctance {
            self.core.send(Input::Reluctance(reluctance)).await.ok()?;
        }
        (actions.transfer.is_some() || actions.reassign_home).then_some(actions)
    }

    /// Performs the actions that wait for other nodes. A later step repeats those that fail.
    pub(super) async fn perform(&self, actions: LeadershipActions) {
        if let Some(reason) = actions.transfer {
            self.transfer(reason).await;
        }
        if actions.reassign_home {
            self.reassign_home().await;
        }
    }

    async fn transfer(&self, reason: TransferReason) {
        let result = self
            .requests
            .transfer_leadership(Some(PREFERRED_SUCCESSOR), TRANSFER_TIMEOUT)
            .await;
        if let Ok(to) = &result {
            let reason = match reason {
                TransferReason::Removed => "the leader is removed",
                TransferReason::Drained => "the leader is drained",
                TransferReason::DiskFull => "the leader's disk is full",
                TransferReason::Diverged => "the leader's state has diverged",
                TransferReason::NewHome => "the home region has changed",
                TransferReason::Slow => "the leader is slow",
            };
            self.record_change(Event::automatic("leader.move", reason).target(to));
        }
        match (result, reason) {
            (Ok(to), TransferReason::Removed) => info!(%to, "leadership transferred because this node is removed"),
            (Ok(to), TransferReason::Drained) => info!(%to, "leadership transferred because this node is drained"),
            (Ok(to), TransferReason::DiskFull) => info!(%to, "leadership transferred because this node's disk is full"),
            (Ok(to), TransferReason::Diverged) => info!(%to, "leadership transferred because the state has diverged"),
            (Ok(to), TransferReason::NewHome) => info!(%to, "leadership transferred to new home region"),
            (Ok(to), TransferReason::Slow) => {
                self.monitor.count_transfer();
                info!(%to, "leadership transferred because this node is slow");
            }
            // The driver warns of every transfer that began and failed.
            (Err(error), _) => debug!(?reason, %error, "leadership not transferred"),
        }
    }

    async fn reassign_home(&self) {
        let timeout = self.settings.timing.request_timeout;
        // Read the latest state, because an administrator may just have moved the keyspace.
        if self.requests.read_barrier(timeout).await.is_err() {
            return;
        }
        let homes = self.with_view(|view| Some((view.home.to_owned(), view.replacement_home()?.to_owned())));
        let Some((left, home)) = homes else { return };
        let change = Command::Keyspace(KeyspaceChange::Home { region: home.clone() });
        if self.requests.propose(change.encode(), timeout).await.is_ok() {
            self.record_change(
                Event::automatic("keyspace.move", "the home region has no members").detail("home", &home),
            );
            warn!(
                left,
                home, "home region has no members left, changed it; use `synod keyspace move` to choose another"
            );
        }
    }

    fn record_change(&self, event: Event) {
        let keyspace = self.settings.keyspace_name().unwrap_or(DEFAULT);
        event.keyspace(keyspace).record(Outcome::Succeeded);
    }

    fn with_view<T>(&self, decide: impl FnOnce(&LeadershipView) -> T) -> T {
        let (status, keyspaces) = (self.requests.status(), self.reader.keyspaces());
        let node = status.node;
        let home = self.settings.home(&keyspaces.home);
        let condition = NodeCondition {
            speed: self.speed(&status, home),
            is_removed: self.default.as_ref().is_some_and(|default| {
                let status = default.requests.status();
                let may_stop = status.may_stop.is_some();
                status
                    .newest()
                    .is_some_and(|newest| is_removed(default.disk, &newest.configuration.members, may_stop))
            }),
            is_quarantined: status.is_quarantined(),
            is_disk_full: !status.disk.enough,
            has_permit: self.in_maintenance.borrow().contains(&node),
            is_draining: *self.draining.borrow(),
        };
        let default = self.default.as_ref().map(|default| default.requests.status());
        let cluster = default.as_ref().and_then(|status| status.newest());
        decide(&LeadershipView {
            node,
            // An administrator may have changed the region since the node started.
            region: status.member(status.node).map_or(&status.region, |me| &me.region),
            configured_reluctance: self.settings.reluctance,
            condition,
            leader: status.leader.filter(|_| status.healthy),
            home,
            members: status
                .configurations
                .iter()
                .flat_map(|known| &known.configuration.members)
                .collect(),
            cluster: cluster.map_or(&[][..], |newest| &newest.configuration.members),
            is_default: self.settings.keyspace.is_none(),
        })
    }

    /// Compares this node's delays with those of the log's other members.
    fn speed(&self, status: &NodeStatus, home: &str) -> Speed {
        let members = status
            .newest()
            .into_iter()
            .flat_map(|newest| &newest.configuration.members);
        let candidates: Vec<Candidate> = members
            .filter_map(|member| self.candidate(status, member, home))
            .collect();
        let (threshold, leads) = (self.settings.timing.slow_node_threshold, status.role == Role::Leader);
        match self.monitor.find_replacement(threshold, &candidates, leads) {
            Some(replacement) => Speed::Slow {
                replacement_reluctance: replacement.reluctance,
            },
            None if self.monitor.is_slow() => Speed::Recovering,
            None => Speed::Normal,
        }
    }

    /// Returns `member` as a candidate, unless it cannot lead, may stop soon, is slow, or does not report its delay.
    fn candidate(&self, status: &NodeStatus, member: &Member, home: &str) -> Option<Candidate> {
        let report = self.monitor.peer(member.node).filter(|report| !report.slow)?;
        let known = status.member(member.node)?;
        let round_trip = self.transport.min_round_trip(member.node)?;
        (member.role.leads() && status.votes(known.node) && !known.on_leave).then(|| Candidate {
            node: member.node,
            reluctance: base_reluctance(report.reluctance, &member.region, home),
            delay: report.delay,
            millicpus: report.millicpus,
            round_trip,
        })
    }
}
