//! The writes that wait for an explanation. Only so many are admitted that explaining them costs little.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use paxos::{ClusterId, Time};
use quorum::NodeId;

use crate::client_connection::ClientName;
use crate::trace_parent::TraceParent;

/// The shortest time between two waiting slow writes of a log. It spreads them over the duration of a fault.
const SLOW_INTERVAL: Duration = Duration::from_millis(250);
/// The number of sampled writes that are explained in a second. Clients control these, so they have their own limit.
const MAX_SAMPLED: u32 = 20;
const SAMPLED_PERIOD: Duration = Duration::from_secs(1);
/// The number of logs with waiting writes, and the number of these writes. Each log needs its own calls.
const MAX_LOGS: usize = 3;
pub(super) const MAX_WRITES: usize = 64;

/// A finished write.
pub(super) struct FinishedWrite {
    pub(super) log: ClusterId,
    pub(super) method: &'static str,
    pub(super) bytes: u64,
    /// The command's sequence number, or 0 if it was never submitted.
    pub(super) sequence: u64,
    pub(super) begun: Time,
    pub(super) admitted: Time,
    pub(super) ended: Time,
    pub(super) started_unix_us: u64,
    pub(super) leader: Option<NodeId>,
    pub(super) has_quorum: bool,
    pub(super) purposes: Purposes,
    pub(super) client: Option<SocketAddr>,
    pub(super) client_name: Option<ClientName>,
    pub(super) parent: Option<TraceParent>,
}

/// Why a write is explained.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) struct Purposes {
    /// It has exceeded its expectation or `log.slow_request`.
    pub(super) is_slow: bool,
    pub(super) is_sampled: bool,
}

/// The waiting writes, oldest first.
#[derive(Default)]
pub(super) struct WriteQueue {
    writes: Vec<FinishedWrite>,
    /// The logs of the waiting writes, and when each may add a slow one.
    logs: BTreeMap<ClusterId, Time>,
    period_end: Time,
    sampled: u32,
}

impl WriteQueue {
    /// Returns those purposes for which a write may be explained, and counts them. Returns `None` if there are none.
    pub(super) fn admit(&mut self, now: Time, log: ClusterId, wanted: Purposes) -> Option<Purposes> {
        if now >= self.period_end {
            (self.period_end, self.sampled) = (now + SAMPLED_PERIOD, 0);
        }

        // Sampled writes leave room for a slow one of another log.
        let has_room =
            |logs| self.writes.len() < MAX_WRITES && (self.logs.len() < logs || self.logs.contains_key(&log));
        let is_slow =
            wanted.is_slow && self.logs.get(&log).is_none_or(|next_slow| now >= *next_slow) && has_room(MAX_LOGS);
        let is_sampled = wanted.is_sampled && (is_slow || self.sampled < MAX_SAMPLED && has_room(MAX_LOGS - 1));
        if !is_slow && !is_sampled {
            return None;
        }

        let next_slow = self.logs.entry(log).or_default();
        if is_slow {
            *next_slow = now + SLOW_INTERVAL;
        }
        self.sampled += u32::from(is_sampled);
        Some(Purposes { is_slow, is_sampled })
    }

    pub(super) fn push(&mut self, write: FinishedWrite) {
        self.writes.push(write);
    }

    pub(super) fn take(&mut self) -> Vec<FinishedWrite> {
        self.logs.clear();
        std::mem::take(&mut self.writes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sampled_writes_are_limited_and_do_not_displace_slow_ones() {
        let purposes = |is_slow, is_sampled| Purposes { is_slow, is_sampled };
        let (mut queue, mut counts) = (WriteQueue::default(), (0, 0));
        for millis in 0..1000 {
            let now = Time(millis * 1_000_000);
            let sampled = queue.admit(now, ClusterId(millis % 5), purposes(false, true));
            let slow = queue.admit(now, ClusterId(9), purposes(true, false));
            counts = (
                counts.0 + u32::from(sampled.is_some()),
                counts.1 + u32::from(slow.is_some()),
            );
        }
        assert_eq!((counts, queue.logs.len()), ((MAX_SAMPLED, 4), 2));
    }

    #[test]
    fn the_slow_writes_of_one_log_do_not_displace_those_of_another() {
        let (mut queue, is_slow, is_sampled) = (WriteQueue::default(), true, false);
        let admitted =
            [1, 1, 2, 3, 4].map(|log| queue.admit(Time(1), ClusterId(log), Purposes { is_slow, is_sampled }));
        assert_eq!(
            admitted.map(|purposes| purposes.is_some()),
            [true, false, true, true, false]
        );
    }
}
