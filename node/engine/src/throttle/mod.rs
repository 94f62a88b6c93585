//! Fair sharing of the CPU: a busy keyspace is throttled, so that a quiet keyspace on the same node keeps its low
//! latency.
//!
//! Each keyspace has its own driver, journal and applier, but all of them share the CPUs. Whenever a quiet keyspace's
//! request moves to another thread, it waits for a CPU behind the busy keyspace's long batches. So the busy keyspace's
//! requests must wait before they start: they are admitted at a rate ([`pace`]) that leaves the node's threads
//! available most of the time. Nothing is throttled while no quieter keyspace has clients, or while the CPUs have spare
//! capacity.
//!
//! ```text
//! request ─▶ KeyspaceThrottle: write rate limit, then throttling ─▶ proposals, reads
//!              │ demand                ▲ rate
//!              ▼                       │
//!            FairScheduler: a thread that probes the runtime ◀──▶ peers: each node's quietest keyspace
//! ```
//!
//! A write causes work on every node, so nodes tell each other about their quiet keyspaces ([`report`]).

mod admission;
mod pace;
mod report;

pub use admission::{AdmissionPermit, KeyspaceThrottle, RequestCost};

use std::collections::BTreeMap;
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use paxos::ClusterId;
use quorum::NodeId;
use tokio::runtime::Handle;
use tracing::warn;
use transport::{TrafficClass, Transport};

use admission::{ThrottleState, detect_running_requests};
use pace::{AdmissionRate, KeyspaceDemand, Probe};
use report::DemandReport;

/// How often demand is measured.
const MEASURE_INTERVAL: Duration = Duration::from_millis(50);
/// Replaces `MEASURE_INTERVAL` while no keyspace has requests on this node.
const IDLE_INTERVAL: Duration = Duration::from_millis(250);
/// How often the runtime's scheduling delay is probed while a keyspace is throttled.
const PROBE_INTERVAL: Duration = Duration::from_millis(2);
/// How long a keyspace counts as active after its last request.
const ACTIVITY_WINDOW: Duration = Duration::from_secs(2);
/// How long a peer's report stays valid. Reports are sent four times per second.
const REPORT_TTL: Duration = Duration::from_secs(1);

/// Divides the CPU between the keyspaces of a node. Clones share the same state.
#[derive(Clone, Default)]
pub struct FairScheduler(Arc<Mutex<SchedulerState>>);

#[derive(Default)]
struct SchedulerState {
    logs: BTreeMap<ClusterId, KeyspaceLoad>,
    /// The last report of each peer, and when it arrived.
    peer_reports: BTreeMap<NodeId, (DemandReport, Instant)>,
    /// Whether the scheduler thread is running.
    thread_started: bool,
}

/// The load of a keyspace at the last measurement.
struct KeyspaceLoad {
    account: Weak<ThrottleState>,
    demand: KeyspaceDemand,
    /// The time of the last measurement that saw a request.
    used: Option<Instant>,
}

impl FairScheduler {
    /// Registers a keyspace with the scheduler. It stays registered until its throttle is dropped. Must be called
    /// within the tokio runtime.
    pub fn join(&self, log: ClusterId, share: &KeyspaceThrottle) {
        let mut lock = self.0.lock();
        let measured = KeyspaceLoad {
            account: share.account(),
            demand: KeyspaceDemand::default(),
            used: None,
        };
        lock.logs.insert(log, measured);
        if lock.logs.len() > 1 && !lock.thread_started {
            let (shares, runtime) = (Arc::downgrade(&self.0), Handle::current());
            let thread = std::thread::Builder::new().name("shares".to_owned());
            match thread.spawn(move || run_scheduler(&shares, &runtime)) {
                Ok(_) => lock.thread_started = true,
                Err(error) => warn!(%error, "failed to start the throttling thread, busy keyspaces may delay others"),
            }
        }
    }

    /// Stores a peer's frame if it is a demand report, and returns whether it was one.
    pub(crate) fn receive_report(&self, from: NodeId, frame: &[u8]) -> bool {
        let report = DemandReport::decode(frame);
        report.is_some_and(|report| {
            self.0.lock().peer_reports.insert(from, (report, Instant::now()));
            true
        })
    }

    /// Sends the demand of this node's quietest active keyspace to `peers`. `cluster` is the log ID of `default`, whose
    /// driver receives the report.
    pub(crate) fn send_report(&self, cluster: ClusterId, peers: impl Iterator<Item = NodeId>, transport: &Transport) {
        let lock = self.0.lock();
        let quietest = lock.active(Instant::now()).min_by_key(|own| own.demand.concurrency);
        drop(lock);
        let Some(report) = quietest else { return };
        for peer in peers.filter(|peer| transport.is_connected(*peer)) {
            transport.send(peer, TrafficClass::Control, report.encode(cluster));
        }
    }
}

