//! A model of one write, which produces the records that real nodes would. The leader is node 1.

use std::collections::{BTreeMap, BTreeSet};

use quorum::{Configuration, NodeId};

use super::critical_path::explain;
use super::evidence::{Evidence, LinkSample, NodeRecord, Pause, ProposalRecord, Report, RequestRecord, SlotRecord};
use super::explanation::Explanation;
use super::round_trips::UsualRoundTrips;
use crate::test_clusters::cluster;

pub(super) const MS: u64 = 1000;
/// When the nodes are asked. The request begins at 0.
const ASKED: u64 = 2000 * MS;

/// A majority cluster with its faults. Links are given as (sender, receiver).
#[derive(Debug, Default)]
pub(super) struct Model {
    regions: Vec<&'static str>,
    pub(super) origin: u64,
    pub(super) is_witness: bool,
    /// Whether the clocks differ in their rates. They always differ in their origins.
    pub(super) is_skewed: bool,
    /// The relay from which a node gets the proposal.
    pub(super) relays: BTreeMap<u64, u64>,
    pub(super) syncs: BTreeMap<u64, u64>,
    pub(super) delays: BTreeMap<(u64, u64), u64>,
    /// Delays that do not show in the link's round trip.
    pub(super) retransmissions: BTreeMap<(u64, u64), u64>,
    pub(super) lossy: BTreeSet<(u64, u64)>,
    /// A node, and the start and the end of its pause.
    pub(super) pause: Option<(u64, u64, u64)>,
    pub(super) silent: BTreeSet<u64>,
    pub(super) task_delay: u64,
    /// For how long the write's node waits for earlier slots.
    pub(super) commit_wait: u64,
    pub(super) bytes: u64,
    pub(super) recent_bytes: u64,
    pub(super) earlier_latency: Option<u64>,
}

impl Model {
    /// Returns a healthy cluster with a node for each word of `regions`, which are `a`, `b` or `c`.
    pub(super) fn new(regions: &'static str, origin: u64) -> Model {
        Model {
            regions: regions.split(' ').collect(),
            origin,
            ..Model::default()
        }
    }

    fn nodes(&self) -> impl Iterator<Item = u64> + use<> {
        1..=self.regions.len() as u64
    }

    fn round_trip(&self, from: u64, to: u64) -> u64 {
        let [from, to] = [from, to].map(|node| self.regions[node as usize - 1]);
        match (from.min(to), from.max(to)) {
            ("a", "b") => 40 * MS,
            ("a" | "b", "c") => 160 * MS,
            _ => 200,
        }
    }

    fn delay(&self, from: u64, to: u64) -> u64 {
        self.delays.get(&(from, to)).copied().unwrap_or(0)
    }

    /// Returns the first time from `at` on at which `node` runs.
    fn running(&self, node: u64, at: u64) -> u64 {
        match self.pause {
            Some((paused, start, end)) if paused == node && (start..end).contains(&at) => end,
            _ => at,
        }
    }

    fn arrival(&self, from: u64, to: u64, sent: u64) -> u64 {
        if from == to {
            return sent;
        }
        let extra = self.delay(from, to) + self.retransmissions.get(&(from, to)).unwrap_or(&0);
        self.running(to, sent + self.round_trip(from, to) / 2 + extra)
    }

    fn clock(&self, node: u64, at: u64) -> u64 {
        let percent = if self.is_skewed { 98 + node % 3 * 2 } else { 100 };
        (7 - node) * 1_000_000 * MS + at * percent / 100
    }

    fn proposed(&self) -> u64 {
        self.arrival(self.origin, 1, 0)
    }

    /// Returns from where and when `node` gets the proposal.
    fn proposal(&self, node: u64) -> (u64, u64) {
        match self.relays.get(&node) {
            Some(relay) => (*relay, self.arrival(*relay, node, self.proposal(*relay).1)),
            None => (1, self.arrival(1, node, self.proposed())),
        }
    }

    fn vote_sent(&self, node: u64) -> u64 {
        self.running(node, self.proposal(node).1 + self.syncs.get(&node).unwrap_or(&MS))
    }

