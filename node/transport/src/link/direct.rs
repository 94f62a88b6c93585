//! Dials the direct path to a peer until it works, if necessary from other source ports.
//!
//! Routers spread traffic over parallel links (ECMP) by a hash of addresses and ports. If one such link is broken, it
//! drops every dial from the peer port, while most other source ports work.

use std::time::{Duration, Instant};

use quinn::Endpoint;
use tokio::time::{sleep, timeout};
use tracing::{debug, warn};

use super::{MAX_DIAL_TIMEOUT, OutboundConnection, PeerLink, liveness};
use crate::LinkState;
use crate::backoff::Backoff;
use crate::detour::choice::HoldDown;
use crate::dialer::{Dial, DialError, DialFailure, Fallbacks, Route};
use crate::handle::SharedState;
use crate::quic::{self, CLOSE_REPLACED, PacketOrdering};

/// The backoff is reset after a connection that lasted at least this long.
const STABLE_CONNECTION_TIME: Duration = Duration::from_secs(2);
/// The timeout of a dial, from the first datagram until the peer accepts the connection. It is four times the longest
/// round trip on Earth.
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout of a dial that tests another source port.
const PORT_TEST_TIMEOUT: Duration = Duration::from_millis(1200);
/// The number of unanswered dials in a row after which other source ports are tested.
const TIMEOUTS_BEFORE_OTHER_PORT: u32 = 2;
/// A dial that is this old rarely retransmits, so it is restarted when the peer turns out to be up.
const STALE_DIAL_TIME: Duration = Duration::from_secs(1);

/// The state of the dials on the direct path to one peer.
pub(super) struct DirectDialer<'a> {
    link: &'a PeerLink,
    shared: &'a SharedState,
    backoff: Backoff,
    /// The delay before the next dial.
    pause: Duration,
    /// The number of unanswered dials in a row.
    timeouts: u32,
    /// Whether the last connection saw packet reordering.
    order: PacketOrdering,
    hold_down: HoldDown,
}