impl SchedulerState {
    /// Returns the keyspaces that have active clients on this node.
    fn active(&self, now: Instant) -> impl Iterator<Item = DemandReport> {
        let logs = self.logs.iter();
        let active = logs.filter(move |(_, own)| own.used.is_some_and(|used| now < used + ACTIVITY_WINDOW));
        active.map(|(log, own)| DemandReport {
            log: *log,
            demand: own.demand,
        })
    }

    /// Measures the demand over the last interval, which lasted `took`. Returns the keyspaces to throttle, and the
    /// minimum rate that they are guaranteed.
    fn measure(&mut self, now: Instant, took: Duration) -> (Vec<Arc<ThrottleState>>, f64) {
        self.logs.retain(|_, own| {
            let Some(account) = own.account.upgrade() else {
                return false;
            };
            let (crowd, units) = account.take_demand();
            own.demand.update(crowd, units, took);
            own.used = (units > 0).then_some(now).or(own.used);
            true
        });
        self.peer_reports.retain(|_, (_, at)| now < *at + REPORT_TTL);
        let elsewhere = self.peer_reports.values().map(|(report, _)| *report);
        let all: Vec<DemandReport> = self.active(now).chain(elsewhere).collect();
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

    /// Returns the highest admission rate of any keyspace on this node.
    fn max_rate(&self) -> f64 {
        self.logs.values().map(|own| own.demand.rate).fold(0.0, f64::max)
    }
}

/// The scheduler thread: keeps adjusting the rate of busy keyspaces for as long as the node runs.
fn run_scheduler(shares: &Weak<Mutex<SchedulerState>>, runtime: &Handle) {
    let (mut pace, mut last) = (None::<AdmissionRate>, Instant::now());
    while let Some(shares) = shares.upgrade().map(FairScheduler) {
        let now = Instant::now();
        let mut lock = shares.0.lock();
        let (busy, least) = lock.measure(now, now - std::mem::replace(&mut last, now));
        let (max_rate, is_idle) = (lock.max_rate(), lock.active(now).next().is_none());
        drop(lock);
        if busy.is_empty() {
            pace = None;
            std::thread::sleep(if is_idle { IDLE_INTERVAL } else { MEASURE_INTERVAL });
            continue;
        }
        let pace = pace.get_or_insert_with(|| AdmissionRate::new(max_rate));
        while now.elapsed() < MEASURE_INTERVAL {
            let start = Instant::now();
            std::thread::sleep(PROBE_INTERVAL);
            let (delay, busy_was_running) = detect_running_requests(&busy, || measure_scheduling_delay(runtime));
            let Some(delay) = delay else { return };
            let probe = Probe {
                delay,
                busy_was_running,
                period: start.elapsed(),
            };
            pace.adjust(probe, least, max_rate);
            busy.iter().for_each(|account| account.set_pace(Some(pace.rate())));
        }
    }
}

/// Measures the scheduling delay: the time until a newly spawned task runs, including the wait for a runtime thread and
/// for a CPU. Returns `None` if the runtime has shut down.
fn measure_scheduling_delay(runtime: &Handle) -> Option<Duration> {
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
    async fn a_busy_keyspace_is_throttled_while_a_quiet_one_has_clients_here_or_at_a_peer() {
        let (quiet, busy) = (
            KeyspaceThrottle::new(&Registry::new()),
            KeyspaceThrottle::new(&Registry::new()),
        );
        let shares = FairScheduler::default();
        // Keep the scheduler thread from starting, because the test takes the measurements itself.
        shares.0.lock().thread_started = true;
        shares.join(ClusterId(1), &quiet);
        shares.join(ClusterId(2), &busy);
        let paced = |after: Duration| {
            shares
                .0
                .lock()
                .measure(Instant::now() + after, MEASURE_INTERVAL)
                .0
                .len()
        };
        let mut turns = Vec::new();
        for _ in 0..100 {
            turns.push(busy.admit(RequestCost::Write(10), ACTIVITY_WINDOW).await);
        }
        assert_eq!(paced(Duration::ZERO), 0, "it is alone");
        drop(quiet.admit(RequestCost::Read, ACTIVITY_WINDOW).await);
        assert_eq!(
            (
                paced(Duration::ZERO),
                paced(ACTIVITY_WINDOW / 2),
                paced(2 * ACTIVITY_WINDOW)
            ),
            (1, 1, 0)
        );
        let shares = FairScheduler::default();
        shares.join(ClusterId(2), &busy);
        for (log, paced) in [(2, 0), (1, 1)] {
            let (log, demand) = (ClusterId(log), KeyspaceDemand::default());
            assert!(shares.receive_report(NodeId(2), &DemandReport { log, demand }.encode(ClusterId(1))));
            assert_eq!(
                shares.0.lock().measure(Instant::now(), MEASURE_INTERVAL).0.len(),
                paced,
                "{log:?}"
            );
        }
        assert!(!shares.receive_report(NodeId(2), &[0; 40]));
    }
}
