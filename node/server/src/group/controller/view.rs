//! Builds the controller's view from the statuses and the applied states of its log and of `default`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use base::clock::unix_time;
use control::controller::members::records_for_leader;
use control::controller::{CatalogueView, LeaderView, MemberSource};
use control::links::find_unusable;
use control::view::DEFAULT_KEYSPACE;
use engine::current_state::StateHandle;
use engine::requests::RequestHandle;
use paxos::MemberId;
use quorum::{Configuration, NodeId};
use settings::Settings;
use status::{MemberStatus, NodeStatus};
use storage::machine::{Keyspace, Reader};
use storage::tables::RocksTables;
use transport::Transport;

use crate::group::log::OpenLog;
use crate::links::to_reports;

/// This node's replica of `default`, as the log of a keyspace uses it.
#[derive(Clone)]
pub struct DefaultLog {
    /// Submits requests to its core.
    pub requests: RequestHandle,
    /// Its state, which has the catalogue.
    pub state: Arc<StateHandle>,
    /// This node's identity in it.
    pub disk: MemberId,
    /// The keyspace's number in the catalogue.
    pub number: u64,
}

pub(super) struct ViewBuilder {
    settings: Arc<Settings>,
    reader: Reader<RocksTables>,
    default: Option<DefaultLog>,
    transport: Transport,
    /// The state of `default`. Its permits are newer than those in a status.
    default_state: Arc<StateHandle>,
    /// The newest configurations of the log and of `default`. Validating them in every step would cost too much.
    present: Option<Configuration>,
    cluster: Option<Configuration>,
}

impl ViewBuilder {
    pub(super) fn new(log: &OpenLog, reader: Reader<RocksTables>) -> ViewBuilder {
        ViewBuilder {
            settings: log.settings.clone(),
            reader,
            default: log.node.default.clone(),
            transport: log.node.transport.clone(),
            default_state: log
                .node
                .default
                .as_ref()
                .map_or(&log.handles.current_state, |default| &default.state)
                .clone(),
            present: None,
            cluster: None,
        }
    }

    pub(super) fn keyspace_name(&self) -> &str {
        self.settings.keyspace_name().unwrap_or(DEFAULT_KEYSPACE)
    }

    /// Returns the newest configuration and the row of a keyspace that has no leader that can update the catalogue.
    pub(super) fn follower_view(&mut self, status: &NodeStatus) -> Option<(&Configuration, Keyspace)> {
        let default = self.default.as_ref()?;
        let leader = status.leader.filter(|_| status.can_commit());
        let cluster = newest(&mut self.cluster, &default.requests.status());
        if !records_for_leader(status.node, leader, cluster) {
            return None;
        }
        let keyspaces = default.state.keyspaces()?;
        let row = keyspaces.catalogue.get(self.keyspace_name());
        let row = row.filter(|row| row.number == default.number)?;
        Some((newest(&mut self.present, status)?, row.clone()))
    }

    /// Calls `step` with the view of the leader that has this status, unless the status lacks a configuration.
    pub(super) fn with_view<T>(&mut self, status: &NodeStatus, step: impl FnOnce(&LeaderView) -> T) -> Option<T> {
        let (goal, adopted, own) = (self.reader.goal(), self.reader.placement(), self.reader.keyspaces());
        let keyspaces = self.default.as_ref().and_then(|default| default.state.keyspaces());
        let members = match self.default.as_ref().zip(self.settings.keyspace_name()) {
            None => MemberSource::Administrator,
            Some((default, name)) => {
                let status = default.requests.status();
                let row = keyspaces.as_ref().and_then(|known| known.catalogue.get(name));
                let has_started = |member: &MemberStatus| member.started == Some(true) && status.votes(member.node);
                match (row, newest(&mut self.cluster, &status)) {
                    (Some(row), Some(cluster)) if row.number == default.number => {
                        MemberSource::Catalogue(CatalogueView {
                            row,
                            adopted: adopted.as_deref(),
                            is_sealed: own.sealed,
                            cluster,
                            excluded_disks: status.excluded_disks.clone(),
                            cluster_voting: nodes_where(&status, has_started),
                            disk: default.disk,
                            may_stop: status.may_stop.is_some(),
                        })
                    }
                    _ => MemberSource::Unknown,
                }
            }
        };
        let mut in_maintenance = nodes_where(status, |member| member.on_leave);
        if let Some(permits) = self.default_state.permits() {
            in_maintenance.extend(permits.nodes.keys().filter(|node| status.member(**node).is_some()));
        }
        Some(step(&LeaderView {
            node: status.node,
            present: newest(&mut self.present, status)?,
            is_changing: status.is_changing(),
            voting: voting(status, self.settings.timing.election_timeout),
            in_maintenance,
            failed_links: find_unusable(&to_reports(&self.transport.links())),
            goal: goal.as_deref(),
            home: self.settings.home(&own.home),
            round_trips: status.round_trips(),
            unix_seconds: unix_time().as_secs(),
            members,
        }))
    }
}

fn newest<'a>(cached: &'a mut Option<Configuration>, status: &NodeStatus) -> Option<&'a Configuration> {
    let proposal = &status.newest()?.configuration;
    if cached.as_ref().is_none_or(|cached| cached.epoch() != proposal.epoch) {
        *cached = Configuration::new(proposal.clone()).ok();
    }
    cached.as_ref()
}

fn nodes_where(status: &NodeStatus, is_included: impl Fn(&MemberStatus) -> bool) -> BTreeSet<NodeId> {
    let members = status.members.iter().filter(|member| is_included(member));
    members.map(|member| member.node).collect()
}

/// Returns the members that vote, as the leader with this status sees it.
fn voting(status: &NodeStatus, election_timeout: Duration) -> BTreeSet<NodeId> {
    nodes_where(status, |member| {
        let is_silent = member.silent_for.is_some_and(|silence| silence > election_timeout);
        status.votes(member.node) && (member.node == status.node || !is_silent)
    })
}

#[cfg(test)]
mod tests {
    use status::Abstention;

    use super::*;

    #[test]
    fn a_member_is_silent_before_its_connection_closes() {
        for (connected, silent_ms, abstention, expected) in [
            (true, 900, None, true),
            (true, 1100, None, false),
            (false, 0, None, false),
            (true, 0, Some(Abstention::DiskFull), false),
        ] {
            let status = NodeStatus {
                node: NodeId(1),
                members: vec![MemberStatus {
                    node: NodeId(2),
                    connected,
                    silent_for: Some(Duration::from_millis(silent_ms)),
                    ..MemberStatus::default()
                }],
                abstaining: abstention.map(|reason| (NodeId(2), reason)).into_iter().collect(),
                ..NodeStatus::default()
            };
            let votes = voting(&status, Duration::from_secs(1)).contains(&NodeId(2));
            assert_eq!(votes, expected, "{:?}", status.members);
        }
    }
}
