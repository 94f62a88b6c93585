//! Builds a [`ClusterView`] by polling the leader of every log for the members that currently vote (V3).
//!
//! All logs are polled concurrently, so the time does not grow with the number of keyspaces that have no leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use control::join::VoteHistory;
use control::links::{FailedLink, find_unusable};
use control::view::{ClusterView, LogView};
use engine::current_state::StateHandle;
use engine::requests::RequestHandle;
use engine::slow_writes::SlowWrites;
use parking_lot::Mutex;
use paxos::ClusterId;
use quorum::{Configuration, Member, NodeId};
use status::{GoalStatus, KeyspaceStatus, NodeStatus};
use storage::machine::{GoalRecord, Keyspace};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use transport::PeerAddress;

use crate::calls::announcements::Announcements;
use crate::calls::reports::{TlsReports, ZoneReports};
use crate::calls::{self, CallClient, CallError, KeyspaceVoters, ask_replicas};
use crate::directory::KeyspaceDirectory;
use crate::links::to_reports;
use crate::namesakes::Namesakes;

/// The timeout for each step that needs a leader.
pub(crate) const LEADER_TIMEOUT: Duration = Duration::from_secs(3);

/// The timeout for all steps of polling one log.
const POLL_TIMEOUT: Duration = Duration::from_millis(4500);

/// The timeout for polling all keyspaces that this node does not serve.
const REMOTE_TIMEOUT: Duration = Duration::from_secs(6);

/// How long a replica has to respond before the next one is asked as well.
const HEDGE_DELAY: Duration = Duration::from_millis(1500);

/// The number of keyspaces in one call, which keeps the response below the size limit of a call.
const KEYSPACES_PER_CALL: usize = 100;

/// This node's access to every log of the cluster. Cheap to clone.
#[derive(Clone)]
pub(crate) struct ClusterLogs {
    /// This node.
    pub(crate) me: NodeId,
    pub(crate) cluster_id: ClusterId,
    pub(crate) default: RequestHandle,
    /// The state of `default`, which contains the keyspace catalogue.
    pub(crate) state: Arc<StateHandle>,
    pub(crate) directory: KeyspaceDirectory,
    /// Calls other nodes about the keyspaces that this node does not serve.
    pub(crate) caller: CallClient,
    pub(crate) announcements: Announcements,
    pub(crate) namesakes: Namesakes,
    pub(crate) zone_reports: ZoneReports,
    pub(crate) tls_reports: TlsReports,
    pub(crate) slow_writes: SlowWrites,
    pub(crate) vote_history: Arc<Mutex<VoteHistory>>,
}

/// This node has no complete state of `default`.
#[derive(Copy, Clone, Debug, thiserror::Error)]
#[error("this node does not know the maintenance permits and the keyspaces until it has caught up")]
pub(crate) struct ViewError;

/// What one peer reports about the keyspaces that it serves.
struct PeerReport {
    voters: BTreeMap<String, KeyspaceVoters>,
    statuses: Vec<KeyspaceStatus>,
}

impl ClusterLogs {
    /// Polls all logs, within [`LEADER_TIMEOUT`] plus [`REMOTE_TIMEOUT`]. If the view has the voters of `default`, then
    /// its catalogue and permits include every change that was acknowledged before the call.
    pub(crate) async fn view(&self) -> Result<ClusterView, ViewError> {
        self.view_of(|_| true).await
    }

    /// Like [`ClusterLogs::view`], but the view has only `default` and the selected keyspaces.
    pub(crate) async fn view_of(&self, is_selected: impl Fn(&Keyspace) -> bool) -> Result<ClusterView, ViewError> {
        let has_leader = self.default.read_barrier(LEADER_TIMEOUT).await.is_ok();
        // V4: the permits are read before the voters, so a node whose permit has ended since then still counts as away.
        let permits = self.state.permits().ok_or(ViewError)?;
        let (default, keyspaces) = tokio::join!(
            poll_voters(&self.default, has_leader.then_some(LEADER_TIMEOUT)),
            self.poll_keyspaces(is_selected),
        );
        // One log without a leader delays the view for seconds, in which the others may change.
        let mut keyspaces = keyspaces?;
        for log in &mut keyspaces {
            self.later_configurations(log)
                .into_iter()
                .for_each(|later| log.add_later(later));
        }
        Ok(ClusterView {
            default,
            keyspaces,
            permits: Arc::unwrap_or_clone(permits),
            round_trips: self.default.status().round_trips(),
            failed_links: self.failed_links(),
        })
    }

