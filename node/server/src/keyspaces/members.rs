//! The leader of a keyspace keeps its members in sync with those of the cluster (S4) and with its placement (S5),
//! and records them in the catalogue.

use std::slice;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use engine::current_state::StateHandle;
use engine::drain::give_up_leadership;
use engine::requests::{RequestError, RequestHandle};
use paxos::MemberId;
use quorum::{Configuration, ConfigurationErrors, Member, NodeId, Voters};
use status::{MemberFitError, NodeStatus, Role, SystemChooser};
use storage::machine::{Command, Keyspace, KeyspaceChange, KvError, PlacementStep};
use tokio::time::sleep;
use tracing::{info, warn};

use crate::group::GroupHandles;
use crate::maintenance::MissingQuorumError;

/// How often the leader compares the keyspace's members with the cluster's. Each check makes at most one change, and
/// learners may have to catch up before the next change.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);

/// The pause between the steps of a move to a new placement.
const MOVE_INTERVAL: Duration = Duration::from_millis(100);

/// The task that keeps the members of one keyspace in sync with those of the cluster.
pub(super) struct MemberSync {
    /// The number of the keyspace.
    pub(super) number: u64,
    pub(super) name: String,
    pub(super) requests: RequestHandle,
    /// The state of the keyspace's own log.
    pub(super) state: Arc<StateHandle>,
    /// The keyspace `default`, whose members are those of the cluster.
    pub(super) default: GroupHandles,
    /// This node's identity in `default`.
    pub(super) disk: MemberId,
    pub(super) timeout: Duration,
}

