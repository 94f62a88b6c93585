//! The leader of a keyspace keeps its members in sync with those of the cluster (S4), and records them in the
//! catalogue.

use std::slice;
use std::time::Duration;

use engine::drain::give_up_leadership;
use engine::requests::{RequestError, RequestHandle};
use paxos::{MemberId, RiskWaivers};
use quorum::{Configuration, ConfigurationErrors, Member, NodeId, Voters};
use status::{MemberFitError, NodeStatus, Role, SystemChooser};
use storage::machine::{Command, Keyspace, KeyspaceChange, KvError};
use tokio::time::{MissedTickBehavior, interval};
use tracing::{info, warn};

use crate::group::GroupHandles;
use crate::maintenance::MissingQuorumError;

/// How often the leader compares the keyspace's members with the cluster's. Each check makes at most one change, and
/// learners may have to catch up before the next change.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);

/// The task that keeps the members of one keyspace in sync with those of the cluster.
pub(super) struct MemberSync {
    /// The number of the keyspace.
    pub(super) number: u64,
    pub(super) requests: RequestHandle,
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
    /// Makes this node reject a manual change that the keyspace's leader would undo.
    pub(super) fn filter_manual_changes(&self) {
        let (number, present, default) = (
            self.number,
            self.default.current_state.clone(),
            self.default.requests.clone(),
        );
        self.requests.filter_changes(Box::new(move |status, newest, next| {
            let (known, cluster) = (present.keyspaces()?, default.status().active_configurations().pop()?);
            let row = known.catalogue.values().find(|row| row.number == number)?;
            undone_member(row, newest, next, &cluster, &SystemChooser::of(status))
        }));
    }

    /// Runs forever.
    pub(super) async fn run(self) {
        let mut rounds = interval(SYNC_INTERVAL);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // `settled` has the epochs of the last check that found nothing to change. `last_error` avoids logging the same
        // error repeatedly.
        let (mut settled, mut last_error) = (None, String::new());
        loop {
            rounds.tick().await;
            let (own, cluster) = (self.requests.status(), self.default.requests.status());
            let epoch = |status: &NodeStatus| status.newest().map(|newest| newest.configuration.epoch);
            let epochs = Some((epoch(&own), epoch(&cluster), cluster.may_stop, own.goal.is_some()));
            if own.role != Role::Leader || !own.healthy || settled == epochs {
                continue;
            }
            match self.step(&own, &cluster).await {
                Ok(done) => settled = epochs.filter(|_| done),
                Err(reason) if reason.to_string() == last_error => {}
                Err(reason) => {
                    warn!(%reason, "cannot sync keyspace members with the cluster yet");
                    last_error = reason.to_string();
                }
            }
        }
    }

    /// Makes the next change. Returns whether the members are in sync.
    async fn step(&self, own: &NodeStatus, cluster: &NodeStatus) -> Result<bool, MemberSyncError> {
        let newest = |status: &NodeStatus| Configuration::new(status.newest()?.configuration.clone()).ok();
        let lacks_this = |members: Configuration| members.index_of(self.disk.node, self.disk.incarnation).is_none();
        if cluster.may_stop.is_some() || newest(cluster).is_some_and(lacks_this) {
            // This node was removed and gets no more updates from the cluster, so its catalogue is stale.
            give_up_leadership(&self.requests).await;
            return Ok(false);
        }
        let known = self.default.current_state.keyspaces().unwrap_or_default();
        let row = known.catalogue.values().find(|row| row.number == self.number);
        let (Some(present), Some(cluster), Some(row)) = (newest(own), newest(cluster), row) else {
            return Ok(false);
        };
        if row.newest().is_none_or(|known| known.epoch() < present.epoch()) {
            // Record the current configuration in the catalogue, because new members start only once they find
            // themselves there.
            let change = KeyspaceChange::introduce(self.number, present);
            return self.propose(&self.default.requests, change).await.map(|()| false);
        }
        if own.is_changing() {
            return Ok(false);
        }
        let chooser = SystemChooser::of(own);
        let wanted = row.target_configuration_with(&present, &cluster, |members| chooser.system_for(&present, members));
        let wanted = wanted.map_err(|faults| match faults {
            MemberFitError::Goal { .. } => MemberSyncError::GoalMismatch(faults),
            faults => MemberSyncError::SystemMismatch {
                keyspace: row.name.clone(),
                system: present.spec().to_string(),
                faults: Box::new(faults),
            },
        })?;
        if wanted.is_same(&present) {
            warn_of_learners(&row.name, &present, &cluster);
            return Ok(true);
        }
        let next = present
            .next_step_towards(&wanted)
            .map_err(MemberSyncError::InvalidConfiguration)?;
        let (epoch, members) = (next.epoch(), next.members().len());
        self.check_quorums(&row.name, &present, &next).await?;
        // S4: the `Follow` command must be proposed after the current configuration was read.
        let (waivers, cluster) = (RiskWaivers::required_by(&cluster), cluster.epoch());
        self.propose(&self.requests, KeyspaceChange::Follow { cluster }).await?;
        self.requests.reconfigure(next, waivers, self.timeout).await?;
        info!(%epoch, members, %cluster, "keyspace members changed to match the cluster");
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

    async fn propose(&self, log: &RequestHandle, change: KeyspaceChange) -> Result<(), MemberSyncError> {
        let applied = log.propose(Command::Keyspace(change).encode(), self.timeout).await?;
        Ok(applied.result.map(drop)?)
    }
}

/// Checks whether the member sync would undo a manual change from `newest` to `next`. Returns a member that the change
/// alters and that the sync would then restore to its entry in `newest`.
fn undone_member(
    row: &Keyspace,
    newest: &Configuration,
    next: &Configuration,
    cluster: &Configuration,
    chooser: &SystemChooser,
) -> Option<NodeId> {
    let followed = row.target_configuration_with(next, cluster, |members| chooser.system_for(next, members));
    let followed = followed.ok()?;
    // Incarnations are not compared, because the catalogue learns of a new incarnation only after the change.
    let entry = |configuration: &Configuration, node| {
        let member = configuration.member(node)?.clone();
        Some((member.role, member.name, member.region, member.zone, member.address))
    };
    let mut nodes = newest.members().iter().chain(next.members()).map(|member| member.node);
    nodes.find(|node| entry(newest, *node) == entry(&followed, *node) && entry(next, *node) != entry(&followed, *node))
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
