//! Reads at every node: the length of a read lease, and from it what reads save and writes pay.
//!
//! A write shows when the read leases that miss it have ended. A node's own lease ends a one-way delay earlier, and the news of the write
//! takes a one-way delay to arrive: so after each write, reads there wait for up to one round trip to the leader.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::latency::{RoundTrips, quorum_cost};
use crate::{Configuration, Member, Phase};

/// Interval of heartbeats, and so of read leases.
pub const HEARTBEAT: Duration = Duration::from_millis(50);
/// The least allowance for late timers and messages.
pub const MARGIN: Duration = Duration::from_millis(10);
/// The longest round trip that lengthens read leases, unless a node's settings name another.
pub const FARTHEST: Duration = Duration::from_millis(400);

/// The length of a read lease: the next one reaches the farthest member before this one has ended there.
#[must_use]
pub fn lease_span(farthest: Duration, margin: Duration, heartbeat: Duration) -> Duration {
    farthest + margin.max(farthest / 8) + heartbeat
}

/// A keyspace that is read everywhere. Times are microseconds.
#[derive(Copy, Clone, Eq, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Everywhere {
    /// The mean time between two writes of all clients, which come at random; `None`: nothing is written.
    pub write_every: Option<u64>,
    /// For how long a write may wait, so that several show together.
    pub write_within: u64,
    /// The longest round trip that lengthens read leases.
    pub farthest: u64,
}

/// The mean waits of a client, in microseconds.
#[derive(Copy, Clone, Eq, PartialEq, Debug, Serialize, Deserialize)]
pub struct Waits {
    /// For a write.
    pub write: u64,
    /// For a linearizable read.
    pub read: u64,
}

/// The waits of a region's clients in both ways. `None`: a round trip is not known.
#[derive(Clone, Eq, PartialEq, Debug, Serialize, Deserialize)]
pub struct Trade {
    /// The region.
    pub region: String,
    /// If every read asks the leader.
    pub at_leader: Option<Waits>,
    /// If every node serves reads.
    pub everywhere: Option<Waits>,
}

impl Everywhere {
    /// For this many writes a second of all clients together.
    #[must_use]
    pub fn new(writes_per_second: f64, write_within: Duration, farthest: Duration) -> Everywhere {
        Everywhere {
            write_every: (writes_per_second > 0.0).then(|| ((1e6 / writes_per_second) as u64).max(1)),
            write_within: micros(write_within),
            farthest: micros(farthest),
        }
    }

    /// The waits at a node whose round trip to the leader is `way`. `members` are the leader's round trips to all members.
    #[must_use]
    pub fn waits(&self, way: u64, commit: u64, members: impl Iterator<Item = u64>) -> Waits {
        let farthest = members.filter(|trip| *trip <= self.farthest).max().unwrap_or(0);
        let span = micros(lease_span(Duration::from_micros(farthest), MARGIN, HEARTBEAT));
        let rest = self.write_within.saturating_sub(span) as f64;
        // The last lease that misses a write is half a heartbeat old, on average.
        let shown = span - micros(HEARTBEAT) / 2 + (rest * rest / (2.0 * self.cycle(rest))) as u64;
        Waits {
            write: way.saturating_add(commit.max(shown)),
            read: if way > self.farthest {
                way
            } else {
                self.doubt(way as f64, rest) as u64
            },
        }
    }

    /// The waits of clients beside the nearest node of each region. With `leases` the leader serves reads alone in either case.
    #[must_use]
    pub fn trades(
        &self,
        configuration: &Configuration,
        leader: &Member,
        trips: &RoundTrips,
        leases: bool,
    ) -> Vec<Trade> {
        let members = configuration.members();
        let from = |node: &Member| -> Option<Vec<u64>> { members.iter().map(|to| trips.between(node, to)).collect() };
        let known = from(leader).and_then(|ways| Some((quorum_cost(configuration, Phase::Two, &ways)?, ways)));
        let mut trades: Vec<Trade> = Vec::new();
        for region in members.iter().map(|member| &member.region) {
            if trades.iter().any(|trade| trade.region == *region) {
                continue;
            }
            let both = known.as_ref().and_then(|(commit, ways)| {
                let there = members.iter().zip(ways).filter(|(member, _)| member.region == *region);
                let (node, way) = there.min_by_key(|(_, way)| **way)?;
                let votes = from(node).filter(|_| !leases);
                let heard = votes.and_then(|back| witnessed(configuration, ways, &back, *way));
                let at_leader = Waits {
                    write: heard.unwrap_or(u64::MAX).min(way + commit),
                    read: if leases { *way } else { way + commit },
                };
                Some((at_leader, self.waits(*way, *commit, ways.iter().copied())))
            });
            trades.push(Trade {
                region: region.clone(),
                at_leader: both.map(|(at_leader, _)| at_leader),
                everywhere: both.map(|(_, everywhere)| everywhere),
            });
        }
        trades
    }

    /// The mean time between two moments at which writes show, if they are at least `rest` apart.
    fn cycle(&self, rest: f64) -> f64 {
        match self.write_every {
            Some(every) => rest + every as f64 * decay(rest / every as f64),
            None => f64::INFINITY,
        }
    }

