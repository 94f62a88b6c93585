//! Detects that this node is much slower than its peers, so that it can give up leadership.
//!
//! ```text
//! journals' syncs, late timers ─▶ one sample per second ─▶ delays ─┬─▶ policy ─▶ each log: reluctance, transfer
//!                                             peers ◀──▶ report ───┘
//! ```
//!
//! The measurements are taken outside the tokio runtime, so they show a slow disk or a lack of CPU time, but not the
//! node's own queues. A leader that is merely busy is not slow, because its successor would be just as busy.

mod delays;
mod policy;
mod report;

pub use delays::Delay;
pub use policy::Candidate;
pub use report::DelayReport;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use paxos::ClusterId;
use prometheus::Registry;
use quorum::NodeId;
use resources::cpu::CpuLimits;
use storage::journal::{SyncStats, SyncTotals};
use tracing::{info, warn};
use transport::{TrafficClass, Transport};

use crate::metrics::SlowNodeMetrics;
use delays::{DelayWindow, Sample};
use policy::Recovery;

/// The length of one sample.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// How long the monitor's thread sleeps at once. Shorter pauses of the process may go unnoticed.
const TIMER_INTERVAL: Duration = Duration::from_millis(40);
/// A sleep that ends this late counts as a pause.
const MIN_PAUSE: Duration = Duration::from_millis(15);
/// How long a peer's report stays valid.
const REPORT_TTL: Duration = Duration::from_millis(2500);

/// Measures this node's delays, and knows those of its peers. Clones share the same state.
#[derive(Clone, Default)]
pub struct SlowNodeMonitor(Arc<Mutex<MonitorState>>);

#[derive(Default)]
struct MonitorState {
    /// The journal of each log, and its totals at the last sample.
    journals: BTreeMap<ClusterId, (SyncStats, SyncTotals)>,
    window: DelayWindow,
    /// The CPU limits at the last sample.
    cpu_limits: CpuLimits,
    recovery: Recovery,
    /// Whether the node was last logged as slow.
    logged_slow: bool,
    /// Whether there is a sample that has not been reported yet.
    report_due: bool,
    /// Whether this node sends no more reports.
    reports_stopped: bool,
    /// The last report of each peer, and when it arrived.
    peers: BTreeMap<NodeId, (DelayReport, Instant)>,
    metrics: Option<SlowNodeMetrics>,
}

impl MonitorState {
    fn millicpus(&self) -> u32 {
        self.cpu_limits.millicpus().unwrap_or(u32::MAX)
    }
}

impl SlowNodeMonitor {
    /// Registers the metrics, and starts the thread that takes samples until the monitor is dropped. It calls
    /// `on_pause` when the process has not run for some time.
    pub fn start(&self, registry: &Registry, on_pause: impl Fn(Duration) + Send + 'static) {
        self.0.lock().metrics = Some(SlowNodeMetrics::new(registry));
        let state = Arc::downgrade(&self.0);
        let thread = std::thread::Builder::new().name("delays".to_owned());
        if let Err(error) = thread.spawn(move || take_samples(&state, on_pause)) {
            warn!(%error, "failed to start the delay monitor, this node keeps leadership even if it is slow");
        }
    }

    /// Includes the syncs of a log's journal in the samples.
    pub fn add_journal(&self, log: ClusterId, syncs: SyncStats) {
        let totals = syncs.totals();
        self.0.lock().journals.insert(log, (syncs, totals));
    }

    pub(crate) fn remove_journal(&self, log: ClusterId) {
        self.0.lock().journals.remove(&log);
    }

    /// Returns whether this node is marked as slow, which includes its recovery time.
    #[must_use]
    pub fn is_slow(&self) -> bool {
        self.0.lock().recovery.is_slow(Instant::now())
    }

    /// Returns the latest report of a peer, unless it has expired.
    #[must_use]
    pub fn peer(&self, peer: NodeId) -> Option<DelayReport> {
        let (report, arrived) = *self.0.lock().peers.get(&peer)?;
        (arrived.elapsed() < REPORT_TTL).then_some(report)
    }

