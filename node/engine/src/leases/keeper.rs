//! All leases, and the time of each while this node leads.

use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use base::clock::Clock;
use bytes::Bytes;
use paxos::{Ballot, Lessor, Slot};
use storage::machine::{Lease, LeaseNews};
use tokio::sync::Notify;
use tokio::time::sleep;

use super::question::{LeaseQuestion, encode_left, encode_renewals, span};
use crate::metrics::LeaseMetrics;
use crate::requests::Requests;

/// Interval of checks for expired leases.
const ROUND: Duration = Duration::from_millis(200);
/// Interval of checks while there is no lease.
const IDLE: Duration = Duration::from_secs(1);

/// The lessor is called more often than that: a longer gap means that the process was paused.
const PAUSE: Duration = Duration::from_millis(1500);

/// The lessor, shared by several threads: the applier reports changes from the log, the driver gets answers for the leader, and
/// [`expire`](super::expire) gets expired leases.
pub struct Keeper {
    clock: Clock,
    drift_ppm: u32,
    lessor: Mutex<Lessor>,
    metrics: LeaseMetrics,
    /// The node's status, which says whether the keyspace is handed back.
    node: OnceLock<Requests>,
    /// Tells of a lease where there was none.
    first: Notify,
}

impl Keeper {
    /// Starts with the leases in the state. The rates of clocks may be wrong by `drift_ppm` parts in a million.
    pub fn new(clock: Clock, drift_ppm: u32, leases: impl Iterator<Item = Lease>, metrics: LeaseMetrics) -> Keeper {
        let keeper = Keeper {
            clock,
            drift_ppm,
            lessor: Mutex::new(Lessor::new(drift_ppm, PAUSE)),
            metrics,
            node: OnceLock::new(),
            first: Notify::new(),
        };
        keeper.begin(leases);
        keeper
    }

    /// Sets the source of that status.
    pub fn speak_for(&self, node: Requests) {
        let _ = self.node.set(node);
    }

    /// Starts again with the leases of another state. This node does not lead.
    pub fn begin(&self, leases: impl Iterator<Item = Lease>) {
        let mut lessor = self.lessor();
        *lessor = Lessor::new(self.drift_ppm, PAUSE);
        let now = self.clock.now();
        for Lease { id, ttl, born } in leases {
            lessor.granted(now, id, span(ttl), born);
        }
        self.metrics.leases(lessor.len());
    }

    /// The changes of leases in the applied slots. Must be reported before the core learns that the slots are applied (K2).
    pub fn tell(&self, news: &[LeaseNews]) {
        if news.is_empty() {
            return;
        }
        let mut lessor = self.lessor();
        let (now, before) = (self.clock.now(), lessor.len());
        for happened in news {
            match *happened {
                LeaseNews::Granted(Lease { id, ttl, born }) => lessor.granted(now, id, span(ttl), born),
                LeaseNews::Ended(id) => lessor.ended(id),
                LeaseNews::Term(ballot) => lessor.begin_term(now, ballot),
            }
        }
        self.metrics.leases(lessor.len());
        if before == 0 {
            self.first.notify_one();
        }
    }

    /// Resolves when leases should be checked again: seldom while there is none.
    pub(super) async fn rest(&self) {
        if self.lessor().is_empty() {
            tokio::select! {
                () = self.first.notified() => {}
                () = sleep(IDLE) => {}
            }
        } else {
            sleep(ROUND).await;
        }
    }

    /// The answer to a question that the core has confirmed; `None` if it is not about leases, and for a renewal after the
    /// keyspace was handed back to etcd.
    pub fn answer(&self, question: &paxos::Question) -> Option<Bytes> {
        let (ballot, arrived) = (question.ballot, question.arrived);
        match LeaseQuestion::decode(&question.text)? {
            // The lease runs in etcd now, and the node that asks may not know that yet.
            LeaseQuestion::Renew(_) if self.node.get().is_some_and(|node| node.status().handed_back) => None,
            LeaseQuestion::Renew(leases) => {
                let mut lessor = self.lessor();
                Some(encode_renewals(
                    leases.iter().map(|id| lessor.renew(ballot, arrived, *id)),
                ))
            }
            LeaseQuestion::Left(id) => Some(encode_left(self.lessor().left(ballot, self.clock.now(), id))),
        }
    }

    /// The ids of all leases, from the one that ends first.
    pub fn names(&self) -> Vec<i64> {
        self.lessor().names().collect()
    }

    /// Whether this lease exists.
    pub fn knows(&self, id: i64) -> bool {
        self.lessor().knows(id)
    }

    /// Sets the ballot under which this node leads; returns the term to propose, if there is one.
    pub(super) fn lead(&self, ballot: Option<Ballot>) -> Option<Ballot> {
        let mut lessor = self.lessor();
        lessor.lead(self.clock.now(), ballot);
        lessor.wants_term()
    }

    pub(super) fn overdue(&self, most: usize) -> Option<(Ballot, Vec<(i64, Slot)>)> {
        self.lessor().overdue(self.clock.now(), most)
    }

    pub(super) fn again(&self, leases: &[(i64, Slot)]) {
        self.lessor().again(self.clock.now(), leases);
    }

    pub(super) fn expired(&self, leases: u64) {
        self.metrics.expired(leases);
    }

    fn lessor(&self) -> MutexGuard<'_, Lessor> {
        // A panic ends the process; until then the lessor is still consistent.
        self.lessor.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
