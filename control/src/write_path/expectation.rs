//! The latency that the round trips and the quorum system predict. Times are in microseconds.

use quorum::{Configuration, NodeId, NodeSet, Phase, QuorumSystem};

use super::round_trips::UsualRoundTrips;

/// The excess that no write is slow within. It covers syncs, batching and scheduling, which the prediction omits.
pub(super) const MIN_EXCESS: u64 = 25_000;

/// Returns the duration above which a write is slow.
#[must_use]
pub(super) fn slow_limit(expected: u64) -> u64 {
    expected.saturating_add((expected / 3).max(MIN_EXCESS))
}

/// The fastest way to commit a write.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Expectation {
    /// The time that its messages take.
    pub latency: u64,
    /// The voters whose votes arrive first.
    pub quorum: NodeSet,
    /// The node that counts these votes: the leader, or the request's node as a witness (C5).
    pub collector: NodeId,
}

impl Expectation {
    /// Returns the expectation for a request at `origin`, or `None` if the links of no quorum have been measured.
    #[must_use]
    pub fn of(
        configuration: &Configuration,
        round_trips: &UsualRoundTrips,
        origin: NodeId,
        leader: NodeId,
        is_witness: bool,
    ) -> Option<Expectation> {
        let forwarding = round_trips.one_way(origin, leader)?;
        let through = |collector| {
            let cost = |voter| round_trips.vote(leader, voter, collector).unwrap_or(u64::MAX);
            let costs = Vec::from_iter(configuration.members().iter().map(|member| cost(member.node)));
            let quorum = configuration.pick(Phase::Two, &costs)?;
            let last_vote = quorum.iter().map(|index| costs[usize::from(index)]).max()?;

            // A witness needs the proposal too, and any other node needs the leader's `Commit`.
            let latency = if collector == origin {
                forwarding + last_vote.max(forwarding)
            } else {
                forwarding + last_vote + forwarding
            };
            Some(Expectation {
                latency,
                quorum,
                collector,
            })
        };

        let witnessed = if is_witness { through(origin) } else { None };
        let options = witnessed.into_iter().chain(through(leader));
        options.min_by_key(|option| option.latency)
    }
}
