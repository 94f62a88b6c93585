//! Local reads: the duration of a read lease, and its effect on read and write latency.
//!
//! A write becomes visible when all read leases that do not cover it have expired. At a reading node, a lease expires
//! earlier than at the leader, by the one-way network delay. The commit then needs that same delay to reach the node.
//! So after each write, reads at that node wait for up to one round trip to the leader.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::latency::{RoundTrips, quorum_cost};
use crate::{Configuration, Member, Phase};

/// The interval between heartbeats, each of which renews the read leases.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(50);
/// A write that is not yet visible waits for the writes that follow within this many heartbeats, so that readers wait
/// only once for all of them.
pub const COALESCE_HEARTBEATS: u32 = 2;
/// The minimum allowance for late timers and messages.
pub const MIN_LEASE_MARGIN: Duration = Duration::from_millis(10);
/// The default for the longest round trip that read leases are extended to cover. A node's settings may override it.
pub const DEFAULT_MAX_ROUND_TRIP: Duration = Duration::from_millis(400);

/// Returns the longest time for which read leases of duration `span` can keep a write invisible.
#[must_use]
pub fn max_visibility_delay(span: Duration, write_within: Duration) -> Duration {
    write_within.max(span + HEARTBEAT_INTERVAL * joining(span))
}

/// Returns for how many heartbeats a write can be coalesced with later ones. That is possible only while a lease that
/// does not cover the write is still valid.
fn joining(span: Duration) -> u32 {
    (1..=COALESCE_HEARTBEATS)
        .filter(|beats| HEARTBEAT_INTERVAL * (beats + 1) < span)
        .count() as u32
}

/// Returns the duration of a read lease, which is long enough for its renewal to reach the farthest member before it
/// expires there.
#[must_use]
pub fn read_lease_duration(farthest: Duration, margin: Duration, heartbeat: Duration) -> Duration {
    farthest + margin.max(farthest / 8) + heartbeat
}

/// A latency model of a keyspace with local reads. Times are in microseconds.
#[derive(Copy, Clone, Eq, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LocalReadModel {
    /// The mean time between writes over all clients, which arrive at random. `None` if there are no writes.
    pub write_every: Option<u64>,
    /// How long a write may be delayed so that several writes become visible together.
    pub write_within: u64,
    /// The longest round trip that read leases are extended to cover.
    pub farthest: u64,
}

/// The mean latency of a client's requests, in microseconds.
#[derive(Copy, Clone, Eq, PartialEq, Debug, Serialize, Deserialize)]
pub struct MeanLatency {
    /// The latency of a write.
    pub write: u64,
    /// The latency of a linearizable read.
    pub read: u64,
}

/// The latency of a region's clients with and without local reads. A field is `None` if a round trip is unknown.
#[derive(Clone, Eq, PartialEq, Debug, Serialize, Deserialize)]
pub struct ReadModeComparison {
    /// The region.
    pub region: String,
    /// The latency if every read goes through the leader.
    pub at_leader: Option<MeanLatency>,
    /// The latency with local reads.
    pub everywhere: Option<MeanLatency>,
}

impl LocalReadModel {
    /// Creates a model for the given total write rate of all clients.
    #[must_use]
    pub fn new(writes_per_second: f64, write_within: Duration, farthest: Duration) -> LocalReadModel {
        LocalReadModel {
            write_every: (writes_per_second > 0.0).then(|| ((1e6 / writes_per_second) as u64).max(1)),
            write_within: micros(write_within),
            farthest: micros(farthest),
        }
    }

    /// Returns the latency at a node whose round trip to the leader is `way`. `commit` is the leader's commit latency,
    /// and `members` are the leader's round trips to all members.
    #[must_use]
    pub fn latency(&self, way: u64, commit: u64, members: impl Iterator<Item = u64>) -> MeanLatency {
        let farthest = members.filter(|trip| *trip <= self.farthest).max().unwrap_or(0);
        let span = micros(read_lease_duration(
            Duration::from_micros(farthest),
            MIN_LEASE_MARGIN,
            HEARTBEAT_INTERVAL,
        ));
        let showings = self
            .write_every
            .map(|every| VisibilityModel::new(every as f64, self.write_within, span));
        // On average, the last lease that does not cover a write was granted half a heartbeat interval before the
        // write.
        let shown =
            span - micros(HEARTBEAT_INTERVAL) / 2 + showings.map_or(0.0, |showings| showings.coalesce_delay) as u64;
        MeanLatency {
            write: way.saturating_add(commit.max(shown)),
            read: if way > self.farthest {
                way
            } else {
                showings.map_or(0.0, |showings| showings.mean_read_wait(way as f64)) as u64
            },
        }
    }