    /// Returns the candidate that should lead a log instead of this node, and marks this node as slow if there is one.
    /// `leads` is whether this node leads that log now.
    #[must_use]
    pub fn find_replacement(&self, threshold: Duration, candidates: &[Candidate], leads: bool) -> Option<Candidate> {
        let mut state = self.0.lock();
        let own = state.window.sustained();
        let replacement = policy::replacement(own, state.millicpus(), threshold, candidates.iter().copied())?;
        state.recovery.mark_slow(Instant::now(), leads);
        let was_logged = std::mem::replace(&mut state.logged_slow, true);
        drop(state);
        if !was_logged {
            warn!(
                sync_ms = own.sync.as_millis(),
                cpu_delay_ms = own.cpu.as_millis(),
                throttling_ms = own.throttling.as_millis(),
                peer = %replacement.node,
                peer_delay_ms = replacement.delay.as_millis(),
                "this node is much slower than a peer, avoiding leadership; check its disk and its CPU limit"
            );
        }
        Some(replacement)
    }

    /// Stops this node's reports, so that no slow peer counts on a drained node as its replacement.
    pub fn stop_reports(&self) {
        self.0.lock().reports_stopped = true;
    }

    /// Counts a leadership transfer that this node made because it is slow.
    pub fn count_transfer(&self) {
        if let Some(metrics) = &self.0.lock().metrics {
            metrics.count_transfer();
        }
    }

    /// Stores a peer's frame if it is a delay report, and returns whether it was one.
    pub(crate) fn receive_report(&self, from: NodeId, frame: &[u8]) -> bool {
        DelayReport::decode(frame).is_some_and(|report| {
            let (peers, now) = (&mut self.0.lock().peers, Instant::now());
            peers.retain(|_, (_, arrived)| now < *arrived + REPORT_TTL);
            peers.insert(from, (report, now));
            true
        })
    }

    /// Sends this node's report to `peers` if there is a new sample. `cluster` is the log ID of `default`.
    pub(crate) fn send_report(&self, cluster: ClusterId, reluctance: u32, peers: &[NodeId], transport: &Transport) {
        let mut state = self.0.lock();
        let is_due = std::mem::take(&mut state.report_due) && !state.reports_stopped;
        let Some(peak) = state.window.peak().filter(|_| is_due) else {
            return;
        };
        let report = DelayReport {
            delay: peak.longest(),
            reluctance,
            millicpus: state.millicpus(),
            slow: state.recovery.is_slow(Instant::now()),
        };
        drop(state);
        for peer in peers {
            if transport.is_connected(*peer) {
                transport.send(*peer, TrafficClass::Control, report.encode(cluster));
            }
        }
    }

    /// Records the sample of an interval in which sleeps of `slept` in total took `elapsed`.
    fn record_sample(&self, slept: Duration, elapsed: Duration) {
        let limits = CpuLimits::read();
        let mut state = self.0.lock();
        let throttled = limits.throttled_since(&state.cpu_limits);
        state.cpu_limits = limits;
        let mut syncs = SyncTotals::default();
        for (stats, previous) in state.journals.values_mut() {
            let totals = stats.totals();
            syncs.count += totals.count - previous.count;
            syncs.seconds += totals.seconds - previous.seconds;
            syncs.bytes += totals.bytes - previous.bytes;
            *previous = totals;
        }
        state.window.push(Sample::new(syncs, slept, throttled, elapsed));
        state.report_due = true;
        let is_slow = state.recovery.is_slow(Instant::now());
        if let Some(metrics) = &state.metrics {
            let delay = state.window.sustained();
            metrics.update(is_slow, delay.sync, delay.cpu.max(delay.throttling));
        }
        let has_recovered = !is_slow && std::mem::take(&mut state.logged_slow);
        drop(state);
        if has_recovered {
            info!("this node is no longer marked as slow");
        }
    }
}

/// The monitor's thread: measures how late its own timers are.
fn take_samples(state: &Weak<Mutex<MonitorState>>, on_pause: impl Fn(Duration)) {
    let mut due = Instant::now();
    let mut woken = due;
    loop {
        let (begun, mut slept) = (Instant::now(), Duration::ZERO);
        // A long pause yields a single sample.
        due = (due + SAMPLE_INTERVAL).max(begun + SAMPLE_INTERVAL / 2);
        while slept.is_zero() || woken < due {
            std::thread::sleep(TIMER_INTERVAL);
            slept += TIMER_INTERVAL;

            let previous = std::mem::replace(&mut woken, Instant::now());
            let lateness = (woken - previous).saturating_sub(TIMER_INTERVAL);
            if lateness >= MIN_PAUSE {
                on_pause(lateness);
            }
        }
        let Some(state) = state.upgrade() else { return };
        SlowNodeMonitor(state).record_sample(slept, begun.elapsed());
    }
}
