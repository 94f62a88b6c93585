//! Divides the time of a sequence of messages among them. Times are in microseconds.
//!
//! Only the sum is measured, because the sender and the receiver of a message have different clocks. Each message gets
//! its usual time first. The excess goes to the messages for which there is evidence of a delay.

use quorum::NodeId;

use super::attribution::{Attribution, scale};
use super::cause::Cause;
use super::evidence::{Evidence, LinkSample};

/// How far from the request a link's round trip may have been measured.
const DELAY_WINDOW: u64 = 1_500_000;
/// How far from the request a link's losses count. A quiet link needs this long to lose a few packets.
const LOSS_WINDOW: u64 = 5_000_000;
/// A link has packet loss if it has lost at least this many packets, and this many of a thousand.
const MIN_LOST_PACKETS: u64 = 2;
const MIN_LOSS_PER_MILLE: u64 = 5;

/// A message between two nodes.
#[derive(Copy, Clone, Debug)]
pub(super) struct Leg {
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    /// When it arrived, on the receiver's clock.
    pub(super) received: u64,
}

/// The estimated time of a [`Leg`].
#[derive(Clone, Debug, Default)]
pub(super) struct LegTime {
    pub(super) duration: u64,
    /// The part of `duration` that exceeds the usual time.
    pub(super) excess: Attribution,
}

/// The state of a division.
struct Division {
    times: Vec<LegTime>,
    left: u64,
}

impl Division {
    /// Gives each leg the time that it claims, or a proportional part if less is left. Usual time has no cause.
    fn grant(&mut self, claims: impl IntoIterator<Item = (u64, Option<Cause>)>) {
        let claims = Vec::from_iter(claims);
        let claimed = claims.iter().map(|(time, _)| u128::from(*time)).sum::<u128>();
        let claimed = u64::try_from(claimed).unwrap_or(u64::MAX);
        let granted = claimed.min(self.left);
        for (time, (claim, cause)) in self.times.iter_mut().zip(claims) {
            let part = scale(claim, granted, claimed).min(self.left);
            self.left -= part;
            time.duration += part;
            if let Some(cause) = cause {
                time.excess.add(cause, part);
            }
        }
    }
}

impl Evidence<'_> {
    /// Divides `total` among `legs`, of which the first carries the write's data.
    pub(super) fn divide(&self, total: u64, legs: &[Leg]) -> Vec<LegTime> {
        let Some(first) = legs.first() else {
            return Vec::new();
        };
        let mut division = Division {
            times: vec![LegTime::default(); legs.len()],
            left: total,
        };
        division.grant(legs.iter().map(|leg| (self.usual(leg), None)));

        // A message for a paused process is received when the pause ends.
        division.grant(legs.iter().map(|leg| {
            let paused = self.paused(leg.to, leg.received, total);
            (
                paused,
                Some(Cause::Paused {
                    node: self.name(leg.to),
                }),
            )
        }));

        let load = self.load(first.from);
        division.grant([(load.time, Some(load.cause.clone()))]);

        division.grant(legs.iter().map(|leg| {
            let between = self.ends(leg.from, leg.to);
            let uses = legs
                .iter()
                .filter(|other| self.ends(other.from, other.to) == between)
                .count() as u64;
            (self.added_delay(leg) / uses, Some(Cause::LinkDelay { between }))
        }));

        division.grant(legs.iter().map(|leg| {
            let (sender, receiver) = (self.cpu_wait(leg.from), self.cpu_wait(leg.to));
            let node = self.name(if sender > receiver { leg.from } else { leg.to });
            (sender.saturating_add(receiver), Some(Cause::Queueing { node }))
        }));

        let left = division.left;
        let losses = (0..)
            .zip(legs)
            .filter_map(|(at, leg)| Some((self.packet_loss(leg.from, leg.to)?, at)));
        if load.is_large_batch {
            division.grant([(left, Some(load.cause))]);
        } else if let Some(((_, cause), worst)) = losses.max() {
            let others = std::iter::repeat_n((0, None), worst);
            division.grant(others.chain([(left, Some(cause))]));
        } else {
            division.grant(legs.iter().map(|_| (left / legs.len() as u64, Some(Cause::Unknown))));
        }

        // What rounding has left.
        division.times[0].duration += division.left;
        division.times
    }

    pub(super) fn usual(&self, leg: &Leg) -> u64 {
        self.round_trips.one_way(leg.from, leg.to).unwrap_or(0)
    }

    fn ends(&self, from: NodeId, to: NodeId) -> [String; 2] {
        let mut ends = [self.name(from), self.name(to)];
        ends.sort();
        ends
    }

    /// Returns the samples that `node` has taken of its link to `peer` within `window` of the request.
    fn samples(&self, node: NodeId, peer: NodeId, window: u64) -> impl Iterator<Item = &LinkSample> {
        let end = self.approximate_end(node).unwrap_or(0);
        let period = end.saturating_sub(self.took().saturating_add(window))..=end.saturating_add(window);
        let all = self
            .reports
            .get(&node)
            .into_iter()
            .flat_map(|report| &report.node.links);
        all.filter(move |sample| sample.peer == peer && period.contains(&sample.at))
    }

    /// Returns by how much the link's round trip exceeds the usual one. A delay in either direction shows at both ends,
    /// so the smaller of their measurements counts. Busy CPUs lengthen the measurements too.
    fn added_delay(&self, leg: &Leg) -> u64 {
        let measured = |(node, peer)| {
            self.samples(node, peer, DELAY_WINDOW)
                .map(|sample| sample.round_trip)
                .max()
        };
        let both = [(leg.from, leg.to), (leg.to, leg.from)];
        let round_trip = both.into_iter().filter_map(measured).min();
        let cpu_wait = self.cpu_wait(leg.from).saturating_add(self.cpu_wait(leg.to));
        match (round_trip, self.round_trips.one_way(leg.from, leg.to)) {
            (Some(round_trip), Some(usual)) => round_trip.saturating_sub(2 * usual).saturating_sub(cpu_wait),
            _ => 0,
        }
    }

    /// Returns how many of a thousand packets a link has lost, and the cause for that, if the loss is significant.
    pub(super) fn packet_loss(&self, from: NodeId, to: NodeId) -> Option<(u64, Cause)> {
        let (mut sent, mut lost) = (0_u64, 0_u64);
        for sample in self
            .samples(from, to, LOSS_WINDOW)
            .chain(self.samples(to, from, LOSS_WINDOW))
        {
            sent = sent.saturating_add(sample.sent_packets);
            lost = lost.saturating_add(sample.lost_packets);
        }

        let (per_mille, between) = (scale(lost.min(sent), 1000, sent), self.ends(from, to));
        let is_significant = lost >= MIN_LOST_PACKETS && per_mille >= MIN_LOSS_PER_MILLE;
        is_significant.then_some((per_mille, Cause::PacketLoss { between }))
    }
}