    /// Compares the latency with and without local reads for each region. A region's clients are assumed to be next to
    /// its node that is nearest to the leader. With `leases`, the leader serves reads under its leader lease in both
    /// modes.
    #[must_use]
    pub fn compare_read_modes(
        &self,
        configuration: &Configuration,
        leader: &Member,
        trips: &RoundTrips,
        leases: bool,
    ) -> Vec<ReadModeComparison> {
        let members = configuration.members();
        let from = |node: &Member| -> Option<Vec<u64>> { members.iter().map(|to| trips.between(node, to)).collect() };
        let known = from(leader).and_then(|ways| Some((quorum_cost(configuration, Phase::Two, &ways)?, ways)));
        let mut compare_read_modes: Vec<ReadModeComparison> = Vec::new();
        for region in members.iter().map(|member| &member.region) {
            if compare_read_modes.iter().any(|trade| trade.region == *region) {
                continue;
            }
            let both = known.as_ref().and_then(|(commit, ways)| {
                let there = members.iter().zip(ways).filter(|(member, _)| member.region == *region);
                let (node, way) = there.min_by_key(|(_, way)| **way)?;
                let votes = from(node).filter(|_| !leases);
                let heard = votes.and_then(|back| witnessed_write_latency(configuration, ways, &back, *way));
                let write = heard.unwrap_or(u64::MAX).min(way + commit);
                let at_leader = MeanLatency {
                    write,
                    read: if leases { *way } else { write },
                };
                Some((at_leader, self.latency(*way, *commit, ways.iter().copied())))
            });
            compare_read_modes.push(ReadModeComparison {
                region: region.clone(),
                at_leader: both.map(|(at_leader, _)| at_leader),
                everywhere: both.map(|(_, everywhere)| everywhere),
            });
        }
        compare_read_modes
    }
}

/// Models when writes become visible, assuming that they arrive at random.
#[derive(Copy, Clone)]
struct VisibilityModel {
    /// The mean time between two writes.
    write_interval: f64,
    /// The minimum time between two points at which writes become visible. `idle` is the mean time beyond that minimum.
    min_interval: f64,
    idle: f64,
    /// The mean time for which a write waits to be coalesced with others.
    coalesce_delay: f64,
}

impl VisibilityModel {
    /// Creates the model for read leases of duration `span`.
    fn new(write_interval: f64, write_within: u64, span: u64) -> VisibilityModel {
        let (beat, min_interval) = (micros(HEARTBEAT_INTERVAL), write_within.saturating_sub(span));
        if min_interval > beat * u64::from(COALESCE_HEARTBEATS) {
            let (min_interval, idle) = (
                min_interval as f64,
                write_interval * exp_neg(min_interval as f64 / write_interval),
            );
            let coalesce_delay = min_interval * min_interval / (2.0 * (min_interval + idle));
            return VisibilityModel {
                write_interval,
                min_interval,
                idle,
                coalesce_delay,
            };
        }
        let (beat, joining) = (beat as f64, f64::from(joining(Duration::from_micros(span))));
        // The chance of a write between two heartbeats.
        let busy = 1.0 - exp_neg(beat / write_interval);
        VisibilityModel {
            write_interval,
            min_interval: (joining + 1.0) * beat,
            idle: beat * (1.0 - busy) / busy,
            coalesce_delay: beat * busy * joining * (joining + 1.0) / 2.0 / (1.0 + joining * busy),
        }
    }

    /// Returns the mean wait of a read at a node whose round trip to the leader is `way`. If the node's read lease
    /// advanced to a still invisible write less than `u` ago, the read waits longer than `way − u`.
    fn mean_read_wait(self, way: f64) -> f64 {
        let (cycle, within) = (self.min_interval + self.idle, way.min(self.min_interval));
        let quiet = self.idle / cycle * self.write_interval * (1.0 - exp_neg((way - within) / self.write_interval));
        within * within / (2.0 * cycle) + way - within - quiet
    }
}