    /// The mean wait of a read: it is longer than `way − u` if writes began to be in doubt within the last `u`.
    fn doubt(&self, way: f64, rest: f64) -> f64 {
        let Some(every) = self.write_every.map(|every| every as f64) else {
            return 0.0;
        };
        let (cycle, within) = (self.cycle(rest), way.min(rest));
        let quiet = every * every * (decay(within / every) - decay(way / every)) / cycle;
        within * within / (2.0 * cycle) + way - within - quiet
    }
}

/// A write whose node hears the votes itself: to the leader, on to a quorum, and back. The proposal must have come back as well.
fn witnessed(configuration: &Configuration, out: &[u64], back: &[u64], way: u64) -> Option<u64> {
    let votes: Vec<u64> = out.iter().zip(back).map(|(out, back)| out + back).collect();
    Some((way + quorum_cost(configuration, Phase::Two, &votes)?.max(way)) / 2)
}

fn micros(span: Duration) -> u64 {
    u64::try_from(span.as_micros()).unwrap_or(u64::MAX)
}

/// `e^−x` for `x ≥ 0`, which `core` lacks.
fn decay(x: f64) -> f64 {
    if x > 1.0 {
        let half = decay(x / 2.0);
        return half * half;
    }
    (1..20).rev().fold(1.0, |rest, term| 1.0 - rest * x / f64::from(term))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Epoch, Incarnation, NodeId, Proposal, Role};

    const MS: u64 = 1000;

    fn waits(writes_per_second: f64, write_within: u64, way: u64) -> Waits {
        let everywhere = Everywhere::new(writes_per_second, Duration::from_millis(write_within), FARTHEST);
        everywhere.waits(way * MS, 70 * MS, [0, 70 * MS, 152 * MS, 900 * MS].into_iter())
    }

    /// The mean waits in ms of reads and of writes at the leader, counted for each millisecond of an hour.
    fn counted(writes_per_second: u64, rest: u64, way: u64) -> (f64, f64) {
        let (mut random, mut level, mut waiting) = (1_u64, 0, Vec::new());
        let (mut reads, mut held, mut writes) = (0, 0, 0);
        let end = 3_600_000;
        for now in 1..=end {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            if (random >> 33) % 1000 < writes_per_second {
                waiting.push(now);
            }
            if !waiting.is_empty() && now >= level + rest {
                level = now;
                writes += waiting.len();
                held += waiting.drain(..).map(|since| now - since).sum::<u64>();
            }
            reads += (level + way).saturating_sub(now);
        }
        (reads as f64 / end as f64, held as f64 / writes as f64)
    }

    #[test]
    fn the_formulas_agree_with_counting() {
        for (rate, write_within, way) in [(1, 0, 152), (3, 0, 70), (15, 0, 152), (3, 300, 152), (3, 1000, 152)] {
            let (read, held) = counted(rate, u64::saturating_sub(write_within, 221), way);
            let told = waits(rate as f64, write_within, way);
            for (told, counted) in [(told.read, read), (told.write, (way + 196) as f64 + held)] {
                let off = told as f64 / 1000.0 / counted;
                assert!(
                    (0.95..1.05).contains(&off),
                    "{rate}, {write_within}: {told} µs for {counted} ms"
                );
            }
        }
    }

    #[test]
    fn without_writes_only_a_node_that_is_too_far_waits() {
        assert_eq!([0, 152, 900].map(|way| waits(0.0, 1000, way).read), [0, 0, 900 * MS]);
        assert_eq!(waits(0.0, 1000, 70).write, (70 + 196) * MS);
        assert_eq!(waits(1e-5, 0, 152).read, 0);
        assert!((151 * MS..=152 * MS).contains(&waits(1e9, 0, 152).read));
    }

    #[test]
    fn each_region_is_told_both_ways() {
        let member = |(node, region): (u64, &str)| Member {
            node: NodeId(node),
            incarnation: Incarnation(1),
            name: alloc::format!("n{node}"),
            region: region.into(),
            zone: region.into(),
            address: alloc::format!("h:{node}"),
            client_url: String::new(),
            role: Role::Voter,
        };
        let proposal = Proposal {
            epoch: Epoch(1),
            alpha: 16,
            system: crate::SystemSpec::Majority,
            members: (1..).zip(["us", "eu", "ap"]).map(member).collect(),
        };
        let configuration = Configuration::new(proposal).expect("safe");
        let (members, mut trips) = (configuration.members(), RoundTrips::default());
        let told = |trips: &RoundTrips, leases| {
            let everywhere = Everywhere::new(0.0, Duration::ZERO, FARTHEST);
            let eu = everywhere.trades(&configuration, &members[0], trips, leases).remove(1);
            [eu.at_leader, eu.everywhere].map(|waits| waits.map(|waits| (waits.write / MS, waits.read / MS)))
        };
        trips.note(&members[0], &members[1], 70 * MS);
        assert_eq!(told(&trips, false), [None, None]);
        trips.note(&members[0], &members[2], 152 * MS);
        trips.note(&members[1], &members[2], 204 * MS);
        assert_eq!(told(&trips, false), [Some((70, 140)), Some((266, 0))]);
        assert_eq!(told(&trips, true), [Some((140, 70)), Some((266, 0))]);
    }
}
