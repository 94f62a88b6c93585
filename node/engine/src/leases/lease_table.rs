//! The table of all leases, with their deadlines while this node leads.

use std::sync::OnceLock;
use std::time::Duration;

use base::clock::Clock;
use base::timer::coalesced;
use bytes::Bytes;
use parking_lot::Mutex;
use paxos::{Ballot, Lessor, Slot};
use storage::machine::{Lease, LeaseEvent};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};

use super::expiry_clock::ExpiryClock;
use super::query::{LeaseQuery, duration, encode_left, encode_renewals};
use crate::metrics::LeaseMetrics;
use crate::requests::RequestHandle;

/// How often the leader checks for expired leases.
const EXPIRY_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// How often the leader checks for expired leases while no lease exists.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// In normal operation the lessor is called at shorter intervals than this, so a longer gap means that the process was
/// paused.
pub(super) const PAUSE_THRESHOLD: Duration = Duration::from_millis(1500);

/// The lessor, shared between threads. The applier reports changes from the log, the driver answers queries at the
/// leader, and [`expire`](super::expire) collects the expired leases.
pub struct LeaseTable {
    clock: Clock,
    drift_ppm: u32,
    lessor: Mutex<Lessor>,
    expiry_clock: Mutex<ExpiryClock>,
    metrics: LeaseMetrics,
    /// Provides the node's status, which shows whether the keyspace's migration was rolled back.
    node: OnceLock<RequestHandle>,
    /// Notified when the first lease is granted.
    first: Notify,
}

impl LeaseTable {
    /// Creates the table from the leases in the state. Clock rates may be off by up to `drift_ppm` parts per million.
    pub fn new(clock: Clock, drift_ppm: u32, leases: impl Iterator<Item = Lease>, metrics: LeaseMetrics) -> LeaseTable {
        let keeper = LeaseTable {
            clock,
            drift_ppm,
            lessor: Mutex::new(Lessor::new(drift_ppm, PAUSE_THRESHOLD)),
            expiry_clock: Mutex::new(ExpiryClock::new(clock.now())),
            metrics,
            node: OnceLock::new(),
            first: Notify::new(),
        };
        keeper.reset(leases);
        keeper
    }

    /// Sets the handle from which the node's status is read.
    pub fn set_status_source(&self, node: RequestHandle) {
        let _ = self.node.set(node);
    }

    /// Resets the table to the leases of a new state. This node is not the leader afterwards.
    pub fn reset(&self, leases: impl Iterator<Item = Lease>) {
        *self.expiry_clock.lock() = ExpiryClock::new(self.clock.now());
        let mut lessor = self.lessor.lock();
        *lessor = Lessor::new(self.drift_ppm, PAUSE_THRESHOLD);
        let now = self.clock.now();
        for Lease { id, ttl, born } in leases {
            lessor.granted(now, id, duration(ttl), born);
        }
        self.metrics.leases(lessor.len());
    }

    /// Applies the lease changes of newly applied slots. Must be called before the core learns that the slots are
    /// applied (K2).
    pub fn apply_changes(&self, news: &[LeaseEvent]) {
        if news.is_empty() {
            return;
        }
        let mut lessor = self.lessor.lock();
        let (now, before) = (self.clock.now(), lessor.len());
        for happened in news {
            match *happened {
                LeaseEvent::Granted(Lease { id, ttl, born }) => lessor.granted(now, id, duration(ttl), born),
                LeaseEvent::Ended(id) => lessor.ended(id),
                LeaseEvent::Term(ballot) => lessor.begin_term(now, ballot),
            }
        }
        self.metrics.leases(lessor.len());
        if before == 0 {
            self.first.notify_one();
        }
    }

    /// K7: records that an entry was passed to the applier.
    pub(crate) fn on_chosen(&self, slot: Slot) {
        self.expiry_clock.lock().on_chosen(self.clock.now(), slot);
    }

    /// K7: records that the keep-alives that waited for the entries up to `slot` are answered.
    pub(crate) fn on_applied(&self, slot: Slot) {
        self.expiry_clock.lock().on_applied(slot);
    }

    /// Waits until the next check for expired leases is due. The wait is longer while no lease exists.
    pub(super) async fn wait_for_next_check(&self) {
        if self.lessor.lock().is_empty() {
            tokio::select! {
                () = self.first.notified() => {}
                () = sleep_until(coalesced(Instant::now() + IDLE_CHECK_INTERVAL)) => {}
            }
        } else {
            sleep(EXPIRY_CHECK_INTERVAL).await;
        }
    }

