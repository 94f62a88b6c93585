//! The network between nodes. Each direction of each link loses, duplicates, delays, reorders and corrupts messages,
//! and can be cut, clogged, degraded or reset.
//!
//! This is worse than the real transport, whose streams preserve order; the core must not depend on that order. As with
//! the real transport, both ends are notified of a loss some time later (N1).

use std::time::Duration;

use test_common::random::Random;

use crate::node_index::NodeIndex;
use crate::verification::coverage::{Fault, RunCounters};
use crate::world::clock::TrueTime;

/// The background fault rates of a run, which apply to all links.
#[derive(Clone, Debug, Default)]
pub(crate) struct NetworkProfile {
    /// The share of messages that are lost, per mille.
    pub(crate) loss: u32,
    /// The share of messages that are duplicated, per mille.
    pub(crate) repeat: u32,
    /// The share of messages that get a long extra delay, per mille.
    pub(crate) straggle: u32,
    /// The mean of that extra delay.
    pub(crate) straggle_mean: Duration,
    /// The mean of the random part of every delay.
    pub(crate) jitter: Duration,
    /// The share of messages that are corrupted, per 10,000.
    pub(crate) damage: u32,
}

/// One direction of the link between two nodes.
#[derive(Copy, Clone, Debug, Default)]
struct Link {
    delay: Duration,
    /// The number of active faults that cut the link.
    cuts: u32,
    /// The number of active faults that degrade the link.
    degraded: u32,
    /// Messages are held until this time.
    clogged: TrueTime,
    /// The number of the current connection. Messages sent on an earlier one are lost.
    connection: u32,
}

/// The share of messages that a degraded link loses, per mille.
const DEGRADED_LOSS: u32 = 300;
/// The factor by which a degraded link is slower.
const DEGRADED_DELAY: u32 = 8;

/// The share of loss notifications that are late, per mille. They take `LATE_LOSS_REPORT_FACTOR` times as long.
const LATE_LOSS_REPORTS: u32 = 100;
const LATE_LOSS_REPORT_FACTOR: u32 = 16;

/// All links of the cluster.
pub(crate) struct Network {
    nodes: usize,
    /// The links, indexed by `from * nodes + to`.
    links: Vec<Link>,
    /// For each directed link, whether a loss notification is already scheduled for the link's source node.
    pending_loss_reports: Vec<bool>,
    profile: NetworkProfile,
    random: Random,
}

impl Network {
    pub(crate) fn new(delays: Vec<Vec<Duration>>, profile: NetworkProfile, random: Random) -> Network {
        let nodes = delays.len();
        let link = |delay| Link {
            delay,
            ..Link::default()
        };
        Network {
            nodes,
            links: delays.concat().into_iter().map(link).collect(),
            pending_loss_reports: vec![false; nodes * nodes],
            profile,
            random,
        }
    }

    fn link(&self, from: NodeIndex, to: NodeIndex) -> usize {
        from.index() * self.nodes + to.index()
    }

    /// Returns the mean round trip between two nodes, as a transport would estimate it.
    pub(crate) fn round_trip(&self, one: NodeIndex, other: NodeIndex) -> Duration {
        let (there, back) = (self.links[self.link(one, other)], self.links[self.link(other, one)]);
        there.delay + back.delay + self.profile.jitter * 2
    }

    /// Returns the number of the current connection from one node to another.
    pub(crate) fn connection(&self, from: NodeIndex, to: NodeIndex) -> u32 {
        self.links[self.link(from, to)].connection
    }

    /// Decides whether a message is corrupted in transit, and returns the bit to flip.
    pub(crate) fn damages(&mut self, bytes: usize) -> Option<usize> {
        let damaged = self.profile.damage > 0 && self.random.below(10_000) < u64::from(self.profile.damage);
        damaged.then(|| self.random.index(bytes * 8))
    }

    /// Returns whether the link from one node to another is not cut.
    pub(crate) fn is_open(&self, from: NodeIndex, to: NodeIndex) -> bool {
        self.links[self.link(from, to)].cuts == 0
    }

