//! Checks a node's reports against what has really happened: that a change leaves a node that can lead
//! (R5), that a removed member may stop (R6), that a leader can confirm reads (D1), how stale a state is (D6), and that
//! a leader without a quorum delays no election (E3).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use paxos::effect::Write;
use paxos::wire::{Envelope, Message};
use paxos::{Ballot, CommandId, Record, ReplicaRole, Slot, Value};
use quorum::{Epoch, NodeSet, QuorumSystem};

use super::Cluster;
use crate::node_index::NodeIndex;
use crate::verification::checker::{CheckResult, ensure};
use crate::world::clock::TrueTime;

/// The round trip from which a node derives its timeouts if it has measured none.
const ASSUMED_ROUND_TRIP: Duration = Duration::from_millis(50);

/// The facts that these checks need.
#[derive(Default)]
pub(super) struct ChangeFacts {
    /// The requested changes that do not waive R5, until a leader proposes them.
    pub(super) unforced: BTreeSet<CommandId>,
    /// When each node last received a message from each other node, by receiver and sender.
    pub(super) last_heard: BTreeMap<(NodeIndex, NodeIndex), TrueTime>,
    /// E14: the paths that a node has measured, and not found down since, by node and peer.
    pub(super) live_paths: BTreeSet<(NodeIndex, NodeIndex)>,
    /// The ballot of the last `Prepare` since any node's timer fired.
    pub(super) last_prepare: Option<Ballot>,
    /// The ballot, epoch and horizon of each node's last heartbeat, if the node was ready to confirm reads then.
    confirming: BTreeMap<NodeIndex, Option<(Ballot, Epoch, Slot)>>,
}

impl ChangeFacts {
    pub(super) fn on_send(&mut self, host: NodeIndex, envelope: &Envelope) {
        if let Message::Prepare(prepare) = &envelope.message {
            self.last_prepare = Some(prepare.ballot);
        }
        if let Message::Heartbeat(heartbeat) = &envelope.message {
            let claim = (heartbeat.ballot, envelope.epoch, heartbeat.horizon);
            self.confirming.insert(host, heartbeat.pulse.confirmed.map(|_| claim));
        }
    }
}

impl Cluster {
    /// R5: checks that a leader which proposes a change may lead afterwards, or has recently heard from a node that may.
    pub(super) fn check_proposed_change(&mut self, host: NodeIndex, write: &Write) -> CheckResult {
        let Some(Record::Voted {
            ballot,
            value: Value::Reconfigure(change),
            ..
        }) = write.records.first()
        else {
            return Ok(());
        };
        if !self.change_facts.unforced.remove(&change.id) || ballot.leader != host.node() {
            return Ok(());
        }
        let silence = self.max_effective_timeout(host);
        let is_reachable = |peer: NodeIndex| {
            let heard = self.change_facts.last_heard.get(&(host, peer));
            peer == host || heard.is_some_and(|at| self.now.since(*at) <= silence)
        };
        let next = &change.configuration;
        let mut leaders = next
            .leaders()
            .iter()
            .map(|index| NodeIndex::of(next.members()[usize::from(index)].node));
        ensure!(
            leaders.any(is_reachable),
            Liveness,
            "{host} proposes epoch {}, in which no node that it can reach may lead",
            next.epoch()
        );
        Ok(())
    }

    /// E1: returns the effective election timeout of `host`, with a margin for a slow clock.
    pub(super) fn max_effective_timeout(&self, host: NodeIndex) -> Duration {
        let round_trips = NodeIndex::all(self.nodes.len()).map(|peer| self.network.round_trip(host, peer) * 4);
        let has_live_path = self.change_facts.live_paths.iter().any(|(node, _)| *node == host);
        let assumed = (!has_live_path).then_some(ASSUMED_ROUND_TRIP * 4);
        let timeout = round_trips
            .chain(assumed)
            .fold(self.plan.tuning.election_timeout, Ord::max);
        timeout * 3 / 2
    }

    /// D1: checks that `host` could not confirm a read that misses the slot `visible`, if its heartbeats were delivered
    /// now. This does not depend on a client that reads at the right moment.
    pub(super) fn check_confirmable_reads(&self, host: NodeIndex, visible: Slot) -> CheckResult {
        let claim = self.change_facts.confirming.get(&host).copied().flatten();
        let (Some((ballot, epoch, horizon)), Some(process)) = (claim, &self.nodes[host.index()].process) else {
            return Ok(());
        };
        let status = process.replica.status();
        let is_unchanged = status.standing == ReplicaRole::Leading
            && status.promised == ballot
            && status.configurations.newest().epoch() == epoch;
        if !is_unchanged || visible <= status.last.max(horizon) {
            return Ok(());
        }
        let supporters = self.nodes_where(|node| node.disk.store().promised <= ballot);
        let confirms = |slot: Slot| {
            let configuration = status.configurations.of(slot);
            let members = supporters.iter().map(|supporter| self.member(NodeIndex(supporter)));
            let members: NodeSet = members
                .filter_map(|member| configuration.index_of(member.node, member.incarnation))
                .collect();
            configuration.is_phase2_quorum(members)
        };
        ensure!(
            !(confirms(status.chosen.next()) && confirms(Slot(u64::MAX))),
            RealTime,
            "slot {visible} is applied, but {supporters:?} would confirm a read of {host}, whose log ends at {}",
            status.last
        );
        Ok(())
    }