/// The reason why the next membership change of a keyspace cannot be made now.
#[derive(Debug, thiserror::Error)]
enum MemberSyncError {
    #[error(
        "the quorum system {system} does not fit the members of the cluster: {faults}. Choose another, such as majority: \
         synod quorum apply --keyspace {keyspace} --system majority"
    )]
    SystemMismatch {
        keyspace: String,
        system: String,
        faults: Box<MemberFitError>,
    },
    #[error(transparent)]
    GoalMismatch(MemberFitError),
    #[error("{0}")]
    InvalidConfiguration(ConfigurationErrors),
    #[error("this node is no longer the leader")]
    NotLeader,
    #[error("after the change, {0}")]
    NoQuorum(#[from] MissingQuorumError),
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Rejected(#[from] KvError),
}

impl MemberSync {
    /// Runs forever.
    pub(super) async fn run(self) {
        // `settled` has the inputs of the last check that found nothing to change. `last_error` avoids logging the same
        // error repeatedly.
        let (mut settled, mut last_error, mut pause) = (None, String::new(), Duration::ZERO);
        loop {
            sleep(std::mem::replace(&mut pause, SYNC_INTERVAL)).await;
            let (own, cluster) = (self.requests.status(), self.default.requests.status());
            if own.role != Role::Leader || !own.healthy {
                continue;
            }
            let known = self.default.current_state.keyspaces().unwrap_or_default();
            let row = known.catalogue.get(&self.name).filter(|row| row.number == self.number);
            let placed = row.and_then(|row| row.placement.as_deref());
            let epoch = |status: &NodeStatus| status.newest().map(|newest| newest.configuration.epoch);
            let version = placed.map(|placed| placed.version);
            let inputs = Some((
                epoch(&own),
                epoch(&cluster),
                cluster.may_stop,
                own.goal.is_some(),
                version,
            ));
            if settled == inputs {
                continue;
            }
            match self.step(&own, &cluster, row).await {
                Ok(done) => {
                    settled = inputs.filter(|_| done);
                    if !done && placed.is_some_and(|placed| !placed.met) {
                        pause = MOVE_INTERVAL;
                    }
                }
                Err(reason) if reason.to_string() == last_error => {}
                Err(reason) => {
                    warn!(%reason, "cannot sync keyspace members with the cluster yet");
                    last_error = reason.to_string();
                }
            }
        }
    }

    /// Makes the next change. `row` is the keyspace's catalogue entry. Returns whether the members are in sync.
    async fn step(
        &self,
        own: &NodeStatus,
        cluster: &NodeStatus,
        row: Option<&Keyspace>,
    ) -> Result<bool, MemberSyncError> {
        let newest = |status: &NodeStatus| Configuration::new(status.newest()?.configuration.clone()).ok();
        let lacks_this = |members: Configuration| members.index_of(self.disk.node, self.disk.incarnation).is_none();
        if cluster.may_stop.is_some() || newest(cluster).is_some_and(lacks_this) {
            // This node was removed and gets no more updates from the cluster, so its catalogue is stale.
            give_up_leadership(&self.requests).await;
            return Ok(false);
        }
        let (Some(present), Some(cluster), Some(row)) = (newest(own), newest(cluster), row) else {
            return Ok(false);
        };
        if row.newest().is_none_or(|known| known.epoch() < present.epoch()) {
            // Record the current configuration in the catalogue, because new members start only once they find
            // themselves there.
            let command = Command::Keyspace(KeyspaceChange::introduce(self.number, present));
            return self
                .propose(&self.default.requests, command.encode())
                .await
                .map(|()| false);
        }
        let adopted = self.state.placement();
        if row.needs_adoption(adopted.as_deref()) {
            // The placement may bring a new home, from which a goal derives the quorum system.
            return self
                .propose(&self.requests, row.follow_command(cluster.epoch()))
                .await
                .map(|()| false);
        }
        if own.is_changing() {
            return Ok(false);
        }
        let wanted = target_of(row, own, &present, &cluster)?;
        if wanted.is_same(&present) {
            match row.placement_step(adopted.as_deref(), &present) {
                PlacementStep::Fence => {}
                PlacementStep::Settle(command) => {
                    return self
                        .propose(&self.default.requests, command.encode())
                        .await
                        .map(|()| false);
                }
                PlacementStep::Done => {
                    warn_of_learners(&row.name, &present, &cluster);
                    return Ok(true);
                }
            }
        }
        let next = present
            .next_step_towards(&wanted)
            .map_err(MemberSyncError::InvalidConfiguration)?;
        let (epoch, members) = (next.epoch(), next.members().len());
        self.check_quorums(&row.name, &present, &next).await?;
        // S4, S5: this command must be proposed after the current configuration was read.
        let (waivers, cluster) = (row.waivers(&cluster), cluster.epoch());
        self.propose(&self.requests, row.follow_command(cluster)).await?;
        self.requests.reconfigure(next, waivers, self.timeout).await?;
        let placement = row.placement.as_ref().map(|placed| placed.version);
        info!(%epoch, members, %cluster, placement, "keyspace members changed to match the cluster");
        Ok(false)
    }

    /// V7: checks that the members that can vote now form both quorums of `next`. A node with a new disk starts in the
    /// keyspace only after the change, so it is counted if it already votes in `default`.
    async fn check_quorums(
        &self,
        name: &str,
        present: &Configuration,
        next: &Configuration,
    ) -> Result<(), MemberSyncError> {
        let members: Vec<NodeId> = present.members().iter().map(|member| member.node).collect();
        let voting = self.requests.query_voters(&members, self.timeout).await;
        let voting = voting.ok_or(MemberSyncError::NotLeader)?;
        let cluster = self.default.requests.status();
        let is_known = |member: &Member| present.index_of(member.node, member.incarnation).is_some();
        let voters = Voters::new(slice::from_ref(next), |node| match next.member(node) {
            Some(member) if is_known(member) => voting.contains(&node),
            _ => {
                cluster.votes(node.0)
                    && cluster
                        .member(node.0)
                        .is_some_and(|member| member.started == Some(true))
            }
        });
        Ok(MissingQuorumError::check(name, &voters)?)
    }

    async fn propose(&self, log: &RequestHandle, command: Bytes) -> Result<(), MemberSyncError> {
        Ok(log.propose(command, self.timeout).await?.result.map(drop)?)
    }
}

/// Returns the configuration that a keyspace should move to. `own` is the status of its log.
fn target_of(
    row: &Keyspace,
    own: &NodeStatus,
    present: &Configuration,
    cluster: &Configuration,
) -> Result<Configuration, MemberSyncError> {
    let chooser = SystemChooser::of(own);
    let wanted = row.target_configuration_with(present, cluster, |members| chooser.system_for(present, members));
    wanted.map_err(|faults| match faults {
        MemberFitError::Goal { .. } => MemberSyncError::GoalMismatch(faults),
        faults => MemberSyncError::SystemMismatch {
            keyspace: row.name.clone(),
            system: present.spec().to_string(),
            faults: Box::new(faults),
        },
    })
}

/// Warns about each voter of the cluster that stays a learner in this keyspace, because the keyspace's quorum system
/// cannot include it.
fn warn_of_learners(name: &str, own: &Configuration, cluster: &Configuration) {
    let votes_in_cluster = |member: &Member| cluster.member(member.node).is_some_and(|member| member.role.votes());
    for learner in (own.members().iter()).filter(|member| !member.role.votes() && votes_in_cluster(member)) {
        warn!(
            member = learner.name,
            system = %own.spec(),
            "a voter of the cluster stays a learner in this keyspace, whose quorum system has no place for it: synod quorum apply --keyspace {name}"
        );
    }
}
