//! Checks that a quorum has confirmed each follower's read after it was requested (D1, D17, D18).
//!
//! A read without such a quorum is stale only if its leader was deposed at that very moment, which is rare.

use std::collections::BTreeMap;

use paxos::MemberId;
use paxos::wire::{Envelope, Message};
use quorum::{NodeSet, QuorumSystem};

use super::Cluster;
use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, ensure};

/// The order in which requests and confirmations were sent.
#[derive(Default)]
pub(super) struct ReadEvidence {
    /// The position of each request among all requests, by reader, process and number.
    requests: BTreeMap<(MemberId, u64, u64), usize>,
    /// How many requests preceded the last acknowledgement or endorsement, by leader and sender.
    confirmations: BTreeMap<(MemberId, MemberId), usize>,
}

impl Cluster {
    pub(super) fn check_read_quorum(&mut self, host: NodeIndex, envelope: &Envelope) -> CheckResult {
        // D5: a lease replaces the quorum.
        if !self.plan.targets_transitions() || self.plan.leader_leases.lease.is_some() {
            return Ok(());
        }
        let ReadEvidence {
            requests,
            confirmations,
        } = &mut self.read_evidence;
        let (from, to, sent) = (envelope.from, envelope.to, requests.len());
        match &envelope.message {
            Message::ReadIndex(request) => {
                requests.entry((from, request.boot, request.batch)).or_insert(sent);
            }
            Message::HeartbeatAck(_) | Message::Endorsement(_) => {
                confirmations.insert((to, from), sent);
            }
            Message::ReadIndexReply(reply) if reply.result.is_ok() => {
                let Some(process) = &self.nodes[host.index()].process else {
                    return Ok(());
                };
                let position = requests[&(to, reply.boot, reply.batch)];
                let later = confirmations
                    .iter()
                    .filter(|((leader, _), preceding)| *leader == from && **preceding > position);
                let members: Vec<MemberId> = later.map(|((_, member), _)| *member).chain([from]).collect();
                // The leader may have learned a change since it has decided to reply.
                let configurations = process.replica.status().configurations;
                let is_quorum = configurations.entries().iter().any(|(_, configuration)| {
                    let indices = members
                        .iter()
                        .filter_map(|member| configuration.index_of(member.node, member.incarnation));
                    configuration.is_phase2_quorum(indices.collect::<NodeSet>())
                });
                ensure!(
                    is_quorum,
                    RealTime,
                    "{host} answers read {} of {to:?}, which only {members:?} have confirmed",
                    reply.batch
                );
            }
            _ => {}
        }
        Ok(())
    }
}
