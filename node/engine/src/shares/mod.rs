//! Fair shares: a busy keyspace takes turns, so that a quiet one beside it stays quick.
//!
//! Each keyspace has its own driver, journal and applier, but all share the processors. What a quiet keyspace waits for is the busy one's work
//! that has been admitted already, in long batches, at every hand-over. So the queue must stand at the edge: requests of a busy keyspace are
//! admitted at a [`pace`] that leaves the node's threads free most of the time. Nothing is paced while no quieter keyspace has clients, or while
//! the processors have room.
//!
//! ```text
//! request ─▶ Share: its keyspace's limit, then its turn ─▶ Requests, reads
//!              │ demand                ▲ pace
//!              ▼                       │
//!            Shares: a thread that probes the runtime ◀──▶ peers: each node's quietest keyspace
//! ```
//!
//! A write is work for every node, so nodes tell each other of quiet clients ([`report`]).

mod pace;
mod report;
mod share;

pub use share::{Cost, Share, Turn};

use std::collections::BTreeMap;
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use paxos::ClusterId;
use quorum::NodeId;
use tokio::runtime::Handle;
use tracing::warn;
use transport::{Class, Transport};

use pace::{Demand, Pace};
use report::{REPORTS_SINCE, Report};
use share::Account;

/// Interval in which demands are measured.
const ROUND: Duration = Duration::from_millis(50);
/// Interval of probes while a keyspace is paced.
const PROBE: Duration = Duration::from_millis(2);
/// A keyspace has clients for this long after its last request.
const ACTIVE: Duration = Duration::from_secs(2);
/// A peer's report counts this long; it is sent four times a second.
const HEARD: Duration = Duration::from_secs(1);

/// The shares of all keyspaces of a node. Clones lead to the same.
#[derive(Clone, Default)]
pub struct Shares(Arc<Mutex<Ledger>>);

#[derive(Default)]
struct Ledger {
    logs: BTreeMap<ClusterId, Measured>,
    /// The last report of each peer, and its arrival.
    heard: BTreeMap<NodeId, (Report, Instant)>,
    /// Whether the thread runs.
    watched: bool,
}

/// A keyspace, as the last round has seen it.
struct Measured {
    account: Weak<Account>,
    demand: Demand,
    /// The last round with a request.
    used: Option<Instant>,
}

impl Shares {
    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A keyspace takes part until its share is dropped. Must be called within the runtime.
    pub fn join(&self, log: ClusterId, share: &Share) {
        let mut ledger = self.ledger();
        let measured = Measured {
            account: share.account(),
            demand: Demand::default(),
            used: None,
        };
        ledger.logs.insert(log, measured);
        if ledger.logs.len() > 1 && !ledger.watched {
            let (shares, runtime) = (Arc::downgrade(&self.0), Handle::current());
            let thread = std::thread::Builder::new().name("shares".to_owned());
            match thread.spawn(move || watch(&shares, &runtime)) {
                Ok(_) => ledger.watched = true,
                Err(error) => warn!(%error, "there is no thread to keep keyspaces from delaying each other"),
            }
        }
    }

    /// Takes a peer's frame if it is a report.
    pub(crate) fn hear(&self, from: NodeId, frame: &[u8]) -> bool {
        let report = Report::decode(frame);
        report.is_some_and(|report| {
            self.ledger().heard.insert(from, (report, Instant::now()));
            true
        })
    }

    /// Tells these peers of the quietest keyspace with clients here. `cluster` is the log of `default`, whose driver reads it.
    pub(crate) fn tell(&self, cluster: ClusterId, peers: impl Iterator<Item = NodeId>, transport: &Transport) {
        let ledger = self.ledger();
        let quietest = ledger.active(Instant::now()).min_by_key(|own| own.demand.crowd);
        drop(ledger);
        let Some(report) = quietest else { return };
        for peer in peers.filter(|peer| transport.wire_version(*peer) >= Some(REPORTS_SINCE)) {
            transport.send(peer, Class::Control, report.encode(cluster));
        }
    }
}

impl Ledger {
    /// The keyspaces with clients at this node.
    fn active(&self, now: Instant) -> impl Iterator<Item = Report> {
        let logs = self.logs.iter();
        let active = logs.filter(move |(_, own)| own.used.is_some_and(|used| now < used + ACTIVE));
        active.map(|(log, own)| Report {
            log: *log,
            demand: own.demand,
        })
    }