    fn votes(&self, node: u64) -> Vec<(u64, u64)> {
        let voters = self
            .nodes()
            .filter(|_| node == 1 || node == self.origin && self.is_witness);
        let mut votes = Vec::from_iter(voters.map(|voter| (voter, self.arrival(voter, node, self.vote_sent(voter)))));
        votes.sort_by_key(|(_, at)| *at);
        votes
    }

    fn chosen(&self, node: u64) -> u64 {
        let completed = |node| {
            self.votes(node)
                .get(self.regions.len() / 2)
                .map_or(u64::MAX, |(_, at)| *at)
        };
        let witnessed = completed(node).max(self.proposal(node).1);
        witnessed.min(self.arrival(1, node, completed(1))) + if node == self.origin { self.commit_wait } else { 0 }
    }

    fn records(&self, node: u64) -> (NodeRecord, SlotRecord) {
        let seen = |at| (at < ASKED).then(|| self.clock(node, at));
        let (from, received) = self.proposal(node);
        let votes = self.votes(node).into_iter();
        let slot = SlotRecord {
            forward_received: seen(self.proposed()).filter(|_| node == 1 && self.origin != 1),
            proposal: seen(received).map(|at| ProposalRecord {
                at,
                from: NodeId(from),
                bytes: self.bytes,
                recent_bytes: self.recent_bytes,
            }),
            is_vote_written: true,
            vote_sent: seen(self.vote_sent(node)),
            votes: votes
                .filter_map(|(voter, at)| Some((NodeId(voter), seen(at)?)))
                .collect(),
            chosen: seen(self.chosen(node)),
        };

        let sample = |peer| LinkSample {
            at: self.clock(node, 500 * MS),
            peer: NodeId(peer),
            round_trip: self.round_trip(node, peer) + self.delay(node, peer) + self.delay(peer, node),
            sent_packets: 100,
            lost_packets: if self.lossy.contains(&(node, peer)) { 5 } else { 0 },
        };
        let pause = self
            .pause
            .filter(|(paused, ..)| *paused == node)
            .map(|(_, start, end)| Pause {
                start: self.clock(node, start),
                end: self.clock(node, end),
            });
        let state = NodeRecord {
            now: self.clock(node, ASKED),
            task_delay: self.task_delay,
            pauses: pause.into_iter().collect(),
            links: self.nodes().filter(|peer| *peer != node).map(sample).collect(),
        };
        (state, slot)
    }

    pub(super) fn explain(&self) -> Explanation {
        let configuration: Configuration = cluster("majority", &self.regions.join(" "));
        let mut round_trips = UsualRoundTrips::default();
        for from in self.nodes() {
            let healthy = |to| (NodeId(from), NodeId(to), self.round_trip(from, to));
            let present = |to| {
                (
                    NodeId(from),
                    NodeId(to),
                    self.round_trip(from, to) + self.delay(from, to),
                )
            };
            round_trips.record(0, self.nodes().map(healthy).chain(self.nodes().map(present)));
        }

        let (origin, begun) = (self.origin, self.clock(self.origin, 0));
        let request = RequestRecord {
            origin: NodeId(origin),
            bytes: self.bytes,
            begun,
            admitted: begun,
            forwarded: (origin != 1).then_some((NodeId(1), begun)),
            leader: Some(NodeId(1)),
            has_leader_changed: false,
            slot: Some(7),
            ended: self.clock(origin, self.chosen(origin) + MS),
        };
        let responding = self.nodes().filter(|node| !self.silent.contains(node));
        let records = Vec::from_iter(responding.map(|node| (node, self.records(node))));
        let reports = records.iter().map(|(from, (node, slot))| {
            let arrived = self.clock(origin, self.arrival(*from, origin, ASKED));
            (NodeId(*from), Report { node, slot, arrived })
        });
        explain(&Evidence {
            request,
            configuration: &configuration,
            round_trips: &round_trips,
            reports: reports.collect(),
            earlier_latency: self.earlier_latency,
            read_lease_wait: 0,
        })
    }
}
