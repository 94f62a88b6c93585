//! The part of the status that describes the members: their connections, their progress, and whether they vote.

use std::collections::BTreeMap;
use std::time::Duration;

use paxos::{MemberId, MemberProgress};
use quorum::{Configuration, Member, NodeId, Phase, QuorumSystem as _};
use status::{Abstention, ConnectionErrorStatus, MemberStatus, RejectionStatus, short_of_votes};
use transport::Transport;

use super::vote_status::NodeFlag;
use super::{LogPeers, StatusPublisher};

/// After this many election timeouts without a response from a member, the leader treats the member as not voting, even
/// if the member reports that it votes.
const SILENT_TIMEOUTS: u32 = 3;

impl StatusPublisher {
    fn is_connected(&self, member: &Member, transport: &Transport) -> bool {
        member.node == self.fixed.node || transport.reaches(member.node, self.settings.cluster_id().0)
    }

    /// Returns the status of each member of the newest configuration.
    pub(super) fn members(
        &self,
        status: &paxos::Status,
        transport: &Transport,
        contacts: &LogPeers,
    ) -> Vec<MemberStatus> {
        let configuration = status.configurations.newest();
        let members = configuration.members().iter().zip(0_u8..);
        let members = members.map(|(member, index)| {
            let progress = progress_of(status, member);
            let round_trip = transport.round_trip(member.node);
            let has_flag = |flag| {
                if member.node == self.fixed.node {
                    self.has_flag(flag)
                } else {
                    contacts.has_flag(member.node, flag, transport)
                }
            };

            MemberStatus {
                node: member.node,
                name: member.name.clone(),
                region: member.region.clone(),
                zone: member.zone.clone(),
                peer_address: member.address.clone(),
                client_url: member.client_url.clone(),
                incarnation: member.incarnation.0,
                voter: configuration.universe().contains(index),
                connected: self.is_connected(member, transport),
                started: Some(status.remembered.contains(&MemberId::of(member)) || contacts.has_reported(member)),
                on_leave: self.in_maintenance.borrow().contains(&member.node),
                draining: has_flag(NodeFlag::Draining),
                can_use_reserve: has_flag(NodeFlag::CanUseReserve),
                slow: contacts.is_slow(member.node),
                configured_reluctance: contacts.configured_reluctance(member.node, self.settings.reluctance),
                round_trip_ms: round_trip.map(|time| time.as_secs_f64() * 1000.0),
                chosen: progress.map(|progress| progress.chosen.0),
                silent_for: progress.map(|progress| progress.heard),
                kept: progress.map(|progress| progress.kept.0),
                clock_difference_ppm: progress.map(|progress| progress.clock),
                headroom_bytes: if member.node == self.fixed.node {
                    self.headroom()
                } else {
                    contacts.headroom(member.node, transport)
                },
                rejection: transport.rejection(member.node).map(|rejection| RejectionStatus {
                    reason: rejection.cause().to_owned(),
                    message: rejection.to_string(),
                    duration: transport
                        .dial_failure(member.node)
                        .map_or(Duration::ZERO, |it| it.duration()),
                }),
                connection_error: transport
                    .dial_failure(member.node)
                    .map(|failure| ConnectionErrorStatus {
                        reason: failure.error.reason().to_owned(),
                        message: failure.error.to_string(),
                        address: failure.address,
                    }),
                wire_version: transport.wire_version(member.node),
                spoke: self
                    .peer_versions
                    .last(member.node, transport.last_wire_version(member.node)),
            }
        });
        members.collect()
    }

    /// Returns the connected members that do not vote, each with its reason. `own` is this node's reason. If a node
    /// appears in several configurations, its newest incarnation is used.
    pub(super) fn abstaining(
        &self,
        status: &paxos::Status,
        own: Option<Abstention>,
        transport: &Transport,
        contacts: &LogPeers,
    ) -> BTreeMap<NodeId, Abstention> {
        let timeout = self.settings.timing.election_timeout * SILENT_TIMEOUTS;
        let members = status
            .configurations
            .entries()
            .iter()
            .flat_map(|(_, known)| known.members());
        let members: BTreeMap<NodeId, &Member> = members.map(|member| (member.node, member)).collect();

        let reason = |member: &Member| {
            let is_silent = progress_of(status, member).is_some_and(|progress| progress.heard > timeout);
            let told = contacts.abstention(member, own, transport);
            told.or(is_silent.then_some(Abstention::Silent))
        };
        let connected = members
            .into_iter()
            .filter(|(_, member)| self.is_connected(member, transport));
        connected
            .filter_map(|(node, member)| Some((node, reason(member)?)))
            .collect()
    }

    /// Returns whether a commit quorum can be formed only with members that currently do not vote. Checks the
    /// configuration of the next slot and the newest configuration, which may still be pending.
    pub(super) fn is_short_of_votes(
        &self,
        status: &paxos::Status,
        abstaining: &BTreeMap<NodeId, Abstention>,
        transport: &Transport,
    ) -> bool {
        let is_short = |configuration: &Configuration| {
            let answers = |member: &Member| self.is_connected(member, transport);
            short_of_votes(configuration, Phase::Two, answers, |member| {
                let reason = abstaining.get(&member.node);
                reason.is_some_and(|reason| reason.blocks_commits())
            })
        };

        let configurations = &status.configurations;
        !abstaining.is_empty()
            && (is_short(configurations.of(status.chosen.next())) || is_short(configurations.newest()))
    }
}

/// Returns the leader's view of a member's progress, or `None` at other nodes.
fn progress_of<'s>(status: &'s paxos::Status, member: &Member) -> Option<&'s MemberProgress> {
    let id = MemberId::of(member);
    status.members.iter().find(|progress| progress.member == id)
}