    /// Answers a lease query, after the core has confirmed that this node is the leader. Returns `None` if the query is
    /// not about leases, or is a renewal after a migration rollback.
    pub fn answer(&self, question: &paxos::LeaderQuery) -> Option<Bytes> {
        // K7: the TTL starts now, because a client may send its next keep-alive only after this response.
        let (ballot, now) = (question.ballot, self.clock.now());
        match LeaseQuery::decode(&question.text)? {
            // After a rollback, etcd owns the lease again, and the requesting node may not know that yet.
            LeaseQuery::Renew(_) if self.node.get().is_some_and(|node| node.status().handed_back) => None,
            LeaseQuery::Renew(leases) => {
                let mut lessor = self.lessor.lock();
                Some(encode_renewals(leases.iter().map(|id| lessor.renew(ballot, now, *id))))
            }
            LeaseQuery::TimeToLive(id) => Some(encode_left(self.lessor.lock().time_to_live(ballot, now, id))),
        }
    }

    /// K6: returns the newest lease term that the applied log has reported.
    pub(crate) fn term(&self) -> paxos::Ballot {
        self.lessor.lock().term()
    }

    /// Returns the IDs of all leases, ordered by expiry.
    pub fn ids(&self) -> Vec<i64> {
        self.lessor.lock().ids().collect()
    }

    /// Returns whether this lease exists.
    pub fn contains(&self, id: i64) -> bool {
        self.lessor.lock().contains(id)
    }

    /// Sets the ballot in which this node is the leader, or `None` if it is not the leader. Returns the lease term that
    /// must be proposed, if any.
    pub(super) fn set_leader_ballot(&self, ballot: Option<Ballot>) -> Option<Ballot> {
        let mut lessor = self.lessor.lock();
        lessor.lead(self.clock.now(), ballot);
        lessor.pending_term()
    }

    pub(super) fn take_expired(&self, most: usize) -> Option<(Ballot, Vec<(i64, Slot)>)> {
        let time = self.expiry_clock.lock().read(self.clock.now());
        self.lessor.lock().take_expired(time, most)
    }

    pub(super) fn retry_expiry(&self, leases: &[(i64, Slot)]) {
        self.lessor.lock().retry_expiry(self.clock.now(), leases);
    }

    pub(super) fn count_expired(&self, leases: u64) {
        self.metrics.expired(leases);
    }
}

#[cfg(test)]
mod tests {
    use paxos::{LeaderQuery, MemberId, QueryOrigin};
    use prometheus::Registry;
    use quorum::{Incarnation, NodeId};
    use status::NodeStatus;

    use super::*;

    #[tokio::test]
    async fn a_lease_does_not_expire_while_its_keep_alives_may_wait_for_the_applier() {
        let table = LeaseTable::new(
            Clock::start(),
            0,
            std::iter::empty(),
            LeaseMetrics::new(&Registry::new()),
        );
        let (round, leader) = (1, NodeId(1));
        let ballot = Ballot { round, leader };
        table.set_leader_ballot(Some(ballot));
        table.on_chosen(Slot(2));
        sleep(Duration::from_millis(5)).await;
        let (id, ttl, born) = (7, 0, Slot(1));
        table.apply_changes(&[LeaseEvent::Term(ballot), LeaseEvent::Granted(Lease { id, ttl, born })]);
        assert_eq!(table.take_expired(1), None);
        table.on_applied(Slot(2));
        let expired = async {
            while table.take_expired(1).is_none() {
                sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), expired)
            .await
            .expect("the lease expires");
    }

    #[test]
    fn keep_alives_get_no_response_after_a_migration_rollback() {
        for handed_back in [false, true] {
            let clock = Clock::start();
            let status = NodeStatus {
                handed_back,
                ..NodeStatus::default()
            };
            let (requests, _inbox) = crate::requests::open(clock, 1, status);
            let table = LeaseTable::new(clock, 0, std::iter::empty(), LeaseMetrics::new(&Registry::new()));
            table.set_status_source(requests);
            let member = MemberId {
                node: NodeId(2),
                incarnation: Incarnation(1),
            };
            let is_answered = |query: LeaseQuery| {
                let question = LeaderQuery {
                    inquirer: QueryOrigin {
                        member,
                        boot: 1,
                        number: 1,
                    },
                    ballot: Ballot::default(),
                    arrived: clock.now(),
                    text: query.encode(),
                };
                table.answer(&question).is_some()
            };
            assert_eq!(is_answered(LeaseQuery::Renew(vec![7])), !handed_back);
            assert!(is_answered(LeaseQuery::TimeToLive(7)), "a TTL query changes nothing");
        }
    }
}
