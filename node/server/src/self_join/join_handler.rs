//! The serving side of self-join: handles a join request, and makes the membership change for it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use engine::requests::RequestError;
use paxos::{MemberId, RiskWaivers};
use quorum::{Configuration, ConfigurationErrors, Member, NodeId, Role};
use status::NodeStatus;
use storage::machine::LogAvailability;
use tokio::time::{sleep, timeout};
use tracing::warn;
use transport::Identity;

use crate::calls::{CallResponse, JoinGrant};
use crate::cluster_logs::ClusterLogs;
use crate::directory::OtherKeyspaces;
use crate::maintenance::MissingQuorumError;

/// How often one node may get a new identity within [`REPLACEMENT_WINDOW`]. A node that needs more replacements has a
/// fault that a new identity does not repair.
const MAX_REPLACEMENTS: usize = 3;
const REPLACEMENT_WINDOW: Duration = Duration::from_secs(24 * 3600);

/// Interval at which the members are checked for changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Timeout for the change of members.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeout for handling a whole request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The reason why a joining node is not admitted now. A retry may succeed.
#[derive(Debug, thiserror::Error)]
enum RetryableJoinError {
    #[error("that node is starting")]
    Starting,
    #[error("that node reaches no leader of {0}")]
    NoLeader(String),
    #[error("a process of node {0} runs, or has stopped only just now")]
    StillRunning(NodeId),
    #[error(
        "{0}, so the earlier disk of this node may be needed. If its volume is not mounted, mount it. Otherwise bring the other nodes back, or \
         accept that writes may stop until this node runs: synod member replace {1}"
    )]
    DiskNeeded(MissingQuorumError, NodeId),
    #[error("{0}, so a change of members could stop its writes")]
    NoQuorum(MissingQuorumError),
    #[error("the leaders have not answered in time")]
    Timeout,
    #[error(transparent)]
    Change(#[from] RequestError),
}

/// The reason why a joining node is not admitted until an administrator acts.
#[derive(Debug, thiserror::Error)]
enum FatalJoinError {
    #[error("its settings are those of node {node} in {region}, and its certificate is that of {certificate}")]
    WrongCertificate {
        node: NodeId,
        region: String,
        certificate: Identity,
    },
    #[error("the certificate of {name} is that of node {node}, which is {owner}: give it one with a free number")]
    NumberTaken { name: String, node: NodeId, owner: String },
    #[error("{0} is not a member yet, and does not know its address: set self_join.address")]
    NoAddress(String),
    #[error("{0}")]
    InvalidMembers(ConfigurationErrors),
    #[error("{0}")]
    HostNameTaken(String),
    #[error(
        "{0} has got {MAX_REPLACEMENTS} new identities within a day. Make sure that its disk keeps its data, then: synod member replace {0}"
    )]
    TooOften(String),
}

impl From<RetryableJoinError> for CallResponse {
    fn from(reason: RetryableJoinError) -> CallResponse {
        CallResponse::Later(reason.to_string())
    }
}

impl From<FatalJoinError> for CallResponse {
    fn from(reason: FatalJoinError) -> CallResponse {
        CallResponse::Never(reason.to_string())
    }
}

/// Admits joining nodes, one at a time.
pub(crate) struct JoinHandler {
    logs: ClusterLogs,
    /// Knows the host names of keyspaces.
    others: OtherKeyspaces,
    history: Mutex<MemberHistory>,
    /// Held while a join request is handled.
    admitting: tokio::sync::Mutex<()>,
}

impl JoinHandler {
    pub(super) fn new(logs: ClusterLogs, others: OtherKeyspaces) -> JoinHandler {
        JoinHandler {
            logs,
            others,
            history: Mutex::default(),
            admitting: tokio::sync::Mutex::default(),
        }
    }

    /// Keeps the member history up to date. Runs until the runtime shuts down.
    pub(super) async fn watch_members(self: Arc<Self>) {
        loop {
            drop(self.updated_history());
            sleep(POLL_INTERVAL).await;
        }
    }

