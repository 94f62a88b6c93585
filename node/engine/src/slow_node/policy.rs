//! Decides whether another node should lead instead of this one, and for how long. Time is an argument.

use std::time::{Duration, Instant};

use quorum::NodeId;

use super::Delay;

/// A replacement must have at most `1 / MIN_SPEEDUP` of this node's delay.
const MIN_SPEEDUP: u32 = 4;

/// How long a node that was slow only as a follower stays marked as slow.
const FOLLOWER_RECOVERY: Duration = Duration::from_secs(10);
/// How long a node stays marked as slow after it was slow as a leader for the first time.
const LEADER_RECOVERY: Duration = Duration::from_secs(60);
/// The recovery time doubles with each relapse, at most this many times.
const MAX_DOUBLINGS: u32 = 5;
/// Relapses are forgotten once a node has not been marked as slow for this long.
const RELAPSE_MEMORY: Duration = Duration::from_secs(3600);

/// A peer that could lead a log, and is not marked as slow.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The peer.
    pub node: NodeId,
    /// The peer's reluctance in the log.
    pub reluctance: u32,
    /// An upper bound on the peer's recent delay.
    pub delay: Duration,
    /// The peer's CPU limit in thousandths of a CPU, or `u32::MAX` if it has none.
    pub millicpus: u32,
    /// The round trip between this node and the peer.
    pub round_trip: Duration,
}

impl Candidate {
    /// Returns the delay for the clients of this node if the peer leads. Their writes travel to the peer, which may in
    /// turn need a vote from their region, so the round trip counts twice.
    fn cost(&self) -> Duration {
        self.delay + self.round_trip * 2
    }
}

/// Returns the peer that should lead instead of a node with the sustained delay `own` and the CPU limit `millicpus`.
/// Returns `None` if that node is not slow, if no peer would clearly be faster, or if `threshold` is zero.
pub(super) fn replacement(
    own: Delay,
    millicpus: u32,
    threshold: Duration,
    candidates: impl Iterator<Item = Candidate>,
) -> Option<Candidate> {
    let is_faster = |peer: &Candidate| {
        // A peer with a similar limit would be throttled too once it leads.
        let has_higher_limit = peer.millicpus / 2 >= millicpus;
        let own = if has_higher_limit {
            own.longest()
        } else {
            own.sync.max(own.cpu)
        };
        own >= threshold && peer.delay < threshold && peer.delay * MIN_SPEEDUP <= own && peer.cost() < own
    };
    candidates
        .filter(is_faster)
        .min_by_key(|peer| (peer.reluctance, peer.cost(), peer.node))
}

/// Tracks how long a node stays marked as slow. A node that is slow only under a leader's load recovers as soon as it
/// stops leading, so without a growing recovery time, leadership would move back and forth.
#[derive(Debug, Default)]
pub(super) struct Recovery {
    until: Option<Instant>,
    /// Whether the node has led a log since it was last marked.
    has_led: bool,
    /// The number of recent periods in which the node was slow as a leader.
    episodes: u32,
}

impl Recovery {
    pub(super) fn is_slow(&self, now: Instant) -> bool {
        self.until.is_some_and(|until| now < until)
    }

    /// Records that the node is slow now. Returns how long it stays marked.
    pub(super) fn mark_slow(&mut self, now: Instant, leads: bool) -> Duration {
        if !self.is_slow(now) {
            self.has_led = false;
        }
        if self.until.is_some_and(|until| now >= until + RELAPSE_MEMORY) {
            self.episodes = 0;
        }
        if leads && !self.has_led {
            self.has_led = true;
            self.episodes += 1;
        }
        let recovery = if self.has_led {
            LEADER_RECOVERY * (1 << (self.episodes - 1).min(MAX_DOUBLINGS))
        } else {
            FOLLOWER_RECOVERY
        };
        self.until = Some(now + recovery);
        recovery
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the replacement's number. A peer is its reluctance, its delay and its round trip; the first is node 2.
    fn choose(own: u64, threshold: u64, peers: &[(u32, u64, u64)]) -> Option<u64> {
        let millis = Duration::from_millis;
        let candidates = (2..).zip(peers).map(|(node, &(reluctance, delay, trip))| Candidate {
            node: NodeId(node),
            reluctance,
            delay: millis(delay),
            millicpus: u32::MAX,
            round_trip: millis(trip),
        });
        let own = Delay {
            sync: millis(own),
            ..Delay::default()
        };
        replacement(own, u32::MAX, millis(threshold), candidates).map(|peer| peer.node.0)
    }

    #[test]
    fn a_slow_node_prefers_its_neighbour_and_a_far_node_only_if_that_is_faster() {
        let (neighbour, ireland, tokyo) = ((0, 20, 1), (4, 1, 70), (4, 1, 152));
        assert_eq!(choose(300, 100, &[ireland, neighbour, tokyo]), Some(3));
        assert_eq!(choose(900, 100, &[tokyo, ireland]), Some(3));
        assert_eq!(choose(300, 100, &[tokyo]), None);
        assert_eq!(choose(120, 100, &[ireland, tokyo]), None);
        assert_eq!(choose(300, 100, &[(0, 300, 1), ireland]), Some(3));
    }

    #[test]
    fn nothing_moves_unless_a_slow_node_has_a_clearly_faster_peer() {
        assert_eq!(choose(99, 100, &[(0, 0, 0)]), None, "it is fast enough");
        assert_eq!(choose(2000, 100, &[(0, 2000, 0), (0, 110, 0)]), None, "all are slow");
        assert_eq!(choose(110, 100, &[(0, 90, 0)]), None, "the peer is barely faster");
        assert_eq!(choose(2000, 100, &[]), None, "it is alone");
        assert_eq!(choose(2000, 0, &[(0, 0, 0)]), None, "it is turned off");
    }

    #[test]
    fn a_throttled_node_gives_way_only_to_a_peer_with_twice_its_cpu_limit() {
        let own = Delay {
            throttling: Duration::from_millis(900),
            ..Delay::default()
        };
        for (millicpus, gives_way) in [(100, false), (199, false), (200, true), (u32::MAX, true)] {
            let peer = Candidate {
                node: NodeId(2),
                reluctance: 0,
                delay: Duration::ZERO,
                millicpus,
                round_trip: Duration::ZERO,
            };
            let found = replacement(own, 100, Duration::from_millis(100), [peer].into_iter());
            assert_eq!(found.is_some(), gives_way, "{millicpus}");
        }
    }

    #[test]
    fn the_recovery_time_doubles_with_each_relapse_of_a_leader() {
        let (mut recovery, mut now) = (Recovery::default(), Instant::now());
        for minutes in [1, 2, 4, 8, 16, 32, 32] {
            assert_eq!(recovery.mark_slow(now, false), FOLLOWER_RECOVERY);
            // The node leads two logs, and stays slow after it has transferred them.
            for leads in [true, true, false] {
                now += Duration::from_secs(1);
                assert_eq!(recovery.mark_slow(now, leads), LEADER_RECOVERY * minutes);
            }
            now += LEADER_RECOVERY * minutes;
            assert!(recovery.is_slow(now - Duration::from_secs(1)) && !recovery.is_slow(now));
        }
        assert_eq!(recovery.mark_slow(now + RELAPSE_MEMORY, true), LEADER_RECOVERY);
    }
}