    /// Returns whether the link from one node to another is neither cut nor clogged.
    pub(crate) fn delivers(&self, now: TrueTime, from: NodeIndex, to: NodeIndex) -> bool {
        self.is_open(from, to) && self.links[self.link(from, to)].clogged <= now
    }

    /// Returns the arrival times of a message that is sent now: none, one or two.
    pub(crate) fn arrival_times(
        &mut self,
        now: TrueTime,
        from: NodeIndex,
        to: NodeIndex,
        tally: &mut RunCounters,
    ) -> [Option<TrueTime>; 2] {
        if from == to {
            return [Some(now), None];
        }
        if !self.is_open(from, to) {
            tally.faults.hit(Fault::Cut);
            return [None, None];
        }
        let loss = match self.links[self.link(from, to)].degraded {
            0 => self.profile.loss,
            _ => self.profile.loss.max(DEGRADED_LOSS),
        };
        if self.random.chance(loss) {
            tally.faults.hit(Fault::Lost);
            return [None, None];
        }
        let first = self.arrival(now, from, to, tally);
        if !self.random.chance(self.profile.repeat) {
            return [Some(first), None];
        }
        tally.faults.hit(Fault::Duplicated);
        [Some(first), Some(self.arrival(now, from, to, tally))]
    }

    fn arrival(&mut self, now: TrueTime, from: NodeIndex, to: NodeIndex, tally: &mut RunCounters) -> TrueTime {
        let link = self.links[self.link(from, to)];
        let mut delay = link.delay + self.random.exponential(self.profile.jitter);
        if link.degraded > 0 {
            delay *= DEGRADED_DELAY;
        }
        if self.random.chance(self.profile.straggle) {
            tally.faults.hit(Fault::Delayed);
            delay += self.random.exponential(self.profile.straggle_mean);
        }
        now.max(link.clogged) + delay
    }

    /// Returns when node `to` is notified of a loss on its link with `about`, or `None` if a notification is already
    /// pending.
    pub(crate) fn schedule_loss_report(&mut self, now: TrueTime, to: NodeIndex, about: NodeIndex) -> Option<TrueTime> {
        let link = self.link(to, about);
        if std::mem::replace(&mut self.pending_loss_reports[link], true) {
            return None;
        }
        let mut mean = self.round_trip(to, about);
        if self.random.chance(LATE_LOSS_REPORTS) {
            mean *= LATE_LOSS_REPORT_FACTOR;
        }
        Some(now + self.random.exponential(mean))
    }

    /// Clears the pending loss notification.
    pub(crate) fn on_loss_reported(&mut self, to: NodeIndex, about: NodeIndex) {
        let link = self.link(to, about);
        self.pending_loss_reports[link] = false;
    }

    fn link_mut(&mut self, from: NodeIndex, to: NodeIndex) -> &mut Link {
        let link = self.link(from, to);
        &mut self.links[link]
    }

    /// Adds a cut to a directed link.
    pub(crate) fn cut(&mut self, from: NodeIndex, to: NodeIndex) {
        self.link_mut(from, to).cuts += 1;
    }

    /// Removes one cut from a directed link.
    pub(crate) fn heal(&mut self, from: NodeIndex, to: NodeIndex) {
        let cuts = &mut self.link_mut(from, to).cuts;
        *cuts = cuts.saturating_sub(1);
    }

    /// Delays all messages on a directed link until the given time.
    pub(crate) fn clog(&mut self, from: NodeIndex, to: NodeIndex, until: TrueTime) {
        let clogged = &mut self.link_mut(from, to).clogged;
        *clogged = until.max(*clogged);
    }

    /// Makes a directed link slow and lossy, or undoes that.
    pub(crate) fn degrade(&mut self, from: NodeIndex, to: NodeIndex, worse: bool) {
        let degraded = &mut self.link_mut(from, to).degraded;
        *degraded = if worse {
            *degraded + 1
        } else {
            degraded.saturating_sub(1)
        };
    }

