//! The data structures of read leases: the valid leases, the prefix that the leader grants, and the round trip to a
//! reader (rules D10, D14, D15).
//!
//! `local_reads` decides when read leases are granted, and what waits for them.

use alloc::vec::Vec;
use core::time::Duration;

use crate::ballot::Slot;
use crate::mutant::{Mutant, mutated};
use crate::time::Time;

/// The round-trip estimate rises by at most the elapsed time divided by this.
const ROUND_TRIP_RISE_DIVISOR: u32 = 16;

/// A guarantee that no slot above `prefix` is applied anywhere before local time `until`.
#[derive(Copy, Clone, Hash, Debug)]
pub(crate) struct ReadLease {
    pub(crate) until: Time,
    pub(crate) prefix: Slot,
}

impl ReadLease {
    fn implies(self, other: ReadLease) -> bool {
        self.prefix <= other.prefix && self.until >= other.until
    }
}

/// The read leases that a node has granted or holds. There is at most one for each heartbeat within a lease's duration.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct ReadLeases {
    /// The leases, sorted by prefix. A lease that another one implies is dropped, so they are also sorted by expiry.
    valid: Vec<ReadLease>,
}

impl ReadLeases {
    pub(crate) fn add(&mut self, lease: ReadLease, now: Time) {
        self.valid.retain(|known| known.until > now);
        if lease.until <= now || self.valid.iter().any(|known| known.implies(lease)) {
            return;
        }

        self.valid.retain(|known| !lease.implies(*known));
        let place = self.valid.partition_point(|known| known.prefix < lease.prefix);
        if let Some(next) = self.valid.get(place) {
            assert!(
                lease.until < next.until,
                "{lease:?} precedes {next:?}, but does not expire first"
            );
        }
        self.valid.insert(place, lease);
    }

    /// Returns the lease with the lowest slot among those valid at `at`.
    pub(crate) fn first(&self, at: Time) -> Option<ReadLease> {
        self.valid.iter().copied().find(|lease| lease.until > at)
    }

    /// Returns the time until the last lease expires.
    pub(crate) fn remaining(&self, now: Time) -> Option<Duration> {
        let last = self.valid.last().filter(|last| last.until > now);
        last.map(|last| last.until.since(now))
    }
}

/// D15: how the leader makes several writes visible together, so that readers wait only once for them.
#[derive(Copy, Clone, Debug)]
pub(crate) enum CoalesceMode {
    /// Keep granting the same prefix for this long, regardless of new proposals.
    Hold(Duration),
    /// Grant new prefixes immediately. If a second write follows the first within this time, both become visible
    /// together.
    Join(Duration),
}

/// D15: the prefix for which the leader grants read leases.
#[derive(Copy, Clone, Hash, Debug, Default)]
pub(crate) struct LeasePrefix {
    /// The current prefix, and since when it has been granted.
    current: Option<(Slot, Time)>,
    /// The prefix that was granted before the writes now being coalesced, and the time at which a higher prefix was
    /// first granted.
    previous: Option<(Slot, Time)>,
}

impl LeasePrefix {
    /// Returns the prefix for the next read lease. While writes are being coalesced, it also returns a lower prefix,
    /// whose lease the caller must extend until the last granted lease expires. Slots up to `visible` may already be
    /// applied.
    pub(crate) fn next(
        &mut self,
        visible: Slot,
        proposed: Slot,
        coalesce: CoalesceMode,
        now: Time,
    ) -> (Slot, Option<Slot>) {
        let holds = |(slot, since): (Slot, Time), span| {
            now < since + span && (slot >= visible || mutated(Mutant::LevelOutlived))
        };
        match (self.current, self.previous, coalesce) {
            (Some((slot, _)), ..) if slot == proposed => (slot, None),
            (Some(current), _, CoalesceMode::Hold(span)) if holds(current, span) => (current.0, None),
            (_, Some(previous), CoalesceMode::Join(span)) if holds(previous, span) => {
                self.current = Some((proposed, now));
                (proposed, Some(previous.0))
            }
            _ => {
                self.previous = self.current.replace((proposed, now)).map(|(slot, _)| (slot, now));
                (proposed, None)
            }
        }
    }
}

/// The estimated heartbeat round trip to a member. Every write waits for the longest round trip of any member, so late
/// responses must raise the estimate only slowly.
#[derive(Copy, Clone, Hash, Debug)]
pub(crate) struct RoundTripEstimate {
    pub(crate) round_trip: Duration,
    /// When the newest answer arrived.
    pub(crate) arrived: Time,
}

impl RoundTripEstimate {
    /// Updates the estimate with the response to a heartbeat that was sent at `sent`. Heartbeats are `interval` apart.
    pub(crate) fn after(
        before: Option<RoundTripEstimate>,
        sent: Time,
        arrived: Time,
        interval: Duration,
    ) -> RoundTripEstimate {
        let limit = |before: RoundTripEstimate| {
            before.round_trip + arrived.since(before.arrived).min(interval) / ROUND_TRIP_RISE_DIVISOR
        };
        RoundTripEstimate {
            round_trip: arrived.since(sent).min(before.map_or(Duration::MAX, limit)),
            arrived,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEARTBEAT: Duration = Duration::from_millis(50);

    fn at(millis: u64) -> Time {
        Time(millis * 1_000_000)
    }

    #[test]
    fn the_first_lease_is_the_lowest_valid_one_in_any_arrival_order() {
        let all = [(30, 7), (10, 5), (20, 9), (40, 7), (25, 5), (50, 12), (45, 12), (35, 3)];
        for turn in 0..all.len() {
            let mut leases = ReadLeases::default();
            let came: Vec<(u64, u64)> = all.iter().copied().cycle().skip(turn).take(6).collect();
            for (until, prefix) in came.iter().map(|(until, prefix)| (at(*until), Slot(*prefix))) {
                leases.add(ReadLease { until, prefix }, at(0));
            }
            for now in 0..60 {
                let lowest = came
                    .iter()
                    .filter(|(until, _)| *until > now)
                    .map(|(_, slot)| *slot)
                    .min();
                assert_eq!(
                    leases.first(at(now)).map(|lease| lease.prefix.0),
                    lowest,
                    "{came:?} at {now}"
                );
            }
        }
    }

    #[test]
    fn the_estimate_ignores_a_frozen_member_and_follows_a_longer_path() {
        let mut distance = RoundTripEstimate::after(None, at(0), at(100), HEARTBEAT);
        for sent in (50..4_800).step_by(50) {
            distance = RoundTripEstimate::after(Some(distance), at(sent), at(5_000), HEARTBEAT);
            assert!(distance.round_trip < Duration::from_millis(104), "{distance:?}");
        }
        for sent in (5_000..7_000).step_by(50) {
            distance = RoundTripEstimate::after(Some(distance), at(sent), at(sent + 200), HEARTBEAT);
        }
        assert_eq!(distance.round_trip, Duration::from_millis(200));
    }
}
