//! Polls the leader of every log in the cluster for the members that currently vote (V3).

use std::time::Duration;

use engine::requests::RequestHandle;
use quorum::{Configuration, NodeId, Phase, Voters};
use settings::keyspace::DEFAULT;
use storage::machine::{LogAvailability, MaintenancePermits, PermitRejection};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::calls::{CallRequest, CallResponse};
use crate::cluster_logs::{ClusterLogs, LEADER_TIMEOUT};
use crate::directory::UnservedReason;

/// The timeout for a peer that queries the leaders on this node's behalf.
const PEER_TIMEOUT: Duration = Duration::from_secs(4);

/// A log lacks the quorum to commit or to elect a leader.
#[derive(Debug, thiserror::Error)]
#[error("{log} has no quorum of {phase} without {}", .unavailable.join(", "))]
pub(crate) struct MissingQuorumError {
    log: String,
    phase: Phase,
    /// The names of the members that are unavailable.
    unavailable: Vec<String>,
}

impl MissingQuorumError {
    /// V7: checks that `voters` can commit and elect a leader. `log` is the name for the error message.
    pub(crate) fn check(log: &str, voters: &Voters) -> Result<(), MissingQuorumError> {
        let Some(phase) = voters.missing_quorum() else {
            return Ok(());
        };
        Err(MissingQuorumError {
            log: log.to_owned(),
            phase,
            unavailable: voters.unavailable().iter().map(|member| member.name.clone()).collect(),
        })
    }
}

impl ClusterLogs {
    /// Checks that every log keeps its quorums without `node`.
    pub(super) async fn check_can_spare(
        &self,
        leaves: &MaintenancePermits,
        node: NodeId,
    ) -> Result<(), PermitRejection> {
        // Check `default` first, because most rejections come from it. Waiting nodes retry often, so an early rejection
        // saves many queries to the other keyspaces.
        let mut hearings = vec![self.poll_default().await];
        self.count_as_running(node, &mut hearings);
        leaves.check(node, &hearings)?;
        hearings.extend(self.poll_keyspaces().await);
        self.count_as_running(node, &mut hearings);
        // Ignore the keyspaces that have failed on this node, because stopping this node cannot affect them.
        let has_failed = |log: &str| matches!(self.directory.find(log), Some(Err(UnservedReason::Failed(_))));
        hearings.retain(|hearing| node != self.me || !has_failed(&hearing.log));
        leaves.check(node, &hearings)
    }

    /// Marks `node` as running in each log in which this node sees it voting. A node that is down gets a permit more
    /// easily (V2), so a node that was only slow to respond to its leader must not be mistaken for one that is down.
    fn count_as_running(&self, node: NodeId, hearings: &mut [LogAvailability]) {
        for hearing in hearings {
            let log = match hearing.log.as_str() {
                DEFAULT => Some(self.default.clone()),
                name => self.directory.open(name).ok().map(|open| open.requests),
            };
            if let Some(heard) = &mut hearing.heard
                && log.is_some_and(|log| log.status().votes(node.0))
            {
                heard.insert(node);
            }
        }
    }

    /// Polls the voters of every log. The result starts with `default`.
    pub(crate) async fn poll_all(&self) -> Vec<LogAvailability> {
        let mut hearings = vec![self.poll_default().await];
        hearings.extend(self.poll_keyspaces().await);
        hearings
    }

    /// Returns the first log in which this node is a member but, according to the log's leader, cannot vote.
    pub(crate) fn first_without_own_vote<'h>(&self, hearings: &'h [LogAvailability]) -> Option<&'h LogAvailability> {
        hearings.iter().find(|hearing| {
            let mut configurations = hearing.configurations.iter();
            configurations.any(|known| known.member(self.me).is_some()) && !hearing.is_reachable(self.me)
        })
    }

    async fn poll_default(&self) -> LogAvailability {
        poll_voters(DEFAULT.to_owned(), self.default.clone(), None).await
    }

    /// Polls the voters of all keyspaces except `default`, sorted by name.
    async fn poll_keyspaces(&self) -> Vec<LogAvailability> {
        let Some(known) = self.state.keyspaces() else {
            // Without the catalogue, any log might need any member, so report an unknown result.
            return vec![without_response(DEFAULT.to_owned(), configurations(&self.default))];
        };
        let mut asked = JoinSet::new();
        let mut hearings = Vec::new();
        for row in known.catalogue.values().filter(|row| row.deleted.is_none()) {
            match self.directory.open(&row.name) {
                Ok(open) => _ = asked.spawn(poll_voters(row.name.clone(), open.requests, row.newest())),
                Err(_) => hearings.push(without_response(row.name.clone(), Vec::from_iter(row.newest()))),
            }
        }
        let (served, ()) = tokio::join!(asked.join_all(), self.poll_remote_voters(&mut hearings));
        hearings.extend(served);
        hearings.sort_by(|one, other| one.log.cmp(&other.log));
        hearings
    }

    /// Fills in the voters of the keyspaces that this node does not serve, by calling its peers one after another.
    async fn poll_remote_voters(&self, hearings: &mut [LogAvailability]) {
        let status = self.default.status();
        let members = status.newest().map_or(&[][..], |newest| &newest.configuration.members);
        let connected = members.iter().filter(|member| status.votes(member.node.0));
        for peer in self.caller.peers(connected) {
            let open = hearings.iter().filter(|hearing| hearing.heard.is_none());
            let names: Vec<String> = open.map(|hearing| hearing.log.clone()).collect();
            if names.is_empty() {
                return;
            }
            let question = CallRequest::Voters(names);
            let answer = timeout(PEER_TIMEOUT, self.caller.call(&peer, &question)).await;
            let Ok(Ok(CallResponse::Voters(mut answered))) = answer else {
                continue;
            };
            for hearing in hearings.iter_mut() {
                let Some(voters) = answered.remove(&hearing.log) else {
                    continue;
                };
                if let Ok(configurations) = voters
                    .configurations
                    .into_iter()
                    .map(Configuration::new)
                    .collect::<Result<_, _>>()
                {
                    (hearing.configurations, hearing.heard) = (configurations, Some(voters.voting));
                }
            }
        }
    }
}

/// Polls the voters of one log. `listed` is its configuration in the catalogue, which may be newer than what a lagging
/// node knows.
async fn poll_voters(log: String, requests: RequestHandle, listed: Option<Configuration>) -> LogAvailability {
    if requests.read_barrier(LEADER_TIMEOUT).await.is_err() {
        return without_response(log, configurations(&requests).into_iter().chain(listed).collect());
    }
    let configurations = configurations(&requests);
    let members = configurations.iter().flat_map(Configuration::members);
    let members: Vec<NodeId> = members.map(|member| member.node).collect();
    let heard = requests.query_voters(&members, LEADER_TIMEOUT).await;
    LogAvailability {
        log,
        configurations,
        heard,
    }
}

fn without_response(log: String, configurations: Vec<Configuration>) -> LogAvailability {
    LogAvailability {
        log,
        configurations,
        heard: None,
    }
}

fn configurations(log: &RequestHandle) -> Vec<Configuration> {
    log.status().active_configurations()
}