    /// Loses all messages in flight on a directed link.
    pub(crate) fn reset(&mut self, from: NodeIndex, to: NodeIndex) {
        self.link_mut(from, to).connection += 1;
    }

    /// Heals all links, and stops losing, duplicating, delaying and corrupting messages.
    pub(crate) fn heal_all(&mut self) {
        self.profile.loss = 0;
        self.profile.repeat = 0;
        self.profile.straggle = 0;
        self.profile.damage = 0;
        for link in &mut self.links {
            (link.cuts, link.degraded, link.clogged) = (0, 0, TrueTime::START);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use test_common::random::RandomStream;

    fn network(profile: NetworkProfile) -> Network {
        let delays = vec![vec![Duration::from_millis(1); 2]; 2];
        Network::new(delays, profile, Random::new(3, RandomStream::Network))
    }

    #[test]
    fn loses_and_duplicates_at_the_configured_rates() {
        let mut tally = RunCounters::default();
        let mut network = network(NetworkProfile {
            loss: 250,
            repeat: 100,
            ..NetworkProfile::default()
        });
        let mut arrived = 0;
        for _ in 0..20_000 {
            arrived += network
                .arrival_times(TrueTime::START, NodeIndex(0), NodeIndex(1), &mut tally)
                .iter()
                .flatten()
                .count();
        }
        let (lost, repeated) = (tally.faults.get(Fault::Lost), tally.faults.get(Fault::Duplicated));
        assert_eq!(arrived as u64, 20_000 - lost + repeated);
        assert!(
            (4_700..5_300).contains(&lost) && (1_300..1_700).contains(&repeated),
            "{lost} lost, {repeated} twice"
        );
    }

    #[test]
    fn a_clogged_link_delivers_late_and_a_degraded_one_slowly() {
        let mut tally = RunCounters::default();
        let mut network = network(NetworkProfile::default());
        let until = TrueTime::START + Duration::from_secs(3);
        network.clog(NodeIndex(0), NodeIndex(1), until);
        let arrives = |network: &mut Network, tally: &mut RunCounters, from, to| {
            std::iter::repeat_with(|| network.arrival_times(TrueTime::START, NodeIndex(from), NodeIndex(to), tally)[0])
                .take(200)
                .flatten()
                .collect::<Vec<_>>()
        };
        let late = arrives(&mut network, &mut tally, 0, 1);
        assert!(late.iter().all(|at| *at > until) && late.len() == 200);
        assert!(
            arrives(&mut network, &mut tally, 1, 0)[0] < until,
            "the other direction is not clogged"
        );
        network.degrade(NodeIndex(1), NodeIndex(0), true);
        let slow = arrives(&mut network, &mut tally, 1, 0);
        assert!(slow.len() < 180 && slow[0] >= TrueTime::START + Duration::from_millis(8));
        let before = network.connection(NodeIndex(0), NodeIndex(1));
        network.reset(NodeIndex(0), NodeIndex(1));
        assert_ne!(network.connection(NodeIndex(0), NodeIndex(1)), before);
    }

    #[test]
    fn cuts_are_directed_and_counted() {
        let mut tally = RunCounters::default();
        let mut network = network(NetworkProfile::default());
        network.cut(NodeIndex(0), NodeIndex(1));
        network.cut(NodeIndex(0), NodeIndex(1));
        assert_eq!(
            network.arrival_times(TrueTime::START, NodeIndex(0), NodeIndex(1), &mut tally),
            [None, None]
        );
        assert!(network.arrival_times(TrueTime::START, NodeIndex(1), NodeIndex(0), &mut tally)[0].is_some());
        network.heal(NodeIndex(0), NodeIndex(1));
        assert!(!network.is_open(NodeIndex(0), NodeIndex(1)));
        network.heal(NodeIndex(0), NodeIndex(1));
        assert!(network.is_open(NodeIndex(0), NodeIndex(1)));
    }
}