    fn updated_history(&self) -> MutexGuard<'_, MemberHistory> {
        let mut history = self.history.lock().unwrap_or_else(PoisonError::into_inner);
        history.update(&self.logs.default.status(), Instant::now());
        history
    }

    /// Handles a join request from a node that has called with the certificate of `from`.
    pub(crate) async fn admit(&self, from: &Identity, joiner: Member) -> CallResponse {
        if (joiner.node, &joiner.region) != (from.node, &from.region) {
            return CallResponse::from(FatalJoinError::WrongCertificate {
                node: joiner.node,
                region: joiner.region,
                certificate: from.clone(),
            });
        }
        match timeout(REQUEST_TIMEOUT, self.change_members(joiner)).await {
            Ok(Ok(admission)) => CallResponse::Admitted(Box::new(admission)),
            Ok(Err(refusal)) => refusal,
            Err(_elapsed) => RetryableJoinError::Timeout.into(),
        }
    }

    async fn change_members(&self, joiner: Member) -> Result<JoinGrant, CallResponse> {
        let _admitting = self.admitting.lock().await;
        let (node, name) = (joiner.node, joiner.name.clone());
        let hearings = self.logs.poll_all().await;
        let status = self.logs.default.status();
        // Base the change on the configuration whose voters were polled. If that configuration is outdated, the change
        // has no effect (R2).
        let (Some(present), Some(genesis)) = (hearings[0].configurations.last(), status.genesis.clone()) else {
            return Err(RetryableJoinError::Starting.into());
        };
        if status.member(node.0).is_some_and(|member| member.connected) {
            return Err(RetryableJoinError::StillRunning(node).into());
        }
        check_dispensable(node, &hearings, &status)?;
        let next = with_new_incarnation(present, joiner)?;
        if let Some(reason) = self.others.host_name_conflict(next.members()) {
            return Err(FatalJoinError::HostNameTaken(reason).into());
        }
        let (is_used_up, is_new) = {
            let history = self.updated_history();
            (history.is_replaced_too_often(node), !history.has_run.contains(&node))
        };
        if is_used_up {
            return Err(FatalJoinError::TooOften(name).into());
        }
        let is_new = Some(is_new || present.member(node).is_none());
        let introduced = next.proposal().clone();
        let changed = self
            .logs
            .default
            .reconfigure(next, RiskWaivers::NONE, CHANGE_TIMEOUT)
            .await;
        let changed = changed.map_err(RetryableJoinError::Change)?;
        warn!(%node, name, epoch = %changed.epoch, "self-join: assigned a new identity to a node with an empty disk");
        Ok(JoinGrant {
            genesis,
            introduced,
            is_new,
        })
    }
}

/// V7: checks that every log keeps its quorums without the joining node. Neither of the node's disks can be relied on:
/// the old one may only be unmounted, and the new one may never start. `hearings` starts with `default`, in which the
/// change needs a phase 1 quorum (R3) even if it only adds a learner.
fn check_dispensable(
    node: NodeId,
    hearings: &[LogAvailability],
    status: &NodeStatus,
) -> Result<(), RetryableJoinError> {
    for (index, hearing) in hearings.iter().enumerate() {
        let voters = hearing.voters();
        let voters = voters.ok_or_else(|| RetryableJoinError::NoLeader(hearing.log.clone()))?;
        if hearing.is_reachable(node) {
            return Err(RetryableJoinError::StillRunning(node));
        }
        // V6: a node in maintenance may stop at any moment.
        let on_leave = status.members.iter().filter(|member| member.on_leave);
        let voters = on_leave.fold(voters, |voters, member| voters.without(NodeId(member.node)));
        let had_vote = voters.unavailable().iter().any(|member| member.node == node);
        match MissingQuorumError::check(&hearing.log, &voters) {
            Err(missing) if had_vote => return Err(RetryableJoinError::DiskNeeded(missing, node)),
            Err(missing) if index == 0 => return Err(RetryableJoinError::NoQuorum(missing)),
            _ => {}
        }
    }
    Ok(())
}

/// Returns the configuration that gives the joining node a new incarnation. An existing member keeps its role, and a
/// new node is added as a learner.
fn with_new_incarnation(present: &Configuration, joiner: Member) -> Result<Configuration, FatalJoinError> {
    let node = joiner.node;
    let mut proposal = present.proposal().clone();
    let incarnation = present.next_incarnation(node);
    match proposal.members.iter_mut().find(|member| member.node == node) {
        Some(member) if member.name == joiner.name => member.incarnation = incarnation,
        Some(member) => {
            return Err(FatalJoinError::NumberTaken {
                name: joiner.name,
                node,
                owner: member.name.clone(),
            });
        }
        None if joiner.address.is_empty() => return Err(FatalJoinError::NoAddress(joiner.name)),
        None => proposal.members.push(Member {
            incarnation,
            role: Role::Learner,
            ..joiner
        }),
    }
    present.followed_by(proposal).map_err(FatalJoinError::InvalidMembers)
}