    /// C8, D1: checks that `host` has not learned a change before the leader that made it, if the new members could
    /// then commit while some old ones still confirm that leader's reads.
    pub(super) fn check_change_known_to_leader(&self, host: NodeIndex) -> CheckResult {
        let ledger = self.oracle.ledger();
        let (ballot, Some((slot, newest))) = (ledger.highest_ballot(), ledger.configurations().last()) else {
            return Ok(());
        };
        let chosen = ledger.slot(slot).and_then(|facts| facts.chosen());
        if chosen.is_none_or(|(chosen_under, _)| chosen_under != ballot) {
            return Ok(());
        }
        let [Some(own), Some(leader)] =
            [host, NodeIndex::of(ballot.leader)].map(|at| self.nodes[at.index()].process.as_ref())
        else {
            return Ok(());
        };
        let is_ahead = own.replica.configuration() == newest && leader.replica.configuration() != newest;
        ensure!(
            !(is_ahead && leader.leads == Some(ballot) && ledger.has_disjoint_quorums(slot.plus(newest.alpha()))),
            RealTime,
            "{host} knows epoch {}, while its leader {ballot} still confirms reads with the previous members alone",
            newest.epoch()
        );
        Ok(())
    }

    /// D6: returns the lowest staleness that `host` may report after this message, if it is a heartbeat. Another leader
    /// may have committed at any time since a quorum last confirmed the sender.
    pub(super) fn staleness_bound(&self, host: NodeIndex, message: &Message) -> Option<Duration> {
        let (Message::Heartbeat(heartbeat), true) = (message, self.plan.targets_transitions()) else {
            return None;
        };
        let confirmed = heartbeat.pulse.confirmed?;
        Some(
            self.reported_staleness(host)
                .map_or(confirmed, |before| before.min(confirmed)),
        )
    }

    pub(super) fn check_staleness_bound(&self, host: NodeIndex, bound: Option<Duration>) -> CheckResult {
        if let Some(bound) = bound
            && let Some(reported) = self.reported_staleness(host)
        {
            ensure!(
                reported >= bound,
                Stale,
                "{host} reports a staleness of {reported:?}, but has no evidence for less than {bound:?}"
            );
        }
        Ok(())
    }

    /// D6: checks that the staleness of `host` would grow at least as fast as the true time, whatever its clock's rate.
    pub(super) fn check_staleness_growth(&self, host: NodeIndex) -> CheckResult {
        const PERIOD: Duration = Duration::from_secs(1);
        const ROUNDING: Duration = Duration::from_micros(1);
        let (Some(process), Some(reported)) = (&self.nodes[host.index()].process, self.reported_staleness(host)) else {
            return Ok(());
        };
        let later = process.replica.staleness(process.clock.read(self.now + PERIOD));
        ensure!(
            later.is_none_or(|later| later + ROUNDING >= reported + PERIOD),
            Stale,
            "{host} reports a staleness of {reported:?}, and without any message only {later:?} after {PERIOD:?}"
        );
        Ok(())
    }

    /// E3: checks that the timer of a leader without a quorum has sent no `Prepare`, which restarts an election timer.
    pub(super) fn check_timer_prepare(&self, host: NodeIndex) -> CheckResult {
        let (Some(process), Some(ballot)) = (&self.nodes[host.index()].process, self.change_facts.last_prepare) else {
            return Ok(());
        };
        ensure!(
            !self.plan.targets_transitions() || process.leads != Some(ballot) || process.replica.status().healthy,
            Liveness,
            "{host} keeps requesting promises for ballot {ballot}, although it has no quorum"
        );
        Ok(())
    }

    fn reported_staleness(&self, host: NodeIndex) -> Option<Duration> {
        let process = self.nodes[host.index()].process.as_ref()?;
        process.replica.staleness(process.clock.read(self.now))
    }

    /// R6: checks a node's report that it may stop.
    pub(super) fn check_dispensable(&self, host: NodeIndex) -> CheckResult {
        ensure!(
            self.nodes[host.index()].lost || !self.oracle.ledger().is_member(self.member(host)),
            Configurations,
            "{host} reports that it may stop, but it is a member of a configuration that is not retired"
        );
        Ok(())
    }
}
