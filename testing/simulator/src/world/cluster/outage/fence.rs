//! The partition between the lost nodes and the survivors, and the fence that replaces it (R14).

use control::recovery::{PeerRecordEffect, RecordRecipient, RecordSource, RecoveryRecord};
use quorum::{Configuration, NodeSet};

use super::{OutageEvent, hosts};
use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, Violation, ensure};
use crate::verification::coverage::CoveragePoint;
use crate::world::cluster::Cluster;
use crate::world::cluster::event::Event;

/// The number of messages that the partition delays instead of dropping them.
const MAX_HELD_MESSAGES: usize = 64;
/// The share of the lost nodes that are down, and not only cut off, per mille.
const DOWN_SHARE: u32 = 150;

impl Cluster {
    /// Cuts a node off from the survivors.
    pub(super) fn lose(&mut self, host: NodeIndex) -> CheckResult {
        self.trace.line(|| format!("{:?} fault: {host} is lost", self.now));
        self.outage.lost.insert(host.0);
        self.outage.is_partitioned = true;
        if self.outage.random.chance(DOWN_SHARE) {
            self.halt(host)?;
        }
        Ok(())
    }

    /// Stops a lost node until it rejoins.
    pub(super) fn halt(&mut self, host: NodeIndex) -> CheckResult {
        self.outage.halted.insert(host.0);
        self.live_set = self.live_set.minus(host.set());
        for client in self.clients.iter_mut().filter(|client| client.host == host) {
            client.script = None;
        }
        self.kill(host)
    }

    pub(super) fn heal_partition(&mut self) {
        self.outage.is_partitioned = false;
        for lost in hosts(self.outage.lost) {
            hosts(self.outage.survivors()).for_each(|survivor| self.report_loss(lost, survivor));
        }
        for event in std::mem::take(&mut self.outage.held) {
            self.schedule.push(self.now, event);
        }
    }

    pub(super) fn are_connected(&self, one: NodeIndex, other: NodeIndex) -> bool {
        !self.outage.is_partitioned || self.outage.lost.contains(one.0) == self.outage.lost.contains(other.0)
    }

    /// Returns whether two nodes exchange the messages of logs.
    pub(super) fn accepts(&self, one: NodeIndex, other: NodeIndex) -> bool {
        let generation = |host: NodeIndex| self.outage.participants[host.index()].generation();
        self.are_connected(one, other) && generation(one) == generation(other)
    }

    /// Returns whether the partition or the fence stops the message in `event`.
    pub(super) fn blocks_message(&mut self, from: NodeIndex, to: NodeIndex, event: &Event) -> Result<bool, Violation> {
        if self.accepts(from, to) {
            return Ok(false);
        }
        self.outage.dropped_messages += u64::from(!self.are_connected(from, to));
        if self.are_connected(from, to) {
            if self.responds(to) {
                // The transport waits before it dials a peer again that has rejected it.
                self.report_loss_after(self.now + self.plan.tuning.heartbeat_interval, from, to);
            }
            self.pass_record(to, from)?;
        } else if self.outage.lost.contains(from.0) {
            self.outage.held.push_front(event.clone());
            self.outage.held.truncate(MAX_HELD_MESSAGES);
        }
        Ok(true)
    }

    pub(super) fn connect_random_nodes(&mut self) -> CheckResult {
        self.schedule_outage(self.plan.tuning.election_timeout / 2, OutageEvent::Handshake);
        let all = NodeSet::first(self.nodes.len() as u8);
        let (from, to) = (self.outage.pick(all), self.outage.pick(all));
        self.confirm_survivors(from);
        // A sealed node asks its peers for the release.
        if self.are_connected(from, to) && (!self.accepts(from, to) || self.outage.sealed.contains(to.0)) {
            self.pass_record(from, to)?;
        }
        Ok(())
    }

    fn pass_record(&mut self, from: NodeIndex, to: NodeIndex) -> CheckResult {
        let record = self.outage.participants[from.index()].record().cloned();
        let Some(record) = record.filter(|_| self.responds(from) && self.responds(to)) else {
            return Ok(());
        };
        // No node moves, so each responds at the address that a configuration has for it.
        let member = self.configuration_at(to).member(from.node());
        let address = member.map(|member| member.address.clone());
        let source = RecordSource {
            node: from.node(),
            address: address.as_deref(),
        };
        let Some(effect) = self.deliver_record(&record, source, to) else {
            return Ok(());
        };
        self.trace
            .line(|| format!("{:?} {to} gets {record:?} from {from}: {effect:?}", self.now));
        if effect == PeerRecordEffect::Continue {
            return self.follow_participant(to);
        }
        // The survivors of all commands intersect, so the cluster never diverges.
        ensure!(
            effect == PeerRecordEffect::Fenced && self.outage.lost.contains(to.0),
            RecoveryFence,
            "{to} concludes {effect:?} from {record:?}, while {:?} are lost",
            self.outage.lost
        );
        self.tally.coverage.hit(CoveragePoint::LostNodeFenced);
        self.halt(to)
    }

    /// R14, R22 to R24: returns what a node concludes from a record, or `None` if it ignores it.
    fn deliver_record(
        &mut self,
        record: &RecoveryRecord,
        source: RecordSource,
        to: NodeIndex,
    ) -> Option<PeerRecordEffect> {
        let reachable = hosts(NodeSet::first(self.nodes.len() as u8))
            .filter(|host| self.responds(*host) && self.are_connected(to, *host))
            .map(|host| host.0)
            .collect();
        if !self.recipient(to).accepts(record, source) && !self.trusts_proof(to, record, source.node, reachable) {
            return None;
        }
        let disk = self.member(to);
        Some(self.outage.participants[to.index()].on_peer_record(record, disk, false))
    }

    pub(super) fn recipient(&self, host: NodeIndex) -> RecordRecipient<'_> {
        RecordRecipient {
            disk: self.member(host),
            is_empty: false,
            cluster: self.configuration_at(host),
            record: self.outage.participants[host.index()].record(),
        }
    }

    /// Returns the newest configuration that a node knows. A sealed node has no core, so the ledger stands in for it.
    pub(super) fn configuration_at(&self, host: NodeIndex) -> &Configuration {
        self.known_configuration(host).unwrap_or(self.oracle.ledger().newest())
    }
}
