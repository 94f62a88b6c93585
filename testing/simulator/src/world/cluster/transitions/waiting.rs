//! Checks that a node does not wait for something that may never happen.
//!
//! A cluster is stuck by such a wait only after several more faults. But a node cannot tell whether those have occurred, so
//! the wait itself is the violation.

use std::collections::{BTreeMap, BTreeSet};

use paxos::wire::{Envelope, Message};
use paxos::{Ballot, MemberId, RejectionReason, ReplicaRole, Slot};

use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, ensure};
use crate::world::clock::TrueTime;
use crate::world::cluster::Cluster;

/// The messages that a process has received, as far as these checks and the abstract state depend on them.
#[derive(Default)]
pub(crate) struct ReceivedMessages {
    /// The highest ballot of any heartbeat.
    pub(super) highest_heartbeat: Ballot,
    /// The ballots whose leaders have told the process that they no longer lead.
    pub(super) refusals: BTreeSet<Ballot>,
    /// The complete promises from each member, since the last request to that member under the same ballot.
    promises: BTreeMap<(Ballot, MemberId), ReportedPrefix>,
}

struct ReportedPrefix {
    /// The lowest chosen prefix that the promises report.
    chosen: Slot,
    /// Since when the leader has been healthy, and has needed the member's votes in those slots.
    awaited_since: Option<TrueTime>,
}

impl ReceivedMessages {
    pub(crate) fn on_send(&mut self, envelope: &Envelope) {
        if let Message::Prepare(prepare) = &envelope.message {
            self.promises.remove(&(prepare.ballot, envelope.to));
        }
    }

    pub(super) fn on_deliver(&mut self, envelope: &Envelope) {
        match &envelope.message {
            Message::Heartbeat(heartbeat) => self.highest_heartbeat = self.highest_heartbeat.max(heartbeat.ballot),
            Message::ForwardRefused(refusal) if refusal.reason == RejectionReason::NotLeader => {
                self.refusals.insert(refusal.ballot);
            }
            Message::Promise(promise) if promise.to.is_none() => {
                let entry = self.promises.entry((promise.ballot, envelope.from));
                let reported = entry.or_insert(ReportedPrefix {
                    chosen: promise.chosen,
                    awaited_since: None,
                });
                reported.chosen = reported.chosen.min(promise.chosen);
            }
            _ => {}
        }
    }
}

impl Cluster {
    /// L6: checks that a follower keeps no request back from a leader that has not refused it. A higher ballot may never
    /// have a leader again, because the voters of a new configuration need not know that ballot.
    pub(super) fn check_requests_forwarded(&self, host: NodeIndex) -> CheckResult {
        let Some(process) = &self.nodes[host.index()].process else {
            return Ok(());
        };
        if process.received.refusals.is_empty() {
            return Ok(());
        }
        let status = process.replica.status();
        let Some(leader) = status.leader.filter(|_| status.standing == ReplicaRole::Follower) else {
            return Ok(());
        };
        ensure!(
            status.queued == 0 || process.received.refusals.contains(&leader),
            Liveness,
            "{host} follows {leader}, but does not forward its {} requests",
            status.queued
        );
        Ok(())
    }

    /// L11: checks that a leader repeats its request to a member whose promise reports slots of an unopened configuration
    /// as chosen. The member may have restarted since, and then has only votes for them. Call it after the leader's timer.
    pub(crate) fn check_promises_renewed(&mut self, host: NodeIndex) -> CheckResult {
        if !self.plan.targets_transitions() || !self.nodes[host.index()].leads() {
            return Ok(());
        }
        let (now, limit) = (
            self.now,
            self.max_effective_timeout(host) + self.plan.tuning.heartbeat_interval,
        );
        let Some(process) = self.process(host) else {
            return Ok(());
        };
        let status = process.replica.status();
        let newest = status.configurations.newest();
        let first = status.configurations.newest_from().max(status.chosen.next());
        let awaits_promises = status.healthy && status.opened.is_some_and(|opened| opened < newest.epoch());
        let promises = process.received.promises.iter_mut();
        for ((_, member), reported) in promises.filter(|(key, _)| Some(key.0) == process.leads) {
            let is_member = newest.index_of(member.node, member.incarnation).is_some();
            let is_awaited = awaits_promises && is_member && reported.chosen >= first;
            reported.awaited_since = is_awaited.then(|| reported.awaited_since.unwrap_or(now));
            ensure!(
                reported.awaited_since.is_none_or(|since| now.since(since) <= limit),
                Liveness,
                "{host} waits for the slots up to {} that {member:?} has reported, and does not request its votes again",
                reported.chosen
            );
        }
        Ok(())
    }

    /// K6: checks that a node which has just read the lease term in its state does not lead below that term.
    pub(crate) fn check_lease_term(&self, host: NodeIndex) -> CheckResult {
        let Some(process) = &self.nodes[host.index()].process else {
            return Ok(());
        };
        let term = process.lessor.term();
        // A leader that resigns, for example because its disk is full, reports no event that clears `leads`.
        let has_resigned = || process.replica.status().standing != ReplicaRole::Leading;
        ensure!(
            process.leads.is_none_or(|ballot| ballot >= term || has_resigned()),
            Liveness,
            "{host} keeps leading below the lease term {term}, so it can neither renew nor expire leases"
        );
        Ok(())
    }
}