    /// Returns the links that an assessment must not count on.
    pub(crate) fn failed_links(&self) -> Vec<FailedLink> {
        find_unusable(&to_reports(&self.caller.links()))
    }

    /// Returns the configurations of a keyspace that this node has learned of since it was polled.
    pub(crate) fn later_configurations(&self, log: &LogView) -> Vec<Configuration> {
        let replica = self.directory.open(log.name());
        let mut known = replica.map_or_else(|_| Vec::new(), |open| open.requests.status().active_configurations());
        let catalogue = self.state.keyspaces().unwrap_or_default();
        known.extend(catalogue.catalogue.get(log.name()).and_then(Keyspace::newest));
        known.retain(|configuration| log.predates(configuration));
        known
    }

    /// Polls the selected keyspaces of this node's copy of the catalogue. The result is sorted by name.
    pub(crate) async fn poll_keyspaces(
        &self,
        is_selected: impl Fn(&Keyspace) -> bool,
    ) -> Result<Vec<LogView>, ViewError> {
        let known = self.state.keyspaces().ok_or(ViewError)?;
        let (mut keyspaces, mut served, mut remote) = (Vec::new(), JoinSet::new(), BTreeMap::new());
        for row in known.catalogue.values().filter(|row| is_selected(row)) {
            match self.directory.open(&row.name) {
                _ if row.deleted.is_some() => keyspaces.push(listed_view(row)),
                Ok(open) => {
                    _ = served.spawn(poll_keyspace(
                        open.requests,
                        open.admin_state.state.clone(),
                        Some(row.clone()),
                    ))
                }
                Err(_) => _ = remote.insert(row.name.clone(), listed_view(row)),
            }
        }
        let (served, _) = tokio::join!(
            served.join_all(),
            timeout(REMOTE_TIMEOUT, self.poll_through_peers(&mut remote)),
        );
        keyspaces.extend(served.into_iter().chain(remote.into_values()));
        let cluster = self.default.status();
        (keyspaces.iter_mut()).for_each(|log| log.excluded_disks.clone_from(&cluster.excluded_disks));
        keyspaces.sort_by(|one, other| one.name().cmp(other.name()));
        Ok(keyspaces)
    }

    /// Polls the voters of the keyspaces in `names` on behalf of a peer that does not serve them. Skips the keyspaces
    /// that this node does not serve either.
    pub(crate) async fn voters_of_served(&self, names: Vec<String>) -> BTreeMap<String, KeyspaceVoters> {
        let mut polls = JoinSet::new();
        for name in names {
            if let Ok(open) = self.directory.open(&name) {
                let poll = poll_keyspace(open.requests, open.admin_state.state.clone(), None);
                polls.spawn(async move { (name, poll.await) });
            }
        }
        let answered = polls.join_all().await.into_iter().filter_map(|(name, log)| {
            let configurations = log.configurations.iter();
            let voters = KeyspaceVoters {
                configurations: configurations.map(|known| known.proposal().clone()).collect(),
                voting: log.voting?,
                is_sealed: log.is_sealed,
            };
            Some((name, voters))
        });
        answered.collect()
    }

    /// Completes the views of keyspaces that this node does not serve. Each round asks one more replica of every
    /// keyspace whose voters are still unknown, while the calls of earlier rounds continue.
    async fn poll_through_peers(&self, logs: &mut BTreeMap<String, LogView>) {
        let status = self.default.status();
        let replicas = BTreeMap::from_iter(
            logs.iter()
                .map(|(name, log)| (name.clone(), self.connected_replicas(log, &status))),
        );

        let ask = |peer, names| call_peer(self.caller.clone(), peer, names);
        let on_response = |report: PeerReport| report.merge_into(logs);
        ask_replicas(replicas, KEYSPACES_PER_CALL, HEDGE_DELAY, ask, on_response).await;
    }