impl<'a> DirectDialer<'a> {
    pub(super) fn new(link: &'a PeerLink, shared: &'a SharedState) -> DirectDialer<'a> {
        DirectDialer {
            link,
            shared,
            backoff: Backoff::new(shared.settings.backoff_min, shared.settings.backoff_max),
            pause: Duration::ZERO,
            timeouts: 0,
            order: PacketOrdering::InOrder,
            hold_down: HoldDown::default(),
        }
    }

    /// Prepares the next dial, after a direct connection was in use for the time `lasted`.
    pub(super) fn on_connection_end(&mut self, outbound: &OutboundConnection, lasted: Duration) {
        self.order = PacketOrdering::observed_by(outbound.connection.congestion_state());
        if lasted >= STABLE_CONNECTION_TIME {
            self.backoff.reset();
        }
        self.pause = self.backoff.next();
    }

    /// Returns a direct connection to replace a detour: after the hold-down time, or at once if the detour has failed
    /// or may not carry some log.
    pub(super) async fn resume(&mut self) -> OutboundConnection {
        self.hold_down.on_failure(Instant::now());
        let mut status = self.link.status.subscribe();
        loop {
            let outbound = self.connect().await;
            let blocks_logs = |forwarder| self.link.residency.count_blocked(self.link.node, &[forwarder]) > 0;
            if self.link.forwarder().is_some_and(blocks_logs) {
                return outbound;
            }
            let works = tokio::select! {
                biased;
                _ = outbound.connection.closed() => false,
                () = liveness::wait_for_silence(&outbound) => false,
                () = sleep(self.hold_down.time()) => true,
                _ = status.wait_for(|(state, _)| *state == LinkState::Down) => true,
            };
            if works {
                self.hold_down.on_resume(Instant::now());
                return outbound;
            }
            self.pause = self.backoff.next();
        }
    }

    /// Dials until the peer accepts a connection.
    pub(super) async fn connect(&mut self) -> OutboundConnection {
        let (link, shared) = (self.link, self.shared);
        loop {
            let pause = std::mem::take(&mut self.pause);
            let other_port = tokio::select! {
                biased;
                // An inbound connection shows that the peer is up, so dial immediately.
                () = link.retry.notified() => None,
                found = self.test_other_port_during(pause) => found,
            };
            let is_stale = async {
                sleep(STALE_DIAL_TIME).await;
                link.retry.notified().await;
            };
            // Restart only one dial between two results, so that dials on a very slow path can finish.
            let result = tokio::select! {
                result = self.dial(other_port.clone()) => Some(result),
                () = is_stale, if self.timeouts > 0 && other_port.is_none() => None,
            };
            self.timeouts = match &result {
                Some(Err(failure)) if failure.has_timed_out => self.timeouts.saturating_add(1),
                _ => 0,
            };
            let failure = result.as_ref().and_then(|result| result.as_ref().err().cloned());
            let previous = link.dial_failure().clone();
            *link.dial_failure() = failure.map(|failure| failure.following(previous));
            match result {
                Some(Ok(outbound)) => return outbound,
                Some(Err(failure)) => {
                    link.report_dial_failure(shared, &failure);
                    self.pause = self.backoff.next();
                }
                None => {}
            }
        }
    }

    /// Dials from the peer port. It is tried even if `other_port` has just reached the peer, because the peer may only
    /// now have started, and it can dial back only to the peer port.
    async fn dial(&self, other_port: Option<Route>) -> Result<OutboundConnection, DialFailure> {
        let (link, shared) = (self.link, self.shared);
        let stopping = || self.failure(quinn::ConnectError::EndpointStopping.into());
        let peer_port = shared.endpoint().ok_or_else(stopping)?;
        let Some(other_port) = other_port else {
            let limit = (DIAL_TIMEOUT + self.backoff.failures * (DIAL_TIMEOUT / 4)).min(MAX_DIAL_TIMEOUT);
            return self.dial_from(peer_port, limit, true).await;
        };
        let result = self.dial_from(peer_port, DIAL_TIMEOUT, false).await;
        if !result.as_ref().is_err_and(|failure| failure.has_timed_out) {
            return result;
        }
        let address = other_port.address;
        warn!(peer = link.node.0, %address, "peer does not answer the peer port, dialling from another source port");
        match timeout(DIAL_TIMEOUT, link.connect(shared, other_port, self.order)).await {
            Ok(connected) => connected.map_err(|error| self.failure(error)),
            Err(_elapsed) => result,
        }
    }

    async fn dial_from(
        &self,
        endpoint: Endpoint,
        timeout: Duration,
        probes_path: bool,
    ) -> Result<OutboundConnection, DialFailure> {
        let (link, shared, address) = (self.link, self.shared, self.link.configured_address());
        let dial = Dial {
            shared,
            node: link.node,
            address: address.as_deref(),
            fallbacks: Fallbacks::Known,
            endpoint,
            timeout,
            probes_path,
        };
        dial.run(|| None, |route| link.connect(shared, route, self.order)).await
    }

    fn failure(&self, error: DialError) -> DialFailure {
        DialFailure::new(self.link.configured_address().as_deref(), None, error)
    }

    /// Waits for `pause`. After unanswered dials, uses that time to test a new source port, and returns it at once if it
    /// reaches the peer.
    async fn test_other_port_during(&self, pause: Duration) -> Option<Route> {
        let pause = sleep(pause);
        if self.timeouts >= TIMEOUTS_BEFORE_OTHER_PORT {
            match self.test_other_port().await {
                Ok(found) => return Some(found),
                Err(error) => {
                    debug!(peer = self.link.node.0, %error, "cannot connect to peer from another source port")
                }
            }
        }
        pause.await;
        None
    }

    async fn test_other_port(&self) -> Result<Route, DialFailure> {
        let endpoint = quic::dial_only_endpoint(self.shared.local_address);
        let endpoint = endpoint.map_err(|error| self.failure(DialError::Socket(error.into())))?;
        let test = self.dial_from(endpoint, PORT_TEST_TIMEOUT, false).await?;
        test.connection.close(CLOSE_REPLACED, b"the source port works");
        Ok(test.route())
    }
}
