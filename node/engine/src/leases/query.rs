//! The encoding of lease queries to the leader: a tag letter, followed by little-endian 64-bit numbers.
//!
//! Nodes of different builds exchange these queries, so a tag never changes its meaning, and an unknown query gets no
//! response. The tag `m` is used for vote checks (`requests::readiness`), `b` for continuous backup, and `u` for users.

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use paxos::{RenewalResult, TimeToLive};

/// A lease query to the leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum LeaseQuery {
    /// Renews these leases. The response is a list of [`RenewalResult`]s in the same order.
    Renew(Vec<i64>),
    /// Requests the remaining time of a lease. The response is a [`TimeToLive`].
    TimeToLive(i64),
}

const RENEW: u8 = b'k';
const LEFT: u8 = b't';

/// Sentinel values in place of a TTL, which is never negative.
const UNKNOWN: i64 = -1;
const LATER: i64 = -2;

impl LeaseQuery {
    pub(super) fn encode(&self) -> Bytes {
        match self {
            LeaseQuery::Renew(leases) => numbers(RENEW, leases),
            LeaseQuery::TimeToLive(lease) => numbers(LEFT, &[*lease]),
        }
    }

    pub(super) fn decode(bytes: &Bytes) -> Option<LeaseQuery> {
        let (letter, numbers) = parse(bytes)?;
        match (letter, &numbers[..]) {
            (RENEW, _) => Some(LeaseQuery::Renew(numbers)),
            (LEFT, [lease]) => Some(LeaseQuery::TimeToLive(*lease)),
            _ => None,
        }
    }
}

pub(super) fn encode_renewals(renewals: impl Iterator<Item = RenewalResult>) -> Bytes {
    let times = renewals.map(|renewal| match renewal {
        RenewalResult::Renewed { ttl } => seconds(ttl),
        RenewalResult::Unknown => UNKNOWN,
        RenewalResult::Later => LATER,
    });
    numbers(RENEW, &times.collect::<Vec<_>>())
}

pub(super) fn decode_renewals(bytes: &Bytes) -> Option<Vec<RenewalResult>> {
    let (letter, times) = parse(bytes)?;
    let renewal = |time| match time {
        UNKNOWN => RenewalResult::Unknown,
        LATER => RenewalResult::Later,
        ttl => RenewalResult::Renewed { ttl: duration(ttl) },
    };
    (letter == RENEW).then(|| times.into_iter().map(renewal).collect())
}

pub(super) fn encode_left(left: TimeToLive) -> Bytes {
    match left {
        TimeToLive::Left { ttl, left } => numbers(LEFT, &[seconds(ttl), seconds(left)]),
        TimeToLive::Unknown => numbers(LEFT, &[UNKNOWN]),
        TimeToLive::Later => numbers(LEFT, &[LATER]),
    }
}

pub(super) fn decode_left(bytes: &Bytes) -> Option<TimeToLive> {
    let (letter, numbers) = parse(bytes)?;
    match (letter, &numbers[..]) {
        (LEFT, [ttl, left]) => Some(TimeToLive::Left {
            ttl: duration(*ttl),
            left: duration(*left),
        }),
        (LEFT, [UNKNOWN]) => Some(TimeToLive::Unknown),
        (LEFT, [LATER]) => Some(TimeToLive::Later),
        _ => None,
    }
}

/// Times are sent in whole seconds.
pub(super) fn seconds(duration: Duration) -> i64 {
    i64::try_from(duration.as_secs()).unwrap_or(i64::MAX)
}

pub(super) fn duration(seconds: i64) -> Duration {
    Duration::from_secs(u64::try_from(seconds).unwrap_or(0))
}

fn numbers(letter: u8, numbers: &[i64]) -> Bytes {
    let mut bytes = BytesMut::with_capacity(1 + 8 * numbers.len());
    bytes.put_u8(letter);
    numbers.iter().for_each(|number| bytes.put_i64_le(*number));
    bytes.freeze()
}

fn parse(bytes: &Bytes) -> Option<(u8, Vec<i64>)> {
    let (letter, mut rest) = bytes.split_first()?;
    let whole = rest.len().is_multiple_of(8);
    whole.then(|| (*letter, (0..rest.len() / 8).map(|_| rest.get_i64_le()).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_and_responses_round_trip() {
        for question in [
            LeaseQuery::Renew(vec![1, -5, i64::MAX]),
            LeaseQuery::Renew(vec![]),
            LeaseQuery::TimeToLive(i64::MIN),
        ] {
            assert_eq!(LeaseQuery::decode(&question.encode()), Some(question));
        }
        let renewals = vec![
            RenewalResult::Renewed { ttl: duration(9) },
            RenewalResult::Unknown,
            RenewalResult::Later,
        ];
        assert_eq!(
            decode_renewals(&encode_renewals(renewals.iter().copied())),
            Some(renewals)
        );
        for left in [
            TimeToLive::Left {
                ttl: duration(9),
                left: duration(0),
            },
            TimeToLive::Unknown,
            TimeToLive::Later,
        ] {
            assert_eq!(decode_left(&encode_left(left)), Some(left));
        }
        for rubbish in ["", "k1234567", "t", "x12345678"] {
            assert_eq!(LeaseQuery::decode(&rubbish.into()), None, "{rubbish}");
        }
    }
}