/// The membership changes that this process has observed, whoever made them.
#[derive(Default)]
struct MemberHistory {
    /// The members at the last update. Empty while this node is catching up, so that old changes from the log are not
    /// counted as recent.
    members: Vec<MemberId>,
    replacements: BTreeMap<NodeId, Vec<Instant>>,
    /// The members that have been started at least once, under any incarnation.
    has_run: BTreeSet<NodeId>,
}

impl MemberHistory {
    fn update(&mut self, status: &NodeStatus, now: Instant) {
        let started = status.members.iter().filter(|member| member.started == Some(true));
        self.has_run.extend(started.map(|member| NodeId(member.node)));
        self.has_run.retain(|node| status.member(node.0).is_some());

        let newest = status.newest().filter(|_| status.is_current());
        let members = newest.iter().flat_map(|newest| &newest.configuration.members);
        let before = std::mem::replace(&mut self.members, members.map(MemberId::of).collect());
        for member in &self.members {
            if before.iter().any(|known| known.node == member.node && known != member) {
                self.replacements.entry(member.node).or_default().push(now);
            }
        }
        self.replacements.retain(|_, times| {
            times.retain(|at| now - *at < REPLACEMENT_WINDOW);
            !times.is_empty()
        });
    }

    fn is_replaced_too_often(&self, node: NodeId) -> bool {
        let times = self.replacements.get(&node);
        times.is_some_and(|times| times.len() >= MAX_REPLACEMENTS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the poll result of a log with five voters, of which those in `heard` respond.
    fn hearing(log: &str, system: &str, heard: &[u64]) -> LogAvailability {
        let mut text = format!("system = \"{system}\"\n");
        for node in 1..=5 {
            text += &format!("[[member]]\nnode = {node}\nname = \"n{node}\"\nregion = \"r\"\naddress = \"h:{node}\"\n");
        }
        LogAvailability {
            log: log.to_owned(),
            configurations: vec![toml::from_str(&text).expect("safe")],
            heard: Some(heard.iter().copied().map(NodeId).collect()),
        }
    }

    #[test]
    fn an_empty_disk_is_admitted_only_if_every_log_commits_and_elects_without_it() {
        let check = |node, default: (&str, &[u64]), orders: (&str, &[u64])| {
            let hearings = [
                hearing("default", default.0, default.1),
                hearing("orders", orders.0, orders.1),
            ];
            check_dispensable(NodeId(node), &hearings, &NodeStatus::default()).map_err(|reason| reason.to_string())
        };
        let (three, four) = (&[1, 2, 3][..], &[1, 2, 3, 4][..]);
        assert_eq!(check(5, ("counts 4/2", four), ("majority", three)), Ok(()));
        assert_eq!(check(6, ("majority", three), ("counts 4/2", three)), Ok(()));
        for (node, default, orders, reason) in [
            (
                5,
                ("counts 4/2", three),
                ("majority", three),
                "default has no quorum of phase 1 without n4, n5",
            ),
            (
                5,
                ("majority", four),
                ("majority", &[1, 2][..]),
                "orders has no quorum of phase 2 without n3, n4, n5",
            ),
            (
                5,
                ("counts 5/1", four),
                ("majority", four),
                "default has no quorum of phase 1 without n5",
            ),
            (6, ("counts 4/2", three), ("majority", three), "could stop its writes"),
            (4, ("majority", three), ("majority", four), "a process of node 4 runs"),
        ] {
            let refused = check(node, default, orders).expect_err(reason);
            assert!(refused.contains(reason), "{refused}");
        }
    }

    #[test]
    fn an_admission_does_not_count_on_a_node_in_maintenance() {
        let hearings = [
            hearing("default", "majority", &[1, 2, 3, 4]),
            hearing("orders", "counts 4/2", &[1, 2, 3, 4]),
        ];
        let mut status = NodeStatus::default();
        assert!(check_dispensable(NodeId(5), &hearings, &status).is_ok());
        status.members.push(status::MemberStatus {
            node: 2,
            on_leave: true,
            ..Default::default()
        });
        let refused = check_dispensable(NodeId(5), &hearings, &status);
        assert!(
            matches!(refused, Err(RetryableJoinError::DiskNeeded(..))),
            "{refused:?}"
        );
    }
}
