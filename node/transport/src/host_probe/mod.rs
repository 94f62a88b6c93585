//! Detects that a watched peer's machine or network has failed, long before its connection times out.
//!
//! A [probe](connect) asks the peer's kernel, which responds even while the process is overloaded or frozen.
//! [`control::host_silence`] decides the timing, and whether a silent host is reported.
//!
//! | a probe is sent | purpose |
//! |---|---|
//! | every [`PATH_TEST_INTERVAL`] | Silence means something only on a path that carries probes. |
//! | after such a test, while the peer listens | A gateway may answer in place of the host: see [`confirmation`]. |
//! | when a heartbeat is overdue | If no probe is answered and no frame arrives, the host is silent. |
//! | for a short time after that | A response shows that the outage was short. |

mod confirmation;
mod connect;
mod path_test;

use std::{
    net::SocketAddr,
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, Instant},
};

use base::clock::Clock;
use control::host_silence::{HostProbeState, PROBES, ProbeTiming, Suspension};
use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::{sync::Notify, time::sleep};
use tracing::{info, warn};

use super::{FailureHint, handle::SharedState, link::PeerLink};
use confirmation::Responder;
pub(super) use confirmation::{ProbeListener, ProbePort};
use connect::{Probe, ProbeResult};
use path_test::PathTest;

/// The time between two tests of the path to a watched peer.
const PATH_TEST_INTERVAL: Duration = Duration::from_secs(5);
/// How soon a test without a result is repeated.
const PATH_TEST_RETRY: Duration = Duration::from_millis(100);
/// How long it is assumed that the same responder answers the probes.
const CONFIRMATION_INTERVAL: Duration = Duration::from_secs(60);
/// The number of times that a silent host is probed again, to find out whether its outage is short.
const OUTAGE_PROBES: u32 = 10;

/// What a node knows about one peer's host.
#[derive(Debug)]
pub(super) struct HostRecord {
    created: Instant,
    /// When bytes last arrived from the peer, in microseconds since `created`.
    received_at: AtomicU64,
    /// The result of the last test of the path, while the peer is watched.
    path: Mutex<Option<PathTest>>,
    /// What answers the probes at an address, and when that was found out.
    responder: Mutex<Option<(SocketAddr, Responder, Instant)>>,
    /// The peer's current process, and when it has replaced an earlier one.
    incarnation: Mutex<Option<(u64, Option<Instant>)>>,
    /// Notified when a report of the peer's failure has led to an election.
    replaced: Notify,
}

impl Default for HostRecord {
    fn default() -> HostRecord {
        HostRecord {
            created: Instant::now(),
            received_at: AtomicU64::new(0),
            path: Mutex::new(None),
            responder: Mutex::new(None),
            incarnation: Mutex::new(None),
            replaced: Notify::new(),
        }
    }
}

impl HostRecord {
    pub(super) fn record_received(&self) {
        let micros = self.created.elapsed().as_micros() as u64;
        self.received_at.store(micros, Ordering::Relaxed);
    }

    pub(super) fn record_incarnation(&self, incarnation: u64) {
        let mut known = self.incarnation.lock();
        if known.is_none_or(|(previous, _)| previous != incarnation) {
            *known = Some((incarnation, known.map(|_| Instant::now())));
        }
    }

    pub(super) fn record_replaced(&self) {
        self.replaced.notify_one();
    }

    fn responder_at(&self, address: SocketAddr) -> Option<(Responder, Instant)> {
        let (tested, responder, at) = (*self.responder.lock())?;
        (tested == address).then_some((responder, at))
    }

    fn restarted_at(&self) -> Option<Instant> {
        self.incarnation.lock().and_then(|(_, restarted_at)| restarted_at)
    }

    fn received_at(&self) -> Instant {
        self.created + Duration::from_micros(self.received_at.load(Ordering::Relaxed))
    }
}

/// The suspension of this node's reports, which the monitors of all peers share.
#[derive(Debug)]
pub(super) struct SharedSuspension {
    clock: Clock,
    suspension: Mutex<Suspension>,
}

impl Default for SharedSuspension {
    fn default() -> SharedSuspension {
        SharedSuspension {
            clock: Clock::start(),
            suspension: Mutex::default(),
        }
    }
}

impl SharedSuspension {
    fn is_active(&self) -> bool {
        self.suspension.lock().is_active(self.clock.now())
    }

    /// Starts or renews the suspension. Returns its length, unless it was already active.
    pub(super) fn on_short_outage(&self, timing: &ProbeTiming) -> Option<Duration> {
        let (mut suspension, now) = (self.suspension.lock(), self.clock.now());
        let was_active = suspension.is_active(now);
        let length = suspension.on_short_outage(now, timing);
        (!was_active).then_some(length)
    }
}