    /// Returns the other members of a keyspace that are connected to this node, voters first. `status` is that of
    /// `default`.
    fn connected_replicas(&self, log: &LogView, status: &NodeStatus) -> Vec<PeerAddress> {
        let members = log.newest().map_or(&[][..], Configuration::members);
        // A node that has left the cluster may still serve the keyspace.
        let is_connected = |member: &&Member| status.member(member.node).is_none_or(|known| known.connected);
        let mut connected = Vec::from_iter(members.iter().filter(is_connected));
        connected.sort_by_key(|member| (status.member(member.node).is_none(), !member.role.votes()));
        self.caller.peers(connected)
    }
}

async fn call_peer(caller: CallClient, peer: PeerAddress, names: Vec<String>) -> Result<PeerReport, CallError> {
    let voters = caller.call(&peer, calls::Voters(names.clone()));
    let statuses = caller.call(&peer, calls::Keyspaces(names));

    let (voters, statuses) = tokio::try_join!(voters, statuses)?;
    Ok(PeerReport { voters, statuses })
}

impl PeerReport {
    /// Updates the views that lack their voters, and returns the names of those that now have them. A replica that
    /// reaches no leader may be behind one that does.
    fn merge_into(self, logs: &mut BTreeMap<String, LogView>) -> Vec<String> {
        for status in self.statuses {
            if let Some(log) = logs.get_mut(&status.name).filter(|log| log.voting.is_none()) {
                log.goal = status.goal.as_ref().map(|goal| goal_record(goal, &status.home));
                log.home = status.home;
            }
        }

        let mut completed = Vec::new();
        for (name, voters) in self.voters {
            let configurations = voters.configurations.into_iter().map(Configuration::new);
            if let Some(log) = logs.get_mut(&name).filter(|log| log.voting.is_none())
                && let Ok(configurations) = configurations.collect::<Result<Vec<_>, _>>()
            {
                (log.configurations, log.voting) = (configurations, Some(voters.voting));
                log.is_sealed = voters.is_sealed;
                completed.push(name);
            }
        }
        completed
    }
}

/// Returns what the catalogue alone says about a keyspace.
fn listed_view(row: &Keyspace) -> LogView {
    LogView {
        configurations: Vec::from_iter(row.newest()),
        home: row.home.clone(),
        row: Some(row.clone()),
        ..LogView::default()
    }
}

/// Polls a keyspace that this node serves.
async fn poll_keyspace(requests: RequestHandle, state: Arc<StateHandle>, row: Option<Keyspace>) -> LogView {
    let deadline = Instant::now() + POLL_TIMEOUT;
    let has_leader = requests.read_barrier(LEADER_TIMEOUT).await.is_ok();
    let mut log = poll_voters(&requests, has_leader.then(|| deadline - Instant::now())).await;
    // A replica that reaches no leader may be behind the catalogue.
    if log.voting.is_none()
        && let Some(listed) = row.as_ref().and_then(Keyspace::newest)
    {
        log.add_later(listed);
    }
    let is_sealed = state.keyspaces().is_some_and(|own| own.sealed);
    LogView { row, is_sealed, ..log }
}

/// Returns the view of this node's replica. The leader is asked for the voters only if there is a `query_timeout`.
async fn poll_voters(requests: &RequestHandle, query_timeout: Option<Duration>) -> LogView {
    let status = requests.status();
    let mut log = LogView {
        configurations: status.active_configurations(),
        leader: status.leader,
        goal: status.goal.as_ref().map(|goal| goal_record(goal, &status.home)),
        home: status.home.clone(),
        ..LogView::default()
    };
    if let Some(query_timeout) = query_timeout {
        let members = log.configurations.iter().flat_map(Configuration::members);
        let members: Vec<NodeId> = members.map(|member| member.node).collect();
        log.voting = requests.query_voters(&members, query_timeout).await;
    }
    log
}

/// Converts the status of a goal, omitting its last change, on which no decision depends.
fn goal_record(status: &GoalStatus, home: &str) -> GoalRecord {
    let mut record = GoalRecord::new(status.survive, status.adapt);
    record.report.derived_for = status.in_force.then(|| (status.survive, home.to_owned()));
    record.report.lost.clone_from(&status.lost);
    record.report.problem.clone_from(&status.problem);
    record
}