    /// Measures the demands of the last round, which took this long. Returns the keyspaces that must take turns, and the least pace that is fair.
    fn measure(&mut self, now: Instant, took: Duration) -> (Vec<Arc<Account>>, f64) {
        self.logs.retain(|_, own| {
            let Some(account) = own.account.upgrade() else {
                return false;
            };
            let (crowd, units) = account.take_demand();
            own.demand.follow(crowd, units, took);
            own.used = (units > 0).then_some(now).or(own.used);
            true
        });
        self.heard.retain(|_, (_, at)| now < *at + HEARD);
        let elsewhere = self.heard.values().map(|(report, _)| *report);
        let all: Vec<Report> = self.active(now).chain(elsewhere).collect();
        let (mut busy, mut least) = (Vec::new(), 0.0_f64);
        for (log, own) in &self.logs {
            let Some(account) = own.account.upgrade() else { continue };
            let others = all.iter().filter(|other| other.log != *log).map(|other| other.demand);
            match own.demand.yields_to(others) {
                Some(fair) => {
                    least = least.max(fair);
                    busy.push(account);
                }
                None => account.set_pace(None),
            }
        }
        (busy, least)
    }

    /// The highest rate of a keyspace at this node.
    fn most(&self) -> f64 {
        self.logs.values().map(|own| own.demand.rate).fold(0.0, f64::max)
    }
}

/// Sets the pace of busy keyspaces, round after round, as long as the node runs.
fn watch(shares: &Weak<Mutex<Ledger>>, runtime: &Handle) {
    let (mut pace, mut last) = (None::<Pace>, Instant::now());
    while let Some(shares) = shares.upgrade().map(Shares) {
        let now = Instant::now();
        let mut ledger = shares.ledger();
        let (busy, least) = ledger.measure(now, now - std::mem::replace(&mut last, now));
        let most = ledger.most();
        drop(ledger);
        if busy.is_empty() {
            pace = None;
            std::thread::sleep(ROUND);
            continue;
        }
        let pace = pace.get_or_insert_with(|| Pace::new(most));
        while now.elapsed() < ROUND {
            let Some(lag) = probe(runtime) else { return };
            pace.note(lag, least, most);
            busy.iter().for_each(|account| account.set_pace(Some(pace.rate())));
            std::thread::sleep(PROBE);
        }
    }
}

/// How long a task waits for a thread of the runtime, and that thread for a processor; `None` if the runtime has ended.
fn probe(runtime: &Handle) -> Option<Duration> {
    let (done, lag) = sync_channel(1);
    let begun = Instant::now();
    runtime.spawn(async move { done.send(begun.elapsed()) });
    lag.recv().ok()
}

#[cfg(test)]
mod tests {
    use prometheus::Registry;

    use super::*;

    #[tokio::test]
    async fn a_busy_keyspace_takes_turns_while_a_quiet_one_has_clients_here_or_at_a_peer() {
        let (quiet, busy) = (Share::new(&Registry::new()), Share::new(&Registry::new()));
        let shares = Shares::default();
        // The test does the rounds.
        shares.ledger().watched = true;
        shares.join(ClusterId(1), &quiet);
        shares.join(ClusterId(2), &busy);
        let paced = |after: Duration| shares.ledger().measure(Instant::now() + after, ROUND).0.len();
        let mut turns = Vec::new();
        for _ in 0..100 {
            turns.push(busy.admit(Cost::Write(10), ACTIVE).await);
        }
        assert_eq!(paced(Duration::ZERO), 0, "it is alone");
        drop(quiet.admit(Cost::Read, ACTIVE).await);
        assert_eq!((paced(Duration::ZERO), paced(ACTIVE / 2), paced(2 * ACTIVE)), (1, 1, 0));
        let shares = Shares::default();
        shares.join(ClusterId(2), &busy);
        for (log, paced) in [(2, 0), (1, 1)] {
            let (log, demand) = (ClusterId(log), Demand::default());
            assert!(shares.hear(NodeId(2), &Report { log, demand }.encode(ClusterId(1))));
            assert_eq!(shares.ledger().measure(Instant::now(), ROUND).0.len(), paced, "{log:?}");
        }
        assert!(!shares.hear(NodeId(2), &[0; 40]));
    }
}
