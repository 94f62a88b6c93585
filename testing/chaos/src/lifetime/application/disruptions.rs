//! Decides which losses of the application are excused. Only the drill's own actions count, never the text of an error.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Instant;

/// What the drill has done to the nodes since the checks last passed, and the state of the application's keyspace then.
#[derive(Debug, Default)]
pub(in crate::lifetime) struct Disruptions {
    replicas: BTreeSet<u64>,
    voters: BTreeSet<u64>,
    /// How many voters may fail, by the cluster's verdict.
    tolerance: usize,
    /// The nodes that were stopped or filled, and have not been seen to vote since.
    failed: BTreeSet<u64>,
    /// For each kill, the time from just before the signal until the exit.
    kills: Vec<RangeInclusive<Instant>>,
    /// When the drill first took service away, and how. The outage lasts until the checks pass.
    outage: Option<(Instant, String)>,
}

impl Disruptions {
    pub(super) fn new(replicas: &[u64], voters: BTreeSet<u64>, tolerance: usize) -> Disruptions {
        Disruptions {
            replicas: replicas.iter().copied().collect(),
            voters,
            tolerance,
            ..Disruptions::default()
        }
    }

    /// Records that a node got SIGKILL.
    pub(in crate::lifetime) fn on_kill(&mut self, node: u64, span: RangeInclusive<Instant>) {
        self.on_failure(node, *span.start());
        self.kills.push(span);
    }

    /// Records that a node stops, or that its disk fills up.
    pub(in crate::lifetime) fn on_failure(&mut self, node: u64, now: Instant) {
        self.failed.insert(node);

        let failed = Vec::from_iter(self.failed.intersection(&self.voters));
        if failed.len() > self.tolerance {
            let cause = format!("the voters {failed:?} fail, and only {} may", self.tolerance);
            self.begin_outage(now, cause);
        }
        self.check_endpoints(now);
    }

    /// Records that these nodes vote again.
    pub(in crate::lifetime) fn on_votes(&mut self, nodes: &[u64]) {
        self.failed.retain(|node| !nodes.contains(node));
    }

    /// Records that the removal of a node begins. The cluster must reject it unless the others can do without the node.
    pub(in crate::lifetime) fn on_removal(&mut self, node: u64, now: Instant) {
        self.replicas.remove(&node);
        self.voters.remove(&node);

        self.check_endpoints(now);
    }

    /// Returns the cause of the outage, if there is one.
    pub(super) fn outage(&self) -> Option<&str> {
        self.outage.as_ref().map(|(_, cause)| cause.as_str())
    }

    /// Returns whether a request that was in flight during this time may fail.
    pub(super) fn excuses(&self, request: &RangeInclusive<Instant>) -> bool {
        let overlaps = |kill: &RangeInclusive<Instant>| request.start() <= kill.end() && kill.start() <= request.end();
        self.kills.iter().any(overlaps) || self.outage.as_ref().is_some_and(|(start, _)| start <= request.end())
    }

    /// Returns the acknowledged writes that a watch has missed. An outage may end the watch, but excuses no gap.
    pub(super) fn find_lost_events(&self, written: &BTreeSet<u64>, watched: &BTreeSet<u64>) -> Vec<u64> {
        let is_due = |version: &u64| self.outage.is_none() || watched.last().is_some_and(|last| version < last);
        written.difference(watched).copied().filter(is_due).collect()
    }

    fn check_endpoints(&mut self, now: Instant) {
        if self.replicas.is_subset(&self.failed) {
            self.begin_outage(now, "no endpoint with a replica is left".to_owned());
        }
    }

    fn begin_outage(&mut self, now: Instant, cause: String) {
        self.outage.get_or_insert((now, cause));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;
    use std::time::Duration;

    use super::*;

    fn at(seconds: u64) -> Instant {
        static START: LazyLock<Instant> = LazyLock::new(Instant::now);
        *START + Duration::from_secs(seconds)
    }

    /// Three voters and the learner 4.
    fn majority() -> Disruptions {
        Disruptions::new(&[1, 2, 3, 4], [1, 2, 3].into(), 1)
    }

    #[test]
    fn a_tolerated_kill_excuses_only_requests_in_flight() {
        let mut disruptions = majority();
        disruptions.on_kill(1, at(10)..=at(11));

        let excused = [(8, 9), (9, 10), (9, 20), (11, 12), (12, 13)]
            .map(|(start, end)| disruptions.excuses(&(at(start)..=at(end))));
        assert_eq!(excused, [false, true, true, true, false]);
    }

    #[test]
    fn an_outage_begins_when_more_voters_fail_together_than_are_tolerated() {
        let mut disruptions = majority();
        disruptions.on_failure(1, at(1));
        disruptions.on_votes(&[1]);
        disruptions.on_failure(2, at(2));
        disruptions.on_failure(4, at(3));
        assert!(!disruptions.excuses(&(at(0)..=at(9))));

        disruptions.on_failure(3, at(10));
        disruptions.on_failure(1, at(20));
        assert!(!disruptions.excuses(&(at(8)..=at(9))));
        assert!(disruptions.excuses(&(at(9)..=at(10))));
        assert!(disruptions.excuses(&(at(30)..=at(31))));
    }

    #[test]
    fn a_removal_is_an_outage_only_if_it_leaves_no_endpoint() {
        let mut disruptions = majority();
        disruptions.on_failure(1, at(1));
        disruptions.on_removal(2, at(2));
        disruptions.on_failure(2, at(3));
        assert_eq!(disruptions.outage(), None);

        let mut single = Disruptions::new(&[1], [1].into(), 0);
        single.on_removal(1, at(1));
        assert!(single.outage().is_some());
    }

    #[test]
    fn an_outage_excuses_the_end_of_a_watch_but_no_gap() {
        let written = BTreeSet::from([5, 6, 7, 8]);
        let watched = BTreeSet::from([4, 5, 7]);
        let mut disruptions = majority();
        disruptions.on_kill(1, at(1)..=at(1));
        assert_eq!(disruptions.find_lost_events(&written, &watched), [6, 8]);

        disruptions.on_failure(2, at(2));
        assert_eq!(disruptions.find_lost_events(&written, &watched), [6]);
    }
}