/// Probes the host of one peer while a watch selects it.
#[derive(Clone, Copy)]
pub(super) struct HostMonitor<'a> {
    link: &'a PeerLink,
    shared: &'a SharedState,
}

impl<'a> HostMonitor<'a> {
    pub(super) fn new(link: &'a PeerLink, shared: &'a SharedState) -> HostMonitor<'a> {
        HostMonitor { link, shared }
    }

    pub(super) fn state(self) -> Option<HostProbeState> {
        if self.shared.settings.host_probes.is_none() {
            let is_watched = self.shared.failure_watchers.is_selected(self.link.node);
            return is_watched.then_some(HostProbeState::Off);
        }
        let path = (*self.link.host.path.lock())?;
        Some(match path {
            PathTest::NotSent => return None,
            PathTest::Blocked => HostProbeState::Blocked,
            PathTest::NoDirectPath => HostProbeState::NoDirectPath,
            PathTest::Intercepted => HostProbeState::Intercepted,
            PathTest::Answered { address, .. } => match self.link.host.responder_at(address) {
                Some((Responder::Gateway, _)) => HostProbeState::Intercepted,
                _ if self.shared.host_suspension.is_active() => HostProbeState::Suspended,
                Some((Responder::Host, _)) => HostProbeState::Armed,
                None => return None,
            },
        })
    }

    /// Never returns.
    pub(super) async fn run(self) {
        match &self.shared.settings.host_probes {
            Some(timing) => {
                tokio::join!(
                    self.test_path_while_watched(),
                    self.detect_silence(timing),
                    self.detect_false_reports(timing)
                );
            }
            None => std::future::pending().await,
        }
    }

    fn update_gauge(self) {
        let is_armed = self.state() == Some(HostProbeState::Armed);
        self.link.metrics.host_probe_armed.set(is_armed.into());
    }

    fn send_probe(self, address: SocketAddr) -> Probe {
        Probe::send(self.shared.local_address.ip(), address)
    }

    async fn test_path_while_watched(self) {
        let (watchers, peer) = (&self.shared.failure_watchers, self.link.node);
        loop {
            let heartbeat_interval = watchers.wait_until_selected(peer).await;
            tokio::select! {
                () = self.test_path_periodically(heartbeat_interval) => {}
                () = watchers.wait_until_deselected(peer) => {}
            }
            *self.link.host.path.lock() = None;
            self.update_gauge();
        }
    }

    async fn test_path_periodically(self, heartbeat_interval: Duration) {
        loop {
            let result = self.test_path().await;
            let mut interval = PATH_TEST_RETRY;
            // A failed test says nothing about the path if the peer itself has failed.
            let is_heard = self.link.host.received_at().elapsed() < heartbeat_interval * 2;
            if is_heard || matches!(result, PathTest::Answered { .. }) {
                let previous = *self.link.host.path.lock();
                let path = result.conclusion(previous);
                *self.link.host.path.lock() = path;
                if path != previous {
                    self.log_failed_test(path);
                }
                if !matches!(path, None | Some(PathTest::NoDirectPath)) {
                    interval = PATH_TEST_INTERVAL;
                }
            }
            self.update_gauge();
            let confirm_and_wait = async {
                if let PathTest::Answered { address, .. } = result {
                    self.identify_responder(address).await;
                }
                sleep(interval).await;
            };
            tokio::select! {
                () = confirm_and_wait => {}
                () = self.link.wait_for_detour(), if interval == PATH_TEST_INTERVAL => {}
            }
        }
    }

    /// The result changes only what is reported. A gateway's silence still shows the loss of a whole site.
    async fn identify_responder(self, address: SocketAddr) {
        let (host, local) = (&self.link.host, self.shared.local_address.ip());
        let known = host.responder_at(address);
        if known.is_some_and(|(_, at)| at.elapsed() < CONFIRMATION_INTERVAL) {
            return;
        }
        let connection = self.link.outbound_connection();
        let Some(connection) = connection.filter(|_| self.link.direct_address() == Some(address)) else {
            return;
        };
        let number = host.created.elapsed().as_micros() as u64;
        let Some(responder) = Responder::identify(&connection, local, number).await else {
            return;
        };

        if responder == Responder::Gateway && known.is_none_or(|(previous, _)| previous != responder) {
            info!(
                peer = self.link.node.0,
                "a gateway answers the TCP probes of the peer port, so failover after a machine's loss is slower"
            );
        }
        *host.responder.lock() = Some((address, responder, Instant::now()));
        self.update_gauge();
    }

    fn log_failed_test(self, path: Option<PathTest>) {
        let peer = self.link.node.0;
        match path {
            Some(PathTest::Blocked) => info!(
                peer,
                "TCP probes of the peer port get no answer, so failover after a machine's loss is slower"
            ),
            Some(PathTest::NotSent) => warn!(
                peer,
                "cannot open a socket for host probes, check the limits on open files and local ports"
            ),
            _ => {}
        }
    }

    async fn test_path(self) -> PathTest {
        let Some(address) = self.link.direct_address() else {
            return PathTest::NoDirectPath;
        };
        let round_trip = self.link.round_trip().unwrap_or_default();
        let previous = *self.link.host.path.lock();
        PathTest::run(self.shared.local_address.ip(), address, round_trip, previous).await
    }

    /// Returns the address at which the host has answered and its round trip, unless the link's path has changed.
    fn tested_path(self) -> Option<(SocketAddr, Duration)> {
        let PathTest::Answered { address, round_trip } = (*self.link.host.path.lock())? else {
            return None;
        };
        match self.link.round_trip() {
            Some(latest) => (self.link.direct_address() == Some(address)).then_some((address, latest)),
            // With a long election timeout, the connection to a failed host closes before the probes start.
            None => Some((address, round_trip)),
        }
    }

    async fn detect_silence(self, timing: &ProbeTiming) {
        // When the peer was last heard before the latest probes, and the silence after which the next ones are sent.
        let mut probed: Option<(Instant, Duration)> = None;
        loop {
            let heartbeat_interval = self.shared.failure_watchers.wait_until_selected(self.link.node).await;
            let overdue = timing.first_probe_after(heartbeat_interval);
            let heard = self.link.host.received_at();
            let due = probed.filter(|(at, _)| *at == heard).map_or(overdue, |(_, due)| due);
            if let Some(wait) = due.checked_sub(heard.elapsed()) {
                sleep(wait.min(overdue)).await;
                continue;
            }

            // This goes on even if an election deselects the peer, so that all followers learn of a short outage.
            if let Some((address, round_trip)) = self.tested_path()
                && self.is_silent(address, round_trip, heard, timing).await
            {
                self.on_silence(address, heard, timing).await;
                probed = Some((heard, Duration::MAX));
            } else {
                // The host of a frozen process is probed less and less often.
                probed = Some((heard, heard.elapsed() * 2));
            }
        }
    }

    /// Probes the host, and returns whether nothing has arrived from it since `heard`.
    async fn is_silent(self, address: SocketAddr, round_trip: Duration, heard: Instant, timing: &ProbeTiming) -> bool {
        let mut probes = Vec::new();
        for number in 1..=PROBES {
            probes.push(self.send_probe(address));
            let in_flight = if number == PROBES { round_trip } else { Duration::ZERO };
            sleep(timing.probe_interval() + in_flight).await;
            if self.link.host.received_at() != heard
                || probes.iter_mut().any(|probe| probe.result() != ProbeResult::Unanswered)
            {
                return false;
            }
        }
        true
    }

    /// Reports a silent host unless reports are suspended, and suspends them if its outage turns out to be short.
    async fn on_silence(self, address: SocketAddr, heard: Instant, timing: &ProbeTiming) {
        if !self.shared.host_suspension.is_active() {
            let hint = FailureHint::HostSilent(self.link.node);
            self.shared.failure_watchers.report(hint, &self.link.metrics);
        }

        let interval = timing.short_outage() / OUTAGE_PROBES;
        let mut probes = Vec::new();
        for _ in 0..OUTAGE_PROBES {
            probes.push(self.send_probe(address));
            sleep(interval).await;
            if self.link.host.received_at() != heard
                || probes.iter_mut().any(|probe| probe.result() == ProbeResult::Answered)
            {
                return self.on_short_outage(timing);
            }
        }
    }

    /// Suspends the reports if the peer's process is still running after an election has replaced it. This node may not
    /// have noticed that outage itself, because its probes were not armed or their round trip outlasted it.
    async fn detect_false_reports(self, timing: &ProbeTiming) {
        let host = &self.link.host;
        loop {
            host.replaced.notified().await;
            let replaced_at = Instant::now();
            for _ in 0..OUTAGE_PROBES {
                sleep(timing.short_outage() / OUTAGE_PROBES).await;
                if host.received_at() > replaced_at {
                    let has_restarted =
                        (host.restarted_at()).is_some_and(|at| at + timing.short_outage() > replaced_at);
                    if !has_restarted {
                        self.on_short_outage(timing);
                    }
                    break;
                }
            }
            // The elections of other keyspaces must not extend the wait.
            host.replaced.notified().now_or_never();
        }
    }

    fn on_short_outage(self, timing: &ProbeTiming) {
        if let Some(duration) = self.shared.host_suspension.on_short_outage(timing) {
            warn!(
                peer = self.link.node.0,
                ?duration,
                "peer host is back after a short outage, suspending failover by host probes"
            );
        }
        self.update_gauge();
    }
}