/// Returns the latency of a write whose node is a witness. The write travels to the leader and on to a quorum, whose
/// votes go directly back to the node. The node must also have received the proposal.
fn witnessed_write_latency(configuration: &Configuration, out: &[u64], back: &[u64], way: u64) -> Option<u64> {
    let votes: Vec<u64> = out.iter().zip(back).map(|(out, back)| out + back).collect();
    Some((way + quorum_cost(configuration, Phase::Two, &votes)?.max(way)) / 2)
}

fn micros(span: Duration) -> u64 {
    u64::try_from(span.as_micros()).unwrap_or(u64::MAX)
}

/// `e^−x` for `x ≥ 0`, which `core` lacks.
fn exp_neg(x: f64) -> f64 {
    if x > 1.0 {
        let half = exp_neg(x / 2.0);
        return half * half;
    }
    (1..20).rev().fold(1.0, |rest, term| 1.0 - rest * x / f64::from(term))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Epoch, Incarnation, NodeId, Proposal, Role};

    const MS: u64 = 1000;

    fn waits(writes_per_second: f64, write_within: u64, way: u64) -> MeanLatency {
        let everywhere = LocalReadModel::new(
            writes_per_second,
            Duration::from_millis(write_within),
            DEFAULT_MAX_ROUND_TRIP,
        );
        everywhere.latency(way * MS, 70 * MS, [0, 70 * MS, 152 * MS, 900 * MS].into_iter())
    }

    /// Simulates an hour in steps of 1 ms. Returns the mean wait of reads and the mean coalescing delay of writes, in
    /// ms.
    fn counted(writes_per_second: u64, rest: u64, way: u64) -> (f64, f64) {
        // Each group of writes that become visible together, with the heartbeat that follows each write.
        let (mut random, mut groups) = (1_u64, Vec::<(u64, Vec<u64>)>::new());
        let end = 3_600_000_u64;
        for now in 1..=end {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            if (random >> 33) % 1000 >= writes_per_second {
                continue;
            }
            let beat = now.next_multiple_of(50);
            match groups.last_mut() {
                Some((shown, beats)) if beat <= *shown || (rest <= 100 && beat <= beats[0] + 100) => {
                    *shown = beat.max(*shown);
                    beats.push(beat);
                }
                Some(&mut (shown, _)) if rest > 100 => groups.push((beat.max(shown + rest), alloc::vec![beat])),
                _ => groups.push((beat, alloc::vec![beat])),
            }
        }
        let doubt = |pair: &[(u64, Vec<u64>)]| (0..way.min(pair[1].0 - pair[0].0)).map(|age| way - age).sum::<u64>();
        let held = groups
            .iter()
            .flat_map(|(shown, beats)| beats.iter().map(move |beat| shown - beat));
        let reads: u64 = groups.windows(2).map(doubt).sum();
        (
            reads as f64 / end as f64,
            held.clone().sum::<u64>() as f64 / held.count() as f64,
        )
    }

    #[test]
    fn the_formulas_agree_with_counting() {
        let joined = [(1, 0, 152), (3, 0, 70), (15, 0, 152), (60, 0, 152), (3, 300, 152)];
        for (rate, write_within, way) in joined.into_iter().chain([(3, 371, 152), (3, 1021, 152)]) {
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
        // Writes become visible every third heartbeat.
        assert_eq!(waits(1e9, 0, 152).read / MS, 152 - 150 / 2);
    }

    #[test]
    fn each_region_gets_the_latency_of_both_read_modes() {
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
            let everywhere = LocalReadModel::new(0.0, Duration::ZERO, DEFAULT_MAX_ROUND_TRIP);
            let eu = everywhere
                .compare_read_modes(&configuration, &members[0], trips, leases)
                .remove(1);
            [eu.at_leader, eu.everywhere].map(|waits| waits.map(|waits| (waits.write / MS, waits.read / MS)))
        };
        trips.record(&members[0], &members[1], 70 * MS);
        assert_eq!(told(&trips, false), [None, None]);
        trips.record(&members[0], &members[2], 152 * MS);
        trips.record(&members[1], &members[2], 204 * MS);
        assert_eq!(told(&trips, false), [Some((70, 70)), Some((266, 0))]);
        assert_eq!(told(&trips, true), [Some((140, 70)), Some((266, 0))]);
    }
}
