//! Selects the path to a peer. All functions are pure.

use std::time::{Duration, Instant};

use quorum::NodeId;

use super::links::LinkReport;

/// A working detour is left for a shorter one only if that saves a tenth of its round trip, and at least this much.
const MIN_SAVING: Duration = Duration::from_millis(5);
/// How long a path must work before it replaces a detour that works too.
const MIN_HOLD_DOWN: Duration = Duration::from_secs(2);
/// The maximum to which that time grows for a path that flaps.
const MAX_HOLD_DOWN: Duration = Duration::from_secs(16);
/// A path flaps if it fails within this time after it was resumed.
const FLAP_WINDOW: Duration = Duration::from_secs(30);

/// A member that can forward to the peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Candidate {
    pub(crate) forwarder: NodeId,
    /// The sum of the round trips of both hops.
    pub(crate) round_trip: Duration,
    /// The number of logs whose placement excludes the forwarder.
    pub(crate) blocked_logs: usize,
    /// How often the detour has failed recently, although both hops were reported as working.
    pub(crate) failures: u32,
}

/// Returns the round trip of a detour to `peer`, or `None` if either hop is unusable. Each of the first two arguments
/// is a node with its report.
pub(crate) fn predict_round_trip(
    (me, own): (NodeId, &LinkReport),
    (forwarder, theirs): (NodeId, &LinkReport),
    peer: NodeId,
) -> Option<Duration> {
    let hop = |report: &LinkReport, to| Some(report.links.get(&to).filter(|link| link.forwards)?.round_trip);
    hop(theirs, me)?;
    Some(hop(own, forwarder)? + hop(theirs, peer)?)
}

/// Returns the best detour: one that has not failed, then the one that may carry the most logs, then the shortest.
/// `current` is the forwarder in use.
pub(crate) fn choose(candidates: &[Candidate], current: Option<NodeId>) -> Option<Candidate> {
    candidates.iter().copied().min_by_key(|candidate| {
        let is_current = Some(candidate.forwarder) == current;
        let mut cost = candidate.round_trip;
        if is_current {
            cost = cost.saturating_sub(MIN_SAVING.max(cost / 10));
        }
        (
            candidate.failures,
            candidate.blocked_logs,
            cost,
            !is_current,
            candidate.forwarder,
        )
    })
}

/// How long a better path must work before it replaces a detour. The time doubles whenever that path flaps.
#[derive(Debug, Default)]
pub(crate) struct HoldDown {
    flaps: u32,
    resumed: Option<Instant>,
}

impl HoldDown {
    pub(crate) fn time(&self) -> Duration {
        MIN_HOLD_DOWN
            .saturating_mul(2_u32.saturating_pow(self.flaps))
            .min(MAX_HOLD_DOWN)
    }

    pub(crate) fn on_resume(&mut self, now: Instant) {
        self.resumed = Some(now);
    }

    pub(crate) fn on_failure(&mut self, now: Instant) {
        match self.resumed.take() {
            Some(resumed) if now < resumed + FLAP_WINDOW => self.flaps = self.flaps.saturating_add(1),
            Some(_) => self.flaps = 0,
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::detour::links::ReportedLink;
    use crate::{DetourMode, LinkState};

    /// Chooses among nodes 0, 1 and so on, each with its round trip in milliseconds, blocked logs and failures.
    fn chosen(rows: &[(u64, usize, u32)], current: Option<u64>) -> Option<u64> {
        let candidates = (0..)
            .zip(rows)
            .map(|(node, &(millis, blocked_logs, failures))| Candidate {
                forwarder: NodeId(node),
                round_trip: Duration::from_millis(millis),
                blocked_logs,
                failures,
            });
        choose(&Vec::from_iter(candidates), current.map(NodeId)).map(|best| best.forwarder.0)
    }

    #[test]
    fn the_shortest_detour_that_works_and_carries_the_most_logs_is_chosen() {
        assert_eq!(chosen(&[], Some(0)), None);
        assert_eq!(chosen(&[(300, 0, 0), (71, 0, 0), (72, 0, 0)], None), Some(1));
        assert_eq!(chosen(&[(70, 1, 0), (300, 0, 0)], Some(0)), Some(1));
        assert_eq!(chosen(&[(70, 0, 1), (300, 1, 0)], Some(0)), Some(1));
        assert_eq!(chosen(&[(70, 0, 2), (300, 0, 1)], None), Some(1));
    }

    #[test]
    fn a_small_saving_does_not_change_the_forwarder() {
        assert_eq!(chosen(&[(180, 0, 0), (200, 0, 0)], Some(1)), Some(1));
        assert_eq!(chosen(&[(179, 0, 0), (200, 0, 0)], Some(1)), Some(0));
        assert_eq!(chosen(&[(0, 0, 0), (4, 0, 0)], Some(1)), Some(1));
    }

    #[test]
    fn a_detour_needs_both_hops_and_the_way_back() {
        let predict = |[first, back, second]: [bool; 3]| {
            let link = |to, millis, forwards| {
                let link = ReportedLink {
                    state: LinkState::Direct,
                    age: Duration::ZERO,
                    round_trip: Duration::from_millis(millis),
                    forwards,
                };
                (NodeId(to), link)
            };
            let detours = DetourMode::On;
            let report = |links| LinkReport { detours, links };
            let own = report([link(3, 150, first)].into());
            let theirs = report([link(1, 151, back), link(2, 200, second)].into());
            predict_round_trip((NodeId(1), &own), (NodeId(3), &theirs), NodeId(2))
        };
        assert_eq!(predict([true; 3]), Some(Duration::from_millis(350)));
        for missing in 0..3 {
            assert_eq!(predict(std::array::from_fn(|hop| hop != missing)), None);
        }
    }

    #[test]
    fn the_hold_down_grows_only_while_the_path_flaps() {
        let (mut hold_down, now) = (HoldDown::default(), Instant::now());
        for (lasted, expected) in [(1, 4), (29, 8), (1, 16), (1, 16), (30, 2)] {
            hold_down.on_resume(now);
            hold_down.on_failure(now + Duration::from_secs(lasted));
            assert_eq!(hold_down.time().as_secs(), expected);
        }
    }
}
